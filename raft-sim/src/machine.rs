//! The traits that a user of the simulator implements: a state machine, and the operations of its
//! clients.
//!
//! Implement [`StateMachine`] for your replicated state, or wrap the one for `raft-grpc` in a
//! [`NodeMachine`], and [`Workload`] for the operations of your clients, and give the workload to
//! [`simulate`](crate::simulation::simulate). Every seed then runs your code on a cluster whose network, disks and clocks fail. The simulator
//! compares every response of every replica with that of a reference that never failed, and every
//! answer to a client with a replay of the committed log. It panics with the first difference.

mod node_machine;

use std::error::Error;
use std::hash::Hash;

pub use bytes::Bytes;
pub use node_machine::NodeMachine;
pub use raft_core::{LogPosition, Timestamp};

use crate::digest::RunDigest;
use crate::history::History;

/// Why a snapshot cannot be restored.
pub type RestoreError = Box<dyn Error + Send + Sync>;

/// A replicated state machine: it changes only by applying commands, in log order.
///
/// **Deterministic by contract**: the same commands lead to the same state, the same responses and
/// the same snapshots, on every node, in every boot. So an implementation depends only on its own
/// state and its arguments: no clock (use the timestamp of the leader), no random numbers, no
/// iteration over a map whose order is not stable. The simulator detects violations.
pub trait StateMachine: 'static {
    /// Applies one committed command and returns the response for the client. It never fails: if a
    /// command cannot be done, the response says so.
    ///
    /// Indexes rise, but may skip numbers: the log also holds entries that are not for the state
    /// machine.
    fn apply(&mut self, position: LogPosition, timestamp: Timestamp, command: &Bytes) -> Bytes;

    /// Answers a query without changing anything.
    fn query(&self, query: &Bytes) -> Bytes;

    /// The whole state as bytes: equal states have equal snapshots. A restart loses any field that
    /// the snapshot omits; [`StateMachine::digest`] lets the simulator detect that.
    fn snapshot(&self) -> Bytes;

    /// Replaces the state with that of a snapshot.
    ///
    /// # Errors
    /// If these are not the bytes of a snapshot. The simulator treats that as a bug, because its
    /// disks report damage.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError>;

    /// Loses what a crash takes, and returns the last entry that the machine still reflects: the
    /// next boot begins there. By default that is none, because the state is in memory and comes
    /// back from a snapshot. Implement this for a machine that keeps its state on a disk of its
    /// own.
    fn crash(&mut self) -> LogPosition {
        LogPosition::ZERO
    }

    /// A digest of the state. The simulator compares it with the digest of a machine that never
    /// failed, after every applied entry and every restored snapshot.
    ///
    /// **Write it yourself**, over all fields: `digest_of(&(&self.accounts, &self.sessions))`, with
    /// [`digest_of`]. The default is the hash of a snapshot, which cannot detect a field that
    /// [`snapshot`](StateMachine::snapshot) omits: the loss goes unnoticed until some answer shows
    /// it, if any does. The simulator calls this after every entry, so a machine with a large state
    /// should update its digest incrementally.
    fn digest(&self) -> u128 {
        digest_of(&self.snapshot())
    }
}

impl StateMachine for Box<dyn StateMachine> {
    fn apply(&mut self, position: LogPosition, timestamp: Timestamp, command: &Bytes) -> Bytes {
        (**self).apply(position, timestamp, command)
    }

    fn query(&self, query: &Bytes) -> Bytes {
        (**self).query(query)
    }

    fn snapshot(&self) -> Bytes {
        (**self).snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        (**self).restore(snapshot)
    }

    fn crash(&mut self) -> LogPosition {
        (**self).crash()
    }

    fn digest(&self) -> u128 {
        (**self).digest()
    }
}

/// A digest of any hashable value, the same in every build and process. A `HashMap` is not hashable
/// because its order is not stable: use a `BTreeMap`.
#[must_use]
pub fn digest_of(what: &impl Hash) -> u128 {
    let mut digest = RunDigest::default();
    what.hash(&mut digest);
    digest.value()
}

/// The next operation of a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// A command for the log.
    Write {
        /// Its bytes. They stay the same if the client sends it again.
        command: Bytes,
        /// Whether the client may send the command again although it may have been applied. Set
        /// this only if the machine recognizes a repetition, say by an id in the command, and then
        /// changes nothing. Otherwise the client sends it again only after it was told that nothing
        /// was done.
        repeatable: bool,
    },
    /// A query for [`StateMachine::query`].
    Query(Bytes),
}

/// Message between a client and a state machine, for [`Workload::describe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Words<'a> {
    /// The command of a client.
    Command(&'a Bytes),
    /// The machine's response to a command.
    Response(&'a Bytes),
    /// The query of a client.
    Query(&'a Bytes),
    /// The machine's answer to a query.
    Answer(&'a Bytes),
}

impl<'a> Words<'a> {
    /// The bytes, of whichever kind.
    #[must_use]
    pub const fn bytes(self) -> &'a Bytes {
        match self {
            Self::Command(it) | Self::Response(it) | Self::Query(it) | Self::Answer(it) => it,
        }
    }
}

/// The operations of the clients in a run, and the check of their history.
pub trait Workload: 'static {
    /// The state machine that the clients use.
    type Machine: StateMachine;

    /// The machine as it is before the first command.
    fn machine(&self) -> Self::Machine;

    /// The next operation of a client, drawn from `random` and nothing else. The pair of `client`
    /// and `number` is unique in a run, so it can be the id of a command.
    fn next(&self, client: u64, number: u64, random: &mut fastrand::Rng) -> Operation;

    /// Whether the entry with this response decides its command, instead of being a repetition that
    /// the machine recognized. Of all entries with the command of one operation at most one may
    /// decide; if the operation was answered, exactly one has.
    fn decides(&self, command: &Bytes, response: &Bytes) -> bool;

    /// How traces and failures show these bytes. By default text stays as it is, and other bytes
    /// are escaped.
    fn describe(&self, words: Words<'_>) -> String {
        format!("\"{}\"", words.bytes().escape_ascii())
    }

    /// Checks the whole history of the clients when the run is over.
    ///
    /// # Errors
    /// The fault in the history, with which the run fails.
    fn check(&self, history: &History) -> Result<(), String> {
        let _ = history;
        Ok(())
    }
}
