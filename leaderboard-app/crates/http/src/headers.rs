//! The names of the HTTP headers that nodes and the balancer add to the standard ones.

use std::sync::LazyLock;

use http::header::{AUTHORIZATION, IF_NONE_MATCH, ORIGIN, VIA};
use http::{HeaderMap, HeaderName, HeaderValue};

pub const CONSISTENCY: HeaderName = HeaderName::from_static("consistency");
pub const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub const EXPORT_ROWS: HeaderName = HeaderName::from_static("export-rows");
pub const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
pub const IDEMPOTENCY_RECORDED: HeaderName = HeaderName::from_static("idempotency-recorded");
pub const IDEMPOTENCY_REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");
pub const IDEMPOTENCY_SINCE: HeaderName = HeaderName::from_static("idempotency-since");
pub const PREFER: HeaderName = HeaderName::from_static("prefer");
pub const RAFT_CLUSTER: HeaderName = HeaderName::from_static("raft-cluster");
pub const RAFT_INDEX: HeaderName = HeaderName::from_static("raft-index");
pub const RAFT_LEADER: HeaderName = HeaderName::from_static("raft-leader");
pub const RAFT_MIN_INDEX: HeaderName = HeaderName::from_static("raft-min-index");
pub const RAFT_NODE: HeaderName = HeaderName::from_static("raft-node");
pub const RAFT_TERM: HeaderName = HeaderName::from_static("raft-term");
pub const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
pub const REQUEST_TIMEOUT: HeaderName = HeaderName::from_static("request-timeout");

/// In [`PREFER`]: the caller understands 202, for a job that has not ended yet.
pub const RESPOND_ASYNC: &str = "respond-async";

/// The [`RAFT_CLUSTER`] of a balancer that does not know its cluster yet. Nodes that know theirs
/// refuse it, and so tell the balancer.
pub const UNKNOWN_CLUSTER: HeaderValue = HeaderValue::from_static("unknown");

/// The end of the [`RAFT_CLUSTER`] of a balancer that is not sure of the id before it.
pub const UNCONFIRMED_SUFFIX: &[u8] = b";unconfirmed";

/// From the balancer: it has admitted this request for a player token, so the node must check that too.
pub const PLAYER_TOKEN_REQUIRED: HeaderName = HeaderName::from_static("player-token-required");

/// From a balancer: it knows no key that lets this request administer or moderate, so the node must.
pub const API_KEY_REQUIRED: HeaderName = HeaderName::from_static("api-key-required");

/// The entry in `Via` of each request that a balancer forwards, or its beginning.
pub const BALANCER_NAME: &str = "1.1 leaderboard-balancer";

/// The value of `Upgrade` with which a balancer opens a multiplexed connection.
pub(crate) const MUX_PROTOCOL: HeaderValue = HeaderValue::from_static("leaderboard-trunk/1");

/// From the balancer: the name of the API key of a change that the history lists.
pub const API_KEY_NAME: HeaderName = HeaderName::from_static("api-key-name");

/// From a balancer without `--api-keys`: it does not know the request's key. A node that does not
/// know it either refuses even a read.
pub const API_KEY_UNKNOWN: HeaderName = HeaderName::from_static("api-key-unknown");

/// Any text that all requests of one import share, so that the history lists them as one.
pub const IMPORT_ID: HeaderName = HeaderName::from_static("import-id");

/// With [`IMPORT_ID`]: how many scores of the import have counted in earlier requests.
pub const IMPORT_OFFSET: HeaderName = HeaderName::from_static("import-offset");

/// From a continuous backup: why its archive cannot be relied on.
pub const BACKUP_TROUBLE: HeaderName = HeaderName::from_static("backup-trouble");

/// With the log or a backup: the ids of the members' data directories, with commas between. They tell
/// two clusters apart that were restored from one file.
pub const RAFT_DIRECTORIES: HeaderName = HeaderName::from_static("raft-directories");

/// From a balancer that shares the stream of a ranking; a node that supports this repeats it. With
/// [`JOIN`], the answer ends after a `snapshot` and the events that a resuming client needs first.
pub const SHARED_STREAM: HeaderName = HeaderName::from_static("shared-stream");
pub const JOIN: HeaderValue = HeaderValue::from_static("join");

/// In the answer to a probe: the node lets a balancer coalesce reads of pages that agree in these
/// request headers. A node that has a rate limit must see every request, and does not send it.
pub const COALESCE_BY: HeaderName = HeaderName::from_static("coalesce-by");

/// The request headers on which a page depends, besides its time limit.
pub static PAGE_VARY: [HeaderName; 6] =
    [AUTHORIZATION, CONSISTENCY, IF_NONE_MATCH, ORIGIN, RAFT_CLUSTER, RAFT_MIN_INDEX];

/// [`PAGE_VARY`] as the value of [`COALESCE_BY`]. A balancer coalesces only if it knows the same.
pub static COALESCE_BY_VALUE: LazyLock<HeaderValue> = LazyLock::new(|| {
    let names: Vec<&str> = PAGE_VARY.iter().map(HeaderName::as_str).collect();
    names.join(", ").try_into().expect("names of headers are ASCII")
});

/// Whether a balancer has named itself in this request or answer.
pub fn has_passed_balancer(headers: &HeaderMap) -> bool {
    headers.contains_key(VIA)
        && via_entries(headers).any(|entry| entry.starts_with(BALANCER_NAME.as_bytes()))
}

/// A proxy may have joined several lines into one.
pub fn via_entries(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let lines = headers.get_all(VIA).into_iter();
    lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

/// The value of [`PLAYER_TOKEN_REQUIRED`] if the token may read only its own boards.
pub const OWN_BOARDS: &str = "own-boards";
