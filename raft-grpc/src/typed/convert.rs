//! Moving a cluster over from another state machine.

use raft_state_machine::RestoreError;

use super::codec::ReadBack;
use super::format::Contents;
use super::machine::capture;
use super::replicated::Replicated;
use super::responses::Responses;
use crate::api::rescue::Backup;

/// Migration: turns the backup of another state machine into that of a [`Typed`](super::Typed).
/// `convert` makes the new state from the bytes of the old snapshot. Blocks the thread.
///
/// The backup keeps its position and its time, so indexes and timestamps go on rising. The new cluster
/// cannot tell which [ids](crate::CommandId) the old one has applied. So it refuses all that are
/// older than the backup with [`IdRefusal::TooOld`](crate::IdRefusal::TooOld): they may have counted.
///
/// A typed node refuses the data directories of another state machine, and adds no command to them.
///
/// The [guide](crate::guide::typed#move-a-cluster-over) has all the steps.
///
/// # Errors
/// Those of the old capture, and of `convert`. Writing the new backup fails if its state does not read back.
#[doc(alias = "migrate")]
pub fn convert_backup<A: Replicated>(
    old: Backup,
    convert: impl FnOnce(&[u8]) -> Result<A, RestoreError>,
) -> Result<Backup, RestoreError> {
    let mut snapshot = Vec::new();
    old.state.write(&mut snapshot)?;
    let responses = Responses::refusing_until(old.position.index);
    let contents = Contents { responses, ..Contents::new(convert(&snapshot)?) };
    Ok(Backup { state: capture(contents, ReadBack::Equal, drop), ..old })
}
