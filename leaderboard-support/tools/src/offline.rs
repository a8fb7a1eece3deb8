//! Commands that need no running cluster.

pub mod certs;
pub mod log;
