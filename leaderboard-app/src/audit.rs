//! The audit log of a node: a line for each administrative change that it applies.

use std::time::UNIX_EPOCH;

use leaderboard_app_state::describe::{
    BoardSummary, describe, describe_automatic_seal, is_routine,
};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::audit::{Auditor, NewSeal};
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::log::response::Response;
use leaderboard_app_state::text::format_timestamp;
use raft_grpc::{AppliedEntry, LogIndex, Timestamp};

/// The target of all audit lines, also of those that other modules write.
pub(crate) const LOG_TARGET: &str = module_path!();

/// Writes the lines.
#[derive(Debug)]
pub(crate) struct AuditLog {
    started_ms: u128,
}

impl AuditLog {
    /// For a node that starts now.
    pub(crate) fn start() -> Self {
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
        let before = BoardSummary::before(state, &command.action);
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
            tracing::info!(key, board, index, replay_of, "{change}");
        }
        response
    }

    fn sealed(&self, state: &Leaderboard, seal: NewSeal<'_>, index: LogIndex, time: Timestamp) {
        let (board, season, index) = (seal.board.id().as_str(), seal.season.name(), index.0);
        if seal.is_automatic {
            let (change, replay_of) = (describe_automatic_seal(season), self.replay_of(time));
            tracing::info!(board, index, replay_of, "{change}");
        }
        let players = state.banned_winners(seal.season.scores());
        if players.is_empty() {
            return;
        }
        tracing::warn!(
            board,
            season,
            index,
            ?players,
            "a season is sealed with banned players near its top: check before you pay prizes"
        );
    }
}
