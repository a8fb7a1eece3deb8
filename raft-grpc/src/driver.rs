//! The driver owns the node of one group, and steps it in turns. Nothing else accesses the node, so it
//! needs no lock. An [event loop](crate::event_loop) gives it its turns.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use members::update_connections;
use raft_core::{
    Entry, Envelope, Event, GroupId, Input, Instant as Moment, LogIndex, LogPosition, Node, Output,
    RoleKind, Timestamp,
};
use raft_env::sim;
use raft_wal::{Completion, Repair, Wal};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::common::clock::ProtocolClock;
use crate::common::workers::Workers;
use crate::driver::apply::ApplyQueue;
use crate::driver::compaction::CompactionTriggers;
use crate::driver::final_snapshot::FinalSnapshot;
use crate::driver::full_disk::LogSpace;
use crate::driver::snapshots::SnapshotWorkers;
use crate::error::Fatal;
use crate::inbox::admin::{PendingChanges, PendingConfirmations, PendingTransfer};
use crate::inbox::deferred::Deferred;
use crate::inbox::pending::{PendingProposals, PendingReads};
use crate::inbox::{InputBatch, InputGate, Notice, QueueDepths};
use crate::links::handshake::LocalNode;
use crate::links::peer::Links;
use crate::requests::Requests;
use crate::status::{LinkSample, Publisher};
use crate::telemetry::{node_facts, trail};

mod admin_requests;
pub(crate) mod apply;
mod bootstrap;
mod campaign;
mod catch_up;
mod compaction;
mod event_log;
mod final_snapshot;
pub(crate) mod full_disk;
mod group_bootstrap;
mod intake;
mod leadership;
mod lineage;
mod members;
mod quiescence;
mod receive;
mod replay_bound;
mod requests;
mod rollback;
mod shutdown;
pub(crate) mod snapshots;
mod stored_commit;
mod stored_verdict;

pub(crate) use bootstrap::Bootstrap;
pub(crate) use catch_up::CatchUpThrottle;
pub(crate) use event_log::EventLogger;
pub(crate) use group_bootstrap::GroupBootstrap;
pub(crate) use intake::Intake;
pub(crate) use leadership::Policy;
pub(crate) use lineage::Inheritance;
pub(crate) use quiescence::{BusyGroups, Quiescence};
pub(crate) use replay_bound::ReplayBound;
pub(crate) use stored_commit::StoredCommit;
pub(crate) use stored_verdict::StoredVerdict;

/// While the log's write backlog has this many bytes, the driver takes no proposals.
const BACKLOG_BYTES_MAX_FOR_PROPOSALS: u64 = 16 << 20;

/// While the log's write backlog has this many bytes, the driver takes no messages either. The
/// limit is much higher, because the messages include the heartbeats that keep a slow disk from
/// causing an election, and a leader does not send much beyond what has been acknowledged anyway.
const BACKLOG_BYTES_MAX_FOR_MESSAGES: u64 = 64 << 20;

/// How often the driver removes requests whose callers have given up.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time without a turn unless the group is idle. A link that breaks or is refused causes
/// none, and a node that may not campaign has no timer, but its status must follow.
const AWAKE_INTERVAL: Duration = Duration::from_millis(500);

/// The longest time without a turn while a timer runs. Waking too early is harmless.
const SLEEP_MAX: Duration = Duration::from_hours(1);

/// The buffers and the link status that the turns of one round share.
pub(crate) struct TurnContext<'a> {
    /// Empty between turns.
    pub(crate) input: &'a mut InputBatch,
    pub(crate) output: &'a mut Box<OutputBatch>,
    pub(crate) links: LinkSample<'a>,
}

/// The buffers for the output of a turn. A driver borrows those of its loop, which are in the processor's cache.
#[derive(Debug, Default)]
pub(crate) struct OutputBatch {
    /// Empty between turns.
    node: Output,
    /// Sent when the round ends, so that each peer gets them in one frame.
    pub(crate) messages: Vec<Envelope>,
}

