//! The receiver's side of one transfer: which bytes the storage gets, and when to request more.
//!
//! **The storage gets each byte once, and in order**, whatever the network does. A chunk behind a gap
//! is dropped, and the sender learns of the gap from a repeated request.

use core::time::Duration;

use bytes::Bytes;

use crate::alarm::{Alarm, TimeNormalizer};
use crate::config::Config;
use crate::event::Ignored;
use crate::snapshot::{Incoming, Snapshot};
use crate::types::{Instant, NodeId};

/// How many times the node requests a chunk again before it accepts another snapshot.
const CHUNK_RETRIES: u32 = 4;

/// How many times it does so if the source no longer leads, and has perhaps crashed.
const CHUNK_RETRIES_FORMER_LEADER: u32 = 2;

/// Chunk timeout, as a multiple of the time that the previous chunk took. A chunk is at most twice
/// as long as the previous one.
const CHUNK_TIMEOUT_FACTOR: u32 = 4;

/// The most election timeouts that the node waits for a chunk.
const ELECTION_TIMEOUTS_MAX: u32 = 100;

/// Pipelined chunks come in bursts, and the pause between two must not look like a loss. So each
/// quick chunk lowers the expected wait only by this fraction.
const WAIT_DECAY: u32 = 16;

/// A snapshot that this node fetches.
#[derive(Clone, Debug, Hash)]
pub(super) struct Download {
    pub(super) snapshot: Snapshot,
    source: NodeId,
    /// How many bytes of it the storage has; `None` until the storage has reported that.
    held: Option<u64>,
    /// The end of the chunks that the storage has got.
    received: u64,
    /// How many of them it has not answered yet.
    storing: u64,
    /// Whether the storage has lost its bytes.
    is_discarded: bool,
    /// Whether a chunk has come that begins after `received`.
    has_gap: bool,
    /// How many runs of duplicates may still begin: one for each request after a timeout.
    runs_expected: u32,
    /// The end of the last duplicate that belonged to such a run.
    run_end: u64,
    /// Whether the storage has reported since the last request.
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

    /// Whether the transfer has stood still for so long that the node accepts this leader's snapshot
    /// instead. While the storage is writing, the sender has not stopped.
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
        // The offer has arrived, so the backoff ends.
        self.ask_due = self.ask_due.min(now.after(self.chunk_timeout));
    }

    /// The offset of the next request, if one is due.
    pub(super) fn poll_request(&mut self, now: Instant) -> Option<u64> {
        let offset = self.held?;
        if core::mem::take(&mut self.is_ack_due) {
            self.asked = Some(ChunkAttempts::Once);
        } else if self.storing > 0 {
            return None;
        } else if core::mem::take(&mut self.has_gap) {
            // Fast retransmit. The chunk is lost and not slow, so this is no reason for a longer timeout.
        } else if self.ask_due <= now && now < Instant::FAR_FUTURE {
            self.asked = Some(ChunkAttempts::Again);
            self.runs_expected = self.runs_expected.saturating_add(1);
        } else {
            return None;
        }
        // Exponential backoff: the source sends a chunk for each request, also to a node that hears nothing.
        let backoff = now.since(self.last_progress) / CHUNK_RETRIES;
        self.ask_due = now.after(self.chunk_timeout.max(backoff));
        Some(offset)
    }

    /// Returns the part of a chunk that the storage lacks.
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
        let known = if self.waits_for(offset) {
            0
        } else {
            self.fit_into_window(now, offset, bytes.len(), config.snapshot_window_bytes)
                .ok_or(Ignored::StaleSnapshot)?
        };
        if bytes.len() as u64 > self.snapshot.length - offset {
            return Err(Ignored::Malformed);
        }
        // A slice would keep the whole chunk in memory, beyond the window.
        let bytes =
            if known == 0 { bytes.clone() } else { Bytes::copy_from_slice(&bytes[known..]) };
        let offset = self.received;
        self.received += bytes.len() as u64;
        self.storing += 1;
        // Without pipelining, an acknowledgement that is still due would fetch this chunk again.
        if config.snapshot_window_bytes == 0 {
            self.is_ack_due = false;
        }
        self.adapt_chunk_timeout(now, config);
        self.last_progress = now;
        Ok(Incoming::Chunk { snapshot: self.snapshot.id(), offset, bytes })
    }

    /// How many bytes at the start of a pipelined chunk are here already. `None` if it is of no use.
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

    /// Duplicates occupy the link, and a timeout now would cause more of them, for ever. But those that
    /// no request explains may never end, so they must not put off the retry of a lost one.
    fn on_duplicate(&mut self, now: Instant, offset: u64, length: usize) {
        if offset < self.run_end {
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

    /// Notes that the storage has so many bytes.
    pub(super) fn on_stored(&mut self, now: Instant, bytes: u64) -> Stored {
        let is_answer = self.storing > 0;
        self.storing = self.storing.saturating_sub(1);
        if self.held.is_some_and(|held| bytes < held || (is_answer && bytes == held)) {
            self.is_discarded = true;
        }
        if self.is_discarded {
            // The remaining answers must not be taken for those of the next download.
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
