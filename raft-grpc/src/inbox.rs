//! The driver's input. In each turn the driver takes everything that has queued up, so batches form
//! without a timer.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Wake, Waker};

use raft_core::{Envelope, LogPosition, NodeId, Origin, Term, Timestamp};
use raft_env::sim;
use raft_env::sync::lock;
use raft_wal::Completion;
use tokio::sync::Notify;
use worker_result::WorkerResult;

use crate::common::queue::{ByteSize, QueueError};
use crate::error::{Fatal, NotApplied};
use crate::inbox::admin::{ADMIN_REQUESTS_MAX, AdminRequest};
use crate::inbox::pending::{Proposal, ReadWaiter};
use crate::unfit::Unfit;

pub(crate) mod admin;
pub(crate) mod answers;
pub(crate) mod committed;
pub(crate) mod deferred;
pub(crate) mod packing;
pub(crate) mod pending;
pub(crate) mod worker_result;

/// Frames of messages from peers, each at most 4 MiB. While this queue is full the streams are not
/// read, and HTTP/2 flow control passes the backpressure to the senders. One turn takes all frames:
/// the log writes that they cause at once, at most six times their bytes (many tiny entries), must
/// stay below the limit of one write (`raft_wal::WalConfig::write_bytes_max`).
const FRAMES_MAX: usize = 8;

/// Excess notices are dropped: they are only hints.
const NOTICES_MAX: usize = 16;

/// Applied indexes of peers, one for each frame. Excess ones are dropped: the next frame repeats
/// the index.
const PEER_PROGRESS_MAX: usize = 64;

/// The progress that each node sends with its messages, so that a leader can choose a successor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerProgress {
    /// The last entry that its state machine reflects. The term may be [unknown](Self::UNKNOWN_TERM).
    pub(crate) applied: LogPosition,
    /// The timestamp of that entry.
    pub(crate) timestamp: Timestamp,
    /// Its verdict on itself.
    pub(crate) unfit: Option<Unfit>,
    /// `None` if its report has no priority.
    pub(crate) priority: Option<u8>,
    pub(crate) snapshot_window_bytes: u64,
}

impl PeerProgress {
    /// Stands for a term that is not known. No entry has it.
    pub(crate) const UNKNOWN_TERM: Term = Term(0);

    /// Adds this to the identity that the handshake has established.
    pub(crate) fn add_to(self, mut origin: Origin) -> Origin {
        let is_known = self.applied.term != Self::UNKNOWN_TERM;
        origin.applied = Some(self.applied.index);
        origin.committed = is_known.then_some((self.applied, self.timestamp));
        origin.snapshot_window_bytes = Some(self.snapshot_window_bytes);
        origin
    }
}

/// Proposals that the driver has not taken yet. While this queue is full, new ones are refused as
/// busy.
const PROPOSALS_MAX: usize = 8192;
const PROPOSALS_BYTES_MAX: u64 = 32 << 20;

/// Reads that the driver has not taken yet. While this queue is full, new ones are refused as busy.
const READS_MAX: usize = 8192;

/// How many bytes of proposals one turn takes, so that no turn takes long.
const TURN_PROPOSALS_BYTES: u64 = 4 << 20;

/// A read that waits until the state is recent enough.
#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) consistency: raft_core::Consistency,
    pub(crate) waiter: ReadWaiter,
}

/// Messages of one peer to one group.
#[derive(Debug)]
pub(crate) struct MessageBatch {
    pub(crate) origin: Origin,
    pub(crate) envelopes: Vec<Envelope>,
}

/// A hint for the driver.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Notice {
    /// The process of a peer has ended.
    PeerGone(NodeId),
    /// The link to a peer has come up.
    PeerConnected(NodeId),
    /// A peer has stopped the group, or its leadership: it does not lead up to this term.
    Resigned(NodeId, Term),
    /// A request has not reached the leader.
    LeaderSuspected,
    /// Proposals of a follower have not reached this node, in requests of up to so many bytes.
    Unreached(u32),
    /// Something has changed that the driver looks at in each turn.
    Wake,
}

/// How much room each queue of an idle group keeps.
const ROOM_KEPT: usize = 4;

