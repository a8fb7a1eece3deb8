//! `POST /add_vote`.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use http::header::IF_MATCH;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::outcome::{Applied, Refusal};
use leaderboard_app_state::types::{BoardId, Player, Score};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::names;
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::request::{self, MediaType};
use crate::rest::common::write::WriteOptions;

/// The score of a vote that sets none.
const DEFAULT_SCORE: i64 = 1;

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "CountedVote")]
struct Added<'a> {
    player: &'a str,
    score: i64,
    rank: u64,
    index: u64,
}

/// The parameters of a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Vote {
    pub(crate) player: Player,
    pub(crate) delta: Score,
}

/// Adds to a player's score; responds when the change is committed and applied.
pub(crate) async fn add_vote(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    if request.headers().contains_key(IF_MATCH) {
        let detail = "/add_vote has no entity tag; use `POST /v1/boards/default/scores`.";
        return Err(Problem::client_error(Code::ConditionFailed, detail));
    }
    let (Vote { player, delta }, writing) = read_vote(request, api.request_timeout).await?;
    let board = BoardId::default();
    let player = names::normalize_name(&api, writing.deadline, player).await?;
    let action = Action::Vote { board: board.as_str(), player: player.as_str(), delta };
    let decided = writing.propose(&api, action).await?;
    if let Some(problem) =
        decided.response.outcome().err().and_then(|it| explain_refusal(&player, it))
    {
        return Err(decided.add_position_to_problem(problem));
    }
    let receipt = decided.applied(&board, |applied| match applied {
        Applied::Voted(receipt) => Some(receipt),
        _ => None,
    })?;
    Ok(decided.respond(&Added {
        player: player.as_str(),
        score: receipt.score.get(),
        rank: receipt.rank,
        index: decided.position().index.0,
    }))
}

/// Parses a vote and its options; `timeout` is for requests that set none.
pub(crate) async fn read_vote(
    request: Request,
    timeout: Duration,
) -> Result<(Vote, WriteOptions), Problem> {
    let (head, body) = request.into_parts();
    let writing = WriteOptions::from_head(&head, timeout)?;
    let media = MediaType::from_headers(&head.headers)?;
    let mut params = Params::new(&["player", "score"]);
    params.add_query(head.uri.query())?;
    let body = request::read_body(&head.headers, body, writing.deadline).await?;
    match media {
        MediaType::Json => params.add_json(&body)?,
        MediaType::Form => params.add_form(&body)?,
        MediaType::Undeclared if body.is_empty() => {}
        MediaType::Undeclared => {
            return Err(Problem::client_error(
                Code::UnsupportedMediaType,
                "The body has no Content-Type; send `Content-Type: application/json` with it.",
            ));
        }
    }
    Ok((vote_from_params(params)?, writing))
}

fn vote_from_params(mut params: Params) -> Result<Vote, Problem> {
    let Some(player) = player_param(&mut params)? else {
        return Err(Problem::client_error(Code::MissingParameter, "`player` is missing."));
    };
    let bounds = Score::MIN.get()..=Score::MAX.get();
    let delta = params.integer("score", bounds)?.unwrap_or(DEFAULT_SCORE);
    let delta = Score::new(delta).expect("it was checked against the bounds of a score");
    Ok(Vote { player, delta })
}

/// The parameter `player`, if it was given.
pub(crate) fn player_param(params: &mut Params) -> Result<Option<Player>, Problem> {
    let Some(name) = params.text("player")? else { return Ok(None) };
    Player::new(&name)
        .map(Some)
        .map_err(|error| Problem::client_error(Code::InvalidName, format!("`player` {error}.")))
}

/// The refusals that have words of their own for a vote.
fn explain_refusal(player: &Player, why: Refusal) -> Option<Problem> {
    let (code, detail) = match why {
        Refusal::OutOfBounds { score, delta } => (
            Code::ScoreOutOfBounds,
            format!(
                "{player} has {score}, for all time or in an open season; adding {delta} would \
                 exceed the bounds of the board."
            ),
        ),
        Refusal::KeyReused => (
            Code::IdempotencyKeyReused,
            "The Idempotency-Key was used for a different vote; use a new one for each vote."
                .to_owned(),
        ),
        Refusal::PlayerBanned => (Code::PlayerBanned, format!("{player} is banned.")),
        _ => return None,
    };
    Some(Problem::client_error(code, detail))
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    let schema = json!({
        "type": "object",
        "properties": {
            "player": { "$ref": "#/components/schemas/Name" },
            "score": {
                "type": "integer",
                "minimum": Score::MIN,
                "maximum": Score::MAX,
                "default": DEFAULT_SCORE,
                "description": "Added to the player's score.",
            },
        },
        "required": ["player"],
        "additionalProperties": false,
    });
    let schema = document.define_schema("NewVote", schema);
    let content = json!({
        "application/json": { "schema": schema, "example": { "player": "alice", "score": 10 } },
        "application/x-www-form-urlencoded": { "schema": schema },
    });
    document
        .operation(&routes::ADD_VOTE, "addVote", "Add to a player's score")
        .with_description(
            "Parameters may also be in the query. `GET` is refused, so that opening a link can't add a vote.",
        )
        .request_body(true, &content)
        .idempotent_write()
        .problem_codes(&[Code::ConditionFailed, Code::InvalidName, Code::ScoreOutOfBounds, Code::PlayerBanned])
        .json_response(
            StatusCode::OK,
            "The vote counts",
            &Added { player: "alice", score: 10, rank: 1, index: 7 },
        )
        .finish();
}
