//! One member of one Raft group: its state and its main public methods.
//!
//! A node works in two phases. An input ([`Node::step`], [`Node::receive`], a proposal, a read)
//! only changes the state in memory. Then [`Node::poll`] *hands out* the work that follows from all
//! inputs since the last poll: a write for the disk, messages, and committed entries.
//!
//! The protocol is in the files below `node/`, each of which adds methods to [`Node`]:
//!
//! | files | subject |
//! |---|---|
//! | `election`, `replication`, `commit`, `read`, `change`, `transfer`, `snapshot` | one conversation of the protocol each, from its first request to its last reply |
//! | `precheck`, `identity` | receiving a message, and the checks that every message passes |
//! | `role`, `pending_reads` | the roles, and the state that only one role has |
//! | `outbox` | holding messages back until the disk has what they promise |
//! | `check_quorum`, `slow_disk`, `apply_lag`, `backoff` | leaders that are cut off, and slow disks, state machines and elections |
//! | `losses`, `rollback` | disks that have lost entries, or have returned to an older state |
//! | `quiescence` | idle groups that need no heartbeats |
//! | `invariants`, `fingerprint`, `time_abstraction` | support for tests and model checkers |
//!
//! The *caller*, or *driver*, is the code that owns a node, and does its I/O. A *boot* lasts from
//! [`Node::new`] until the node stops. A *directory* is the random id of a node's data directory.
//! It tells a member from an earlier member that had the same [`NodeId`] and another disk.

mod apply_lag;
mod backoff;
mod change;
mod check_quorum;
mod commit;
mod election;
mod fingerprint;
mod identity;
mod invariants;
mod losses;
mod outbox;
mod pending_reads;
mod precheck;
mod quiescence;
mod read;
mod replication;
mod role;
mod rollback;
mod slow_disk;
mod snapshot;
mod time_abstraction;
mod transfer;

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use backoff::ElectionBackoff;
use bytes::Bytes;
use change::PendingChange;
use identity::PeerDisk;
use outbox::{EnvelopeHeader, Outbox};
use pending_reads::MinIndexRead;
use quiescence::Timeouts;
use role::Role;
use rollback::{CompactedTerms, PeerCommit};
use slow_disk::Overtaken;
use snapshot::Snapshots;

use crate::config::Config;
use crate::configurations::Configurations;
use crate::entry::Entry;
use crate::event::{Event, Ignored};
use crate::input::Input;
use crate::latency::Stopwatch;
use crate::log::Log;
use crate::membership::Membership;
use crate::message::{Message, RequestId};
use crate::output::{
    ChangeOutcome, Consistency, Output, ProposalOutcome, Proposed, ReadId, ReadOutcome, drain_into,
};
use crate::progress::ReplicationMode;
use crate::random::Random;
use crate::refusal::{ChangeRefusal, ProposeRefused, ReadRefused, TransferRefusal};
use crate::restored::{Restored, StartError};
use crate::snapshot::{LogBase, Snapshot};
use crate::status::{PeerStatus, ReplicationState, RoleKind, Status};
use crate::types::{
    DirectoryId, DiskEpoch, Instant, LogIndex, LogPosition, NodeId, Term, Timestamp,
};
use crate::write::HardState;

/// One member of one Raft group, without a clock, a thread, a socket or a file.
///
/// Feed in all inputs that have queued up ([`step`](Self::step), [`propose`](Self::propose),
/// [`read`](Self::read)), then [`poll`](Self::poll) once and carry out the output; call
/// [`step`](Self::step) with [`Input::Timer`] at [`deadline`](Self::deadline). No input from a
/// peer, a client or a clock makes it fail or panic.
///
/// [One table](crate#the-methods-of-a-node) says which methods a driver needs.
#[derive(Clone, Debug)]
pub struct Node {
    /// The settings in effect. The caller may have [stretched](Self::stretch_timeouts) the timeouts
    /// in them.
    config: Config,
    /// The timeouts as they were configured, before any stretching.
    configured: Timeouts,
    random: Random,
    /// The latest time that the caller has passed in.
    now: Instant,

