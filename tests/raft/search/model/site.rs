//! A node with its disk: the effects of a crash and of other events.
//!
//! A site depends on nothing outside of it. So the effect of an event is computed once and then
//! looked up, in every state that contains this site.

use std::hash::Hash;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{
    Alarm, Config, Entry, Incoming, Input, Instant, LogIndex, LogPosition, Membership, Message,
    Node, NodeId, Origin, Output, Receipt, RoleKind, Snapshot, Status, Timestamp, Write,
};
use raft_sim::harness::durable::Durable;
use xxhash_rust::xxh3::Xxh3;

use super::action::Action;
use super::effects::{Effects, check_durable_before_send, check_step};

/// The time of all steps, because the node's clock stands still.
const NOW: Instant = Alarm::ORIGIN;

/// A node, its durable data, and its unfinished writes.
#[derive(Clone)]
pub struct Site {
    pub node: Node,
    pub disk: Durable,
    /// The unfinished writes, in order. Any prefix of them may survive a crash.
    pub pending: Vec<PendingWrite>,
    config: Config,
    /// The node has sent other nodes a request in this boot.
    asked: bool,
    /// The disk finishes writes at once.
    quick: bool,
}

/// An unfinished write.
#[derive(Clone)]
pub struct PendingWrite {
    write: Arc<Write>,
    /// A write can be turned into a receipt only once. This copy of the node can produce the same
    /// write again.
    again: Arc<Node>,
    arrived: bool,
}

impl PendingWrite {
    fn receipt(&self) -> Receipt {
        let mut output = Output::default();
        Node::clone(&self.again).poll(&mut output);
        output.write.expect("the same node does the same").into_receipt()
    }

    /// The number of places at which a crash can tear the write: after the vote, the snapshot, the
    /// truncation, and each entry.
    fn atomic_parts(&self) -> usize {
        3 + self.write.entries().len()
    }
}

impl Site {
    /// A node that has never run. It already knows the disks of all other nodes, so that this
    /// knowledge is the same in every state.
    pub fn new(config: Config, members: Membership, quick: bool) -> Self {
        let disk = Durable::empty(members);
        let node = boot_node(&config, &disk);
        Self { node, disk, pending: Vec::new(), config, asked: false, quick }
    }

    /// The fingerprint of the site.
    pub fn fingerprint(&self) -> u128 {
        let Self { node, disk, pending, config, asked, quick } = self;
        let mut hasher = Xxh3::new();
        node.fingerprint(&mut hasher);
        let Durable { hard_state, disk_epoch, base, entries, lost, snapshots } = disk;
        (hard_state, disk_epoch, base, entries, lost, snapshots).hash(&mut hasher);
        (config, asked, quick, pending.len()).hash(&mut hasher);
        for PendingWrite { write, again: _, arrived } in pending {
            (write.hard_state(), write.snapshot(), write.truncate_from()).hash(&mut hasher);
            (write.entries(), write.mark(), arrived).hash(&mut hasher);
        }
        hasher.digest128()
    }

    /// The number of places at which a crash can cut off the unfinished writes.
    pub fn crash_points(&self) -> usize {
        self.pending.iter().map(PendingWrite::atomic_parts).sum::<usize>() + 1
    }

    /// The site after `act`, and its effects. An error is a broken invariant.
    pub fn after_action(&self, act: &Action) -> Result<(Self, Effects), String> {
        let mut site = self.clone();
        let before = self.node.status();
        let mut effects = Effects::default();
        site.apply_action(act, &mut effects);
        site.poll_until_idle(&mut effects)?;
        // A follower that sticks to its leader ignores requests for its vote. That has the same
        // effect as losing them, so the model disables it.
        normalize_time(&mut site.node);
        site.node.check_invariants();
        check_step(self, &before, act, &site, &site.node.status(), &mut effects)?;
        Ok((site, effects))
    }

