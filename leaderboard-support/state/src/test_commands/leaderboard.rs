//! The methods of the state that take or return released commands.

use raft_state_machine::{LogPosition, Timestamp};

use super::change::Change;
use super::command;
use super::reply::{Replies, Reply};
use crate::agreement::Agreement;
use crate::encoding::digest::Digest;
use crate::leaderboard::Leaderboard;
use crate::log::response::{Outcomes, Response};
use crate::memory::Growth;
use crate::outcome::to_stored;

impl Leaderboard {
    /// Applies the vote in the entry at `position`, with the leader's `timestamp`.
    ///
    /// A refusal under a key is remembered like a success. Otherwise a delayed copy of the request
    /// might be applied after the client was told "not applied".
    pub fn apply_command(
        &mut self,
        position: LogPosition,
        timestamp: Timestamp,
        command: &[u8],
    ) -> Reply {
        let command = if command::is_vote(command) { command } else { &[] };
        let response = self.respond(position, timestamp, command);
        let outcome = to_stored(response.outcome());
        Reply { position: response.position, replayed: response.replayed, outcome }
    }

    /// Applies any other command. Under a key, a refusal is remembered as that of a vote is. Commands
    /// of version 2 remember only refusals of scores: all nodes must decide alike about old entries.
    pub fn apply_change(
        &mut self,
        position: LogPosition,
        timestamp: Timestamp,
        command: &[u8],
    ) -> Replies {
        let is_change = !command::is_vote(command) && !matches!(command, [4 | 5, ..]);
        let Response { position, replayed, outcomes, .. } =
            self.respond(position, timestamp, if is_change { command } else { &[] });
        let outcomes = match outcomes {
            Outcomes::PerScore(outcomes) => Ok(outcomes.into_iter().map(to_stored).collect()),
            Outcomes::Single(outcome) => Err(to_stored(outcome)),
        };
        Replies { position, replayed, outcomes }
    }

    /// The change that the leader should propose now; `now` is the clock of the cluster.
    #[doc(hidden)]
    pub fn due(&self, now: Timestamp) -> Option<Change<'static>> {
        self.due_action(now).and_then(Change::from_action)
    }

    /// The growth of the boards, as they are now, by this change.
    #[doc(hidden)]
    #[must_use]
    pub fn growth_by(&self, change: &Change<'_>) -> Growth {
        change.to_action().growth(self)
    }
}

impl Agreement {
    /// The change that the leader should propose, if its state has changed since the last
    /// comparison.
    pub fn next(&self, now: Digest) -> Option<Change<'static>> {
        self.due_action(now).and_then(Change::from_action)
    }
}
