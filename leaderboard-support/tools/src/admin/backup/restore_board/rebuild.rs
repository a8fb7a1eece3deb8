//! Watches the first run of the log, and gives the second run all but the mistake.

use std::collections::{BTreeMap, BTreeSet};

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::model::{
    Action, Applied, EntryId, Logged, Rerun, Response, RestoreStep, Seals, Settled, UndoRecord,
};
use leaderboard_app_state::types::BoardId;
use raft_grpc::LogIndex;
use serde_json::{Map, Value};

use super::compare::{check_losses, check_rules, check_unhidden};
use super::conflicts::{Conflicts, Kind};
use super::mistake::Mistake;
use super::search::last_state_with;
use super::selection::Selection;
use crate::archive::point::{Point, format_gap, format_moment};
use crate::archive::replay::{Observer, Replay};
use crate::archive::source::Source;
use crate::audit::changes::{rules_of, undo_record};
use crate::exit::{FAILED, Failure};
use crate::output::text::{list_some, pluralize, quote_if_needed as quote};

/// The board that is wanted.
#[derive(Clone, Debug)]
pub(super) enum Goal {
    /// As it is, or was at its last deletion.
    Last,
    /// As it was. With `--before INDEX`, that entry is the mistake.
    At { point: Point, mistake: Option<u64> },
    /// As it would be without these entries.
    Undo(Selection),
}

/// The undos of the board that the log has, by their indexes: where each began, and what it named.
pub(super) type Undos = BTreeMap<u64, (u64, Selection)>;

pub(super) struct Rebuild {
    pub(super) id: BoardId,
    goal: Goal,
    /// The entry after which the second run begins.
    start: u64,
    /// `None` until the first run has reached the start.
    second: Option<Rerun>,
    forked_at: EntryId,
    /// Whether it has left out anything with an effect. Until then, both runs are the same.
    has_diverged: bool,
    /// What the operator has named, with the further parts of those imports.
    own: Selection,
    /// What earlier undos have left out.
    inherited: Selection,
    pub(super) undos: Undos,
    /// Whether it has met an undo that it did not know at its start, and so has not left out enough.
    pub(super) is_outdated: bool,
    pub(super) mistake: Mistake,
    /// The named entries that have not turned out to be changes of the board.
    unmatched: BTreeSet<u64>,
    /// How many changes within the ranges are no scores, and stay.
    spared: u64,
    pub(super) seals: Seals,
    pub(super) conflicts: Conflicts,
    /// A deletion or a restore that no second run gets past.
    obstacle: Option<EntryId>,
    pub(super) gaps: Vec<String>,
    /// The end of the last gap, and whether the second run has yet to learn what has happened in it.
    gap_end: (u64, bool),
    /// The players who were unhidden since a moment of the past, or a score of whom was.
    unhidden: BTreeSet<String>,
    rules_before: Option<Map<String, Value>>,
    /// The conflicts with the board that the current entry may delete.
    at_deletion: Option<(Conflicts, Seals)>,
    deleted_at: Option<EntryId>,
    /// The first step of the latest restore of the board.
    pub(super) last_begin: u64,
}

pub(super) fn failure(message: String) -> Failure {
    Failure { exit_code: FAILED, message }
}

impl Rebuild {
    /// With the `undos` of an earlier pass, it begins early enough to keep them.
    pub(super) fn begin(
        source: &Source,
        id: &BoardId,
        goal: &Goal,
        undos: Undos,
    ) -> Result<(Self, Replay), Failure> {
        let (mut own, mut inherited) = (Selection::default(), Selection::default());
        let (replay, start) = match goal {
            Goal::Last => (last_state_with(source, id)?, None),
            Goal::At { point, .. } => (Replay::at(source, source.resolve(Some(*point))?)?, None),
            Goal::Undo(selection) => {
                own = selection.clone();
                let (first, mut cause) = (own.first().unwrap_or(1) - 1, None);
                let mut start = first;
                // The latest first, because an undo can itself be undone.
                for (index, (began, named)) in undos.iter().rev() {
                    if *index > start && !own.has(*index, false) && !inherited.has(*index, false) {
                        inherited.extend(named.items());
                        if *began < start {
                            (start, cause) = (*began, Some(index));
                        }
                    }
                }
                let replay = Replay::at(source, start.min(source.last_index()?));
                (replay.map_err(|it| explain_early_start(it, cause))?, Some(start))
            }
        };
        let mut rebuild = Self {
            id: id.clone(),
            goal: goal.clone(),
            start: start.unwrap_or(replay.last.index),
            second: None,
            forked_at: replay.last,
            has_diverged: false,
            unmatched: own.entries.clone(),
            own,
            inherited,
            undos,
            is_outdated: false,
            mistake: Mistake::default(),
            spared: 0,
            seals: Seals::default(),
            conflicts: Conflicts::default(),
            obstacle: None,
            gaps: Vec::new(),
            gap_end: (replay.last.index, false),
            unhidden: BTreeSet::new(),
            rules_before: None,
            at_deletion: None,
            deleted_at: None,
            last_begin: 0,
        };
        if start.is_none() {
            rebuild.fork(&replay.state);
            if replay.state.board(id).is_none() {
                return Err(source.failure(format!(
                    "there was no board {id} at {}",
                    format_moment(replay.last)
                )));
            }
        }
        Ok((rebuild, replay))
    }

