//! The outbox holds messages back until the disk has what they promise (Figure 2: "updated on
//! stable storage before responding").
//!
//! The node does no I/O itself. Its caller *polls* it for work, and the node then *hands out*
//! messages and a write. A *ticket* identifies the write. When the write is durable, the caller
//! returns the ticket in a *receipt*. Several writes may be in flight, and their receipts may come
//! in any order. A write counts as durable only when all earlier writes are durable too.
//!
//! The caller may send every message at once, because none promises more than the disk has:
//!
//! - No message is handed out until the *vote record* (`HardState`: the current term and vote) is
//!   durable.
//! - A follower acknowledges only durable entries.
//! - A candidate's own vote and a leader's own entries count only when their receipt has come. So
//!   a leader can send entries while it is still writing them (thesis §10.2.1).

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use super::Node;
use crate::alarm::{Alarm, TimeNormalizer};
use crate::event::Ignored;
use crate::message::{Envelope, Message};
use crate::output::drain_into;
use crate::types::{DiskEpoch, GroupId, Instant, LogIndex, NodeId, Term};
use crate::write::{HardState, LogMark, Receipt, Write, WriteId};

/// How many messages may wait for the disk. Beyond that the oldest are dropped, which is safe
/// because Raft tolerates lost messages.
const WAITING_MESSAGES_MAX: usize = 4096;

/// Messages that wait to be sent, and writes in flight.
#[derive(Clone, Debug)]
pub(super) struct Outbox {
    /// Differs at each start of the node, so that a receipt from an earlier start matches no write.
    boot_id: u64,
    messages: Vec<Envelope>,
    writes: VecDeque<WriteInFlight>,
    /// The number of the last write that was handed out.
    last_number: u64,
    /// The vote record last put into a write.
    written: HardState,
    /// The latest vote record that is known to be durable.
    durable: HardState,
}

/// A write that was handed out, and does not count as durable yet.
#[derive(Clone, Debug)]
struct WriteInFlight {
    number: u64,
    /// The term and the end of the log when the write was handed out. The ticket repeats them.
    mark: LogMark,
    hard_state: HardState,
    /// How far the log is durable once this write is. At first that is the write's last index. If
    /// the log is truncated meanwhile, this index falls, because the write does not contain the
    /// entries that replace the truncated ones.
    covers: LogIndex,
    /// When it was handed out.
    since: Instant,
    /// Whether the receipt has arrived. The write then only waits for earlier writes.
    arrived: bool,
}

/// The fields that all messages of a node share.
#[derive(Clone, Copy, Debug)]
pub(super) struct EnvelopeHeader {
    pub(super) group: GroupId,
    pub(super) id: NodeId,
    pub(super) term: Term,
    /// Rises whenever the sender finds that its disk may have lost acknowledged entries.
    pub(super) disk_epoch: DiskEpoch,
}

impl EnvelopeHeader {
    pub(super) fn envelope_to(self, to: NodeId, message: Message) -> Envelope {
        let Self { group, id: from, term, disk_epoch } = self;
        Envelope { group, from, to, term, disk_epoch, message }
    }
}

impl Outbox {
    pub(super) fn new(boot_id: u64, hard_state: HardState) -> Self {
        Self {
            boot_id,
            messages: Vec::new(),
            writes: VecDeque::new(),
            last_number: 0,
            written: hard_state,
            durable: hard_state,
        }
    }

    pub(super) fn push(&mut self, envelope: Envelope) {
        self.messages.push(envelope);
    }

    /// Whether this vote record would survive a crash now.
    pub(super) fn is_durable(&self, hard_state: HardState) -> bool {
        self.durable == hard_state
    }

    /// Hands out the messages if the current vote record is durable. Messages of an earlier term no
    /// longer mean anything and are dropped.
    pub(super) fn flush_if_durable(&mut self, current: HardState, out: &mut Vec<Envelope>) {
        self.messages.retain(|envelope| envelope.term == current.term);
        if self.is_durable(current) {
            drain_into(&mut self.messages, out);
        } else {
            let too_many = self.messages.len().saturating_sub(WAITING_MESSAGES_MAX);
            self.messages.drain(..too_many);
        }
    }

    /// When the oldest write that is not durable was handed out.
    pub(super) fn oldest_write(&self) -> Option<Instant> {
        self.writes.front().map(|write| write.since)
    }

    /// Notes that the log was truncated: writes in flight count only up to the entry before `from`.
    pub(super) fn truncate_from(&mut self, from: LogIndex) {
        for write in &mut self.writes {
            write.covers = write.covers.min(from.prev());
        }
    }

