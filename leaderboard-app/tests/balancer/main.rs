//! The balancer in front of fake nodes that are dead, broken, slow or refusing, and with malicious
//! clients. Only `lagging`, `boards`, `clusters`, `members` and `tokens` use real nodes.

#![allow(clippy::unwrap_used, reason = "in a test, a failed unwrap is a failed expectation")]

mod access;
mod boards;
mod budget;
mod circuit_breaker;
mod clusters;
mod coalescing;
mod failover;
mod fake;
mod forwarding;
mod harness;
#[path = "../common/hostile.rs"]
mod hostile;
mod lagging;
mod launcher;
mod limits;
mod members;
mod multiplexing;
mod mux;
mod raw;
#[path = "../common/response.rs"]
mod response;
mod retries;
mod sessions;
#[path = "../common/slow.rs"]
mod slow_clients;
mod status;
mod streams;
mod tls;
#[path = "../common/tls_client.rs"]
mod tls_client;
mod tokens;
mod worlds;
