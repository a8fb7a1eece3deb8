//! The oracle of the desk. It states the promise of conditions in both directions:
//!
//! *A conditional change is refused if staff has changed that player since the moderator looked. The
//! player's own submissions refuse only the correction of a row that no longer has the score shown.*
//!
//! Tags are opaque to it. It compares the index of a read with the entries at which the desk's writes
//! have counted. It takes those from the log, because one write without an answer would otherwise
//! excuse every later refusal.

use std::collections::BTreeSet;

use crate::clients::History;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A ban, a hiding or a name is set or removed, with the player's tag. It names no board.
    OfPlayer,
    /// With the player's tag.
    Subtraction,
    /// With the tag of the row too.
    SubtractionFromRow,
    /// Of any rows of the board.
    Overwrite,
    Submission,
    /// A name in a list.
    NameFromGame,
}

impl Kind {
    const fn has_player_tag(self) -> bool {
        matches!(self, Self::OfPlayer | Self::Subtraction | Self::SubtractionFromRow)
    }

    /// Whether such a write refuses a decision whose moderator has not seen it.
    fn refuses(self, decision: Self) -> bool {
        match self {
            Self::OfPlayer | Self::Subtraction | Self::SubtractionFromRow => true,
            Self::Overwrite => decision != Self::OfPlayer,
            Self::Submission => decision == Self::SubtractionFromRow,
            Self::NameFromGame => false,
        }
    }
}

/// The answer to a decision, with its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Applied(u64),
    ConditionFailed(u64),
}

#[derive(Clone, Debug)]
pub(in crate::clients) struct Write {
    pub(super) kind: Kind,
    pub(super) key: String,
    /// The index of the state that its author has read.
    pub(super) read_at: u64,
    pub(super) verdict: Option<Verdict>,
    /// Whether a copy has got `nodes_differ`.
    pub(super) has_met_old_version: bool,
}

/// The indexes of the entries, besides the desk's writes, after which an earlier tag fails.
#[derive(Default)]
pub(crate) struct TagResets {
    /// A tag from an earlier version of commands never holds.
    pub(crate) new_versions: BTreeSet<u64>,
    /// These may begin a day a second time, which concerns only a change that names a board.
    pub(crate) new_calendars: BTreeSet<u64>,
}

impl TagResets {
    fn refuse(&self, decision: &Write, decided_at: u64) -> bool {
        let is_unseen = |at| (decision.read_at + 1..decided_at).contains(at);
        self.new_versions.iter().any(is_unseen)
            || decision.kind != Kind::OfPlayer && self.new_calendars.iter().any(is_unseen)
    }
}

/// The writes that have counted, each with the index of its entry.
struct Counted<'a>(Vec<(u64, &'a Write)>);

impl Counted<'_> {
    /// The kinds of those between the read of a decision and its entry.
    fn unseen_by(&self, decision: &Write, decided_at: u64) -> impl Iterator<Item = Kind> {
        let between = decision.read_at + 1..decided_at;
        self.0.iter().filter(move |(at, _)| between.contains(at)).map(|(_, write)| write.kind)
    }

    fn check(&self, decision: &Write, tag_resets: &TagResets) -> Result<(), String> {
        let applied_at = self.0.iter().find(|(_, it)| it.key == decision.key).map(|(at, _)| *at);
        let cause = |at| self.unseen_by(decision, at).find(|kind| kind.refuses(decision.kind));

        if let Some(at) = applied_at
            && let Some(unseen) = cause(at)
        {
            return Err(format!("counts at {at}, over an unseen write of the kind {unseen:?}"));
        }
        let has_tags =
            |(at, it): &(u64, &Write)| it.kind.has_player_tag() && *at <= decision.read_at;
        if decision.has_met_old_version && self.0.iter().any(has_tags) {
            return Err("gets `nodes_differ`, although the cluster has checked a tag".to_owned());
        }
        match decision.verdict {
            None => Ok(()),
            Some(Verdict::Applied(at)) if applied_at == Some(at) => Ok(()),
            Some(Verdict::ConditionFailed(at)) if applied_at.is_none() => {
                let has_cause = cause(at).is_some() || tag_resets.refuse(decision, at);
                has_cause.ok_or("is refused without a cause".to_owned())
            }
            Some(_) => Err(format!("has counted at {applied_at:?} in the log")),
        }
    }
}

