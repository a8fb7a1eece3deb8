//! The sliding window of a snapshot's sender. With *pipelining*, the sender does not wait for a
//! request for each chunk, but keeps up to a *window* of bytes in flight, as TCP does.
//!
//! Each request of the peer names the offset up to which the peer has stored the snapshot.
//!
//! - If the offset has risen, the request acknowledges the bytes before it. The window widens by
//!   the newly acknowledged bytes (slow start).
//! - Otherwise a chunk was lost. The sender *closes* the window, that is, sets it to zero, and
//!   sends again from that offset (go-back-N). A closed window still lets one chunk travel at a
//!   time.

use core::time::Duration;

use super::FIRST_CHUNK_BYTES;
use crate::alarm::{Alarm, TimeNormalizer};
use crate::config::Config;
use crate::snapshot::{ChunkOrder, SnapshotId};
use crate::types::{Instant, NodeId};

/// The window also decays with time, and so settles at the number of bytes that the peer
/// acknowledges in this many election timeouts. With a larger window, chunks would only queue up in
/// the sender's memory, which adds up when many transfers share a link.
const HORIZON: u32 = 10;

/// A large window is divided into at least this many chunks, so that some travel while others are
/// stored.
const CHUNKS_MIN: u64 = 4;

/// The chunks for one peer that has chosen pipelining.
#[derive(Clone, Debug, Hash)]
pub(super) struct Pipeline {
    pub(super) to: NodeId,
    /// The limit of the window: the smaller of the limits that the two nodes have configured.
    pub(super) window_max: u64,
    transfer: Option<Upload>,
}

/// The transfer of one snapshot.
#[derive(Clone, Debug, Hash)]
struct Upload {
    snapshot: SnapshotId,
    /// The offset of the peer's last request.
    acknowledged: u64,
    acknowledged_at: Instant,
    /// The offset of the next chunk.
    next: u64,
    /// How many bytes may be in flight. The window begins closed, so that the first chunks travel
    /// one at a time, and the peer can measure a round trip.
    window: u64,
}

impl Pipeline {
    pub(super) const fn new(to: NodeId, window_max: u64) -> Self {
        Self { to, window_max, transfer: None }
    }

    /// Moves the window for the peer's request. `offset` must lie within the snapshot.
    pub(super) fn on_request(
        &mut self,
        now: Instant,
        snapshot: SnapshotId,
        offset: u64,
        config: &Config,
    ) {
        let (next, window) = match self.transfer.take() {
            // The request acknowledges more bytes.
            Some(upload) if upload.snapshot == snapshot && upload.acknowledged < offset => {
                let horizon = config.election_timeout.saturating_mul(HORIZON);
                let decayed = decay(upload.window, now.since(upload.acknowledged_at), horizon);
                // The decay does not take the window below one full chunk. Otherwise, with slow
                // answers, pipelining would send less than a transfer without it.
                let floor = upload.window.min(config.snapshot_chunk_bytes_max);
                let newly_acknowledged = offset - upload.acknowledged;
                let widened = decayed.max(floor).saturating_add(newly_acknowledged);
                (upload.next.max(offset), widened)
            }
            // A transfer begins, or a chunk was lost: send from `offset`, with a closed window.
            Some(_) | None => (offset, 0),
        };
        let window = window.min(self.window_max);
        self.transfer =
            Some(Upload { snapshot, acknowledged: offset, acknowledged_at: now, next, window });
    }

    /// The next chunk for the storage to read, if the window has room for it. If nothing is in
    /// flight, one chunk always fits.
    pub(super) fn next_order(&self, chunk_bytes_max: u64) -> Option<ChunkOrder> {
        let &Upload { snapshot, acknowledged, next, window, .. } = self.transfer.as_ref()?;
        let chunk_bytes = (window / CHUNKS_MIN).max(FIRST_CHUNK_BYTES).min(chunk_bytes_max);
        let unsent_bytes = snapshot.length.saturating_sub(next);
        let bytes_max = chunk_bytes.min(unsent_bytes);
        if bytes_max == 0 {
            return None; // The whole snapshot is sent.
        }
        let in_flight = next - acknowledged;
        if in_flight > 0 && in_flight + bytes_max > window {
            return None;
        }
        Some(ChunkOrder { to: self.to, snapshot, offset: next, bytes_max })
    }

    /// Notes that the chunk of `order` was read and sent, with `length` bytes. `length` is `None`
    /// if the storage no longer has the snapshot.
    pub(super) fn on_sent(&mut self, order: &ChunkOrder, length: Option<u64>) {
        let Some(transfer) = &mut self.transfer else { return };
        if transfer.snapshot != order.snapshot || transfer.next != order.offset {
            return; // A request has moved the window while the storage was reading.
        }
        match length {
            Some(length) => transfer.next += length,
            None => self.transfer = None,
        }
    }

    /// Removes the times from this state, for model checking (see `Node::normalize_time`).
    pub(super) fn normalize_time(&mut self, normalizer: TimeNormalizer) {
        if let Some(transfer) = &mut self.transfer {
            normalizer.normalize_deadline(&mut transfer.acknowledged_at, Alarm::Other);
        }
    }
}

/// What remains of `bytes` after `elapsed`: the share `horizon / (horizon + elapsed)`. Over many
/// short steps, that approximates an exponential decay with the time constant `horizon`.
fn decay(bytes: u64, elapsed: Duration, horizon: Duration) -> u64 {
    let (elapsed, horizon) = (elapsed.as_nanos(), horizon.as_nanos());
    let lost = u128::from(bytes) * elapsed / (horizon + elapsed);
    bytes - u64::try_from(lost).unwrap_or(bytes)
}
