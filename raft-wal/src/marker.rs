//! Markers: verdicts that keep a log from running. A marker is an empty file, so that no format
//! changes, and so that an operator can overrule it.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use raft_core::NodeId;

use crate::disk::{Disk, NamedFile, sync_directory};
use crate::error::{DiskError, WalError, is_disk_full};
use crate::format::BLOCK_BYTES;

/// A block that makes way for markers: a full disk may refuse even an empty file.
pub(crate) const RESERVE_FILE: &str = "RESERVE";

/// The verdict that a marker stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MarkerKind {
    /// The group has an older lineage elsewhere.
    Superseded,
    /// A leader lacks entries that this log has committed.
    Contradicted,
}

impl MarkerKind {
    const ALL: [Self; 2] = [Self::Superseded, Self::Contradicted];

    const fn word(self) -> &'static str {
        match self {
            Self::Superseded => "superseded-",
            Self::Contradicted => "contradicted-",
        }
    }

    /// The name up to the node's number. It has the id of the log, so that a marker which outlives a
    /// deletion binds no later log.
    #[must_use]
    pub fn prefix(self, log: u128) -> String {
        format!("{}{log:032x}-", self.word())
    }
}

pub(crate) fn is_marker(name: &str) -> bool {
    MarkerKind::ALL.iter().any(|kind| name.starts_with(kind.word()))
}

/// Sets room aside for markers, if there is any. Without the reserve a marker waits for room.
pub(crate) fn reserve_room(disk: &dyn Disk) {
    let Ok(file) = NamedFile::create(disk, RESERVE_FILE.to_owned()) else { return };
    let written = file.write(&[0; BLOCK_BYTES], 0).and_then(|()| file.sync());
    if written.and_then(|()| sync_directory(disk)).is_err() {
        let _ = disk.remove(RESERVE_FILE);
    }
}

/// One marker of one log, which may not be stored yet. It keeps the directory open.
#[derive(Clone)]
pub struct Marker {
    disk: Arc<dyn Disk>,
    prefix: String,
    told_by: Option<NodeId>,
}

impl Marker {
    /// Looks for the marker with this prefix among these names of the disk.
    pub(crate) fn find<'a>(
        disk: Arc<dyn Disk>,
        prefix: String,
        names: impl IntoIterator<Item = &'a String>,
    ) -> Self {
        let node_of = |name: &String| NodeId::new(name.strip_prefix(&prefix)?.parse().ok()?);
        let told_by = names.into_iter().find_map(node_of);
        Self { disk, prefix, told_by }
    }

    /// The node that has caused the verdict, if an earlier run has stored the marker.
    #[must_use]
    pub const fn told_by(&self) -> Option<NodeId> {
        self.told_by
    }

    /// Makes the marker durable. Safe to repeat.
    ///
    /// # Errors
    /// If the disk fails. After a [shortage](WalError::is_shortage), try again.
    pub fn store(&self, by: NodeId) -> Result<(), WalError> {
        let (disk, prefix) = (self.disk.as_ref(), &self.prefix);
        let number = self.told_by.unwrap_or(by).get();
        // After a failed sync a name may exist only in the memory of the system, and later syncs skip
        // it. A rename has it written again, and the leading zero keeps it a marker meanwhile.
        let (name, padded) = (format!("{prefix}{number}"), format!("{prefix}0{number}"));
        for (from, to) in [(&name, &padded), (&padded, &name)] {
            let renamed = ignore(ErrorKind::NotFound, disk.rename(from, to));
            renamed
                .map_err(DiskError::context("rename", from))
                .map_err(WalError::from_allocation_error)?;
        }
        let mut created = disk.create(&name);
        if created.as_ref().is_err_and(is_disk_full) {
            let _ = disk.remove(RESERVE_FILE); // Another group may have been first.
            created = disk.create(&name);
        }
        ignore(ErrorKind::AlreadyExists, created.map(drop))
            .map_err(DiskError::context("create", &name))
            .map_err(WalError::from_allocation_error)?;
        // Also if it existed: an earlier run may have been killed before this sync.
        Ok(sync_directory(disk)?)
    }
}

fn ignore(kind: ErrorKind, outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if error.kind() == kind { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::SimDisk;

    #[test]
    fn unsynced_marker_stored_again_survives_power_cut() {
        let (prefix, by) = (MarkerKind::Superseded.prefix(1), NodeId::new(2).unwrap());
        // A power cut may spare an unsynced name, so one seed would prove little.
        for seed in 0..64 {
            let disk = SimDisk::new(seed);
            let find =
                || Marker::find(Arc::new(disk.for_this_boot()), prefix.clone(), &disk.names());
            // An earlier run was killed before its sync.
            drop(disk.create(&format!("{prefix}2")).unwrap());
            disk.restart();
            let marker = find();
            assert_eq!(marker.told_by(), Some(by));
            marker.store(by).unwrap();
            disk.crash();
            assert_eq!(find().told_by(), Some(by), "seed {seed}");
        }
    }
}
