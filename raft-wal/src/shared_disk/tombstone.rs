//! Deleting the files of a group. A tombstone keeps what the node had promised with them.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use raft_core::{
    DirectoryId, DiskEpoch, GroupId, HardState, LogIndex, LogPosition, NodeId, Restored, Term,
};

use super::group::{GroupNames, owner_of, without_prefix};
use crate::disk::{Disk, NamedFile, remove, rename_there_and_back, sync_directory};
use crate::error::{DiskError, OpenError};
use crate::format::{SECTOR_BYTES, put_u32, put_u64, u32_at, u64_at};
use crate::identity::{IDENTITY_FILE, is_temp_file_name};
use crate::inspect::Inspector;

/// The names of a tombstone, before the number of the group: while it is written, while the files
/// of the group are removed, and after that. Those files get the first prefix before they go.
const TEMPORARY: &str = "deleting.tmp-";
const DELETING: &str = "deleting-";
const DELETED: &str = "deleted-";

const MAGIC: &[u8; 8] = b"RAFTTOMB";
const AT_CRC: usize = 8;
const AT_FIELDS: usize = 16;

/// How many lineages of a group a tombstone tells apart. They fill its sector.
const LINEAGES_MAX: usize = 12;
const FIELDS_BEFORE_LINEAGES: usize = 10;

/// What a node must remember of a deleted log, to take part in its group again: a new log has to
/// begin with this vote and a later disk epoch, and with [`last_in`](Self::last_in) its
/// lineage as [lost](Restored::lost).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tombstone {
    /// The term and the vote.
    pub hard_state: HardState,
    /// The last entry that the node may have acknowledged.
    pub last: LogPosition,
    /// No deleted log has voted or acknowledged anything on top of this index. Unlike `last`, it
    /// ignores terms, which mean nothing between a cluster and its restored backup.
    pub index_max: LogIndex,
    /// The disk epoch of the log.
    pub disk_epoch: DiskEpoch,
    /// Whether the log or the tombstone was too damaged to tell. The other fields mean nothing
    /// then, and this directory must not take part in the group until the group has removed it.
    pub is_unknown: bool,
    /// The last entry in each lineage, by its cluster id, the newest lineage first. A restore under
    /// the same number begins another one, whose terms and indexes mean nothing in the first.
    lineages: [Option<(DirectoryId, LogPosition)>; LINEAGES_MAX],
    /// The last entry whose lineage is not known.
    last_in_any: LogPosition,
}

impl Tombstone {
    const UNKNOWN: Self = Self {
        hard_state: HardState { term: Term(0), voted_for: None },
        last: LogPosition::ZERO,
        index_max: LogIndex(0),
        disk_epoch: DiskEpoch(0),
        is_unknown: true,
        lineages: [None; LINEAGES_MAX],
        last_in_any: LogPosition::ZERO,
    };

    /// The last entry that the node may have acknowledged in the lineage with this cluster id, or in
    /// any lineage.
    #[must_use]
    pub fn last_in(&self, cluster: Option<DirectoryId>) -> LogPosition {
        let lineages = self.lineages.iter().flatten();
        let meant = lineages.filter(|it| cluster.is_none_or(|cluster| it.0 == cluster));
        meant.map(|it| it.1).fold(self.last_in_any, LogPosition::max)
    }

    /// The last entry whose lineage is not known, and that of each lineage, for
    /// [`Node::with_losses`](raft_core::Node::with_losses).
    #[must_use]
    pub fn losses(&self) -> (LogPosition, Vec<(DirectoryId, LogPosition)>) {
        (self.last_in_any, self.lineages.iter().flatten().copied().collect())
    }

    fn add_to_lineage(&mut self, cluster: DirectoryId, last: LogPosition) {
        let is_own = |it: &Option<(DirectoryId, _)>| it.is_some_and(|it| it.0 == cluster);
        let place = self.lineages.iter().position(is_own).unwrap_or(LINEAGES_MAX - 1);
        self.lineages[..=place].rotate_right(1);
        match self.lineages[0].replace((cluster, last)) {
            Some((id, before)) if id == cluster => self.lineages[0] = Some((id, before.max(last))),
            Some((_, oldest)) => self.last_in_any = self.last_in_any.max(oldest),
            None => {}
        }
    }

