//! The changes that make a ranking agree with a file.
//!
//! A hidden player gets the score, and stays hidden. A player is refused who is banned, or would
//! leave the board's `bounds`. `submission_bounds` don't apply.

use std::collections::HashSet;

use leaderboard_app_score_files::{BadRow, PlayerScores, Row, RowError};
use leaderboard_app_state::spelling::to_nfc;

use super::ranking::{Change, OldScore, PLAYERS_AT_ONCE, Ranking, Reviewed};
use crate::exit::{FAILED, Failure};
use crate::output::progress::count_progress_bar;
use crate::scores::import::source::{Source, reading_failure};

/// The most players of a file. The plan is in memory.
const PLAYERS_MAX: usize = 1_000_000;

/// The most refused rows that are listed.
const LISTED_MAX: usize = 10_000;

/// Only a new player can push out another, and a ranking that has room now may be full at the write.
const NO_NEW_PLAYER: &str =
    "a new player could push out another: add this one with `players set`, or by a plain import";

#[derive(Default)]
pub(super) struct Plan {
    /// In the order of the file.
    pub(super) changes: Vec<Change>,
    /// The number of players who have the file's score already.
    pub(super) equal: u64,
    pub(super) refused: u64,
    pub(super) first_refused: Vec<BadRow>,
    /// The number of ranked players who are not in the file, and the best of them.
    pub(super) absent: u64,
    pub(super) first_absent: Vec<String>,
    /// Such a row may be part of any player's score, so the plan has no changes then.
    pub(super) has_unreadable_row: bool,
}

impl Plan {
    pub(super) async fn make(ranking: &Ranking<'_>, source: &Source) -> Result<Self, Failure> {
        let mut plan = Self::default();
        let rows = plan.read(ranking, source).await?;
        if plan.refused > 0 {
            return Ok(Self { has_unreadable_row: true, ..plan });
        }
        let bar = count_progress_bar("comparing", rows.len() as u64);
        let (mut ranked_in_file, mut ranked) = (0, 0);
        for rows in rows.chunks(PLAYERS_AT_ONCE) {
            let review = ranking.fetch_players(rows).await?;
            ranked = review.of;
            for (row, found) in rows.iter().zip(review.players) {
                ranked_in_file += u64::from(found.score.is_some() && !found.hidden);
                plan.compare(ranking, row, found);
            }
            bar.inc(rows.len() as u64);
        }
        plan.absent = ranked.saturating_sub(ranked_in_file);
        if plan.absent > 0 {
            let in_file: HashSet<_> = rows.iter().map(|row| row.player.as_str()).collect();
            plan.first_absent = ranking.fetch_first_except(&in_file, plan.absent).await?;
        }
        plan.first_refused.sort_by_key(|row| row.line);
        Ok(plan)
    }

    /// A row for each player, with the id that the cluster gives the name.
    async fn read(&mut self, ranking: &Ranking<'_>, source: &Source) -> Result<Vec<Row>, Failure> {
        let mut scores = PlayerScores::new(ranking.board.operator, ranking.board.order);
        let (mut rows, _bar) = source.rows("reading")?;
        loop {
            let mut some = Vec::new();
            for row in rows.by_ref() {
                match row {
                    Ok(row) => some.push(row),
                    Err(RowError::Row(row)) => self.refuse(row),
                    Err(stop) => return Err(reading_failure(&stop)),
                }
                if some.len() == PLAYERS_AT_ONCE {
                    break;
                }
            }
            if some.is_empty() {
                break;
            }
            resolve_ids(ranking, &mut some).await?;
            for row in some {
                if let Err(row) = scores.add(row) {
                    self.refuse(row);
                }
            }
            if scores.players() > PLAYERS_MAX {
                let message = format!(
                    "--overwrite takes at most {PLAYERS_MAX} players, so nothing was written: \
                     split the file"
                );
                return Err(Failure { exit_code: FAILED, message });
            }
        }
        source.check_unchanged()?;
        Ok(scores.into_rows())
    }

    fn compare(&mut self, ranking: &Ranking<'_>, row: &Row, found: Reviewed) {
        let Reviewed { score, time_ms, hidden, banned, namesake, invalid, .. } = found;
        if let Some(why) = invalid {
            self.refuse(row.refuse(&why));
        } else if banned {
            self.refuse(row.refuse("the player is banned"));
        } else if score == Some(row.score.get()) {
            self.equal += 1;
        } else if !ranking.board.holds(row.score.get()) {
            self.refuse(row.refuse("the score is outside of the bounds"));
        } else if ranking.board.style.is_time() && row.score.get() <= 0 {
            self.refuse(row.refuse("a time must be more than zero"));
        } else if score.is_none() && ranking.board.capacity.is_some() {
            self.refuse(row.refuse(NO_NEW_PLAYER));
        } else {
            let remark = match (score, namesake) {
                _ if hidden => "stays hidden".to_owned(),
                (Some(_), _) => String::new(),
                (None, Some(id)) => format!("new, beside {id} with this display name"),
                (None, None) => "new".to_owned(),
            };
            let old = score.map(|score| OldScore { score, time_ms });
            self.changes.push(Change { row: row.clone(), old, remark });
        }
    }

    fn refuse(&mut self, row: BadRow) {
        self.refused += 1;
        if self.first_refused.len() < LISTED_MAX {
            self.first_refused.push(row);
        }
    }
}

/// Gives each row the id that the cluster has for its name, so that two spellings are one player.
async fn resolve_ids(ranking: &Ranking<'_>, rows: &mut [Row]) -> Result<(), Failure> {
    if rows.iter().all(|row| to_nfc(&row.player).is_none()) {
        return Ok(());
    }
    let review = ranking.fetch_players(rows).await?;
    for (row, found) in rows.iter_mut().zip(review.players) {
        row.player = found.player;
    }
    Ok(())
}
