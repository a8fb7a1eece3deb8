//! Raft over gRPC: replicates a deterministic state machine to a few nodes, with linearizable
//! reads.
//!
//! **The short way is a [typed state machine](guide#a-first-state-machine)**, with the feature
//! `typed`: you derive serde, and write one function. For a database or a format of your own, you
//! implement a [`StateMachine`] on bytes, as below.
//!
//! [`start`] runs a node in this process and returns a [`RaftHandle`]. The protocol is in
//! [`raft_core`] and the log in [`raft_wal`]; this crate adds the network between the nodes and the
//! event loop that drives a node.
//!
//! ```
//! use bytes::Bytes;
//! use raft_grpc::{AppliedEntry, Capture, Consistency, LocalCluster, RestoreError, StateMachine};
//!
//! /// Keeps the last command.
//! #[derive(Default)]
//! struct Register(Vec<u8>);
//!
//! impl StateMachine for Register {
//!     fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
//!         std::mem::replace(&mut self.0, entry.command.to_vec()).into() // The answer: the old value.
//!     }
//!
//!     fn snapshot(&self) -> Capture {
//!         self.0.clone().into()
//!     }
//!
//!     fn restore(&self, snapshot: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
//!         let mut value = Vec::new();
//!         snapshot.read_to_end(&mut value)?;
//!         Ok(Self(value))
//!     }
//! }
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let dir = tempfile::tempdir()?;
//! let cluster = LocalCluster::start(dir.path(), 3, |_| Register::default()).await?;
//! let nodes = cluster.nodes();
//! nodes[0].propose(Bytes::from("hello")).await?;
//! assert_eq!(nodes[2].read(Consistency::Linearizable).await?.0, b"hello");
//! cluster.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! **Continue with the [`guide`]**: it has a complete program, reads, deadlines, events and
//! tests. Its [second part](guide::operations) has members, security, monitoring and backups.
//!
//! # Names by task
//!
//! | to | use |
//! |---|---|
//! | replicate a struct | the module `typed`, and its [guide](guide::typed) |
//! | write a state machine [on bytes](guide::bytes) | [`StateMachine`], [`AppliedEntry`], [`Capture`], [`RestoreError`] |
//! | try it on several nodes in one process | [`LocalCluster`] |
//! | run a node as a program, with a command line and graceful stops | the module `cli`, with the feature of that name |
//! | start a node in your own way | [`start`], [`NodeConfig`], [`PeerSecurity`], [`NodeTask`]; [`StartError`], [`Fatal`] |
//! | write | [`RaftHandle::propose`], [`Applied`]; [`ProposeError`] |
//! | retry a write | [`ExactlyOnce`], [`CommandId`]; [`IdRefusal`] |
//! | read | [`RaftHandle::read`], [`Consistency`], [`ReadGuard`]; [`ReadError`] |
//! | change the members or the leader | [`RaftHandle`], [`Membership`]; [`OrderError`] |
//! | serve operators on a route of yours | `RaftHandle::admin` and `AdminRequest`, with the feature `serde` |
//! | run work on the leader only | [`RaftHandle::while_leading`] |
//! | decide when a cluster may use a new format | [`VersionRule`], [`HoldReason`] |
//! | watch a node | [`RaftHandle::status`], [`NodeStatus`], [`Unfit`], [`Events`], [`NodeEvent`] |
//! | follow the log | [`RaftHandle::committed_entries`], [`CommittedEntries`] |
//! | save or restore a backup, or rescue a node's data | [`RaftHandle::backup_to`], [`restore_from`], [`rescue_backup`], [`Inspector`] |
//! | run [many groups](guide::groups) in one process (multi-Raft) | [`Host`], [`GroupConfig`], [`GroupId`] |
//! | bring your own listener, server or disk | [`start_on`], [`start_with`], [`NodeIo`], [`RaftService`], [`Disk`] |
//!
//! The other names are parts of these. The rest of this page describes how the crate works.
//!
//! # Data flow
//!
//! A driver owns the node, so the node needs no lock. One task, the event loop, gives the driver
//! its turns. Everything else exchanges work with the driver through queues:
//!
//! ```text
//!  RaftHandle ── proposals, reads ─┐         event loop
//!  other nodes ── service ─────────┤         ┌────────┐ ┌─ write ────► log thread (raft-wal)
//!     messages, proposals          ├► inbox ─► driver ├─┼─ messages ─► a task and stream per peer
//!  log thread ── receipts ─────────┤         │ (Node) │ └─ committed ► apply thread ─► answers
//!  apply thread ── applied index ──┘         └────────┘
//! ```
//!
//! In each turn the driver takes as much from its inbox as backpressure allows, polls the node and
//! passes the output on. So batches form without a timer: the requests of one turn share one
//! append, one broadcast and one sync. The stages overlap (pipelining): while the driver works on
//! one turn, the log's thread syncs the write of an earlier one, the peers' tasks encode, and the
//! apply thread applies. The driver applies only [quick](StateMachine::is_quick) commands inline.
//! If entries were applied during the turn, it polls the node once more.
//!
//! On a [`Host`], each group has an inbox and a driver, and many drivers share an event loop. A
//! round of the loop gives a turn to each group that is ready, and then hands over their messages
//! and writes together. All groups write to one [log](raft_wal::SharedLog), so they share its syncs.
//!
//! Backpressure: an overloaded node refuses new requests ([`NotApplied::Busy`]). Every buffer has a
//! limit, no request waits for a slow peer, and every caller gets an answer, even when the node
//! stops.
//!
//! # What the result of a proposal means
//!
//! - `Ok`: the command is durable on a majority, and applied here or at the leader.
//! - [`ProposeError::NotApplied`]: the command was not applied and never will be. A retry is safe.
//! - [`ProposeError::Unknown`]: the command may have been applied, or may still be. This crate
//!   never resends a command that may have reached a log; retry only if it is idempotent, as
//!   with [`ExactlyOnce`].
//!
//! # Authentication
//!
//! With [`PeerSecurity::Tls`] nodes use only TLS 1.3, and each authenticates with a certificate
//! that [names](TlsFiles::node_name) its cluster and its id. Without TLS the nodes do not verify
//! each other, so a node listens only on loopback addresses unless [`PeerSecurity::Plaintext`] is
//! set.

