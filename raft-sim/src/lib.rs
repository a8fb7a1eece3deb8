//! A deterministic simulator for Raft: it runs a cluster of production `raft_core::Node`s in one
//! thread, with your state machine and your clients. Its disks lose whatever was not synced, and a
//! checker runs after every step.
//!
//! You implement the traits in [`machine`]: a state machine, and the operations of its clients.
//! [`storage`] is the disk of a member, [`replica`] its state machine. [`cluster`] moves one node
//! at a time, without randomness. [`checker`] holds the invariants, [`spec`] the specification of a
//! node's steps, and [`reference`](mod@reference) the expected responses of a state machine.
//! [`simulation`] adds virtual time, faults and clients, all drawn from one seed, over the
//! production write-ahead log. [`history`] records the answers to the clients and compares them
//! with a replay of the log; [`linearizability`] judges them without one. [`campaign`] runs many
//! seeds, [`shrink`] makes a failing run small.
//!
//! Your crate needs no other dependency: [`bytes`] and [`fastrand`] are re-exported, and
//! [`machine`] re-exports the necessary types of `raft_core`.
#![forbid(unsafe_code)]

pub use bytes;
pub use fastrand;

pub mod campaign;
pub mod checker;
mod clock;
pub mod cluster;
mod digest;
pub mod digest_machine;
pub mod history;
mod kinds;
pub mod linearizability;
pub mod machine;
mod member;
pub mod reference;
pub mod registers;
mod replay;
pub mod replica;
pub mod shrink;
pub mod simulation;
pub mod spec;
pub mod storage;
pub mod transcript;
