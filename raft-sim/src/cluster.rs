//! A cluster of nodes in one thread. A node moves only when a method is called.

mod driver_calls;
mod former_nodes;
mod losses;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) use driver_calls::DriverCall;
use raft_core::transport::Clocks;
use raft_core::{
    Config, DirectoryId, Envelope, Input, Instant, LogIndex, Membership, Node, NodeId, Origin,
    Output,
};
use raft_wal::{OpenError, Repair, WalError};

use super::checker::Checker;
use super::clock::DriftingClock;
pub use super::clock::WALL_CLOCK_AHEAD_MAX;
use super::digest_machine::DigestMachine;
use super::machine::StateMachine;
use super::member::live_member_disk;
pub use super::member::{Effects, Member};
use super::reference::{LastStep, Reference};
use super::replica::{Applied, Replica};
use super::spec::Cause;
use super::storage::Storage;
use super::storage::durable::Durable;
use super::storage::memory::MemoryDisk;

/// The node with this number.
pub fn n(id: u64) -> NodeId {
    NodeId::new(id).expect("node numbers in tests start at 1")
}

/// The members, their state machines and the checker.
pub struct Cluster<D = MemoryDisk, M = DigestMachine> {
    /// The true time.
    pub now: Instant,
    /// All members that exist, up or down.
    pub members: BTreeMap<NodeId, Member<D>>,
    /// The state machines of the members that run.
    pub replicas: BTreeMap<NodeId, Replica<M>>,
    /// Those of stopped members that keep their state on a disk of their own.
    saved: BTreeMap<NodeId, Replica<M>>,
    /// The state machine that never failed, with the expected responses.
    pub reference: Reference<M>,
    /// The checker, which runs after every step.
    pub checker: Checker,
    /// The members that the cluster started with.
    pub membership: Membership,
    /// Whether nodes store their commit index.
    stores_commits: bool,
    /// How many directories there have been.
    directories: u128,
    /// How many boots each destroyed member had: its number may come back.
    past_boots: BTreeMap<NodeId, u64>,
    /// The origin of each node's messages, which outlive the node.
    origins: BTreeMap<NodeId, Origin>,
    /// Nodes that stopped because of a disk error, with that error. The caller empties the list.
    pub failed: Vec<(NodeId, WalError)>,
    /// The idle nodes whose timers stand still, and when each node last woke from that.
    asleep: BTreeSet<NodeId>,
    pub(crate) woken_at: BTreeMap<NodeId, Instant>,
    /// By how much the timeouts of a node are stretched.
    pub(crate) slack: BTreeMap<NodeId, Duration>,
    config: Box<dyn Fn(NodeId, u64) -> Config>,
    empty_disk: Box<dyn Fn(NodeId, Membership) -> D>,
    new_machine: Box<dyn Fn() -> M>,
}

impl<D: Storage, M: StateMachine> Cluster<D, M> {
    /// Creates `size` voters that have never run. `config` returns the configuration for each boot
    /// of a node: its arguments are the id and the number of the boot, from 1. `empty_disk` returns
    /// the disk of a new node that is configured with these members, and `new_machine` the state
    /// machine of a new boot.
    pub fn new(
        size: u64,
        config: impl Fn(NodeId, u64) -> Config + 'static,
        empty_disk: impl Fn(NodeId, Membership) -> D + 'static,
        new_machine: impl Fn() -> M + 'static,
    ) -> Self {
        let membership = Membership::new((1..=size).map(n)).expect("at least one voter");
        let mut cluster = Self {
            now: Instant::default(),
            members: BTreeMap::new(),
            replicas: BTreeMap::new(),
            reference: Reference::new(new_machine()),
            checker: Checker::new(),
            membership,
            stores_commits: false,
            directories: 0,
            saved: BTreeMap::new(),
            past_boots: BTreeMap::new(),
            origins: BTreeMap::new(),
            failed: Vec::new(),
            asleep: BTreeSet::new(),
            woken_at: BTreeMap::new(),
            slack: BTreeMap::new(),
            config: Box::new(config),
            empty_disk: Box::new(empty_disk),
            new_machine: Box::new(new_machine),
        };
        for id in (1..=size).map(n) {
            cluster.add(id);
        }
        cluster
    }

    /// The same cluster, whose nodes store their commit index.
    pub(crate) fn with_stored_commits(self) -> Self {
        Self { stores_commits: true, ..self }
    }

    /// Starts a node that has never run. If it is not one of the first members, it waits until it
    /// is added.
    pub fn add(&mut self, id: NodeId) {
        self.add_with_drift(id, 0);
    }

