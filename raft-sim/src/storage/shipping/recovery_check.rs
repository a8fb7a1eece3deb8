//! Recovery check: compares the data that a start recovered with the data that it had to recover.

use raft_core::{LogBase, LogIndex, LogPosition, Restored, Snapshot};
use raft_wal::{OpenError, RecoveryReport};

use super::{InDoubt, WalStore};
use crate::storage::durable::Durable;

impl WalStore {
    /// A start may fail because of a disk error, and may refuse because data that it needs is
    /// damaged. A power cut is no reason to refuse.
    pub(super) fn check_open_error(&self, error: &OpenError) {
        assert!(self.suspect || !error.is_safety_refusal(), "refused without damage: {error}");
    }

    /// A start must find everything that was acknowledged, and nothing else, except that it may
    /// find the operation that was under way when the last boot ended. After harmful damage the
    /// node must know what it lost.
    pub(super) fn check_recovery(
        &mut self,
        restored: &Restored,
        held: &[Snapshot],
        report: &RecoveryReport,
    ) {
        let possible: Vec<Durable> = self.possible_states();
        let agrees = |state: &&Durable| {
            let exact = is_fully_recovered(state, restored);
            exact || self.suspect && is_loss_recorded(state, restored)
        };
        let Some(state) = possible.iter().find(agrees) else {
            let sketches: Vec<String> = possible.iter().map(summarize).collect();
            panic!(
                "recovered {}, {report:?}; possible, with suspect={}: {sketches:#?}",
                summarize(&Durable::of(restored)),
                self.suspect
            );
        };
        if !self.suspect {
            assert!(!report.degraded && report.damage.is_none(), "nothing was damaged: {report:?}");
            let known = self.may_resurface || self.harmless.snapshot;
            assert!(known || report.snapshots_damaged == 0, "no snapshot was damaged: {report:?}");
        }
        self.check_snapshot(state, restored);
        // The start has put damaged snapshots aside, so they do not count any more.
        let certain = state.snapshots.iter().filter(|it| held.contains(it));
        let snapshots = certain.cloned().collect();
        let before =
            std::mem::replace(&mut self.durable, Durable { snapshots, ..Durable::of(restored) });
        self.made.extend(restored.snapshot.clone());
        (self.unsure, self.suspect, self.unreadable, self.tail_rotten) =
            (None, false, false, false);
        self.clear_benign_damage(before.snapshots.last());
        // The start has put these files aside for good.
        self.may_resurface &= !self.settled;
    }

    /// The states that a start may find: the acknowledged one, and those that the unfinished
    /// operation may have led to.
    fn possible_states(&self) -> Vec<Durable> {
        let mut states = vec![self.durable.clone()];
        let mut and = |change: &dyn Fn(&mut Durable)| {
            let mut state = states.last().cloned().expect("there is one");
            change(&mut state);
            states.push(state);
        };
        match &self.unsure {
            None => {}
            Some(InDoubt::BeforeSnapshot(vote, index)) => {
                and(&|state| state.prepare_install(*vote, *index));
            }
            Some(InDoubt::Compaction(base)) => and(&|state| state.compact(base.clone())),
            Some(InDoubt::Writes(batch)) => {
                let first = &batch[0];
                if let Some(snapshot) = first.snapshot() {
                    and(&|state| state.prepare_install(first.hard_state(), snapshot.index()));
                    and(&|state| state.install(snapshot));
                    // The same snapshot, and the writes after it.
                    and(&|state| state.append(first.truncate_from(), first.entries()));
                    let state = states.last_mut().expect("there are some");
                    batch[1..].iter().for_each(|write| state.write(write));
                } else {
                    and(&|state| batch.iter().for_each(|write| state.write(write)));
                }
            }
        }
        states
    }

    /// The newest snapshot is one that was taken or received, and is not older than the last
    /// acknowledged one.
    fn check_snapshot(&self, state: &Durable, restored: &Restored) {
        let newest = state.snapshots.last().map_or(LogIndex(0), Snapshot::index);
        let found = restored.snapshot.as_ref().map_or(LogIndex(0), Snapshot::index);
        assert!(self.suspect || found >= newest, "snapshot {newest} is lost, {found} is there");
        let Some(snapshot) = &restored.snapshot else { return };
        let is_it =
            |(base, length): &(LogBase, u64)| snapshot.base == *base && snapshot.length == *length;
        let known = self.made.contains(snapshot) || self.half_made.iter().any(is_it);
        assert!(known, "nobody made this snapshot: {snapshot:?}");
    }
}

/// Whether the start found the vote and the whole log, perhaps with entries that were compacted.
fn is_fully_recovered(state: &Durable, restored: &Restored) -> bool {
    let base = &restored.base;
    // A compaction stays valid as long as there is a snapshot for it.
    let behind_snapshot =
        restored.snapshot.as_ref().is_some_and(|it| it.index() >= base.position.index);
    let same_base = base.position.index < state.base.position.index
        || *base == state.base
        || behind_snapshot && state.contains(base.position);
    restored.hard_state == state.hard_state
        && restored.disk_epoch == state.disk_epoch
        && restored.lost == state.lost
        && same_base
        && last_position(restored) == state.last()
        && entries_match(state, restored)
}

/// Whether the start found the vote, and either the whole log or a record of how far it may have
/// gone. The rest of the log may be from before a truncation: the checker compares each entry.
fn is_loss_recorded(state: &Durable, restored: &Restored) -> bool {
    let lost = restored.lost;
    let all = last_position(restored) == state.last() && entries_match(state, restored);
    restored.hard_state == state.hard_state
        && lost >= state.lost
        && (all || lost >= state.last() && restored.disk_epoch > state.disk_epoch)
}

/// Whether all found entries equal those of the log at the same index.
fn entries_match(state: &Durable, restored: &Restored) -> bool {
    let behind = restored.entries.iter().filter(|it| it.index > state.base.position.index);
    behind.clone().all(|entry| {
        let above = entry.index.0 - state.base.position.index.0;
        usize::try_from(above - 1).ok().and_then(|slot| state.entries.get(slot)) == Some(entry)
    })
}

fn last_position(restored: &Restored) -> LogPosition {
    restored.entries.last().map_or(restored.base.position, raft_core::Entry::position)
}

fn summarize(state: &Durable) -> String {
    let Durable { hard_state, disk_epoch, base, entries: _, lost, snapshots } = state;
    let snapshots: Vec<String> = snapshots.iter().map(|it| it.id().to_string()).collect();
    format!(
        "{hard_state:?}, {disk_epoch:?}, {} to {}, lost {lost}, snapshots {snapshots:?}",
        base.position,
        state.last()
    )
}