    fn apply_action(&mut self, act: &Action, effects: &mut Effects) {
        match act {
            Action::Deliver(origin, envelope) => self.node.receive(NOW, *origin, envelope.clone()),
            Action::Ring(alarm) => self.node.step(alarm.fires_at(), Input::Timer),
            Action::Written(place) => self.complete_write(*place),
            Action::Crash(atoms) => {
                effects.torn = self.crash(*atoms);
                effects.restarted = true;
            }
            Action::Propose(command) => {
                let command = Bytes::copy_from_slice(&[*command]);
                let _refused = self.node.propose(NOW, Timestamp(0), vec![command]);
            }
            Action::Read => {
                effects.read_begun = self.node.read(NOW, raft_core::Consistency::Linearizable).ok();
            }
            Action::Change(target) => {
                let _refused = self.node.change_membership(NOW, Timestamp(0), target, None);
            }
            Action::Transfer(to) => {
                let _refused = self.node.transfer_leadership(NOW, Some(*to));
            }
            Action::Cut => self.take_snapshot(),
        }
    }

    fn complete_write(&mut self, place: usize) {
        let receipt = self.pending[place].receipt();
        self.pending[place].arrived = true;
        while self.pending.first().is_some_and(|first| first.arrived) {
            let first = self.pending.remove(0);
            self.disk.write(&first.write);
        }
        self.node.step(NOW, Input::Written(receipt));
    }

    /// Loses all unfinished writes except this many atoms of them, and restarts. Returns true if a
    /// write was torn.
    fn crash(&mut self, mut atoms: usize) -> bool {
        let mut torn = false;
        for PendingWrite { write, .. } in std::mem::take(&mut self.pending) {
            let all = 3 + write.entries().len();
            torn |= atoms > 0 && atoms < all;
            apply_torn_write(&mut self.disk, &write, atoms.min(all));
            atoms -= atoms.min(all);
        }
        // The seed distinguishes answers to requests of an earlier boot. If there were no
        // requests, the seed can stay, so that otherwise equal boots are the same state.
        self.config.seed += u64::from(self.asked);
        self.asked = false;
        self.node = boot_node(&self.config, &self.disk);
        torn
    }

    fn take_snapshot(&mut self) {
        let Some(base) = self.node.snapshot_base(self.node.status().applied) else { return };
        let digest = u128::from(base.position.index.0);
        let snapshot = Snapshot { base, length: 1, digest };
        self.disk.save_snapshot(snapshot.clone());
        self.node.step(NOW, Input::SnapshotCut(snapshot));
    }

    /// Polls the node until it waits for its disk or for other nodes. The state machine and the
    /// storage of snapshots finish at once.
    fn poll_until_idle(&mut self, effects: &mut Effects) -> Result<(), String> {
        loop {
            let again = self.node.clone();
            let mut output = Output::default();
            self.node.poll(&mut output);
            if output.is_empty() {
                return Ok(());
            }
            let Output {
                write,
                messages,
                restore,
                committed,
                reads,
                proposals,
                changes,
                snapshot_due: _,
                chunks,
                incoming,
                compacted,
                events,
            } = output;
            for envelope in messages {
                check_durable_before_send(&envelope, &self.disk)?;
                self.asked |= carries_request_id(&envelope.message);
                effects.sends.push(envelope);
            }
            if let Some(write) = write {
                self.submit_write(write, again);
            }
            let restored = restore.map(|snapshot| snapshot.index());
            if let Some(index) = committed.last().map(|entry| entry.index).or(restored) {
                self.node.step(NOW, Input::Applied(index));
            }
            if let Some(base) = compacted {
                self.disk.compact(base);
            }
            for order in chunks {
                let bytes = Some(Bytes::from_static(b"s"));
                self.node.step(NOW, Input::ChunkRead { order, bytes });
            }
            incoming.iter().for_each(|order| self.store_chunk(order));
            effects.reads.extend(reads);
            effects.fates.extend(proposals.iter().map(|it| (it.first, it.last, it.fate)));
            effects.fates.extend(changes.iter().map(|it| (it.change, it.change, it.fate)));
            effects.events.extend(events);
        }
    }

