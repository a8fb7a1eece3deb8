//! The HTTP interface of a node, over real connections to a real hyper server.

mod access;
mod admin;
mod bad_input;
mod boards;
mod certificates;
mod cluster;
mod consistency;
mod events;
mod import_export;
mod interface;
mod late_copies;
mod local_key;
mod members;
mod memory;
mod openapi;
mod page;
mod ranges;
mod rankings;
mod seasons;
mod smuggling;
mod stream;
mod subscriber;
mod support;
mod telemetry;
mod tls;
mod votes;
