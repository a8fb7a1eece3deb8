//! Telemetry of a node: metrics, events, the log lines that trace a command, and facts for
//! simulations.

pub(crate) mod events;
pub(crate) mod meters;
pub(crate) mod node_facts;
pub(crate) mod trail;