/// The owner of the node. It moves all input and output between the node and the queues.
pub(crate) struct Driver {
    pub(crate) inbox: Intake,
    pub(crate) group: GroupId,
    pub(crate) node: Node,
    pub(crate) clock: ProtocolClock,
    pub(crate) wal: Wal,
    pub(crate) stored_commit: StoredCommit,
    pub(crate) apply: ApplyQueue,
    pub(crate) applied: watch::Receiver<LogIndex>,
    pub(crate) snapshots: SnapshotWorkers,
    pub(crate) identity: Arc<LocalNode>,
    pub(crate) links: Arc<Links>,
    pub(crate) publisher: Publisher,
    pub(crate) requests: Arc<Requests>,
    pub(crate) shutdown_grace: Duration,
    /// How much of the log before the [final snapshot](final_snapshot) stays. `None` once it is compacted.
    pub(crate) bytes_kept_at_start: Option<u64>,
    pub(crate) replay_bound: ReplayBound,
    pub(crate) catch_up: CatchUpThrottle,
    pub(crate) deferred: Deferred,
    pub(crate) event_logger: EventLogger,
    pub(crate) bootstrap: Bootstrap,
    /// Only the groups of a host have these two.
    pub(crate) group_bootstrap: Option<GroupBootstrap>,
    pub(crate) quiescence: Option<Quiescence>,
    /// That the group has an older lineage. A log that has joined its group has that lineage itself.
    pub(crate) superseded: Option<StoredVerdict>,
    /// That a leader lacks entries that this node has committed.
    pub(crate) contradicted: StoredVerdict,
    pub(crate) leadership: Policy,
    pub(crate) workers: Workers,
    pub(crate) state: DriverState,
}

/// The driver's own state.
#[derive(Debug, Default)]
pub(crate) struct DriverState {
    output: Box<OutputBatch>,
    proposals: PendingProposals,
    reads: PendingReads,
    applied: LogIndex,
    /// The last applied entry, as the links report it to the peers.
    pub(crate) reported: Arc<Mutex<(LogPosition, Timestamp)>>,
    /// Whether the last turn has set no timer: the group is idle, and waits for nothing.
    is_asleep: bool,
    /// When requests with gone callers are removed next.
    sweep_due: Moment,
    /// When a stopping node gives up the requests that are still in flight, or its wait for entries.
    give_up_at: Option<Moment>,
    /// Whether a stopping node has started to hand over its leadership.
    handing_over: bool,
    /// Set when a stopping node has drained.
    final_snapshot: Option<FinalSnapshot>,
    /// The data that the log needs again to repair damage.
    repair: Repair,
    compaction: CompactionTriggers,
    changes: PendingChanges,
    confirmations: PendingConfirmations,
    transfer: PendingTransfer,
    full_disk: LogSpace,
    /// When a leader next checks whether its log names the directories of all members.
    naming_due: Moment,
    /// Whether the connections know that the latest members are committed.
    are_members_settled: bool,
}

impl DriverState {
    /// Creates the state of a node whose state machine reflects the log up to `applied`.
    pub(crate) fn starting_at(applied: LogPosition, timestamp: Timestamp) -> Self {
        let reported = Arc::new(Mutex::new((applied, timestamp)));
        Self { applied: applied.index, reported, ..Self::default() }
    }
}

impl Driver {
    /// Takes the queued input that backpressure admits, and carries out what follows from it. Returns when
    /// the next turn is due without further input, or how the node ends.
    pub(crate) fn turn(
        &mut self,
        round: &mut TurnContext<'_>,
    ) -> ControlFlow<Result<(), Fatal>, Option<Instant>> {
        std::mem::swap(&mut self.state.output, round.output);
        let outcome = self.run_turn(round);
        std::mem::swap(&mut self.state.output, round.output);
        outcome
    }

    fn run_turn(
        &mut self,
        round: &mut TurnContext<'_>,
    ) -> ControlFlow<Result<(), Fatal>, Option<Instant>> {
        let is_stopping = self.take_input(round.input);
        // After the input, or a leader's lease could outlast the promise that a follower takes from it.
        let (now, instant) = self.clock.read();
        if let Err(fatal) = self.step_node(now, round.input) {
            self.note_missing_log(&fatal);
            return ControlFlow::Break(Err(fatal));
        }
        self.poll_node(now);
        // Quick commands were applied just now.
        if self.step_applied(now) {
            self.advance_snapshots(now);
            self.poll_node(now);
        }
        self.store_commit();
        let has_ended = is_stopping && self.poll_stop(now);
        if has_ended || self.publisher.is_urgent {
            self.publish(&round.links);
        }
        if has_ended {
            return ControlFlow::Break(Ok(()));
        }
        ControlFlow::Continue(self.finish_turn(now, instant))
    }

