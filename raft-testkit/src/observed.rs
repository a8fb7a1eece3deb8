//! The wrapper around each state machine, and the journal of what all of them have applied.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::{
    Applied, AppliedEntry, Capture, DirectoryId, LogIndex, LogPosition, NodeId, NodeRef,
    ProposeError, RaftHandle, RestoreError, StateMachine, SyncState,
};

use crate::lasting::ProposalAttempts;

/// The longest time before a capture or a sync begins.
const DELAY_MS_MAX: u64 = 40;

/// A committed command, with the response of the first node that has applied it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandRecord {
    pub(crate) entry: AppliedEntry,
    pub(crate) response: Bytes,
}

#[derive(Debug, Default)]
pub(crate) struct CommandRecords {
    pub(crate) commands: BTreeMap<LogIndex, CommandRecord>,
    /// The last command whose proposer got an answer.
    pub(crate) acknowledged: LogIndex,
    /// Whether the test has proposed a command, other than with a handle of its own.
    pub(crate) has_proposals: bool,
    pub(crate) attempts: ProposalAttempts,
    /// The first contradiction. A panic on the node would only stop that node.
    pub(crate) violation: Option<String>,
    /// How many references have replayed the commands.
    pub(crate) references: u64,
}

impl CommandRecords {
    pub(crate) fn record_violation(&mut self, violation: String) {
        tracing::error!("{violation}");
        self.violation.get_or_insert(violation);
    }
}

/// Clones are the same journal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal(Arc<Mutex<CommandRecords>>);

impl Journal {
    pub(crate) fn lock_records(&self) -> MutexGuard<'_, CommandRecords> {
        raft_env::sync::lock(&self.0)
    }

    fn record_apply(&self, id: NodeId, own: &CommandRecord) {
        let (mut records, position) = (self.lock_records(), own.entry.position);
        let first = records.commands.entry(position.index).or_insert_with(|| own.clone()).clone();
        if first.entry != own.entry {
            records.record_violation(format!(
                "{id} applies {:?} in place of {:?}",
                own.entry, first.entry
            ));
        } else if first.response != own.response {
            records.record_violation(format!(
                "{id} answers {:?} at {position} with {:?}, but the first answer was {:?}: \
                 `apply` is not deterministic, or a snapshot or a restart has changed the state",
                own.entry.command, own.response, first.response
            ));
        }
    }

    pub(crate) fn record_outcome(
        &self,
        id: NodeId,
        command: &Bytes,
        outcome: &Result<Applied, ProposeError>,
    ) {
        self.lock_records().attempts.record_outcome(id, outcome);
        if let Ok(applied) = outcome {
            self.record_ack(id, command, applied);
        }
    }

    fn record_ack(&self, id: NodeId, command: &Bytes, applied: &Applied) {
        let (mut records, Applied { position, response }) = (self.lock_records(), applied);
        records.acknowledged = records.acknowledged.max(position.index);
        let is_same = |it: &CommandRecord| {
            (&it.entry.position, &it.entry.command, &it.response) == (position, command, response)
        };
        if !records.commands.get(&position.index).is_some_and(is_same) {
            records.record_violation(format!(
                "{id} acknowledges {command:?} at {position}, not as applied"
            ));
        }
    }
}

/// The instrumented wrapper of your state machine on a node of a [`SimCluster`](crate::SimCluster).
/// The wrapper records its responses, and lets its captures and syncs begin late, as a busy machine
/// does.
#[derive(Debug)]
pub struct Observed<S> {
    id: NodeId,
    state: S,
    journal: Journal,
}

impl<S> Observed<S> {
    pub(crate) const fn new(id: NodeId, state: S, journal: Journal) -> Self {
        Self { id, state, journal }
    }
}

impl<S> Deref for Observed<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.state
    }
}

/// The same node, with the type of handle that the user's program has.
pub(crate) fn users_handle<S: StateMachine>(node: RaftHandle<Observed<S>>) -> RaftHandle<S> {
    node.unwrapped(|observed| observed.state)
}

/// The error of a capture that fails on purpose. Any other error fails the test.
#[doc(hidden)]
#[derive(Debug)]
pub struct PlantedFailure;

impl fmt::Display for PlantedFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a planted failure")
    }
}

impl std::error::Error for PlantedFailure {}

fn random_delay() {
    raft_env::thread::sleep(Duration::from_millis(raft_env::random() % DELAY_MS_MAX));
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the user's method")]
impl<S: StateMachine> StateMachine for Observed<S> {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.try_apply(entry).expect("a node calls only `try_apply`")
    }

    fn try_apply(&mut self, entry: &AppliedEntry) -> io::Result<Bytes> {
        let record = CommandRecord { entry: entry.clone(), response: self.state.try_apply(entry)? };
        self.journal.record_apply(self.id, &record);
        Ok(record.response)
    }

    fn apply_if_known(&mut self, entry: &AppliedEntry) -> io::Result<Option<Bytes>> {
        let Some(response) = self.state.apply_if_known(entry)? else { return Ok(None) };
        let record = CommandRecord { entry: entry.clone(), response };
        self.journal.record_apply(self.id, &record);
        Ok(Some(record.response))
    }

    fn knows(command: &[u8]) -> bool {
        S::knows(command)
    }

    fn why_unknown(command: &[u8]) -> Option<String> {
        S::why_unknown(command)
    }

    fn is_quick(command: &[u8]) -> bool {
        S::is_quick(command)
    }

    fn snapshot(&self) -> Capture {
        let (capture, id, journal) = (self.state.snapshot(), self.id, self.journal.clone());
        Capture::new(move |to| {
            random_delay();
            // In memory first, to tell an error of the capture from one of the disk.
            let mut bytes = Vec::new();
            capture.write(&mut bytes).inspect_err(|error| {
                if !matches!(error.get_ref(), Some(cause) if cause.is::<PlantedFailure>()) {
                    let violation = format!("{id} cannot write a snapshot: {error}");
                    journal.lock_records().record_violation(violation);
                }
            })?;
            to.write_all(&bytes)
        })
    }

    fn end_batch(&mut self, applied: LogPosition) -> io::Result<()> {
        self.state.end_batch(applied)
    }

    fn sync(&self) -> Option<SyncState> {
        let sync = self.state.sync()?;
        Some(Box::new(|| {
            random_delay();
            sync()
        }))
    }

    fn saved(&self) -> LogPosition {
        self.state.saved()
    }

    fn try_saved(&self) -> io::Result<LogPosition> {
        self.state.try_saved()
    }

    fn save_cluster(&mut self, cluster: DirectoryId) -> io::Result<()> {
        self.state.save_cluster(cluster)
    }

    fn saved_cluster(&self) -> io::Result<Option<DirectoryId>> {
        self.state.saved_cluster()
    }

    fn restore(&self, snapshot: &mut dyn io::Read) -> Result<Self, RestoreError> {
        Ok(Self::new(self.id, self.state.restore(snapshot)?, self.journal.clone()))
    }

    /// Only the command line asks for it, and that runs no simulated node.
    fn empty_in_memory() -> Option<Self> {
        None
    }

    fn on_node_start(&self, node: &NodeRef) {
        self.state.on_node_start(node);
    }
}
