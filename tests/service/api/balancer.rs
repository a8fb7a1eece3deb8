//! The balancer in front of fake nodes that are dead, broken, slow or refusing, and with malicious
//! clients. Only `lagging`, `boards`, `clusters`, `members`, `names`, `sick_nodes` and `tokens`
//! use real nodes.

mod access;
mod boards;
mod budget;
mod circuit_breaker;
mod clusters;
mod coalescing;
mod failover;
mod fake;
mod forwarding;
pub(crate) mod harness;
mod lagging;
mod launcher;
mod limits;
mod loops;
mod members;
mod multiplexing;
mod mux;
mod names;
mod overload;
mod raw;
mod retries;
mod sessions;
mod sick_nodes;
mod status;
mod strangers;
mod streams;
mod timeouts;
mod tls;
mod tokens;
