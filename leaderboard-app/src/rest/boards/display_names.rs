//! Display names, and the search for players by them.

use std::sync::Arc;

use http::{Method, StatusCode};
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::{Document, Operation};
use leaderboard_app_http::routes;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::ranking::names::{DISPLAY_NAME_BYTES_MAX, Matches};
use leaderboard_app_state::spelling;
use leaderboard_app_state::types::BoardId;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::names;
use super::view::{Head, RankingQuery, RankingView, RowJson, with_season_param};
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::{PARAMETER, ReadOptions};
use crate::rest::common::response::json;
use crate::rest::common::write::WriteOptions;

/// The maximum number of results in a ranking, which anybody may search.
const ROWS_MAX: i64 = 100;
/// The same among all players: a moderator must reach each of many namesakes.
const PLAYERS_MAX: i64 = 1000;
/// The default number of results.
const RESULTS: i64 = 20;

/// An extension of a request that sets or removes a name: its client has the scope `moderate`.
#[derive(Clone, Copy)]
pub(crate) struct Moderator;

#[derive(Serialize, JsonSchema)]
struct NamedPlayer<'a> {
    player: &'a str,
    display_name: Option<&'a str>,
}

/// `PUT` and `DELETE /v1/players/{player}/name`
pub(super) async fn set_or_remove(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let (player, sets) = (path::player(&mut request)?, request.method() == Method::PUT);
    let is_moderator = request.extensions().get::<Moderator>().is_some();
    let allowed: &[&str] = if sets { &["display_name", "lock"] } else { &[] };
    let (mut params, mut writing) =
        WriteOptions::parse(request, allowed, api.request_timeout).await?;
    let name = sets.then(|| display_name_param(&mut params)).transpose()?;
    let locks = sets && params.boolean("lock")? == Some(true);
    if locks && !is_moderator {
        let detail = "Only a key with the scope `moderate` can lock a display name.";
        return Err(Problem::client_error(Code::ScopeRequired, detail));
    }
    writing.overrides.replaces_locked_name = is_moderator;

    let player = names::normalize_name(&api, writing.deadline, player).await?;
    let (player, name) = (player.as_str(), name.as_deref());
    let decided = writing.propose(&api, Action::SetDisplayName { player, name, locks }).await?;
    decided.applied(&BoardId::default(), Some)?;
    Ok(decided.respond(&NamedPlayer { player, display_name: name }))
}

fn display_name_param(params: &mut Params) -> Result<String, Problem> {
    let text = params.text("display_name")?.ok_or_else(|| params.missing_error("display_name"))?;
    check_display_name(&text)
}

/// The name as it is stored.
pub(super) fn check_display_name(text: &str) -> Result<String, Problem> {
    spelling::display_name(text)
        .map_err(|why| Problem::client_error(Code::InvalidName, format!("`display_name` {why}.")))
}

/// The parameters of a search.
struct Search {
    text: String,
    results: usize,
}

impl Search {
    fn from_params(params: &mut Params, results_max: i64) -> Result<Self, Problem> {
        let text = spelling::normalize(&params.text("name")?.unwrap_or_default());
        Ok(Self {
            text,
            results: params.integer("n", 1..=results_max)?.unwrap_or(RESULTS) as usize,
        })
    }

    /// The first matches, and whether there may be more.
    fn first<'a>(&self, matches: Matches<'a>) -> (impl Iterator<Item = &'a str>, bool) {
        let more = matches.is_partial || matches.players.len() > self.results;
        (matches.players.into_iter().take(self.results), more)
    }
}

#[derive(Serialize, JsonSchema)]
struct FoundPlayer<'a> {
    player: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<&'a str>,
    banned: bool,
    hidden: bool,
}

#[derive(Serialize, JsonSchema)]
struct FoundPlayers<'a> {
    players: Vec<FoundPlayer<'a>>,
    /// Whether a longer text may find others.
    more: bool,
}

