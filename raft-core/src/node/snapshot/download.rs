//! The receiver's side of one snapshot transfer: which bytes the storage gets, and when to request
//! more.
//!
//! The *source* is the node that has offered the snapshot. The *storage* belongs to this node's
//! caller, and writes the bytes to disk. A download repeats three steps:
//!
//! 1. The storage *reports* how many bytes of the snapshot it has.
//! 2. The node requests that offset from the source. This also acknowledges all earlier bytes.
//! 3. The source sends a chunk, and the node passes it to the storage.
//!
//! With *pipelining*, the source sends a *window* of bytes ahead of the requests. If the node then
//! repeats a request, the source sends everything from that offset again, which is a *resend*.
//!
//! **The storage gets each byte once, and in order**, whatever the network does. The node drops a
//! chunk that follows a gap, and repeats its request.

use core::time::Duration;

use bytes::Bytes;

use crate::alarm::{Alarm, TimeNormalizer};
use crate::config::Config;
use crate::event::Ignored;
use crate::snapshot::{Incoming, Snapshot};
use crate::types::{Instant, NodeId};

/// For how many chunk timeouts a transfer may stand still before the node accepts another snapshot.
const CHUNK_RETRIES: u32 = 4;

/// The lower limit that applies if the source no longer leads, and so has perhaps crashed.
const CHUNK_RETRIES_FORMER_LEADER: u32 = 2;

/// The chunk timeout is this many times the recent wait for a chunk. The margin is needed because
/// the next chunk may be twice as long as the previous one.
const CHUNK_TIMEOUT_FACTOR: u32 = 4;

/// The longest chunk timeout, in election timeouts.
const ELECTION_TIMEOUTS_MAX: u32 = 100;

/// With pipelining, each chunk lowers `recent_wait` by at most `1 / WAIT_DECAY` of its value.
/// Chunks come in bursts, and a burst must not shorten the timeout so much that the next pause
/// exceeds it.
const WAIT_DECAY: u32 = 16;

/// A snapshot that this node fetches.
#[derive(Clone, Debug, Hash)]
pub(super) struct Download {
    pub(super) snapshot: Snapshot,
    source: NodeId,
    /// How many bytes the storage has, by its last report; `None` until its first report.
    stored: Option<u64>,
    /// How many bytes the storage will have once it has stored all chunks that it was given.
    received: u64,
    /// For how many chunks the storage has not reported yet.
    chunks_storing: u64,
    /// Whether the storage has lost the bytes of this download.
    is_discarded: bool,
    /// Whether a chunk has come that begins after `received`, so an earlier chunk is missing.
    has_gap: bool,
    /// How many resends may still begin to arrive: one for each request after a timeout.
    resends_expected: u32,
    /// The offset at which the last duplicate chunk of a resend ended.
    resend_end: u64,
    /// Whether the storage has reported since the last request. The next request acknowledges
    /// those bytes, and is due at once.
    is_ack_due: bool,
    /// When to request the next chunk, for the first time or again.
    request_due: Instant,
    /// How long the node has lately waited for a chunk.
    recent_wait: Duration,
    /// How long a chunk may take before the node requests it again. This adapts to the link,
    /// because a needless second copy would make a slow link slower.
    chunk_timeout: Duration,
    /// How often the next chunk was requested; `None` if not at all.
    attempts: Option<ChunkAttempts>,
    /// When the last new chunk or the last report of the storage came.
    last_progress: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ChunkAttempts {
    Once,
    Again,
}

/// The state of a download after a report of the storage.
pub(super) enum Stored {
    Unfinished,
    Complete,
    /// The storage has lost the bytes, and no more reports will come.
    Discarded,
}

impl Download {
    pub(super) const fn new(
        snapshot: Snapshot,
        source: NodeId,
        now: Instant,
        election_timeout: Duration,
    ) -> Self {
        Self {
            snapshot,
            source,
            stored: None,
            received: 0,
            chunks_storing: 0,
            is_discarded: false,
            has_gap: false,
            resends_expected: 0,
            resend_end: 0,
            is_ack_due: false,
            request_due: now,
            recent_wait: Duration::ZERO,
            chunk_timeout: election_timeout,
            attempts: None,
            last_progress: now,
        }
    }

    pub(super) const fn source(&self) -> NodeId {
        self.source
    }

    /// Whether the node waits for the source, and not for its storage.
    const fn needs_chunk(&self) -> bool {
        self.stored.is_some() && self.chunks_storing == 0
    }

