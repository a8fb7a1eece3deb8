//! The receiver's side of one snapshot transfer: which bytes the storage gets, and when to request
//! more.
//!
//! The node requests a chunk by its offset from the *source*, the node that has offered the
//! snapshot. It passes each chunk to its storage, which answers with the number of bytes that it
//! holds. The node then requests that offset, so a request also acknowledges all bytes before it.
//! With *pipelining*, the source sends a window of chunks ahead of the requests, and a repeated
//! request makes it send everything from that offset again.
//!
//! **The storage gets each byte once, and in order**, whatever the network does. A chunk that
//! follows a gap is dropped, and the source learns of the gap from a repeated request.

use core::time::Duration;

use bytes::Bytes;

use crate::alarm::{Alarm, TimeNormalizer};
use crate::config::Config;
use crate::event::Ignored;
use crate::snapshot::{Incoming, Snapshot};
use crate::types::{Instant, NodeId};

/// For how many chunk timeouts a transfer may stand still before the node accepts another snapshot.
const CHUNK_RETRIES: u32 = 4;

/// The same if the source no longer leads, and has perhaps crashed.
const CHUNK_RETRIES_FORMER_LEADER: u32 = 2;

/// Chunk timeout, as a multiple of the time that the previous chunk took. A chunk is at most twice
/// as long as the previous one.
const CHUNK_TIMEOUT_FACTOR: u32 = 4;

/// The most election timeouts that the node waits for a chunk.
const ELECTION_TIMEOUTS_MAX: u32 = 100;

/// Pipelined chunks come in bursts, and the pause between two bursts must not look like a loss. So
/// each quick chunk lowers the expected wait only by one part in this many.
const WAIT_DECAY: u32 = 16;

/// A snapshot that this node fetches.
#[derive(Clone, Debug, Hash)]
pub(super) struct Download {
    pub(super) snapshot: Snapshot,
    source: NodeId,
    /// How many bytes of it the storage has; `None` until the storage has reported that.
    held: Option<u64>,
    /// The offset up to which chunks were passed to the storage.
    received: u64,
    /// How many of those chunks the storage has not answered yet.
    storing: u64,
    /// Whether the storage has lost its bytes.
    is_discarded: bool,
    /// Whether a chunk has come that begins after `received`.
    has_gap: bool,
    /// How many runs of duplicates may still begin. A *run* is a series of duplicate chunks with
    /// rising offsets, and each request after a timeout may cause one.
    runs_expected: u32,
    /// The end of the last duplicate that belonged to such a run.
    run_end: u64,
    /// Whether the storage has reported since the last request, so that the next one is due at
    /// once.
    is_ack_due: bool,
    /// When to request the next chunk, for the first time or again.
    ask_due: Instant,
    /// How long the node has lately waited for a chunk.
    wait: Duration,
    /// How long a chunk may take before the node requests it again: on a slow link it takes long,
    /// and a second copy would make that worse.
    chunk_timeout: Duration,
    /// Whether the next chunk was requested once or more often, if at all.
    asked: Option<ChunkAttempts>,
    /// When the transfer last made progress.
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
    /// The storage has lost the bytes, and has answered all chunks.
    Discarded,
}

impl Download {
    pub(super) const fn new(
        snapshot: Snapshot,
        source: NodeId,
        now: Instant,
        timeout: Duration,
    ) -> Self {
        Self {
            snapshot,
            source,
            held: None,
            received: 0,
            storing: 0,
            is_discarded: false,
            has_gap: false,
            runs_expected: 0,
            run_end: 0,
            is_ack_due: false,
            ask_due: now,
            wait: Duration::ZERO,
            chunk_timeout: timeout,
            asked: None,
            last_progress: now,
        }
    }

    pub(super) const fn source(&self) -> NodeId {
        self.source
    }

    /// Whether the node waits for the source, and not for its storage.
    const fn needs_chunk(&self) -> bool {
        self.held.is_some() && self.storing == 0
    }

    /// Whether nothing can happen until the chunk at this offset comes.
    pub(super) const fn waits_for(&self, offset: u64) -> bool {
        self.needs_chunk() && offset == self.received
    }

    pub(super) const fn next_request_at(&self) -> Instant {
        if self.needs_chunk() { self.ask_due } else { Instant::FAR_FUTURE }
    }

    /// Whether the transfer has stood still for so long that the node accepts another snapshot from
    /// `leader` instead. A transfer that waits for the storage is not stalled.
    pub(super) fn is_stalled(&self, now: Instant, leader: NodeId) -> bool {
        let times = if self.source == leader { CHUNK_RETRIES } else { CHUNK_RETRIES_FORMER_LEADER };
        self.needs_chunk() && now.since(self.last_progress) >= self.chunk_timeout * times
    }

    /// A leader, perhaps another one, offers the same content: the transfer continues with it.
    pub(super) fn on_offer(&mut self, now: Instant, from: NodeId) {
        if self.source != from {
            self.source = from;
            self.ask_due = now;
        }
        // The offer shows that this node hears the source, so the backoff of its requests ends.
        self.ask_due = self.ask_due.min(now.after(self.chunk_timeout));
    }

