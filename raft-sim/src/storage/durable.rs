//! A simple model of the durable data: what a storage would remember after a crash.

use raft_core::{
    DiskEpoch, Entry, HardState, LogBase, LogIndex, LogPosition, Membership, Restored, Snapshot,
    Write,
};

/// The durable vote, log and snapshots: all in memory, changed at once.
#[derive(Clone, Debug)]
pub struct Durable {
    /// The durable term and vote.
    pub hard_state: HardState,
    /// The disk epoch of the disk.
    pub disk_epoch: DiskEpoch,
    /// The base of the log: the position and the members before its first entry.
    pub base: LogBase,
    /// The entries after the base.
    pub entries: Vec<Entry>,
    /// The last position that this disk once had and lost.
    pub lost: LogPosition,
    /// Complete snapshots, the newest last; two are kept.
    pub snapshots: Vec<Snapshot>,
}

impl Durable {
    /// The data of a node that is configured with these members and has never run.
    pub fn empty(membership: Membership) -> Self {
        Self::of(&Restored::empty(membership))
    }

    /// The data of a node that was started with `restored`.
    pub fn of(restored: &Restored) -> Self {
        let Restored { hard_state, disk_epoch, base, entries, snapshot, lost } = restored;
        Self {
            hard_state: *hard_state,
            disk_epoch: *disk_epoch,
            base: base.clone(),
            entries: entries.clone(),
            lost: *lost,
            snapshots: snapshot.iter().cloned().collect(),
        }
    }

    /// The data that a node finds at its start.
    pub fn restored(&self) -> Restored {
        Restored {
            hard_state: self.hard_state,
            disk_epoch: self.disk_epoch,
            base: self.base.clone(),
            entries: self.entries.clone(),
            snapshot: self.snapshots.last().cloned(),
            lost: self.lost,
        }
    }

    /// Applies a durable write: the vote, the snapshot, the truncation, the entries.
    pub fn write(&mut self, write: &Write) {
        self.vote(write.hard_state());
        if let Some(snapshot) = write.snapshot() {
            self.install(snapshot);
        }
        self.append(write.truncate_from(), write.entries());
    }

    /// Applies a durable vote, if there is one.
    pub fn vote(&mut self, hard_state: Option<HardState>) {
        self.hard_state = hard_state.unwrap_or(self.hard_state);
    }

    /// Prepares the installation of a snapshot: applies its vote, and removes the entries from
    /// `index` on.
    pub fn prepare_install(&mut self, vote: Option<HardState>, index: LogIndex) {
        self.vote(vote);
        self.append(Some(index), &[]);
    }

    /// Replaces the log by a snapshot from another node.
    pub fn install(&mut self, snapshot: &Snapshot) {
        if self.snapshots.last() != Some(snapshot) {
            self.save_snapshot(snapshot.clone());
        }
        self.drop_log_without_snapshot();
    }

    /// Removes the entries from `truncate_from` on, and appends new ones.
    pub fn append(&mut self, truncate_from: Option<LogIndex>, entries: &[Entry]) {
        if let Some(from) = truncate_from {
            self.entries.truncate(self.entries.partition_point(|entry| entry.index < from));
        }
        // Entries that were compacted meanwhile do not come back.
        let base = self.base.position.index;
        self.entries.extend(entries.iter().filter(|entry| entry.index > base).cloned());
    }

    /// Saves a durable snapshot; only the two newest are kept.
    pub fn save_snapshot(&mut self, snapshot: Snapshot) {
        self.snapshots.retain(|held| held.base.position != snapshot.base.position);
        self.snapshots.push(snapshot);
        if self.snapshots.len() > 2 {
            self.snapshots.remove(0);
        }
    }

    /// Drops the log if it does not contain the position of the newest snapshot: after a crash such
    /// a log is useless.
    pub fn drop_log_without_snapshot(&mut self) {
        let Some(snapshot) = self.snapshots.last() else { return };
        if !self.contains(snapshot.base.position) {
            self.base = snapshot.base.clone();
            self.entries.clear();
        }
    }

    /// Removes the entries up to the base.
    pub fn compact(&mut self, base: LogBase) {
        if base.position.index > self.base.position.index {
            self.entries.retain(|entry| entry.index > base.position.index);
            self.base = base;
        }
    }

    /// The position of the last entry.
    pub fn last(&self) -> LogPosition {
        self.entries.last().map_or(self.base.position, Entry::position)
    }

    /// Whether this position is in the log, or is its base.
    pub fn contains(&self, position: LogPosition) -> bool {
        let base = self.base.position;
        let Some(above) = position.index.0.checked_sub(base.index.0) else { return false };
        let Some(slot) = above.checked_sub(1) else { return position == base };
        let entry = usize::try_from(slot).ok().and_then(|slot| self.entries.get(slot));
        entry.is_some_and(|entry| entry.position() == position)
    }

    /// Whether this committed entry, and so all before it, is there, in the log or in a snapshot.
    pub fn holds(&self, position: LogPosition) -> bool {
        position.index <= self.base.position.index
            || self.contains(position)
            || self.snapshots.last().is_some_and(|it| it.index() >= position.index)
    }
}
