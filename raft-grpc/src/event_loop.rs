//! The event loop: one task that gives many drivers their turns. Each Raft group has one [`Driver`],
//! and a *turn* steps its node with the waiting input. A node without a host is a loop with one group.
//!
//! A *round* has one turn for each group that is ready, in the order in which they became so. Then it
//! hands over their messages and their writes together: one frame for each peer, one batch for the log.
//! A turn never waits and takes bounded input, so a busy group starves no other.
//!
//! A turn publishes its status only if that is urgent, as after a change of role or members. The group
//! also joins a queue, from which the loop publishes a few at a time. So writes to many groups build
//! few statuses.
//!
//! A round has up to 256 turns, and a panic in a turn ends only its group. A turn does only the
//! protocol's work: the watchdog looks only at groups that stay awake, and an idle group sets no
//! timer (`driver/quiescence.rs`).

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Wake;
use std::time::Duration;

use raft_env::sync::lock;
use raft_wal::SharedLog;
use tokio::sync::{Notify, mpsc};
use tokio::task::{coop, yield_now};
use tokio::time::{Instant, sleep_until};
use tracing::Span;

use crate::driver::{Driver, OutputBatch, TurnContext};
use crate::error::Fatal;
use crate::inbox::InputBatch;
use crate::links::network::NodeNetwork;
use crate::status::LinkSample;

/// The most turns in a round, so that the first of them does not wait long for its messages to leave.
const TURNS_MAX: usize = 256;

/// After a round with more turns, the other tasks of the thread run first.
const TURNS_WITHOUT_YIELD: usize = 4;

/// How often the loop publishes statuses, and how many each time.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(10);
const PUBLISHED_AT_ONCE: usize = 16;

/// With very many groups it publishes more, so that no status waits for more than so many intervals.
const PUBLISH_INTERVALS_MAX: usize = 100;

/// A running event loop. It ends when this is dropped and all its groups have ended.
#[derive(Debug)]
pub(crate) struct EventLoop {
    new_groups: mpsc::UnboundedSender<Box<DrivenGroup>>,
}

/// Takes a driver that has ended, and the reason. It must not block.
pub(crate) type OnEnd = Box<dyn FnOnce(Driver, Result<(), Fatal>) + Send>;

/// An index into the loop's slab of groups. It is used again, so a late wake-up may give another
/// group a needless turn, which is harmless.
type SlabIndex = usize;

struct DrivenGroup {
    driver: Driver,
    span: Span,
    on_end: OnEnd,
    /// When it wants its next turn, if no input comes first.
    due: Option<Instant>,
    /// When its timer expires, which is no later. Its other entries in the heap are stale.
    armed: Option<Instant>,
    /// Whether it is in the queue of statuses to publish.
    is_unpublished: bool,
    /// Outside of a turn. The next turn ends it.
    has_panicked: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Timer {
    expires: Instant,
    slot: SlabIndex,
}

/// The groups that need a turn. An inbox asks for only one at a time, which bounds this.
#[derive(Default)]
struct RunQueue {
    slots: Mutex<VecDeque<SlabIndex>>,
    filled: Notify,
}

/// Puts one group into the run queue.
struct GroupWaker {
    queue: Arc<RunQueue>,
    slot: SlabIndex,
}

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut slots = lock(&self.queue.slots);
        let was_empty = slots.is_empty();
        slots.push_back(self.slot);
        drop(slots);
        // The loop sleeps only on an empty queue.
        if was_empty {
            self.queue.filled.notify_one();
        }
    }
}

impl EventLoop {
    pub(crate) fn spawn(network: &Arc<NodeNetwork>) -> Self {
        let (new_groups, receiver) = mpsc::unbounded_channel();
        let state = Loop {
            network: Arc::clone(network),
            groups: Vec::new(),
            free_slots: Vec::new(),
            queue: Arc::default(),
            timers: BinaryHeap::new(),
            unpublished: VecDeque::new(),
            publish_due: Instant::now(),
            input: InputBatch::default(),
            output: Box::default(),
        };
        tokio::spawn(state.run(receiver));
        Self { new_groups }
    }

