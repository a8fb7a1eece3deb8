//! The event loop: one task that gives many drivers their turns.
//!
//! A *round* has one turn for each group that is ready, in the order in which they became so. Then it
//! hands over their messages and their writes together: one frame for each peer, one batch for the log.
//! A turn never waits and takes bounded input, so a busy group starves no other.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Wake;

use raft_env::sync::lock;
use raft_wal::SharedLog;
use tokio::sync::{Notify, mpsc};
use tokio::task::{coop, yield_now};
use tokio::time::{Instant, sleep_until};
use tracing::Span;

use crate::driver::{Driver, OutputBatch, Round};
use crate::error::Fatal;
use crate::inbox::InputBatch;
use crate::links::network::Network;
use crate::status::LinkSample;

/// The most turns in a round, so that the first of them does not wait long for its messages to leave.
const TURNS_MAX: usize = 256;

/// After a round with more turns, the other tasks of the thread run first.
const TURNS_WITHOUT_YIELD: usize = 4;

/// A running event loop. It ends when this is dropped and all its groups have ended.
#[derive(Debug)]
pub(crate) struct EventLoop(mpsc::UnboundedSender<Box<Tenant>>);

/// Takes a driver that has ended, and the reason. It must not block.
pub(crate) type OnEnd = Box<dyn FnOnce(Driver, Result<(), Fatal>) + Send>;

struct Tenant {
    driver: Driver,
    span: Span,
    on_end: OnEnd,
    /// When it wants its next turn, and when its entry among the timers expires, which is no later.
    due: Option<Instant>,
    armed: Option<Instant>,
}

/// The places of the tenants that need a turn.
#[derive(Default)]
struct RunQueue {
    places: Mutex<VecDeque<usize>>,
    filled: Notify,
}

/// Lets a tenant join the run queue.
struct Ticket(Arc<RunQueue>, usize);

impl Wake for Ticket {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut places = lock(&self.0.places);
        places.push_back(self.1);
        if places.len() == 1 {
            drop(places);
            self.0.filled.notify_one();
        }
    }
}

impl EventLoop {
    pub(crate) fn spawn(network: &Arc<Network>) -> Self {
        let (arrivals, arrived) = mpsc::unbounded_channel();
        let (tenants, vacant, queue, timers, input, output) = Default::default();
        let network = Arc::clone(network);
        tokio::spawn(Loop { network, tenants, vacant, queue, timers, input, output }.run(arrived));
        Self(arrivals)
    }

    /// Runs a driver in this span until it ends.
    pub(crate) fn add(&self, driver: Driver, span: Span, on_end: OnEnd) {
        // Fails only if the runtime has ended.
        drop(self.0.send(Box::new(Tenant { driver, span, on_end, due: None, armed: None })));
    }
}

struct Loop {
    network: Arc<Network>,
    tenants: Vec<Option<Box<Tenant>>>,
    vacant: Vec<usize>,
    queue: Arc<RunQueue>,
    /// A timer that is put off keeps its entry, so that most turns change nothing here.
    timers: BinaryHeap<Reverse<(Instant, usize)>>,
    /// The buffers of a round.
    input: InputBatch,
    output: Box<OutputBatch>,
}

impl Loop {
    async fn run(mut self, mut arrived: mpsc::UnboundedReceiver<Box<Tenant>>) {
        let (mut timer, mut is_open, mut places) =
            (pin!(sleep_until(Instant::now())), true, Vec::new());
        while is_open || self.vacant.len() < self.tenants.len() {
            if lock(&self.queue.places).is_empty() {
                let due = self.timers.peek().map(|it| it.0.0);
                if let Some(due) = due.filter(|due| *due != timer.deadline()) {
                    timer.as_mut().reset(due);
                }
                tokio::select! {
                    biased;
                    () = self.queue.filled.notified() => {}
                    tenant = arrived.recv(), if is_open => match tenant {
                        Some(tenant) => self.admit(tenant),
                        None => is_open = false,
                    },
                    () = timer.as_mut(), if due.is_some() => {}
                }
            }
            if self.is_first_requested() || places.len() > TURNS_WITHOUT_YIELD {
                yield_now().await; // Other tasks add their requests, so that one round serves them all.
            }
            coop::consume_budget().await;
            while let Ok(tenant) = arrived.try_recv() {
                self.admit(tenant);
            }
            self.fire_timers();
            let mut queued = lock(&self.queue.places);
            let count = queued.len().min(TURNS_MAX);
            places.clear();
            places.extend(queued.drain(..count));
            drop(queued);
            self.run_round(&places);
        }
    }

    fn admit(&mut self, tenant: Box<Tenant>) {
        let place = self.vacant.pop().unwrap_or_else(|| {
            self.tenants.push(None);
            self.tenants.len() - 1
        });
        tenant.driver.inbox.attach(Arc::new(Ticket(Arc::clone(&self.queue), place)).into());
        self.tenants[place] = Some(tenant);
    }

    fn is_first_requested(&self) -> bool {
        let first = lock(&self.queue.places).front().copied();
        first
            .and_then(|place| self.tenants[place].as_ref())
            .is_some_and(|it| it.driver.inbox.has_requests())
    }

    fn fire_timers(&mut self) {
        let now = Instant::now();
        while let Some(&Reverse((at, place))) = self.timers.peek().filter(|it| it.0.0 <= now) {
            self.timers.pop();
            let Some(tenant) = self.tenants[place].as_mut().filter(|it| it.armed == Some(at))
            else {
                continue;
            };
            tenant.armed = tenant.due.filter(|due| *due > now);
            self.timers.extend(tenant.armed.map(|due| Reverse((due, place))));
            if tenant.due.is_some_and(|due| due <= now) {
                tenant.driver.inbox.poke();
            }
        }
    }

    fn run_round(&mut self, places: &[usize]) {
        let Self { network, tenants, vacant, timers, input, output, .. } = self;
        let log = network.inquiries.log();
        let plug = log.as_ref().map(SharedLog::plug);
        let mut round = Round { input, output, links: LinkSample::new(&network.links) };
        let mut ended = Vec::new();
        for &place in places {
            let Some(tenant) = &mut tenants[place] else { continue };
            // A panic is a bug, which ends only its own group.
            let turn = || tenant.span.in_scope(|| tenant.driver.turn(&mut round));
            match catch_unwind(AssertUnwindSafe(turn))
                .unwrap_or(ControlFlow::Break(Err(Fatal::Bug)))
            {
                ControlFlow::Continue(due) => {
                    tenant.due = due;
                    if let Some(due) =
                        due.filter(|due| tenant.armed.is_none_or(|armed| *due < armed))
                    {
                        tenant.armed = Some(due);
                        timers.push(Reverse((due, place)));
                    }
                }
                ControlFlow::Break(end) => {
                    // No other group may get what is left.
                    std::mem::take(round.input).refuse_requests();
                    ended.extend(tenants[place].take().map(|tenant| (tenant, end)));
                    vacant.push(place);
                }
            }
        }
        drop(plug);
        output.messages.drain(..).for_each(|envelope| network.links.send(envelope));
        for (tenant, end) in ended {
            let Tenant { driver, span, on_end, .. } = *tenant;
            span.in_scope(|| on_end(driver, end));
        }
    }
}
