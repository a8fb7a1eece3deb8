//! What all handlers share: their state, the parsing of requests, reads, writes and refusals.

pub(crate) mod accept;
pub(crate) mod api;
pub(crate) mod audit;
pub(crate) mod backup_monitor;
pub(crate) mod cluster_check;
pub(crate) mod cost;
pub(crate) mod download;
pub(crate) mod etag;
pub(crate) mod memory;
pub(crate) mod memory_monitor;
pub(crate) mod pacing;
pub(crate) mod page;
pub(crate) mod params;
pub(crate) mod path;
pub(crate) mod problem;
pub(crate) mod read;
pub(crate) mod refusal;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod router;
pub(crate) mod slots;
pub(crate) mod write;
pub(crate) mod write_facts;
