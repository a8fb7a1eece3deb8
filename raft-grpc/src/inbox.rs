//! The driver's input queues. In each turn the driver takes everything that has queued up, so
//! batches form without a timer.

use std::pin::Pin;
use std::time::Duration;

use raft_core::{Envelope, LogIndex, NodeId, Origin, Term};
use raft_env::sim;
use raft_wal::{Completion, WalError};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use worker_result::{ResultSender, WorkerResult, result_channel};

use crate::error::Fatal;
use crate::inbox::admin::{AdminRequest, ORDERS_MAX};
use crate::inbox::pending::{Proposal, ReadWaiter};
use crate::support::queue::{ByteSize, Receiver, Sender, queue};

pub(crate) mod admin;
pub(crate) mod committed;
pub(crate) mod packing;
pub(crate) mod pending;
pub(crate) mod worker_result;

/// Completions of log writes. While this queue is full the log's thread waits, but only briefly:
/// the driver never waits for the log.
const COMPLETIONS_MAX: usize = 1024;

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
pub(crate) struct Progress {
    /// Its state machine reflects the log up to this index.
    pub(crate) applied: LogIndex,
    /// It has no room for entries.
    pub(crate) is_full: bool,
}

/// Proposals that the driver has not taken yet. While this queue is full, new ones are refused as
/// busy.
const PROPOSALS_MAX: usize = 8192;
const PROPOSALS_BYTES_MAX: u64 = 32 << 20;

/// Reads that the driver has not taken yet. While this queue is full, new ones are refused as busy.
const READS_MAX: usize = 8192;

/// The timer is reset only if the deadline moved by at least this much: a deadline comes from
/// another clock, so each conversion gives a slightly different value.
const TIMER_STEP: Duration = Duration::from_micros(100);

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
pub(crate) struct Frame {
    pub(crate) origin: Origin,
    pub(crate) envelopes: Vec<Envelope>,
}

/// A hint for the driver.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Notice {
    /// The process of a peer has ended.
    PeerGone(NodeId),
    /// A peer has stopped the group, or its leadership: it does not lead up to this term.
    Resigned(NodeId, Term),
    /// A request has not reached the leader.
    LeaderSuspected,
    /// Proposals of a follower have not reached this node, in requests of up to so many bytes.
    Unreached(u32),
    /// Something has changed that the driver looks at in each turn.
    Wake,
}

/// The senders of all queues.
#[derive(Clone, Debug)]
pub(crate) struct Senders {
    pub(crate) completions: mpsc::Sender<Completion>,
    pub(crate) frames: mpsc::Sender<Frame>,
    pub(crate) notices: mpsc::Sender<Notice>,
    pub(crate) peer_progress: mpsc::Sender<(NodeId, Progress)>,
    pub(crate) proposals: Sender<Proposal>,
    pub(crate) reads: mpsc::Sender<Read>,
    pub(crate) results: ResultSender,
    pub(crate) orders: mpsc::Sender<AdminRequest>,
}

/// The receivers of all queues.
pub(crate) struct Inbox {
    completions: mpsc::Receiver<Completion>,
    applied: watch::Receiver<LogIndex>,
    frames: mpsc::Receiver<Frame>,
    notices: mpsc::Receiver<Notice>,
    peer_progress: mpsc::Receiver<(NodeId, Progress)>,
    proposals: Receiver<Proposal>,
    reads: mpsc::Receiver<Read>,
    results: mpsc::Receiver<WorkerResult>,
    orders: mpsc::Receiver<AdminRequest>,
    /// Asks the inbox to refuse new requests.
    draining: CancellationToken,
    takes_requests: bool,
    timer: Pin<Box<Sleep>>,
    /// Keeps every channel open, even if no other sender exists at the moment.
    _peers: (mpsc::Sender<Frame>, mpsc::Sender<Notice>),
    _requests: (Sender<Proposal>, mpsc::Sender<Read>, mpsc::Sender<AdminRequest>),
    _results: ResultSender,
}