    /// Arranges what causes the next turn, and returns when that turn is due without input. `now`
    /// and `instant` are the time of this turn, on the node's clock and on the runtime's.
    fn finish_turn(&mut self, now: Moment, instant: Instant) -> Option<Instant> {
        let deadline = self.next_deadline(now);
        let has_timer = deadline < Moment::FAR_FUTURE;
        self.state.is_asleep = !has_timer;
        if self.applied.has_changed().unwrap_or(false) {
            self.inbox.poke();
        }
        self.state.full_disk.wake_on_room(&self.wal, &self.inbox.waker);
        self.inbox.end_turn(self.backpressure(&self.state.full_disk), self.state.is_asleep);

        let snapshot_retry = self.state.compaction.retry_due;
        if !has_timer {
            // An idle group sleeps through the backoff after a failed snapshot, and wakes at its end.
            return snapshot_retry;
        }
        let timer = instant + deadline.since(now).min(SLEEP_MAX);
        Some(snapshot_retry.map_or(timer, |retry| timer.min(retry)))
    }

    /// Returns whether the node was asked to stop.
    fn take_input(&mut self, input: &mut InputBatch) -> bool {
        // One reading serves the gate and the turn. Other groups fill a shared log at any time, so a
        // second one could refuse the proposals that the first has admitted.
        let mut space = LogSpace::default();
        let gate = || {
            space.refresh(&self.wal, self.apply.is_disk_full());
            self.backpressure(&space)
        };
        let is_stopping = self.inbox.begin_turn(gate, input);
        self.state.full_disk = space;
        is_stopping
    }

    fn is_leader(&self) -> bool {
        let (role, _term) = self.node.role();
        role == RoleKind::Leader
    }

    /// The group that facts for the simulator's checks name. A node without a host names none.
    fn group_in_facts(&self) -> Option<GroupId> {
        let is_on_host = self.quiescence.is_some();
        is_on_host.then_some(self.group)
    }

    fn poll_node(&mut self, now: Moment) {
        self.node.poll(&mut self.state.output.node);
        self.dispatch_output(now);
    }

    pub(crate) fn publish(&mut self, links: &LinkSample<'_>) {
        let queues = || QueueDepths {
            proposals_in_log: self.state.proposals.len(),
            reads_waiting: self.state.reads.len(),
            ..self.inbox.depths()
        };
        self.publisher.publish(
            self.clock.now(),
            &self.node,
            links,
            (&self.wal, self.apply.is_disk_full()),
            queues,
        );
    }

    fn next_deadline(&mut self, now: Moment) -> Moment {
        let give_up_at = self.state.give_up_at.unwrap_or(Moment::FAR_FUTURE);
        let bootstrap_due = match &self.group_bootstrap {
            Some(group_bootstrap) => group_bootstrap.next_due(now),
            None => self.bootstrap.due,
        };
        let node_due = match self.node_deadline(now) {
            None => Moment::FAR_FUTURE,
            Some(due) => due.min(now.after(AWAKE_INTERVAL)),
        };
        node_due.min(give_up_at).min(bootstrap_due)
    }

    /// Backpressure: delays bulk input while the disk or the state machine lags.
    ///
    /// Group commit: proposals also wait until the previous ones are durable here or committed,
    /// whichever comes first. Those that arrive meanwhile form one batch, which costs every node
    /// one turn, one sync and one message, whatever its size. Neither a slow local disk nor a slow
    /// network can delay them alone.
    fn backpressure(&self, space: &LogSpace) -> InputGate {
        let backlog = self.wal.backlog_bytes();
        let previous_is_done = backlog == 0 || self.state.proposals.is_empty();
        InputGate {
            frames: backlog < BACKLOG_BYTES_MAX_FOR_MESSAGES,
            proposals: previous_is_done
                && backlog < BACKLOG_BYTES_MAX_FOR_PROPOSALS
                && !self.state.proposals.is_full()
                && !space.delays_proposals(
                    self.leadership.unfit(),
                    self.leadership.is_segment_overdue(),
                ),
        }
    }

    /// Does all that comes before the poll of a turn.
    fn step_node(&mut self, now: Moment, turn: &mut InputBatch) -> Result<(), Fatal> {
        self.resume_if_idle(now);
        if self.state.is_asleep {
            self.resume_leadership(now);
        }
        // A notice may tell of trouble, and a turn without one comes from ordinary work.
        if !turn.notices.is_empty() {
            self.leadership.check_now(now);
        }
        // These four decide which input the node may take.
        self.stop_if_contradicted()?;
        self.stop_if_superseded()?;
        self.poll_group_bootstrap(now)?;
        self.mark_joined_if_added()?;
        self.step_inputs(now, turn)?;
        // The input may have brought another leader's members, which only the poll would store.
        self.identity.check_voters(self.node.membership())?;
        self.run_periodic_duties(now)
    }