impl History {
    /// Checks all decisions so far. `counted_at` gives the entry at which a key has had an effect.
    ///
    /// # Errors
    /// The first decision whose condition has held wrongly, or has failed without need.
    pub(crate) fn check_desk(
        &self,
        counted_at: impl Fn(&str) -> Option<u64>,
        tag_resets: &TagResets,
    ) -> Result<(), String> {
        let writes = self.shared.borrow().desk.clone();
        let counted = writes.iter().filter_map(|write| Some((counted_at(&write.key)?, write)));
        let counted = Counted(counted.collect());

        for decision in writes.iter().filter(|write| write.kind.has_player_tag()) {
            counted
                .check(decision, tag_resets)
                .map_err(|why| format!("desk: {decision:?} {why}"))?;
            self.count_rare_decisions(&counted, decision);
        }
        Ok(())
    }

    fn count_rare_decisions(&self, counted: &Counted<'_>, decision: &Write) {
        let (held_beside, refused_by) = match decision.verdict {
            None => return,
            Some(Verdict::Applied(at)) => (Vec::from_iter(counted.unseen_by(decision, at)), vec![]),
            Some(Verdict::ConditionFailed(at)) => {
                let causes = counted.unseen_by(decision, at).filter(|it| it.refuses(decision.kind));
                (vec![], Vec::from_iter(causes))
            }
        };
        for (case, is_met) in [
            ("a decision holds beside a submission", held_beside.contains(&Kind::Submission)),
            ("a decision holds beside an overwrite", held_beside.contains(&Kind::Overwrite)),
            ("a decision holds beside a list of names", held_beside.contains(&Kind::NameFromGame)),
            ("only a ban, hiding or name refuses a decision", refused_by == [Kind::OfPlayer]),
            ("only a subtraction refuses a decision", refused_by == [Kind::Subtraction]),
            ("only an overwrite refuses a decision", refused_by == [Kind::Overwrite]),
            ("only a submission refuses a decision", refused_by == [Kind::Submission]),
        ] {
            self.count_rare_case(case, is_met);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a decision that is read at 1 and answered at 5, beside another write.
    fn passes(kind: Kind, is_applied: bool, other: (Kind, u64), new_calendars: &[u64]) -> bool {
        let write = |kind, key: &str, read_at, verdict| Write {
            kind,
            key: key.to_owned(),
            read_at,
            verdict,
            has_met_old_version: false,
        };
        let verdict = if is_applied { Verdict::Applied(5) } else { Verdict::ConditionFailed(5) };
        let (other_kind, other_at) = other;
        let history = History::new("t");
        history.shared.borrow_mut().desk = vec![
            write(kind, "own", 1, Some(verdict)),
            write(other_kind, "other", other_at - 1, None),
        ];

        let counted_at =
            |key: &str| if key == "own" { is_applied.then_some(5) } else { Some(other_at) };
        let new_calendars = new_calendars.iter().copied().collect();
        history.check_desk(counted_at, &TagResets { new_calendars, ..TagResets::default() }).is_ok()
    }

    #[test]
    fn oracle_allows_one_verdict_beside_each_unseen_write() {
        for (decision, unseen, holds) in [
            (Kind::OfPlayer, Kind::OfPlayer, false),
            (Kind::OfPlayer, Kind::Subtraction, false),
            (Kind::OfPlayer, Kind::Overwrite, true),
            (Kind::OfPlayer, Kind::NameFromGame, true),
            (Kind::Subtraction, Kind::Overwrite, false),
            (Kind::Subtraction, Kind::Submission, true),
            (Kind::SubtractionFromRow, Kind::Submission, false),
        ] {
            assert!(passes(decision, holds, (unseen, 3), &[]), "{decision:?} {unseen:?}");
            assert!(!passes(decision, !holds, (unseen, 3), &[]), "{decision:?} {unseen:?}");
        }
    }

    #[test]
    fn oracle_takes_only_unseen_entry_for_cause_of_refusal() {
        let seen = (Kind::OfPlayer, 1);
        assert!(!passes(Kind::Subtraction, false, seen, &[1, 6]));
        assert!(!passes(Kind::OfPlayer, false, (Kind::OfPlayer, 6), &[]));
        assert!(!passes(Kind::OfPlayer, false, seen, &[2]));
        assert!(passes(Kind::Subtraction, false, seen, &[2]));
    }
}