    /// Runs a driver in this span until it ends.
    pub(crate) fn add(&self, driver: Driver, span: Span, on_end: OnEnd) {
        let group = DrivenGroup {
            driver,
            span,
            on_end,
            due: None,
            armed: None,
            is_unpublished: false,
            has_panicked: false,
        };
        // Fails only if the runtime has ended.
        let _ = self.new_groups.send(Box::new(group));
    }
}

struct Loop {
    network: Arc<NodeNetwork>,
    groups: Vec<Option<Box<DrivenGroup>>>,
    free_slots: Vec<SlabIndex>,
    queue: Arc<RunQueue>,
    /// The earliest first. A timer that is put off keeps its entry, so that most turns change nothing here.
    timers: BinaryHeap<Reverse<Timer>>,
    /// The groups that have had a turn since the loop has published their status.
    unpublished: VecDeque<SlabIndex>,
    publish_due: Instant,
    /// The buffers of a round. All groups use the same, so they stay in the processor's cache.
    input: InputBatch,
    output: Box<OutputBatch>,
}

impl Loop {
    async fn run(mut self, mut new_groups: mpsc::UnboundedReceiver<Box<DrivenGroup>>) {
        let mut sleep = pin!(sleep_until(Instant::now()));
        let mut takes_groups = true;
        let mut ready = Vec::new();
        while takes_groups || self.free_slots.len() < self.groups.len() {
            if lock(&self.queue.slots).is_empty() {
                let due = self.next_due();
                if let Some(due) = due
                    && due != sleep.deadline()
                {
                    sleep.as_mut().reset(due);
                }
                tokio::select! {
                    biased;
                    () = self.queue.filled.notified() => {}
                    group = new_groups.recv(), if takes_groups => match group {
                        Some(group) => self.insert(group),
                        None => takes_groups = false,
                    },
                    () = sleep.as_mut(), if due.is_some() => {}
                }
            }
            // `ready` still has the last round.
            if self.next_group_has_requests() || ready.len() > TURNS_WITHOUT_YIELD {
                yield_now().await; // Other tasks add their requests, so that one round serves them all.
            }
            // A loop that always has work must still let the connections of its thread run.
            coop::consume_budget().await;
            while let Ok(group) = new_groups.try_recv() {
                self.insert(group);
            }
            let now = Instant::now();
            self.fire_timers(now);
            self.take_ready(&mut ready);
            self.run_round(&ready);
            self.publish_statuses(now);
        }
    }

    fn next_due(&self) -> Option<Instant> {
        let timer = self.timers.peek().map(|Reverse(timer)| timer.expires);
        if self.unpublished.is_empty() {
            return timer;
        }
        Some(timer.map_or(self.publish_due, |timer| timer.min(self.publish_due)))
    }

    fn publish_statuses(&mut self, now: Instant) {
        if self.unpublished.is_empty() || now < self.publish_due {
            return;
        }
        self.publish_due = now + PUBLISH_INTERVAL;
        let count = PUBLISHED_AT_ONCE.max(self.groups.len() / PUBLISH_INTERVALS_MAX);
        let links = LinkSample::new(&self.network.links);
        for slot in self.unpublished.drain(..count.min(self.unpublished.len())) {
            if let Some(group) = &mut self.groups[slot] {
                group.publish(&links);
            }
        }
    }

    fn insert(&mut self, group: Box<DrivenGroup>) {
        let slot = self.free_slots.pop().unwrap_or(self.groups.len());
        if slot == self.groups.len() {
            self.groups.push(None);
        }
        let waker = GroupWaker { queue: Arc::clone(&self.queue), slot };
        group.driver.inbox.attach(Arc::new(waker).into());
        self.groups[slot] = Some(group);
    }

