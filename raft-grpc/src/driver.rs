//! The driver connects the [`Node`] of one Raft group, which does no I/O, with the log on disk, the
//! peers, the callers and the state machine. Nothing else accesses the node, so it needs no lock.
//!
//! The driver works in *turns*. A turn never waits, and has these steps:
//!
//! 1. Take the input that other threads have queued in the inbox (`take_input`).
//! 2. Pass that input to the node, and do what is due by the clock (`step_node`).
//! 3. Poll the node, and hand its output to the log, the state machine and the callers
//!    (`poll_node`).
//! 4. Decide when the next turn is due (`finish_turn`).
//!
//! An [event loop](crate::event_loop) gives the driver its turns. A *host* runs many groups in one
//! process. In one *round* of a loop, each group that has work gets one turn. A group of a host can
//! be *idle*: the node's timers then stand still, and normally only input causes a turn.
//!
//! The submodules add the methods of [`Driver`] for one topic each. Three more terms appear here:
//!
//! - A *directory id* is the random id of a node's data directory. A new disk has a new id.
//! - A *lineage* is one log with one cluster id. A group that is bootstrapped twice has two
//!   lineages, and the nodes of the younger one must stop.
//! - A *verdict* is a reason why this node must not run again. It is stored on disk.
//!
//! Calls of `sim` and `node_facts` serve simulations only. Calls of `trail` trace requests.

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

/// The longest time between two turns, unless the group is idle. These turns let the published
/// status show a link that breaks or is refused. Such a link causes no turn by itself, and a node
/// that may not campaign has no election timer either.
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

/// The buffers for the output of a turn. All drivers of an event loop use the same buffers, which
/// therefore stay in the CPU's cache.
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
    /// The last index that the state machine has applied.
    pub(crate) applied: watch::Receiver<LogIndex>,
    pub(crate) snapshots: SnapshotWorkers,
    pub(crate) identity: Arc<LocalNode>,
    pub(crate) links: Arc<Links>,
    pub(crate) publisher: Publisher,
    pub(crate) requests: Arc<Requests>,
    pub(crate) shutdown_grace: Duration,
    /// After a start, the driver compacts the log once, and keeps this many bytes of the entries
    /// before the [final snapshot](final_snapshot) of the last stop. `None` once that is done.
    pub(crate) bytes_kept_at_start: Option<u64>,
    pub(crate) replay_bound: ReplayBound,
    pub(crate) catch_up: CatchUpThrottle,
    /// Messages whose entries wait until the log has prepared its next segment.
    pub(crate) deferred: Deferred,
    pub(crate) event_logger: EventLogger,
    pub(crate) bootstrap: Bootstrap,
    /// Takes the place of `bootstrap` for a group of a host, until that bootstrap has ended.
    pub(crate) group_bootstrap: Option<GroupBootstrap>,
    /// Decides whether the group is idle. Every group of a host has it, and no other group does.
    pub(crate) quiescence: Option<Quiescence>,
    /// The verdict that the group has an older lineage than this node's. `None` if this node has
    /// joined an existing group, because it has then begun no lineage of its own.
    pub(crate) superseded: Option<StoredVerdict>,
    /// The verdict that a leader lacks entries that this node has committed.
    pub(crate) contradicted: StoredVerdict,
    /// Decides when this node hands over its leadership, or lets the others campaign first.
    pub(crate) leadership: Policy,
    pub(crate) workers: Workers,
    pub(crate) state: DriverState,
}

