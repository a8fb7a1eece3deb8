//! `POST /v1/boards/{board}/restore`: one step of `leaderboard backup restore-board`.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_score_files::metadata;
use leaderboard_app_state::log::command::{Action, RestoreStep};
use leaderboard_app_state::log::undo::UndoRecord;
use leaderboard_app_state::staging::part_metadata;
use raft_grpc::LogIndex;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::write::WriteOptions;

/// A step of a restore that is done.
#[derive(Serialize, JsonSchema)]
struct RestoreStepDone {
    /// The log index of the step. That of `begin` is the `id` of the later ones.
    index: u64,
    /// After `begin`: the last entry that may have erased a person, or 0. Missing if that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_erasure: Option<u64>,
}

pub(super) async fn restore_step(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let allowed = &["step", "replace", "merge", "force", "id", "parts", "data"];
    let (mut params, writing) = WriteOptions::parse(request, allowed, api.request_timeout).await?;
    let bytes = BASE64_STANDARD.decode(params.text("data")?.unwrap_or_default());
    let bytes =
        bytes.map_err(|_| Problem::client_error(Code::WrongType, "`data` must be base64."))?;
    let mut step = parse_step(&mut params, &bytes)?;
    if let RestoreStep::Begin { merges, reserved_bytes, .. } = &mut step {
        let sanctions = writing.read_stale(&api).await?.sanctions_bytes() as u64;
        *reserved_bytes = Some(sanctions + api.memory.backlog_bytes(*merges));
    }
    let is_compact_json = |text: &str| {
        metadata::validate_and_compact(text).is_ok_and(|it| it.as_deref() == Some(text))
    };
    let veto = match step {
        RestoreStep::Begin { .. } => super::set::check_if_new(&api, &writing, &board).await?,
        RestoreStep::Part { number: 1.., .. } if !part_metadata(&bytes).all(is_compact_json) => {
            return Err(Problem::client_error(
                Code::MalformedJson,
                "The metadata of a row is not compact JSON.",
            ));
        }
        _ => None,
    };
    let action = Action::Restore { board: board.as_str(), step };
    let decided = writing.propose_with_veto(&api, action, veto).await?;
    decided.applied(&board, Some)?;
    let mut done = RestoreStepDone { index: decided.position().index.0, last_erasure: None };
    if matches!(step, RestoreStep::Begin { .. }) {
        let state = writing.read_after(&api, &decided).await;
        done.last_erasure = state.and_then(|it| it.erasure_mark()).map(|it| it.index.0);
    }
    Ok(decided.respond(&done))
}

fn parse_step<'a>(params: &mut Params, bytes: &'a [u8]) -> Result<RestoreStep<'a>, Problem> {
    let step = params.text("step")?.ok_or_else(|| params.missing_error("step"))?;
    let replaces = params.boolean("replace")?.unwrap_or(false);
    let merges = params.boolean("merge")?.unwrap_or(false);
    let forces = params.boolean("force")?.unwrap_or(false);
    let parts = params.integer("parts", 0..=i64::MAX)?.unwrap_or(0).unsigned_abs();
    let id = params.integer("id", 1..=i64::MAX)?.map(|it| LogIndex(it.unsigned_abs()));
    let id = id.ok_or_else(|| params.missing_error("id"));
    match &*step {
        "begin" => Ok(RestoreStep::Begin { replaces, merges, forces, reserved_bytes: None }),
        "part" => Ok(RestoreStep::Part { id: id?, number: parts, bytes }),
        "finish" => {
            let undo = (!bytes.is_empty()).then(|| UndoRecord::new(bytes)).transpose();
            let undo = undo.map_err(|_| {
                Problem::client_error(Code::WrongType, "`data` is not the record of an undo.")
            })?;
            Ok(RestoreStep::Finish { id: id?, parts, undo })
        }
        "cancel" => Ok(RestoreStep::Cancel { id: id? }),
        _ => {
            Err(Problem::client_error(Code::OutOfRange, "`step` is begin, part, finish or cancel."))
        }
    }
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let schema = json!({
        "type": "object", "required": ["step"], "additionalProperties": false,
        "properties": {
            "step": { "type": "string", "enum": ["begin", "part", "finish", "cancel"] },
            "replace": { "type": "boolean", "description": "For `begin`: the board may exist." },
            "merge": { "type": "boolean", "description": "For `begin`: its scores from now on stay." },
            "force": { "type": "boolean", "description": "For `begin`: the board may change a seal, show hidden players, or refuse later changes." },
            "id": { "type": "integer", "minimum": 1, "description": "The `index` of `begin`." },
            "parts": { "type": "integer", "minimum": 0, "description": "The number of earlier parts." },
            "data": { "type": "string", "description": "In base64. For `part`: its bytes. For `finish`: the record of what an undo has left out." },
        },
    });
    document
        .operation(&routes::RESTORE_BOARD, "restoreBoard", "Take a step of the restore of a board")
        .with_description("For `leaderboard backup restore-board`. The board appears at `finish`.")
        .json_body(
            true,
            &schema,
            &json!({ "begin": { "value": { "step": "begin", "replace": true } } }),
        )
        .conditional_write()
        .problem_codes(&[
            Code::CrossOrigin,
            Code::BoardExists,
            Code::TooManyBoards,
            Code::InvalidRules,
            Code::InvalidName,
            Code::NodesDiffer,
        ])
        .json_response(StatusCode::OK, "Done", &RestoreStepDone { index: 8, last_erasure: None })
        .finish();
}
