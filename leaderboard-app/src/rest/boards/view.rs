//! The ranking that a read is about, and its rows.

use std::time::Duration;

use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::{Operation, name_schema};
use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::ranking::standings::{Row, Scores};
use leaderboard_app_state::types::BoardId;
use raft_grpc::LogIndex;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::ReadOptions;

/// The ranking of all time, which is the default.
pub(super) const ALL: &str = "all";

/// A read of one ranking: its options, and the requested season: `all`, `day`, `week`, `month`,
/// `current`, or a season's own name.
pub(super) struct RankingQuery {
    reading: ReadOptions,
    season: Option<String>,
}

impl RankingQuery {
    pub(super) fn from_request(
        request: &Request,
        params: &mut Params,
        timeout: Duration,
    ) -> Result<Self, Problem> {
        let reading = ReadOptions::from_request(request, params, timeout)?;
        Ok(Self { reading, season: params.text("season")?.filter(|season| season != ALL) })
    }

    /// The same, for a request that continues a response which reflected `index`.
    pub(super) fn with_min_index(self, index: LogIndex) -> Self {
        Self { reading: self.reading.with_min_index(index), ..self }
    }

    /// See [`ReadOptions::with_body_in_etag`].
    pub(super) fn with_body_in_etag(self) -> Self {
        Self { reading: self.reading.with_body_in_etag(), ..self }
    }

    /// The parameter for links that should be answered in the same way.
    pub(super) fn consistency_query_param(&self) -> String {
        self.reading.consistency_query_param()
    }

    /// Responds with the result of `look` for the ranking.
    pub(super) async fn read_ranking(
        self,
        api: &Api,
        board: &BoardId,
        look: impl FnOnce(RankingView<'_>) -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        let season = self.season.as_deref();
        let look = |board: Board<'_>, index| look(RankingView::for_season(board, season, index)?);
        self.reading.read_season(api, board, season, look).await
    }
}

/// One ranking of a board.
#[derive(Clone, Copy)]
pub(super) struct RankingView<'a> {
    pub(super) board: Board<'a>,
    /// The season's own name; `None` for all time.
    pub(super) season: Option<&'a str>,
    pub(super) scores: Scores<'a>,
    /// The index that this view reflects.
    pub(super) index: LogIndex,
}

impl<'a> RankingView<'a> {
    fn for_season(
        board: Board<'a>,
        season: Option<&str>,
        index: LogIndex,
    ) -> Result<Self, Problem> {
        let Some(name) = season else {
            return Ok(Self { board, season: None, scores: board.all_time(), index });
        };
        let season = find_season(board, name)?;
        Ok(Self { board, season: Some(season.name()), scores: season.scores(), index })
    }

    /// The first fields of every response.
    pub(super) fn common_response_fields(self) -> Head<'a> {
        let Self { board, season, scores, .. } = self;
        Head { board: board.id().as_str(), season: season.unwrap_or(ALL), of: scores.len() }
    }
}

/// A season by its name or an alias.
pub(super) fn find_season<'a>(board: Board<'a>, name: &str) -> Result<Season<'a>, Problem> {
    board.season(name).ok_or_else(|| {
        let detail = format!("The board {} has no such season now.", board.id());
        Problem::client_error(Code::UnknownSeason, detail)
    })
}

/// The ranking to which an answer belongs.
#[derive(Serialize, JsonSchema)]
pub(super) struct Head<'a> {
    /// The name of the board.
    pub(super) board: &'a str,
    /// The name of the season, or `all`.
    pub(super) season: &'a str,
    /// The number of players in the ranking.
    pub(super) of: u64,
}

/// A player in a ranking.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Row")]
pub(super) struct RowJson<'a> {
    /// 1 is the best.
    pub(super) rank: u64,
    /// `null` for a player who was erased from a sealed season.
    pub(super) player: Option<&'a str>,
    /// The name to show, if the player has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) display_name: Option<&'a str>,
    pub(super) score: i64,
    /// The metadata that was submitted with the score, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<&'a RawValue>,
    /// When the player reached the score, in milliseconds since 1970, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) time_ms: Option<u64>,
}

impl Head<'static> {
    pub(super) const EXAMPLE: Self = Self { board: "sprint", season: "2026-W51", of: 3 };
}

impl RowJson<'static> {
    pub(super) const EXAMPLE: Self = Self {
        rank: 1,
        player: Some("alice"),
        display_name: Some("Alice"),
        score: 10,
        metadata: None,
        time_ms: Some(1_765_800_000_000),
    };
}

/// Describes the parameter `season`.
pub(in crate::rest) fn with_season_param(operation: Operation<'_>) -> Operation<'_> {
    let description = "`all` (default), `day`, `week`, `month`, `current` for the season that \
        was started by name, `previous` for the last that ended (or `previous-day`, `previous-week`, \
        `previous-month`), or a season's name.";
    let mut name = name_schema();
    name["examples"] = json!(["all", "week"]);
    operation.query("season", description, &name).problem_codes(&[Code::UnknownSeason])
}

impl<'a> From<Row<'a>> for RowJson<'a> {
    fn from(row: Row<'a>) -> Self {
        let Row { rank, place, metadata, .. } = row;
        // Only JSON is accepted, but other versions write to the log too.
        let metadata = metadata.and_then(|metadata| serde_json::from_str(metadata).ok());
        Self {
            rank,
            player: row.name(),
            display_name: row.display_name,
            score: place.score.get(),
            metadata,
            time_ms: row.time.map(|it| it.0),
        }
    }
}