/// The part of the driver's state that needs no configuration, and begins with default values.
#[derive(Debug, Default)]
pub(crate) struct DriverState {
    output: Box<OutputBatch>,
    proposals: PendingProposals,
    reads: PendingReads,
    /// The last applied index that the driver has passed to the node.
    applied: LogIndex,
    /// The last applied entry, as the links report it to the peers.
    pub(crate) reported: Arc<Mutex<(LogPosition, Timestamp)>>,
    /// Whether the last turn has set no timer: the group is idle, and waits for nothing.
    is_asleep: bool,
    /// When `sweep` next removes the requests whose callers have given up.
    sweep_due: Moment,
    /// When a stopping node ends its current wait: first for the requests in flight, and then for
    /// the entries of its final snapshot.
    give_up_at: Option<Moment>,
    /// Whether a stopping node has started to hand over its leadership.
    handing_over: bool,
    /// The progress of the snapshot at a stop. Set once the node has *drained*: it has ended its
    /// wait for the requests in flight.
    final_snapshot: Option<FinalSnapshot>,
    /// The data that the log needs again to repair damage.
    repair: Repair,
    compaction: CompactionTriggers,
    changes: PendingChanges,
    confirmations: PendingConfirmations,
    transfer: PendingTransfer,
    full_disk: LogSpace,
    /// When a leader next checks whether its log has the directory ids of all members.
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
    /// Runs one turn. `Continue` has the time at which the next turn is due without further input,
    /// or `None` if only input causes one. `Break` means that the node has ended, and says how.
    pub(crate) fn turn(
        &mut self,
        round: &mut TurnContext<'_>,
    ) -> ControlFlow<Result<(), Fatal>, Option<Instant>> {
        // Borrow the event loop's output buffers for this turn, and give them back afterwards.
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
        // The clock is read after the input is taken. For a heartbeat, a follower promises not to
        // vote for a while, counted from `now`. If `now` were earlier than the heartbeat, that
        // promise could end before the leader's lease does.
        let (now, instant) = self.clock.read();
        if let Err(fatal) = self.step_node(now, round.input) {
            self.note_missing_log(&fatal);
            return ControlFlow::Break(Err(fatal));
        }

        self.poll_node(now);
        // The poll applies *quick* commands on this thread, without the apply thread. If it has
        // done so, the node is told in the same turn, and may then have more output.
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
        // The apply thread may have advanced since this turn looked. Ask for another turn then.
        if self.applied.has_changed().unwrap_or(false) {
            self.inbox.poke();
        }
        self.state.full_disk.wake_on_room(&self.wal, &self.inbox.waker);
        self.inbox.end_turn(self.backpressure(&self.state.full_disk), self.state.is_asleep);

        let snapshot_retry = self.state.compaction.retry_due;
        if !has_timer {
            // Even an idle group must wake when the backoff after a failed snapshot ends.
            return snapshot_retry;
        }
        let timer = instant + deadline.since(now).min(SLEEP_MAX);
        Some(snapshot_retry.map_or(timer, |retry| timer.min(retry)))
    }

