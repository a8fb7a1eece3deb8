//! Telemetry of a node: metrics and events.

pub(crate) mod events;
pub(crate) mod meters;