    // Persistent state (Figure 2).
    hard_state: HardState,
    log: Log,
    /// The memberships in the log. The last one is in effect.
    configurations: Configurations,

    // Volatile state.
    role: Role,
    commit_index: LogIndex,
    /// The committed entries up to this index have been handed out to the state machine.
    handed_out: LogIndex,
    /// The state machine has reported the entries up to this index as applied.
    applied: LogIndex,

    /// When the election timeout expires. The campaign can begin later than that, because of
    /// `backoff` and `campaigns_from`.
    election_deadline: Instant,
    /// How long votes have taken lately. If they are slow, an election gets more time.
    backoff: ElectionBackoff,
    /// Estimates the commit latency: the time from handing out the write of an entry to its commit.
    /// A leader judges by this latency whether its own disk is too slow.
    commit_time: Stopwatch,
    /// A very quick commit resets the estimate in `commit_time`. That commit may have been quick by
    /// chance, so this field keeps the old estimate. Each further commit halves it.
    former_commit_time: Duration,
    /// When `commit_time` and `former_commit_time` are out of date, and count as zero. Each commit
    /// that is about as slow as the estimate postpones this time.
    commit_time_expiry: Instant,
    /// Set while the other nodes have committed entries that this node's disk still lacks. A leader
    /// steps down if that lasts.
    overtaken: Option<Overtaken>,
    /// The caller does not allow this node to campaign before this time.
    campaigns_from: Instant,
    /// Whether this node has already let an election timeout pass without a campaign. A node whose
    /// state machine lags far behind does that once, so that another node can win.
    gave_way: bool,
    /// Until then this node refuses its vote, because it has heard from a leader (thesis §4.2.3).
    sticky_until: Instant,

    /// Rises when a damaged log is repaired, which can drop entries. It tells the peers that this
    /// node's earlier acknowledgements no longer count.
    disk_epoch: DiskEpoch,
    /// The newest directory and disk epoch that this node has heard of each peer.
    disks: Vec<PeerDisk>,
    /// The directory of the candidate that has this node's vote. It is not stored, so it is `None`
    /// for a vote from an earlier boot.
    voted_directory: Option<DirectoryId>,
    /// The id of the cluster, once this node knows it. It never changes after that. A cluster id
    /// has the same type as a directory.
    cluster: Option<DirectoryId>,
    /// The last entry that this node may have acknowledged and then lost, or position zero if there
    /// is none. The node votes for no candidate whose log ends before that entry, not even for
    /// itself.
    lost: LogPosition,
    /// Like `lost`, for earlier logs that this node has deleted: the cluster id and the last entry
    /// of each log. Such an entry is demanded only of candidates that may be of that cluster.
    losses: Vec<(DirectoryId, LogPosition)>,
    /// The last entry that a peer has reported as committed. The node votes for no candidate whose
    /// log ends before that entry. This guards against a majority that runs on old copies of its
    /// disks.
    peer_commit: Option<PeerCommit>,
    /// The terms of compacted entries, so that a leader's log can still be compared with them.
    compacted_terms: CompactedTerms,
    /// A leader whose log contradicts this node's committed entries. The caller must then stop this
    /// node; the node itself does not act on it.
    contradicted_by: Option<NodeId>,
    /// Counts the request ids of this boot: campaigns, and requests for a read index.
    request_count: u64,
    /// The entries that were proposed here, and are not yet known to be committed or superseded, as
    /// ranges from a first to a last position. The oldest range comes first. After a truncation, a
    /// range of a later term may have lower indexes.
    proposals: VecDeque<(LogPosition, LogPosition)>,
    /// The membership change that was accepted here and whose outcome is not known yet.
    change: Option<PendingChange>,
    /// How many reads this node has accepted, which is also the id of the last one.
    reads_taken: u64,
    /// The reads with [`Consistency::AtLeast`] that wait for their index to be committed.
    min_index_reads: VecDeque<MinIndexRead>,
    snapshots: Snapshots,

    // What the next poll hands out.
    outbox: Outbox,
    read_outcomes: Vec<ReadOutcome>,
    proposal_outcomes: Vec<ProposalOutcome>,
    change_outcomes: Vec<ChangeOutcome>,
    events: Vec<Event>,
}