    /// Whether nothing can happen until the chunk at this offset comes.
    pub(super) const fn waits_for(&self, offset: u64) -> bool {
        self.needs_chunk() && offset == self.received
    }

    /// When the next request is due, or `FAR_FUTURE` while the node waits for its storage.
    pub(super) const fn next_request_at(&self) -> Instant {
        if self.needs_chunk() { self.request_due } else { Instant::FAR_FUTURE }
    }

    /// Whether the download has stood still for so long that the node gives it up for a different
    /// snapshot, which `leader` offers. Waiting for the storage does not count as standing still.
    pub(super) fn is_stalled(&self, now: Instant, leader: NodeId) -> bool {
        let timeouts =
            if self.source == leader { CHUNK_RETRIES } else { CHUNK_RETRIES_FORMER_LEADER };
        self.needs_chunk() && now.since(self.last_progress) >= self.chunk_timeout * timeouts
    }

    /// Notes that the leader `from` offers this same snapshot. If `from` is a new leader, the
    /// download continues from there at once.
    pub(super) fn on_offer(&mut self, now: Instant, from: NodeId) {
        if self.source != from {
            self.source = from;
            self.request_due = now;
        }
        // `poll_request` backs off in case this node cannot hear the source. The offer shows that
        // it can, so the next request waits for one chunk timeout at most.
        self.request_due = self.request_due.min(now.after(self.chunk_timeout));
    }

    /// Returns the offset to request, if a request is due, and records that request as sent.
    pub(super) fn poll_request(&mut self, now: Instant) -> Option<u64> {
        let Some(offset) = self.stored else {
            // The storage has not yet reported where the download begins.
            return None;
        };
        // At `FAR_FUTURE` no later deadline can be set, so timeouts would repeat without end.
        let has_timed_out = self.request_due <= now && now < Instant::FAR_FUTURE;

        if self.is_ack_due {
            self.is_ack_due = false;
            self.attempts = Some(ChunkAttempts::Once);
        } else if self.chunks_storing > 0 {
            return None; // The storage is about to report a later offset.
        } else if self.has_gap {
            // Request the missing chunk without waiting for the timeout (fast retransmit). The
            // chunk is lost and not slow, so this is no attempt that doubles the chunk timeout.
            self.has_gap = false;
        } else if has_timed_out {
            self.attempts = Some(ChunkAttempts::Again);
            self.resends_expected = self.resends_expected.saturating_add(1);
        } else {
            return None;
        }

        // The source may hear this node while this node cannot hear the source. Each request then
        // wastes a chunk. So the pause between requests grows with the time without progress.
        let backoff = now.since(self.last_progress) / CHUNK_RETRIES;
        self.request_due = now.after(self.chunk_timeout.max(backoff));
        Some(offset)
    }

    /// Returns the part of a chunk that the storage lacks, or the reason to ignore the chunk.
    pub(super) fn on_chunk(
        &mut self,
        now: Instant,
        offset: u64,
        bytes: &Bytes,
        config: &Config,
    ) -> Result<Incoming, Ignored> {
        if bytes.is_empty() {
            return Err(Ignored::Malformed);
        }
        if !self.waits_for(offset) {
            // Only pipelining makes any other chunk useful.
            if !self.has_room_in_window(config.snapshot_window_bytes) {
                return Err(Ignored::StaleSnapshot);
            }
            if offset > self.received {
                self.has_gap = true;
                return Err(Ignored::StaleSnapshot);
            }
        }
        // The first `known` bytes of the chunk have arrived before.
        let known = usize::try_from(self.received - offset).unwrap_or(usize::MAX);
        if known >= bytes.len() {
            self.on_duplicate(now, offset, bytes.len());
            return Err(Ignored::StaleSnapshot);
        }
        if bytes.len() as u64 > self.snapshot.length - offset {
            return Err(Ignored::Malformed); // The chunk goes beyond the end of the snapshot.
        }

        let new_bytes = if known == 0 {
            bytes.clone()
        } else {
            // A slice would keep the whole chunk in memory, but only the new bytes count against
            // the window. So they are copied.
            Bytes::copy_from_slice(&bytes[known..])
        };
        let new_offset = self.received;
        self.received += new_bytes.len() as u64;
        self.chunks_storing += 1;
        if !is_pipelined(config) {
            // An acknowledgement that is still due would request the offset of this very chunk,
            // and the source would send the chunk again.
            self.is_ack_due = false;
        }
        self.adapt_chunk_timeout(now, config);
        self.last_progress = now;
        Ok(Incoming::Chunk { snapshot: self.snapshot.id(), offset: new_offset, bytes: new_bytes })
    }

