//! A typed state machine: replicates a Rust struct. Needs the feature `typed`.
//!
//! Derive serde for the state and its commands, and implement [`Replicated::apply`]. [`Typed`] is
//! then the [`StateMachine`](crate::StateMachine) that you start, and [`RaftHandle::call`] writes.
//!
//! ```
//! use raft_grpc::typed::{Context, Replicated, Typed};
//! use raft_grpc::{Consistency, LocalCluster};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
//! struct Counter {
//!     count: u64,
//! }
//!
//! #[derive(Debug, PartialEq, Serialize, Deserialize)]
//! enum Command {
//!     Add(u64),
//! }
//!
//! impl Replicated for Counter {
//!     type Command = Command;
//!     type Response = u64;
//!
//!     fn apply(&mut self, Command::Add(step): Command, _: Context) -> u64 {
//!         self.count = self.count.saturating_add(step);
//!         self.count
//!     }
//! }
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let dir = tempfile::tempdir()?;
//! let cluster = LocalCluster::start(dir.path(), 3, |_| Typed::<Counter>::default()).await?;
//! let nodes = cluster.nodes();
//! assert_eq!(nodes[0].call(Command::Add(10)).await?, 10);
//! assert_eq!(nodes[2].read(Consistency::Linearizable).await?.count, 10);
//! cluster.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! **The log is dropped only for a snapshot that reads back. A node that cannot read a command or a
//! snapshot whole stops, with its data intact. Nodes whose states differ say so. An upgrade keeps
//! what was acknowledged, or a node stops or raises an alarm that lasts.**
//!
//! One rule is left to you: **a released command changes its effect only with a new
//! [version](Replicated::VERSION).** The [guide](crate::guide::typed) has the types that work,
//! deadlines, events, upgrades and alarms.

mod alarms;
mod attempts;
mod budget;
mod cache;
mod call;
mod cbor;
mod check;
mod codec;
mod comparison;
mod convert;
mod deadlines;
mod debug_text;
mod digest;
mod events;
mod format;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
mod journal;
mod liveness;
mod local;
mod machine;
mod mailbox;
mod notice;
mod operator;
mod parts;
mod replay;
mod replicated;
mod responses;
mod rounds;
mod subscription;
mod tasks;
#[doc(hidden)]
pub mod testing;
mod turns;
mod versions;
mod waiting;

pub use cache::Cache;
pub use call::{CallError, CallOptions, Called};
pub use codec::FormatError;
pub use comparison::Comparison;
pub use convert::convert_backup;
pub use events::{Emits, Emitted, SubscriptionEnd};
pub use format::{decode_call, encode_call};
pub use machine::Typed;
pub use replicated::{Context, Replicated};
pub use subscription::Subscription;

#[cfg(doc)]
use crate::RaftHandle;
