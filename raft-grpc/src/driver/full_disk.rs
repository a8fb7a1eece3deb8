//! Decides which commands the log has room for. Without room, the node continues everything that
//! needs no more space.
//!
//! Writes become durable in order. If commands waited for space, a vote behind them would wait too,
//! and delay an election. So the log gets only commands that certainly fit, and the last space is
//! reserved for votes.
//!
//! The log can lack room for three reasons:
//!
//! - **The next segment is not ready.** The log writes into preallocated files, its *segments*.
//!   Proposals and messages wait until the next one is prepared.
//! - **The group is throttled.** The groups of a *host* share one log, whose size has a *budget*.
//!   The log can hold a group back until that group has dropped entries. Proposals wait.
//! - **The disk is full.** A leader refuses proposals and [hands over](super::leadership). A
//!   follower drops messages with commands. To the leader they seem lost, so it sends few of them,
//!   and heartbeats still arrive. Leader and follower both serve reads, and writes resume by
//!   themselves when there is space again.

use std::task::Waker;

use bytes::Bytes;
use raft_core::{Entry, Envelope, Message, Payload};
use raft_wal::{Space, Wal};

use crate::unfit::Unfit;

/// The size of a batch without its entries, including a vote and a truncation.
const BATCH_BYTES: u64 = 1024;
/// The size of an entry without its command: the header of its record, and padding.
const ENTRY_BYTES: u64 = 56;

/// The free space of the log. The driver reads it at the beginning of each *turn*, in which it
/// handles one batch of input, and subtracts what it admits during that turn.
#[derive(Debug, Default)]
pub(crate) struct LogSpace {
    is_full: bool,
    /// Whether the budget of a host holds the log back.
    is_throttled: bool,
    /// How many bytes the log can still take in this turn.
    room: u64,
    /// The size of the current segment.
    segment_bytes: u64,
}

impl LogSpace {
    /// Reads the log's free space at the beginning of a turn. A state machine without room counts
    /// as a full log: entries that it cannot apply would pile up in memory.
    pub(crate) fn refresh(&mut self, wal: &Wal, state_lacks_room: bool) {
        self.segment_bytes = wal.segment_bytes();
        self.is_throttled = wal.is_throttled();
        self.set_free_space(
            if state_lacks_room { Space::Low } else { wal.space() },
            wal.room_bytes(),
        );
    }

    fn set_free_space(&mut self, space: Space, room: u64) {
        self.is_full = space == Space::Low;
        self.room = room;
    }

    /// Whether proposals should wait in their queue for room.
    ///
    /// The leadership policy says when the wait has become too long. `unfit` is its reason why this
    /// node should not lead, which is `LogBudget` after seconds of throttling. `is_segment_overdue`
    /// says that the next segment has taken too long.
    pub(crate) fn delays_proposals(&self, unfit: Option<Unfit>, is_segment_overdue: bool) -> bool {
        // After a long wait, the proposals are let through. Each one then fits into the room that
        // is left, is sent to the next leader, or is refused.
        let has_waited_long =
            if self.is_throttled { unfit == Some(Unfit::LogBudget) } else { is_segment_overdue };
        self.is_low_on_space() && !has_waited_long
    }

    /// Whether the log lacks room only until its next segment is prepared.
    pub(crate) fn awaits_segment(&self) -> bool {
        self.is_low_on_space() && !self.is_throttled
    }

    /// Whether the log waits for its next segment, or is throttled. False if the disk is full,
    /// because proposals do not wait then: they are refused.
    fn is_low_on_space(&self) -> bool {
        !self.is_full() && self.room < self.normal_batch_bytes_max()
    }

    /// Call this at the end of a turn. If the log is low on space, `waker` is woken as soon as
    /// there is room again, or the disk turns out to be full.
    pub(crate) fn wake_on_room(&self, wal: &Wal, waker: &Waker) {
        if !self.is_low_on_space() {
            return;
        }
        wal.wake_on_room(waker.clone());
        // The log wakes only for later changes, so check for those during this turn.
        if wal.space() == Space::Low
            || wal.room_bytes() >= self.normal_batch_bytes_max()
            || wal.segment_bytes() != self.segment_bytes
        {
            waker.wake_by_ref();
        }
    }