    /// A tombstone from what the other members know.
    pub(crate) fn from_bounds(term: Term, last: LogPosition, disk_epoch: DiskEpoch) -> Self {
        let (hard_state, index_max) = (HardState { term, voted_for: None }, last.index.next());
        Self { hard_state, last, last_in_any: last, index_max, disk_epoch, ..Self::default() }
    }

    /// Adds the promises of the log in these files, if there is one.
    pub(crate) fn with_files(self, log: Arc<dyn Disk>, group: GroupId) -> Result<Self, OpenError> {
        match Inspector::on(log, format!("group {}", group.0)).recover() {
            Ok(log) => Ok(log.map_or(self, |log| self.with_log(&log.restored))),
            Err(OpenError::Corrupt { .. }) => Ok(Self::UNKNOWN),
            Err(error) => Err(error),
        }
    }

    /// Adds the promises of a later log.
    pub(crate) fn with_log(mut self, log: &Restored) -> Self {
        let last = log.entries.last().map_or(log.base.position, raft_core::Entry::position);
        let index_max =
            if log.hard_state.term > last.term { last.index.next() } else { last.index };
        // A longer log has all that was committed of the earlier one, or belongs to a restored group,
        // whose terms may be lower.
        let earlier = if last.index > self.last.index { last } else { self.last };
        let configurations = log.configurations();
        let named = configurations.iter().find_map(|(at, it)| Some((*at, it.cluster()?)));
        let unnamed = match named {
            Some((named_at, cluster)) => {
                self.add_to_lineage(cluster, last.max(log.lost));
                // If the id was never committed, the entries before it are in a lineage with another.
                // A later configuration shows that it was.
                let is_committed = configurations.iter().any(|it| it.0 > named_at);
                let mut before =
                    log.entries.iter().filter(|it| it.index < named_at && !is_committed);
                before.next_back().map_or(LogPosition::ZERO, raft_core::Entry::position)
            }
            None => last.max(log.lost),
        };
        // A sole member promises nothing to others, and its id never changes.
        let mut before_name = configurations.iter().take_while(|it| it.1.cluster().is_none());
        let was_alone = before_name.all(|it| it.1.nodes().count() == 1);
        let unnamed =
            if was_alone && log.lost == LogPosition::ZERO { LogPosition::ZERO } else { unnamed };
        Self {
            hard_state: later_of(self.hard_state, log.hard_state),
            last: earlier.max(last).max(log.lost),
            index_max: self.index_max.max(index_max).max(log.lost.index),
            disk_epoch: self.disk_epoch.max(log.disk_epoch),
            last_in_any: self.last_in_any.max(unnamed),
            ..self
        }
    }

    pub(crate) fn encode(&self) -> [u8; SECTOR_BYTES] {
        let Self { hard_state, last, index_max, disk_epoch, is_unknown, lineages, last_in_any } =
            *self;
        let (term, vote) = (hard_state.term.0, hard_state.voted_for.map_or(0, NodeId::get));
        let fields =
            [term, vote, last.term.0, last.index.0, disk_epoch.0, is_unknown.into(), index_max.0];
        let lineages = lineages.into_iter().flatten().flat_map(|(cluster, last)| {
            [cluster.get() as u64, (cluster.get() >> 64) as u64, last.term.0, last.index.0]
        });
        let fields = fields.into_iter().chain([1, last_in_any.term.0, last_in_any.index.0]);
        let mut copy = [0; SECTOR_BYTES];
        copy[..AT_CRC].copy_from_slice(MAGIC);
        for (at, field) in (AT_FIELDS..).step_by(8).zip(fields.chain(lineages)) {
            put_u64(&mut copy, at, field);
        }
        let crc = crc32c::crc32c(&copy[AT_FIELDS..]);
        put_u32(&mut copy, AT_CRC, crc);
        copy
    }

