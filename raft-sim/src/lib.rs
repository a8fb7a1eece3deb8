//! A deterministic simulator for Raft: it runs a cluster of production `raft_core::Node`s in one
//! thread, with your state machine and your clients. Its disks lose whatever was not synced, and a
//! checker runs after every step.
//!
//! You implement the traits in [`machine`]: a state machine, and the operations of its clients.
//! [`simulation`] runs them with virtual time, faults and clients, all from one seed, over the
//! production write-ahead log. [`history`] records the answers to the clients and compares them
//! with a replay of the log; [`linearizability`] judges them without one. [`campaign`] runs many
//! seeds, [`shrink`] makes a failing run small. [`harness`] serves the tests of the protocol.
//!
//! Your crate needs no other dependency: [`bytes`] and [`fastrand`] are re-exported, and
//! [`machine`] re-exports the necessary types of `raft_core`.
#![forbid(unsafe_code)]

pub use bytes;
pub use fastrand;

pub mod campaign;
mod checker;
mod clock;
mod cluster;
mod digest;
mod digest_machine;
pub mod harness;
pub mod history;
mod kinds;
pub mod linearizability;
pub mod machine;
mod member;
mod reference;
pub mod registers;
mod replay;
mod replica;
pub mod shrink;
pub mod simulation;
mod spec;
mod storage;
mod transcript;
