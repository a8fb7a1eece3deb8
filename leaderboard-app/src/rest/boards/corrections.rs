//! The route `…/corrections`: takes one false score out of several rankings of a board, in one step.

use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::correction::{RANKINGS_MAX, RowChange, RowCorrection, repeated_season};
use leaderboard_app_state::describe::format_score;
use leaderboard_app_state::encoding::digest::Digest;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::outcome::{Applied, Outcome, Refusal};
use leaderboard_app_state::rules::{Bounds, ScoreFormat};
use leaderboard_app_state::types::{self, BoardId, Score};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::names;
use crate::rest::common::api::Api;
use crate::rest::common::etag::parse_row_etag;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::refusal::{not_understood, refusal_to_problem};
use crate::rest::common::write::{Veto, WriteOptions, WriteResult};

/// An item of `rankings`.
struct ParsedRow {
    season: String,
    change: RowChange,
    expected: Option<Digest>,
}

impl ParsedRow {
    const FIELDS: &[&str] = &["season", "score", "subtract", "remove", "etag"];

    fn from_params(params: &mut Params) -> Result<Self, Problem> {
        let season = params.text("season")?.ok_or_else(|| params.missing_error("season"))?;
        if let Err(error) = types::checked(&season) {
            let detail = format!("`{}` {error}.", params.qualified_name("season"));
            return Err(Problem::client_error(Code::InvalidName, detail));
        }
        let removes = params.boolean("remove")?.unwrap_or(false);
        let change = match (params.score("score")?, params.score("subtract")?, removes) {
            (Some(score), None, false) => RowChange::Replace(score),
            (None, Some(points), false) => RowChange::Subtract(points),
            (None, None, true) => RowChange::Remove,
            _ => {
                let detail =
                    format!("Give exactly one of `score`, `subtract` and `remove` for {season}.");
                return Err(Problem::client_error(Code::ConflictingParameters, detail));
            }
        };
        // As in `If-Match`, a tag that no node has made matches nothing.
        let expected = params.text("etag")?.map(|tag| parse_row_etag(&tag).unwrap_or_default());
        Ok(Self { season, change, expected })
    }

    fn to_correction(&self) -> RowCorrection<'_> {
        RowCorrection { season: &self.season, change: self.change, expected: self.expected }
    }
}

/// A player's row in one ranking, before and after its correction.
#[derive(Serialize, JsonSchema)]
struct CorrectedRow<'a> {
    /// The name of the season, or `all`.
    season: &'a str,
    previous: i64,
    /// `null` if the row is removed.
    score: Option<i64>,
    /// `null` if the row is removed. A hidden row has the rank that it would get.
    rank: Option<u64>,
}

impl<'a> CorrectedRow<'a> {
    fn new(row: &RowCorrection<'a>, outcome: Outcome) -> Option<Self> {
        let Ok(Applied::Improved(receipt) | Applied::NotImproved(receipt)) = outcome else {
            return None;
        };
        let stays = row.change != RowChange::Remove;
        Some(Self {
            season: row.season,
            previous: receipt.previous?.get(),
            score: stays.then_some(receipt.score.get()),
            rank: stays.then_some(receipt.rank),
        })
    }
}

/// What a correction has changed.
#[derive(Serialize, JsonSchema)]
struct Corrected<'a> {
    player: &'a str,
    /// In the order of the request.
    rankings: Vec<CorrectedRow<'a>>,
}

/// `POST /v1/boards/{board}/players/{player}/corrections`
pub(super) async fn correct_score(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let player = path::player(&mut request)?;
    let (mut params, writing) =
        WriteOptions::parse(request, &["rankings"], api.request_timeout).await?;
    let parsed = parse_rankings(&mut params)?;
    let rows: Vec<_> = parsed.iter().map(ParsedRow::to_correction).collect();
    if let Some(season) = repeated_season(&rows) {
        let detail = format!("`rankings` has {season} twice.");
        return Err(Problem::client_error(Code::ConflictingParameters, detail));
    }
    let player = names::normalize_name(&api, writing.deadline, player).await?;
    let (player, writing) = (player.as_str(), writing.for_batch(rows.len()));
    let action = Action::CorrectRows { board: board.as_str(), player, rows: rows.clone() };
    let decided = writing.propose_with_veto(&api, action, veto_of_addition(&rows)).await?;
    if let Err(refusal) = decided.response.outcome() {
        let mut problem = decided.add_position_to_problem(explain(refusal, &board));
        let lacks_row_tag =
            rows.iter().any(|row| subtracted(row).is_some() && row.expected.is_none());
        if refusal == Refusal::ConditionFailed && lacks_row_tag {
            problem = problem.append_detail(
                "On a board with a `capacity`, a subtraction also needs the row's `etag`.",
            );
        }
        return Err(explain_bounds(&api, &writing, &decided, &board, problem).await);
    }
    let outcomes = rows.iter().zip(decided.response.outcomes.as_slice());
    let rankings: Option<_> =
        outcomes.map(|(row, outcome)| CorrectedRow::new(row, *outcome)).collect();
    Ok(decided.respond(&Corrected { player, rankings: rankings.ok_or_else(not_understood)? }))
}