    /// Like [`Cluster::add`], with a clock that runs fast by `drift_ppm` parts per million.
    pub fn add_with_drift(&mut self, id: NodeId, drift_ppm: i64) {
        self.add_with_members(id, &self.membership.clone(), drift_ppm);
    }

    /// Like [`Cluster::add_with_drift`], for a node that is configured with these members. If
    /// another node had its number before, it [joins](raft_core::Config::joined).
    pub fn add_with_members(&mut self, id: NodeId, members: &Membership, drift_ppm: i64) {
        let past = self.past_boots.get(&id).copied();
        let others = members.without(id).ok().filter(|_| past.is_some());
        let disk = (self.empty_disk)(id, others.unwrap_or_else(|| members.clone()));
        let clock = DriftingClock { drift_ppm, ..DriftingClock::default() };
        self.directories += 1;
        let (directory, joined) = (DirectoryId::new(self.directories), past.is_some());
        let boots = past.unwrap_or(0);
        let member = Member { clock, directory, joined, boots, ..Member::new(disk) };
        assert!(self.members.insert(id, member).is_none(), "there is a {id} already");
        self.restart(id).expect("an empty disk that does not fail");
    }

    /// Removes a node for good and returns its disk. The checker remembers what the disk held.
    pub fn destroy(&mut self, id: NodeId) -> D {
        let member = self.members.remove(&id);
        let member = member.unwrap_or_else(|| panic!("there is no {id}"));
        self.past_boots.insert(id, member.boots);
        self.saved.remove(&id);
        self.checker.on_death_of(id, member.directory, member.disk.durable().clone());
        member.disk
    }

    /// Records directory ids in these members, for the nodes that came back under an old number. A
    /// leader learns them from its connections.
    #[must_use]
    pub fn with_directory_ids(&self, members: &Membership) -> Membership {
        let joined = self.members.iter().filter(|(_, member)| member.joined);
        members.named(None, joined.filter_map(|(&id, member)| Some((id, member.directory?))))
    }

    /// Sets the time from which a node may campaign, by its own clock.
    pub fn campaign_from(&mut self, id: NodeId, moment: Instant) {
        self.node_mut(id).campaign_from(moment);
        self.members.entry(id).and_modify(|it| it.campaigns_from = moment);
    }

    /// The disk of the member that these members mean by a number, if it exists.
    pub(crate) fn disk_of(&self, of: &Membership, id: NodeId) -> Option<&Durable> {
        live_member_disk(&self.members, of, id)
    }

