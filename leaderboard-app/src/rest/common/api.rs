//! The state that all handlers share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use http::HeaderValue;
use leaderboard_app_http::budget::AnswerBudget;
use leaderboard_app_http::page_cache::PageCache;
use leaderboard_app_http::protection::Guard;
use leaderboard_app_http::weight::AnswerSizes;
use leaderboard_app_ops::health::HealthCheck;
use leaderboard_app_state::leaderboard::Leaderboard;
use raft_grpc::{DirectoryId, LogIndex, NodeId, RaftHandle};
use tokio::sync::watch;

use super::backup_monitor::BackupMonitor;
use super::memory;
use super::pacing::Pacing;
use super::slots::Slots;
use crate::feeds::streams::Streams;
use crate::tasks::command_version::CommandVersion;
use crate::tasks::disk_space::DiskMonitor;
use crate::tasks::erasure::Erasure;
use crate::tasks::summary;
use crate::time_slice::TimeSlicer;

/// A node, as its handlers see it.
pub(crate) struct Api {
    pub(crate) raft: RaftHandle<Leaderboard>,
    pub(crate) node: NodeId,
    /// HTTP addresses of members that do not report their own, from this node's configuration.
    pub(crate) http_peers: BTreeMap<NodeId, String>,
    /// The maximum number of boards that clients may create.
    pub(crate) boards_max: usize,
    /// The time limit of a request that sets none.
    pub(crate) request_timeout: Duration,
    /// True when the node begins to stop: it is no longer ready, so balancers stop using it.
    pub(crate) stopping: watch::Sender<bool>,
    /// Slots for clients that listen to its events.
    pub(crate) listeners: Arc<Slots>,
    /// Slots for clients that take backups.
    pub(crate) backups: Arc<Slots>,
    pub(crate) commit_at_start: LogIndex,
    pub(crate) backup_monitor: BackupMonitor,
    /// Slots for clients that export boards.
    pub(crate) exports: Arc<Slots>,
    /// The boards that clients follow.
    pub(crate) streams: Arc<Streams>,
    /// The free space on the disk.
    pub(crate) disk: DiskMonitor,
    /// The bound on memory.
    pub(crate) memory: memory::MemoryBudget,
    pub(crate) command_version: CommandVersion,
    /// The id of the cluster as a header, once it is known. It never changes.
    pub(crate) cluster_id: OnceLock<HeaderValue>,
    /// Erases removed persons from the disk.
    pub(crate) erasure: Erasure,
    pub(crate) health: Mutex<HealthCheck>,
    pub(crate) guard: Arc<Guard>,
    pub(crate) pages: PageCache,
    pub(crate) answers: AnswerBudget,
    pub(crate) sizes: AnswerSizes,
    pub(crate) slicer: Arc<TimeSlicer>,
    pub(crate) pacing: Pacing,
    pub(crate) summaries: summary::SummaryCache,
}

impl Api {
    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    pub(crate) fn cluster_id(&self) -> Option<&HeaderValue> {
        self.cluster_id.get().or_else(|| {
            let id = format_id(self.raft.status().cluster_id?.get());
            Some(self.cluster_id.get_or_init(|| id.try_into().expect("hexadecimal digits")))
        })
    }

    /// The value of the header `Raft-Directories`. The log of a single node does not name its directory.
    pub(crate) fn directories(&self) -> HeaderValue {
        let status = self.raft.status();
        let members = &status.raft.membership;
        let named = members.nodes().filter_map(|id| members.directory(id)).map(DirectoryId::get);
        let ids = BTreeSet::from_iter(named.chain([status.directory_id]));
        let ids = Vec::from_iter(ids.into_iter().map(format_id));
        ids.join(",").try_into().expect("hexadecimal digits and commas")
    }
}

/// The id of a cluster or of a directory, as the API shows it.
pub(crate) fn format_id(id: u128) -> String {
    format!("{id:032x}")
}