impl Node {
    /// Creates a node, a follower at first (§5.2), from the state that its storage has.
    ///
    /// # Errors
    /// If the configuration breaks a rule, or the restored state is not that of a Raft node.
    pub fn new(config: Config, restored: Restored, now: Instant) -> Result<Self, StartError> {
        Self::with_losses(config, restored, Vec::new(), now)
    }

    /// Like [`new`](Self::new), for a node that has deleted earlier logs of this group from its
    /// disk. The node may have acknowledged entries of those logs, so it must not vote for a
    /// candidate that lacks them.
    ///
    /// `losses` has the last entry of each deleted log, with the [id](Self::cluster_id) of that
    /// log's cluster. As with [`Restored::lost`], the node refuses a candidate whose log ends
    /// before such an entry. An entry does not count if this node or the candidate is known to be
    /// of another cluster.
    ///
    /// # Errors
    /// The same as for [`new`](Self::new).
    pub fn with_losses(
        config: Config,
        restored: Restored,
        losses: Vec<(DirectoryId, LogPosition)>,
        now: Instant,
    ) -> Result<Self, StartError> {
        config.validate().map_err(StartError::Config)?;
        restored.validate()?;
        let Restored { hard_state, disk_epoch, base, entries, snapshot, lost } = restored;
        let LogBase { position, timestamp, membership, membership_index } = base;
        let configurations = Configurations::new(membership_index, membership, &entries);
        // The state machine starts from the snapshot, or from the log's base if there is none. All
        // entries up to there are committed.
        let applied = snapshot.as_ref().map_or(position.index, Snapshot::index);
        let mut random = Random::new(config.seed);
        // Before this start the node may have heard from a leader that still holds a lease. The
        // lease relies on this node refusing its vote for an election timeout.
        let uses_leases = config.lease_clock_drift_ppm.is_some();
        let sticky_until = if uses_leases { now.after(config.election_timeout) } else { now };
        let election_deadline = now.after(random.jittered_timeout(config.election_timeout));

        let mut node = Self {
            outbox: Outbox::new(config.seed, hard_state),
            configured: Timeouts::from_config(&config),
            config,
            random,
            now,
            hard_state,
            log: Log::from_storage(position, timestamp, entries),
            configurations,
            role: Role::follower(),
            commit_index: applied,
            handed_out: applied,
            applied,
            election_deadline,
            backoff: ElectionBackoff::default(),
            commit_time: Stopwatch::default(),
            former_commit_time: Duration::ZERO,
            commit_time_expiry: Instant::default(),
            overtaken: None,
            campaigns_from: Instant::default(),
            gave_way: false,
            sticky_until,
            disk_epoch,
            disks: Vec::new(),
            voted_directory: None,
            cluster: None,
            lost,
            losses,
            peer_commit: None,
            compacted_terms: CompactedTerms::default(),
            contradicted_by: None,
            request_count: 0,
            proposals: VecDeque::new(),
            change: None,
            reads_taken: 0,
            min_index_reads: VecDeque::new(),
            snapshots: Snapshots::new(snapshot),
            read_outcomes: Vec::new(),
            proposal_outcomes: Vec::new(),
            change_outcomes: Vec::new(),
            events: Vec::new(),
        };
        node.learn_cluster_id();
        Ok(node)
    }

    /// Feeds in an input. Read the clock for `now` after the event has happened. With an earlier
    /// time, the node would trust a lease, or wait for a leader, for too long.
    pub fn step(&mut self, now: Instant, input: Input) {
        self.advance_clock(now);
        match input {
            Input::Timer => self.on_timer(),
            Input::PeerGone(peer) => self.on_peer_gone(peer),
            Input::PeerConnected(peer) => self.on_peer_connected(peer),
            Input::Written(receipt) => self.on_written(&receipt),
            Input::Applied(index) => self.on_applied(index),
            Input::SnapshotCut(snapshot) => self.on_snapshot_taken(snapshot),
            Input::ChunkRead { order, bytes } => self.on_chunk_read(&order, bytes),
            Input::SnapshotHeld { snapshot, bytes } => self.on_snapshot_stored(snapshot, bytes),
        }
        self.debug_check_invariants();
    }

