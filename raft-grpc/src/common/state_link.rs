//! What a node and a typed state machine tell each other. It bypasses the trait, because a wrapper
//! passes on only the methods that it knows. Any other state machine leaves it untouched.

use std::cell::Cell;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use raft_core::{Entry, LogIndex, LogPosition, NodeId, Payload};
use raft_env::sync::lock;
use raft_state_machine::NodeRef;
use tokio::sync::watch;

/// The first bytes of a command that has the digest of a state.
pub(crate) const REPORT_HEAD: [u8; 2] = [0xf1, 2];

/// Connects a typed state machine with this node.
type Attach = Box<dyn FnOnce(&NodeRef) + Send>;

thread_local! {
    /// Of the typed state machine that this thread has just restored, inside whatever wrapper.
    static RESTORED: Cell<Option<Attach>> = const { Cell::new(None) };
}

/// Lets the node that has called `restore` find the typed state machine.
pub(crate) fn offer_restored(attach: Attach) {
    RESTORED.set(Some(attach));
}

pub(crate) struct StateLink {
    pub(crate) id: NodeId,
    /// The `StartingNode`. Never set in a rescue.
    pub(crate) running: OnceLock<NodeRef>,
    pub(crate) layer: OnceLock<Layer>,
    pub(crate) replay: watch::Sender<Replay>,
    /// The entry at which the state machine has panicked, and its command.
    pub(crate) panicked: OnceLock<(LogPosition, Bytes)>,
    /// Those in the log at the start, until the layer takes them.
    reports: Mutex<Vec<Bytes>>,
    /// From a restore until the node can start the tasks of that state machine.
    restored: Mutex<Option<Attach>>,
    restored_at: AtomicU64,
    changed_at: AtomicU64,
    is_test: AtomicBool,
}

/// What a typed state machine adds to the requests of its node.
pub(crate) struct Layer {
    /// Whether a proposal must be refused although the node's state machine knows it.
    pub(crate) refuses: Box<CommandTest>,
    /// The command at which all nodes drop the responses that they keep for retries.
    pub(crate) drop_responses: Bytes,
    #[cfg_attr(not(feature = "cli"), expect(dead_code, reason = "only its commands show them"))]
    pub(crate) versions_at_start: Versions,
}

/// The versions of a typed state machine.
#[derive(Clone, Copy)]
#[cfg_attr(not(feature = "cli"), expect(dead_code, reason = "only its commands show them"))]
pub(crate) struct Versions {
    pub(crate) state: u32,
    pub(crate) release: u32,
}

type CommandTest = dyn Fn(&[u8]) -> bool + Send + Sync;

/// How the replay of the log compares with the state that was there before the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replay {
    /// It has not reached the digest yet.
    Unchecked,
    /// It has another state at this index.
    Differs(LogIndex),
    /// The same, but the snapshot that ends the alarm is in progress.
    Accepting(LogIndex),
    /// It is equal, or accepted, or the log has no digest.
    Trusted,
}

impl StateLink {
    pub(crate) fn new<'a>(id: NodeId, log: impl IntoIterator<Item = &'a Entry>) -> Arc<Self> {
        let report = |entry: &Entry| match &entry.payload {
            Payload::Command(command) if command.starts_with(&REPORT_HEAD) => Some(command.clone()),
            _ => None,
        };
        Arc::new(Self {
            id,
            running: OnceLock::new(),
            layer: OnceLock::new(),
            replay: watch::Sender::new(Replay::Trusted),
            panicked: OnceLock::new(),
            reports: Mutex::new(log.into_iter().filter_map(report).collect()),
            restored: Mutex::new(None),
            restored_at: AtomicU64::new(0),
            changed_at: AtomicU64::new(0),
            is_test: AtomicBool::new(raft_env::is_simulated()),
        })
    }

    pub(crate) fn mark_as_test(&self) {
        self.is_test.store(true, Ordering::Relaxed);
    }

    /// Whether the node is simulated, or one of a `LocalCluster`.
    pub(crate) fn is_test(&self) -> bool {
        self.is_test.load(Ordering::Relaxed)
    }

    pub(crate) fn take_reports(&self) -> Vec<Bytes> {
        std::mem::take(&mut lock(&self.reports))
    }

    /// Runs the `restore` of a state machine, and notes if that has a typed one.
    pub(crate) fn watch_restore<T>(&self, restore: impl FnOnce() -> T) -> T {
        RESTORED.set(None);
        let restored = restore();
        *lock(&self.restored) = RESTORED.take();
        restored
    }

    /// No command may follow a snapshot, so a wrapper that lacks `on_node_start` needs this.
    pub(crate) fn attach_restored(self: &Arc<Self>) {
        let attach = lock(&self.restored).take();
        if let Some(attach) = attach {
            attach(&NodeRef::new(self));
        }
    }

    /// Call this before the state of this snapshot is visible. It replaces whatever was replayed.
    pub(crate) fn on_restore(&self, index: LogIndex) {
        self.restored_at.store(index.0, Ordering::Release);
        self.replay.send_replace(Replay::Trusted);
    }

    /// The index of the last snapshot that the state was loaded from, or 0.
    pub(crate) fn restored_at(&self) -> LogIndex {
        LogIndex(self.restored_at.load(Ordering::Acquire))
    }

    pub(crate) fn on_change(&self, index: LogIndex) {
        self.changed_at.store(index.0, Ordering::Release);
    }

    /// The last entry since the start that has run the user's code or raised the version, or 0.
    pub(crate) fn changed_at(&self) -> LogIndex {
        LogIndex(self.changed_at.load(Ordering::Acquire))
    }

    pub(crate) fn replay(&self) -> Replay {
        *self.replay.borrow()
    }

    pub(crate) fn replay_differs(&self) -> Option<LogIndex> {
        match self.replay() {
            Replay::Differs(index) | Replay::Accepting(index) => Some(index),
            Replay::Unchecked | Replay::Trusted => None,
        }
    }

    pub(crate) fn begin_accepting(&self) {
        self.replay.send_if_modified(|replay| {
            let Replay::Differs(index) = *replay else { return false };
            *replay = Replay::Accepting(index);
            true
        });
    }

    pub(crate) fn end_accepting(&self, has_snapshot: bool) {
        self.replay.send_if_modified(|replay| {
            let Replay::Accepting(index) = *replay else { return false };
            *replay = if has_snapshot { Replay::Trusted } else { Replay::Differs(index) };
            true
        });
    }

    /// Why the node must keep its log.
    pub(crate) fn snapshot_refusal(&self) -> Option<&'static str> {
        match self.replay() {
            Replay::Unchecked => Some("the replay of the log is not checked yet"),
            Replay::Differs(_) => Some(
                "the replay of the log has given another state than before the start: go back to \
                 the previous release, or call `accept_replay`",
            ),
            Replay::Accepting(_) | Replay::Trusted => None,
        }
    }
}

impl fmt::Debug for StateLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateLink").field("replay", &self.replay()).finish_non_exhaustive()
    }
}
