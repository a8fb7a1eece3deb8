//! The changes that a file would make in one ranking, if it were added and if it overwrote the scores.

use std::collections::BTreeMap;

use leaderboard_app_score_files::{PlayerScores, Row};
use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::ALL_TIME_ONLY;
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::ranking::standings::Scores;
use leaderboard_app_state::rules::{Rules, ScoreFormat};
use leaderboard_app_state::types::{BoardId, Score};
use raft_grpc::{Consistency, ReadError};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::task::yield_now;

use super::file_key::FileKey;
use super::packed_rows::PackedRows;
use super::refused_rows::RefusedRows;
use crate::rest::boards::view::find_season;
use crate::rest::common::api::Api;
use crate::rest::common::problem::Problem;
use crate::rest::common::refusal::refusal_to_problem;
use crate::rest::common::request::Deadline;

/// The most players in the list.
const PLAYERS_MAX: usize = 10_000;

/// How many rows are compared before other tasks run.
const ROWS_AT_ONCE: usize = 500;

/// How many of the players who are not in the file are named.
const ABSENT_NAMED_MAX: usize = 5;

/// The score of a player of the file, before and after.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ImportChange")]
pub(super) struct Change {
    player: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<String>,
    /// Only for a new player: the id of another one, who has this name as display name.
    #[serde(skip_serializing_if = "Option::is_none")]
    namesake: Option<String>,
    /// The score now; `null` if the player is new in this ranking.
    previous: Option<i64>,
    /// When the player reached it, in milliseconds since 1970, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
    /// The score after this import; `null` if the player stays without one.
    added: Option<i64>,
    /// The score that the file alone gives the player; `null` if the rules refuse it, or if the
    /// player is new on a board with a `capacity`, and so could push out another.
    overwritten: Option<i64>,
    /// The metadata that the file has with that score, as a text of JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<String>,
}

/// The changes of the first players of a file.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ImportChanges")]
pub(super) struct Changes {
    /// At most 10,000, without banned players.
    players: Vec<Change>,
    /// Whether the file has further players.
    more: bool,
    /// The number of rows that would count, and change no score of these players.
    unchanged: usize,
    /// The number of rows that cannot be read or summed up. Overwrite only if it is 0, because such
    /// a row may be part of any player's score.
    unreadable: usize,
    /// The ranked players who are not in the file, and so keep their scores. Missing with `more`.
    #[serde(skip_serializing_if = "Option::is_none")]
    absent: Option<Absent>,
    #[serde(flatten)]
    file: FileKey,
}

/// The players of a ranking whom a file does not have.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "AbsentPlayers")]
struct Absent {
    count: u64,
    /// The best five.
    first: Vec<String>,
}

struct Comparison {
    rules: Rules,
    file: PlayerScores,
    listed: BTreeMap<String, Change>,
    more: bool,
    /// How many of the listed players the ranking shows.
    ranked: u64,
    unchanged: usize,
    unreadable: usize,
    refused: RefusedRows,
}

/// The changes, and the rows that the board would refuse. Call it after a linearizable read.
pub(super) async fn compare(
    api: &Api,
    deadline: Deadline,
    (id, season): (&BoardId, Option<&str>),
    rows: &PackedRows,
    unreadable: usize,
    file_hash: u128,
) -> Result<(Changes, RefusedRows), Problem> {
    let read = || api.raft.read_within(Consistency::Stale, deadline.remaining());
    let mut comparison = {
        let state = read().await.map_err(Problem::from_read_error)?;
        Comparison::new(find_ranking(&state, id, season)?.0.rules().clone(), unreadable)
    };
    for rows in rows.chunks(ROWS_AT_ONCE) {
        // A read that need not wait succeeds after the deadline too.
        if deadline.remaining().is_zero() {
            return Err(Problem::from_read_error(ReadError::Timeout));
        }
        {
            let state = read().await.map_err(Problem::from_read_error)?;
            let (_, scores) = find_ranking(&state, id, season)?;
            for row in rows {
                comparison.add(&state, scores, row);
            }
        }
        yield_now().await;
    }
    let state = read().await.map_err(Problem::from_read_error)?;
    let (board, scores) = find_ranking(&state, id, season)?;
    let absent = comparison.absent_players(scores);
    let file = FileKey::find(&state, board, file_hash);
    drop(state);
    Ok(comparison.finish(absent, file))
}

fn find_ranking<'a>(
    state: &'a Leaderboard,
    id: &BoardId,
    season: Option<&str>,
) -> Result<(Board<'a>, Scores<'a>), Problem> {
    let board = state.board(id).ok_or_else(|| refusal_to_problem(Refusal::UnknownBoard, id))?;
    let season = season.filter(|name| *name != ALL_TIME_ONLY);
    let season = season.map(|name| find_season(board, name)).transpose()?;
    Ok((board, season.map_or(board.all_time(), Season::scores)))
}

