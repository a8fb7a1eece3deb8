//! Decides how one Raft group of a shared log starts: from which snapshot, with which entries, and
//! what it has lost.
//!
//! A shared log stores the vote and the position of the last entry apart from the entries, so both
//! are always known. Damage can only leave gaps among the entries, or destroy snapshots. The log is
//! *whole* if the entries reach its end without a gap, from index 0 or from an intact snapshot.
//! Otherwise the group starts *degraded*: with the entries before the gap, and a record of its
//! loss.

use std::ops::Range;

use raft_core::{DiskEpoch, Entry, HardState, LogBase, LogIndex, LogPosition, Restored, Snapshot};

use crate::config::WalConfig;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::format::header::LossRecord;
use crate::report::{Damage, RecoveryReport};
use crate::snapshots::{CheckedSnapshot, SNAPSHOTS_KEPT, SnapshotFiles, snapshot_name};

/// Everything about the log of a group, except its entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogHead {
    /// A random number that identifies this log. Its snapshots carry the same number.
    pub(crate) id: u128,
    /// Whether the node joined an existing group, and was no initial member.
    pub(crate) joined: bool,
    /// Whether this node is the only voter, so that no other node is sure to have its entries. This
    /// is stored here because damage may hit the entry with the membership.
    pub(crate) is_sole_voter: bool,
    pub(crate) hard_state: HardState,
    /// The record of the entries that earlier damage has cost this log.
    pub(crate) repairs: LossRecord,
    /// The last entry before the stored entries, and the members at that point.
    pub(crate) base: LogBase,
    /// The last entry that was written, even if it is unreadable.
    pub(crate) last: LogPosition,
}

/// A log with its readable entries, in order. After damage they have gaps.
#[derive(Clone, Debug)]
pub(crate) struct StoredLog {
    pub(crate) head: LogHead,
    pub(crate) entries: Vec<Entry>,
}

pub(crate) struct GroupPlan {
    pub(crate) restored: Restored,
    pub(crate) snapshots: CheckedSnapshots,
    pub(crate) report: RecoveryReport,
}

/// The snapshot files of a group, by what becomes of them.
#[derive(Default)]
pub(crate) struct CheckedSnapshots {
    /// The snapshots to keep, the newest last.
    pub(crate) held: Vec<Snapshot>,
    /// Older snapshots, to be removed.
    pub(crate) obsolete: Vec<String>,
    /// Damaged or rejected snapshots, to be quarantined.
    pub(crate) broken: Vec<String>,
    is_newest_damaged: bool,
}

impl CheckedSnapshots {
    /// Checks the snapshot files of the log with this `id`, from the newest to the oldest.
    fn read(disk: &dyn Disk, names: &[String], id: u128) -> Result<Self, OpenError> {
        let mut files = SnapshotFiles::from_names(names);
        let mut this = Self::default();
        while let Some(CheckedSnapshot { name, content }) = files.verify_next(disk, id)? {
            match content {
                Ok(_) if this.held.len() == SNAPSHOTS_KEPT => this.obsolete.push(name),
                Ok(snapshot) => this.held.insert(0, snapshot),
                Err(what) => {
                    tracing::error!(file = name, what, "a snapshot is damaged");
                    if this.held.is_empty() {
                        this.is_newest_damaged = true;
                    }
                    this.broken.push(name);
                }
            }
        }
        Ok(this)
    }
}

impl StoredLog {
    /// Plans the start. `disk` has the files of the group, with these names.
    pub(crate) fn plan(
        mut self,
        disk: &dyn Disk,
        names: &[String],
        config: &WalConfig,
    ) -> Result<GroupPlan, OpenError> {
        let mut snapshots = CheckedSnapshots::read(disk, names, self.head.id)?;
        let LogHead { hard_state, mut repairs, last, joined, is_sole_voter, .. } = self.head;
        // A vote is durable before any snapshot of its term. So a snapshot with a later term than
        // the stored vote shows that a vote is lost.
        if let Some(later) =
            snapshots.held.iter().find(|it| it.base.position.term > hard_state.term)
        {
            let what = format!(
                "it is of a later term than the last vote, {}: a vote is lost",
                hard_state.term
            );
            return Err(OpenError::corrupt(&snapshot_name(later.base.position), 0, what));
        }

        let is_whole = self.choose_snapshot(&mut snapshots);
        let snapshot = snapshots.held.last().cloned();
        let (base, kept) = self.entries_for(snapshot.as_ref(), config);
        // A gap that a snapshot covers loses nothing, but is still reported.
        let is_damaged = !is_whole || self.has_gap();
        let damage = if is_damaged { Some(self.describe_damage(config)) } else { None };
        if !is_whole && let Some(Damage { file, offset, what }) = &damage {
            if is_sole_voter && !config.accept_data_loss {
                return Err(OpenError::sole_voter_data_loss(file, *offset, what));
            }
            // A new disk epoch tells leaders that earlier acknowledgements of this node are void.
            repairs.disk_epoch = DiskEpoch(repairs.disk_epoch.0.saturating_add(1));
            // Until its log reaches `lost` again, the node votes only for candidates whose log
            // does. The only voter has promised nothing to other nodes, so it records no loss, and
            // forgets earlier ones.
            repairs.lost = if is_sole_voter { LogPosition::ZERO } else { repairs.lost.max(last) };
        }

        let entries: Vec<Entry> = self.entries.drain(kept).collect();
        let report = RecoveryReport {
            entries: entries.len() as u64,
            snapshots_damaged: snapshots.broken.len() as u64,
            damage,
            degraded: !is_whole,
            joined,
            ..RecoveryReport::default()
        };
        let LossRecord { disk_epoch, lost } = repairs;
        let restored = Restored { hard_state, disk_epoch, base, entries, snapshot, lost };
        Ok(GroupPlan { restored, snapshots, report })
    }

