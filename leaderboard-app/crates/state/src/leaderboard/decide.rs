//! The way of every command: its idempotency key, its veto and its condition decide whether its
//! action is executed, and the outcome is recorded under the key.
//!
//! A refusal is recorded like a success. Otherwise a late copy of the request might be applied
//! after the client was told "not applied".

use raft_state_machine::{LogPosition, Timestamp};

use super::Leaderboard;
use crate::board::ApplyContext;
use crate::discard;
use crate::idempotency::{Asked, Decision, Known, derive_per_score_key};
use crate::log::codec::Logged;
use crate::log::command::{Action, Command, Presence};
use crate::log::response::{Outcomes, Response};
use crate::outcome::{Refusal, to_stored};

impl Leaderboard {
    /// Applies the command in the entry at `position`, with the leader's `timestamp`.
    pub(crate) fn respond(
        &mut self,
        position: LogPosition,
        timestamp: Timestamp,
        command: &[u8],
    ) -> Response {
        let logged = match Logged::decode(command) {
            Ok(logged) => logged,
            Err(error) => {
                tracing::warn!(%position, %error, "the entry holds a command that is not readable");
                return Response::refusal(position, Refusal::Unreadable);
            }
        };
        let mut response = if let Some(response) = self.recall(&logged, position) {
            self.keys.note_reuse(logged.command.key.unwrap_or_default(), position.index);
            // The copy changes nothing, but it has put the name into this node's log again.
            if let Action::RemovePlayer { .. } = logged.command.action {
                self.last_removal = position.index;
            }
            response
        } else {
            let outcomes = discard::batch(|| self.decide(&logged, position, timestamp));
            let response = Response::new(position, outcomes);
            self.record(&logged, timestamp, &response);
            response
        };
        if response.replayed || response.outcomes.as_slice().iter().any(Result::is_err) {
            self.last_without_effect = position.index;
        }
        self.keys.note_entry(timestamp, position.index);
        if let Action::SetBoard { board, .. } | Action::ChangeSeason { board, .. } =
            logged.command.action
            && response.outcome().is_ok()
        {
            let index = response.position.index;
            response.effects = self.boards.get(board).and_then(|it| it.season_changes_at(index));
        }
        response
    }

    /// The response that a copy of this command has got, if its idempotency key is still known.
    #[must_use]
    pub fn recorded_response(&self, command: &[u8]) -> Option<Response> {
        // Only the refusal of a command, which is no replay, would have this position.
        let logged = Logged::decode(command).ok()?;
        let response = self.recall(&logged, LogPosition::default())?;
        if response.replayed { Some(response) } else { None }
    }

    /// The response that the idempotency key dictates; `None` for a new request.
    fn recall(&self, logged: &Logged<'_>, position: LogPosition) -> Option<Response> {
        let asked = logged.asked()?;
        let action = &logged.command.action;
        let replay =
            |position, outcomes| Response { replayed: true, ..Response::new(position, outcomes) };
        let score_count = if let Action::Submit { scores, .. } = action { scores.len() } else { 0 };
        let may_be_batch = score_count > 0 || action.has_rows();
        if may_be_batch && let Some(batch) = self.keys.look_up_batch(asked) {
            let outcomes = batch.outcomes().into_iter().map(|stored| action.outcome(stored));
            return Some(replay(batch.position(), Outcomes::PerScore(outcomes.collect())));
        }
        let first = match self.keys.look_up(asked) {
            Known::No => return self.refuse_if_expired(&logged.command, position),
            Known::ForAnother => return Some(Response::refusal(position, Refusal::KeyReused)),
            Known::Decided(first) => first,
        };
        if score_count == 0 || first.outcome.applies_to_whole_command() {
            return Some(replay(first.position, Outcomes::Single(action.outcome(first.outcome))));
        }
        let outcome_of_score = |number| {
            let key = derive_per_score_key(asked.key, number);
            match self.keys.look_up(Asked { key: &key, ..asked }) {
                Known::Decided(decision) => action.outcome(decision.outcome),
                // A client has used a key that equals one derived from this key.
                Known::No | Known::ForAnother => Err(Refusal::KeyReused),
            }
        };
        let outcomes = (0..score_count).map(outcome_of_score).collect();
        Some(replay(first.position, Outcomes::PerScore(outcomes)))
    }