#[cfg(feature = "serde")]
mod admin;
mod api;
#[cfg(feature = "cli")]
pub mod cli;
mod common;
mod config;
mod driver;
mod error;
mod event_loop;
#[cfg(any(test, feature = "fuzz"))]
#[doc(hidden)]
pub mod fuzz;
#[cfg(not(doctest))] // Its code is that of `examples/recipes`, which has the tests.
pub mod guide;
mod inbox;
mod links;
mod only_initial_member;
mod requests;
mod snapshot_failure;
mod status;
mod telemetry;
#[cfg(feature = "typed")]
pub mod typed;
mod unfit;
mod version_rule;

#[cfg(feature = "serde")]
pub use admin::{AdminFailure, AdminRequest, AdminResponse, AdminStatus};
pub use api::backup::saved::{BackupError, restore_from};
pub use api::backup::{BackupReader, restore_backup};
pub use api::group::NodeTask;
pub use api::handle::{Consistency, RaftHandle};
pub use api::host::{GroupConfig, Host};
pub use api::io::NodeIo;
pub use api::local::LocalCluster;
pub use api::node::{start, start_on, start_with};
pub use api::rescue::{Backup, RescueError, rescue_backup};
pub use api::state_access::ReadGuard;
pub use common::missing_log::MissingLog;
pub use config::NodeConfig;
#[doc(hidden)]
pub use config::byte_size::parse_bytes;
pub use config::security::{CertificateStatus, PeerSecurity, TlsFiles};
pub use error::{
    ConfigError, Fatal, NotApplied, ProposeError, ReadError, StartError, TlsError, Unknown,
};
pub use inbox::QueueDepths;
pub use inbox::admin::{Lag, OrderError};
pub use inbox::committed::{CommittedEntries, EntriesError};
pub use inbox::pending::Applied;
pub use links::mount::{PeerCertificate, RaftService};
pub use links::peer::PeerLink;
pub use only_initial_member::OnlyInitialMember;
pub use raft_core::{
    ChangeRefusal, DirectoryId, DiskEpoch, Entry, Event, GroupId, Ignored, LogIndex, LogPosition,
    Membership, NodeId, NodeIdError, Payload, PeerStatus, ReplicationState, RoleKind, SnapshotId,
    Status, Term, Timestamp, TransferRefusal, VoteRefusal,
};
pub use raft_env::reload::{Validity, Validness};
pub use raft_env::{Disk, DiskFile, net};
pub use raft_state_machine::{
    AppliedEntry, Capture, CommandId, ExactlyOnce, IdRefusal, NoRoom, NodeRef, ParseCommandIdError,
    RESPONSE_BYTES_MAX, RestoreError, StateMachine, SyncState,
};
pub use raft_wal::inspect::Inspector;
pub use raft_wal::{OpenError, SharedDiskStats, Space, WalError, WalStats};
pub use snapshot_failure::SnapshotFailure;
pub use status::{FoundingWait, Joining, LogStatus, NodeStatus, Stall};
pub use telemetry::events::{Events, NodeEvent};
#[doc(hidden)]
pub use telemetry::node_facts::Fact;
pub use unfit::{Unfit, VoterFitness};
pub use version_rule::VersionRule;
pub use version_rule::holders::HoldReason;
#[doc(hidden)]
pub use version_rule::holders::HolderLog;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