    /// Passes all queued input to the node.
    ///
    /// This node's own threads come first, so that a failed disk stops the node before it takes
    /// anything new. The peers come before the callers, so that a deposed leader learns of its
    /// successor before it accepts a request.
    fn step_inputs(&mut self, now: Moment, turn: &mut InputBatch) -> Result<(), Fatal> {
        let InputBatch {
            completions,
            frames,
            notices,
            peer_progress,
            proposals,
            reads,
            results,
            admin_requests,
        } = turn;
        let has_completions = !completions.is_empty();
        for completion in completions.drain(..) {
            match completion {
                Completion::Durable(receipt) => self.node.step(now, Input::Written(receipt)),
                Completion::Failed(error) => return Err(Fatal::Disk(error)),
                Completion::Damaged(Repair::Snapshot) => self.state.compaction.request_snapshot(),
                Completion::Damaged(repair) => self.state.repair = repair,
            }
        }
        if has_completions {
            trail::log_durable(&self.node);
        }
        self.step_applied(now);
        for result in results.drain(..) {
            self.on_worker_result(now, result)?;
        }
        self.advance_snapshots(now);

        for (peer, progress) in peer_progress.drain(..) {
            self.on_peer_progress(now, peer, progress);
        }
        self.receive_deferred(now);
        for frame in frames.drain(..) {
            self.receive_frame(now, frame);
        }
        self.stop_if_contradicted()?;
        for notice in notices.drain(..) {
            self.on_notice(now, notice);
        }

        self.propose_queued(now, proposals);
        self.start_reads(now, reads);
        for request in admin_requests.drain(..) {
            self.handle_admin(now, request);
        }
        Ok(())
    }

    /// Tells the node how far the state machine is, and returns whether that is news.
    fn step_applied(&mut self, now: Moment) -> bool {
        // If the thread has ended, its failure is in the inbox.
        if !self.applied.has_changed().unwrap_or(false) {
            return false;
        }
        let index = *self.applied.borrow_and_update();
        trail::log_applied(self.publisher.id(), index);
        self.node.step(now, Input::Applied(index));
        self.state.applied = index;
        self.report_applied(index);
        self.catch_up.on_applied(&self.node, index);
        self.state.reads.on_applied(index);
        true
    }

    /// Does what is due by the clock.
    ///
    /// This follows the input, so that a heartbeat that waited in the inbox prevents an election.
    /// The bootstrap precedes the timer, because it decides whether the node may campaign. The
    /// duties of a leader follow the timer, which may have changed the node's role.
    fn run_periodic_duties(&mut self, now: Moment) -> Result<(), Fatal> {
        if now >= self.state.sweep_due {
            self.stop_if_younger_lineage()?;
        }
        // The losses of other lineages end when the node learns which one it has joined.
        self.publisher.lost = self.publisher.lost.min(self.node.lost());
        self.poll_bootstrap(now)?;
        self.schedule_campaign();
        if now >= self.node.deadline() {
            let was_leader = self.is_leader();
            self.node.step(now, Input::Timer);
            // Its next turn may be that of its campaign, which is too late for a head start.
            if was_leader && !self.is_leader() {
                self.leadership.check_now(now);
            }
        }
        self.record_directory_ids(now);
        self.review_leadership(now);
        self.schedule_campaign(); // A longer head start moves the next turn.
        self.sweep(now);
        Ok(())
    }

    /// Removes the requests whose callers have given up, updates the members of the links, and logs
    /// elections that go on.
    fn sweep(&mut self, now: Moment) {
        if now < self.state.sweep_due {
            return;
        }
        self.state.sweep_due = now.after(SWEEP_INTERVAL);
        self.state.proposals.remove_abandoned();
        self.links.set_members(self.group, self.node.membership());
        self.state.reads.remove_abandoned();
        self.log_leader_search();
    }

    fn on_notice(&mut self, now: Moment, notice: Notice) {
        let (_role, term) = self.node.role();
        let leader = self.node.leader().map(|id| (id, term));
        if let Some(quiescence) = &mut self.quiescence {
            let suspects_leader = quiescence.on_notice(now, notice, leader);
            if suspects_leader {
                self.links.request_heartbeat(self.group);
            }
        }
        match notice {
            Notice::PeerGone(peer) => self.node.step(now, Input::PeerGone(peer)),
            Notice::PeerConnected(peer) => self.node.step(now, Input::PeerConnected(peer)),
            Notice::Unreached(bytes) => self.probe_voters(now, bytes),
            Notice::Wake => self.state.sweep_due = now,
            Notice::Resigned(..) | Notice::LeaderSuspected => {}
        }
    }

