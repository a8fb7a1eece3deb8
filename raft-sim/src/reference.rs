//! The reference: a state machine that never failed. Every replica is compared with it.

use std::fmt;

use bytes::Bytes;
use raft_core::{Entry, LogIndex, NodeId, Payload};

use crate::machine::{StateMachine, Words};

/// Formats the messages of a workload.
pub(crate) type DescribeFn = Box<dyn Fn(Words<'_>) -> String>;

/// Applies entries as soon as they are committed, and remembers the outcomes.
pub struct Reference<M> {
    machine: M,
    describe: DescribeFn,
    /// By index from 1: the digest after that entry, and the response to it.
    outcomes: Vec<(u128, Option<Bytes>)>,
}

impl<M: fmt::Debug> fmt::Debug for Reference<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { machine, describe: _, outcomes } = self;
        f.debug_struct("Reference")
            .field("machine", machine)
            .field("outcomes", outcomes)
            .finish_non_exhaustive()
    }
}

/// The explanation at the end of each message about a replica that differs.
const WHAT_IT_IS: &str = "The reference is one machine that applied the same log once, in order, and never \
                          stopped.";

impl<M: StateMachine> Reference<M> {
    pub(crate) fn new(machine: M) -> Self {
        let describe = |words: Words<'_>| words.bytes().escape_ascii().to_string();
        Self { machine, describe: Box::new(describe), outcomes: Vec::new() }
    }

    /// Sets how messages show commands.
    pub(crate) fn set_describe_fn(&mut self, describe: DescribeFn) {
        self.describe = describe;
    }

    /// Applies the entries that were committed since the last call; `committed` holds all of them.
    pub(crate) fn catch_up(&mut self, committed: &[Entry]) {
        for entry in &committed[self.outcomes.len()..] {
            let response = apply_entry(&mut self.machine, entry);
            self.outcomes.push((self.machine.digest(), response));
        }
    }

    fn digest_and_response_at(&self, index: LogIndex) -> &(u128, Option<Bytes>) {
        let slot = usize::try_from(index.0 - 1).expect("a small log");
        self.outcomes.get(slot).unwrap_or_else(|| panic!("{index} was never committed"))
    }

    /// Compares the response of a replica to this entry.
    pub(crate) fn check_response(&self, id: NodeId, entry: &Entry, response: Option<&Bytes>) {
        let expected = self.digest_and_response_at(entry.index).1.as_ref();
        if response == expected {
            return;
        }
        let position = entry.position();
        let told = |response: Option<&Bytes>| {
            response.map_or_else(|| "nothing".to_owned(), |it| (self.describe)(Words::Response(it)))
        };
        panic!(
            "State Machine Safety: {id} answers otherwise than the reference\n  \
             the command at {position}: {}\n  {id} answers: {}\n  the reference answers: {}\n{WHAT_IT_IS}",
            self.describe_payload(entry),
            told(response),
            told(expected)
        );
    }

    /// Compares the state of a replica that has applied everything up to `index`; `last` is its
    /// latest operation.
    pub(crate) fn check_state(&self, id: NodeId, index: LogIndex, machine: &M, last: LastStep<'_>) {
        if index == LogIndex(0) {
            return;
        }
        let (expected, digest) = (self.digest_and_response_at(index).0, machine.digest());
        if digest == expected {
            return;
        }
        let did = match last {
            LastStep::Applied(entry) => {
                format!(
                    "last applied the command at {}: {}",
                    entry.position(),
                    self.describe_payload(entry)
                )
            }
            LastStep::Restored => format!("has just restored a snapshot as of {index}"),
            LastStep::Nothing => "did nothing, and what its digest looks at has changed".to_owned(),
        };
        panic!(
            "State Machine Safety: {id} is in another state than the reference at {index}\n  \
             {id} {did}\n  its digest: {digest:032x}\n  that of the reference: \
             {expected:032x}\n{WHAT_IT_IS}"
        );
    }

    fn describe_payload(&self, entry: &Entry) -> String {
        match &entry.payload {
            Payload::Command(command) => (self.describe)(Words::Command(command)),
            Payload::Noop | Payload::Membership(_) => "none, it is not for the machine".to_owned(),
        }
    }
}

/// The latest operation of a replica before a check.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LastStep<'a> {
    Applied(&'a Entry),
    Restored,
    Nothing,
}

/// Applies an entry and returns the response, if the entry is for the machine at all.
pub(crate) fn apply_entry(machine: &mut impl StateMachine, entry: &Entry) -> Option<Bytes> {
    match &entry.payload {
        Payload::Command(command) => {
            Some(machine.apply(entry.position(), entry.timestamp, command))
        }
        Payload::Noop | Payload::Membership(_) => None,
    }
}
