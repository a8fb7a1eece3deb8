//! The disk of one group, which sees only the files of that group.

use std::io;
use std::sync::Arc;

use raft_core::GroupId;

use super::file::{CurrentName, GroupFile};
use super::{GroupClaim, JOURNAL_FILE, Shared, lock};
use crate::disk::{Disk, DiskFile};
use crate::identity::IDENTITY_FILE;

/// The prefix of the files of all groups except 0.
const PREFIX: &str = "group-";

/// The real name of the `IDENTITY` of group 0. Its other files have the names of a single log.
/// Without a file `IDENTITY`, a program that does not know the journal refuses the directory. This
/// name also shows that there must be a journal.
pub(super) const IDENTITY_OF_FIRST: &str = "group-0.IDENTITY";

/// The files of one group.
pub(super) struct GroupDisk {
    shared: Arc<Shared>,
    /// The prefix of the real names of its files. It is empty for group 0, which may have been a
    /// single log before.
    prefix: String,
    claim: Arc<GroupClaim>,
}

impl GroupDisk {
    pub(super) fn new(shared: &Arc<Shared>, group: GroupId, claim: Arc<GroupClaim>) -> Self {
        let prefix = match group {
            GroupId(0) => String::new(),
            GroupId(group) => format!("{PREFIX}{group}."),
        };
        Self { shared: Arc::clone(shared), prefix, claim }
    }

    fn physical_name(&self, name: &str) -> String {
        if self.prefix.is_empty() && name == IDENTITY_FILE {
            return IDENTITY_OF_FIRST.to_owned();
        }
        format!("{}{name}", self.prefix)
    }

    /// The name of this file within the group, if it belongs to the group.
    fn logical_name<'a>(&self, real: &'a str) -> Option<&'a str> {
        if self.prefix.is_empty() {
            if real == IDENTITY_OF_FIRST {
                return Some(IDENTITY_FILE);
            }
            let is_shared = real.starts_with(JOURNAL_FILE);
            return (!is_shared && !has_group_prefix(real)).then_some(real);
        }
        real.strip_prefix(&self.prefix)
    }
}

/// Whether the name has a group prefix, which occurs only in a directory with several groups.
pub(super) fn has_group_prefix(real: &str) -> bool {
    let group = real.strip_prefix(PREFIX).and_then(|rest| rest.split_once('.'));
    group.is_some_and(|(number, _)| number.parse::<u64>().is_ok())
}

impl Disk for GroupDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.shared.disk.list()?;
        Ok(names.iter().filter_map(|real| self.logical_name(real)).map(str::to_owned).collect())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let name = self.physical_name(name);
        // Any earlier file with this name was checkpointed when it was removed or renamed.
        let file = self.shared.with_poison_guard(|| self.shared.disk.create(&name))?;
        let mut files = self.shared.lock_files();
        let place = Arc::new(CurrentName::new(name.clone(), files.directory_syncs));
        files.open.insert(name, Arc::clone(&place));
        drop(files);
        Ok(Box::new(GroupFile::new(&self.shared, file, place, &self.claim)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.shared.disk.open(&self.physical_name(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (self.physical_name(from), self.physical_name(to));
        self.shared.checkpoint_file(&from)?;
        self.shared.checkpoint_file(&to)?;
        self.shared.with_poison_guard(|| self.shared.disk.rename(&from, &to))?;
        let mut files = self.shared.lock_files();
        let since = files.directory_syncs;
        if let Some(replaced) = files.open.remove(&to) {
            replaced.set(None, since);
        }
        if let Some(place) = files.open.remove(&from) {
            place.set(Some(to.clone()), since);
            files.open.insert(to, place);
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let name = self.physical_name(name);
        self.shared.checkpoint_file(&name)?;
        self.shared.with_poison_guard(|| self.shared.disk.remove(&name))?;
        let mut files = self.shared.lock_files();
        let since = files.directory_syncs;
        if let Some(removed) = files.open.remove(&name) {
            removed.set(None, since);
        }
        Ok(())
    }

    fn is_in_place(&self, name: &str) -> bool {
        // The journal may have the only durable copy of the file's last writes.
        [&self.physical_name(name), JOURNAL_FILE]
            .iter()
            .all(|name| self.shared.disk.is_in_place(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        let _one_at_a_time = lock(&self.shared.syncing_directory);
        let number = {
            let mut files = self.shared.lock_files();
            files.directory_syncs += 1;
            files.directory_syncs
        };
        self.shared.sync_file(|| self.shared.disk.sync_directory())?;
        let mut files = self.shared.lock_files();
        files.directory_synced = files.directory_synced.max(number);
        Ok(())
    }

    fn random(&self) -> io::Result<u64> {
        self.shared.disk.random()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_prefix_is_recognized_in_file_names() {
        let others = ["group-7.segment-1", "group-7.", "group-18446744073709551615.x"];
        assert!(others.into_iter().all(has_group_prefix));
        let own = ["segment-1", "group-7", "group-x.segment-1", "group-.x", "7.segment-1"];
        assert!(!own.into_iter().any(has_group_prefix));
    }
}