    fn fork(&mut self, first: &Leaderboard) {
        self.second = Some(Rerun::fork(first, &self.id, !matches!(self.goal, Goal::At { .. })));
        (self.seals, self.conflicts) = Default::default();
        first.board(&self.id).into_iter().for_each(|it| self.seals.note(it));
    }

    /// The board of the second run, under the bans and hidden players of the first.
    ///
    /// # Errors
    /// If the goal cannot be reached, not even by force.
    pub(super) fn settle(&self, first: &Replay, now: EntryId) -> Result<Settled<'_>, Failure> {
        let id = &self.id;
        if let Some(last) = self.own.last().filter(|it| *it > first.last.index) {
            return Err(failure(format!(
                "there is no entry {last}: the log ends at {}",
                first.last.index
            )));
        }
        if !self.unmatched.is_empty() {
            let entries =
                list_some(self.unmatched.iter().map(u64::to_string), self.unmatched.len());
            return Err(failure(format!(
                "these entries are neither changes of {id} nor bans or hidings, or only repeat an earlier request: {entries}\n\
                 Take the indexes from `leaderboard backup history`. An erasure or a new id cannot be undone."
            )));
        }
        if let Some(entry) = self.obstacle {
            return Err(failure(format!(
                "{id} was deleted or restored later, at {}. To go on as if that had not happened, add {} to --undo. \
                 If it was an undo by release 0.1.2, also add the indexes that it has undone, or those mistakes come back",
                format_moment(entry),
                entry.index
            )));
        }
        let second = self.second.as_ref();
        if let Some((player, lift)) =
            second.and_then(|it| self.mistake.unlifted(&first.state, it.state()))
        {
            return Err(failure(format!(
                "the ban or hiding of {0} still holds, on all boards: lift it first with `leaderboard players {lift} {0}`",
                quote(player)
            )));
        }
        let settled = second.and_then(|it| it.settle(&first.state, now));
        settled.ok_or_else(|| failure(format!("without these entries, there is no board {id}")))
    }

    /// Compares the restored board with the one that the first run has, or had until its deletion.
    pub(super) fn compare(
        &self,
        restored: &Settled<'_>,
        cluster: &Leaderboard,
        live: &Settled<'_>,
        to: &mut Conflicts,
    ) {
        let shown = restored.shown_rows(cluster, live.board()).into_iter();
        to.add_all(
            shown.filter(|it| !it.player.as_deref().is_some_and(|it| self.mistake.pardons(it))),
            None,
        );
        match self.goal {
            Goal::Last => {}
            Goal::At { .. } => check_unhidden(live.board(), restored.board(), &self.unhidden, to),
            Goal::Undo(_) => {
                check_losses(live.board(), restored.board(), &self.mistake, to);
                check_rules(live.board(), restored.board(), &self.mistake, to);
            }
        }
    }

    /// The record for the log, if the board is what the state machine makes of it without some entries.
    pub(super) fn record(&self) -> Option<Vec<u8>> {
        let deletion = self.deleted_at.map(|it| it.index);
        match self.goal {
            _ if !self.gaps.is_empty() => None,
            Goal::Last => deletion.map(|it| UndoRecord::encode(it - 1, [it..=it].into_iter())),
            Goal::At { .. } => None,
            Goal::Undo(_) => Some(UndoRecord::encode(self.start, self.own.items())),
        }
    }

    /// What the restored board is, as in "is restored …".
    pub(super) fn describe(&self) -> String {
        let Mistake { scores, entries, .. } = self.mistake;
        match (&self.goal, self.deleted_at) {
            (Goal::Undo(_), _) if scores > 0 => format!("without {}", pluralize(scores, "score")),
            (Goal::Undo(_), _) => format!("without {}", pluralize(entries, "change")),
            (_, Some(deletion)) => format!("as of its deletion at {}", format_moment(deletion)),
            (_, None) => format!("as of {}", format_moment(self.forked_at)),
        }
    }

    /// What an operator may not expect.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let spared = (self.spared > 0).then(|| {
            format!(
                "a range takes only scores: to undo any of the {} in it, add its index",
                pluralize(self.spared, "other change")
            )
        });
        let redone = self.undos.keys().filter(|it| self.own.has(**it, false));
        let redone = redone.map(|it| {
            format!(
                "entry {it} is an undo: what it has undone comes back, unless that is listed too"
            )
        });
        spared.into_iter().chain(redone)
    }

    /// Whether the operator has named this entry. If so, it becomes part of the mistake.
    fn is_mistake(
        &mut self,
        first: &Leaderboard,
        index: u64,
        logged: &Logged<'_>,
        response: &Response,
    ) -> bool {
        let (action, outcomes) = (&logged.command.action, response.outcomes.as_slice());
        let (is_own, has_counted) = (self.is_own(action), outcomes.iter().any(Result::is_ok));
        if let Goal::At { mistake, .. } = self.goal {
            // Going back in time never shows a hidden score.
            let is_named =
                mistake == Some(index) && is_own && !matches!(action, Action::HideScores { .. });
            if is_named {
                self.name_changed_rules(first);
            }
            return is_named;
        }
        let is_listed = self.own.entries.contains(&index) && (is_own || is_sanction(action));
        let scores = outcomes.iter().flatten().count().min(action.scores().len()) as u64;
        let provenance = logged.command.provenance;
        let import =
            is_own.then(|| self.mistake.continue_import(provenance, scores, is_listed)).flatten();
        let is_in_range = is_own && self.own.has_in_range(index);
        if !(is_listed || import.is_some() || is_in_range && is_submission(action)) {
            let is_step =
                matches!(action, Action::Restore { .. }) && response.outcome() == Ok(Applied::Done);
            self.spared += u64::from(is_in_range && has_counted && !is_step);
            return false;
        }
        self.unmatched.remove(&index);
        let surprise = match &import {
            Some(import) => import.clone().err(),
            None if is_listed && !is_in_range => unexpected_scores(first, action, index, scores),
            None => None,
        };
        if let Some(surprise) = surprise {
            self.conflicts.add(Kind::Extent, || format!("entry {index} {surprise}"));
        }
        if import.is_some() {
            self.own.entries.insert(index);
        }
        if has_counted {
            self.mistake.add(action, scores);
        }
        self.name_changed_rules(first);
        true
    }

    fn name_changed_rules(&mut self, first: &Leaderboard) {
        if let Some((before, after)) = self.rules_before.take().zip(first.board(&self.id)) {
            self.mistake.add_rules(&before, &rules_of(after));
        }
    }

    fn is_own(&self, action: &Action<'_>) -> bool {
        action.board() == Some(self.id.as_str())
    }

    /// Keeps track of what has counted, whether or not the second run gets it.
    fn observe(
        &mut self,
        first: &Leaderboard,
        entry: EntryId,
        action: &Action<'_>,
        response: &Response,
    ) {
        let is_own = self.is_own(action);
        let has_seals =
            first.new_seals(action, LogIndex(entry.index)).any(|it| *it.board.id() == self.id);
        if has_seals || is_own && matches!(action, Action::Restore { .. }) {
            first.board(&self.id).into_iter().for_each(|it| self.seals.note(it));
        }
        if let Some(record) = undo_record(action, response).filter(|_| is_own) {
            let known = self.undos.insert(entry.index, (record.start(), record.items().collect()));
            self.is_outdated |= known.is_none() && matches!(self.goal, Goal::Undo(_));
        }
        match (action, response.outcome()) {
            (_, Err(_)) => {}
            (Action::Restore { step: RestoreStep::Begin { .. }, .. }, _) if is_own => {
                self.last_begin = entry.index
            }
            (Action::DeleteBoard { .. }, _) if is_own => {
                (self.conflicts, self.seals) =
                    self.at_deletion.take().expect("it is set before a deletion");
            }
            (Action::UnhideScores { player, .. }, _) if is_own => {
                self.unhidden.insert((*player).to_owned());
            }
            (Action::UnhidePlayer { player }, _) => {
                self.unhidden.insert((*player).to_owned());
            }
            (Action::RenamePlayer { player, to }, _) => {
                self.mistake.rename(player, to);
                if self.unhidden.remove(*player) {
                    self.unhidden.insert((*to).to_owned());
                }
            }
            _ => {}
        }
    }

    /// The conflicts and seals if this entry deletes the board, after which nothing can be compared with it.
    fn compare_before_deletion(
        &self,
        first: &Leaderboard,
        entry: EntryId,
    ) -> Option<(Conflicts, Seals)> {
        let (mut conflicts, mut seals) = (self.conflicts.clone(), self.seals.clone());
        let live = first.board_at(&self.id, entry)?;
        seals.note(live.board());
        // The board has come back since, and is compared at the end.
        if !self.inherited.has(entry.index, false)
            && let Some(mut restored) = self.second.as_ref().and_then(|it| it.settle(first, entry))
        {
            restored.advance(first, entry);
            self.compare(&restored, first, &live, &mut conflicts);
        }
        Some((conflicts, seals))
    }
}