/// The lengths of a node's queues. All of them are bounded, for backpressure: excess requests are
/// refused, and excess messages stay unread on the network.
#[doc(alias = "backpressure")]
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
    /// Write completions from the thread of the write-ahead log, at most 1024.
    #[doc(alias = "completions")]
    pub receipts: usize,
}

/// Backpressure: which bulk input the driver takes in this turn. It always takes completions,
/// applied indexes and timers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InputGate {
    pub(crate) frames: bool,
    pub(crate) proposals: bool,
}

/// The input of one turn. The buffers are reused.
#[derive(Default)]
pub(crate) struct InputBatch {
    pub(crate) completions: Vec<Completion>,
    pub(crate) applied: Option<LogIndex>,
    pub(crate) frames: Vec<Frame>,
    pub(crate) notices: Vec<Notice>,
    pub(crate) peer_progress: Vec<(NodeId, Progress)>,
    pub(crate) proposals: Vec<Proposal>,
    pub(crate) reads: Vec<Read>,
    pub(crate) results: Vec<WorkerResult>,
    pub(crate) orders: Vec<AdminRequest>,
}

/// Creates the queues.
pub(crate) fn inbox(
    applied: watch::Receiver<LogIndex>,
    draining: CancellationToken,
) -> (Senders, Inbox) {
    let (completions_in, completions) =
        mpsc::channel(sim::knob("queued completions", COMPLETIONS_MAX, 1));
    let (frames_in, frames) = mpsc::channel(sim::knob("queued frames", FRAMES_MAX, 1));
    let (notices_in, notices) = mpsc::channel(NOTICES_MAX);
    let (peer_progress_in, peer_progress) = mpsc::channel(PEER_PROGRESS_MAX);
    let (proposals_in, proposals) =
        queue(sim::knob("queued proposals", PROPOSALS_MAX, 1), PROPOSALS_BYTES_MAX);
    let (reads_in, reads) = mpsc::channel(sim::knob("queued reads", READS_MAX, 2));
    let (results_in, results) = result_channel();
    let (orders_in, orders) = mpsc::channel(ORDERS_MAX);
    let inbox = Inbox {
        completions,
        applied,
        frames,
        notices,
        peer_progress,
        proposals,
        reads,
        results,
        orders,
        draining,
        takes_requests: true,
        timer: Box::pin(sleep_until(Instant::now())),
        _peers: (frames_in.clone(), notices_in.clone()),
        _requests: (proposals_in.clone(), reads_in.clone(), orders_in.clone()),
        _results: results_in.clone(),
    };
    let senders = Senders {
        completions: completions_in,
        frames: frames_in,
        notices: notices_in,
        peer_progress: peer_progress_in,
        proposals: proposals_in,
        reads: reads_in,
        results: results_in,
        orders: orders_in,
    };
    (senders, inbox)
}

impl Inbox {
    /// Whether the node still takes requests.
    pub(crate) fn takes_requests(&self) -> bool {
        self.takes_requests
    }

    /// Closes all queues but the one of the worker threads, which may still fail.
    pub(crate) fn into_worker_results(self) -> mpsc::Receiver<WorkerResult> {
        self.results
    }

    /// The current lengths of the queues.
    pub(crate) fn depths(&self) -> QueueDepths {
        QueueDepths {
            proposals: self.proposals.len(),
            reads: self.reads.len(),
            frames: self.frames.len(),
            receipts: self.completions.len(),
            ..QueueDepths::default()
        }
    }