/// The lengths of a node's queues. All of them are bounded, for backpressure: excess requests are
/// refused, and excess messages stay unread on the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct QueueDepths {
    /// Proposals that the driver has not taken yet, at most 8192.
    pub proposals: usize,
    /// Proposals in this node's log that are not applied yet, at most 65,536.
    pub proposals_in_log: usize,
    /// Reads that the driver has not taken yet, at most 8192.
    pub reads: usize,
    /// Reads that wait for the leader's confirmation or for an entry to be applied, at most
    /// 100,000.
    pub reads_waiting: usize,
    /// Frames of messages from other nodes, at most 8.
    pub frames: usize,
    /// Write completions from the thread of the write-ahead log, at most one for each write.
    pub receipts: usize,
}

/// Backpressure: which bulk input the driver takes. It always takes all other input.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InputGate {
    pub(crate) frames: bool,
    pub(crate) proposals: bool,
}

/// Input for a driver.
#[derive(Default)]
pub(crate) struct InputBatch {
    /// At most one for each write, which the backlog of the log bounds.
    pub(crate) completions: Vec<Completion>,
    pub(crate) frames: Vec<MessageBatch>,
    pub(crate) notices: Vec<Notice>,
    pub(crate) peer_progress: Vec<(NodeId, PeerProgress)>,
    pub(crate) proposals: VecDeque<Proposal>,
    pub(crate) reads: Vec<Read>,
    /// One new snapshot, one chunk for each peer, and the results of storing the requested chunks.
    pub(crate) results: Vec<WorkerResult>,
    pub(crate) admin_requests: Vec<AdminRequest>,
}

impl InputBatch {
    /// Tells the callers of its requests that the node is stopping.
    pub(crate) fn refuse_requests(&mut self) {
        self.proposals.drain(..).for_each(|proposal| proposal.waiter.reject_for_shutdown());
        self.reads.clear();
        self.admin_requests.clear();
    }
}

/// The queues of one driver. Any task or thread may add to them, and none waits.
pub(crate) struct Inbox {
    state: Mutex<InboxState>,
    /// Tells the streams from the peers that there is room for frames again.
    room: Notify,
    frames_max: usize,
    proposals_max: usize,
    reads_max: usize,
}

#[derive(Default)]
struct InboxState {
    queued: InputBatch,
    proposal_bytes: u64,
    gate: InputGate,
    /// Asks for a turn. `None` until the driver runs.
    waker: Option<Waker>,
    /// Whether a turn was asked for, and has not ended.
    is_scheduled: bool,
    /// Whether something outside the queues needs a turn.
    is_poked: bool,
    refuses_requests: bool,
    /// Whether the driver has ended.
    is_closed: bool,
}

impl InboxState {
    /// Reports of progress need no turn, because a frame follows.
    fn needs_turn(&self) -> bool {
        let InputBatch {
            completions,
            frames,
            notices,
            proposals,
            reads,
            results,
            admin_requests,
            ..
        } = &self.queued;
        self.is_poked
            || !(completions.is_empty() && notices.is_empty() && results.is_empty())
            || !(reads.is_empty() && admin_requests.is_empty())
            || self.gate.frames && !frames.is_empty()
            || self.gate.proposals && !proposals.is_empty()
    }
}

/// Most queues are empty in most turns, and `append` would call `memcpy` even for those.
fn move_all<T>(from: &mut Vec<T>, to: &mut Vec<T>) {
    if !from.is_empty() {
        to.append(from);
    }
}

/// Releases the lock, and asks for a turn if one is needed.
fn schedule(mut state: MutexGuard<'_, InboxState>) {
    if !state.is_scheduled
        && state.needs_turn()
        && let Some(waker) = &state.waker
    {
        waker.wake_by_ref();
        state.is_scheduled = true;
    }
}