    /// Refuses a request with an unknown key, unless it is certain to be new. That is not recorded:
    /// the sender may know that it is new, and send it again with a later index.
    fn refuse_if_expired(&self, command: &Command<'_>, position: LogPosition) -> Option<Response> {
        if !self.version.has_watermarks() {
            return None;
        }
        let since = command.since?;
        // An index that this log had not reached is that of another cluster, and proves nothing.
        if self.keys.may_have_dropped(since) || since.index >= position.index {
            return Some(Response::refusal(position, Refusal::KeyExpired));
        }
        None
    }

    /// Decides a new request.
    fn decide(
        &mut self,
        logged: &Logged<'_>,
        position: LogPosition,
        timestamp: Timestamp,
    ) -> Outcomes {
        let Logged { command, version, .. } = logged;
        if let Action::SetTime { now, back } = command.action {
            let now = if back { now } else { now.max(self.time.at_log_time(timestamp)) };
            self.time.set(now, timestamp);
        }
        let by = ApplyContext::new(position.index, self.time.at_log_time(timestamp), self.version);
        if let Some(veto) = command.veto {
            return Outcomes::Single(Err(veto));
        }
        if let Some(refusal) = self.refusal(logged, by) {
            return Outcomes::Single(Err(refusal));
        }
        let board_before = self.board_before(&command.action, by);
        let mut outcomes = self.execute(&command.action, *version, by);
        self.update_display_names(command, &mut outcomes, by);
        self.note_staff_changes(command, &outcomes, board_before, by);
        self.update_stagings(command, &outcomes, by);
        self.audit_seals(&command.action, by.index, timestamp);
        outcomes
    }

    /// The refusals that need the whole state, which a board that is being restored does not have.
    fn refusal(
        &self,
        Logged { command, omitted, .. }: &Logged<'_>,
        by: ApplyContext,
    ) -> Option<Refusal> {
        if let Err(refusal) = self.check_condition(command, by) {
            return Some(refusal);
        }
        match command.action {
            Action::Vote { .. } | Action::Submit { .. } | Action::Restore { .. } => None,
            // Snapshots of such a state have no place for it.
            ref action if action.version_needed() > self.version => Some(Refusal::Unreadable),
            Action::SetBoard { board, presence, ref rules } if presence != Presence::Absent => {
                let Some(board) = self.boards.get(board) else {
                    // A board that does not exist yet has no scores or seasons to protect.
                    return None;
                };
                let board = board.view(&self.names);
                // The cluster's version decides, because a node that lags may write an older one.
                if self.version.has_overrides()
                    && !command.overrides.reinterprets_scores
                    && board.would_reinterpret_scores(rules)
                {
                    return Some(Refusal::BoardNotEmpty);
                }
                if omitted.would_harm(board, rules) { Some(Refusal::InvalidRules) } else { None }
            }
            Action::SetDisplayName { player, .. }
                if self.has_locked_name(player) && !command.overrides.replaces_locked_name =>
            {
                Some(Refusal::NameLocked)
            }
            Action::HidePlayer { player, .. } if !self.knows_player(player) => {
                Some(Refusal::UnknownPlayer)
            }
            Action::UnhidePlayer { player } if !self.hidden.contains(player) => {
                Some(Refusal::NotHidden)
            }
            // The cluster's version decides, because a node that lags may write an older one.
            Action::RenamePlayer { player, to }
                if self.version.guards_bans_against_renames()
                    && player != to
                    && self.bans.get(player).is_some_and(|ban| !ban.keeps_scores) =>
            {
                Some(Refusal::RenameOfBanned)
            }
            _ => None,
        }
    }

    /// Records the outcomes of a new request under its key.
    fn record(&mut self, logged: &Logged<'_>, timestamp: Timestamp, response: &Response) {
        let Some(asked) = logged.asked() else { return };
        let (position, outcomes) = (response.position, response.outcomes.as_slice());
        let is_submit = matches!(logged.command.action, Action::Submit { .. });
        if response.outcome().is_err() && !is_submit && !logged.version.records_all_refusals() {
            return;
        }
        if outcomes.len() > 1 && !logged.version.records_each_score() {
            let stored: Vec<_> = outcomes.iter().copied().map(to_stored).collect();
            self.keys.insert_batch(asked, position, &stored);
            return;
        }
        for (number, outcome) in outcomes.iter().enumerate() {
            let key = derive_per_score_key(asked.key, number);
            let decision = Decision { position, outcome: to_stored(*outcome) };
            self.keys.remember(Asked { key: &key, ..asked }, timestamp, decision);
        }
    }
}
