//! Benign damage: to data that has another copy, or that is not needed. The next start must find
//! everything, without refusing to start or being degraded.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use raft_core::{LogIndex, Snapshot};
use raft_wal::sim::Corruption;

use super::WalStore;
use super::bit_rot::SECTOR_BYTES;

/// The size of a copy. The identity has two copies, one after the other, and so has the header of
/// each segment as long as there are few members.
const COPY_BYTES: u64 = 4096;
const COPIES_BYTES: u64 = 2 * COPY_BYTES;

/// Damage that must do no harm.
#[derive(Debug, Default)]
pub(super) struct BenignDamage {
    /// The damaged ones of the two copies, by the name of the file.
    copies: BTreeMap<String, BTreeSet<u64>>,
    /// Whether a snapshot that is not needed may be damaged.
    pub(super) snapshot: bool,
    /// Whether some of the data cannot be read.
    pub(super) unreadable: bool,
    /// Whether no start has found the damage yet.
    pub(super) unseen: bool,
}

impl WalStore {
    /// Records damage. If it is harmless, the next start must still find everything.
    pub(super) fn record_damage(&mut self, harmless: bool) {
        if harmless {
            self.tally.harmless += 1;
            self.harmless.unseen = true;
        } else {
            self.suspect = true;
        }
    }

    /// Whether this damage to a file of this length must do no harm. Call it for every damage,
    /// because it records them.
    pub(super) fn record_and_classify_damage(
        &mut self,
        name: &str,
        damage: &Corruption,
        bytes: u64,
    ) -> bool {
        let harmless = if name.starts_with("snapshot-") {
            let harmless = !self.is_needed_snapshot(name);
            self.harmless.snapshot |= harmless;
            harmless
        } else {
            self.leaves_intact_copy(name, damaged_range(damage, bytes))
        };
        self.harmless.unreadable |= harmless && matches!(damage, Corruption::Unreadable { .. });
        harmless
    }

    /// Whether one copy of all damaged data is intact.
    fn leaves_intact_copy(&mut self, name: &str, touched: Range<u64>) -> bool {
        let first = touched.start / COPY_BYTES;
        let last = touched.end.saturating_sub(1) / COPY_BYTES;
        let damaged = self.harmless.copies.entry(name.to_owned()).or_default();
        damaged.extend((first..=last).filter(|&copy| copy < 2));
        touched.end <= COPIES_BYTES && damaged.len() == 1
    }

    /// Whether the log may need the snapshot with this name. It does not if a newer one is
    /// certainly there, because the log goes back to the older of two, or if the name is not that
    /// of a snapshot.
    pub(super) fn is_needed_snapshot(&self, name: &str) -> bool {
        let index = name.rsplit_once('-').and_then(|(_, index)| index.parse().ok()).map(LogIndex);
        let newest = self.durable.snapshots.last().filter(|_| !self.newest_unsure);
        index.is_some_and(|index| newest.is_none_or(|newest| index >= newest.index()))
    }

    /// Whether it must do no harm that a file also has another name, or has it instead.
    pub(super) fn is_harmless_copy_or_rename(
        &mut self,
        name: &str,
        other: &str,
        instead: bool,
    ) -> bool {
        let harmless = name.starts_with("snapshot-")
            && !self.is_needed_snapshot(other)
            && !(instead && self.is_needed_snapshot(name));
        self.harmless.snapshot |= harmless;
        harmless
    }

    /// Whether this is a snapshot that may disappear or change back to an older version.
    pub(super) fn is_expendable_snapshot(&mut self, name: &str) -> bool {
        let harmless = name.starts_with("snapshot-") && !self.is_needed_snapshot(name);
        self.harmless.snapshot |= harmless;
        harmless
    }

    /// Clears the harmless damage after a start that has found everything and put damaged files
    /// aside.
    pub(super) fn clear_benign_damage(&mut self, newest_before: Option<&Snapshot>) {
        self.harmless.unseen = false;
        if self.settled {
            self.harmless.snapshot = false;
            let names = self.sim.names();
            // A start writes the identity again, but it does not write a segment again because of
            // its header.
            self.harmless.copies.retain(|name, _| name != "IDENTITY" && names.contains(name));
            self.newest_unsure = false;
        } else {
            // The name of the new snapshot may never become durable, though the start has seen it.
            self.newest_unsure |= self.durable.snapshots.last() != newest_before;
        }
    }
}

/// The range of bytes that the damage may change.
fn damaged_range(damage: &Corruption, file_bytes: u64) -> Range<u64> {
    let sector = |sector: u64| sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
    match *damage {
        Corruption::FlipBit { at, .. } => at..at + 1,
        Corruption::Garbage { at, bytes, .. } | Corruption::Zeros { at, bytes } => {
            at..(at + bytes).min(file_bytes)
        }
        Corruption::Stale { sector: it }
        | Corruption::Misdirected { sector: it, .. }
        | Corruption::Unreadable { sector: it } => sector(it),
        Corruption::Truncate { bytes } => bytes..file_bytes,
        _ => 0..file_bytes,
    }
}