    /// All members that exist, in order.
    pub fn ids(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// Whether the node exists and runs.
    pub fn is_up(&self, id: NodeId) -> bool {
        self.members.get(&id).is_some_and(|member| member.node.is_some())
    }

    /// The running node `id`.
    pub fn node(&self, id: NodeId) -> &Node {
        self.members[&id].node.as_ref().unwrap_or_else(|| panic!("{id} does not run"))
    }

    fn node_mut(&mut self, id: NodeId) -> &mut Node {
        self.wake(id);
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        member.node.as_mut().unwrap_or_else(|| panic!("{id} does not run"))
    }

    /// Starts a stopped node from its disk.
    ///
    /// # Errors
    /// If the disk fails, or its content is damaged.
    pub fn restart(&mut self, id: NodeId) -> Result<(), OpenError> {
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        assert!(member.node.is_none(), "{id} runs already");
        self.asleep.remove(&id);
        self.slack.remove(&id);
        member.boots += 1;
        member.clocks = Clocks::default();
        let mut config = (self.config)(id, member.boots);
        // Every other boot, so that both ways to tell a node that it has joined are checked.
        let joins_later = member.joined && member.boots.is_multiple_of(2);
        config.directory = member.directory;
        config.joined = member.joined && !joins_later;
        let mut restored = member.disk.start()?;
        let saved = self.saved.get(&id).map_or(LogIndex(0), |replica| replica.applied().index);
        let newer = restored.snapshot.as_ref().filter(|snapshot| snapshot.index() > saved);
        let newer = match newer {
            Some(newer) => Some((newer.base.position, member.disk.content(newer)?)),
            None => None,
        };
        let saved = self.saved.remove(&id);
        let mut replica = saved.unwrap_or_else(|| Replica::new((self.new_machine)()));
        if let Some((position, bytes)) = newer {
            replica.restore(id, position, &bytes);
        }
        let (now, found) = (member.clock.local_time(self.now), Durable::of(&restored));
        let mut losses = member.losses.clone();
        // Every other boot, so that both forms of a loss are checked.
        if member.boots.is_multiple_of(2)
            && let Some(own) = self.origins.get(&id).and_then(|origin| origin.cluster)
        {
            losses.extend(losses::split_by_cluster(&mut restored, own));
        }
        let mut node =
            Node::with_losses(config, restored, losses, now).expect("a disk of ours restores");
        if let Some(commit) = member.commit {
            node.restore_commit(commit);
            let is_kept = found.holds(commit.position) && found.hard_state.term >= commit.term;
            let knows = node.status().commit >= commit.position.index;
            assert!(knows || !is_kept, "{id} forgets that {} is committed", commit.position);
        }
        if joins_later {
            node.mark_joined();
        }
        member.node = Some(node);
        member.campaigns_from = Instant::default();
        self.checker.on_restart(&self.members, id, &found);
        self.reference.catch_up(&self.checker.committed);
        let (index, last) = (replica.applied().index, LastStep::Restored);
        self.reference.check_state(id, index, replica.machine(), last);
        self.replicas.insert(id, replica);
        Ok(())
    }

    /// Stops a node at once.
    pub fn stop(&mut self, id: NodeId) {
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        // Every third crash comes before the record is written, which leaves an older one.
        let is_stored = self.stores_commits && !member.boots.is_multiple_of(3);
        if let Some(commit) = member.node.take().and_then(|it| it.durable_commit())
            && is_stored
        {
            let disk = member.disk.durable();
            let is_durable = disk.holds(commit.position) && disk.hard_state.term >= commit.term;
            assert!(is_durable, "{id} stores {commit:?}, which is ahead of its disk");
            member.commit = Some(commit);
        }
        if let Some(saved) = self.replicas.remove(&id).and_then(Replica::crash) {
            self.saved.insert(id, saved);
        }
        member.disk.stop();
        member.chunk_reads.clear();
        member.incoming.clear();
        member.repair = Repair::None;
    }

    /// Returns the value of a disk operation, or stops the node if the disk failed. A full disk is
    /// not a failure: the operation did nothing.
    pub fn unless_failed<T>(&mut self, id: NodeId, outcome: Result<T, WalError>) -> Option<T> {
        match outcome {
            Ok(value) => Some(value),
            Err(error) if error.is_no_space() => None,
            Err(error) => {
                assert!(!matches!(error, WalError::Refused { .. }), "{id}: {error}");
                self.stop(id);
                self.failed.push((id, error));
                None
            }
        }
    }

    /// When the timer of a node expires, in true time.
    pub fn deadline(&self, id: NodeId) -> Instant {
        if self.asleep.contains(&id) {
            return Instant::FAR_FUTURE;
        }
        let deadline = self.node(id).deadline();
        self.members[&id].clock.true_time(deadline)
    }

    /// The time on the clock of a node.
    pub fn clock(&self, id: NodeId) -> Instant {
        self.members[&id].clock.local_time(self.now)
    }

    /// Sets how fast the clock of a node is from now on, in millionths.
    pub fn set_drift(&mut self, id: NodeId, drift_ppm: i64) {
        let (shown, since) = (self.clock(id), self.now);
        if let Some(member) = self.members.get_mut(&id) {
            member.clock = DriftingClock { since, shown, drift_ppm };
        }
    }

    /// Moves the clock of a node ahead. No clock goes back.
    pub fn jump_clock(&mut self, id: NodeId, by: Duration) {
        let (shown, since) = (self.clock(id).after(by), self.now);
        if let Some(member) = self.members.get_mut(&id) {
            member.clock = DriftingClock { since, shown, ..member.clock };
        }
    }

    /// Passes one input to a node, without polling it.
    pub fn step(&mut self, id: NodeId, input: Input) {
        let now = self.clock(id);
        let cause = Cause::of(&input);
        self.node_mut(id).step(now, input);
        self.check_step(id, &cause);
    }

    /// Passes a message to a node, with the origin that its sender had at its last poll. Does not poll.
    pub fn receive(&mut self, id: NodeId, envelope: Envelope) {
        let (now, origin) = (self.clock(id), self.origin(envelope.from));
        let cause = Cause::Receive(envelope.clone());
        self.node_mut(id).receive(now, origin, envelope);
        self.check_step(id, &cause);
    }

    fn check_step(&mut self, id: NodeId, cause: &Cause) {
        self.node(id).check_invariants();
        self.checker.on_step(&self.members, id, cause);
    }

    /// Applies the waiting entries up to `index` to the state machine of a node and reports this to
    /// the node, without polling it. Returns the applied commands with their responses.
    pub fn apply(&mut self, id: NodeId, index: LogIndex) -> Vec<Applied> {
        self.reference.catch_up(&self.checker.committed);
        let replica = self.replicas.get_mut(&id).unwrap_or_else(|| panic!("{id} does not run"));
        let applied = replica.apply_up_to(id, index, &self.reference);
        let index = replica.reported_applied_index();
        if index > self.node(id).status().applied {
            self.step(id, Input::Applied(index));
        }
        applied
    }

    /// The state machine of a running node, and the entries that wait for it.
    pub fn replica(&self, id: NodeId) -> &Replica<M> {
        self.replicas.get(&id).unwrap_or_else(|| panic!("{id} does not run"))
    }

    /// Polls a node and checks its output. The write goes into the queue of its disk, and the rest
    /// is returned. If the disk fails, the node stops and the output is empty.
    pub fn poll(&mut self, id: NodeId) -> Effects {
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        let node = member.node.as_mut().unwrap_or_else(|| panic!("{id} does not run"));
        node.poll(&mut member.output);
        self.origins.insert(id, node.origin());
        let Output {
            write,
            messages,
            restore,
            mut committed,
            reads,
            proposals,
            changes,
            snapshot_due,
            chunks,
            incoming,
            compacted,
            events,
        } = std::mem::take(&mut member.output);
        let base = compacted.as_ref().map(|base| base.position);
        let effects = Effects {
            wrote: write.is_some(),
            messages,
            restore,
            committed: committed.drain_entries().collect(),
            reads,
            proposals,
            changes,
            snapshot_due,
            events,
            chunks: chunks.len(),
            incoming: incoming.len(),
            compacted: base,
        };
        member.chunk_reads.extend(chunks);
        member.incoming.extend(incoming);
        if let Some(write) = write {
            member.disk.enqueue(write);
        }
        if let Some(base) = compacted {
            member.disk.compact(base);
        }
        if let Repair::Entries { after } = std::mem::take(&mut member.repair) {
            // The node has just handed over all its entries, so the log ends here. It has handed
            // over its compaction too, so the log begins here.
            let first = after.max(node.status().base.index).next();
            let entry = |index| node.entry(LogIndex(index)).cloned();
            member.disk.rewrite((first.0..).map_while(entry).collect());
        }
        if let Some(snapshot) = &effects.restore {
            let bytes = member.disk.content(snapshot);
            let Some(bytes) = self.unless_failed(id, bytes) else { return Effects::default() };
            let replica = self.replicas.get_mut(&id).expect("polled just now");
            replica.push_restore(snapshot.base.position, bytes);
        }
        let replica = self.replicas.get_mut(&id).expect("polled just now");
        effects.committed.iter().for_each(|entry| replica.push(entry.clone()));
        self.checker.on_poll(&self.members, id, &effects);
        effects
    }
}

/// Operations for hand-written scripts: writes complete one by one, in any order.
impl Cluster {
    /// Like [`Cluster::new`], over in-memory disks.
    pub fn in_memory(size: u64, config: impl Fn(NodeId, u64) -> Config + 'static) -> Self {
        Self::new(
            size,
            config,
            |_, membership| MemoryDisk::empty(membership),
            DigestMachine::default,
        )
    }

