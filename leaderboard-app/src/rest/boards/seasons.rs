//! The seasons of a board: their list, and their end, seal and reopening.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::board::{Board, Season, SeasonAction, SeasonKind};
use leaderboard_app_state::calendar::Window;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::rules::Ranking;
use raft_grpc::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::{PARAMETER, ReadOptions};
use crate::rest::common::response::json;
use crate::rest::common::write::{WriteOptions, WriteResult};

/// One season of a board.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Season")]
struct SeasonJson<'a> {
    /// The name of the season, for `?season=`.
    season: &'a str,
    /// `day`, `week` or `month` if the calendar ends the season, otherwise `named`.
    kind: &'static str,
    /// Whether new scores count in the season.
    open: bool,
    /// The begin of the season, in milliseconds since 1970.
    from_ms: u64,
    /// The end of the season, past or future, in milliseconds since 1970; `null` if it is not
    /// known.
    until_ms: Option<u64>,
    /// The number of players in the season.
    players: u64,
    /// How equal scores are ranked: as on the board, or as at the season's seal.
    ranking: Ranking,
    /// Set once the ranks are final.
    seal: Option<SealJson>,
}

/// The proof that the ranks of a season are final. It is the same at every node, for ever.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Seal")]
struct SealJson {
    /// The last log index that could change the ranks.
    index: u64,
    /// The digest of the ranking at that index.
    digest: String,
}

impl<'a> From<Season<'a>> for SeasonJson<'a> {
    fn from(season: Season<'a>) -> Self {
        Self {
            season: season.name(),
            kind: kind_name(season),
            open: season.is_open(),
            from_ms: season.from().0,
            // The calendar's last season never ends.
            until_ms: season.until().filter(|until| *until < Timestamp(u64::MAX)).map(|it| it.0),
            players: season.scores().len(),
            ranking: season.scores().ranking(),
            seal: season
                .seal()
                .map(|seal| SealJson { index: seal.index.0, digest: seal.digest.to_string() }),
        }
    }
}

fn kind_name(season: Season<'_>) -> &'static str {
    match season.kind() {
        SeasonKind::Calendar(Window::Day) => "day",
        SeasonKind::Calendar(Window::Week) => "week",
        SeasonKind::Calendar(Window::Month) => "month",
        SeasonKind::Named => "named",
    }
}

/// A player's place in an open season.
#[derive(Serialize, JsonSchema)]
pub(super) struct SeasonRank<'a> {
    season: &'a str,
    /// `day`, `week`, `month` or `named`.
    kind: &'static str,
    score: i64,
    rank: u64,
    of: u64,
}

/// The places for a receipt, which does not reveal that a row is hidden.
pub(super) fn open_season_ranks<'a>(board: Board<'a>, player: &str) -> Vec<SeasonRank<'a>> {
    let rank = |season: Season<'a>| {
        let record = season.scores().any_row_of(player)?;
        let of = season.scores().len() + u64::from(record.hidden_by.any());
        Some(SeasonRank {
            season: season.name(),
            kind: kind_name(season),
            score: record.place.score.get(),
            rank: record.rank,
            of,
        })
    };
    board.seasons().take_while(|it| it.is_open()).filter_map(rank).collect()
}

/// The readable seasons of a board.
#[derive(Serialize, JsonSchema)]
struct Seasons<'a> {
    /// The name of the board.
    board: &'a str,
    /// The open seasons, then the ended ones, the most recent first.
    seasons: Vec<SeasonJson<'a>>,
}

/// `GET /v1/boards/{board}/seasons`
pub(super) async fn list_seasons(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let mut params = Params::from_query(request.uri().query(), &[PARAMETER])?;
    let reading = ReadOptions::from_request(&request, &mut params, api.request_timeout)?;
    let all = |board: Board<'_>, _| {
        let seasons = board.seasons().map(SeasonJson::from).collect();
        Ok(json(&Seasons { board: board.id().as_str(), seasons }))
    };
    // The digest does not cover the times of the seasons.
    reading.with_body_in_etag().read_board(&api, &board, all).await
}

