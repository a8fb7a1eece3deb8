//! Replaces the scores of many players in one ranking, as a corrected file has them.

use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::{Document, name_schema};
use leaderboard_app_http::routes;
use leaderboard_app_state::board::Replacement;
use leaderboard_app_state::log::command::{Action, SCORES_MAX};
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::types::{BoardId, Score};
use serde::Deserialize;
use serde_json::json;

use super::list_result::{ListResult, RefusedItem};
use super::names;
use super::scores::{ParsedScore, Reason, enter_slice_for_list};
use super::view::ALL;
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::refusal::refusal_to_problem;
use crate::rest::common::write::{WriteOptions, WriteResult};

/// An item of `scores`.
struct ParsedRow {
    score: ParsedScore,
    previous: Option<Score>,
}

impl ParsedRow {
    const FIELDS: &[&str] = &["player", "score", "metadata", "if_score"];

    fn from_params(params: &mut Params) -> Result<Self, Problem> {
        Ok(Self { score: ParsedScore::from_params(params)?, previous: params.score("if_score")? })
    }

    /// Parses a valid row in its usual form, several times faster than [`Self::from_params`].
    fn parse_fast(json: &str) -> Option<Self> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct PlainRow<'a> {
            player: &'a str,
            score: i64,
            if_score: Option<i64>,
        }
        // serde would take an array too.
        let row: PlainRow<'_> =
            serde_json::from_str(json).ok().filter(|_| json.starts_with('{'))?;
        let previous = match row.if_score {
            Some(score) => Some(Score::new(score)?),
            None => None,
        };
        Some(Self { score: ParsedScore::without_metadata(row.player, row.score)?, previous })
    }

    fn to_replacement(&self) -> Replacement<'_> {
        Replacement { score: self.score.to_submission(), previous: self.previous }
    }
}

/// `POST /v1/boards/{board}/scores:overwrite`
pub(super) async fn overwrite_scores(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let (season, mut params, writing) =
        WriteOptions::parse_with_season(request, &["scores"], api.request_timeout).await?;
    let slice = enter_slice_for_list(&api, writing.deadline).await?;
    let mut rows = parse_rows(&mut params)?;
    drop(slice);

    let players = rows.iter().map(|row| row.score.player.clone()).collect();
    let players = names::normalize_names(&api, writing.deadline, players).await?;
    for (row, player) in rows.iter_mut().zip(players) {
        row.score.player = player?;
    }

    let action = Action::Overwrite {
        board: board.as_str(),
        season: season.as_deref().unwrap_or(ALL),
        rows: rows.iter().map(ParsedRow::to_replacement).collect(),
    };
    let has_if_match = writing.condition != Condition::Always;
    let decided = writing.for_batch(rows.len()).propose(&api, action).await?;
    // The record of a list with one row does not tell the row's condition from that of the request.
    if has_if_match && decided.response.outcomes.as_slice() == [Err(Refusal::ConditionFailed)] {
        let problem = refusal_to_problem(Refusal::ConditionFailed, &board);
        return Err(decided.add_position_to_problem(problem));
    }
    let refused = refused_rows(&decided, &rows, &board)?;
    let changed = rows.len() - refused.len();
    Ok(decided.respond(&ListResult { index: Some(decided.position().index.0), changed, refused }))
}

fn parse_rows(params: &mut Params) -> Result<Vec<ParsedRow>, Problem> {
    let rows = params.map_objects(
        "scores",
        SCORES_MAX,
        ParsedRow::FIELDS,
        ParsedRow::parse_fast,
        ParsedRow::from_params,
        |problem, _| problem,
    )?;
    rows.ok_or_else(|| params.missing_error("scores"))?.into_iter().collect()
}

/// Fails if the list was refused as a whole.
fn refused_rows<'a>(
    decided: &WriteResult,
    rows: &'a [ParsedRow],
    board: &BoardId,
) -> Result<Vec<RefusedItem<'a>>, Problem> {
    let outcomes = decided.response.outcomes.as_slice();
    let mut refused = Vec::new();
    for (position, (row, outcome)) in rows.iter().zip(outcomes).enumerate() {
        let Err(refusal) = *outcome else { continue };
        // The outcome of a list with one row may be that of the row, or of the list.
        let Some(problem) = explain_row(refusal, board).filter(|_| outcomes.len() == rows.len())
        else {
            return Err(decided.add_position_to_problem(refusal_to_problem(refusal, board)));
        };
        let player = row.score.player.as_str();
        refused.push(RefusedItem { position, player, error: Reason::from_problem(&problem) });
    }
    Ok(refused)
}

/// `None` for a refusal that concerns all rows.
fn explain_row(refusal: Refusal, board: &BoardId) -> Option<Problem> {
    match refusal {
        Refusal::ConditionFailed => Some(Problem::client_error(
            Code::ConditionFailed,
            "The player's score is not the one in `if_score`. Without that, the player must have none.",
        )),
        Refusal::TooManyEvictions => Some(Problem::client_error(
            Code::TooManyPlayers,
            "The board has a `capacity`, so a new player could push out another.",
        )),
        Refusal::OutOfBounds { .. } => Some(Problem::client_error(
            Code::ScoreOutOfBounds,
            "The score is outside the board's `bounds`, or is a time of zero or less.",
        )),
        Refusal::PlayerBanned | Refusal::MetadataTooLong => {
            Some(refusal_to_problem(refusal, board))
        }
        _ => None,
    }
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let score = |description| json!({ "type": "integer", "minimum": Score::MIN, "maximum": Score::MAX, "description": description });
    let row = json!({
        "type": "object", "required": ["player", "score"], "additionalProperties": false,
        "properties": {
            "player": name_schema(),
            "score": score("The new score."),
            "if_score": score("The score that the player must have. Without it, the player must have none."),
            "metadata": { "description": "Any JSON value. If it is missing or `null`, the metadata stays." },
        },
    });
    let body = json!({
        "type": "object", "required": ["scores"], "additionalProperties": false,
        "properties": {
            "scores": { "type": "array", "items": row, "minItems": 1, "maxItems": SCORES_MAX },
        },
    });
    let scores = json!([{ "player": "alice", "score": 12, "if_score": 10 }]);
    let overwritten = ListResult { index: Some(7), changed: 1, refused: Vec::new() };
    document
        .operation(&routes::OVERWRITE_SCORES, "overwriteScores", "Set the scores of many players")
        .with_description(
            "In one ranking, whatever the `operator` of the board is. Each score has its own condition, \
             and is decided on its own. Equal scores rank in the order of the list.",
        )
        .query("season", "The season's own name, or `all` (default).", &name_schema())
        .json_body(true, &body, &json!({ "corrected": { "value": { "scores": scores } } }))
        .conditional_write()
        .problem_codes(&[Code::CrossOrigin, Code::InvalidName, Code::MetadataTooLong])
        .problem_codes(&[Code::UnknownSeason, Code::SeasonSealed])
        .json_response(StatusCode::OK, "Each score is set or refused", &overwritten)
        .finish();
}