impl Inbox {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            room: Notify::new(),
            frames_max: sim::knob("queued frames", FRAMES_MAX, 1),
            proposals_max: sim::knob("queued proposals", PROPOSALS_MAX, 1),
            reads_max: sim::knob("queued reads", READS_MAX, 2),
        })
    }

    /// Adds to a queue that has less than `max` items.
    fn push<T>(
        &self,
        item: T,
        max: usize,
        is_closed: impl FnOnce(&InboxState) -> bool,
        queue: impl FnOnce(&mut InputBatch) -> &mut Vec<T>,
    ) -> Result<(), QueueError<T>> {
        let mut state = lock(&self.state);
        if is_closed(&state) {
            return Err(QueueError::Closed(item));
        }
        let queue = queue(&mut state.queued);
        if queue.len() >= max {
            return Err(QueueError::Full(item));
        }
        queue.push(item);
        schedule(state);
        Ok(())
    }

    pub(crate) fn push_completion(&self, completion: Completion) {
        drop(self.push(completion, usize::MAX, |it| it.is_closed, |it| &mut it.completions));
    }

    /// Also after the end of the driver, which then looks for [failures](Self::first_failure).
    pub(crate) fn push_result(&self, result: WorkerResult) {
        drop(self.push(result, usize::MAX, |_| false, |it| &mut it.results));
    }

    pub(crate) fn notify(&self, notice: Notice) {
        let _ = self.push(notice, NOTICES_MAX, |it| it.is_closed, |it| &mut it.notices);
    }

    pub(crate) fn report_progress(&self, peer: NodeId, progress: PeerProgress) {
        let _ = self.push(
            (peer, progress),
            PEER_PROGRESS_MAX,
            |it| it.is_closed,
            |it| &mut it.peer_progress,
        );
    }

    #[allow(clippy::result_large_err, reason = "a box would cost each frame an allocation")]
    pub(crate) fn try_push_frame(
        &self,
        frame: MessageBatch,
    ) -> Result<(), QueueError<MessageBatch>> {
        self.push(frame, self.frames_max, |it| it.is_closed, |it| &mut it.frames)
    }

    /// Returns when the queue of frames has had room, or is closed.
    pub(crate) async fn room_for_frame(&self) {
        let taken = self.room.notified();
        if lock(&self.state).queued.frames.len() >= self.frames_max {
            taken.await;
        }
    }

    pub(crate) fn try_push_read(&self, read: Read) -> Result<(), QueueError<Read>> {
        self.push(read, self.reads_max, |it| it.refuses_requests, |it| &mut it.reads)
    }

    fn try_push_admin_request(&self, order: AdminRequest) -> Result<(), QueueError<AdminRequest>> {
        self.push(order, ADMIN_REQUESTS_MAX, |it| it.refuses_requests, |it| &mut it.admin_requests)
    }

    /// Queues the proposals up to the first that does not fit, and refuses the rest. A proposal of any
    /// size fits into an empty queue, because otherwise it could never be made.
    pub(crate) fn push_proposals(&self, proposals: impl IntoIterator<Item = Proposal>) {
        let mut proposals = proposals.into_iter().peekable();
        let mut state = lock(&self.state);
        if state.refuses_requests {
            drop(state);
            return proposals.for_each(|refused| refused.waiter.reject_for_shutdown());
        }

        let InboxState { queued, proposal_bytes, .. } = &mut *state;
        while let Some(proposal) = proposals.next_if(|next| {
            let count = queued.proposals.len();
            let bytes = *proposal_bytes + next.size_bytes();
            count == 0 || count < self.proposals_max && bytes <= PROPOSALS_BYTES_MAX
        }) {
            *proposal_bytes += proposal.size_bytes();
            queued.proposals.push_back(proposal);
        }
        schedule(state);
        proposals.for_each(|refused| refused.waiter.answer(Err(NotApplied::Busy.into())));
    }

    /// Asks for a turn, in which the driver looks at its timers, its applied index and its tokens.
    pub(crate) fn poke(&self) {
        let mut state = lock(&self.state);
        state.is_poked = true;
        schedule(state);
    }
}

/// The driver's side.
impl Inbox {
    /// From now on `waker` is called whenever a turn is needed and none is pending. It must not use the inbox.
    pub(crate) fn attach(&self, waker: Waker) {
        lock(&self.state).waker = Some(waker);
        self.poke();
    }

