//! The audit log of a node: a line for each administrative change that it applies.

use std::time::UNIX_EPOCH;

use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::model::{Action, Auditor, Logged, Response};
use raft_grpc::{AppliedEntry, LogIndex};

use crate::output::table::format_timestamp;

pub(crate) mod changes;

use changes::{Summary, describe, is_routine};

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
            // A starting node cannot know which entries it has logged before, and must lose no line.
            let time = entry.timestamp.0;
            let replay_of = (u128::from(time) < self.started_ms).then(|| format_timestamp(time));
            let (key, board) = (command.provenance.key_name, command.action.board());
            let index = entry.position.index.0;
            tracing::info!(target: LOG_TARGET, key, board, index, replay_of, "{change}");
        }
        response
    }

    fn sealed_with_banned(
        &self,
        index: LogIndex,
        board: Board<'_>,
        season: Season<'_>,
        players: &[&str],
    ) {
        let (board, season, index) = (board.id().as_str(), season.name(), index.0);
        tracing::warn!(
            target: LOG_TARGET, board, season, index, ?players,
            "a season is sealed with banned players near its top: check before you pay prizes"
        );
    }
}
