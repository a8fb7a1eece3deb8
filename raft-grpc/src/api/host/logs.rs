//! The logs of a host's groups: opening, restoring and deleting them. All of this blocks.
//!
//! The other hosts know a host by its directory, which outlives a deleted log. So a new log of the
//! same group must keep the promises of the deleted one, which its tombstone has.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{GroupId, HardState, Incarnation, LogBase, Write};
use raft_wal::{
    Disk, GroupFiles, OpenError, Opened, SharedDisk, Tombstone, Wal, WalConfig, WalThreads,
};

use crate::api::backup::{has_log_error, write_initial_log};
use crate::api::group::OnCompletion;
use crate::driver::Inheritance;
use crate::error::StartError;

/// The length of a log's first segment after a start. Later ones grow with its traffic.
const FIRST_SEGMENT_BYTES: u64 = 32 << 10;

/// A sync marker costs as much as a write, and most groups write rarely. Until then, damage to the
/// last write of a log looks like a torn write, unless the journal has a second copy.
const MARK_AFTER: Duration = Duration::from_secs(1);

/// The claim on the files of one group.
pub(super) struct GroupLog {
    pub(super) shared: Arc<SharedDisk>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) threads: WalThreads,
    pub(super) group: GroupId,
}

impl GroupLog {
    pub(super) fn files(&self) -> GroupFiles {
        self.shared.files_of(self.group)
    }

    /// The promises of the logs that were deleted here.
    pub(super) fn tombstone(&self) -> Result<Option<Tombstone>, StartError> {
        match self.shared.tombstone(self.group)? {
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
            return Ok(self.open_wal(config, on_completion)?);
        };
        let mut config = config.clone();
        let later = Incarnation(tombstone.incarnation.0.saturating_add(1));
        config.first_incarnation = config.first_incarnation.max(later);
        let Opened { wal, restored, report, .. } = self.open_wal(&config, Box::new(drop))?;
        if !report.joined && restored.is_new() {
            let why = "its restore was interrupted; delete the group here, and restore it again";
            return Err(StartError::Backup(io::Error::other(why)));
        }
        let order = |state: HardState| (state.term, state.voted_for.is_some());
        if report.joined && order(restored.hard_state) < order(tombstone.hard_state) {
            wal.submit(
                Write::detached(Some(tombstone.hard_state), None, Vec::new()).for_group(self.group),
            );
        }
        wal.close().map_err(OpenError::from)?;
        let mut opened = self.open_wal(&config, on_completion)?;
        if report.joined {
            inheritance.own_loss.get_or_init(|| restored.lost.max(opened.restored.lost));
            opened.restored.lost =
                inheritance.lost_in(None).unwrap_or_default().max(opened.restored.lost);
        }
        Ok(opened)
    }

    fn open_wal(
        &self,
        config: &WalConfig,
        on_completion: OnCompletion,
    ) -> Result<Opened, OpenError> {
        let mut config = config.clone();
        (config.first_segment_bytes, config.mark_after) = (Some(FIRST_SEGMENT_BYTES), MARK_AFTER);
        Wal::open_in(&self.threads, Arc::clone(&self.disk), &config, on_completion)
    }

    pub(super) fn restore(
        &self,
        config: &WalConfig,
        base: LogBase,
        snapshot: &mut dyn io::Read,
    ) -> Result<(), StartError> {
        // Without a tombstone, the empty log of an interrupted restore would found an empty group.
        let tombstone = self.tombstone()?.ok_or_else(|| has_log_error(self.group))?;
        // The same backup gives the same cluster id, under which this host may have voted already.
        if tombstone.index_max > base.position.index {
            return Err(StartError::GroupDeleted(self.group));
        }
        write_initial_log(|done| self.open_wal(config, done), self.group, base, snapshot)
    }

    pub(super) fn delete(self) -> Result<(), StartError> {
        drop(self.disk);
        Ok(self.shared.delete_group(self.group)?)
    }
}
