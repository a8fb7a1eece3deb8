//! `POST /v1/snapshots`: starts the job that takes a snapshot on this node and purges its log, or
//! joins it. The job outlasts the request, so only `erased` tells that it has succeeded.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, StatusCode};
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::headers::{PREFER, RESPOND_ASYNC};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use raft_grpc::{LogIndex, SnapshotId};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::operations::{admin_error_to_problem, read_params, refuse_if_stopping};
use crate::rest::common::api::Api;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::request::Deadline;
use crate::rest::common::response::json;
use crate::tasks::erasure::jobs::{Job, Progress};

/// How long a caller who accepts 202 waits for the end of the job. It may ask again at once.
const POLL_TIME: Duration = Duration::from_secs(1);

const GOES_ON: &str = "goes on: let `leaderboard snapshot` wait for its end, or ask with \
    `Prefer: respond-async`, and then with the `as_of` of that answer";

#[derive(Serialize, JsonSchema)]
struct Snapshot {
    node: u64,
    index: u64,
    term: u64,
    bytes: u64,
    /// Whether no file of this node has a player who was removed before the request, or up to its
    /// `as_of`. That needs a majority. If it is false, the node tries again within a day.
    erased: bool,
    /// Why `erased` is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "PurgeInProgress")]
struct InProgress {
    node: u64,
    /// Send it with the next request, to wait for this job although more players are removed.
    as_of: u64,
    /// What the node is doing, for people.
    step: &'static str,
}

pub(crate) async fn take_snapshot(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let prefers_async = prefers_async(request.headers());
    let (mut params, deadline) = read_params(api.request_timeout, request, &["as_of"]).await?;
    let as_of = params.integer("as_of", 0..=i64::MAX)?.map(|index| LogIndex(index.unsigned_abs()));
    refuse_if_stopping(&api)?;
    let (job, lag) = match as_of.and_then(|it| api.erasure.find_job(it)) {
        Some(job) => (job, None),
        None => request_job(&api, deadline).await?,
    };
    // The `as_of` of a node that lags could be before the caller's erasure, so no caller gets it.
    let is_async = prefers_async && lag.is_none();
    let left = deadline.remaining();
    let progress = wait(&api, &job, if is_async { POLL_TIME.min(left / 2) } else { left }).await;
    let node = api.node.get();
    if !progress.has_ended() {
        refuse_if_stopping(&api)?;
    }
    if is_async && let Some(step) = step(&progress) {
        let mut response = json(&InProgress { node, as_of: job.scope.as_of.0, step });
        *response.status_mut() = StatusCode::ACCEPTED;
        return Ok(response);
    }
    let (SnapshotId { position, length, .. }, failure) = outcome(progress)?;
    let reason = lag.map(|why| format!("the node may lack an erasure: {why}")).or(failure);
    let (index, term, erased) = (position.index.0, position.term.0, reason.is_none());
    Ok(json(&Snapshot { node, index, term, bytes: length, erased, reason }))
}

/// The job, and why the node could not catch up before it. The snapshot itself needs no majority.
async fn request_job(api: &Api, deadline: Deadline) -> Result<(Job, Option<String>), Problem> {
    let lag = api.erasure.catch_up(deadline.remaining() / 2).await.err();
    let job = api.erasure.request_job(deadline.remaining()).await;
    Ok((job.map_err(Problem::from_read_error)?, lag))
}

/// The progress at the end of the job, at the stop of the node, or after this time.
async fn wait(api: &Api, job: &Job, time: Duration) -> Progress {
    let (mut progress, mut stopping) = (job.watch(), api.stopping.subscribe());
    tokio::select! {
        biased;
        _ = progress.wait_for(Progress::has_ended) => {}
        _ = stopping.wait_for(|it| *it) => {}
        () = tokio::time::sleep(time) => {}
    }
    progress.borrow().clone()
}

/// `None` after the end.
const fn step(progress: &Progress) -> Option<&'static str> {
    match progress {
        Progress::Queued => Some("waiting for an earlier snapshot or purge"),
        Progress::FirstSnapshot => Some("writing a snapshot"),
        Progress::SecondSnapshot(_) => Some("writing a second snapshot, to replace the older one"),
        Progress::DeletingLog(_) => Some("deleting the log before its snapshots"),
        Progress::Done(_) | Progress::NotErased(..) | Progress::NoSnapshot(_) => None,
    }
}

/// The snapshot that is on disk, and why removed players may be there too.
fn outcome(progress: Progress) -> Result<(SnapshotId, Option<String>), Problem> {
    match progress {
        Progress::Done(snapshot) => Ok((snapshot, None)),
        Progress::NotErased(snapshot, why) => Ok((snapshot, Some(why))),
        Progress::SecondSnapshot(snapshot) | Progress::DeletingLog(snapshot) => {
            Ok((snapshot, Some(format!("the purge {GOES_ON}"))))
        }
        Progress::NoSnapshot(error) => Err(admin_error_to_problem(&error)),
        Progress::Queued | Progress::FirstSnapshot => {
            let detail = format!("The snapshot is not on disk yet, and {GOES_ON}.");
            Err(Problem::unknown_admin_outcome(Code::DeadlinePassed, detail))
        }
    }
}

/// RFC 7240, section 4.1. Other preferences are ignored, as section 2 demands.
fn prefers_async(headers: &HeaderMap) -> bool {
    let lists = headers.get_all(PREFER).iter().filter_map(|it| it.to_str().ok());
    lists.flat_map(|it| it.split(',')).any(|it| it.trim().eq_ignore_ascii_case(RESPOND_ASYNC))
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    let about = "The `as_of` of an answer with 202. If the node does not know that job any more, \
        as after a restart, it starts another.";
    let body = json!({
        "type": "object",
        "properties": { "as_of": { "type": "integer", "minimum": 0, "maximum": i64::MAX, "description": about } },
        "additionalProperties": false,
    });
    let done = Snapshot { node: 1, index: 342, term: 2, bytes: 750, erased: true, reason: None };
    let in_progress = InProgress { node: 1, as_of: 341, step: "writing a snapshot" };
    document
        .operation(&routes::CUT_SNAPSHOT, "cutSnapshot", "Take a snapshot")
        .with_description(
            "The node that gets the request takes a snapshot, and \
            [purges](/docs/protection.md#erase-a-person) removed players from its disk. That job \
            goes on after the request's time limit, and a request with its `as_of` waits for the same job.",
        )
        .header(
            "Prefer",
            "With `respond-async`, the answer is 202 if the job takes longer than a second.",
            &json!({ "type": "string" }),
        )
        .json_body(false, &body, &json!({ "start": { "value": {} } }))
        .admin_request()
        .problem_codes(&[Code::NoSnapshot])
        .json_response(StatusCode::OK, "The snapshot is on disk", &done)
        .json_response(StatusCode::ACCEPTED, "The job has not ended yet", &in_progress)
        .finish();
}