    /// Hashes the state for the model checker. The numbers that only tell tickets apart are left
    /// out.
    pub(super) fn fingerprint(&self, hasher: &mut impl Hasher) {
        let Self { boot_id: _, messages, writes, last_number: _, written, durable } = self;
        (messages, written, durable, writes.len()).hash(hasher);
        for write in writes {
            let WriteInFlight { number: _, mark, hard_state, covers, since, arrived } = write;
            (mark, hard_state, covers, since, arrived).hash(hasher);
        }
    }

    pub(super) fn normalize_time(&mut self, normalizer: TimeNormalizer, timeout: Duration) {
        for write in &mut self.writes {
            normalizer.normalize_timer_start(&mut write.since, timeout, Alarm::Disk);
        }
    }

    /// Notes a receipt. Returns how far the log is durable now, or `None` if the oldest write still
    /// lacks its receipt. Fails if no write in flight waits for this receipt.
    fn on_write_receipt(&mut self, ticket: &WriteId) -> Result<Option<LogIndex>, Ignored> {
        let awaits_this_receipt = |write: &WriteInFlight| {
            Some(self.boot_id) == ticket.boot_id
                && write.number == ticket.number
                && write.mark == ticket.mark
                && !write.arrived
        };
        let Some(place) = self.writes.iter().position(awaits_this_receipt) else {
            return Err(Ignored::ForeignReceipt);
        };
        self.writes[place].arrived = true;

        // Writes count in order, up to the first one that still lacks its receipt.
        let mut durable_index = None;
        while let Some(write) = self.writes.front()
            && write.arrived
        {
            self.durable = write.hard_state;
            durable_index = Some(write.covers);
            self.writes.pop_front();
        }
        Ok(durable_index)
    }
}

impl Node {
    /// Whether there are changes that no write has handed out yet.
    pub(super) fn has_unwritten(&self) -> bool {
        self.log.has_unwritten()
            || self.hard_state != self.outbox.written
            || self.snapshots.unwritten.is_some()
    }

    /// Takes all changes that no write has handed out yet, as one write: the vote, the snapshot,
    /// the truncation, the entries.
    pub(super) fn take_write(&mut self) -> Write {
        let has_vote_record_changed = self.hard_state != self.outbox.written;
        let hard_state = if has_vote_record_changed { Some(self.hard_state) } else { None };
        let snapshot = self.snapshots.unwritten.take().map(Box::new);
        let (truncate_from, entries) = self.log.take_unwritten();
        let mark = LogMark { term: self.hard_state.term, index: self.log.last().index };

        // Start to measure how long these entries take to be committed. Without a known leader,
        // the measurement would include the wait for an election.
        if !entries.is_empty() && mark.index > self.commit_index && self.leader().is_some() {
            self.commit_time.start(mark.index.0, self.now);
        }

        let outbox = &mut self.outbox;
        outbox.last_number += 1;
        outbox.written = self.hard_state;
        outbox.writes.push_back(WriteInFlight {
            number: outbox.last_number,
            mark,
            hard_state: self.hard_state,
            covers: mark.index,
            since: self.now,
            arrived: false,
        });
        let ticket = WriteId { boot_id: Some(outbox.boot_id), number: outbox.last_number, mark };
        let group = self.config.group;
        Write { ticket, group, hard_state, snapshot, truncate_from, entries }
    }

    /// Handles the receipt of a durable write.
    pub(super) fn on_written(&mut self, receipt: &Receipt) {
        let vote_record_before = self.outbox.durable;
        let oldest_write_since = self.outbox.oldest_write();
        let durable_index = match self.outbox.on_write_receipt(&receipt.ticket) {
            Ok(Some(index)) => index,
            Ok(None) => return, // The receipt waits until the earlier writes are durable too.
            Err(why) => return self.report_ignored_input(None, why),
        };
        self.log.set_durable_index(durable_index);

        // Elections get more time if disks are slow, so the node measures how long its disk takes
        // to store a vote record while there is no leader.
        let has_stored_vote_record = self.outbox.durable != vote_record_before;
        if has_stored_vote_record
            && self.leader().is_none()
            && let Some(since) = oldest_write_since
        {
            self.backoff.on_vote_stored(self.now.since(since), self.config.election_timeout);
        }

        // A leader steps down if its disk stays behind the commit index for too long.
        self.compare_disk_with_commit();
        // A candidate's own vote and a leader's own entries count only once they are durable.
        self.count_own_vote();
        self.advance_commit_index();
    }
}