    /// Appends commands to the leader's log (§5.3); the next [`poll`](Self::poll) replicates them.
    /// `timestamp` is the caller's wall clock; the entries carry it, or the timestamp of the last
    /// entry if that is later.
    ///
    /// # Errors
    /// If this node is not the leader, or too much is uncommitted already. The error returns the
    /// commands, and none of them is in a log.
    pub fn propose(
        &mut self,
        now: Instant,
        timestamp: Timestamp,
        commands: Vec<Bytes>,
    ) -> Result<Proposed, ProposeRefused> {
        self.advance_clock(now);
        let result = match self.check_proposal(&commands) {
            Ok(()) => Ok(self.append_commands(timestamp, commands)),
            Err(reason) => Err(ProposeRefused { reason, commands }),
        };
        self.debug_check_invariants();
        result
    }

    /// Requests the index at which a read may be served (thesis §6.4), on any node: a follower asks
    /// the leader. The answer comes in [`Output::reads`].
    ///
    /// # Errors
    /// If no leader is known, or too many reads are waiting.
    pub fn read(&mut self, now: Instant, consistency: Consistency) -> Result<ReadId, ReadRefused> {
        self.advance_clock(now);
        let result = self.start_read(consistency);
        self.debug_check_invariants();
        result
    }

    /// Changes the membership to the voters and learners of `target` (§6, thesis §4), from any set
    /// to any other, in one request. If `expected` is given, the configuration in effect must still
    /// be the one at that index ([`Status::membership_index`]). The returned position identifies
    /// the change; its fate comes in [`Output::changes`].
    ///
    /// Add new nodes as learners first, and make them voters when they have caught up: with another
    /// request, or automatically ([`Config::promotion`]).
    ///
    /// # Errors
    /// The reason why the change did not begin. Nothing has changed then.
    pub fn change_membership(
        &mut self,
        now: Instant,
        timestamp: Timestamp,
        target: &Membership,
        expected: Option<LogIndex>,
    ) -> Result<LogPosition, ChangeRefusal> {
        self.advance_clock(now);
        self.check_membership_change(target, expected)?;
        let change = self.begin_membership_change(timestamp, target);
        self.track_membership_change(change);
        self.debug_check_invariants();
        Ok(change)
    }

    /// Hands leadership (thesis §3.10) to the voter `to`, or to the one with most of the log, and
    /// returns its id. A target whose state machine is known to lag far behind is refused. The
    /// leader refuses proposals until the target leads. It gives up after an election timeout, or
    /// after three [commit latencies](Self::commit_latency) if that is longer
    /// ([`Event::TransferFailed`]).
    ///
    /// # Errors
    /// The reason why the transfer did not begin. Nothing has changed then.
    pub fn transfer_leadership(
        &mut self,
        now: Instant,
        to: Option<NodeId>,
    ) -> Result<NodeId, TransferRefusal> {
        self.advance_clock(now);
        let result = self.start_transfer(to);
        self.debug_check_invariants();
        result
    }

    /// Gives up leadership at once; entries that are not committed may be superseded. Does nothing
    /// unless this node leads.
    ///
    /// Unlike a transfer, this names no successor. The natural choice, the node with most of the
    /// log, may suffer from the same trouble that makes the caller depose this node.
    pub fn step_down(&mut self, now: Instant) {
        self.advance_clock(now);
        if matches!(self.role, Role::Leader(_)) {
            self.abort_transfer();
            self.become_follower(self.hard_state.term);
        }
        self.debug_check_invariants();
    }

    /// Sets the earliest time at which this node may campaign; by default there is none. The node
    /// still votes, and follows any leader. This is for a caller that has a reason to wait, for
    /// example until all initial members are there to bootstrap a cluster.
    pub fn campaign_from(&mut self, moment: Instant) {
        self.campaigns_from = moment;
    }

