//! The changes that make a ranking agree with a file.
//!
//! A hidden player gets the score, and stays hidden. A player is refused who is banned, or would
//! leave the board's `bounds`. `submission_bounds` don't apply.

use futures_util::future::try_join_all;
use leaderboard_app_score_files::{BadRow, PlayerScores, Row, RowError};
use leaderboard_app_state::spelling::{confusable_reason, to_nfc};

use super::ranking::{OldScore, PLAYERS_AT_ONCE, REQUESTS_AT_ONCE, Ranking, Unranked};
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
    /// Such a row may be part of any player's score, so the plan has no changes then.
    pub(super) has_unreadable_row: bool,
}

pub(super) struct Change {
    pub(super) row: Row,
    pub(super) old: Option<OldScore>,
    pub(super) remark: String,
}

impl Plan {
    pub(super) async fn make(ranking: &Ranking<'_>, source: &Source) -> Result<Self, Failure> {
        let mut plan = Self::default();
        let rows = plan.read(ranking, source).await?;
        if plan.refused > 0 {
            return Ok(Self { has_unreadable_row: true, ..plan });
        }
        let bar = count_progress_bar("comparing", rows.len() as u64);
        for rows in rows.chunks(PLAYERS_AT_ONCE) {
            plan.compare(ranking, rows).await?;
            bar.inc(rows.len() as u64);
        }
        plan.first_refused.sort_by_key(|row| row.line);
        Ok(plan)
    }

    /// A row for each player, with the id that the cluster gives the name.
    async fn read(&mut self, ranking: &Ranking<'_>, source: &Source) -> Result<Vec<Row>, Failure> {
        let mut scores = PlayerScores::new(ranking.board.operator, ranking.board.order);
        let (rows, _bar) = source.rows("reading")?;
        for row in rows {
            let added = match row {
                Ok(mut row) => {
                    if let Some(composed) = to_nfc(&row.player) {
                        let id = ranking.fetch_id(&row.player).await?;
                        row.player = id.unwrap_or_else(|| composed.as_str().to_owned());
                    }
                    scores.add(row)
                }
                Err(RowError::Row(row)) => Err(row),
                Err(stop) => return Err(reading_failure(&stop)),
            };
            if let Err(row) = added {
                self.refuse(row);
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

    async fn compare(&mut self, ranking: &Ranking<'_>, rows: &[Row]) -> Result<(), Failure> {
        let ranked = ranking.fetch_ranked(rows).await?;
        let mut unranked = Vec::new();
        for together in rows.chunks(REQUESTS_AT_ONCE) {
            let mut reads = Vec::new();
            for row in together {
                if !ranked.contains_key(&row.player) {
                    reads.push(ranking.fetch_unranked(&row.player));
                }
            }
            unranked.extend(try_join_all(reads).await?);
        }
        let mut unranked = unranked.into_iter();
        for row in rows {
            let found = match ranked.get(&row.player) {
                Some(old) => Ok((Some(*old), String::new())),
                None => judge(unranked.next().expect("each was fetched above"), &row.player),
            };
            match found {
                Err(why) => self.refuse(row.refuse(&why)),
                Ok((Some(old), _)) if old.score == row.score.get() => self.equal += 1,
                Ok(_) if !ranking.board.holds(row.score.get()) => {
                    self.refuse(row.refuse("the score is outside of the bounds"));
                }
                Ok((None, _)) if ranking.board.capacity.is_some() => {
                    self.refuse(row.refuse(NO_NEW_PLAYER));
                }
                Ok((old, remark)) => self.changes.push(Change { row: row.clone(), old, remark }),
            }
        }
        Ok(())
    }

    fn refuse(&mut self, row: BadRow) {
        self.refused += 1;
        if self.first_refused.len() < LISTED_MAX {
            self.first_refused.push(row);
        }
    }
}

/// The old score and a remark, or why the player can get no score.
fn judge(found: Unranked, player: &str) -> Result<(Option<OldScore>, String), String> {
    match found {
        Unranked::Banned => Err("the player is banned".to_owned()),
        Unranked::Known { old, is_hidden: true } => Ok((old, "stays hidden".to_owned())),
        Unranked::Known { old: Some(old), .. } => Ok((Some(old), String::new())),
        Unranked::Known { old: None, .. } => Ok((None, "new".to_owned())),
        Unranked::Unknown { namesake } => match (confusable_reason(player), namesake) {
            (Some(why), _) => Err(format!("the name {why}")),
            (None, Some(id)) => Ok((None, format!("new, beside {id} with this display name"))),
            (None, None) => Ok((None, "new".to_owned())),
        },
    }
}