impl Observer for Rebuild {
    fn before(&mut self, first: &Leaderboard, entry: EntryId, logged: &Logged<'_>) {
        if entry.index <= self.start {
            return;
        }
        if self.second.is_none() {
            self.fork(first);
        }
        if std::mem::take(&mut self.gap_end.1) {
            let found = self.second.as_mut().map(|it| it.resynchronize(first, entry));
            self.conflicts.add_all(found.unwrap_or_default(), None);
            first.board(&self.id).into_iter().for_each(|it| self.seals.note(it));
        }
        let action = &logged.command.action;
        self.rules_before = None;
        if self.is_own(action) && !is_submission(action) {
            self.rules_before = first.board(&self.id).map(rules_of);
            if matches!(action, Action::DeleteBoard { .. }) {
                self.at_deletion = self.compare_before_deletion(first, entry);
            }
        }
    }

    fn applied(
        &mut self,
        first: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) -> Result<(), Failure> {
        if entry.index <= self.start {
            return Ok(());
        }
        let (index, action) = (entry.index, &logged.command.action);
        let (is_own, has_scores) = (self.is_own(action), is_submission(action));
        let is_left_out = if response.replayed {
            if self.own.has(response.position.index.0, is_own && has_scores) {
                self.unmatched.remove(&index);
            }
            true
        } else {
            self.observe(first, entry, action, response);
            self.is_mistake(first, index, logged, response)
                || (is_own || is_sanction(action)) && self.inherited.has(index, has_scores)
        };
        let has_effect = response.outcomes.as_slice().iter().any(Result::is_ok)
            || matches!(action, Action::RemovePlayer { .. });
        self.has_diverged |= is_left_out && has_effect && !response.replayed;
        let replaces_board = is_own
            && matches!(response.outcome(), Ok(Applied::BoardCreated | Applied::BoardDeleted));
        match (&self.goal, action) {
            _ if is_left_out || !replaces_board => {}
            (Goal::Last, Action::DeleteBoard { .. }) => self.deleted_at = Some(entry),
            // The last board of that name is wanted, as if the source had reached this far.
            (Goal::Last, _) => {
                self.fork(first);
                (self.forked_at, self.deleted_at) = (entry, None);
                return Ok(());
            }
            (Goal::Undo(_), _) if !self.has_diverged => {
                self.fork(first);
                return Ok(());
            }
            (Goal::Undo(_), Action::DeleteBoard { .. } | Action::Restore { .. })
                if !self.undos.contains_key(&index) =>
            {
                self.obstacle.get_or_insert(entry);
            }
            _ => {}
        }
        let second = self.second.as_mut().expect("it has begun before this entry");
        if is_left_out {
            second.skip(first, entry);
        } else {
            self.conflicts.add_all(second.follow(first, entry, logged, response), Some(index));
        }
        Ok(())
    }

