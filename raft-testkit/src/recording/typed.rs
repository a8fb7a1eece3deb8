//! The upgrade test of a typed state machine, which can also look into what it stores.

use raft_grpc::typed::{Replicated, Typed, encode_call, testing};
use raft_grpc::{CommandId, LogIndex};

use super::{Comparer, Recording, UpgradeError};

/// With the feature `typed`.
impl Recording {
    /// [`record`](Self::record) for a typed state machine.
    ///
    /// # Errors
    /// If there is no command, or a command, a response or the state does not read back.
    pub fn record_typed<A: Replicated>(
        commands: impl IntoIterator<Item = A::Command>,
    ) -> Result<Self, UpgradeError> {
        let mut calls = Vec::new();
        for (before, command) in commands.into_iter().enumerate() {
            let call = encode_call::<A>(CommandId::new(LogIndex(before as u64), 0), &command);
            calls.push(call.map_err(|why| UpgradeError::Command {
                command: before + 1,
                reason: why.to_string(),
            })?);
        }
        let recording = Self::record(Typed::<A>::default(), calls)?;
        for (command, step) in (1..).zip(&recording.steps) {
            if let Some(reason) = testing::response_loss::<A>(&step.response) {
                return Err(UpgradeError::ResponseLost { command, reason });
            }
        }
        Ok(recording)
    }

    /// [`replay`](Self::replay) for a typed state machine. It compares whole states. A response may
    /// have gained fields or items, and the order of its lists does not count.
    ///
    /// # Errors
    /// The first disagreement.
    pub fn replay_typed<A: Replicated>(&self) -> Result<(), UpgradeError> {
        let states =
            |first: &Typed<A>, second: &Typed<A>| testing::state_difference::<A>(first, second);
        let compare = Comparer { states: &states, responses: testing::response_difference::<A> };
        self.replay_with(Typed::<A>::default, &compare)
    }

    /// Checks that this release writes the recorded commands and states with the same fields and
    /// variants. Then the two releases can run in one cluster, until something new is used.
    ///
    /// # Errors
    /// [`UpgradeError::StopsOldNodes`], also for a removed field that the old release could do without.
    pub fn check_rolling_upgrade<A: Replicated>(&self) -> Result<(), UpgradeError> {
        let commands =
            self.steps.iter().map(|it| testing::command_form_difference::<A>(&it.command));
        let states = self.snapshots.values().map(|it| testing::snapshot_form_difference::<A>(it));
        match commands.chain(states).flatten().next() {
            Some(difference) => Err(UpgradeError::StopsOldNodes { difference }),
            None => Ok(()),
        }
    }
}
