//! Makes the board that a restore uploads, by running the log twice, side by side.
//!
//! The *mistake* is the entries that the operator wants undone. The *first run* is a [`Replay`] of
//! all entries, so it has the cluster's state and the *live* board. The *second run* is a
//! [`Rerun`]: a copy of that board from before the mistake, which gets the later entries without
//! the mistake. [`Rebuild`] watches the first run, and feeds the second.
//!
//! An earlier undo must stay in force, so the second run leaves out its mistake too. Such an undo
//! is known only from its last log entry, which comes after the entries that it has left out. So a
//! *pass* over the log that meets an unknown undo is *outdated*. The caller then begins another
//! pass, which knows that undo and may start earlier.
//!
//! | module | job |
//! |---|---|
//! | this one | where the two runs begin |
//! | [`observer`] | what happens at each entry |
//! | [`left_out`] | which entries are mistakes |
//! | [`interim`] | the conflicts that the end of the log would no longer show |
//! | [`outcome`] | the restored board, its conflicts, and its description |

mod interim;
mod left_out;
mod observer;
mod outcome;

use std::collections::{BTreeMap, BTreeSet};

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::restore::v7::rerun::Rerun;
use leaderboard_app_state::leaderboard::restore::v7::settled::Seals;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::types::BoardId;
use serde_json::{Map, Value};

use self::interim::InterimComparison;
use super::conflicts::Conflicts;
use super::mistake::Mistake;
use super::search::last_state_with;
use super::selection::Selection;
use super::shown::Shown;
use crate::backup::archive::point::{Point, format_moment};
use crate::backup::archive::replay::Replay;
use crate::backup::archive::source::Source;
use crate::exit::{FAILED, Failure};

/// The board that is wanted.
#[derive(Clone, Debug)]
pub(super) enum Goal {
    /// As it is, or was at its last deletion.
    Last,
    /// As it was at a moment of the past. `mistake` is the INDEX of `--before INDEX`, if given.
    At { point: Point, mistake: Option<u64> },
    /// As it would be without these entries.
    Undo(Selection),
}

/// The earlier undos of the board, each by the index of the entry that has finished it.
pub(super) type Undos = BTreeMap<u64, EarlierUndo>;

pub(super) struct EarlierUndo {
    /// The entry after which its second run began.
    start: u64,
    /// The entries that its operator has named.
    named: Selection,
}

/// One pass over the log.
pub(super) struct Rebuild {
    pub(super) id: BoardId,
    goal: Goal,

    // The second run.
    /// The entry after which the second run begins.
    start: u64,
    /// `None` until the first run has reached the start.
    second: Option<Rerun>,
    /// The moment of the restored board, unless the goal is an undo.
    forked_at: EntryId,
    /// Whether the second run has left out an entry with an effect. Until then, the runs are equal.
    has_diverged: bool,

    // The entries to leave out.
    /// The entries that the operator has named. If one belongs to an import, the later entries of
    /// that import are added as the pass meets them.
    named: Selection,
    /// The entries that earlier undos have left out.
    inherited: Selection,
    pub(super) undos: Undos,
    /// Whether the pass has met an undo that it did not know at its start. If so, it has left out
    /// too little.
    pub(super) is_outdated: bool,
    /// The players and rules that the named entries have changed.
    pub(super) mistake: Mistake,
    /// What this undo or an earlier one leaves out, apart from submitted scores. It tells which
    /// bans and hidings are undone, and so which hidden rows may be ranked again.
    undone: Mistake,
    /// The named entries that have not turned out to be changes of the board.
    unmatched: BTreeSet<u64>,
    /// Whether any of the named entries has had an effect.
    names_change: bool,
    /// How many changes lie in the named ranges but stay, because a range takes only scores.
    spared: u64,

    // What the comparison at the end needs.
    /// The live board's seals so far. A seal makes the ranks of a season final.
    pub(super) seals: Seals,
    /// The restored board takes over a live seal if the season has the same ranks on both boards,
    /// and the seal's index is at most this. There is no limit (`u64::MAX`) before the upload. For
    /// a season that is sealed during the upload, the nodes make a new seal.
    pub(super) keeps_seals_through: u64,
    pub(super) conflicts: Conflicts,
    /// The rows that the first run has hidden while the second ranked them.
    shown: Shown,
    /// The players who were unhidden, or had a score unhidden, since the second run began.
    unhidden: BTreeSet<String>,
    /// The players whom a board of the past has lost, because they were removed later.
    removed: Vec<String>,

    /// The first entry after the mistake that has deleted or restored the board, and is not undone.
    /// It makes the undo fail, because the board with the mistake is gone.
    obstacle: Option<EntryId>,
    /// For `Goal::Last`, the entry that has deleted the wanted board.
    deleted_at: Option<EntryId>,
    /// The index of the entry that has begun the latest restore of the board, or 0 if this pass has
    /// met none.
    pub(super) last_begin: u64,

