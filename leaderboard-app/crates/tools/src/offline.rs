//! Commands that need no running cluster.

pub mod certs;
pub mod generated;
pub mod log;
