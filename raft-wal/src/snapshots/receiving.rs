//! Snapshots from another node: they arrive in chunks, and then wait for the write that installs them.

use raft_core::{Incoming, Snapshot, SnapshotId};
use raft_env::sync::lock;

use super::writing::TempSnapshotFile;
use super::{SnapshotNames, SnapshotStore};
use crate::disk::remove_best_effort;
use crate::error::WalError;

/// The chunks of this many bytes share a sync, whose latency would otherwise limit the transfer. No chunk
/// needs to be durable before the last one, because a start removes an incomplete snapshot.
const SYNC_BYTES: usize = 4 << 20;

/// A snapshot that is arriving from another node.
pub(super) struct IncomingSnapshot {
    snapshot: Snapshot,
    /// The number of bytes received.
    held: u64,
    growing: TempSnapshotFile,
}

impl SnapshotStore {
    /// Stores what a node received of a snapshot, and returns how many bytes are here. Pass the
    /// result to the node as [`Input::SnapshotHeld`](raft_core::Input). A complete snapshot is
    /// durable and matches its digest; if it does not match, the store discards it and returns zero
    /// bytes.
    ///
    /// # Errors
    /// [`WalError::NoSpace`]: the store has discarded what had arrived. Report zero bytes to the
    /// node, preferably after a pause, and it requests the snapshot again. [`WalError::Disk`]: end
    /// the process.
    pub fn store(&self, incoming: Incoming) -> Result<Option<(SnapshotId, u64)>, WalError> {
        let stored = match incoming {
            Incoming::Begin(snapshot) => self.begin_receive(snapshot).map(Some),
            Incoming::Chunk { snapshot, offset, bytes } => {
                self.receive_chunk(snapshot, offset, &bytes)
            }
            Incoming::Abandon(id) => {
                let mut slot = lock(&self.shared.arriving);
                if let Some(arriving) = slot.take_if(|it| it.snapshot.id() == id) {
                    remove_best_effort(self.disk(), &arriving.growing.file.name);
                }
                self.discard_received(&mut self.lock_names(), |snapshot| snapshot.id() == id);
                self.remove_obsolete();
                Ok(None)
            }
        };
        stored.map_err(|error| self.diagnose_missing_file(error))
    }

    fn begin_receive(&self, snapshot: Snapshot) -> Result<(SnapshotId, u64), WalError> {
        let id = snapshot.id();
        let mut slot = lock(&self.shared.arriving);
        if let Some(held) = self.received_bytes(slot.as_ref(), |known| *known == snapshot) {
            return Ok((id, held));
        }
        let mut growing = self.create_temp_file()?;
        growing.sync_bytes = SYNC_BYTES;
        let arriving = IncomingSnapshot { snapshot, held: 0, growing };
        if let Some(before) = slot.replace(arriving) {
            remove_best_effort(self.disk(), &before.growing.file.name);
        }
        if id.length == 0 {
            self.finish_receive(&mut slot)?;
        }
        Ok((id, 0))
    }

    fn receive_chunk(
        &self,
        id: SnapshotId,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Option<(SnapshotId, u64)>, WalError> {
        let mut slot = lock(&self.shared.arriving);
        let Some(arriving) = slot.as_mut().filter(|it| it.snapshot.id() == id) else {
            // The snapshot is complete, or nothing is here: it was abandoned, or found no room.
            let held = self.received_bytes(slot.as_ref(), |known| known.id() == id);
            return Ok(Some((id, held.unwrap_or_default())));
        };
        let follows = offset == arriving.held;
        let fits = bytes.len() as u64 <= arriving.snapshot.length - arriving.held;
        let mut outcome = Ok(());
        if follows && fits {
            outcome = arriving.growing.write(bytes).map_err(WalError::from_allocation_error);
            arriving.held = arriving.growing.length;
        }
        let is_complete = arriving.held == arriving.snapshot.length;
        if outcome.is_err()
            && let Some(arriving) = slot.take()
        {
            remove_best_effort(self.disk(), &arriving.growing.file.name);
        }
        outcome?;
        if is_complete {
            self.finish_receive(&mut slot)?;
        }
        Ok(Some((id, self.received_bytes(slot.as_ref(), |known| known.id() == id).unwrap_or(0))))
    }

    /// Completes the snapshot once all bytes are here, and discards it if they do not match.
    fn finish_receive(&self, slot: &mut Option<IncomingSnapshot>) -> Result<(), WalError> {
        let Some(IncomingSnapshot { snapshot, growing, .. }) = slot.take() else {
            return Ok(());
        };
        let name = growing.file.name.clone();
        let finished = growing.finish(snapshot.base.clone()).map_err(|error| {
            remove_best_effort(self.disk(), &name);
            WalError::from_allocation_error(error)
        });
        let (file, complete) = finished?;
        if complete == snapshot {
            self.lock_names().arrived.push((snapshot, file));
        } else {
            tracing::warn!(snapshot = %snapshot.id(), "a snapshot arrived damaged");
            remove_best_effort(self.disk(), &file.name);
        }
        Ok(())
    }

    fn discard_received(&self, names: &mut SnapshotNames, unwanted: impl Fn(&Snapshot) -> bool) {
        for (_, file) in names.arrived.extract_if(.., |(snapshot, _)| unwanted(snapshot)) {
            self.lock_state().obsolete.push(file.name);
        }
    }

    /// Commits a received snapshot: gives it its durable name, and removes those that it replaces.
    pub(crate) fn commit_received(&self, snapshot: &Snapshot) -> Result<(), WalError> {
        self.commit_received_keeping_obsolete(snapshot)?;
        self.remove_obsolete();
        Ok(())
    }

    /// The same without the slow part, for which the caller calls [`Self::remove_obsolete`].
    pub(crate) fn commit_received_keeping_obsolete(
        &self,
        snapshot: &Snapshot,
    ) -> Result<(), WalError> {
        let mut names = self.lock_names_for(snapshot);
        if self.lock_state().held.last() == Some(snapshot) {
            return Ok(());
        }
        let Some(place) = names.arrived.iter().position(|(arrived, _)| arrived == snapshot) else {
            let reason = format!("a snapshot, {}, that has not arrived", snapshot.id());
            return Err(WalError::Refused { reason });
        };
        let (_, mut file) = names.arrived.remove(place);
        if let Err(error) = self.commit_file(&names, &mut file, snapshot.clone()) {
            names.arrived.push((snapshot.clone(), file)); // It may only lack room, so keep it.
            return Err(error);
        }
        // The node will not ask for the older ones.
        self.discard_received(&mut names, |other| other.index() <= snapshot.index());
        Ok(())
    }

    /// The bytes received of a snapshot that is arriving or waits for its install.
    fn received_bytes(
        &self,
        arriving: Option<&IncomingSnapshot>,
        is_it: impl Fn(&Snapshot) -> bool,
    ) -> Option<u64> {
        if let Some(arriving) = arriving.filter(|arriving| is_it(&arriving.snapshot)) {
            return Some(arriving.held);
        }
        let names = self.lock_names();
        let (arrived, _) = names.arrived.iter().find(|(arrived, _)| is_it(arrived))?;
        Some(arrived.length)
    }
}
