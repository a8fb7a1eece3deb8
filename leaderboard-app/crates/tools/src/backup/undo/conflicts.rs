//! The *conflicts* of a restore, in words for the operator. A conflict is an effect that nobody has
//! asked for, and it stops the restore unless the operator accepts it. Each *kind* of conflict has
//! its *cases* (players, seasons or rules), and advice on how to go on.
//!
//! The *mistake* is the log entries that an undo leaves out. A *seal* makes a season's ranks final.
//!
//! | a restore would | for example |
//! |---|---|
//! | change or reopen a seal | the wrong import is ranked in a sealed season |
//! | seal a season that nobody could review | its waiting time ran out while the board was deleted |
//! | rank a hidden or banned player | the hidden row came from the mistake, and the player has scored since |
//! | bring an erased player back | the source is a file or has a gap, and the cluster has erased anybody since |
//! | change a rule that the mistake did not | the game has created the deleted board again, with other rules |
//! | cost a score that is no part of the mistake | the restored bounds refuse it |
//! | repeat a decision on another basis | support has corrected a score that had the mistake in it |
//!
//! - A seal is no conflict if all its ranks and scores stay the same.
//! - A copy under another name in the same cluster takes nothing from its original. So only a
//!   hidden, banned or erased player whom it would reveal is a conflict.
//! - An undo may report the conflicts that a forced undo has already accepted. That happens if its
//!   mistake is the older one, because it then replays the log without both mistakes.
//! - On a full board with a `capacity`, an undo usually needs `--force`, because each player who
//!   returns pushes the last one out.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use leaderboard_app_state::leaderboard::restore::conflict::{Conflict, Harm};
use leaderboard_app_state::text::{list_some, quote_if_needed as quote};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A conflict that the state machine's own code for restores finds.
    Harm(Harm),
    /// A player who is no part of the mistake loses a score.
    Loss,
    SeasonLost,
    RuleChanged,
    /// A board of the past has a score that a moderator has corrected before showing it again.
    Uncorrected,
    /// The entries that go are not quite those that the operator has seen in the history.
    Extent,
    /// The source lacks a part of the log that may have an erasure.
    Erased,
}

impl Kind {
    /// What would happen, and what can be done about it.
    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Harm(Harm::SealChanged) => (
                "these seals would change or go",
                "If prizes were paid by them, correct only the scores of all time, with `players set`; --force accepts it.",
            ),
            Self::Harm(Harm::SealUnreviewed) => (
                "these seasons would be sealed at once, with ranks that nobody could review",
                "--dry-run shows their top. Keep those out who must not win with `players ban`, and then add --force.",
            ),
            Self::Harm(Harm::Shown) => (
                "these hidden or banned players would be ranked",
                "Ban them, or hide them on all boards with `players hide`, after `players name` if the cluster does not know them; --force ranks them.",
            ),
            Self::Harm(Harm::Refused) => (
                "the restored board refuses these later scores or changes",
                "--force leaves them out.",
            ),
            Self::Harm(Harm::SeasonClosed) => (
                "later scores were for these seasons, which are not open on the restored board",
                "--force counts them in the rankings that are open.",
            ),
            Self::Harm(Harm::Corrected) => (
                "these corrections were made for other scores than the restored board has",
                "Add their entries to --undo to drop them; --force makes them anyway.",
            ),
            Self::Harm(Harm::Conditional) => (
                "these changes were made on condition that the board is as it was with the mistake",
                "Add their entries to --undo to drop them; --force makes them anyway.",
            ),
            Self::Harm(Harm::Displaced) => (
                "the restored board has players whose ids were later given to others",
                "--force removes the earlier owners.",
            ),
            Self::Harm(Harm::Reinterpreted) => (
                "scores would get another unit, because the board's decimals have changed",
                "Look at a copy first, with --as; --force keeps their stored numbers, whatever these then mean.",
            ),
            Self::Loss => (
                "these players would lose scores, although the mistake does not name them",
                "--force accepts that; or look at a copy first, with --as.",
            ),
            Self::SeasonLost => (
                "these ended seasons would go, with their scores",
                "Save them with `export --season`, and add --force.",
            ),
            Self::RuleChanged => (
                "the restored board has other rules",
                "--force takes them. Then `boards set` can change all but operator, order, ranking and decimals; to keep those, restore with --as.",
            ),
            Self::Uncorrected => (
                "these players were unhidden later with a lesser score, and would be ranked with the earlier one",
                "Hide them first with `players hide`, and correct them after the restore; --force ranks them.",
            ),
            Self::Extent => (
                "the undo takes more or less than the history shows for its entries",
                "For a whole import, give --undo its index in `backup history`. For all scores of a batch, have its index in --undo-file once for each, as `history --scores` has; --force goes on as it is.",
            ),
            Self::Erased => (
                "erased players may come back",
                "Restore from this cluster's archive or a newer backup of it. Or add --with-erased, and repeat the erasures that the source lacks.",
            ),
        }
    }
}