    /// Carries out the node's output.
    fn dispatch_output(&mut self, now: Moment) {
        self.report_traffic();
        let group = self.group_in_facts();
        node_facts::report_in(group, || node_facts::polled(&self.node));
        let OutputBatch { node: output, messages: outbox } = &mut *self.state.output;
        let Output {
            write,
            messages,
            restore,
            committed,
            reads,
            proposals,
            changes,
            snapshot_due,
            chunks,
            incoming,
            compacted,
            events: _,
        } = output;
        if let Some(write) = write.take() {
            if write.truncate_from().is_some() {
                sim::probe("a follower truncates its log");
            }
            trail::log_writing(self.publisher.id(), &write);
            self.wal.submit(write);
        }
        if let Some(base) = compacted.take() {
            self.wal.compact(base);
        }
        let repair = std::mem::take(&mut self.state.repair);
        if let Repair::Entries { after } = repair {
            // The node submitted all its entries just now, so the log ends with its last entry;
            // compaction was submitted too, so the log begins after the node's base.
            self.wal.rewrite(entries_after(&self.node, after));
        }
        for envelope in messages.drain(..) {
            node_facts::report_in(group, || node_facts::sent(&self.node, &envelope));
            outbox.push(envelope);
        }
        for outcome in proposals.drain(..) {
            if outcome.fate == raft_core::Fate::Superseded {
                node_facts::report_in(group, || node_facts::Fact::Superseded(outcome.first));
            }
            self.state.proposals.on_outcome(outcome);
        }
        for outcome in changes.drain(..) {
            self.state.changes.on_outcome(outcome);
        }
        self.snapshots.dispatch_chunk_jobs(chunks, incoming);
        // A single initial member has an id before it knows whether it may bootstrap the group.
        if self.group_bootstrap.is_none() || restore.is_some() || !committed.is_empty() {
            self.apply.propagate_cluster_id(&self.node);
        }
        if let Some(snapshot) = restore.take() {
            sim::probe("a snapshot of the leader is installed");
            self.apply.restore(snapshot, self.wal.snapshots().clone());
        }
        if !committed.is_empty() {
            let entries: Vec<_> = committed.drain_entries().collect();
            trail::log_committed(self.publisher.id(), &entries);
            let waiters = self.state.proposals.take_committed(&entries);
            self.apply.push(entries, waiters);
            *snapshot_due |= sim::buggify("a snapshot is taken early", 20);
        }
        if *snapshot_due {
            *snapshot_due = false;
            self.state.compaction.request_snapshot();
        }
        for outcome in reads.drain(..) {
            self.state.confirmations.on_outcome(&outcome);
            self.state.reads.on_outcome(outcome, self.state.applied);
        }
        // After everything that was just pushed, so the snapshot reflects it.
        self.begin_snapshot_if_due();
        self.dispatch_events(now);
    }

    /// Makes snapshots yield to the writes and reads in the node's output. A node that has drained
    /// serves nobody, although it still follows its leader.
    fn report_traffic(&self) {
        let Output { write, committed, reads, .. } = &self.state.output.node;
        let has_requests = write.is_some() || !committed.is_empty() || !reads.is_empty();
        if has_requests && self.state.final_snapshot.is_none() {
            self.workers.traffic.on_requests();
        }
    }

    fn dispatch_events(&mut self, now: Moment) {
        for event in self.state.output.node.events.drain(..) {
            let settled = &mut self.state.are_members_settled;
            update_connections(
                self.group,
                &event,
                &self.node,
                (&self.identity, &self.links),
                settled,
            );
            match event {
                Event::Role { leader, .. } => {
                    self.leadership.on_role(now, leader, raft_env::random() as u8);
                    self.publisher.set_voters(self.leadership.voters());
                }
                Event::SnapshotDownloadStarted { snapshot, .. } => {
                    self.catch_up.on_download_begun(snapshot);
                }
                Event::SnapshotInstalled { snapshot } => self.catch_up.on_installed(snapshot),
                Event::TransferFailed { .. } => self.leadership.on_transfer_failed(),
                _ => {}
            }
            // In this order, so that the caller of a transfer finds the new leader published.
            self.publisher.on_event(&event);
            if let Some(quiescence) = &mut self.quiescence
                && let Some(ended_term) = quiescence.on_event(now, &event, self.node.membership())
            {
                self.links.resign(self.group, ended_term);
            }
            self.state.transfer.on_event(self.publisher.id(), &event);
            self.event_logger.log_event(self.publisher.id(), &event);
        }
    }
}

/// Copies the entries after `index` that the node still has.
fn entries_after(node: &Node, index: LogIndex) -> Vec<Entry> {
    let first = index.max(node.status().base.index).next();
    let entry = |index| node.entry(LogIndex(index)).cloned();
    (first.0..).map_while(entry).collect()
}
