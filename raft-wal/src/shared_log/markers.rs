//! The [markers](crate::marker) of the groups that share a directory.

use std::sync::Arc;

use raft_core::GroupId;

use super::SharedLog;
use crate::marker::{Marker, MarkerKind, RESERVE_FILE, reserve_room};
use crate::shared_disk::group::{GroupDisk, GroupNames};

impl SharedLog {
    /// The marker of the log with this id. Does not wait for the disk.
    #[doc(hidden)]
    #[must_use]
    pub fn marker(&self, group: GroupId, log: u128, kind: MarkerKind) -> Marker {
        let (disk, prefix) =
            (self.whole_directory(), GroupNames::of(group).physical(&kind.prefix(log)));
        let names = self.0.disk.shared.names();
        let own = names.range(prefix.clone()..).take_while(|name| name.starts_with(&prefix));
        Marker::find(Arc::new(disk), prefix.clone(), own)
    }

    /// Sets room aside for markers, if there is any. Waits for the disk.
    #[doc(hidden)]
    pub fn reserve_room_for_markers(&self) {
        if !self.0.disk.shared.names().contains(RESERVE_FILE) {
            reserve_room(&self.whole_directory());
        }
    }

    fn whole_directory(&self) -> GroupDisk {
        GroupDisk::unclaimed(&self.0.disk.shared, GroupNames::whole_directory())
    }
}
