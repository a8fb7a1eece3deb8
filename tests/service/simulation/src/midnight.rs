//! Counts what the log has between two parts of a midnight, because a campaign must reach each case.

use std::collections::{BTreeMap, BTreeSet};

use leaderboard_app_state::log::command::Action;
use raft_core::Timestamp;

const SCORE: &str = "a score comes between two parts of midnight";
const BAN: &str = "a ban comes between two parts of midnight";
const RESTORE: &str = "a step of a restore comes between two parts of midnight";

/// The leader proposes the parts one after the other. After a longer pause, other boards are due.
const PAUSE_MAX_MS: u64 = 400;

#[derive(Default)]
pub(crate) struct MidnightParts {
    last_part: Option<Timestamp>,
    since_last_part: BTreeSet<&'static str>,
    counts: BTreeMap<&'static str, u64>,
}

impl MidnightParts {
    /// Takes each entry that has had an effect, in the order of the log.
    pub(crate) fn observe(&mut self, action: &Action<'_>, time: Timestamp) {
        let case = match action {
            Action::Submit { board, .. } if board.contains("league") => SCORE,
            Action::Ban { player, .. } if player.contains("league") => BAN,
            Action::Restore { board, .. } if board.ends_with("cup") => RESTORE,
            Action::RollOverBoards { .. } => return self.observe_part(time),
            _ => return,
        };
        self.since_last_part.insert(case);
    }

    fn observe_part(&mut self, time: Timestamp) {
        let between = std::mem::take(&mut self.since_last_part);
        if self.last_part.replace(time).is_some_and(|last| time.0 < last.0 + PAUSE_MAX_MS) {
            for case in between {
                *self.counts.entry(case).or_default() += 1;
            }
        }
    }

    pub(crate) fn rare_cases(&self) -> [(&'static str, u64); 3] {
        [SCORE, BAN, RESTORE].map(|case| (case, self.counts.get(case).copied().unwrap_or(0)))
    }
}