    /// Chooses the snapshot from which the group starts, and leaves it as the last of
    /// `snapshots.held`. Newer snapshots move to `snapshots.broken`. The choice is the first of:
    ///
    /// 1. the newest snapshot, if it replaces the log;
    /// 2. the newest snapshot from which the entries reach the end without a gap;
    /// 3. no snapshot, if the log has all entries from index 1.
    ///
    /// Returns whether the log is whole. If not, none of these fits, and nothing is changed.
    fn choose_snapshot(&self, snapshots: &mut CheckedSnapshots) -> bool {
        let LogHead { base, last, .. } = &self.head;
        // A snapshot replaces the log if it ends after the base, at an entry that the log does not
        // have. The entries that differ from such a snapshot were never committed.
        let replaces_log = |snapshot: LogPosition| {
            let is_beyond_end = snapshot.index > last.index;
            let conflicts = self.term_at(snapshot.index).is_some_and(|term| term != snapshot.term);
            snapshot.index > base.position.index && (is_beyond_end || conflicts)
        };
        if !snapshots.is_newest_damaged
            && let Some(newest) = snapshots.held.last()
            && replaces_log(newest.base.position)
        {
            return true;
        }

        let chosen = snapshots.held.iter().rposition(|it| self.reaches_end(it.base.position));
        let first_rejected = match chosen {
            Some(place) => place + 1,
            // The log is whole without a snapshot, and none of the snapshots fits it.
            None if base.position.index == LogIndex(0) && self.reaches_end(base.position) => 0,
            None => return false,
        };
        // The newer snapshots do not belong to this log. If they stayed, a later start might use
        // them, when the entries that contradict them are gone.
        let rejected = snapshots.held.drain(first_rejected..);
        snapshots.broken.extend(rejected.map(|it| snapshot_name(it.base.position)));
        true
    }

    /// The base of the longest log without a gap that fits this snapshot, and the range of
    /// `self.entries` that follows that base.
    fn entries_for(
        &self,
        snapshot: Option<&Snapshot>,
        config: &WalConfig,
    ) -> (LogBase, Range<usize>) {
        let base = &self.head.base;
        let from_base = self.consecutive_after(base.position).unwrap_or_default();
        let Some(snapshot) = snapshot else {
            // Without a snapshot, entries are of use only if they begin at index 1.
            return match base.position.index {
                LogIndex(0) => (base.clone(), from_base),
                _ => (LogBase::initial(config.membership.clone()), 0..0),
            };
        };

        let start = snapshot.base.position;
        // If there is no gap between the base and the snapshot, the entries between them stay too.
        if start == base.position
            || self.entries[from_base.clone()].iter().any(|it| it.position() == start)
        {
            return (base.clone(), from_base);
        }
        (snapshot.base.clone(), self.consecutive_after(start).unwrap_or_default())
    }

    /// The term at this index, if the entry is readable, or is the base or the last entry.
    fn term_at(&self, index: LogIndex) -> Option<raft_core::Term> {
        if let Ok(place) = self.entries.binary_search_by_key(&index, |entry| entry.index) {
            return Some(self.entries[place].term);
        }
        let ends = [self.head.base.position, self.head.last];
        ends.into_iter().find(|end| end.index == index).map(|end| end.term)
    }

    /// The range of `self.entries` that follows `start` without a gap. `None` unless `start` is
    /// certainly a position of this log.
    fn consecutive_after(&self, start: LogPosition) -> Option<Range<usize>> {
        // If the entry at `start` is unreadable, the next entry can vouch for it: if the next entry
        // has the term of `start`, one leader has created both.
        let term = self.term_at(start.index).or_else(|| self.term_at(start.index.next()));
        if term != Some(start.term) || start.index < self.head.base.position.index {
            return None;
        }

        let first = self.entries.partition_point(|it| it.index <= start.index);
        let consecutive = self.entries[first..]
            .iter()
            .zip(1_u64..)
            .take_while(|(entry, distance)| entry.index.0 - start.index.0 == *distance);
        Some(first..first + consecutive.count())
    }

    /// Whether the entries lead from `start` to the last entry without a gap.
    fn reaches_end(&self, start: LogPosition) -> bool {
        let Some(following) = self.consecutive_after(start) else { return false };
        let end = self.entries[following].last().map_or(start, Entry::position);
        end == self.head.last
    }

    pub(crate) fn has_gap(&self) -> bool {
        !self.reaches_end(self.head.base.position)
    }

    /// What the node has promised with this log: its vote, and the entries up to the first gap. All
    /// later entries count as lost.
    pub(crate) fn into_promises(mut self) -> Restored {
        let LogHead { hard_state, repairs, last, .. } = self.head;
        let lost = if self.has_gap() { repairs.lost.max(last) } else { repairs.lost };
        let before_gap = self.consecutive_after(self.head.base.position).unwrap_or_default();
        self.entries.truncate(before_gap.end);
        let (disk_epoch, base, entries) = (repairs.disk_epoch, self.head.base, self.entries);
        Restored { hard_state, disk_epoch, base, entries, snapshot: None, lost }
    }

    fn describe_damage(&self, config: &WalConfig) -> Damage {
        let base = self.head.base.position;
        let what = if self.has_gap() {
            let intact = self.consecutive_after(base).unwrap_or_default().len() as u64;
            format!("its entry {} is in a damaged or missing segment", base.index.0 + intact + 1)
        } else {
            format!("it begins after {base}, and no whole snapshot stands for the entries before")
        };
        Damage { file: format!("the log of group {}", config.group.0), offset: 0, what }
    }
}
