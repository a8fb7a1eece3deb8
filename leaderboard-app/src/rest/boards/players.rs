//! The ranks of players: of one, or of a group.

use std::collections::HashSet;
use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::ranking::standings::{Row, Scores};
use leaderboard_app_state::rules::{Order, Ranking};
use leaderboard_app_state::types::{Player, Score};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::names;
use super::view::{Head, RankingQuery, RankingView, RowJson, with_season_param};
use crate::rest::common::api::Api;
use crate::rest::common::params::{Params, parse_player};
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::PARAMETER;
use crate::rest::common::request::Deadline;
use crate::rest::common::response::json;
use crate::rest::common::write::read_object;

/// Maximum number of players in one request.
pub(super) const PLAYERS_MAX: usize = 1000;

/// A player's rank and score.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "PlayerOnBoard")]
struct PlayerJson<'a> {
    #[serde(flatten)]
    head: Head<'a>,
    #[serde(flatten)]
    row: RowJson<'a>,
    /// The percentage of players who have this score or a worse one. The first player has 100.
    percentile: f64,
}

impl<'a> RankingView<'a> {
    pub(super) fn row_of(self, player: &Player) -> Result<Row<'a>, Problem> {
        names::find_row(self.scores, player).ok_or_else(|| {
            Problem::client_error(Code::UnknownPlayer, format!("{player} has no score here."))
        })
    }
}

/// The percentage of the ranking's players who have this score, which one of them has, or a worse one.
pub(super) fn percentile_of(scores: Scores<'_>, score: Score) -> f64 {
    percent(scores.len() - scores.count_better_than(score), scores.len())
}

/// Rounds down to two decimal places, so that only the first player has 100.
#[expect(clippy::cast_precision_loss, reason = "so many players do not fit on any board")]
fn percent(part: u64, of: u64) -> f64 {
    (part * 10_000 / of) as f64 / 100.0
}

/// `GET /v1/boards/{board}/players/{player}`
pub(super) async fn get_player(api: Arc<Api>, mut request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let player = path::player(&mut request)?;
    let mut params = Params::from_query(request.uri().query(), &["season", PARAMETER])?;
    let query = RankingQuery::from_request(&request, &mut params, api.request_timeout)?;
    let line = |view: RankingView<'_>| {
        let row = view.row_of(&player)?;
        let percentile = percentile_of(view.scores, row.place.score);
        Ok(json(&PlayerJson { head: view.common_response_fields(), row: row.into(), percentile }))
    };
    query.read_ranking(&api, &board, line).await
}

/// One of the requested players.
#[derive(Serialize, JsonSchema)]
struct Among<'a> {
    #[serde(flatten)]
    row: RowJson<'a>,
    /// The rank among the requested players.
    rank_among: u64,
}

/// The requested players.
#[derive(Serialize, JsonSchema)]
struct Group<'a> {
    #[serde(flatten)]
    head: Head<'a>,
    /// The players with a score, the best first.
    players: Vec<Among<'a>>,
    /// The names without a score.
    unknown: Vec<&'a str>,
}

/// `POST /v1/boards/{board}/players:batchGet`: a read, although it is a `POST`, because a list of
/// so many names does not fit into a path.
pub(super) async fn batch_get_players(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let (mut params, in_body) =
        Params::of_query_and_body(request.uri().query(), &["season", PARAMETER], &["players"])?;
    let query = RankingQuery::from_request(&request, &mut params, api.request_timeout)?;
    let mut players = read_players(&api, &mut request, in_body).await?;
    let mut seen = HashSet::new();
    players.retain(|player| seen.insert(player.clone()));
    let group = |view: RankingView<'_>| {
        let mut seen = HashSet::new();
        let found = players
            .iter()
            .map(|player| names::find_row(view.scores, player).ok_or(player.as_str()));
        // Two spellings of a name can be one player.
        let found = found.filter(|row| row.as_ref().map_or(true, |row| seen.insert(row.player)));
        let (rows, unknown): (Vec<_>, Vec<_>) = found.partition(Result::is_ok);
        let players = rank_within_group(view, rows.into_iter().flatten().collect());
        let unknown = unknown.into_iter().filter_map(Result::err).collect();
        Ok(json(&Group { head: view.common_response_fields(), players, unknown }))
    };
    query.read_ranking(&api, &board, group).await
}

/// Reads the list `players` from the body, which `in_body` must allow.
pub(super) async fn read_players(
    api: &Api,
    request: &mut Request,
    in_body: Params,
) -> Result<Vec<Player>, Problem> {
    let body = std::mem::take(request.body_mut());
    let deadline = Deadline::from_headers(request.headers(), api.request_timeout)?;
    let mut params = read_object(request.headers(), body, deadline, in_body, false).await?;
    let names = params.string_list("players", 0..=PLAYERS_MAX)?;
    let names = names.ok_or_else(|| params.missing_error("players"))?;
    names.iter().map(|(called, name)| parse_player(called, name)).collect()
}

/// The rows in order, each with its rank within the group, by the rules of the board.
fn rank_within_group<'a>(view: RankingView<'a>, mut rows: Vec<Row<'a>>) -> Vec<Among<'a>> {
    let rules = view.board.rules();
    rows.sort_unstable_by_key(|row| {
        let score = row.place.score.get();
        (if rules.order == Order::Desc { -score } else { score }, row.place.seq)
    });
    let (mut last, mut rank) = (None, 0);
    let among = |(before, row): (u64, Row<'a>)| {
        let shares = last.replace(row.place.score) == Some(row.place.score);
        rank = match view.scores.ranking() {
            Ranking::Competition | Ranking::Dense if shares => rank,
            Ranking::Ordinal | Ranking::Competition => before + 1,
            Ranking::Dense => rank + 1,
        };
        Among { row: row.into(), rank_among: rank }
    };
    (0..).zip(rows).map(among).collect()
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let one = document.operation(&routes::GET_PLAYER, "getPlayer", "Get a player's rank");
    let line = PlayerJson { head: Head::EXAMPLE, row: RowJson::EXAMPLE, percentile: 100.0 };
    with_season_param(one)
        .board_read()
        .json_response(StatusCode::OK, "The player's rank and score", &line)
        .finish();
    let group =
        document.operation(&routes::GET_PLAYERS, "getPlayers", "Get several players' ranks");
    let names = json!({
        "type": "array", "items": { "$ref": "#/components/schemas/Name" },
        "maxItems": PLAYERS_MAX,
    });
    let schema = json!({
        "type": "object",
        "properties": { "players": names },
        "required": ["players"],
        "additionalProperties": false,
    });
    let example = Group {
        head: Head::EXAMPLE,
        players: vec![Among { row: RowJson::EXAMPLE, rank_among: 1 }],
        unknown: vec!["bob"],
    };
    with_season_param(group)
        .with_description("Their ranks on the board, and among each other. A repeated name counts once. Changes nothing.")
        .json_body(
            true,
            &schema,
            &json!({ "friends": { "value": { "players": ["alice", "bob"] } } }),
        )
        .board_read()
        .problem_codes(&[Code::InvalidName])
        .json_response(
            StatusCode::OK,
            "Players with a score, best first, and players without one",
            &example,
        )
        .finish();
}
