//! The list of a stream's client: the first rows of a ranking at some index.

use std::collections::HashMap;

use leaderboard_app_http::stream::{Head, List, ResyncReason, Row};
use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::ranking::standings::{Place, Scores};
use leaderboard_app_state::rules::{Order, Ranking};
use leaderboard_app_state::types::BoardId;
use raft_grpc::{LogIndex, Timestamp};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

#[cfg(test)]
pub(crate) mod tests;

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
    created: LogIndex,
    order: Order,
    /// When the season began: a name may be used again after the season that had it is forgotten.
    season_from: Option<Timestamp>,
    head: Head,
}

impl RankingId {
    pub(crate) fn is_of_same_board(&self, other: &Self) -> bool {
        (self.created, self.order) == (other.created, other.order)
    }

    /// Whether these are two seasons that a subscriber cannot tell apart.
    pub(crate) fn is_namesake_of(&self, other: &Self) -> bool {
        self.head == other.head && self.season_from != other.season_from
    }
}

/// There is no such ranking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotFound {
    Board,
    Season,
}

impl From<NotFound> for ResyncReason {
    fn from(missing: NotFound) -> Self {
        match missing {
            NotFound::Board => Self::BoardDeleted,
            NotFound::Season => Self::SeasonDeleted,
        }
    }
}

impl Subscription {
    /// The size of the list, in rows without metadata.
    pub(crate) const fn weight(&self) -> usize {
        leaderboard_app_http::weight::of_list(self.rows, self.with_metadata)
    }

    /// Finds the ranking in this state.
    pub(crate) fn find_ranking<'a>(
        &self,
        state: &'a Leaderboard,
    ) -> Result<(RankingId, Scores<'a>), NotFound> {
        let board: Board<'a> = state.board(&self.board).ok_or(NotFound::Board)?;
        let season = self.season.as_ref().map(|name| board.season(name).ok_or(NotFound::Season));
        let season = season.transpose()?;
        let scores = season.map_or(board.all_time(), Season::scores);
        let ranking = match scores.ranking() {
            Ranking::Ordinal => "ordinal",
            Ranking::Competition => "competition",
            Ranking::Dense => "dense",
        };
        let mut head =
            Head { season: "all".to_owned(), ranking: ranking.to_owned(), ..Head::default() };
        if let Some(season) = season {
            season.name().clone_into(&mut head.season);
            (head.ended, head.sealed) = (!season.is_open(), season.seal().is_some());
        }
        let (order, season_from) = (board.rules().order, season.map(Season::from));
        Ok((RankingId { created: board.created(), order, season_from, head }, scores))
    }
}

/// One row.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ListedPlayer {
    player: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<String>,
    #[serde(rename = "score", serialize_with = "serialize_score")]
    place: Place,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_metadata")]
    metadata: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
}

impl ListedPlayer {
    /// A row from the history of changes, which has neither metadata nor times.
    pub(crate) fn remembered(player: &str, place: Place, display_name: Option<&str>) -> Self {
        let (player, display_name) = (Some(player.to_owned()), display_name.map(str::to_owned));
        Self { player, display_name, place, metadata: None, time_ms: None }
    }
}

impl Row for ListedPlayer {
    fn player(&self) -> Option<&str> {
        self.player.as_deref()
    }

    fn score(&self) -> i64 {
        self.place.score.get()
    }
}

/// The first rows of a ranking.
#[derive(Debug, PartialEq)]
pub(crate) struct TopList {
    pub(crate) origin: RankingId,
    pub(crate) shown: List<ListedPlayer>,
}

impl TopList {
    /// The wanted part of these scores.
    pub(crate) fn from_scores(
        origin: RankingId,
        scores: Scores<'_>,
        wanted: &Subscription,
    ) -> Self {
        let rows = scores.rows_at(0).take(wanted.rows).map(|row| ListedPlayer {
            player: row.name().map(str::to_owned),
            place: row.place,
            display_name: row.display_name.map(str::to_owned),
            time_ms: row.time.map(|it| it.0),
            metadata: match row.metadata {
                // The data of an event is one line.
                Some(json) if wanted.with_metadata => Some(json.replace(['\r', '\n'], " ")),
                _ => None,
            },
        });
        Self { shown: List { head: origin.head.clone(), rows: rows.collect() }, origin }
    }

    /// Gives rows from the history their present times, so that unchanged ones compare as equal. Only
    /// a restore changes a time without the place, and the history begins anew with each restore.
    pub(crate) fn copy_times_to(&self, remembered: &mut [ListedPlayer]) {
        let times: HashMap<_, _> =
            self.shown.rows.iter().map(|row| (&row.player, row.time_ms)).collect();
        for row in remembered {
            row.time_ms = times.get(&row.player).copied().flatten();
        }
    }
}

fn serialize_score<S: Serializer>(place: &Place, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_i64(place.score.get())
}

/// Only JSON is accepted as metadata, but other versions write to the log too: the rest is `null`.
fn serialize_metadata<S: Serializer>(json: &Option<String>, to: S) -> Result<S::Ok, S::Error> {
    json.as_deref().and_then(|json| serde_json::from_str::<&RawValue>(json).ok()).serialize(to)
}