/// `GET /v1/players`
pub(super) async fn find_players(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let mut params = Params::from_query(request.uri().query(), &["name", "n", PARAMETER])?;
    let reading = ReadOptions::from_request(&request, &mut params, api.request_timeout)?;
    let search = Search::from_params(&mut params, PLAYERS_MAX)?;
    let look = |state: &Leaderboard| {
        let (players, more) = search.first(state.find_players(&search.text));
        let players = players.map(|player| FoundPlayer {
            player,
            display_name: state.display_name(player),
            banned: state.is_banned(player),
            hidden: state.hiding_of(player).is_some(),
        });
        Ok(json(&FoundPlayers { players: players.collect(), more }))
    };
    reading.read_all(&api, look).await
}

#[derive(Serialize, JsonSchema)]
struct FoundRows<'a> {
    #[serde(flatten)]
    head: Head<'a>,
    rows: Vec<RowJson<'a>>,
    /// Whether a longer text may find others.
    more: bool,
}

/// `GET /v1/boards/{board}/players`
pub(super) async fn find_rows(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let mut params =
        Params::from_query(request.uri().query(), &["name", "n", "season", PARAMETER])?;
    // A search that gives up finds other players at another node.
    let query =
        RankingQuery::from_request(&request, &mut params, api.request_timeout)?.with_body_in_etag();
    let search = Search::from_params(&mut params, ROWS_MAX)?;
    let look = |view: RankingView<'_>| {
        let (players, more) = search.first(view.scores.find_players(&search.text));
        let rows = players
            .filter_map(|player| view.scores.any_row_of(player))
            .map(RowJson::from)
            .collect();
        Ok(json(&FoundRows { head: view.common_response_fields(), rows, more }))
    };
    query.read_ranking(&api, &board, look).await
}

fn as_search(operation: Operation<'_>, results_max: i64) -> Operation<'_> {
    operation
        .with_description(
            "First the player with this id, then equal display names, then longer ones, then those with such a word.",
        )
        .query(
            "name",
            "An id, or the beginning of a display name or of a word in it. Case, width and accents do not matter.",
            &json!({ "type": "string" }),
        )
        .with_example("alice")
        .query(
            "n",
            "Number of players; default 20.",
            &json!({ "type": "integer", "minimum": 1, "maximum": results_max }),
        )
        .board_read()
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let (player, display_name) = ("alice", Some("Alice"));
    let players = vec![FoundPlayer { player, display_name, banned: false, hidden: false }];
    as_search(
        document.operation(&routes::FIND_PLAYERS, "findPlayers", "Find players"),
        PLAYERS_MAX,
    )
    .json_response(StatusCode::OK, "The players", &FoundPlayers { players, more: false })
    .finish();
    let rows = FoundRows { head: Head::EXAMPLE, rows: vec![RowJson::EXAMPLE], more: false };
    with_season_param(as_search(
        document.operation(&routes::FIND_ROWS, "findRows", "Find players in a ranking"),
        ROWS_MAX,
    ))
    .json_response(StatusCode::OK, "Their rows", &rows)
    .finish();
    let name = json!({ "type": "string", "minLength": 1, "maxLength": DISPLAY_NAME_BYTES_MAX });
    let lock = json!({
        "type": "boolean",
        "description": "Needs the scope `moderate`. Only that scope can then replace or remove the name.",
    });
    let body = json!({
        "type": "object",
        "properties": { "display_name": name, "lock": lock },
        "required": ["display_name"],
        "additionalProperties": false,
    });
    document
        .operation(&routes::SET_DISPLAY_NAME, "setDisplayName", "Set a player's display name")
        .with_description("For all rankings, also sealed ones. No token can change it afterwards.")
        .json_body(true, &body, &json!({ "name": { "value": { "display_name": display_name } } }))
        .conditional_write()
        .problem_codes(&[Code::NameLocked])
        .json_response(StatusCode::OK, "Set", &NamedPlayer { player, display_name })
        .finish();
    document
        .operation(
            &routes::REMOVE_DISPLAY_NAME,
            "removeDisplayName",
            "Remove a player's display name",
        )
        .conditional_write()
        .problem_codes(&[Code::NameLocked])
        .json_response(StatusCode::OK, "Removed", &NamedPlayer { player, display_name: None })
        .finish();
}
