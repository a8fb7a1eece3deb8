//! The HTTP interfaces of nodes and balancers that run in this process.
//! `cargo test --test api balancer::` runs one module.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod balancer;
mod connections;
mod erasure;
mod hostile;
mod overload_rows;
mod rest;
mod tls_client;
