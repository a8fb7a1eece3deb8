//! Inspection of a directory with several groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft_core::GroupId;

use super::group::Group;
use super::recovery::{self, Found};
use crate::disk::Disk;
use crate::error::OpenError;
use crate::identity::Identity;
use crate::inspect::Inspector;
use crate::recovery::group::StoredLog;
use crate::report::Damage;
use crate::shared_disk::group::{GroupNames, groups_with_logs};
use crate::shared_disk::replay::journal_header;
use crate::shared_disk::view::GroupView;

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
            groups.filter(|it| it.1.head.is_some() == has_log).map(|it| *it.0).collect()
        };
        let (groups, deleted_groups, damaged_groups) =
            (ids(true), ids(false), found.damaged_groups());
        let damages = found.damages.into_values().collect();
        Ok(Some(SharedLogSummary { groups, damaged_groups, deleted_groups, damages }))
    }

    /// The groups that have a log in a directory of several, in order. Empty for the directory of a single log.
    ///
    /// # Errors
    /// If the directory cannot be listed, or a start would refuse its [shared log](Self::shared_log).
    pub fn groups(&self) -> Result<Vec<GroupId>, OpenError> {
        let mut all = BTreeSet::from_iter(groups_with_logs(&self.file_names()?));
        if let Some(SharedLogSummary { groups, deleted_groups, .. }) = self.shared_log()? {
            all.retain(|it| deleted_groups.binary_search(it).is_err());
            all.extend(groups);
        }
        Ok(all.into_iter().collect())
    }

    /// Narrows a directory of several groups to the log of one. In a shared log it has no
    /// [segments](Self::segments) of its own: [`recover`](Self::recover) gives its entries.
    ///
    /// # Errors
    /// If a start would refuse the directory.
    pub fn group(self, group: GroupId) -> Result<Self, OpenError> {
        let (found, names) = (self.read_shared_log()?, GroupNames::of(group));
        let directory: Arc<dyn Disk> = Arc::new(self.disk);
        let (view, shared) = match found {
            None => (GroupView::with_journal(directory, names)?, None),
            Some(Found { header, groups, .. }) => {
                let with_owner = |log: StoredLog| {
                    let (cluster, node) = (header.cluster, header.node);
                    Box::new((Identity { cluster, node, incarnation: log.head.id }, group, log))
                };
                let shared = groups.by_id.get(&group).and_then(Group::stored_log).map(with_owner);
                (GroupView::without_journal(directory, names), shared)
            }
        };
        let accept_data_loss = self.accept_data_loss;
        Ok(Self { accept_data_loss, shared, ..Self::on(Arc::new(view), self.dir) })
    }
}