    /// Returns the [`LogBase`] to store with a snapshot of the state machine as of `index`, which
    /// must have been reported as applied. Pass the base back in [`Input::SnapshotCut`] when the
    /// snapshot is durable.
    ///
    /// Returns `None` in these cases:
    ///
    /// - This node no longer has that entry, or does not [know the members](Self::knows_members_at)
    ///   as of it.
    /// - This node's disk does not have the entry yet, or the current term and vote. Ask again
    ///   after the next [`Input::Written`].
    #[must_use]
    pub fn snapshot_base(&self, index: LogIndex) -> Option<LogBase> {
        // A snapshot must not reach the disk before the term does. A crash would take the node back
        // to an earlier term, but keep the snapshot. The node could then follow a deposed leader.
        // That leader's log may differ from the snapshot, which the node would mistake for a loss
        // of committed entries.
        if !self.outbox.is_durable(self.hard_state) {
            return None;
        }
        let base = self.log_base_at(index)?;
        if self.knows_members_at(index) { Some(base) } else { None }
    }

    /// Appends all work for the caller to `output`, and reuses its buffers.
    pub fn poll(&mut self, output: &mut Output) {
        // The entries appended since the last poll become one reference-counted batch, which the
        // messages and the write share without a copy.
        self.log.seal_tail();

        // These steps wait for the poll, so that one message serves all inputs since the last poll.
        // Each does nothing unless the role and the state call for it.
        self.start_read_round();
        self.request_read_index();
        self.replicate();
        self.transfer_leadership_on_apply_lag();
        self.send_timeout_now();
        self.step_down_if_not_voter();
        self.send_append_ack();
        self.poll_snapshots(output);

        // `output` has room for one write. If the caller has not taken the last one yet, the next
        // one waits for a later poll.
        if output.write.is_none() && self.has_unwritten() {
            output.write = Some(self.take_write());
        }
        // No peer may learn of a term or a vote that a crash could still undo.
        self.outbox.flush_if_durable(self.hard_state, &mut output.messages);
        // A received snapshot goes to the state machine only once it is durable. Until then the
        // committed entries, which follow on the snapshot, must wait too.
        let may_emit_committed = self.snapshots.try_emit_restore(self.log.durable_index(), output);
        if may_emit_committed {
            self.emit_committed(&mut output.committed);
        }

        drain_into(&mut self.read_outcomes, &mut output.reads);
        drain_into(&mut self.proposal_outcomes, &mut output.proposals);
        drain_into(&mut self.change_outcomes, &mut output.changes);
        drain_into(&mut self.events, &mut output.events);
        self.debug_check_invariants();
    }