    fn submit_write(&mut self, write: Write, again: Node) {
        if self.quick {
            self.disk.write(&write);
            self.node.step(NOW, Input::Written(write.into_receipt()));
        } else {
            let (write, again) = (Arc::new(write), Arc::new(again));
            self.pending.push(PendingWrite { write, again, arrived: false });
        }
    }

    fn store_chunk(&mut self, order: &Incoming) {
        let (snapshot, bytes) = match order {
            Incoming::Begin(snapshot) => (snapshot.id(), 0),
            Incoming::Chunk { snapshot, offset, bytes } => (*snapshot, offset + bytes.len() as u64),
            Incoming::Abandon(_) => return,
        };
        self.node.step(NOW, Input::SnapshotHeld { snapshot, bytes });
    }

    /// The places of unfinished writes that have no receipt yet.
    pub fn unacked_writes(&self) -> impl Iterator<Item = usize> {
        let open = |(place, pending): (usize, &PendingWrite)| (!pending.arrived).then_some(place);
        self.pending.iter().enumerate().filter_map(open)
    }

    /// Whether the log already differs from what the write at this place brings to the disk.
    pub fn is_overwritten(&self, place: usize) -> bool {
        let last = self.pending[place].write.entries().last();
        last.is_some_and(|it| self.position_at(it.index).is_some_and(|now| now != it.position()))
    }

    /// The entries after the base.
    pub fn entries(&self, status: &Status) -> impl Iterator<Item = &Entry> {
        let indexes = status.base.index.0 + 1..=status.last.index.0;
        indexes.map(|index| self.node.entry(LogIndex(index)).expect("a log has no gap"))
    }

    /// The position of the log at `index`, if that is the base or a later entry.
    pub fn position_at(&self, index: LogIndex) -> Option<LogPosition> {
        let base = self.node.status().base;
        let entry = self.node.entry(index).map(Entry::position);
        entry.or((base.index == index).then_some(base))
    }

    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// Whether this is the node that these members mean by its number.
    pub fn is_member_of(&self, members: &Membership) -> bool {
        members.directory(self.id()).is_none_or(|named| self.config.directory == Some(named))
    }

    pub fn is_leader(&self) -> bool {
        self.node.role().0 == RoleKind::Leader
    }
}

/// Moves each deadline to the time of its alarm, then ends the timeout of followers with a leader.
fn normalize_time(node: &mut Node) {
    node.normalize_time(None);
    node.normalize_time(Some(Alarm::Stickiness));
}

/// Whether an answer to this message contains the current boot of the sender.
fn carries_request_id(message: &Message) -> bool {
    matches!(message, Message::RequestVote { .. } | Message::ReadIndex { .. })
}

/// Writes the first `atoms` parts of a write, in the order in which they take effect.
fn apply_torn_write(disk: &mut Durable, write: &Write, atoms: usize) {
    if atoms >= 1 {
        disk.vote(write.hard_state());
    }
    if let Some(snapshot) = write.snapshot().filter(|_| atoms >= 2) {
        disk.install(snapshot);
    }
    if atoms >= 3 {
        disk.append(write.truncate_from(), &write.entries()[..atoms - 3]);
    }
}

/// Starts a boot. The node learns at once that every other node runs on its first disk, from an old
/// answer that has no other effect.
fn boot_node(config: &Config, disk: &Durable) -> Node {
    let mut node = Node::new(config.clone(), disk.restored(), NOW)
        .expect("what a crash leaves can be started");
    let members: Vec<NodeId> = disk.base.membership.nodes().collect();
    for from in members.into_iter().filter(|&id| id != config.id) {
        node.receive(
            NOW,
            Origin::default(),
            super::action::disk_epoch_announcement(from, config.id),
        );
    }
    node.poll(&mut Output::default()); // Discards the reaction to these answers.
    normalize_time(&mut node);
    node
}