    /// Whether callers wait for the next turn.
    pub(crate) fn has_requests(&self) -> bool {
        let InboxState { queued, gate, .. } = &*lock(&self.state);
        gate.proposals && !queued.proposals.is_empty() || !queued.reads.is_empty()
    }

    /// Begins a turn: moves all that the gate admits into the empty batch.
    ///
    /// `gate` runs under the lock, so it sees each change whose poke this turn consumes. It must take no lock.
    pub(crate) fn take(&self, gate: impl FnOnce() -> InputGate, turn: &mut InputBatch) {
        let mut state = lock(&self.state);
        let gate = gate();
        let InboxState { queued, proposal_bytes, is_poked, .. } = &mut *state;
        *is_poked = false;
        move_all(&mut queued.completions, &mut turn.completions);
        move_all(&mut queued.results, &mut turn.results);
        move_all(&mut queued.peer_progress, &mut turn.peer_progress);
        move_all(&mut queued.notices, &mut turn.notices);
        move_all(&mut queued.reads, &mut turn.reads);
        move_all(&mut queued.admin_requests, &mut turn.admin_requests);
        let left_min = proposal_bytes.checked_sub(TURN_PROPOSALS_BYTES);
        while gate.proposals
            && left_min.is_none_or(|min| *proposal_bytes > min)
            && let Some(proposal) = queued.proposals.pop_front()
        {
            *proposal_bytes -= proposal.size_bytes();
            turn.proposals.push_back(proposal);
        }
        if gate.frames {
            move_all(&mut queued.frames, &mut turn.frames);
        }
        drop(state);
        if turn.frames.len() >= self.frames_max {
            self.room.notify_waiters();
        }
    }

    /// Ends a turn. The next one comes when there is input that this gate admits.
    pub(crate) fn end_turn(&self, gate: InputGate, is_idle: bool) {
        let mut state = lock(&self.state);
        (state.gate, state.is_scheduled) = (gate, false);
        if is_idle {
            state.queued.proposals.shrink_to(ROOM_KEPT);
            state.queued.reads.shrink_to(ROOM_KEPT);
        }
        schedule(state);
    }

    /// The current lengths of the queues.
    pub(crate) fn depths(&self) -> QueueDepths {
        let InputBatch { proposals, reads, frames, completions, .. } = &lock(&self.state).queued;
        QueueDepths {
            proposals: proposals.len(),
            reads: reads.len(),
            frames: frames.len(),
            receipts: completions.len(),
            ..QueueDepths::default()
        }
    }

    /// Refuses new requests and those that the driver has not taken yet.
    pub(crate) fn refuse_requests(&self) {
        let mut state = lock(&self.state);
        (state.refuses_requests, state.proposal_bytes) = (true, 0);
        let (queued, mut refused) = (&mut state.queued, InputBatch::default());
        refused.proposals = std::mem::take(&mut queued.proposals);
        (refused.reads, refused.admin_requests) =
            (std::mem::take(&mut queued.reads), std::mem::take(&mut queued.admin_requests));
        drop(state);
        refused.refuse_requests();
    }

    /// Refuses all input but the results of the worker threads, which may still fail.
    pub(crate) fn close(&self) {
        self.refuse_requests();
        let mut state = lock(&self.state);
        (state.is_closed, state.waker) = (true, None);
        let results = std::mem::take(&mut state.queued.results);
        let unread =
            std::mem::replace(&mut state.queued, InputBatch { results, ..InputBatch::default() });
        drop((state, unread));
        self.room.notify_waiters();
    }

    /// The first failure among the queued results.
    pub(crate) fn first_failure(&self) -> Result<(), Fatal> {
        let results = std::mem::take(&mut lock(&self.state).queued.results);
        let failure = |it| if let WorkerResult::Failed(fatal) = it { Some(fatal) } else { None };
        results.into_iter().find_map(failure).map_or(Ok(()), Err)
    }
}

impl Wake for Inbox {
    fn wake(self: Arc<Self>) {
        self.poke();
    }
}

impl std::fmt::Debug for Inbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.depths().fmt(f)
    }
}

#[cfg(test)]
pub(crate) mod tests;
