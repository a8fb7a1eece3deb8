//! The upgrade test of a typed state machine, which can also look into what it stores.

use raft_grpc::StateMachine as _;
use raft_grpc::typed::{Replicated, Typed, decode_call, testing};

use super::{Comparer, Recorder, Recording, UpgradeError, failed, meaning};

/// With the feature `typed`.
impl Recording {
    /// [`record`](Self::record) for a typed state machine. From its version 2 on, the first entry
    /// raises the version, and the commands begin at the index 2. So if a command depends on an index,
    /// such as a fencing token, take that from the response of a [`Recorder`].
    ///
    /// # Errors
    /// If there is no command, or a command, a response or the state does not read back.
    pub fn record_typed<A: Replicated>(
        commands: impl IntoIterator<Item = A::Command>,
    ) -> Result<Self, UpgradeError> {
        let mut recorder = Recorder::<A>::default();
        for command in commands {
            recorder.call(command)?;
        }
        recorder.finish()
    }

    /// [`replay`](Self::replay) for a typed state machine. It compares whole states. A response may
    /// have gained fields or items, and the order of its lists does not count. The `Debug` texts of
    /// the commands and states must keep their values, and the names of their types and variants.
    ///
    /// # Errors
    /// The first disagreement.
    pub fn replay_typed<A: Replicated>(&self) -> Result<(), UpgradeError> {
        let states =
            |first: &Typed<A>, second: &Typed<A>| testing::state_difference::<A>(first, second);
        let compare = Comparer { states: &states, responses: testing::response_difference::<A> };
        let outcome = self.replay_with(testing::machine::<A>, &compare);
        if matches!(outcome, Ok(()) | Err(UpgradeError::Response { .. })) {
            self.check_meaning::<A>()?;
        }
        outcome
    }

    /// Accepts that the `Debug` texts have lost these words, such as the old name of a type, and the
    /// values of the fields with these names. What `RENAMED`, `REMOVED` and `CONVERTED` name is
    /// accepted anyway.
    #[must_use]
    pub fn accept(mut self, words: &[&str]) -> Self {
        for text in self.steps.iter_mut().flat_map(|step| &mut step.texts) {
            *text = meaning::without(text, words);
        }
        self
    }

    fn check_meaning<A: Replicated>(&self) -> Result<(), UpgradeError> {
        let paths = A::REMOVED.iter().chain(A::CONVERTED);
        let fields = paths.filter_map(|path| path.rsplit('.').find(|name| *name != "*"));
        // A renamed field keeps its values. Only a variant loses its name.
        let variants =
            A::RENAMED.iter().map(|it| it.0).filter(|it| it.starts_with(char::is_uppercase));
        let declared = Vec::from_iter(fields.chain(variants));
        for (command, step) in (1..).zip(&self.steps) {
            for (recorded, new) in step.texts.iter().zip(self.texts::<A>(command)?) {
                if let Some(word) =
                    meaning::missing_word(&meaning::without(recorded, &declared), &new)
                {
                    return Err(UpgradeError::Meaning { command, word: word.into() });
                }
            }
        }
        Ok(())
    }

    /// How this release reads the command with this number, and the snapshot after it.
    pub(super) fn texts<A: Replicated>(&self, command: usize) -> Result<Vec<String>, UpgradeError> {
        let call = decode_call::<A>(&self.steps[command - 1].command)
            .map_err(|why| UpgradeError::Command { command, reason: why.to_string() })?;
        let mut texts = Vec::from_iter(call.map(|(_, call)| meaning::text_of(&call)));
        if let Some(snapshot) = self.snapshots.get(&command) {
            let state = Typed::<A>::default().restore(&mut &snapshot[..]);
            texts.push(meaning::text_of::<A>(&*state.map_err(|why| failed(command, why))?));
        }
        Ok(texts)
    }

    /// Checks that this release writes the recorded commands and states with the same fields and
    /// variants. Then the two releases can run in one cluster, until something new is used:
    /// [`check_versions`](Self::check_versions) checks that new commands wait for their version.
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
