//! The subcommands that a running node carries out, which are also the messages on its socket.
//!
//! A command sends one line of JSON, an [`Envelope`]. The node sends lines of [`Reply`]: progress
//! and chunks, and then one other. It words the answers itself, so a command of another release can show them.

use clap::{Subcommand, ValueEnum};
use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::admin::AdminFailure;

/// A request, with the node that the command's settings describe.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Envelope {
    pub(super) cluster: String,
    pub(super) node: NodeId,
    pub(super) request: Request,
}

#[derive(Clone, Debug, Subcommand, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Request {
    /// Show the node and its members; fails if it prints a problem
    Status {
        /// Format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
    /// Succeed if the node serves a linearizable read
    Ready,
    /// Change the members of the cluster
    #[command(subcommand)]
    Members(Change),
    /// Move the leader's role to another voter
    Transfer {
        /// The next leader; the best other voter unless set
        #[arg(value_name = "ID")]
        to: Option<NodeId>,
    },
    /// Take a snapshot at this node now
    Snapshot,
    /// Purge this node's log up to its older snapshot
    Forget,
    /// Accept this node's state for good, though its replay differs
    AcceptReplay,
    /// Its name differs from that of release 0.3.0, whose answer has no chunks.
    #[command(skip)]
    #[serde(rename = "backup_in_chunks")]
    Backup,
}

impl Request {
    /// Whether the node is as before, wherever the request has ended.
    pub(super) const fn is_read_only(&self) -> bool {
        matches!(self, Self::Status { .. } | Self::Ready | Self::Backup)
    }
}

#[derive(Clone, Copy, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Output {
    /// For people
    Text,
    /// For programs
    Json,
}

#[derive(Clone, Debug, Subcommand, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Change {
    /// Add a node, and make it a voter when it has caught up
    Add {
        /// The node's number; start it with `join = true`
        id: NodeId,
        /// The node's Raft address, as HOST:PORT
        address: String,
        /// Keep it a learner, which gets the log but doesn't vote
        #[arg(long)]
        learner: bool,
    },
    /// Make a learner a voter when it has caught up
    Promote {
        /// The node's number
        id: NodeId,
    },
    /// Remove a node; it may be the leader
    Remove {
        /// The node's number
        id: NodeId,
    },
    /// Add a voter, and only then remove a member, which may be down
    Replace {
        /// The member that goes
        old: NodeId,
        /// The node that comes; start it with `join = true`
        new: NodeId,
        /// The Raft address of the new node, as HOST:PORT
        address: String,
    },
    /// Promote learners and remove voters, in one change
    SetVoters {
        /// All voters after the change, with commas
        #[arg(value_name = "IDS", value_delimiter = ',', required = true)]
        voters: Vec<NodeId>,
        /// The voters that leave the cluster; no other is removed
        #[arg(long, value_name = "IDS", value_delimiter = ',')]
        remove: Vec<NodeId>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reply {
    Progress(String),
    Done(String),
    Failed(AdminFailure),
    /// So many bytes of a backup follow this line.
    Chunk(usize),
}
