//! Handling of a full log disk: the node continues everything that needs no more space.
//!
//! Writes become durable in order, so a vote after commands that wait for space would wait too, and
//! delay an election. So the log gets only commands that certainly fit, and the last space is
//! reserved for votes. A leader refuses proposals and offers its leadership to another node, which
//! may have space. A follower drops messages with commands: to the leader they seem lost, so it
//! sends few of them, and heartbeats still arrive. Both serve reads. When there is space again,
//! writes resume automatically.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{Entry, Envelope, Instant as Moment, Message, NodeId, Payload, RoleKind};
use raft_wal::{Space, Wal};

/// The size of a batch without its entries, including a vote and a truncation.
const BATCH_BYTES: u64 = 1024;
/// The size of an entry without its command: the header of its record, and padding.
const ENTRY_BYTES: u64 = 56;

/// How long an offer of leadership stands before the next one.
const OFFER_INTERVAL: Duration = Duration::from_secs(5);

/// The free space of the log, and the state of the leadership offer.
#[derive(Debug, Default)]
pub(crate) struct FullDisk {
    is_full: bool,
    /// How many bytes the log can still take in this turn.
    room: u64,
    /// The size of a segment.
    segment_bytes: u64,
    /// When to offer leadership again if no node took it.
    offer_again_at: Option<Moment>,
    /// Another node took the leadership since the disk became full. If all disks are full, the
    /// leadership must not go round in circles and use up the space reserved for votes.
    has_handed_over: bool,
}

impl FullDisk {
    /// Creates the state for a log with segments of this size.
    pub(crate) fn new(segment_bytes: u64) -> Self {
        Self { segment_bytes, ..Self::default() }
    }

    /// Reads the log's free space at the beginning of a turn. A state machine without room counts as
    /// a full log: entries that it cannot apply would pile up in memory.
    pub(crate) fn observe(&mut self, wal: &Wal, state_lacks_room: bool) {
        self.begin_turn(if state_lacks_room { Space::Low } else { wal.space() }, wal.room_bytes());
    }

    fn begin_turn(&mut self, space: Space, room: u64) {
        self.is_full = space == Space::Low;
        self.room = room;
        if !self.is_full {
            (self.offer_again_at, self.has_handed_over) = (None, false);
        }
    }

    /// Whether proposals should wait in their queue until the next segment is prepared. False if
    /// the disk is full: then they are refused.
    pub(crate) fn is_short_of_room(&self) -> bool {
        !self.is_full && self.room < self.moderate_bytes()
    }

    /// Whether the disk is full.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Whether the log has space for these commands.
    pub(crate) fn admits_commands(&mut self, commands: &[Bytes]) -> bool {
        let bytes = |command: &Bytes| command.len() as u64 + ENTRY_BYTES;
        self.take(BATCH_BYTES + commands.iter().map(bytes).sum::<u64>())
    }

    /// Whether the node may receive this message now.
    pub(crate) fn admits(&mut self, envelope: &Envelope) -> bool {
        // A leader's first entry and membership changes may use the space reserved for votes.
        let is_command = |entry: &Entry| matches!(entry.payload, Payload::Command(_));
        match &envelope.message {
            Message::AppendEntries { entries, .. } if entries.iter().any(is_command) => {
                self.take(BATCH_BYTES + Wal::bytes_of(entries))
            }
            _ => true,
        }
    }

    fn take(&mut self, bytes: u64) -> bool {
        if self.is_full {
            return false;
        }
        // A larger batch may never fit beside the headers and the reserve, so it gets its own
        // segment.
        if bytes > self.moderate_bytes() {
            return true;
        }
        let left = self.room.checked_sub(bytes);
        self.room = left.unwrap_or(self.room);
        left.is_some()
    }

    /// A batch of this size fits into a new segment, however small segments are.
    fn moderate_bytes(&self) -> u64 {
        self.segment_bytes / 4
    }

    /// Notes a new role of this node.
    pub(crate) fn on_role(&mut self, role: RoleKind, leader: Option<NodeId>) {
        match (role, leader) {
            // Stepping down is not enough: this node may be elected again.
            (RoleKind::Follower, Some(_)) => self.has_handed_over |= self.offer_again_at.is_some(),
            // The leader has failed. A transfer has no pre-vote, so this starts no circle.
            (RoleKind::PreCandidate, _) => {
                (self.offer_again_at, self.has_handed_over) = (None, false);
            }
            _ => {}
        }
    }

