//! Telemetry of a node: metrics, events, and the log lines that trace a command.

pub(crate) mod events;
pub(crate) mod meters;
pub(crate) mod trail;