/// The argument of `Conflicts::add_all` for conflicts that no single log entry has caused.
pub(super) const NO_SINGLE_ENTRY: Option<u64> = None;

/// For each kind, its cases: at most one for each row, season, rule or later score.
#[derive(Clone, Debug, Default)]
pub(super) struct Conflicts(BTreeMap<Kind, Vec<String>>);

impl Conflicts {
    pub(super) fn add(&mut self, kind: Kind, case: impl FnOnce() -> String) {
        self.0.entry(kind).or_default().push(case());
    }

    /// Adds the conflicts that the state machine has found. `entry` is the index of the log entry
    /// that has caused them, if a single one has.
    pub(super) fn add_all(
        &mut self,
        found: impl IntoIterator<Item = Conflict>,
        entry: Option<u64>,
    ) {
        for Conflict { harm, player, season, .. } in found {
            self.add(Kind::Harm(harm), || {
                match (place(player.as_deref(), season.as_deref()), entry) {
                    (place, None) => place,
                    (place, Some(entry)) if place.is_empty() => format!("entry {entry}"),
                    (place, Some(entry)) => format!("{place} (entry {entry})"),
                }
            });
        }
    }

    /// Takes out the conflicts of the kinds for which `is_taken` holds.
    pub(super) fn split_off(&mut self, is_taken: impl Fn(Kind) -> bool) -> Self {
        let all = std::mem::take(&mut self.0);
        let (taken, kept) = all.into_iter().partition(|(kind, _)| is_taken(*kind));
        self.0 = kept;
        Self(taken)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes out the cases that are not among the `known` ones.
    pub(super) fn split_off_new(&mut self, known: &Self) -> Self {
        let mut new = Self::default();
        for (kind, cases) in std::mem::take(&mut self.0) {
            let known = BTreeSet::from_iter(known.0.get(&kind).into_iter().flatten());
            for case in cases {
                let to = if known.contains(&case) { &mut *self } else { &mut new };
                to.add(kind, || case);
            }
        }
        new
    }

    /// Replaces the cases of each kind that `later` has. The other kinds stay.
    pub(super) fn update(&mut self, later: Self) {
        self.0.extend(later.0);
    }

    pub(super) fn kinds(&self) -> impl Iterator<Item = Kind> {
        self.0.keys().copied()
    }

    /// A line for each kind with its first few cases, without the advice.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(kind, cases)| {
            let (problem, _) = kind.words();
            format!("{problem}: {}", list_some(cases.iter().cloned(), cases.len()))
        })
    }

    /// A line for each kind with all its cases.
    pub(super) fn full_lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(kind, cases)| {
            let (problem, _) = kind.words();
            format!("{problem}: {}", cases.join(", "))
        })
    }
}

impl fmt::Display for Conflicts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, line) in self.0.keys().zip(self.lines()) {
            let (_, advice) = kind.words();
            writeln!(f, "conflict: {line}\n  {advice}")?;
        }
        Ok(())
    }
}

/// A player, a season, or a player's row in a season.
pub(super) fn place(player: Option<&str>, season: Option<&str>) -> String {
    Vec::from_iter(player.into_iter().chain(season).map(quote)).join(" in ")
}
