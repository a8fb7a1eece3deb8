//! The disk of one group, which sees only the files of that group.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use raft_core::GroupId;

use super::directory::SharedDirectory;
use crate::disk::{Disk, DiskFile};
use crate::identity::{IDENTITY_FILE, JOURNAL_FILE};

/// The prefix of the files of a shared log.
const SHARED_PREFIX: &str = "shared.";

/// The prefix of the files of all groups except 0.
const PREFIX: &str = "group-";

/// The real name of the `IDENTITY` of group 0. Its other files have the names of a single log.
/// Without a file `IDENTITY`, a program that does not know the journal refuses the directory. This
/// name also shows that there must be a journal.
pub(super) const IDENTITY_OF_FIRST: &str = "group-0.IDENTITY";

/// The mapping between the names that the log of a group uses, and those in the directory.
pub(crate) struct GroupNames {
    /// Empty for group 0, which may have been a single log before.
    prefix: String,
}

impl GroupNames {
    /// Those of the log that all groups share.
    pub(crate) fn of_shared_log() -> Self {
        Self { prefix: SHARED_PREFIX.to_owned() }
    }

    /// Files have their real names, because those of group 0 do.
    pub(crate) fn whole_directory() -> Self {
        Self::of(GroupId(0))
    }

    pub(crate) fn of(group: GroupId) -> Self {
        let prefix = if group.0 == 0 { String::new() } else { format!("{PREFIX}{}.", group.0) };
        Self { prefix }
    }

    pub(crate) fn physical(&self, name: &str) -> String {
        if self.prefix.is_empty() && name == IDENTITY_FILE {
            return IDENTITY_OF_FIRST.to_owned();
        }
        format!("{}{name}", self.prefix)
    }

    /// The name of this file within the group, if it belongs to the group.
    pub(crate) fn logical<'a>(&self, real: &'a str) -> Option<&'a str> {
        if self.prefix.is_empty() {
            if real == IDENTITY_OF_FIRST {
                return Some(IDENTITY_FILE);
            }
            let is_shared = real.starts_with(JOURNAL_FILE) || real.starts_with(SHARED_PREFIX);
            return (!is_shared && !has_group_prefix(real)).then_some(real);
        }
        real.strip_prefix(&self.prefix)
    }

    /// The names within the group of those files that belong to it.
    pub(crate) fn select(&self, names: &[String]) -> Vec<String> {
        names.iter().filter_map(|real| self.logical(real)).map(str::to_owned).collect()
    }
}

/// The group and the rest of a name with a prefix.
fn split_prefix(real: &str) -> Option<(GroupId, &str)> {
    let (number, rest) = real.strip_prefix(PREFIX)?.split_once('.')?;
    Some((GroupId(number.parse().ok()?), rest))
}

/// The group that a file belongs to, if it is of any.
pub(crate) fn owner_of(real: &str) -> GroupId {
    split_prefix(real).map_or(GroupId(0), |(group, _)| group)
}

/// Whether the name has a group prefix, which occurs only in a directory with several groups.
pub(super) fn has_group_prefix(real: &str) -> bool {
    split_prefix(real).is_some()
}

/// The name of a file within its group.
pub(crate) fn without_prefix(real: &str) -> &str {
    split_prefix(real).map_or(real, |(_, rest)| rest)
}

/// The groups that have a log among these files, in order.
pub(crate) fn groups_with_logs<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<GroupId> {
    let files = names.into_iter().filter_map(|name| split_prefix(name));
    let logs = files.filter(|(_, rest)| *rest == IDENTITY_FILE).map(|(group, _)| group);
    logs.collect::<BTreeSet<_>>().into_iter().collect()
}

/// The claim on the files of a group. Every disk and file that can write to them holds it.
pub(super) struct GroupClaim;

/// The files of one group.
pub(crate) struct GroupDisk {
    shared: Arc<SharedDirectory>,
    names: GroupNames,
    claim: Arc<GroupClaim>,
}

impl GroupDisk {
    pub(super) fn new(
        shared: &Arc<SharedDirectory>,
        names: GroupNames,
        claim: Arc<GroupClaim>,
    ) -> Self {
        Self { shared: Arc::clone(shared), names, claim }
    }

    pub(crate) fn unclaimed(shared: &Arc<SharedDirectory>, names: GroupNames) -> Self {
        Self::new(shared, names, Arc::new(GroupClaim))
    }

    fn writable(&self, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        Box::new(GroupFile {
            file,
            shared: Arc::clone(&self.shared),
            _claim: Arc::clone(&self.claim),
        })
    }

    /// The real names of this group's files, unless another program has changed them.
    fn remembered_names(&self) -> Option<Vec<String>> {
        let prefix = Some(&self.names.prefix).filter(|prefix| !prefix.is_empty())?;
        let names = self.shared.names();
        let own = names.range(prefix.clone()..).take_while(|it| it.starts_with(prefix));
        let own: Vec<String> = own.cloned().collect();
        drop(names);
        let (disk, identity) = (&self.shared.disk, self.names.physical(IDENTITY_FILE));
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
        let name = self.names.physical(name);
        let file = self.shared.change(|| self.shared.disk.create(&name))?;
        self.shared.names().insert(name);
        Ok(self.writable(file))
    }

    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.writable(self.shared.disk.open_to_write(&self.names.physical(name))?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.shared.disk.open(&self.names.physical(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (self.names.physical(from), self.names.physical(to));
        self.shared.change(|| self.shared.disk.rename(&from, &to))?;
        let mut names = self.shared.names();
        names.remove(&from);
        names.insert(to);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let name = self.names.physical(name);
        self.shared.change(|| self.shared.disk.remove(&name))?;
        self.shared.names().remove(&name);
        Ok(())
    }

    fn is_in_place(&self, name: &str) -> bool {
        // Without the journal, the next start would not take this for a directory of several groups.
        [&self.names.physical(name), JOURNAL_FILE]
            .iter()
            .all(|name| self.shared.disk.is_in_place(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.shared.sync_names()
    }

    fn random(&self) -> io::Result<u64> {
        self.shared.disk.random()
    }
}

/// A file that is open for writing.
struct GroupFile {
    file: Box<dyn DiskFile>,
    shared: Arc<SharedDirectory>,
    _claim: Arc<GroupClaim>,
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the file's own method")]
impl DiskFile for GroupFile {
    fn bytes(&self) -> io::Result<u64> {
        self.file.bytes()
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(into, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.shared.change(|| self.file.write_at(bytes, offset))
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.shared.allocate(|| self.file.allocate(bytes))
    }

    fn sync(&self) -> io::Result<()> {
        self.shared.sync_file(|| self.file.sync())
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