    fn gap(&mut self, from: EntryId, to: EntryId) -> Result<(), Failure> {
        if self.gap_end.0 < to.index && self.start < to.index {
            self.gaps.push(format_gap(from, to));
            self.gap_end = (to.index, true);
        }
        Ok(())
    }

    fn undecided(&mut self, entry: EntryId, logged: &Logged<'_>) {
        self.second.iter_mut().for_each(|it| it.follow_undecided(entry, logged));
    }
}

const fn is_submission(action: &Action<'_>) -> bool {
    matches!(action, Action::Vote { .. } | Action::Submit { .. })
}

/// These concern all boards, and can be undone for each.
const fn is_sanction(action: &Action<'_>) -> bool {
    matches!(action, Action::Ban { .. } | Action::HidePlayer { .. })
}

/// What an entry, which is no part of an import, has that its line in the history does not show.
fn unexpected_scores(
    first: &Leaderboard,
    action: &Action<'_>,
    index: u64,
    scores: u64,
) -> Option<String> {
    match scores {
        0 => None,
        1 => {
            let seal = first.new_seals(action, LogIndex(index)).next();
            seal.map(|_| {
                "is a player's score, which goes, while its automatic seal stays".to_owned()
            })
        }
        _ => Some(format!("has {scores} scores, and all of them go")),
    }
}

fn explain_early_start(mut failure: Failure, undo: Option<&u64>) -> Failure {
    if let Some(undo) = undo {
        failure.message += &format!(
            "\nThe undo at entry {undo} reaches back that far. Add {undo} to --undo to let its mistake come back, or use --before."
        );
    }
    failure
}
