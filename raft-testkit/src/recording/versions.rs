//! Finds a new field or variant that `version_needed` has forgotten.
//!
//! Only an old release knows what it can read, and its recording is all that is left of it. So a
//! name counts as old if a command of that recording has it, or if the test says so.

use std::collections::BTreeSet;

use raft_grpc::typed::{Replicated, decode_call, testing};

use super::{Recording, UpgradeError, meaning};

/// A call of a recording, as this release reads it.
struct Call {
    number: usize,
    version_needed: u32,
    /// The paths of its fields and variants.
    names: BTreeSet<String>,
}

/// With the feature `typed`.
impl Recording {
    /// Checks that no command of a `newer` recording, of this release, can stop a node of the release
    /// that has made this one. Each must need a later version than that release had, or have only
    /// fields and variants that a command of this recording has too.
    ///
    /// `known` lists those that the old release reads although it has not recorded them, as the error
    /// shows them: `"Add.bonus"`. A new kind of value, such as a larger number, is not found.
    ///
    /// # Errors
    /// [`UpgradeError::ForgottenVersion`], or [`UpgradeError::Command`] if this release cannot read a
    /// command.
    pub fn check_versions<A: Replicated>(
        &self,
        newer: &Self,
        known: &[&str],
    ) -> Result<(), UpgradeError> {
        let raise = self.steps.first().and_then(|step| testing::raised_version::<A>(&step.command));
        let version = raise.unwrap_or(1);
        let mut old =
            BTreeSet::from_iter(self.calls::<A>()?.into_iter().flat_map(|call| call.names));
        old.extend(known.iter().map(ToString::to_string));

        let mut forgotten = newer.calls::<A>()?;
        forgotten.retain(|call| call.version_needed <= version && !call.names.is_subset(&old));
        let Some(first) = forgotten.first() else { return Ok(()) };

        let names =
            BTreeSet::from_iter(forgotten.iter().flat_map(|call| call.names.difference(&old)));
        let names = names.into_iter().cloned().collect();
        Err(UpgradeError::ForgottenVersion { command: first.number, version, names })
    }

    fn calls<A: Replicated>(&self) -> Result<Vec<Call>, UpgradeError> {
        let mut calls = Vec::new();
        for (number, step) in (1..).zip(&self.steps) {
            let unreadable = |reason| UpgradeError::Command { command: number, reason };
            let call =
                decode_call::<A>(&step.command).map_err(|why| unreadable(why.to_string()))?;
            let Some((_, command)) = call else { continue };
            let mut names =
                testing::names_in(&command).map_err(|why| unreadable(why.to_string()))?;

            // Serde writes no name for `None`, or for a variant under `untagged` or `serde_repr`.
            let written = BTreeSet::from_iter(names.iter().flat_map(|path| path.split('.')));
            let unwritten = meaning::variant_paths(&meaning::text_of(&command), &written);
            names.extend(unwritten);

            calls.push(Call { number, version_needed: A::version_needed(&command), names });
        }
        Ok(calls)
    }
}