    /// Whether the storage can take a chunk ahead of the requests: it is ready, has not failed, and
    /// has fewer than `window_bytes` still to store. Without pipelining, `window_bytes` is 0.
    const fn has_room_in_window(&self, window_bytes: u64) -> bool {
        let Some(stored) = self.stored else { return false };
        let unstored_bytes = self.received - stored;
        !self.is_discarded && unstored_bytes < window_bytes
    }

    /// Handles a chunk whose bytes have all arrived before.
    ///
    /// After a needless timeout, the source resends chunks that were only slow. These duplicates
    /// occupy the link and delay the next new chunk. Another timeout would cause another resend,
    /// and so on for ever. So each duplicate of a resend restarts the timeout.
    ///
    /// Other duplicates, such as replayed messages, may never end. They do not restart the timeout,
    /// or the node might never repeat a lost request.
    fn on_duplicate(&mut self, now: Instant, offset: u64, length: usize) {
        // Offsets rise within a resend, so a lower offset cannot belong to the last resend.
        if offset < self.resend_end {
            if self.resends_expected == 0 {
                return; // No request of this node explains the duplicate.
            }
            self.resends_expected -= 1;
        }
        self.resend_end = offset + length as u64;
        self.request_due = now.after(self.chunk_timeout);
    }

    /// Sets how long the next chunk may take, when a new chunk has arrived.
    fn adapt_chunk_timeout(&mut self, now: Instant, config: &Config) {
        let attempts = self.attempts.take();
        let chunk_timeout = match attempts {
            Some(ChunkAttempts::Once) => {
                let took = now.since(self.last_progress);
                self.recent_wait = if is_pipelined(config) {
                    let decayed = self.recent_wait.saturating_sub(self.recent_wait / WAIT_DECAY);
                    took.max(decayed)
                } else {
                    took
                };
                self.recent_wait * CHUNK_TIMEOUT_FACTOR
            }
            // The node cannot tell which request was answered, only that the timeout was too short.
            Some(ChunkAttempts::Again) => self.chunk_timeout * 2,
            // The chunk came ahead of any request, so there is no wait to measure.
            None => return,
        };
        let shortest = config.election_timeout;
        self.chunk_timeout = chunk_timeout.clamp(shortest, shortest * ELECTION_TIMEOUTS_MAX);
    }

    /// Notes the storage's report that it has `bytes` bytes of the snapshot.
    pub(super) fn on_stored(&mut self, now: Instant, bytes: u64) -> Stored {
        let is_report_of_chunk = self.chunks_storing > 0;
        self.chunks_storing = self.chunks_storing.saturating_sub(1);
        if let Some(before) = self.stored {
            // The storage shows a failure by a count that falls, or that a chunk does not raise.
            let has_failed = bytes < before || (is_report_of_chunk && bytes == before);
            if has_failed {
                self.is_discarded = true;
            }
        }
        if self.is_discarded {
            // The download lasts until the storage has reported on all chunks. Otherwise the next
            // download would take the remaining reports for its own.
            return if self.chunks_storing == 0 { Stored::Discarded } else { Stored::Unfinished };
        }
        if bytes >= self.snapshot.length {
            return Stored::Complete;
        }

        self.stored = Some(bytes);
        // Chunks that the storage is still working on stay counted in `received`.
        self.received = if self.chunks_storing == 0 { bytes } else { self.received.max(bytes) };
        self.is_ack_due = true;
        self.request_due = now;
        self.last_progress = now;
        Stored::Unfinished
    }

    /// Removes the times from this state, for model checking (see `Node::normalize_time`).
    pub(super) fn normalize_time(&mut self, normalizer: TimeNormalizer, timeout: Duration) {
        normalizer.normalize_deadline(&mut self.request_due, Alarm::Heartbeat);
        let stall_timeout = timeout * CHUNK_RETRIES;
        normalizer.normalize_timer_start(&mut self.last_progress, stall_timeout, Alarm::Other);
        self.recent_wait = Duration::ZERO;
        self.chunk_timeout = timeout;
        self.resends_expected = 0;
        self.resend_end = 0;
    }
}

const fn is_pipelined(config: &Config) -> bool {
    config.snapshot_window_bytes > 0
}
