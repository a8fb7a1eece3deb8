//! An adapter, so that one implementation serves the nodes and the simulator.

use bytes::Bytes;
use raft_state_machine::AppliedEntry;

use super::{LogPosition, RestoreError, StateMachine, Timestamp};

/// A state machine of `raft-grpc` in the simulator.
///
/// This is not the driver: a batch has one command, a capture is written at once, and
/// [`sync`](raft_state_machine::StateMachine::sync) is never called. `SimCluster` of the crate
/// `raft-testkit` runs the real driver, and finds the bugs that depend on these.
#[derive(Clone, Debug)]
pub struct NodeMachine<S> {
    state: S,
    query: fn(&S, &Bytes) -> Bytes,
    crash: Option<fn(&mut S)>,
}

impl<S: raft_state_machine::StateMachine> NodeMachine<S> {
    /// `query` answers the queries of the clients, as your program does in a read.
    pub const fn new(state: S, query: fn(&S, &Bytes) -> Bytes) -> Self {
        Self { state, query, crash: None }
    }

    /// For a state machine that [saves](raft_state_machine::StateMachine::saved) its state: `crash`
    /// loses what is not on its disk, and opens it again.
    #[must_use]
    pub fn with_disk(self, crash: fn(&mut S)) -> Self {
        Self { crash: Some(crash), ..self }
    }
}

impl<S: raft_state_machine::StateMachine> StateMachine for NodeMachine<S> {
    fn apply(&mut self, position: LogPosition, timestamp: Timestamp, command: &Bytes) -> Bytes {
        let response =
            self.state.try_apply(&AppliedEntry::new(position, timestamp, command.clone()));
        let saved = response.and_then(|response| self.state.end_batch(position).map(|()| response));
        saved.unwrap_or_else(|error| panic!("the state as of {position} cannot be saved: {error}"))
    }

    fn query(&self, query: &Bytes) -> Bytes {
        (self.query)(&self.state, query)
    }

    fn snapshot(&self) -> Bytes {
        let mut bytes = Vec::new();
        let written = self.state.snapshot().write(&mut bytes);
        written.unwrap_or_else(|error| panic!("no snapshot can be written: {error}"));
        bytes.into()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.state = self.state.restore(&mut &*snapshot)?;
        Ok(())
    }

    fn crash(&mut self) -> LogPosition {
        let Some(crash) = self.crash else { return LogPosition::ZERO };
        crash(&mut self.state);
        self.state.try_saved().unwrap_or_else(|error| panic!("the state cannot be opened: {error}"))
    }
}