fn parse_rankings(params: &mut Params) -> Result<Vec<ParsedRow>, Problem> {
    let (fields, read) = (ParsedRow::FIELDS, ParsedRow::from_params);
    let rows = params.map_objects("rankings", RANKINGS_MAX, fields, |_| None, read, |it, _| it)?;
    rows.ok_or_else(|| params.missing_error("rankings"))?.into_iter().collect()
}

const fn subtracted(row: &RowCorrection<'_>) -> Option<Score> {
    if let RowChange::Subtract(points) = row.change { Some(points) } else { None }
}

/// A moderator who types the false points with a minus would add them once more.
fn veto_of_addition(rows: &[RowCorrection<'_>]) -> Option<Veto> {
    let points = rows.iter().filter_map(subtracted).find(|points| points.get() < 0)?;
    let detail =
        format!("`subtract` is {points}, which would add points. To raise a total, give `score`.");
    let problem = Problem::client_error(Code::OutOfRange, detail);
    Some(Veto { refusal: Refusal::InvalidRules, problem })
}

fn explain(refusal: Refusal, board: &BoardId) -> Problem {
    let (code, detail) = match refusal {
        Refusal::InvalidRules => {
            (Code::InvalidRules, "`subtract` needs a board that sums; give `score` or `remove`.")
        }
        Refusal::UnknownPlayer => {
            (Code::UnknownPlayer, "The player has no score in one of these rankings.")
        }
        _ => return refusal_to_problem(refusal, board),
    };
    Problem::client_error(code, detail)
}

/// If a correction was out of bounds, says so with the scores as the board shows them.
pub(super) async fn explain_bounds(
    api: &Api,
    writing: &WriteOptions,
    decided: &WriteResult,
    board: &BoardId,
    problem: Problem,
) -> Problem {
    let Err(Refusal::OutOfBounds { delta: wanted, .. }) = decided.response.outcome() else {
        return problem;
    };
    let state = writing.read_after(api, decided).await;
    let Some(board) = state.as_ref().and_then(|it| it.board(board)) else { return problem };
    let (Bounds { min, max }, show) = (board.rules().bounds, |it| format_score(Some(board), it));
    let is_time = board.rules().format == ScoreFormat::Time;
    let range = match (min == Score::MIN, max == Score::MAX) {
        _ if is_time && wanted.get() <= 0 && (min..=max).contains(&wanted) => {
            "only times of more than zero".to_owned()
        }
        (true, false) => format!("at most {}", show(max)),
        (false, true) => format!("at least {}", show(min)),
        _ => format!("{} to {}", show(min), show(max)),
    };
    let detail = format!("The score would be {}, but the board allows {range}.", show(wanted));
    problem.with_detail(&detail)
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let score = |description| json!({ "type": "integer", "minimum": Score::MIN, "maximum": Score::MAX, "description": description });
    let ranking = json!({
        "type": "object", "required": ["season"], "additionalProperties": false,
        "properties": {
            "season": { "$ref": "#/components/schemas/Name", "description": "The season's own name, or `all`." },
            "score": score("Replace the score by this one."),
            "subtract": { "type": "integer", "minimum": 0, "maximum": Score::MAX, "description": "Subtract these points, and keep the metadata. Only on a board that sums." },
            "remove": { "type": "boolean", "description": "Remove the row, so that the next score counts." },
            "etag": { "type": "string", "description": "The row's `etag`: 412 if it is out of date. `subtract` needs it only on a board with a `capacity`." },
        },
    });
    let body = json!({
        "type": "object", "required": ["rankings"], "additionalProperties": false,
        "properties": {
            "rankings": { "type": "array", "items": ranking, "minItems": 1, "maxItems": RANKINGS_MAX },
        },
    });
    let example =
        json!({ "replaced": { "value": { "rankings": [{ "season": "all", "score": 10 }] } } });
    let row = CorrectedRow { season: "all", previous: 9000, score: Some(10), rank: Some(1) };
    document
        .operation(&routes::CORRECT_SCORE, "correctScore", "Correct a false score in several rankings")
        .with_description(
            "Each ranking needs one of `score`, `subtract` and `remove`. All rows change, or none. A \
             replaced score loses its metadata. The player may be banned or hidden, and stays so. Send \
             the player's `etag` as `If-Match`.",
        )
        .json_body(true, &body, &example)
        .conditional_write()
        .problem_codes(&[Code::CrossOrigin, Code::InvalidName, Code::ConflictingParameters])
        .problem_codes(&[Code::ScoreOutOfBounds, Code::InvalidRules, Code::OutOfRange])
        .problem_codes(&[Code::UnknownSeason, Code::SeasonSealed])
        .json_response(StatusCode::OK, "Corrected", &Corrected { player: "alice", rankings: vec![row] })
        .finish();
}
