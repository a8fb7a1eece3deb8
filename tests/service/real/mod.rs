//! A cluster of real processes and a client, for tests and benchmarks.
#![allow(dead_code, reason = "each program uses its own part")]

pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod polling;

/// A step that fails returns a message. Callers do not need the kind of the error.
pub(crate) type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;