    /// Whether the disk is full.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Reserves room for these commands. Returns false if they do not fit.
    pub(crate) fn try_reserve_commands(&mut self, commands: &[Bytes]) -> bool {
        let bytes = |command: &Bytes| command.len() as u64 + ENTRY_BYTES;
        self.try_reserve(BATCH_BYTES + commands.iter().map(bytes).sum::<u64>())
    }

    /// Reserves room for the entries of this message. Returns false if they do not fit.
    pub(crate) fn try_admit_message(&mut self, envelope: &Envelope) -> bool {
        match needed_bytes(envelope) {
            Some(bytes) => self.try_reserve(bytes),
            None => true,
        }
    }

    /// Whether this message lacks room only until the next segment is prepared.
    pub(crate) fn awaits_segment_for(&self, envelope: &Envelope) -> bool {
        self.awaits_segment()
            && needed_bytes(envelope).is_some_and(|bytes| self.room_after(bytes).is_none())
    }

    /// Whether a throttled follower must take this message although it has no room. The throttling
    /// ends only when the log shrinks, and in three cases the log needs new entries to shrink:
    ///
    /// - The follower's entries are from an earlier term, and not committed. They are committed
    ///   only together with the new leader's first entry, and no snapshot can replace them before.
    /// - The follower is joining: `is_member` says that its log does not list it yet. It can take
    ///   no snapshot before it has the entry that adds it.
    /// - The follower has entries that a deposed leader has left: `conflicts` says that its entry
    ///   at the same index has another term. No snapshot frees those, only their replacement does.
    pub(crate) fn needs_to_shrink(
        &self,
        envelope: &Envelope,
        is_member: impl FnOnce() -> bool,
        conflicts: impl Fn(&Entry) -> bool,
    ) -> bool {
        let Message::AppendEntries { prev, commit, entries, .. } = &envelope.message else {
            return false;
        };
        let awaits_commit = *commit <= prev.index && prev.term < envelope.term;
        self.is_throttled
            && !self.is_full
            && (awaits_commit || !is_member() || entries.iter().any(conflicts))
    }

    fn try_reserve(&mut self, bytes: u64) -> bool {
        let Some(left) = self.room_after(bytes) else { return false };
        self.room = left;
        true
    }

    /// The room that is left after a batch of this size, or `None` if the batch does not fit.
    fn room_after(&self, bytes: u64) -> Option<u64> {
        if self.is_full() {
            return None;
        }
        // An unusually large batch might never fit into a segment, beside the headers and the space
        // for votes. So it is admitted whenever there is any room. It gets a segment of its own,
        // and takes nothing from `room`.
        if bytes > self.normal_batch_bytes_max() {
            return if self.room > 0 { Some(self.room) } else { None };
        }
        self.room.checked_sub(bytes)
    }

    /// A batch of this size fits into a new segment, however small segments are.
    fn normal_batch_bytes_max(&self) -> u64 {
        self.segment_bytes / 4
    }
}

