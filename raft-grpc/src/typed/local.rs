//! The data of a typed node that is not replicated.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use raft_core::{NodeId, Timestamp};
use tokio::sync::watch;

use super::comparison::Comparison;
use super::journal::Journal;
use super::mailbox::Mailbox;
use super::notice::Announcements;
use super::replay::ReplayCheck;
use super::replicated::Replicated;
use super::turns::Turns;
use crate::api::handle::HandleShared;
use crate::version_rule::holders::HoldReason;

/// What the state machine tells the tasks and handles of its node. It outlives a restore.
pub(super) struct Local<A> {
    /// Set once the state machine has found its node.
    pub(super) replay: OnceLock<ReplayCheck>,
    pub(super) mailbox: Arc<Mailbox<A>>,
    pub(super) version: watch::Sender<u32>,
    pub(super) announcements: watch::Sender<Announcements>,
    pub(super) deadline: watch::Sender<Option<Timestamp>>,
    pub(super) has_warned_of_deadline: AtomicBool,
    pub(super) journal: Arc<Journal>,
}

impl<A: Default> Default for Local<A> {
    fn default() -> Self {
        Self {
            replay: OnceLock::new(),
            mailbox: Arc::default(),
            version: watch::Sender::new(1),
            announcements: watch::Sender::default(),
            deadline: watch::Sender::default(),
            has_warned_of_deadline: AtomicBool::new(false),
            journal: Arc::default(),
        }
    }
}

/// What all handles of a typed node share.
pub(super) struct NodeLocal {
    /// Whether this node has once applied all that was committed.
    pub(super) has_caught_up: AtomicBool,
    pub(super) has_warned_of_wait: AtomicBool,
    pub(super) comparison: watch::Receiver<Comparison>,
    pub(super) version: watch::Receiver<u32>,
    /// The version of this node's release.
    pub(super) release_version: u32,
    /// The members that keep the cluster below it.
    pub(super) version_holders: watch::Sender<BTreeMap<NodeId, HoldReason>>,
    pub(super) journal: Arc<Journal>,
    pub(super) turns: Turns,
}

impl NodeLocal {
    pub(super) fn install<A: Replicated>(
        node: &HandleShared,
        local: &Local<A>,
        comparison: watch::Receiver<Comparison>,
    ) {
        local.journal.set_bytes_max(node.typed.event_journal_bytes_max);
        node.extension.get_or_init(|| {
            Box::new(Self {
                has_caught_up: AtomicBool::new(false),
                has_warned_of_wait: AtomicBool::new(false),
                comparison,
                version: local.version.subscribe(),
                release_version: A::VERSION,
                version_holders: watch::Sender::default(),
                journal: Arc::clone(&local.journal),
                turns: Turns::default(),
            })
        });
    }

    pub(super) fn of(node: &HandleShared) -> &Self {
        Self::find(node).expect("a typed state machine installs it before the node has a handle")
    }

    pub(super) fn find(node: &HandleShared) -> Option<&Self> {
        node.extension.get()?.downcast_ref()
    }
}