    /// The time at which to call [`step`](Self::step) with [`Input::Timer`]. Any input may move
    /// this time, and only `Input::Timer` acts on it. So compare it with the clock after each batch
    /// of inputs.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        let of_role = match &self.role {
            Role::Leader(leader) => {
                let steps_down_at = self.quorum_deadline(leader).min(self.disk_stall_deadline());
                steps_down_at.min(leader.heartbeat_due).min(Self::transfer_deadline(leader))
            }
            Role::Follower(follower) => self.election_timer().min(follower.reads.retry_deadline()),
            Role::PreCandidate(_) | Role::Candidate(_) => self.election_timer(),
        };
        of_role.min(self.min_index_read_deadline()).min(self.snapshots.next_request_at())
    }

    /// The state of this node, for operators and metrics.
    #[must_use]
    pub fn status(&self) -> Status {
        Status {
            id: self.config.id,
            role: self.role.kind(),
            term: self.hard_state.term,
            voted_for: self.hard_state.voted_for,
            leader: self.leader(),
            last: self.log.last(),
            durable: self.log.durable_index(),
            commit: self.commit_index,
            applied: self.applied,
            // A state machine is loaded once it has applied nearly all committed entries.
            loaded: self.is_state_machine_caught_up(),
            base: self.log.base(),
            snapshot: self.snapshots.held.newest().map(Snapshot::id),
            membership: self.membership().clone(),
            membership_index: self.configurations.current_index(),
            transferring_to: match &self.role {
                Role::Leader(leader) => leader.transfer.as_ref().map(|transfer| transfer.to),
                _ => None,
            },
            peers: self.peer_statuses(),
        }
    }

    /// The role and the term: the part of [`status`](Self::status) that is cheap to read.
    #[must_use]
    pub fn role(&self) -> (RoleKind, Term) {
        (self.role.kind(), self.hard_state.term)
    }

    /// The last entry of the log.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.log.last()
    }

    /// The members, as of the last entry.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        self.configurations.current()
    }

    /// The entry at `index`, if it is in this node's log.
    #[must_use]
    pub fn entry(&self, index: LogIndex) -> Option<&Entry> {
        self.log.get(index)
    }

    /// The position and timestamp of the entry at `index`, if that entry is in this node's log, or
    /// is the last one that was compacted away.
    #[must_use]
    pub fn position_at(&self, index: LogIndex) -> Option<(LogPosition, Timestamp)> {
        let position = LogPosition::new(self.log.term_at(index)?, index);
        Some((position, self.log.timestamp_at(index)?))
    }

    /// Acts on the deadlines that have passed. A leader acts on only one of its deadlines in a
    /// call, the first in the order below. If another has passed too, [`deadline`](Self::deadline)
    /// asks for the next call at once.
    fn on_timer(&mut self) {
        if self.now >= self.min_index_read_deadline() {
            self.resolve_min_index_reads();
        }
        match &self.role {
            Role::Leader(leader) => {
                if self.now >= self.quorum_deadline(leader) {
                    self.step_down_without_quorum();
                } else if self.now >= self.disk_stall_deadline() {
                    self.step_down_on_disk_stall();
                } else if self.now >= Self::transfer_deadline(leader) {
                    self.abort_transfer();
                } else if self.now >= leader.heartbeat_due {
                    self.heartbeat();
                }
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                if self.now >= self.election_timer() {
                    // A node whose state machine lags far behind lets the others campaign first.
                    let is_deferred = self.try_defer_campaign();
                    if !is_deferred {
                        self.campaign();
                    }
                } else {
                    // A follower may be due to ask its leader again for a read index.
                    self.retry_read_index();
                }
            }
        }
    }

    /// The state machine has applied the entries up to `index`, so the node may hand out more.
    fn on_applied(&mut self, index: LogIndex) {
        if index < self.applied || index > self.handed_out {
            return self.report_ignored_input(None, Ignored::BadAppliedIndex);
        }
        self.applied = index;
        // If the node has put off a campaign because its state machine lagged, it may be ready now.
        self.resume_deferred_campaign();
    }

    /// Treats a clock that goes back as standing still.
    fn advance_clock(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    fn next_request_id(&mut self) -> RequestId {
        self.request_count += 1;
        // The caller chooses a fresh random seed for each boot, so the seed also names the boot.
        RequestId { boot_id: self.config.seed, number: self.request_count }
    }

    fn send(&mut self, to: NodeId, message: Message) {
        let envelope = self.envelope_header().envelope_to(to, message);
        self.outbox.push(envelope);
    }

    fn envelope_header(&self) -> EnvelopeHeader {
        let Config { id, group, .. } = self.config;
        EnvelopeHeader { group, id, term: self.hard_state.term, disk_epoch: self.disk_epoch }
    }

    fn report_ignored_input(&mut self, from: Option<NodeId>, why: Ignored) {
        self.events.push(Event::Ignored { from, why });
    }

    fn peer_statuses(&self) -> Vec<PeerStatus> {
        let Role::Leader(leader) = &self.role else {
            return Vec::new();
        };
        let status = |peer: &crate::progress::Progress| PeerStatus {
            id: peer.id,
            match_index: peer.match_index,
            next_index: peer.next_index,
            recently_active: peer.is_active(self.now, self.contact_timeout(leader)),
            loading: self.lagging_peer_applied_index(peer),
            replication_state: match peer.mode {
                ReplicationMode::Probe { .. } => ReplicationState::Probe,
                ReplicationMode::Replicate(_) => ReplicationState::Replicate,
                ReplicationMode::Snapshot { held: reported_bytes, .. } => {
                    ReplicationState::Snapshot { held: reported_bytes.unwrap_or(0) }
                }
            },
        };
        leader.peers.iter().map(status).collect()
    }
}
