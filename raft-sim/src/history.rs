//! The history of all client operations. `replay` checks that one state machine without failures
//! would have given the same answers.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use raft_core::{LogIndex, LogPosition};

/// All operations of a run, in the order in which they began.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub(crate) operations: Vec<Record>,
    /// The operation that proposed each entry.
    pub(crate) proposed: BTreeMap<LogPosition, usize>,
    /// The highest index that any client has been told.
    told: LogIndex,
}

/// One operation of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The client.
    pub client: u64,
    /// The number of the operation, per client.
    pub number: u64,
    /// The request.
    pub request: Request,
    /// When the request was first made: the number of the event. Of two events the later one has
    /// the higher number, and nothing else happens within one event.
    pub called: u64,
    /// How it ended.
    pub end: End,
    /// The index of the entry that decided this operation, if there is one, and its response. It is
    /// known when the run is over, even if no client was told.
    pub decided: Option<(LogIndex, Bytes)>,
    /// The highest index that any client had been told when this operation began.
    pub(crate) told: LogIndex,
}

/// The request of a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// A command for the log.
    Write {
        /// Its bytes.
        command: Bytes,
        /// Whether the client may send it again even if it may have been applied.
        repeatable: bool,
    },
    /// A query.
    Read {
        /// Its bytes.
        query: Bytes,
        /// How fresh the answer must be.
        how: Freshness,
    },
}

/// Read consistency: the state that a read must reflect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Freshness {
    /// Every write that was acknowledged to any client before the read began.
    Linearizable,
    /// The same as `Linearizable`, by a leader's lease where there is one.
    Lease,
    /// The log up to this index.
    AtLeast(LogIndex),
    /// Any state that the node has.
    Stale,
}

/// Outcome of an operation, as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The client got no answer: the operation may have happened, may still happen, or may never
    /// happen.
    Open,
    /// The client was told that it did not happen, and gave up.
    Refused {
        /// The event in which the client was told.
        at: u64,
    },
    /// The operation was done, and the client got its answer.
    Answered {
        /// The event in which the client got the answer.
        at: u64,
        /// For a write its entry; for a read the last entry that the machine reflected.
        position: LogPosition,
        /// The answer of the state machine.
        response: Bytes,
    },
}

impl History {
    /// All operations, in the order in which they began.
    #[must_use]
    pub fn operations(&self) -> &[Record] {
        &self.operations
    }

    pub(crate) fn record_call(
        &mut self,
        (client, number): (u64, u64),
        request: Request,
        called: u64,
    ) -> usize {
        let (end, told) = (End::Open, self.told);
        let record = Record { client, number, request, called, end, decided: None, told };
        self.operations.push(record);
        self.operations.len() - 1
    }

    pub(crate) fn record_proposal(&mut self, position: LogPosition, operation: usize) {
        let before = self.proposed.insert(position, operation);
        assert_eq!(before, None, "two entries at {position}");
    }

    pub(crate) fn record_operation_end(&mut self, operation: usize, end: End) {
        if let End::Answered { position, .. } = &end {
            self.told = self.told.max(position.index);
        }
        self.operations[operation].end = end;
    }

    pub(crate) fn operation(&self, operation: usize) -> &Record {
        &self.operations[operation]
    }
}

impl fmt::Display for Freshness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable => f.write_str("linearizable"),
            Self::Lease => f.write_str("by lease"),
            Self::AtLeast(index) => write!(f, "at {index} or later"),
            Self::Stale => f.write_str("stale"),
        }
    }
}