    fn next_group_has_requests(&self) -> bool {
        // The lock ends here, because an inbox takes it while it holds its own.
        let Some(slot) = lock(&self.queue.slots).front().copied() else { return false };
        self.groups[slot].as_ref().is_some_and(|group| group.driver.inbox.has_requests())
    }

    fn fire_timers(&mut self, now: Instant) {
        while let Some(&Reverse(Timer { expires, slot })) = self.timers.peek()
            && expires <= now
        {
            self.timers.pop();
            let Some(group) = &mut self.groups[slot] else { continue };
            if group.armed != Some(expires) {
                continue;
            }
            group.armed = None;
            if group.due.is_some_and(|due| due <= now) {
                group.driver.inbox.poke();
            } else {
                group.arm(slot, &mut self.timers);
            }
        }
    }

    fn take_ready(&self, ready: &mut Vec<SlabIndex>) {
        let mut queued = lock(&self.queue.slots);
        let count = queued.len().min(TURNS_MAX);
        ready.clear();
        ready.extend(queued.drain(..count));
    }

    fn run_round(&mut self, ready: &[SlabIndex]) {
        let log = self.network.inquiries.log();
        // Only a host has a shared log. These turns do not wake its writer until the plug is dropped,
        // so they usually share one sync.
        let plug = log.as_ref().map(SharedLog::plug);
        let links = LinkSample::new(&self.network.links);
        let mut round = TurnContext { input: &mut self.input, output: &mut self.output, links };
        let mut ended = Vec::new();
        for &slot in ready {
            let Some(mut group) = self.groups[slot].take() else { continue };
            match group.turn(&mut round) {
                ControlFlow::Continue(due) => {
                    group.due = due;
                    group.arm(slot, &mut self.timers);
                    if !group.is_unpublished {
                        group.is_unpublished = true;
                        self.unpublished.push_back(slot);
                    }
                    self.groups[slot] = Some(group);
                }
                ControlFlow::Break(end) => {
                    // No other group may get what is left in the shared buffer.
                    std::mem::take(round.input).refuse_requests();
                    ended.push((group, end));
                    self.free_slots.push(slot);
                }
            }
        }
        drop(plug);
        for envelope in self.output.messages.drain(..) {
            self.network.links.send(envelope);
        }
        // Only now, so that their last messages leave before their links close.
        for (group, end) in ended {
            let DrivenGroup { driver, span, on_end, .. } = *group;
            span.in_scope(|| on_end(driver, end));
        }
    }
}

impl DrivenGroup {
    fn turn(
        &mut self,
        round: &mut TurnContext<'_>,
    ) -> ControlFlow<Result<(), Fatal>, Option<Instant>> {
        if self.has_panicked {
            return ControlFlow::Break(Err(Fatal::Bug));
        }
        let _entered = self.span.enter();
        // A panic is a bug, which ends only its own group.
        let outcome = catch_unwind(AssertUnwindSafe(|| self.driver.turn(round)));
        outcome.unwrap_or(ControlFlow::Break(Err(Fatal::Bug)))
    }

    fn publish(&mut self, links: &LinkSample<'_>) {
        self.is_unpublished = false;
        let _entered = self.span.enter();
        // This calls the program's recorder of metrics.
        if catch_unwind(AssertUnwindSafe(|| self.driver.publish(links))).is_err() {
            self.has_panicked = true;
            self.driver.inbox.poke();
        }
    }

    /// Adds a timer for its next turn, unless an earlier one runs.
    fn arm(&mut self, slot: SlabIndex, timers: &mut BinaryHeap<Reverse<Timer>>) {
        if let Some(expires) = self.due
            && self.armed.is_none_or(|armed| expires < armed)
        {
            self.armed = Some(expires);
            timers.push(Reverse(Timer { expires, slot }));
        }
    }
}