/// The seasons that a change has ended or discarded, and the rows that it has dropped. A field is
/// missing if it is empty.
#[derive(Default, Serialize, JsonSchema)]
pub(super) struct EffectsJson<'a> {
    /// The seasons that were open, and have ended by this request.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ended: Vec<&'a str>,
    /// The seasons that this request has deleted, with their scores.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    discarded: Vec<&'a str>,
    /// How many rows this request has deleted from each ranking, by its season or `all`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    dropped: BTreeMap<&'a str, u64>,
}

impl<'a> EffectsJson<'a> {
    pub(super) fn from_write_result(decided: &'a WriteResult) -> Self {
        let Some(effects) = &decided.response.effects else { return Self::default() };
        let texts = |names: &'a [Arc<str>]| names.iter().map(|name| &**name).collect();
        let dropped = effects.dropped.iter().map(|(ranking, rows)| (&**ranking, *rows)).collect();
        Self { ended: texts(&effects.ended), discarded: texts(&effects.discarded), dropped }
    }
}

/// A season that was ended, sealed or reopened.
#[derive(Serialize, JsonSchema)]
struct SeasonChanged<'a> {
    /// The name of the board.
    board: &'a str,
    /// The name of the season.
    season: &'a str,
    #[serde(flatten)]
    effects: EffectsJson<'a>,
    /// A warning after a seal: the banned players among the first 100. Missing if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    banned: Vec<&'a str>,
}

/// Each action with its suffix, its name and summary in the reference, and what it needs.
const ACTIONS: [(SeasonAction, &str, &str, &str, &str); 3] = [
    (
        SeasonAction::End,
        ":end",
        "endSeason",
        "End a season",
        "Only a named season can be ended; the calendar ends its own.",
    ),
    (
        SeasonAction::Seal,
        ":seal",
        "sealSeason",
        "Make a season's ranks final",
        "Only a season that has ended can be sealed.",
    ),
    (
        SeasonAction::Reopen,
        ":reopen",
        "reopenSeason",
        "Reopen a season, and end the open one",
        "Only a named season that is not sealed can be reopened.",
    ),
];

/// `POST /v1/boards/{board}/seasons/{season}:end`, `:seal` and `:reopen`
pub(super) async fn change_season(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let suffixes = ACTIONS.map(|(_, suffix, ..)| suffix);
    let (season, at) = path::season_and_suffix(&request, &suffixes)?;
    let (action, .., needs) = ACTIONS[at];
    let seals = action == SeasonAction::Seal;
    let (_, writing) = WriteOptions::parse(request, &[], api.request_timeout).await?;
    let action = Action::ChangeSeason { board: board.as_str(), season: &season, action };
    let decided = writing.propose(&api, action).await?;
    if decided.response.outcome() == Err(Refusal::SeasonState) {
        return Err(
            decided.add_position_to_problem(Problem::client_error(Code::SeasonState, needs))
        );
    }
    decided.applied(&board, Some)?;
    let effects = EffectsJson::from_write_result(&decided);
    let state = if seals { writing.read_after(&api, &decided).await } else { None };
    let banned = state
        .as_ref()
        .and_then(|it| Some(it.banned_winners(it.board(&board)?.season(&season)?.scores())))
        .unwrap_or_default();
    Ok(decided.respond(&SeasonChanged { board: board.as_str(), season: &season, effects, banned }))
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let week = SeasonJson {
        season: "2026-W51",
        kind: "week",
        open: true,
        from_ms: 1_765_756_800_000,
        until_ms: Some(1_766_361_600_000),
        players: 3,
        ranking: Ranking::Ordinal,
        seal: None,
    };
    document
        .operation(&routes::LIST_SEASONS, "listSeasons", "List a board's seasons")
        .board_read()
        .json_response(
            StatusCode::OK,
            "The seasons",
            &Seasons { board: "sprint", seasons: vec![week] },
        )
        .finish();
    let changed = SeasonChanged {
        board: "sprint",
        season: "spring",
        effects: EffectsJson::default(),
        banned: Vec::new(),
    };
    for (_, suffix, id, summary, needs) in ACTIONS {
        document
            .operation(&routes::CHANGE_SEASON, id, summary)
            .path_suffix(suffix)
            .with_description(&format!("{needs} Doing it again changes nothing."))
            .conditional_write()
            .problem_codes(&[Code::CrossOrigin, Code::UnknownSeason, Code::SeasonState])
            .json_response(StatusCode::OK, "Done", &changed)
            .finish();
    }
}