    /// Waits for input or until `deadline`, then takes everything that has queued up.
    ///
    /// # Errors
    /// If the thread of the log or of the state machine has ended.
    pub(crate) async fn next_batch(
        &mut self,
        deadline: Instant,
        gate: InputGate,
        turn: &mut InputBatch,
    ) -> Result<(), Fatal> {
        let set_to = self.timer.deadline();
        let moved = deadline.max(set_to) - deadline.min(set_to);
        if moved >= TIMER_STEP || self.timer.is_elapsed() {
            self.timer.as_mut().reset(deadline);
        }
        let is_open = self.takes_requests;
        tokio::select! {
            biased;
            completion = self.completions.recv() => {
                turn.completions.push(completion.ok_or_else(wal_writer_panic_error)?);
            }
            // Before `applied`: its thread reports the reason here before it closes that channel.
            result = self.results.recv() => turn.results.extend(result),
            applied = self.applied.changed() => {
                applied.map_err(|_| Fatal::StateMachinePanicked)?;
                turn.applied = Some(*self.applied.borrow_and_update());
            }
            frame = self.frames.recv(), if gate.frames => turn.frames.extend(frame),
            notice = self.notices.recv() => turn.notices.extend(notice),
            proposal = self.proposals.recv(), if is_open && gate.proposals => {
                turn.proposals.extend(proposal);
                yield_to_batch().await;
            }
            read = self.reads.recv(), if is_open => {
                turn.reads.extend(read);
                yield_to_batch().await;
            }
            order = self.orders.recv(), if is_open => turn.orders.extend(order),
            () = self.draining.cancelled(), if is_open => self.refuse_requests(),
            () = self.timer.as_mut() => {}
        }
        self.drain_queues(gate, turn);
        Ok(())
    }

    fn drain_queues(&mut self, gate: InputGate, turn: &mut InputBatch) {
        fill_up_to(&mut turn.completions, COMPLETIONS_MAX, || self.completions.try_recv().ok());
        if self.applied.has_changed().unwrap_or(false) {
            turn.applied = Some(*self.applied.borrow_and_update());
        }
        fill_up_to(&mut turn.results, usize::MAX, || self.results.try_recv().ok());
        // These do not wake the driver, because a frame follows.
        fill_up_to(&mut turn.peer_progress, PEER_PROGRESS_MAX, || {
            self.peer_progress.try_recv().ok()
        });
        if gate.frames {
            fill_up_to(&mut turn.frames, FRAMES_MAX, || self.frames.try_recv().ok());
        }
        fill_up_to(&mut turn.notices, NOTICES_MAX, || self.notices.try_recv().ok());
        if !self.takes_requests {
            return;
        }
        if gate.proposals {
            let mut bytes: u64 = turn.proposals.iter().map(ByteSize::size_bytes).sum();
            fill_up_to(&mut turn.proposals, PROPOSALS_MAX, || {
                let next = (bytes < TURN_PROPOSALS_BYTES).then(|| self.proposals.try_recv())?;
                bytes += next.as_ref().map_or(0, ByteSize::size_bytes);
                next
            });
        }
        fill_up_to(&mut turn.reads, READS_MAX, || self.reads.try_recv().ok());
        fill_up_to(&mut turn.orders, ORDERS_MAX, || self.orders.try_recv().ok());
    }

    /// Refuses new requests and those that the driver has not taken yet.
    fn refuse_requests(&mut self) {
        self.takes_requests = false;
        self.proposals.close();
        while let Some(proposal) = self.proposals.try_recv() {
            proposal.waiter.reject_for_shutdown();
        }
        self.reads.close();
        self.orders.close();
        // Dropping a request tells its caller that the node is stopping.
        while self.reads.try_recv().is_ok() {}
        while self.orders.try_recv().is_ok() {}
    }
}

/// Lets other tasks send their requests first, so that one turn serves them all.
async fn yield_to_batch() {
    tokio::task::yield_now().await;
}

/// Adds items until there are `max`.
fn fill_up_to<T>(items: &mut Vec<T>, max: usize, mut next: impl FnMut() -> Option<T>) {
    while items.len() < max
        && let Some(item) = next()
    {
        items.push(item);
    }
}

/// The log's thread has ended without reporting a reason.
fn wal_writer_panic_error() -> Fatal {
    Fatal::Disk(WalError::WriterPanicked)
}
