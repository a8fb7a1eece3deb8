//! The handlers for operators: the state of the cluster, its members, backups and metrics.

pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod events;
pub(crate) mod log;
pub(crate) mod metrics;
mod newcomer;
pub(crate) mod operations;
pub(crate) mod reset_time;
pub(crate) mod snapshot;
