//! Requests to a node: commands, reads, membership changes, leadership transfers, snapshots.

use bytes::Bytes;
use raft_core::{
    ChangeRefusal, Consistency, Incoming, Input, Instant, LogIndex, LogPosition, Membership,
    NodeId, ProposeRefused, Proposed, ReadId, ReadRefused, SnapshotId, Timestamp, TransferRefusal,
};

use super::Cluster;
use crate::clock::wall_clock;
use crate::machine::StateMachine;
use crate::spec::Cause;
use crate::storage::Storage;

impl<D: Storage, M: StateMachine> Cluster<D, M> {
    /// The time on both clocks of a node.
    fn read_clocks(&self, id: NodeId) -> (Instant, Timestamp) {
        let own = self.wall_clock(id);
        let agreed = self.members.get(&id).map(|member| member.clocks.cluster_time(self.now, own));
        (self.clock(id), agreed.unwrap_or(own))
    }

    /// Records a clock sample: passes the wall clock of `from` to `to`, as a transport does beside
    /// each message.
    pub fn observe_clock(&mut self, from: NodeId, to: NodeId) {
        let (now, told) = (self.now, self.wall_clock(from));
        if let Some(member) = self.members.get_mut(&to) {
            member.clocks.observe(now, from, told);
        }
    }

    /// The wall clock of a node. A node that hears no other node has no jump in its clock, because
    /// no rule could detect one.
    pub fn wall_clock(&self, id: NodeId) -> Timestamp {
        let Some(member) = self.members.get(&id) else { return Timestamp(0) };
        let Timestamp(shown) = wall_clock(self.now, id, member.boots);
        let is_alone = member.clocks.is_alone(self.now);
        let leap = if is_alone { 0 } else { member.clock_skew.as_millis() };
        Timestamp(shown.saturating_add(u64::try_from(leap).unwrap_or(u64::MAX)))
    }

    /// Proposes commands to a node, without polling.
    pub fn propose(
        &mut self,
        id: NodeId,
        commands: Vec<Bytes>,
    ) -> Result<Proposed, ProposeRefused> {
        let (now, timestamp) = self.read_clocks(id);
        let taken = self.node_mut(id).propose(now, timestamp, commands);
        if let Ok(Proposed { first, last }) = taken {
            self.checker.on_accepted(id, first.term, first.index..=last.index);
        }
        self.checker.on_step(&self.members, id, &Cause::Propose);
        taken
    }

    /// Asks a node for a membership change, without polling.
    pub fn change(
        &mut self,
        id: NodeId,
        target: &Membership,
        expected: Option<LogIndex>,
    ) -> Result<LogPosition, ChangeRefusal> {
        let (now, timestamp) = self.read_clocks(id);
        let taken = self.node_mut(id).change_membership(now, timestamp, target, expected);
        let asked = taken.is_ok().then(|| target.clone());
        if let Ok(change) = taken {
            self.checker.on_accepted(id, change.term, change.index..=change.index);
        }
        self.checker.on_step(&self.members, id, &Cause::Operator(asked));
        taken
    }

    /// Asks a node to hand over its leadership, without polling.
    pub fn transfer(&mut self, id: NodeId, to: Option<NodeId>) -> Result<NodeId, TransferRefusal> {
        let now = self.clock(id);
        let taken = self.node_mut(id).transfer_leadership(now, to);
        self.checker.on_step(&self.members, id, &Cause::Operator(None));
        taken
    }

    /// Tells a leader how much its driver wants this peer as a successor, without polling.
    pub fn note_preference(&mut self, id: NodeId, peer: NodeId, preference: u16) {
        self.node_mut(id).note_preference(peer, preference);
    }

    /// Asks a node for a read, without polling.
    pub fn read(&mut self, id: NodeId, consistency: Consistency) -> Result<ReadId, ReadRefused> {
        let now = self.clock(id);
        let taken = self.node_mut(id).read(now, consistency);
        self.checker.on_step(&self.members, id, &Cause::Progress);
        let read = taken?;
        let boot = self.members[&id].boots;
        self.checker.on_read_started(id, boot, read, consistency);
        Ok(read)
    }

    /// Takes a snapshot of the state that a node has applied and stores it, without polling.
    /// Returns `None` if there is nothing new.
    pub fn take_snapshot(&mut self, id: NodeId) -> Option<SnapshotId> {
        let status = self.node(id).status();
        let base = self.node(id).snapshot_base(status.applied)?;
        let is_held = status.snapshot.is_some_and(|held| held.position.index >= status.applied);
        if is_held || self.replica(id).applied().index != status.applied {
            return None;
        }
        let bytes = self.snapshot_bytes(id, status.applied);
        let member = self.members.get_mut(&id)?;
        let kept = member.disk.keep(base, &bytes);
        let snapshot = self.unless_failed(id, kept)?;
        let named = snapshot.id();
        self.step(id, Input::SnapshotCut(snapshot));
        Some(named)
    }

    /// Rewrites a damaged snapshot of a node, if nothing was applied since. The bytes are the same,
    /// so the node need not be told.
    pub fn rewrite_snapshot(&mut self, id: NodeId) -> bool {
        let status = self.node(id).status();
        let applied = self.replica(id).applied().index;
        let held = status.snapshot.filter(|held| held.position.index == applied);
        let base = held.and_then(|held| self.node(id).snapshot_base(held.position.index));
        let Some(base) = base else { return false };
        let bytes = self.snapshot_bytes(id, applied);
        let Some(member) = self.members.get_mut(&id) else { return false };
        let kept = member.disk.keep(base, &bytes);
        let kept = self.unless_failed(id, kept);
        kept.is_some_and(|snapshot| {
            assert_eq!(Some(snapshot.id()), held, "{id}: the same state in other bytes");
            true
        })
    }

    fn snapshot_bytes(&self, id: NodeId, applied: LogIndex) -> Bytes {
        let replica = self.replica(id);
        assert_eq!(replica.applied().index, applied, "{id}: the machine is elsewhere");
        replica.machine().snapshot()
    }

    /// Reads the first chunk that a peer of this node waits for, without polling. Returns false if
    /// no peer waits.
    pub fn read_chunk(&mut self, id: NodeId) -> bool {
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        let Some(order) = member.chunk_reads.pop_front() else { return false };
        let read = member.disk.read_chunk(&order);
        if let Some(bytes) = self.unless_failed(id, read) {
            self.step(id, Input::ChunkRead { order, bytes });
        }
        true
    }

    /// Carries out the node's first operation on an arriving snapshot, without polling. Returns
    /// false if there is none.
    pub fn store_incoming(&mut self, id: NodeId) -> bool {
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        let Some(incoming) = member.incoming.pop_front() else { return false };
        let snapshot = match &incoming {
            Incoming::Begin(snapshot) => snapshot.id(),
            Incoming::Chunk { snapshot, .. } | Incoming::Abandon(snapshot) => *snapshot,
        };
        let held = match member.disk.store(incoming) {
            // The part that had arrived is gone.
            Err(error) if error.is_no_space() => Ok(Some((snapshot, 0))),
            held => held,
        };
        if let Some(Some((snapshot, bytes))) = self.unless_failed(id, held) {
            self.step(id, Input::SnapshotHeld { snapshot, bytes });
        }
        true
    }
}
