//! The two rigs for whole nodes. The state machine is a counter, unless a test brings its own.
//!
//! A test belongs on [`simulated`] machines, unless it needs the kernel's sockets, files or locks:
//! those are in [`real`].
#![allow(missing_docs, reason = "only tests use it")]

mod counter;
pub mod drill;
pub mod eligibility;
pub mod logs;
pub mod real;
pub mod seeds;
pub mod simulated;
mod statuses;
