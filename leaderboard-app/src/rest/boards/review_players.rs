//! What a moderator must know about many players before an overwrite: their rows in one ranking, hidden
//! ones too, and whether they can get a score.

use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::{Document, name_schema};
use leaderboard_app_http::routes;
use leaderboard_app_state::board::RankingOf;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::ranking::standings::Scores;
use leaderboard_app_state::types::Player;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::names;
use super::players::{PLAYERS_MAX, read_players};
use super::view::{ALL, Head, find_season, with_season_param};
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::{PARAMETER, ReadOptions};
use crate::rest::common::refusal::refusal_to_problem;
use crate::rest::common::response::json;

/// One of the requested players. A field that does not apply is missing.
#[derive(Default, Serialize, JsonSchema)]
struct ReviewedPlayer<'a> {
    /// The id that a change would use. For a new player, that is the composed spelling of the name.
    player: String,
    /// The score in this ranking, even if it is hidden.
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<i64>,
    /// When the player reached it, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
    /// Whether the row is hidden, or a new one would be.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    hidden: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    banned: bool,
    /// If no player has this id: the id of one who has it as display name.
    #[serde(skip_serializing_if = "Option::is_none")]
    namesake: Option<&'a str>,
    /// Why no new player can have this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    invalid: Option<String>,
}

impl<'a> ReviewedPlayer<'a> {
    fn new(state: &'a Leaderboard, scores: Scores<'_>, name: &Player) -> Self {
        let id = match names::normalize_name_if_new(state, name.clone()) {
            Ok(id) => id,
            Err(problem) => {
                let invalid = Some(problem.code_and_detail().1.to_owned());
                return Self { player: name.as_str().to_owned(), invalid, ..Self::default() };
            }
        };
        let player = id.as_str();
        let mut reviewed =
            Self { player: player.to_owned(), banned: state.is_banned(player), ..Self::default() };
        if let Some(row) = scores.any_row_of(player) {
            reviewed.score = Some(row.place.score.get());
            reviewed.time_ms = row.time.map(|time| time.0);
            reviewed.hidden = row.hidden_by.any();
        } else if state.has_player(&id) {
            reviewed.hidden = state.hiding_of(player).is_some();
        } else {
            reviewed.namesake = state.namesake_of(player);
        }
        reviewed
    }
}

#[derive(Serialize, JsonSchema)]
struct ReviewedPlayers<'a> {
    #[serde(flatten)]
    head: Head<'a>,
    /// One for each name of the request, in its order.
    players: Vec<ReviewedPlayer<'a>>,
}

/// `POST /v1/boards/{board}/review:batchGet`
pub(super) async fn review_players(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let id = path::board(&request)?;
    let (mut params, in_body) =
        Params::of_query_and_body(request.uri().query(), &["season", PARAMETER], &["players"])?;
    let reading = ReadOptions::from_request(&request, &mut params, api.request_timeout)?;
    let season = params.text("season")?.filter(|season| season != ALL);
    let players = read_players(&api, &mut request, in_body).await?;
    let look = |state: &Leaderboard| {
        let board =
            state.board(&id).ok_or_else(|| refusal_to_problem(Refusal::UnknownBoard, &id))?;
        let season = season.map(|name| find_season(board, &name)).transpose()?;
        let ranking = RankingOf { board, season };
        let scores = ranking.scores();
        Ok(json(&ReviewedPlayers {
            head: Head { board: id.as_str(), season: ranking.name(), of: scores.len() },
            players: players.iter().map(|name| ReviewedPlayer::new(state, scores, name)).collect(),
        }))
    };
    reading.read_all(&api, look).await
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let body = json!({
        "type": "object", "required": ["players"], "additionalProperties": false,
        "properties": { "players": { "type": "array", "items": name_schema(), "maxItems": PLAYERS_MAX } },
    });
    let alice =
        ReviewedPlayer { player: "alice".to_owned(), score: Some(10), ..ReviewedPlayer::default() };
    let reviewed = ReviewedPlayers { head: Head::EXAMPLE, players: vec![alice] };
    let summary = "Get several players' scores, hidden ones too";
    with_season_param(document.operation(&routes::REVIEW_PLAYERS, "reviewPlayers", summary))
        .with_description("For the preview of an overwrite. Changes nothing.")
        .json_body(true, &body, &json!({ "one": { "value": { "players": ["alice"] } } }))
        .board_read()
        .problem_codes(&[Code::InvalidName])
        .json_response(StatusCode::OK, "The players", &reviewed)
        .finish();
}
