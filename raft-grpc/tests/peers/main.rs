//! Tests of which connections are accepted, and which are refused.

#[path = "../harness/mod.rs"]
mod harness;
mod non_members;
mod tls;