    pub(crate) fn decode(copy: &[u8]) -> Option<Self> {
        let field = |number: usize| u64_at(copy, AT_FIELDS + 8 * number);
        let position = |number| LogPosition::new(Term(field(number)), LogIndex(field(number + 1)));
        let lineage = |place| {
            let at = FIELDS_BEFORE_LINEAGES + 4 * place;
            let cluster = u128::from(field(at)) | u128::from(field(at + 1)) << 64;
            Some((DirectoryId::new(cluster)?, position(at + 2)))
        };
        let is_whole =
            copy.starts_with(MAGIC) && u32_at(copy, AT_CRC) == crc32c::crc32c(&copy[AT_FIELDS..]);
        is_whole.then(|| Self {
            hard_state: HardState { term: Term(field(0)), voted_for: NodeId::new(field(1)) },
            last: position(2),
            disk_epoch: DiskEpoch(field(4)),
            is_unknown: field(5) != 0,
            index_max: LogIndex(field(6)),
            // Release 0.1.2 told no lineages apart.
            last_in_any: position(if field(7) == 0 { 2 } else { 8 }),
            lineages: std::array::from_fn(lineage),
        })
    }
}

/// A state that keeps the promises of both. Two lineages may have other votes in one term.
fn later_of(one: HardState, other: HardState) -> HardState {
    if one.term == other.term && one.voted_for.zip(other.voted_for).is_some_and(|it| it.0 != it.1) {
        return HardState { term: Term(one.term.0.saturating_add(1)), voted_for: None };
    }
    std::cmp::max_by_key(one, other, |it| (it.term, it.voted_for.is_some()))
}

fn file_name(stage: &str, group: GroupId) -> String {
    format!("{stage}{}", group.0)
}

/// The file of a finished deletion.
pub(crate) fn deleted_file_name(group: GroupId) -> String {
    file_name(DELETED, group)
}

/// The group whose finished deletion this file is.
pub(crate) fn deleted_group(name: &str) -> Option<GroupId> {
    name.strip_prefix(DELETED)?.parse().ok().map(GroupId)
}

pub(super) fn exists(names: &BTreeSet<String>, group: GroupId) -> bool {
    is_deleting(names, group) || names.contains(&file_name(DELETED, group))
}

/// Whether a deletion has begun, and has not ended: the files that are left are no log.
pub(super) fn is_deleting(names: &BTreeSet<String>, group: GroupId) -> bool {
    names.contains(&file_name(DELETING, group))
}

pub(super) fn any_exists(names: &BTreeSet<String>) -> bool {
    names.iter().any(|name| name.starts_with(DELETED))
}

pub(super) fn read(directory: &dyn Disk, group: GroupId) -> Result<Tombstone, OpenError> {
    let name = file_name(DELETED, group);
    let (copies, _) = NamedFile::read(directory, &name, 2 * SECTOR_BYTES as u64)?;
    let (copies, _) = copies.as_chunks::<SECTOR_BYTES>();
    Ok(copies.iter().find_map(|copy| Tombstone::decode(copy)).unwrap_or(Tombstone::UNKNOWN))
}

/// Deletes the log on the disk `log`, which is that of this group in `directory`.
pub(super) fn delete(
    directory: &dyn Disk,
    group: GroupId,
    log: Arc<dyn Disk>,
) -> Result<(), OpenError> {
    let mut names = log.list().map_err(DiskError::context("list", "the directory"))?;
    let deleting = file_name(DELETING, group);
    // An earlier attempt may have removed a part of the log.
    let has_begun = match directory.open(&deleting) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        opened => opened.map(|_| true).map_err(DiskError::context("open", &deleting))?,
    };
    if has_begun {
        let all = directory.list().map_err(DiskError::context("list", "the directory"))?;
        names.extend(GroupNames::of(group).select(&set_aside_names(&all)));
    } else {
        let earlier = match read(directory, group) {
            Err(OpenError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => None,
            earlier => Some(earlier?),
        };
        let tombstone = earlier.unwrap_or_default().with_files(log, group)?;
        write(directory, group, &tombstone, deleting)?;
    }
    sync_directory(directory)?;
    Ok(remove_files(directory, group, &names)?)
}

fn write(
    directory: &dyn Disk,
    group: GroupId,
    tombstone: &Tombstone,
    name: String,
) -> Result<(), DiskError> {
    let temporary = file_name(TEMPORARY, group);
    remove(directory, &temporary)?;
    let mut file = NamedFile::create(directory, temporary)?;
    file.write(&[tombstone.encode(); 2].concat(), 0)?;
    file.sync()?;
    file.rename(directory, name)
}

