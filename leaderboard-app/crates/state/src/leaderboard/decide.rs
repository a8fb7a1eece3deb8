//! Decides whether the action of a command runs, and makes sure that it runs at most once.
//!
//! Retries can put several *copies* of one request into the log. They have the same *idempotency
//! key*. Every command takes these steps:
//!
//! 1. `recall` looks the key up. A copy of an earlier request gets the recorded response again, as
//!    a *replay*, and takes no further step.
//! 2. `decide` refuses the command if it has a *veto*, if its *condition* (the client's `If-Match`)
//!    fails, or if the state forbids the action. A veto is a refusal that the proposing node has
//!    put into the command, for a reason that the state machine does not check.
//! 3. Otherwise `decide` executes the action.
//! 4. `record` stores the outcome under the key.
//!
//! A refusal is recorded like a success. Otherwise a late copy of the request might be applied
//! after the client was told "not applied".
//!
//! Logs hold commands of older versions, and every node must decide those alike. So some rules
//! depend on the command's version (`logged.version`) or on the cluster's (`self.version`).

use raft_state_machine::{LogPosition, Timestamp};

use super::Leaderboard;
use crate::board::ApplyContext;
use crate::discard;
use crate::idempotency::{Asked, Decision, Known, derive_per_score_key};
use crate::log::codec::Logged;
use crate::log::command::{Action, Command, Presence};
use crate::log::response::{Outcomes, Response};
use crate::outcome::{Refusal, to_stored};
use crate::rules::RulesChange;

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
            // More copies may be under way. The table of keys notes this use of the key, so that it
            // can refuse those copies even after it has dropped the key.
            self.keys.note_reuse(logged.command.key.unwrap_or_default(), position.index);
            // The copy changes nothing, but it has put the removed player's name into this node's
            // log again. `last_removal` tells the node that its disk has such a name.
            if let Action::RemovePlayer { .. } = logged.command.action {
                self.last_removal = position.index;
            }
            response
        } else {
            // One background thread frees all the large values that the action discards.
            let outcomes = discard::batch(|| self.decide(&logged, position, timestamp));
            let response = Response::new(position, outcomes);
            self.record(&logged, timestamp, &response);
            response
        };

        if response.replayed || response.outcomes.as_slice().iter().any(Result::is_err) {
            self.last_without_effect = position.index;
        }
        // Keys expire by age, so the table needs the time of each entry.
        self.keys.note_entry(timestamp, position.index);

        // The response to a change of rules or seasons lists the seasons that it has ended or
        // discarded. The board keeps that list, so a replay looks it up by the original index.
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
        let logged = Logged::decode(command).ok()?;
        // Only a replay is returned, and a replay has the position of the original entry.
        let unused_position = LogPosition::default();
        let response = self.recall(&logged, unused_position)?;
        if response.replayed { Some(response) } else { None }
    }

    /// The response that the idempotency key dictates: a replay, or a refusal because the key
    /// belongs to another request or may have expired. `None` if the request is new, or has no key.
    fn recall(&self, logged: &Logged<'_>, position: LogPosition) -> Option<Response> {
        // `asked` has the key, and tells this request from another request with the same key.
        let asked = logged.asked()?;
        let action = &logged.command.action;
        let replay =
            |position, outcomes| Response { replayed: true, ..Response::new(position, outcomes) };

        // A request with several scores or rows has one record with all its outcomes: a batch.
        let score_count = if let Action::Submit { scores, .. } = action { scores.len() } else { 0 };
        let may_be_batch = score_count > 0 || action.has_rows();
        if may_be_batch && let Some(batch) = self.keys.look_up_batch(asked) {
            let outcomes = batch.outcomes().into_iter().map(|stored| action.outcome(stored));
            return Some(replay(batch.position(), Outcomes::PerScore(outcomes.collect())));
        }

        // Any other request has an ordinary record under its key, with its first or only outcome.
        let first = match self.keys.look_up(asked) {
            Known::No => return self.refuse_if_expired(&logged.command, position),
            // Another request has used this key.
            Known::ForAnother => return Some(Response::refusal(position, Refusal::KeyReused)),
            Known::Decided(first) => first,
        };
        if score_count == 0 || first.outcome.applies_to_whole_command() {
            return Some(replay(first.position, Outcomes::Single(action.outcome(first.outcome))));
        }

        // What remains is a single score, or several that version 1 has recorded one by one. The
        // first score has the request's own key, and the others have keys derived from it.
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

    /// Refuses a request with an unknown key, unless the request is certain to be new.
    ///
    /// The table drops old keys, so an unknown key may belong to a request that was applied long
    /// ago. To tell, the command carries `since`: a log index that its sender saw before the first
    /// attempt. If no key from after that index was dropped, the request is new.
    ///
    /// This refusal is not recorded. The sender may know that the request is new, and send it again
    /// with a later index.
    fn refuse_if_expired(&self, command: &Command<'_>, position: LogPosition) -> Option<Response> {
        // Before version 6, the table does not track up to which index it has dropped keys.
        if !self.version.has_watermarks() {
            return None;
        }
        let since = command.since?;
        // An index that this log had not reached comes from another cluster, and proves nothing.
        let is_from_other_cluster = since.index >= position.index;
        if self.keys.may_have_dropped(since) || is_from_other_cluster {
            return Some(Response::refusal(position, Refusal::KeyExpired));
        }
        None
    }

    /// Refuses or executes a new request.
    fn decide(
        &mut self,
        logged: &Logged<'_>,
        position: LogPosition,
        timestamp: Timestamp,
    ) -> Outcomes {
        let Logged { command, version, .. } = logged;
        // The boards have a time of their own, which may be behind that of the log. `SetTime` sets
        // it before any check, because the new time holds for this entry already. The time goes
        // back only if the command has `back`.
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

        // `note_staff_changes` compares a board's new rules with those from before the action.
        let board_before = self.board_before(&command.action, by);
        let mut outcomes = self.execute(&command.action, *version, by);
        // The rest of the state follows the action: display names, the record of changes by staff
        // that conditions read, the boards that are being restored, and the audit log.
        self.update_display_names(command, &mut outcomes, by);
        self.note_staff_changes(command, &outcomes, board_before, by);
        self.update_stagings(command, &outcomes, by);
        self.audit_seals(&command.action, by.index, timestamp);
        outcomes
    }

    /// The reason to refuse a command before its action runs, if there is one.
    ///
    /// These checks need the whole state. They are no part of `execute`, because a restore calls
    /// that too, on a state that has only the restored board.
    fn refusal(&self, logged: &Logged<'_>, by: ApplyContext) -> Option<Refusal> {
        let command = &logged.command;
        if let Err(refusal) = self.check_condition(command, by) {
            return Some(refusal);
        }
        match command.action {
            // These are left to `execute`, whatever version the cluster has.
            Action::Vote { .. } | Action::Submit { .. } | Action::Restore { .. } => None,
            // Snapshots in the cluster's version could not hold the effect of so new an action.
            ref action if action.version_needed() > self.version => Some(Refusal::Unreadable),
            // With `Presence::Absent`, the request may only create a board, and changes none.
            Action::SetBoard { board, presence, ref rules } if presence != Presence::Absent => {
                self.refusal_of_rules(board, rules, logged)
            }
            // Only a moderator's request may replace a name that a moderator has locked.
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
            // A ban that has removed the scores does not follow a rename, so the player would
            // escape it. The cluster's version decides whether this rule holds.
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

    /// The reason to refuse these new rules for a board, if they would harm its scores or seasons.
    fn refusal_of_rules(
        &self,
        board: &str,
        rules: &RulesChange,
        Logged { command, omitted, .. }: &Logged<'_>,
    ) -> Option<Refusal> {
        let Some(board) = self.boards.get(board) else {
            // A board that does not exist yet has no scores or seasons to protect.
            return None;
        };
        let board = board.view(&self.names);
        // Other `decimals` would give the stored scores another unit, so the request must agree to
        // that with an *override*. The cluster's version decides whether this rule holds, because a
        // node that lags may write commands in an older version.
        if self.version.has_overrides()
            && !command.overrides.reinterprets_scores
            && board.would_reinterpret_scores(rules)
        {
            return Some(Refusal::BoardNotEmpty);
        }
        // A command of version 9 lists the rules that its request has omitted. Their defaults must
        // not end or discard a season.
        if omitted.would_harm(board, rules) { Some(Refusal::InvalidRules) } else { None }
    }

    /// Records the outcomes of a new request under its idempotency key, if it has one.
    fn record(&mut self, logged: &Logged<'_>, timestamp: Timestamp, response: &Response) {
        let Some(asked) = logged.asked() else { return };
        let (position, outcomes) = (response.position, response.outcomes.as_slice());

        // Commands of version 2 record no refusal other than that of a submission.
        let is_submit = matches!(logged.command.action, Action::Submit { .. });
        if response.outcome().is_err() && !is_submit && !logged.version.records_all_refusals() {
            return;
        }
        // Several outcomes share one record, except in version 1.
        if outcomes.len() > 1 && !logged.version.records_each_score() {
            let stored: Vec<_> = outcomes.iter().copied().map(to_stored).collect();
            self.keys.insert_batch(asked, position, &stored);
            return;
        }
        // The first or only outcome gets the request's own key, and any others get derived keys.
        for (number, outcome) in outcomes.iter().enumerate() {
            let key = derive_per_score_key(asked.key, number);
            let decision = Decision { position, outcome: to_stored(*outcome) };
            self.keys.remember(Asked { key: &key, ..asked }, timestamp, decision);
        }
    }
}
