//! Whether a restore may bring back a person whom the cluster has erased.
//!
//! The state keeps no id of an erased person, so only the log tells whom a restore must leave out.
//! The state has only a *mark*: the last entry that may have erased somebody. If that entry lies in
//! a part of the log that the *source* (the archive or backup) lacks, that is a conflict.
//!
//! Release 0.1.7 kept no mark. So the upgrade from it counts as an erasure, and a state from before
//! the upgrade has `None` as its mark: it cannot tell.

use leaderboard_app_state::erasure_mark::ErasureMark;
use leaderboard_app_state::leaderboard::Leaderboard;

use super::conflicts::{Conflicts, Kind};

/// Returns a conflict if the source may lack an erasure.
///
/// `source` is the last state that the source leads to. `first_gap_after` is the last index before
/// the first gap in its log, if it has a gap. `is_own` tells whether the source is of `cluster`.
pub(super) fn check(
    source: &Leaderboard,
    first_gap_after: Option<u64>,
    cluster: &Leaderboard,
    is_own: bool,
) -> Conflicts {
    if let Some(known_through) = first_gap_after {
        // The cluster's own source may also have a gap after its last state, up to the present.
        let state_after_gaps = if is_own { cluster } else { source };
        match state_after_gaps.erasure_mark() {
            Some(mark) if mark.index.0 <= known_through => {}
            later_or_unknown => return conflict(later_or_unknown),
        }
    }
    if is_own {
        return Conflicts::default();
    }

    // The source is not known to be of this cluster. It is safe if the cluster has never erased
    // anybody, which the default mark means, or if the source has the cluster's last erasure.
    match cluster.erasure_mark() {
        Some(mark) if mark == ErasureMark::default() || Some(mark) == source.erasure_mark() => {
            Conflicts::default()
        }
        other_or_unknown => conflict(other_or_unknown),
    }
}

fn conflict(missed: Option<ErasureMark>) -> Conflicts {
    let mut conflicts = Conflicts::default();
    conflicts.add(Kind::Erased, || describe(missed));
    conflicts
}

fn describe(missed: Option<ErasureMark>) -> String {
    match missed {
        Some(ErasureMark { index, .. }) => format!(
            "the source lacks a part of the log, and entry {} is an erasure, or an upgrade that may hide one",
            index.0
        ),
        None => "the source lacks a part of the log, and a cluster tells of erasures only once all its nodes are upgraded".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use leaderboard_app_state::log::command::{Action, Command};
    use leaderboard_app_state::version::Version;
    use raft_grpc::{AppliedEntry, LogIndex, LogPosition, Term, Timestamp};

    use super::*;

    fn with_erasure_at(index: u64) -> Leaderboard {
        let mut state = Leaderboard::default().in_newest_version();
        let erase = Command::from(Action::RemovePlayer { board: None, player: "a" });
        let position = LogPosition::new(Term(1), LogIndex(index));
        state.apply_entry(&AppliedEntry::new(
            position,
            Timestamp(1),
            erase.encode(Version::NEWEST),
        ));
        state
    }

    #[test]
    fn source_conflicts_only_if_it_may_lack_erasure() {
        let (old, never) = (&Leaderboard::default(), &Leaderboard::default().in_newest_version());
        let (at_5, at_9) = (&with_erasure_at(5), &with_erasure_at(9));
        for (case, (source, gap_after, cluster, is_own, conflicts)) in [
            (at_9, None, at_9, true, false),
            (old, None, old, true, false),
            (at_5, Some(5), at_5, true, false),
            (at_5, Some(8), at_9, true, true),
            (old, Some(8), old, true, true),
            (at_5, None, at_5, false, false),
            (at_5, None, never, false, false),
            (old, None, never, false, false),
            (at_5, None, at_9, false, true),
            (never, None, at_5, false, true),
            (old, None, old, false, true),
            (at_9, Some(8), never, false, true),
        ]
        .into_iter()
        .enumerate()
        {
            let found = check(source, gap_after, cluster, is_own);
            assert_eq!(!found.is_empty(), conflicts, "case {case}");
        }
    }
}