    // The gaps: the parts of the log that the backup lacks.
    /// A description of each gap, for the operator.
    pub(super) gaps: Vec<String>,
    /// The last entry before the first gap.
    pub(super) gap_after: Option<u64>,
    /// The index at which the latest gap ends, or at which the pass began.
    last_gap_end: u64,
    /// Whether the second run has yet to learn the bans and hidings of the last gap.
    is_behind_gap: bool,

    // What `Observer::before` leaves for `Observer::applied`.
    /// The live board's rules before the current entry, if that entry may change them.
    rules_before: Option<Map<String, Value>>,
    interim: Option<InterimComparison>,
}

pub(super) fn failure(message: String) -> Failure {
    Failure { exit_code: FAILED, message }
}

impl Rebuild {
    /// Begins a pass, and returns it with its first run. `undos` are those that earlier passes have
    /// found. The pass starts early enough to leave out their mistakes too.
    pub(super) fn begin(
        source: &Source,
        id: &BoardId,
        goal: &Goal,
        undos: Undos,
    ) -> Result<(Self, Replay), Failure> {
        let named = match goal {
            Goal::Undo(selection) => selection.clone(),
            Goal::Last | Goal::At { .. } => Selection::default(),
        };
        let PassScope { inherited, start, extended_by } = PassScope::of(&named, &undos);
        // There is a `start` only if the goal is an undo.
        let replay = match (goal, start) {
            // The source may end before the start. The cluster's log then has the rest.
            (_, Some(start)) => Replay::at(source, start.min(source.last_index()?))
                .map_err(|failure| explain_early_start(failure, extended_by))?,
            (Goal::At { point, .. }, None) => Replay::at(source, source.resolve(Some(*point))?)?,
            (_, None) => last_state_with(source, id)?,
        };
        let mut rebuild = Self {
            id: id.clone(),
            goal: goal.clone(),
            start: start.unwrap_or(replay.last.index),
            second: None,
            forked_at: replay.last,
            has_diverged: false,
            unmatched: named.entries.clone(),
            named,
            inherited,
            undos,
            is_outdated: false,
            mistake: Mistake::default(),
            undone: Mistake::default(),
            names_change: false,
            spared: 0,
            seals: Seals::default(),
            conflicts: Conflicts::default(),
            obstacle: None,
            gaps: Vec::new(),
            gap_after: None,
            last_gap_end: replay.last.index,
            is_behind_gap: false,
            unhidden: BTreeSet::new(),
            removed: Vec::new(),
            rules_before: None,
            interim: None,
            shown: Shown::default(),
            deleted_at: None,
            last_begin: 0,
            keeps_seals_through: u64::MAX,
        };
        // With nothing to undo, the first run is at the wanted board already.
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

    /// Begins the second run from the live board, and forgets what was found about any earlier
    /// board of that name.
    fn fork(&mut self, first: &Leaderboard) {
        // A board of the past gets no later scores.
        let takes_later_scores = !matches!(self.goal, Goal::At { .. });
        self.second = Some(Rerun::fork(first, &self.id, takes_later_scores));
        self.seals = Seals::default();
        self.conflicts = Conflicts::default();
        self.shown = Shown::default();
        if let Some(live) = first.board(&self.id) {
            self.seals.note(live);
        }
    }

    fn is_for_board(&self, action: &Action<'_>) -> bool {
        action.board() == Some(self.id.as_str())
    }
}

/// How far a pass goes back, and what else it leaves out, so that earlier undos stay in force.
struct PassScope {
    inherited: Selection,
    /// The entry before the first one that is left out. `None` if the operator has named none.
    start: Option<u64>,
    /// The index of the earlier undo that has moved the start back that far, if any has.
    extended_by: Option<u64>,
}

impl PassScope {
    fn of(named: &Selection, undos: &Undos) -> Self {
        let mut inherited = Selection::default();
        let mut start = named.first().map(|first| first - 1);
        let mut extended_by = None;
        // The latest undo comes first, because it may have undone an earlier undo.
        for (&index, undo) in undos.iter().rev() {
            // An undo before the start is already part of the board from which the runs begin.
            let is_before_start = start.is_some_and(|start| index <= start);
            let is_undone = named.entries.contains(&index) || inherited.entries.contains(&index);
            if is_before_start || is_undone {
                continue;
            }
            inherited.extend(undo.named.items());
            // The second run must begin before the mistake of this undo too.
            if start.is_some_and(|start| undo.start < start) {
                start = Some(undo.start);
                extended_by = Some(index);
            }
        }
        Self { inherited, start, extended_by }
    }
}

const fn is_submission(action: &Action<'_>) -> bool {
    matches!(action, Action::Vote { .. } | Action::Submit { .. })
}

/// Explains a failure to go back to the start, if an earlier `undo` has moved the start there.
fn explain_early_start(mut failure: Failure, undo: Option<u64>) -> Failure {
    if let Some(undo) = undo {
        failure.message += &format!(
            "\nThe undo at entry {undo} reaches back that far. Add {undo} to --undo to let its mistake come back, or use --before."
        );
    }
    failure
}
