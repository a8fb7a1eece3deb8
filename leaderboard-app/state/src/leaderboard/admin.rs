//! Applies the commands of version 5.

use raft_state_machine::{LogPosition, Timestamp};

use super::Leaderboard;
use crate::board::ApplyContext;
use crate::extra_rules::ExtraRules;
use crate::idempotency::{Decision, Known};
use crate::log::admin::{AdminChange, AdminCommand, AdminReply};
use crate::log::change::Presence;
use crate::reply::{Outcome, Outcomes, Refusal, Replies};

impl Leaderboard {
    /// Like [`Leaderboard::apply_change`].
    pub(super) fn apply_admin(
        &mut self,
        position: LogPosition,
        timestamp: Timestamp,
        command: &[u8],
    ) -> AdminReply {
        let replies = |Decision { position, outcome }, replayed| {
            Replies::new(position, replayed, Outcomes::Single(outcome))
        };
        let AdminCommand { asked, change, condition, veto } = match AdminCommand::decode(command) {
            Ok(command) => command,
            Err(error) => {
                tracing::warn!(target: "leaderboard_app::leaderboard", %position, %error, "the entry holds a command that is not readable");
                let decision = Decision { position, outcome: Outcome::Unreadable };
                return AdminReply { replies: replies(decision, false), effects: None };
            }
        };
        let (board, presence) = match change {
            AdminChange::SetBoard { board, presence, .. } => (Some(board), presence),
            AdminChange::Season { board, .. } => (Some(board), Presence::Present),
            AdminChange::Ban { .. } | AdminChange::Unban { .. } => (None, Presence::Present),
        };
        let (decision, replayed) = match asked.map_or(Known::No, |it| self.keys.look_up(it)) {
            Known::Decided(decision) => (decision, true),
            Known::ForAnother => (Decision { position, outcome: Outcome::KeyReused }, false),
            Known::No => {
                let by =
                    ApplyContext { index: position.index, now: self.time.at_log_time(timestamp) };
                let holds = self.precondition_holds(board, presence, &condition);
                let outcome = match veto.or((!holds).then_some(Refusal::ConditionFailed)) {
                    Some(refusal) => Outcome::Refused(refusal),
                    None => self.execute_admin(&change, by).unwrap_or_else(Outcome::Refused),
                };
                let decision = Decision { position, outcome };
                if let Some(asked) = asked {
                    self.keys.remember(asked, timestamp, decision);
                }
                (decision, false)
            }
        };
        let board = board.filter(|_| !decision.outcome.is_refusal());
        let effects =
            board.and_then(|it| self.boards.get(it)?.season_changes_at(decision.position.index));
        AdminReply { replies: replies(decision, replayed), effects }
    }

    fn execute_admin(
        &mut self,
        change: &AdminChange<'_>,
        by: ApplyContext,
    ) -> Result<Outcome, Refusal> {
        match *change {
            AdminChange::SetBoard { board, presence, ref rules, extra, replaces } => {
                let extra =
                    if replaces { extra.applied_to(&ExtraRules::default()).into() } else { extra };
                self.set_board(board, presence, (rules, Some(extra)), (usize::MAX, u64::MAX), by)
            }
            AdminChange::Season { board, season, action } => {
                let Ok((state, names, bans)) = self.board_for_write(board, by) else {
                    return Ok(Outcome::UnknownBoard);
                };
                state.track_season_changes(by, |board| board.change_season(season, action, by))?;
                state.remove_banned(names, bans, by);
                self.collector.request_collection();
                Ok(Outcome::BoardChanged)
            }
            AdminChange::Ban { player } => self.ban(player, by),
            AdminChange::Unban { player } => {
                self.bans.remove(player).then_some(()).ok_or(Refusal::UnknownPlayer)?;
                self.last_removal = by.index;
                Ok(Outcome::BoardChanged)
            }
        }
    }

    fn ban(&mut self, player: &str, by: ApplyContext) -> Result<Outcome, Refusal> {
        if !self.bans.insert(player) {
            return Err(Refusal::TooManyToDrop);
        }
        let number = self.names.number_of(player);
        let mut boards = 0;
        // Also for an unknown name: nodes differ in the unused names that they still have.
        for board in self.boards.values_mut() {
            board.roll_seasons_and_attach_history(&self.recent, &self.names, &self.bans, by);
            boards +=
                u64::from(number.is_some_and(|it| board.remove_from_open_rankings(it, player, by)));
        }
        self.last_removal = by.index;
        self.collector.on_player_removed();
        Ok(Outcome::PlayerRemoved { boards })
    }
}

#[cfg(test)]
mod tests;
