//! The HTTP interface of a node, over real connections to a real hyper server.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod access;
mod admin;
mod bad_input;
mod boards;
mod client;
mod cluster;
mod connections;
mod consistency;
mod early_response;
mod events;
#[path = "../common/hostile.rs"]
mod hostile;
mod import_export;
mod interface;
mod late_copies;
mod members;
mod memory;
mod openapi;
mod page;
mod ranges;
mod rankings;
#[path = "../common/response.rs"]
mod response;
mod seasons;
mod slow;
#[path = "../common/slow.rs"]
mod slow_clients;
mod smuggling;
mod stream;
mod subscriber;
mod telemetry;
mod tls;
#[path = "../common/tls_client.rs"]
mod tls_client;
mod votes;
