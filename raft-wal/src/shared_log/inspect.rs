//! Inspection of a directory with several groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft_core::GroupId;

use super::group::GroupLogState;
use super::recovery::{self, Found};
use crate::disk::{Disk, is_media_error};
use crate::error::OpenError;
use crate::format::shared::SHARED_FORMAT_VERSION;
use crate::identity::{IDENTITY_FILE, Identity};
use crate::inspect::{Inspector, RefusedLog};
use crate::recovery::group::StoredLog;
use crate::report::Damage;
use crate::shared_disk::group::{GroupNames, groups_with_logs, owner_of, without_prefix};
use crate::shared_disk::journal::journal_header;
use crate::shared_disk::view::GroupView;
use crate::snapshots::is_snapshot;

/// The groups and the damage that a start would find in a [`SharedLog`](crate::SharedLog).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharedLogSummary {
    /// The groups whose logs it has, in order.
    pub groups: Vec<GroupId>,
    /// Those of them that lack entries. A snapshot may still stand for these.
    pub damaged_groups: Vec<GroupId>,
    /// The groups of which it has only a tombstone.
    pub deleted_groups: Vec<GroupId>,
    /// The first damage in each segment, be it only to a copy or to entries that are not needed.
    pub damages: Vec<Damage>,
}

impl Inspector {
    fn read_shared_log(&self) -> Result<Option<Found>, OpenError> {
        let names = self.file_names()?;
        recovery::read(&self.disk, &names, journal_header(&self.disk, &names)?)
    }

    /// Reads the [`SharedLog`](crate::SharedLog) in the directory, if there is one, and needs as much
    /// memory as a start.
    ///
    /// # Errors
    /// The reason why a start would be refused.
    pub fn shared_log(&self) -> Result<Option<SharedLogSummary>, OpenError> {
        let Some(found) = self.read_shared_log()? else { return Ok(None) };
        let ids = |has_log| {
            let groups = found.groups.by_id.iter();
            groups.filter(|(_, group)| group.head.is_some() == has_log).map(|(id, _)| *id).collect()
        };
        let groups = ids(true);
        let deleted_groups = ids(false);
        let damaged_groups = found.damaged_groups();
        let damages = found.damages.into_values().collect();
        Ok(Some(SharedLogSummary { groups, damaged_groups, deleted_groups, damages }))
    }

    /// The damage to the segments behind this error, and the groups that have files to rescue. `None` if it
    /// has another cause, such as a wrong name or permission: once that is fixed, nothing is lost.
    fn survivors_of(&self, error: &OpenError) -> Option<(Damage, BTreeSet<GroupId>)> {
        let damage = match error {
            OpenError::Corrupt { file, offset, what, .. } => {
                Damage { file: file.clone(), offset: *offset, what: what.clone() }
            }
            OpenError::Io { file, source, .. } if is_media_error(source) => {
                Damage { file: file.clone(), offset: 0, what: source.to_string() }
            }
            _ => return None,
        };
        let names = self.file_names().ok()?;
        recovery::segment_ids(&names).ok()?;
        let journal = journal_header(&self.disk, &names).ok()?;
        // A journal of an earlier release may have writes that the files lack.
        if journal.is_some_and(|header| header.version != SHARED_FORMAT_VERSION) {
            return None;
        }
        let snapshots = names.iter().filter(|real| is_snapshot(without_prefix(real)));
        let groups = BTreeSet::from_iter(
            snapshots.map(|real| owner_of(real)).chain(groups_with_logs(&names)),
        );
        (!groups.is_empty()).then_some((damage, groups))
    }

    /// The groups that have a log in a directory of several, in order. Empty for the directory of a single log.
    /// If damage makes a start refuse the [shared log](Self::shared_log), the groups with files of their own.
    ///
    /// # Errors
    /// If the directory cannot be listed, or a start would refuse it and no group can be rescued.
    pub fn groups(&self) -> Result<Vec<GroupId>, OpenError> {
        let mut all = BTreeSet::from_iter(groups_with_logs(&self.file_names()?));
        match self.shared_log() {
            Ok(None) => {}
            Ok(Some(SharedLogSummary { groups, deleted_groups, .. })) => {
                all.retain(|it| deleted_groups.binary_search(it).is_err());
                all.extend(groups);
            }
            Err(error) => {
                let (_, survivors) = self.survivors_of(&error).ok_or(error)?;
                all = survivors;
            }
        }
        Ok(all.into_iter().collect())
    }

    fn group_of_refused_log(self, group: GroupId, error: OpenError) -> Result<Self, OpenError> {
        let survivors = self.survivors_of(&error).filter(|(_, groups)| groups.contains(&group));
        let (damage, _) = survivors.ok_or(error)?;
        let names = self.file_names()?;
        let owner = recovery::segment_ids(&names)?.into_iter().find_map(|id| {
            let (header, _) = recovery::read_segment(&self.disk, id).ok()??;
            Some((header.cluster, header.node))
        });
        // A group that is not imported yet has its whole log in its own files.
        let is_imported = !names.contains(&GroupNames::of(group).physical(IDENTITY_FILE));
        let refused = is_imported.then_some(RefusedLog { damage, owner });
        let view = GroupView::without_journal(Arc::new(self.disk), GroupNames::of(group));
        let accept_data_loss = self.accept_data_loss;
        Ok(Self { accept_data_loss, refused, ..Self::on(Arc::new(view), self.dir) })
    }

    /// Narrows a directory of several groups to the log of one. In a shared log it has no
    /// [segments](Self::segments) of its own: [`recover`](Self::recover) gives its entries. If damage makes a
    /// start refuse the shared log, `recover` fails too, but the group's snapshots can be rescued.
    ///
    /// # Errors
    /// If a start would refuse the directory, and nothing of this group can be rescued.
    pub fn group(self, group: GroupId) -> Result<Self, OpenError> {
        let found = match self.read_shared_log() {
            Ok(found) => found,
            Err(error) => return self.group_of_refused_log(group, error),
        };
        let names = GroupNames::of(group);
        let directory: Arc<dyn Disk> = Arc::new(self.disk);
        let (view, shared) = match found {
            None => (GroupView::with_journal(directory, names)?, None),
            Some(Found { header, groups, .. }) => {
                let with_owner = |log: StoredLog| {
                    let cluster = header.cluster;
                    let node = header.node;
                    Box::new((Identity { cluster, node, directory_id: log.head.id }, group, log))
                };
                let shared =
                    groups.by_id.get(&group).and_then(GroupLogState::stored_log).map(with_owner);
                (GroupView::without_journal(directory, names), shared)
            }
        };
        let accept_data_loss = self.accept_data_loss;
        Ok(Self { accept_data_loss, shared, ..Self::on(Arc::new(view), self.dir) })
    }
}
