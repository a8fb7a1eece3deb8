//! The disk of one group, which sees only the files of that group.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use raft_core::GroupId;

use super::file::GroupFile;
use super::{Descriptor, GroupClaim, JOURNAL_FILE, Shared, lock};
use crate::disk::{Disk, DiskFile};
use crate::identity::IDENTITY_FILE;

/// The prefix of the files of all groups except 0.
const PREFIX: &str = "group-";

/// The real name of the `IDENTITY` of group 0. Its other files have the names of a single log.
/// Without a file `IDENTITY`, a program that does not know the journal refuses the directory. This
/// name also shows that there must be a journal.
pub(super) const IDENTITY_OF_FIRST: &str = "group-0.IDENTITY";

/// The mapping between the names that the log of a group uses, and those in the directory.
pub(super) struct GroupNames {
    /// Empty for group 0, which may have been a single log before.
    prefix: String,
}

impl GroupNames {
    pub(super) fn of(group: GroupId) -> Self {
        let prefix = if group.0 == 0 { String::new() } else { format!("{PREFIX}{}.", group.0) };
        Self { prefix }
    }

    pub(super) fn physical(&self, name: &str) -> String {
        if self.prefix.is_empty() && name == IDENTITY_FILE {
            return IDENTITY_OF_FIRST.to_owned();
        }
        format!("{}{name}", self.prefix)
    }

    /// The name of this file within the group, if it belongs to the group.
    pub(super) fn logical<'a>(&self, real: &'a str) -> Option<&'a str> {
        if self.prefix.is_empty() {
            if real == IDENTITY_OF_FIRST {
                return Some(IDENTITY_FILE);
            }
            let is_shared = real.starts_with(JOURNAL_FILE);
            return (!is_shared && !has_group_prefix(real)).then_some(real);
        }
        real.strip_prefix(&self.prefix)
    }

    /// The names within the group of those files that belong to it.
    pub(super) fn select(&self, names: &[String]) -> Vec<String> {
        names.iter().filter_map(|real| self.logical(real)).map(str::to_owned).collect()
    }
}

/// The group and the rest of a name with a prefix.
fn split_prefix(real: &str) -> Option<(GroupId, &str)> {
    let (number, rest) = real.strip_prefix(PREFIX)?.split_once('.')?;
    Some((GroupId(number.parse().ok()?), rest))
}

/// Whether the name has a group prefix, which occurs only in a directory with several groups.
pub(super) fn has_group_prefix(real: &str) -> bool {
    split_prefix(real).is_some()
}

/// The name of a file within its group.
pub(super) fn without_prefix(real: &str) -> &str {
    split_prefix(real).map_or(real, |(_, rest)| rest)
}

/// The groups that have a log among these files, in order.
pub(crate) fn groups_with_logs<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<GroupId> {
    let files = names.into_iter().filter_map(|name| split_prefix(name));
    let logs = files.filter(|(_, rest)| *rest == IDENTITY_FILE).map(|(group, _)| group);
    logs.collect::<BTreeSet<_>>().into_iter().collect()
}

/// The files of one group.
pub(super) struct GroupDisk {
    shared: Arc<Shared>,
    names: GroupNames,
    claim: Arc<GroupClaim>,
}

impl GroupDisk {
    pub(super) fn new(shared: &Arc<Shared>, group: GroupId, claim: Arc<GroupClaim>) -> Self {
        Self { shared: Arc::clone(shared), names: GroupNames::of(group), claim }
    }

    /// A disk on which files have their real names.
    pub(super) fn whole_directory(shared: &Arc<Shared>) -> Self {
        Self::new(shared, GroupId(0), Arc::new(GroupClaim))
    }

    fn physical_name(&self, name: &str) -> String {
        self.names.physical(name)
    }

    /// The real names of this group's files, unless another program has changed them.
    fn remembered_names(&self) -> Option<Vec<String>> {
        let prefix = Some(&self.names.prefix).filter(|prefix| !prefix.is_empty())?;
        let files = self.shared.lock_files();
        let own = files.names.range(prefix.clone()..).take_while(|it| it.starts_with(prefix));
        let own: Vec<String> = own.cloned().collect();
        drop(files);
        let (disk, identity) = (&self.shared.disk, self.physical_name(IDENTITY_FILE));
        let has_appeared = !own.contains(&identity) && disk.open(&identity).is_ok();
        (!has_appeared && own.iter().all(|name| disk.is_in_place(name))).then_some(own)
    }
}

impl Disk for GroupDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.remembered_names().map_or_else(|| self.shared.disk.list(), Ok)?;
        Ok(self.names.select(&names))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let name = self.physical_name(name);
        // Any earlier file with this name was checkpointed when it was removed or renamed.
        let file = self.shared.with_poison_guard(|| self.shared.disk.create(&name))?;
        let mut files = self.shared.lock_files();
        let file = Descriptor::new(file, name.clone(), files.directory_syncs);
        files.names.insert(name.clone());
        files.open.insert(name, Arc::clone(&file));
        drop(files);
        self.shared.descriptors.add(&file, &self.shared);
        Ok(Box::new(GroupFile::new(&self.shared, file, &self.claim)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let name = self.physical_name(name);
        // If the system has failed to write the file, only the journal has the good copy, and only a
        // sync tells. A reader would take the hole for the end of the log.
        self.shared.sync_if_journaled(&name)?;
        self.shared.disk.open(&name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (self.physical_name(from), self.physical_name(to));
        self.shared.checkpoint_file(&from)?;
        self.shared.checkpoint_file(&to)?;
        self.shared.with_poison_guard(|| self.shared.disk.rename(&from, &to))?;
        let mut files = self.shared.lock_files();
        let since = files.directory_syncs;
        files.names.remove(&from);
        files.names.insert(to.clone());
        if let Some(replaced) = files.open.remove(&to) {
            replaced.set_name(None, since);
        }
        if let Some(place) = files.open.remove(&from) {
            place.set_name(Some(to.clone()), since);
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
        files.names.remove(&name);
        if let Some(removed) = files.open.remove(&name) {
            removed.set_name(None, since);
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
