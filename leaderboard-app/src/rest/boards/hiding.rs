//! Hides players and scores, and shows them again.

use std::sync::Arc;

use http::{Method, StatusCode};
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::{Document, name_schema};
use leaderboard_app_http::routes;
use leaderboard_app_state::hiding::{Hiding, REASON_BYTES_MAX};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::outcome::Applied;
use leaderboard_app_state::types::{BoardId, is_line};
use percent_encoding::utf8_percent_encode;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::names;
use super::ranges::PLAIN;
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::{PARAMETER, ReadOptions};
use crate::rest::common::response::json;
use crate::rest::common::write::WriteOptions;

/// The number of players on a page.
const PAGE: usize = 1000;

/// A moderator's decision to hide a player or a score.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Hiding")]
pub(super) struct HidingJson {
    reason: String,
    /// In milliseconds since 1970.
    time_ms: u64,
}

impl From<&Hiding> for HidingJson {
    fn from(hiding: &Hiding) -> Self {
        Self { reason: hiding.reason.to_string(), time_ms: hiding.time.0 }
    }
}

#[derive(Serialize, JsonSchema)]
struct HiddenPlayer<'a> {
    player: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<&'a str>,
    #[serde(flatten)]
    hiding: HidingJson,
}

/// A page of the hidden players.
#[derive(Serialize, JsonSchema)]
struct HiddenPlayers<'a> {
    players: Vec<HiddenPlayer<'a>>,
    /// The address of the next page, relative to that of this one; `null` on the last page.
    next: Option<String>,
}

/// `GET /v1/hidden`
pub(super) async fn list_hidden(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let mut params = Params::from_query(request.uri().query(), &["cursor", PARAMETER])?;
    let reading = ReadOptions::from_request(&request, &mut params, api.request_timeout)?;
    let (after, in_link) =
        (params.text("cursor")?.unwrap_or_default(), reading.consistency_query_param());
    let page = |state: &Leaderboard| {
        let mut hidden = state.hidden_after(&after).map(|(player, hiding)| HiddenPlayer {
            player,
            display_name: state.display_name(player),
            hiding: hiding.into(),
        });
        let players: Vec<_> = hidden.by_ref().take(PAGE).collect();
        let last = hidden.next().and(players.last());
        let next = last
            .map(|it| format!("hidden?cursor={}{in_link}", utf8_percent_encode(it.player, PLAIN)));
        Ok(json(&HiddenPlayers { players, next }))
    };
    reading.read_all(&api, page).await
}

/// A player who was hidden or unhidden.
#[derive(Serialize, JsonSchema)]
struct PlayerHidden<'a> {
    player: &'a str,
    /// The number of boards that have the player in an unsealed ranking.
    boards: u64,
}

/// `PUT` and `DELETE /v1/hidden/{player}`
pub(super) async fn change_player(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let (player, fields) = (path::player(&mut request)?, body_fields(&request));
    let (mut params, writing) = WriteOptions::parse(request, fields, api.request_timeout).await?;
    let player = names::normalize_name(&api, writing.deadline, player).await?;
    let player = player.as_str();
    let action = match fields {
        [] => Action::UnhidePlayer { player },
        _ => Action::HidePlayer { player, reason: &reason_param(&mut params)? },
    };
    let decided = writing.propose(&api, action).await?;
    Ok(decided
        .respond(&PlayerHidden { player, boards: decided.applied(&BoardId::default(), count)? }))
}

/// Scores that were hidden or unhidden.
#[derive(Serialize, JsonSchema)]
struct ScoresHidden<'a> {
    player: &'a str,
    /// Their number: one for each ranking.
    scores: u64,
}

/// `PUT` and `DELETE /v1/boards/{board}/hidden/{player}`
pub(super) async fn change_scores(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let id = path::board(&request)?;
    let (player, fields) = (path::player(&mut request)?, body_fields(&request));
    let (season, mut params, writing) =
        WriteOptions::parse_with_season(request, fields, api.request_timeout).await?;
    let player = names::normalize_name(&api, writing.deadline, player).await?;
    let (board, season, player) = (id.as_str(), season.as_deref(), player.as_str());
    let action = match fields {
        [] => Action::UnhideScores { board, season, player },
        _ => Action::HideScores { board, season, player, reason: &reason_param(&mut params)? },
    };
    let decided = writing.propose(&api, action).await?;
    Ok(decided.respond(&ScoresHidden { player, scores: decided.applied(&id, count)? }))
}

fn body_fields(request: &Request) -> &'static [&'static str] {
    if request.method() == Method::PUT { &["reason"] } else { &[] }
}

fn reason_param(params: &mut Params) -> Result<String, Problem> {
    check_reason(&params.text("reason")?.ok_or_else(|| params.missing_error("reason"))?)
}

pub(super) fn check_reason(reason: &str) -> Result<String, Problem> {
    if !is_line(reason.trim(), REASON_BYTES_MAX) {
        let detail =
            format!("`reason` must be one line of 1 to {REASON_BYTES_MAX} bytes of UTF-8.");
        return Err(Problem::client_error(Code::OutOfRange, detail));
    }
    Ok(reason.trim().to_owned())
}

const fn count(applied: Applied) -> Option<u64> {
    if let Applied::HidingChanged(count) = applied { Some(count) } else { None }
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let hiding = HidingJson { reason: "impossible lap".to_owned(), time_ms: 1_765_800_000_000 };
    let example = json!({ "cheater": { "value": { "reason": hiding.reason } } });
    let players = vec![HiddenPlayer { player: "mallory", display_name: None, hiding }];
    document
        .operation(&routes::LIST_HIDDEN, "listHidden", "List the hidden players")
        .query("cursor", "From the previous page's `next`.", &json!({ "type": "string" }))
        .board_read()
        .json_response(StatusCode::OK, "A page", &HiddenPlayers { players, next: None })
        .finish();
    let body = json!({
        "type": "object",
        "properties": { "reason": { "type": "string", "minLength": 1, "maxLength": REASON_BYTES_MAX } },
        "required": ["reason"],
        "additionalProperties": false,
    });
    let body = document.define_schema("NewHiding", body);
    for (route, id, summary) in [
        (&routes::HIDE_PLAYER, "hidePlayer", "Hide a player in all unsealed rankings"),
        (&routes::UNHIDE_PLAYER, "unhidePlayer", "Unhide a player"),
        (&routes::HIDE_SCORES, "hideScores", "Hide a player's scores on a board"),
        (&routes::UNHIDE_SCORES, "unhideScores", "Unhide a player's scores on a board"),
    ] {
        let mut operation = document
            .operation(route, id, summary)
            .with_description(
                "A hidden row goes on counting, and gets its place back when it is unhidden.",
            )
            .conditional_write()
            .problem_codes(&[Code::CrossOrigin, Code::TooManyPlayers]);
        if route.method == Method::PUT {
            operation = operation.json_body(true, &body, &example);
        }
        if route.pattern == routes::HIDE_PLAYER.pattern {
            operation
                .json_response(
                    StatusCode::OK,
                    "Done",
                    &PlayerHidden { player: "mallory", boards: 1 },
                )
                .finish();
        } else {
            operation
                .query(
                    "season",
                    "Only in this season, or with `all` only for all time.",
                    &name_schema(),
                )
                .problem_codes(&[Code::UnknownSeason, Code::SeasonSealed])
                .json_response(
                    StatusCode::OK,
                    "Done",
                    &ScoresHidden { player: "mallory", scores: 1 },
                )
                .finish();
        }
    }
}