    /// The offset of the next request, if one is due: after a report of the storage, after a gap,
    /// or after a timeout. It records the request as sent.
    pub(super) fn poll_request(&mut self, now: Instant) -> Option<u64> {
        let offset = self.held?;
        if core::mem::take(&mut self.is_ack_due) {
            self.asked = Some(ChunkAttempts::Once);
        } else if self.storing > 0 {
            return None;
        } else if core::mem::take(&mut self.has_gap) {
            // Fast retransmit: the node requests the missing chunk at once. That chunk is lost and
            // not slow, so `asked` stays as it is, and the timeout does not double.
        } else if self.ask_due <= now && now < Instant::FAR_FUTURE {
            // A timeout. At `FAR_FUTURE` no later deadline exists, and requests would never end.
            self.asked = Some(ChunkAttempts::Again);
            self.runs_expected = self.runs_expected.saturating_add(1);
        } else {
            return None;
        }

        // The source sends a chunk for each request, even if this node hears none of them. So the
        // pause between requests grows with the time without progress (exponential backoff).
        let backoff = now.since(self.last_progress) / CHUNK_RETRIES;
        self.ask_due = now.after(self.chunk_timeout.max(backoff));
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
        // `known` counts the bytes at the start of the chunk that have arrived before.
        let known = if self.waits_for(offset) {
            0
        } else {
            self.fit_into_window(now, offset, bytes.len(), config.snapshot_window_bytes)
                .ok_or(Ignored::StaleSnapshot)?
        };
        if bytes.len() as u64 > self.snapshot.length - offset {
            return Err(Ignored::Malformed);
        }

        // The new part is copied, because a slice would keep the whole chunk in memory, which the
        // window does not account for.
        let bytes =
            if known == 0 { bytes.clone() } else { Bytes::copy_from_slice(&bytes[known..]) };
        let offset = self.received;
        self.received += bytes.len() as u64;
        self.storing += 1;
        // An acknowledgement that is still due names the offset of this chunk. Without pipelining,
        // the source would answer it with the same chunk again.
        if config.snapshot_window_bytes == 0 {
            self.is_ack_due = false;
        }
        self.adapt_chunk_timeout(now, config);
        self.last_progress = now;
        Ok(Incoming::Chunk { snapshot: self.snapshot.id(), offset, bytes })
    }

    /// How many bytes at the start of a pipelined chunk have arrived before. `None` if the chunk is
    /// of no use: the storage has failed or is a whole window behind, or the chunk follows a gap,
    /// or it is a duplicate.
    fn fit_into_window(
        &mut self,
        now: Instant,
        offset: u64,
        length: usize,
        window: u64,
    ) -> Option<usize> {
        let unstored = self.received - self.held?;
        if self.is_discarded || unstored >= window {
            return None;
        }
        let Some(known) = self.received.checked_sub(offset) else {
            self.has_gap = true;
            return None;
        };
        let known = usize::try_from(known).ok().filter(|&known| known < length);
        if known.is_none() {
            self.on_duplicate(now, offset, length);
        }
        known
    }

    /// Puts off the timeout for a duplicate that this node's own repeated request can explain.
    ///
    /// Such duplicates occupy the link and delay the next new chunk. A timeout would then cause
    /// more of them, for ever. But other duplicates, such as replayed messages, may never end, so
    /// they must not put off the retry of a lost request.
    fn on_duplicate(&mut self, now: Instant, offset: u64, length: usize) {
        if offset < self.run_end {
            // The offset has fallen back, so a new run begins.
            let Some(left) = self.runs_expected.checked_sub(1) else { return };
            self.runs_expected = left;
        }
        self.run_end = offset + length as u64;
        self.ask_due = now.after(self.chunk_timeout);
    }

    /// Sets how long the next chunk may take. If this one was requested more than once, the node
    /// cannot tell which request was answered, only that the chunk took longer than expected.
    fn adapt_chunk_timeout(&mut self, now: Instant, config: &Config) {
        let chunk_timeout = match self.asked.take() {
            Some(ChunkAttempts::Once) => {
                let took = now.since(self.last_progress);
                self.wait = match config.snapshot_window_bytes {
                    0 => took,
                    _ => took.max(self.wait.saturating_sub(self.wait / WAIT_DECAY)),
                };
                self.wait * CHUNK_TIMEOUT_FACTOR
            }
            Some(ChunkAttempts::Again) => self.chunk_timeout * 2,
            None => return,
        };
        let timeout = config.election_timeout;
        self.chunk_timeout = chunk_timeout.clamp(timeout, timeout * ELECTION_TIMEOUTS_MAX);
    }

    /// Notes the storage's report that it holds `bytes` bytes of the snapshot.
    pub(super) fn on_stored(&mut self, now: Instant, bytes: u64) -> Stored {
        // The first report tells what the storage had before the download. Each later one answers a
        // chunk, and must show more bytes than the last, or the storage has lost them.
        let is_answer = self.storing > 0;
        self.storing = self.storing.saturating_sub(1);
        if self.held.is_some_and(|held| bytes < held || (is_answer && bytes == held)) {
            self.is_discarded = true;
        }
        if self.is_discarded {
            // The download lasts until the storage has answered all chunks. Otherwise the remaining
            // answers would be taken for those of the next download.
            return if self.storing == 0 { Stored::Discarded } else { Stored::Unfinished };
        }
        if bytes >= self.snapshot.length {
            return Stored::Complete;
        }

        self.held = Some(bytes);
        self.received = if self.storing == 0 { bytes } else { self.received.max(bytes) };
        self.is_ack_due = true;
        self.ask_due = now;
        self.last_progress = now;
        Stored::Unfinished
    }

    /// Removes the times from this state, for model checking (see `Node::normalize_time`).
    pub(super) fn normalize_time(&mut self, normalizer: TimeNormalizer, timeout: Duration) {
        normalizer.normalize_deadline(&mut self.ask_due, Alarm::Heartbeat);
        let stall_timeout = timeout * CHUNK_RETRIES;
        normalizer.normalize_timer_start(&mut self.last_progress, stall_timeout, Alarm::Other);
        self.wait = Duration::ZERO;
        self.chunk_timeout = timeout;
        self.runs_expected = 0;
        self.run_end = 0;
    }
}
