//! The list of a stream's client: the first rows of a ranking at some index.

use std::sync::Arc;

use leaderboard_app_state::board::Board;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::ranking::standings::{Place, Scores};
use leaderboard_app_state::rules::{Order, Ranking, Rules};
use leaderboard_app_state::types::BoardId;
use raft_grpc::{LogIndex, Timestamp};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

/// The ranking that a client requests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Subscription {
    pub(crate) board: BoardId,
    /// The season's own name, or an alias (`day`, `current`, `previous`, …); `None`: all time.
    pub(crate) season: Option<String>,
    pub(crate) rows: usize,
    pub(crate) with_metadata: bool,
}

/// The identity of a ranking. A list can be updated only to one of the same ranking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RankingId {
    /// The entry that made the board.
    pub(crate) created: LogIndex,
    pub(crate) order: Order,
    pub(crate) ranking: Ranking,
    pub(crate) season: Option<SeasonOrigin>,
}

/// The identity of a season.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SeasonOrigin {
    pub(crate) name: String,
    /// A name may be used again after the season that had it is forgotten.
    pub(crate) from: Timestamp,
    pub(crate) is_open: bool,
    pub(crate) is_sealed: bool,
}

impl RankingId {
    pub(crate) fn is_sealed(&self) -> bool {
        self.season.as_ref().is_some_and(|season| season.is_sealed)
    }
}

/// There is no such ranking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotFound {
    Board,
    Season,
}

impl Subscription {
    /// Finds the ranking in this state.
    pub(crate) fn find_ranking<'a>(
        &self,
        state: &'a Leaderboard,
    ) -> Result<(RankingId, Scores<'a>), NotFound> {
        let board: Board<'a> = state.board(&self.board).ok_or(NotFound::Board)?;
        let (season, scores) = match &self.season {
            None => (None, board.all_time()),
            Some(name) => {
                let season = board.season(name).ok_or(NotFound::Season)?;
                let (name, from) = (season.name().to_owned(), season.from());
                let (is_open, is_sealed) = (season.is_open(), season.seal().is_some());
                (Some(SeasonOrigin { name, from, is_open, is_sealed }), season.scores())
            }
        };
        let Rules { order, ranking, .. } = *board.rules();
        Ok((RankingId { created: board.created(), order, ranking, season }, scores))
    }
}

/// One row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedPlayer {
    pub(crate) rank: u64,
    /// Empty if the player was erased from a sealed season.
    pub(crate) player: Arc<str>,
    pub(crate) place: Place,
    pub(crate) metadata: Option<String>,
    pub(crate) display_name: Option<String>,
    pub(crate) time_ms: Option<u64>,
}

/// The place, metadata and display name of a row. Its time changes only with its place.
pub(crate) type Shown<'a> = (Place, Option<&'a str>, Option<&'a str>);

/// A row in an event, after its rank or position.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct RowJson<'a> {
    pub(crate) player: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<&'a str>,
    pub(crate) score: i64,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_metadata")]
    metadata: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
}

impl ListedPlayer {
    pub(crate) fn shown(&self) -> Shown<'_> {
        (self.place, self.metadata.as_deref(), self.display_name.as_deref())
    }

    pub(crate) fn to_json(&self) -> RowJson<'_> {
        let (place, metadata, display_name) = self.shown();
        let player = Some(&*self.player).filter(|name| !name.is_empty());
        RowJson { player, display_name, score: place.score.get(), metadata, time_ms: self.time_ms }
    }
}

/// The first rows of a ranking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopList {
    pub(crate) origin: RankingId,
    pub(crate) lines: Vec<ListedPlayer>,
}

impl TopList {
    /// The wanted part of these scores.
    pub(crate) fn from_scores(
        origin: RankingId,
        scores: Scores<'_>,
        wanted: &Subscription,
    ) -> Self {
        let lines = scores.records_at(0).take(wanted.rows).map(|row| ListedPlayer {
            rank: row.rank,
            player: Arc::from(row.name().unwrap_or_default()),
            place: row.place,
            display_name: row.display_name.map(str::to_owned),
            time_ms: row.time.map(|it| it.0),
            // The data of an event is one line.
            metadata: row
                .metadata
                .filter(|_| wanted.with_metadata)
                .map(|it| it.replace(['\r', '\n'], " ")),
        });
        Self { origin, lines: lines.collect() }
    }

    /// The names in it, with what can change.
    pub(crate) fn player_sort_keys(&self) -> impl Iterator<Item = (&str, Shown<'_>)> {
        self.lines.iter().map(|line| (&*line.player, line.shown()))
    }
}

/// Only JSON is accepted as metadata, but other versions write to the log too: the rest is `null`.
fn serialize_metadata<S: Serializer>(json: &Option<&str>, to: S) -> Result<S::Ok, S::Error> {
    json.and_then(|json| serde_json::from_str::<&RawValue>(json).ok()).serialize(to)
}