    /// Whether this node, if it leads, should offer its leadership now.
    pub(crate) fn offers_leadership(&mut self, leads: bool, now: Moment) -> bool {
        let is_due = self.offer_again_at.is_none_or(|at| at <= now);
        let offers = leads && self.is_full && !self.has_handed_over && is_due;
        if offers {
            self.offer_again_at = Some(now.after(OFFER_INTERVAL));
        }
        offers
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use raft_core::{
        Entries, Entry, GroupId, Incarnation, LogIndex, LogPosition, Membership, NodeId, Payload,
        Round, Term, Timestamp,
    };
    use raft_wal::WalConfig;
    use raft_wal::sim::SimDisk;

    use super::*;

    fn append(count: u64) -> Envelope {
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
            incarnation: Incarnation(0),
            message,
        }
    }

    #[test]
    fn only_commands_are_kept_out() {
        let mut disk = FullDisk::new(64 << 10);
        let command = [Bytes::from_static(b"x")];
        disk.begin_turn(Space::Ample, 32 << 10);
        assert!(disk.admits(&append(1)) && disk.admits_commands(&command));
        assert!(!disk.is_short_of_room());
        disk.begin_turn(Space::Low, 32 << 10);
        assert!(!disk.admits(&append(1)) && disk.admits(&append(0)));
        assert!(!disk.admits_commands(&command) && !disk.is_short_of_room());
        disk.begin_turn(Space::Ample, 32 << 10);
        assert!(disk.admits(&append(1)));
    }

    #[test]
    fn leadership_is_offered_until_taken_and_again_after_an_election() {
        let mut disk = FullDisk::new(64 << 10);
        let at = |seconds| Moment::default().after(Duration::from_secs(seconds));
        disk.begin_turn(Space::Ample, 32 << 10);
        assert!(!disk.offers_leadership(true, at(0)));
        for start in [0, 100] {
            disk.begin_turn(Space::Low, 32 << 10);
            assert!(!disk.offers_leadership(false, at(start)), "it does not lead");
            assert!(disk.offers_leadership(true, at(start)));
            assert!(!disk.offers_leadership(true, at(start + 1)), "the first offer stands");
            assert!(disk.offers_leadership(true, at(start + 5)), "nobody took it");
            assert!(!disk.offers_leadership(false, at(start + 6)));
            assert!(disk.offers_leadership(true, at(start + 10)), "the target lost its election");
            disk.on_role(RoleKind::Follower, NodeId::new(2));
            assert!(!disk.offers_leadership(true, at(start + 20)), "it came back");
            disk.on_role(RoleKind::PreCandidate, None);
            assert!(disk.offers_leadership(true, at(start + 21)), "the other leader has failed");
            disk.begin_turn(Space::Ample, 32 << 10);
        }
    }

    #[test]
    fn whatever_its_length_a_command_finds_its_way_into_an_empty_log() {
        for segment_bytes in [16 << 10, 20 << 10, 32 << 10, 64 << 10, 1 << 20] {
            let node = NodeId::new(1).unwrap();
            let membership = Membership::new([node]).unwrap();
            let mut config = WalConfig::new("simulated", "test", node, membership);
            config.segment_bytes = segment_bytes;
            let disk = Arc::new(SimDisk::new(1).for_this_life());
            let wal = Wal::open_on(disk, config, |_| {}).unwrap().wal;
            let mut full_disk = FullDisk::new(segment_bytes);
            for bytes in (0..segment_bytes as usize).step_by(100) {
                full_disk.observe(&wal, false);
                let command = [Bytes::from(vec![0; bytes])];
                assert!(full_disk.admits_commands(&command), "{bytes} in {segment_bytes}");
            }
        }
    }

    #[test]
    fn a_turn_takes_no_more_than_there_is_room_for() {
        let mut disk = FullDisk::new(64 << 10);
        disk.begin_turn(Space::Ample, 10 << 10);
        assert!(disk.is_short_of_room());
        let taken = (0..).take_while(|_| disk.admits(&append(10))).count();
        assert!((2..10).contains(&taken), "{taken}");
        assert!(disk.admits(&append(0)), "heartbeats always");
        let large = [Bytes::from(vec![0; 40 << 10])];
        assert!(disk.admits_commands(&large), "or it would never get in");
    }
}
