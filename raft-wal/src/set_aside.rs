//! Damaged files that a start has set aside. They still have their entries, so a purge of the log is
//! complete only when they are gone.

use std::sync::Arc;

use crate::disk::{Disk, remove, sync_directory};
use crate::error::{DiskError, WalError};
use crate::recovery::is_quarantined;
use crate::shared_disk::group::GroupNames;

/// The files of a directory that may have entries of one log, and are no part of it.
pub struct SetAsideFiles {
    /// Has the files of this log, by the names that the log uses.
    pub(crate) own: Arc<dyn Disk>,
    pub(crate) names: GroupNames,
    /// Has all files, by their real names.
    pub(crate) directory: Arc<dyn Disk>,
    /// The real names of the files that the start could not set aside yet.
    pub(crate) kept: Vec<String>,
}

impl SetAsideFiles {
    /// Removes those that only this log has a part in, unless it still `lacks_entries` that they may
    /// have. Returns the names of all that remain. Waits for the disk.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn remove(self, lacks_entries: bool) -> Result<Vec<String>, WalError> {
        let all = self.directory.list().map_err(DiskError::context("list", "the directory"))?;
        let shared = GroupNames::of_shared_log();
        let mut remaining = Vec::new();
        for name in all {
            match self.names.logical(&name).filter(|it| is_quarantined(it)) {
                Some(own) if !lacks_entries => {
                    remove(self.own.as_ref(), own)?;
                    sync_directory(self.own.as_ref())?;
                }
                Some(_) => remaining.push(name),
                // A shared segment may have the only copy of another group's entries.
                None if shared.logical(&name).is_some_and(is_quarantined) => remaining.push(name),
                None if self.kept.contains(&name) => remaining.push(name),
                None => {}
            }
        }
        remaining.sort();
        Ok(remaining)
    }
}