/// Finishes the deletions that the end of the last run has interrupted.
pub(super) fn finish_deletions(directory: &dyn Disk) -> Result<(), DiskError> {
    let names = directory.list().map_err(DiskError::context("list", "the directory"))?;
    let real_names = [names.clone(), set_aside_names(&names)].concat();
    for name in &names {
        if let Some(Ok(number)) = name.strip_prefix(DELETING).map(str::parse) {
            let group = GroupId(number);
            // The leading zero keeps it a tombstone meanwhile.
            let (padded, deleting) = (format!("{DELETING}0{number}"), file_name(DELETING, group));
            rename_there_and_back(directory, &deleting, &padded)?;
            sync_directory(directory)?;
            remove_files(directory, group, &GroupNames::of(group).select(&real_names))?;
        }
    }
    for name in names.iter().filter(|name| name.starts_with(TEMPORARY)) {
        remove(directory, name)?;
    }
    Ok(())
}

/// The former names of the files that [`remove_files`] has renamed, but not removed.
fn set_aside_names(names: &[String]) -> Vec<String> {
    names.iter().filter_map(|name| name.strip_prefix(TEMPORARY)).map(str::to_owned).collect()
}

/// Makes the end of each deletion durable, after [`finish_deletions`]. If its last sync has failed, a
/// power cut could begin it again, and remove the group's next log.
pub(super) fn sync_finished_deletions(directory: &dyn Disk) -> Result<(), DiskError> {
    let names = directory.list().map_err(DiskError::context("list", "the directory"))?;
    let group_of = |name: &String| deleted_group(name).filter(|it| *name == deleted_file_name(*it));
    let mut groups = BTreeSet::from_iter(names.iter().filter_map(group_of));
    for name in names.iter().filter(|name| is_of_log(without_prefix(name))) {
        groups.remove(&owner_of(name));
    }
    for &group in &groups {
        rename_there_and_back(directory, &file_name(DELETED, group), &file_name(DELETING, group))?;
    }
    if groups.is_empty() { Ok(()) } else { sync_directory(directory) }
}

/// Whether a log has made this file of a group: group 0 sees those of other programs too.
pub(crate) fn is_of_log(name: &str) -> bool {
    let is_data = name.starts_with("segment-") || name.starts_with("snapshot-");
    is_data || name == IDENTITY_FILE || is_temp_file_name(name)
}

fn remove_files(directory: &dyn Disk, group: GroupId, names: &[String]) -> Result<(), DiskError> {
    // A removal cannot be repeated after a failed sync, because its name is forgotten, so the file could
    // come back into the group's next log. A rename can.
    let mut set_aside = Vec::new();
    for name in names.iter().filter(|name| is_of_log(name)) {
        let real = GroupNames::of(group).physical(name);
        if is_temp_file_name(name) {
            remove(directory, &real)?;
        } else {
            let temporary = format!("{TEMPORARY}{real}");
            rename_there_and_back(directory, &temporary, &real)?;
            set_aside.push(temporary);
        }
    }
    sync_directory(directory)?;
    for name in &set_aside {
        remove(directory, name)?;
    }
    let deleting = file_name(DELETING, group);
    let renamed = directory.rename(&deleting, &file_name(DELETED, group));
    renamed.map_err(DiskError::context("rename", &deleting))?;
    sync_directory(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tombstone_with_many_lineages_keeps_each_promise() {
        let cluster = |number: u64| DirectoryId::new(u128::from(number) << 70 | 1);
        let last = |number: u64| LogPosition::new(Term(number), LogIndex(100 - number));
        let mut tombstone = Tombstone::default();
        for number in 1..=14 {
            tombstone.add_to_lineage(cluster(number).unwrap(), last(number));
        }
        tombstone.add_to_lineage(cluster(9).unwrap(), last(1));
        let read = Tombstone::decode(&tombstone.encode()).unwrap();
        assert_eq!(read, tombstone);
        for number in 1..=14 {
            // The two oldest count in every lineage.
            assert_eq!(read.last_in(cluster(number)), last(number.max(2)));
        }
        assert_eq!((read.last_in(None), read.last_in(cluster(99))), (last(14), last(2)));
    }
}
