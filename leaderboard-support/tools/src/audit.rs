//! The audit log of a node: a line for each administrative change that it applies.

use std::time::UNIX_EPOCH;

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::audit::{Auditor, NewSeal};
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::log::response::Response;
use raft_grpc::{AppliedEntry, LogIndex, Timestamp};

use crate::output::table::format_timestamp;

pub(crate) mod changes;

pub use changes::format_score;
use changes::{Summary, describe, describe_automatic_seal, is_routine};

/// Log filters depend on this name.
pub const LOG_TARGET: &str = "leaderboard_app::audit";

/// Writes the lines.
#[derive(Debug)]
#[non_exhaustive]
pub struct AuditLog {
    started_ms: u128,
}

impl AuditLog {
    /// For a node that starts now.
    #[must_use]
    pub fn start() -> Self {
        Self {
            started_ms: raft_env::wall_clock()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .as_millis(),
        }
    }

    /// A starting node cannot know which entries it has logged before, and must lose no line.
    fn replay_of(&self, time: Timestamp) -> Option<String> {
        (u128::from(time.0) < self.started_ms).then(|| format_timestamp(time.0))
    }
}

impl Auditor for AuditLog {
    fn apply(&self, state: &mut Leaderboard, entry: &AppliedEntry) -> Response {
        let Ok(Logged { mut command, .. }) = Logged::decode(&entry.command) else {
            return state.apply_entry(entry);
        };
        let before = Summary::before(state, &command.action);
        let response = state.apply_entry(entry);
        if let Action::RemovePlayer { board: None, player } = &mut command.action {
            *player = "somebody"; // An erasure must not write the name somewhere else.
        }
        if !response.replayed
            && !is_routine(&command)
            && let Some(change) = describe(before.as_ref(), state, &command.action, &response)
        {
            let replay_of = self.replay_of(entry.timestamp);
            let (key, board) = (command.provenance.key_name, command.action.board());
            let index = entry.position.index.0;
            tracing::info!(target: LOG_TARGET, key, board, index, replay_of, "{change}");
        }
        response
    }

    fn sealed(&self, state: &Leaderboard, seal: NewSeal<'_>, index: LogIndex, time: Timestamp) {
        let (board, season, index) = (seal.board.id().as_str(), seal.season.name(), index.0);
        if seal.is_automatic {
            let (change, replay_of) = (describe_automatic_seal(season), self.replay_of(time));
            tracing::info!(target: LOG_TARGET, board, index, replay_of, "{change}");
        }
        let players = state.banned_winners(seal.season.scores());
        if players.is_empty() {
            return;
        }
        tracing::warn!(
            target: LOG_TARGET, board, season, index, ?players,
            "a season is sealed with banned players near its top: check before you pay prizes"
        );
    }
}