    /// Moves the queued input that backpressure admits into `input`. Returns whether the node was
    /// asked to stop.
    fn take_input(&mut self, input: &mut InputBatch) -> bool {
        // The log's free space is read once, for both the gate and the rest of the turn. The groups
        // of a host share one log, and can fill it at any time. With a second reading, the turn
        // could refuse proposals that the gate has just admitted.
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

    /// The group under which this node reports to the simulator's checks. `None` without a host.
    fn group_in_facts(&self) -> Option<GroupId> {
        let is_on_host = self.quiescence.is_some();
        is_on_host.then_some(self.group)
    }

    fn poll_node(&mut self, now: Moment) {
        self.node.poll(&mut self.state.output.node);
        self.dispatch_output(now);
    }

    /// Publishes the node's status.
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

    /// The earliest time at which a timer is due, or `Moment::FAR_FUTURE` if no timer runs.
    fn next_deadline(&mut self, now: Moment) -> Moment {
        let give_up_at = self.state.give_up_at.unwrap_or(Moment::FAR_FUTURE);
        let bootstrap_due = match &self.group_bootstrap {
            Some(group_bootstrap) => group_bootstrap.next_due(now),
            None => self.bootstrap.due,
        };
        let node_due = match self.node_deadline(now) {
            None => Moment::FAR_FUTURE, // The group is idle.
            Some(due) => due.min(now.after(AWAKE_INTERVAL)),
        };
        node_due.min(give_up_at).min(bootstrap_due)
    }

    /// Decides whether a turn takes the peers' messages (`frames`) and proposals. Both stay in the
    /// inbox while the disk or the state machine lags too far.
    ///
    /// Group commit: proposals also wait until the previous ones are durable here or committed,
    /// whichever comes first. So neither a slow local disk nor a slow network alone delays them.
    /// The proposals that arrive meanwhile form one batch, which costs every node one turn, one
    /// sync and one message, whatever its size.
    fn backpressure(&self, space: &LogSpace) -> InputGate {
        let backlog = self.wal.backlog_bytes();
        let previous_is_done = backlog == 0 || self.state.proposals.is_empty();
        // The leadership policy ends a wait for room in the log that has become too long.
        let waits_for_room = || {
            space.delays_proposals(self.leadership.unfit(), self.leadership.is_segment_overdue())
        };
        InputGate {
            frames: backlog < BACKLOG_BYTES_MAX_FOR_MESSAGES,
            proposals: previous_is_done
                && backlog < BACKLOG_BYTES_MAX_FOR_PROPOSALS
                && !self.state.proposals.is_full()
                && !waits_for_room(),
        }
    }

    /// Gives the node the input of this turn, and then does what is due by the clock. An error
    /// stops the node.
    fn step_node(&mut self, now: Moment, turn: &mut InputBatch) -> Result<(), Fatal> {
        self.resume_if_idle(now);
        if self.state.is_asleep {
            self.resume_leadership(now);
        }
        // A notice, such as that a peer is gone, may tell of trouble. So the leadership policy runs
        // in this turn, and does not wait for its next periodic check.
        if !turn.notices.is_empty() {
            self.leadership.check_now(now);
        }

        // The verdicts and the bootstrap come before the input, because they decide whether the
        // node may take any input, and from which lineage.
        self.stop_if_contradicted()?;
        self.stop_if_superseded()?;
        self.poll_group_bootstrap(now)?;
        self.mark_joined_if_added()?;

        self.step_inputs(now, turn)?;
        // A node that is configured to bootstrap alone must not be in a cluster with other voters.
        // A leader may have just sent such members, so check them before the poll stores them.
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
                // A damaged snapshot is taken again. `dispatch_output` repairs a damaged log file.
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

    /// If the state machine has applied more entries, tells the node so and returns true.
    fn step_applied(&mut self, now: Moment) -> bool {
        // An error means that the apply thread has ended. Its failure arrives through the inbox.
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
        // `lost` is the last entry that this node once had, and that its disk has lost. Until the
        // node knows its lineage, the losses in all lineages count. So the published value can
        // fall.
        self.publisher.lost = self.publisher.lost.min(self.node.lost());

        self.poll_bootstrap(now)?;
        self.schedule_campaign();
        if now >= self.node.deadline() {
            let was_leader = self.is_leader();
            self.node.step(now, Input::Timer);
            // A leader that has just stepped down may have to let the others campaign first. The
            // policy must decide that at once: in the next turn, this node may already campaign.
            if was_leader && !self.is_leader() {
                self.leadership.check_now(now);
            }
        }

        self.record_directory_ids(now);
        self.review_leadership(now);
        // The review may have postponed this node's campaign, which moves the next turn.
        self.schedule_campaign();
        self.sweep(now);
        Ok(())
    }

    /// Once in each `SWEEP_INTERVAL`: removes the requests whose callers have given up, tells the
    /// links the current members, and logs if the node still has no leader.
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
            // Proposals of a follower, of up to this size, have not reached this node. A leader
            // then tests its links to the voters.
            Notice::Unreached(bytes) => self.probe_voters(now, bytes),
            // Something has changed outside the driver, so the periodic checks run in this turn.
            Notice::Wake => self.state.sweep_due = now,
            // Only `quiescence` acts on these notices.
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

        // The log.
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
            // A damaged segment is written again from the node's memory. That is possible here,
            // because the write and the compaction above make the log on disk match the node's:
            // it ends with the node's last entry, and needs no entry up to the node's base.
            self.wal.rewrite(entries_after(&self.node, after));
        }

        // The peers, and the callers that wait for an outcome.
        for envelope in messages.drain(..) {
            node_facts::report_in(group, || node_facts::sent(&self.node, &envelope));
            outbox.push(envelope);
        }
        for outcome in proposals.drain(..) {
            // A proposal is superseded if other entries were committed in its place.
            if outcome.fate == raft_core::Fate::Superseded {
                node_facts::report_in(group, || node_facts::Fact::Superseded(outcome.first));
            }
            self.state.proposals.on_outcome(outcome);
        }
        for outcome in changes.drain(..) {
            self.state.changes.on_outcome(outcome);
        }
        self.snapshots.dispatch_chunk_jobs(chunks, incoming);

        // The state machine. It stores the cluster id, so it must not get one that may be given up.
        // The only initial member of a host's group has an id before it knows whether it may
        // bootstrap. So during that bootstrap, the id waits for the first entries or snapshot.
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
            // In some simulations, about one batch in 20 also makes a snapshot due.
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

        // A snapshot begins last, so that it includes the entries that were just pushed.
        self.begin_snapshot_if_due();
        self.dispatch_events(now);
    }

    /// Tells the snapshot threads if the node's output has writes or reads, so that those threads
    /// pause in favor of the requests. A stopping node that has drained reports none: it still
    /// follows its leader, but serves no caller.
    fn report_traffic(&self) {
        let Output { write, committed, reads, .. } = &self.state.output.node;
        let has_requests = write.is_some() || !committed.is_empty() || !reads.is_empty();
        if has_requests && self.state.final_snapshot.is_none() {
            self.workers.traffic.on_requests();
        }
    }

    /// Passes the node's events to each part of the driver that follows them.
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
                    let campaign_jitter = raft_env::random() as u8;
                    self.leadership.on_role(now, leader, campaign_jitter);
                    self.publisher.set_voters(self.leadership.voters());
                }
                Event::SnapshotDownloadStarted { snapshot, .. } => {
                    self.catch_up.on_download_begun(snapshot);
                }
                Event::SnapshotInstalled { snapshot } => self.catch_up.on_installed(snapshot),
                Event::TransferFailed { .. } => self.leadership.on_transfer_failed(),
                _ => {}
            }

            // The publisher comes before `transfer`, which answers the caller of a leadership
            // transfer. That caller then finds the new leader in the status.
            self.publisher.on_event(&event);
            // Idle followers have no election timer, so they must be told when this node has
            // ceased to lead.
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
