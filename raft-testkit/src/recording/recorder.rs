//! Records a typed state machine call by call.

use std::fmt;

use bytes::Bytes;
use raft_grpc::typed::{Replicated, Typed, testing};
use raft_grpc::{CommandId, LogIndex};

use super::{Recording, UpgradeError, apply};

/// Makes a [`Recording`] of a typed state machine. Each [`call`](Self::call) returns its response, so
/// a test can assert on it, and use it in a later command, as with a fencing token. Needs the
/// feature `typed`.
///
/// The calls have the state machine's `VERSION`, and are one second apart.
pub struct Recorder<A: Replicated> {
    machine: Typed<A>,
    /// From version 2 on, the first one raises the version.
    entries: Vec<Bytes>,
    raises: usize,
}

impl<A: Replicated> Default for Recorder<A> {
    fn default() -> Self {
        let mut machine = testing::machine::<A>();
        let entries = Vec::from_iter(testing::raise_command::<A>());
        if let Some(raise) = entries.first() {
            apply(&mut machine, 1, raise).expect("a release knows its own version");
        }
        Self { machine, raises: entries.len(), entries }
    }
}

impl<A: Replicated> Recorder<A> {
    /// Applies and records a command.
    ///
    /// # Errors
    /// If the command or its response does not read back.
    #[expect(clippy::needless_pass_by_value, reason = "a test writes it like the call of a node")]
    pub fn call(&mut self, command: A::Command) -> Result<A::Response, UpgradeError> {
        let number = self.entries.len() + 1;
        let id = CommandId::new(LogIndex(self.entries.len() as u64), 0);
        let call = testing::encode_call::<A>(id, &command)
            .map_err(|why| UpgradeError::Command { command: number, reason: why.to_string() })?;

        let response = apply(&mut self.machine, number, &call)?;
        self.entries.push(call);
        testing::decode_response::<A>(&response)
            .map_err(|reason| UpgradeError::ResponseLost { command: number, reason })
    }

    /// Returns the recording of all calls.
    ///
    /// # Errors
    /// If there was no call, or the state does not read back.
    pub fn finish(self) -> Result<Recording, UpgradeError> {
        if self.entries.len() == self.raises {
            return Err(UpgradeError::Empty);
        }

        // The places of the snapshots depend on the number of calls, so all are applied again.
        let mut recording = Recording::record(testing::machine::<A>(), self.entries)?;
        for place in self.raises..recording.steps.len() {
            recording.steps[place].texts = recording.texts::<A>(place + 1)?;
        }
        Ok(recording)
    }
}

impl<A: Replicated> fmt::Debug for Recorder<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").field("commands", &self.entries.len()).finish_non_exhaustive()
    }
}