impl Comparison {
    fn new(rules: Rules, unreadable: usize) -> Self {
        Self {
            file: PlayerScores::new(rules.operator, rules.order),
            rules,
            listed: BTreeMap::new(),
            more: false,
            ranked: 0,
            unchanged: 0,
            unreadable,
            refused: RefusedRows::default(),
        }
    }

    fn add(&mut self, state: &Leaderboard, scores: Scores<'_>, row: Row) {
        if state.is_banned(&row.player) {
            self.refused.add(row.refuse("the player is banned"));
            return;
        }
        if self.listed.len() < PLAYERS_MAX && !self.listed.contains_key(&row.player) {
            self.listed.insert(row.player.clone(), Change::before(state, scores, &row.player));
            self.ranked += u64::from(scores.ranks(&row.player));
        }
        let Some(change) = self.listed.get_mut(&row.player) else {
            self.more = true;
            let before = scores.any_row_of(&row.player).map(|it| it.place.score);
            if let Err(why) = score_after(&self.rules, before, &row) {
                self.refused.add(row.refuse(why));
            }
            return;
        };
        let before = change.added.and_then(Score::new);
        match score_after(&self.rules, before, &row) {
            Ok(after) if before == Some(after) => self.unchanged += 1,
            Ok(after) => change.added = Some(after.get()),
            Err(why) => self.refused.add(row.refuse(why)),
        }
        self.unreadable += usize::from(self.file.add(row).is_err());
    }

    /// `None` if the file has players who are not listed.
    fn absent_players(&self, scores: Scores<'_>) -> Option<Absent> {
        if self.more {
            return None;
        }
        let players = scores.rows_at(0).filter_map(|row| row.name());
        let absent = players.filter(|player| !self.listed.contains_key(*player));
        Some(Absent {
            count: scores.len().saturating_sub(self.ranked),
            first: absent.take(ABSENT_NAMED_MAX).map(str::to_owned).collect(),
        })
    }

    fn finish(self, absent: Option<Absent>, key: FileKey) -> (Changes, RefusedRows) {
        let Self { rules, file, mut listed, more, unchanged, unreadable, refused, .. } = self;
        let complete = |row: Row| {
            let change = listed.remove(&row.player)?;
            let is_kept = change.previous == Some(row.score.get());
            let has_room = change.previous.is_some() || rules.capacity.is_none();
            let is_impossible_time = rules.format == ScoreFormat::Time && row.score.get() <= 0;
            let is_allowed = rules.bounds.hold(row.score) && !is_impossible_time;
            let may_set = has_room && is_allowed && metadata_fits(&rules, &row);
            Some(Change {
                overwritten: (is_kept || may_set).then_some(row.score.get()),
                metadata: row.metadata,
                ..change
            })
        };
        let players = file.into_rows().into_iter().filter_map(complete).collect();
        (Changes { players, more, unchanged, unreadable, absent, file: key }, refused)
    }
}

fn metadata_fits(rules: &Rules, row: &Row) -> bool {
    row.metadata.as_ref().is_none_or(|it| it.len() <= usize::from(rules.metadata_bytes_max))
}

/// The player's score after this row, or why the rules refuse it.
fn score_after(rules: &Rules, before: Option<Score>, row: &Row) -> Result<Score, &'static str> {
    if !metadata_fits(rules, row) {
        return Err("the metadata is too long for this board");
    }
    if !rules.submission_bounds.hold(row.score) {
        return Err("the score is too low or too high to be added");
    }
    let after =
        before.map_or(Some(row.score), |it| rules.operator.combine(rules.order, it, row.score));
    after
        .filter(|&after| before == Some(after) || rules.bounds.hold(after))
        .ok_or("the player's score would be too low or too high for this board")
}

impl Change {
    /// Like a receipt, it has the score of a hidden row, and does not reveal that the row is hidden.
    fn before(state: &Leaderboard, scores: Scores<'_>, player: &str) -> Self {
        let row = scores.any_row_of(player);
        let previous = row.as_ref().map(|it| it.place.score.get());
        Self {
            player: player.to_owned(),
            display_name: state.display_name(player).map(str::to_owned),
            namesake: if row.is_none() {
                state.namesake_of(player).map(str::to_owned)
            } else {
                None
            },
            previous,
            time_ms: row.and_then(|it| it.time).map(|it| it.0),
            added: previous,
            overwritten: None,
            metadata: None,
        }
    }
}
