//! The HTTP interface of a node, over real connections to a real hyper server.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod access;
mod bad_input;
mod boards;
mod client;
mod cluster;
mod connections;
mod events;
mod files;
mod follower;
mod freshness;
#[path = "../common/hostile.rs"]
mod hostile;
mod interface;
mod memory;
mod openapi;
mod operations;
mod page;
mod rankings;
mod slow;
#[path = "../common/slow.rs"]
mod slow_clients;
mod smuggling;
mod stream;
mod telemetry;
mod tls;
#[path = "../common/tls_client.rs"]
mod tls_client;
mod unread;
mod votes;
mod windows;