    /// Stops a node at once. The first `survivors` writes that were not synced still reach the
    /// disk, unknown to the node.
    pub fn crash(&mut self, id: NodeId, survivors: usize) {
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        for _ in 0..survivors {
            member.disk.persist_first();
        }
        self.stop(id);
    }

    /// Gives a stopped node a new directory, so that it joins the cluster under its old number.
    ///
    /// # Panics
    /// If it is the only member that the cluster started with.
    pub fn replace(&mut self, id: NodeId) {
        self.directories += 1;
        let others = self.membership.without(id).expect("somebody is left");
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        assert!(member.node.is_none(), "{id} runs");
        member.disk = MemoryDisk::empty(others);
        self.saved.remove(&id);
        (member.directory, member.joined) = (DirectoryId::new(self.directories), true);
    }

    /// Lets the messages of a node come from the cluster with this id, until the node is polled.
    pub fn set_origin(&mut self, id: NodeId, cluster: Option<DirectoryId>) {
        self.origins.insert(id, Origin::new(self.members[&id].directory, cluster));
    }

    /// Damages the disk of a stopped node: it keeps `kept` entries, loses the later ones, and is
    /// repaired.
    pub fn damage(&mut self, id: NodeId, kept: usize) {
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        assert!(member.node.is_none(), "{id} runs");
        member.disk.damage(kept);
    }

    /// Completes the write at this place in a node's disk queue and passes the receipt to the node,
    /// without polling it. Returns false if there is no such write, or it was already complete.
    pub fn complete(&mut self, id: NodeId, place: usize) -> bool {
        let member = self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"));
        let Some(receipt) = member.disk.complete(place) else { return false };
        self.step(id, Input::Written(receipt));
        true
    }
}
