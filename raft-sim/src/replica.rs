//! The state machine of a member, and the queue of entries to apply to it, as in a driver.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::{Entry, LogIndex, LogPosition, NodeId};

use crate::machine::StateMachine;
use crate::reference::{LastStep, Reference, apply_entry};

/// A state machine, and what waits for it. A crash loses what is in memory.
#[derive(Debug)]
pub struct Replica<M> {
    machine: M,
    /// The last entry that it reflects.
    applied: LogPosition,
    /// The last entry that the node gave it in this boot.
    taken: LogIndex,
    queue: VecDeque<ApplyTask>,
}

#[derive(Debug)]
enum ApplyTask {
    Apply(Entry),
    /// Replaces the state with the snapshot as of this position.
    Restore(LogPosition, Vec<u8>),
}

/// An applied command, and the response of the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// Its entry.
    pub position: LogPosition,
    /// The response to it.
    pub response: Bytes,
}

impl<M: StateMachine> Replica<M> {
    pub(crate) const fn new(machine: M) -> Self {
        Self { machine, applied: LogPosition::ZERO, taken: LogIndex(0), queue: VecDeque::new() }
    }

    /// The state after a crash, if the machine keeps its state on a disk of its own.
    pub(crate) fn crash(mut self) -> Option<Self> {
        let applied = self.machine.crash();
        let survives = applied != LogPosition::ZERO;
        survives.then(|| Self { applied, ..Self::new(self.machine) })
    }

    /// The last entry of which the node knows that the machine reflects it. The machine may be ahead
    /// after a restart, until the node has given it the entries that were on its disk.
    pub(crate) fn reported_applied_index(&self) -> LogIndex {
        self.applied.index.min(self.taken)
    }

    /// The machine, as of [`Replica::applied`].
    pub const fn machine(&self) -> &M {
        &self.machine
    }

    /// The last entry that the machine reflects.
    pub const fn applied(&self) -> LogPosition {
        self.applied
    }

    /// How many entries wait, and their size in bytes. Entries before a waiting snapshot do not
    /// count: the node no longer knows of them.
    pub fn queued(&self) -> (usize, u64) {
        let size = |todo: &ApplyTask| match todo {
            ApplyTask::Apply(entry) => Some(entry.size_bytes()),
            ApplyTask::Restore(..) => None,
        };
        let sizes = self.queue.iter().rev().map_while(size);
        sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size))
    }

    pub(crate) fn push(&mut self, entry: Entry) {
        self.queue.push_back(ApplyTask::Apply(entry));
    }

    /// Queues a snapshot after everything that already waits.
    pub(crate) fn push_restore(&mut self, position: LogPosition, snapshot: Vec<u8>) {
        self.queue.push_back(ApplyTask::Restore(position, snapshot));
    }

    /// Restores a snapshot at once, when a boot begins.
    pub(crate) fn restore(&mut self, id: NodeId, position: LogPosition, snapshot: &[u8]) {
        let restored = self.machine.restore(snapshot);
        restored
            .unwrap_or_else(|why| panic!("{id} cannot restore a snapshot as of {position}: {why}"));
        (self.applied, self.taken) = (position, position.index);
    }

    /// Applies the waiting entries up to an index, in order, and compares the results with the
    /// reference.
    pub(crate) fn apply_up_to(
        &mut self,
        id: NodeId,
        index: LogIndex,
        reference: &Reference<M>,
    ) -> Vec<Applied> {
        let mut applied = Vec::new();
        let mut last = None;
        while self.queue.front().is_some_and(|todo| todo.index() <= index)
            && let Some(todo) = self.queue.pop_front()
        {
            self.taken = todo.index();
            match todo {
                // The machine had this on its own disk.
                todo if todo.index() <= self.applied.index => {}
                ApplyTask::Restore(position, snapshot) => {
                    self.restore(id, position, &snapshot);
                    reference.check_state(id, position.index, &self.machine, LastStep::Restored);
                    last = None;
                }
                ApplyTask::Apply(entry) => {
                    self.applied = entry.position();
                    let response = apply_entry(&mut self.machine, &entry);
                    reference.check_response(id, &entry, response.as_ref());
                    let position = entry.position();
                    applied.extend(response.map(|response| Applied { position, response }));
                    last = Some(entry);
                }
            }
        }
        let last = last.as_ref().map_or(LastStep::Nothing, LastStep::Applied);
        reference.check_state(id, self.applied.index, &self.machine, last);
        applied
    }
}

impl ApplyTask {
    const fn index(&self) -> LogIndex {
        match self {
            Self::Apply(entry) => entry.index,
            Self::Restore(position, _) => position.index,
        }
    }
}
