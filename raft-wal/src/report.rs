//! The result of recovery.

use raft_core::Restored;

/// Corruption in a file: where it is, and what is wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file} at offset {offset}: {what}")]
pub struct Damage {
    /// The file in the directory.
    pub file: String,
    /// The offset in the file, in bytes.
    pub offset: u64,
    /// The description of the damage.
    pub what: String,
}

/// The result of recovery: what it read, and what it found torn or damaged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryReport {
    /// Segments read.
    pub segments: u64,
    /// Their bytes, including unused space.
    pub bytes: u64,
    /// Entries in the log now.
    pub entries: u64,
    /// Bytes of a torn write at the end, which recovery dropped; 0 if the end was clean. None of it
    /// had been acknowledged.
    pub torn_bytes: u64,
    /// Whether one of the two copies of the identity was damaged. Recovery wrote it again.
    pub identity_repaired: bool,
    /// The number of segments with only one intact copy of their header. Nothing is lost by that.
    pub header_copies_damaged: u64,
    /// The number of damaged snapshots. Recovery quarantined them.
    pub snapshots_damaged: u64,
    /// The damage in the part of the log that is still needed, if any.
    pub damage: Option<Damage>,
    /// Degraded: whether entries were lost that this node may have acknowledged. The node keeps its
    /// vote. Until its log is as new as [`Restored::lost`], it does not campaign, and votes only
    /// for candidates whose log is.
    pub degraded: bool,
    /// Whether the directory was new.
    pub created: bool,
    /// Whether the node joined a cluster: the initial [members](crate::WalConfig::membership) did not
    /// include it, or it was [marked](crate::Wal::mark_joined). For [`raft_core::Config::joined`].
    pub joined: bool,
}

impl RecoveryReport {
    /// How much damage recovery found and repaired. A torn write does not count.
    pub(crate) fn damage_count(&self) -> u64 {
        let single = u64::from(self.identity_repaired) + u64::from(self.damage.is_some());
        single + self.header_copies_damaged + self.snapshots_damaged
    }

    /// Adds the fields that a plan does not know, or only at its end.
    pub(crate) fn finalize(&mut self, restored: &Restored, identity_intact: bool) {
        self.identity_repaired = !identity_intact;
        self.entries = restored.entries.len() as u64;
    }
}
