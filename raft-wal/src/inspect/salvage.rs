//! The rescue of a group whose shared log cannot be read: its snapshots are files of their own.

use std::sync::Arc;

use raft_core::{NodeId, Restored};

use super::{Inspector, Recovered, RefusedLog, placeholder_membership};
use crate::error::OpenError;
use crate::identity::Identity;
use crate::snapshots::{SnapshotFiles, SnapshotStore};

impl Inspector {
    /// Like [`recover`](Self::recover). But of a [group](Self::group) whose shared log is refused, it
    /// gives the newest whole snapshot, without a vote or entries. No node may start from that.
    ///
    /// # Errors
    /// The reason why a start would be refused, if there is no such snapshot.
    #[doc(hidden)]
    pub fn salvage(self) -> Result<Option<Recovered>, OpenError> {
        let Some(refused) = &self.refused else { return self.recover() };
        let files = SnapshotFiles::from_names(&self.file_names()?);
        let (directory_id, snapshot) =
            files.newest_whole(&self.disk).ok_or_else(|| refused.error())?;
        let nobody = NodeId::new(u64::MAX).expect("it is not zero");
        let (cluster, node) = refused.owner.clone().unwrap_or((String::new(), nobody));
        let restored = Restored {
            base: snapshot.base.clone(),
            snapshot: Some(snapshot.clone()),
            ..Restored::empty(placeholder_membership())
        };
        Ok(Some(Recovered {
            identity: Identity { cluster, node, directory_id },
            restored,
            snapshots: SnapshotStore::of_group(Arc::new(self.disk), directory_id, vec![snapshot]),
            is_end_unknown: true,
        }))
    }
}

impl RefusedLog {
    pub(crate) fn error(&self) -> OpenError {
        OpenError::corrupt(&self.damage.file, self.damage.offset, &self.damage.what)
    }
}
