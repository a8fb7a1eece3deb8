//! `GET /v1/log`: committed entries, for a continuous backup.
//!
//! The backup polls, so a node keeps nothing for it, and any node can answer.

use std::sync::Arc;

use bytes::Bytes;
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::headers::{BACKUP_TROUBLE, RAFT_DIRECTORIES};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_ops::health::BackupTrouble;
use leaderboard_app_state::log::batch::{EntryId, LogBatch};
use raft_env::sim;
use raft_grpc::{CommittedEntries, Consistency, EntriesError, Entry, LogIndex, Payload, ReadError};
use serde_json::json;

use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::Problem;
use crate::rest::common::request::Deadline;
use crate::rest::common::response::set_position_headers;

const BATCH_BYTES: usize = 1 << 20;
const MEDIA_TYPE: &str = "application/octet-stream";

pub(crate) async fn read_log(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let mut params = Params::from_query(request.uri().query(), &["after", "current"])?;
    let after = params.integer("after", 0..=i64::MAX)?.map(|it| LogIndex(it.unsigned_abs()));
    let (is_current, now) = (params.flag("current")?, api.raft.time());
    let deadline = Deadline::from_headers(request.headers(), api.request_timeout)?;
    // Otherwise a node that is cut off would say that there is nothing new.
    let applied = (api.raft.read_within(Consistency::Linearizable, deadline.remaining()).await)
        .map_err(Problem::from_read_error)?
        .applied();
    let bytes = sim::knob("bytes in a batch of the log", BATCH_BYTES, 500) as u64;
    let start = after.filter(|it| *it >= api.erasure.withheld()).unwrap_or(applied.index);
    let read = match api.raft.committed_entries(start, bytes).await {
        Err(EntriesError::Compacted { .. } | EntriesError::Ahead { .. }) => {
            api.raft.committed_entries(applied.index, bytes).await
        }
        read => read,
    };
    let CommittedEntries { previous, previous_timestamp, entries, commit, .. } =
        read.map_err(|error| {
            Problem::from_read_error(if let EntriesError::Read(it) = error {
                it
            } else {
                ReadError::Busy
            })
        })?;
    let cluster = api.raft.watch_status().borrow().cluster_id;
    let batch = LogBatch {
        cluster: cluster.ok_or_else(|| Problem::from_read_error(ReadError::NoLeader))?.get(),
        previous: EntryId::new(previous, previous_timestamp),
        complete_at_ms: entries.last().is_none_or(|it| it.index == commit).then_some(now.0),
        entries: entries.into_iter().map(id_and_command).collect(),
    };
    let trouble = request.headers().get(BACKUP_TROUBLE);
    if let Some(trouble) = trouble.and_then(|it| BackupTrouble::from_name(it.to_str().ok()?)) {
        api.backup_monitor.report_trouble(trouble);
    } else if is_current && after == Some(previous.index) {
        api.backup_monitor.report(now);
    }
    let mut response = Response::new(Body::from(batch.encode()));
    set_position_headers(&mut response, applied);
    response.headers_mut().insert(RAFT_DIRECTORIES, api.directories());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    Ok(response)
}

fn id_and_command(entry: Entry) -> (EntryId, Bytes) {
    let id = EntryId::new(entry.position(), entry.timestamp);
    (id, if let Payload::Command(command) = entry.payload { command } else { Bytes::new() })
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    document
        .operation(&routes::READ_LOG, "readLog", "Read committed entries")
        .with_description(
            "For `leaderboard backup follow`; a key with the scope `backup` is enough. The answer names the entry \
             that it follows. If the node lacks the entry `after`, or has purged an erasure after it, that is one at the end of its log.",
        )
        .query("after", "The index of the last entry that the caller has.", &json!({ "type": "integer", "minimum": 0, "maximum": i64::MAX }))
        .query("current", "Reports that the caller's backup is up to date.", &json!({ "type": "boolean" }))
        .header("Backup-Trouble", "Reports why the caller's archive cannot be relied on. Other values are ignored.", &json!({ "type": "string", "examples": BackupTrouble::ALL.map(BackupTrouble::name) }))
        .streaming_read()
        .with_directories_header()
        .media_response(MEDIA_TYPE, "Up to about 1 MiB of entries, with a checksum")
        .finish();
}