/// The room that this message needs in the log. `None` for a message without commands: a leader's
/// first entry and membership changes may use the space that is reserved for votes.
fn needed_bytes(envelope: &Envelope) -> Option<u64> {
    let Message::AppendEntries { entries, .. } = &envelope.message else { return None };
    let is_command = |entry: &Entry| matches!(entry.payload, Payload::Command(_));
    if !entries.iter().any(is_command) {
        return None;
    }
    Some(BATCH_BYTES + Wal::encoded_len(entries))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use raft_core::{
        DiskEpoch, Entries, Entry, GroupId, LogIndex, LogPosition, Membership, NodeId, Payload,
        Round, Term, Timestamp,
    };
    use raft_wal::WalConfig;
    use raft_wal::sim::SimDisk;

    use super::*;

    fn append_entries(count: u64) -> Envelope {
        let entry = |index| Entry {
            index: LogIndex(index),
            term: Term(1),
            timestamp: Timestamp(0),
            payload: Payload::Command(Bytes::new()),
        };
        let entries: Entries = (1..=count).map(entry).collect::<Vec<_>>().into();
        let message = Message::AppendEntries {
            prev: LogPosition::ZERO,
            entries,
            commit: LogIndex(0),
            round: Round(0),
        };
        let id = |number| NodeId::new(number).unwrap();
        Envelope {
            group: GroupId(0),
            from: id(1),
            to: id(2),
            term: Term(1),
            disk_epoch: DiskEpoch(0),
            message,
        }
    }

    #[test]
    fn full_disk_rejects_commands_but_admits_heartbeats() {
        let mut disk = LogSpace { segment_bytes: 64 << 10, ..LogSpace::default() };
        let command = [Bytes::from_static(b"x")];
        disk.set_free_space(Space::Ample, 32 << 10);
        assert!(disk.try_admit_message(&append_entries(1)) && disk.try_reserve_commands(&command));
        assert!(!disk.is_low_on_space());
        disk.set_free_space(Space::Low, 32 << 10);
        assert!(
            !disk.try_admit_message(&append_entries(1))
                && disk.try_admit_message(&append_entries(0))
        );
        assert!(!disk.try_reserve_commands(&command) && !disk.is_low_on_space());
        disk.set_free_space(Space::Ample, 32 << 10);
        assert!(disk.try_admit_message(&append_entries(1)));
    }

    #[test]
    fn throttled_log_needs_entries_only_to_commit_join_or_truncate() {
        let disk = LogSpace { is_throttled: true, ..LogSpace::default() };
        let of_same_term = Envelope { term: Term(0), ..append_entries(1) };
        assert!(disk.needs_to_shrink(&append_entries(1), || true, |_| false));
        assert!(!disk.needs_to_shrink(&of_same_term, || true, |_| false));
        assert!(disk.needs_to_shrink(&of_same_term, || false, |_| false));
        assert!(disk.needs_to_shrink(&of_same_term, || true, |_| true));
    }

    #[test]
    fn proposals_without_room_wait_until_node_is_ineligible_for_that_reason() {
        let released = LogSpace { segment_bytes: 64 << 10, ..LogSpace::default() };
        let throttled = LogSpace { is_throttled: true, ..released };
        assert!(released.delays_proposals(Some(Unfit::LogBudget), false));
        assert!(!released.delays_proposals(Some(Unfit::SlowDisk), true));
        assert!(throttled.delays_proposals(None, false));
        assert!(!throttled.delays_proposals(Some(Unfit::LogBudget), false));
    }

    #[test]
    fn empty_log_admits_commands_of_any_length() {
        for segment_bytes in [16 << 10, 20 << 10, 32 << 10, 64 << 10, 1 << 20] {
            let node = NodeId::new(1).unwrap();
            let membership = Membership::new([node]).unwrap();
            let mut config = WalConfig::new("simulated", "test", node, membership);
            config.segment_bytes = segment_bytes;
            let disk = Arc::new(SimDisk::new(1).for_this_boot());
            let wal = Wal::open_on(disk, config, |_| {}).unwrap().wal;
            let mut full_disk = LogSpace::default();
            for bytes in (0..segment_bytes as usize).step_by(100) {
                full_disk.refresh(&wal, false);
                let command = [Bytes::from(vec![0; bytes])];
                assert!(full_disk.try_reserve_commands(&command), "{bytes} in {segment_bytes}");
            }
        }
    }

    #[test]
    fn input_batch_is_limited_by_free_disk_space() {
        let mut disk = LogSpace { segment_bytes: 64 << 10, ..LogSpace::default() };
        disk.set_free_space(Space::Ample, 10 << 10);
        assert!(disk.is_low_on_space());
        let taken = (0..).take_while(|_| disk.try_admit_message(&append_entries(10))).count();
        assert!((2..10).contains(&taken), "{taken}");
        assert!(disk.try_admit_message(&append_entries(0)), "heartbeats always");
        let large = [Bytes::from(vec![0; 40 << 10])];
        disk.set_free_space(Space::Ample, 1);
        assert!(disk.try_reserve_commands(&large), "or it would never get in");
        disk.set_free_space(Space::Ample, 0);
        assert!(!disk.try_reserve_commands(&large), "the host holds the group back");
    }
}
