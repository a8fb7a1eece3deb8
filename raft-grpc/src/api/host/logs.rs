//! The logs of a host's groups: opening, restoring and deleting them. All of this blocks.
//!
//! The other hosts know a host by its directory, which outlives a deleted log. So a new log of the
//! same group must keep the promises of the deleted one, which its tombstone has.
//!
//! A host that has deleted a group must not help to elect a leader that lacks entries which the
//! host had acknowledged. So the tombstone has the last entry of each lineage that the host was in.
//! A candidate needs only the entry of its own lineage (`raft-core/src/node/losses.rs`).
//!
//! A host whose log was unreadable knows neither its vote nor its last entry. It returns once a
//! majority confirms that the group has removed it, and takes their term and last entry in place of
//! those that it has lost.

use std::io;

use raft_core::{DirectoryId, DiskEpoch, GroupId, HardState, LogBase, Restored, Write};
use raft_wal::{GroupFiles, OpenError, Opened, RecoveryReport, Tombstone, WalConfig};

use crate::api::backup::{has_log_error, write_initial_log};
use crate::api::group::OnCompletion;
use crate::driver::Inheritance;
use crate::error::StartError;

/// The claim on the log of one group.
pub(super) struct LogClaim {
    pub(super) claim: raft_wal::GroupLog,
    pub(super) group: GroupId,
}

impl LogClaim {
    pub(super) fn files(&self) -> GroupFiles {
        self.claim.files()
    }

    /// The promises of the logs that were deleted here.
    pub(super) fn tombstone(&self) -> Result<Option<Tombstone>, StartError> {
        match self.claim.tombstone()? {
            Some(it) if it.is_unknown => Err(StartError::GroupVotesLost(self.group)),
            tombstone => Ok(tombstone),
        }
    }

    /// Opens the log. One that has joined its group takes over the promises of the tombstone; a
    /// restored one belongs to another cluster.
    pub(super) fn open(
        &self,
        config: &WalConfig,
        inheritance: Option<&Inheritance>,
        on_completion: OnCompletion,
    ) -> Result<Opened, StartError> {
        let Some(inheritance @ Inheritance { tombstone, .. }) = inheritance else {
            return Ok(self.claim.open(config, on_completion)?);
        };
        let interrupted = || {
            let why = "the restore of this group was interrupted: repeat the restore";
            StartError::Backup(io::Error::other(why))
        };
        if self.claim.is_blank_member() {
            return Err(interrupted());
        }
        let mut config = config.clone();
        let later = DiskEpoch(tombstone.disk_epoch.0.saturating_add(1));
        config.first_disk_epoch = config.first_disk_epoch.max(later);
        let Opened { wal, restored, report, .. } = self.claim.open(&config, drop)?;
        if is_unfinished_restore(&report, &restored) {
            return Err(interrupted());
        }
        let order = |state: HardState| (state.term, state.voted_for.is_some());
        if report.joined && order(restored.hard_state) < order(tombstone.hard_state) {
            wal.submit(
                Write::detached(Some(tombstone.hard_state), None, Vec::new()).for_group(self.group),
            );
        }
        wal.close().map_err(OpenError::from)?;
        let mut opened = self.claim.open(&config, on_completion)?;
        if report.joined {
            let own = *inheritance.own_loss.get_or_init(|| restored.lost.max(opened.restored.lost));
            // The checks of a start do not know the lineage yet.
            opened.restored.lost = own.max(tombstone.last_in(None));
        }
        Ok(opened)
    }

    pub(super) fn restore(
        &self,
        config: &WalConfig,
        base: LogBase,
        snapshot: &mut dyn io::Read,
        check_id: impl FnOnce(DirectoryId) -> Result<(), StartError>,
    ) -> Result<(), StartError> {
        // Without a tombstone, the empty log of an interrupted restore would bootstrap an empty group.
        let tombstone = self.tombstone()?.ok_or_else(|| has_log_error(self.group))?;
        // The same backup gives the same cluster id, under which this host may have voted already.
        if tombstone.index_max > base.position.index {
            return Err(StartError::GroupDeleted(self.group));
        }
        if self.files() == GroupFiles::Log {
            let Opened { wal, restored, report, .. } = self.claim.open(config, drop)?;
            wal.close().map_err(OpenError::from)?;
            if is_unfinished_restore(&report, &restored) {
                self.claim.delete()?;
            }
        }
        let has_no_log = self.files() == GroupFiles::Deleted;
        let open = |done| self.claim.open(config, done);
        let written = write_initial_log(open, self.group, base, snapshot, check_id);
        if written.is_err() && has_no_log {
            // If this fails too, the caller has the first error, and the log never starts.
            let _ = self.claim.delete();
        }
        written
    }
}

/// For a log beside a tombstone. Such a log is never bootstrapped: it has joined, or it has a backup.
fn is_unfinished_restore(report: &RecoveryReport, restored: &Restored) -> bool {
    !report.joined && restored.is_new()
}
