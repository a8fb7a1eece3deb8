//! The names of the HTTP headers that nodes and the balancer add to the standard ones.

use http::HeaderName;

pub(crate) const CONSISTENCY: HeaderName = HeaderName::from_static("consistency");
pub(crate) const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(crate) const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub(crate) const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
pub(crate) const IDEMPOTENCY_RECORDED: HeaderName = HeaderName::from_static("idempotency-recorded");
pub(crate) const IDEMPOTENCY_REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");
pub(crate) const RAFT_INDEX: HeaderName = HeaderName::from_static("raft-index");
pub(crate) const RAFT_LEADER: HeaderName = HeaderName::from_static("raft-leader");
pub(crate) const RAFT_MIN_INDEX: HeaderName = HeaderName::from_static("raft-min-index");
pub(crate) const RAFT_NODE: HeaderName = HeaderName::from_static("raft-node");
pub(crate) const RAFT_TERM: HeaderName = HeaderName::from_static("raft-term");
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
pub(crate) const REQUEST_TIMEOUT: HeaderName = HeaderName::from_static("request-timeout");

/// The names in most messages on a trunk. Reading one of these needs no allocation.
pub(crate) static USUAL: [HeaderName; 11] = [
    CONSISTENCY,
    FORWARDED_FOR,
    FORWARDED_HOST,
    FORWARDED_PROTO,
    IDEMPOTENCY_KEY,
    RAFT_INDEX,
    RAFT_LEADER,
    RAFT_NODE,
    RAFT_TERM,
    REQUEST_ID,
    REQUEST_TIMEOUT,
];
