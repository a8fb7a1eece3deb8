//! The load of a drill. It is an open loop: writes come at a fixed rate, however slow the answers are.
//! Callers that waited for each answer would hide a leader that cannot keep up.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use raft_grpc::{NodeId, ProposeError, StateMachine};
use raft_testkit::{Pauses, World};

use crate::eligibility::Group;

const STEP: Duration = Duration::from_millis(10);

/// A write that was refused is no load, so it is repeated after this time.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The default of `NodeConfig::request_timeout`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A caller at each voter.
pub(super) struct Callers<'a, S: StateMachine> {
    world: &'a World,
    group: &'a Group<'a, S>,
    /// The time between two writes of all callers together.
    pub(super) interval: Duration,
    /// How long the promise asks a caller to wait for each attempt.
    pub(super) timeout_min: Duration,
    next_write: Duration,
    writes: usize,
    callers: BTreeMap<NodeId, Caller<'a>>,
}

#[derive(Default)]
struct Caller<'a> {
    /// Each with the moment at which it began.
    pending: Vec<(Duration, LocalBoxFuture<'a, Result<(), ProposeError>>)>,
    retry_at: Option<Duration>,
    /// It has repeated a write that may have been load, in place of its next one.
    skips_write: bool,
    /// `None` while the caller wants nothing.
    pauses: Option<Pauses>,
    /// When the latest write began that was acknowledged.
    written: Option<Duration>,
    last_error: Option<ProposeError>,
}

impl Caller<'_> {
    fn collect_answers(&mut self, now: Duration) {
        let mut is_acknowledged = false;
        self.pending.retain_mut(|(begun, write)| {
            match write.now_or_never() {
                None => return true,
                Some(Ok(())) => {
                    is_acknowledged = true;
                    self.written = self.written.max(Some(*begun));
                }
                Some(Err(error)) => {
                    self.retry_at = error.is_retry_safe().then_some(now + RETRY_PAUSE);
                    self.last_error = Some(error);
                }
            }
            false
        });
        if is_acknowledged {
            self.pauses = (!self.pending.is_empty()).then(|| Pauses::since(now));
        }
        // The promise is for a caller that keeps retrying. Under a light load, its next write comes too late.
        if self.pauses.is_some() && self.pending.is_empty() && self.retry_at.is_none() {
            (self.retry_at, self.skips_write) = (Some(now + RETRY_PAUSE), true);
        }
    }
}

impl<'a, S: StateMachine> Callers<'a, S> {
    pub(super) fn new(world: &'a World, group: &'a Group<'a, S>) -> Self {
        let callers = group.voters().into_iter().map(|id| (id, Caller::default())).collect();
        let (interval, timeout_min) = (STEP, Duration::ZERO);
        Self { world, group, interval, timeout_min, next_write: world.now(), writes: 0, callers }
    }

    pub(super) async fn step(&mut self) {
        self.world.sleep(STEP).await;
        let (now, mut writer) = (self.world.now(), None);
        if now >= self.next_write {
            (self.next_write, self.writes) = (now + self.interval, self.writes + 1);
            writer = Some(self.writes % self.callers.len());
        }
        for (place, (&id, caller)) in self.callers.iter_mut().enumerate() {
            let is_due = writer == Some(place) && !std::mem::take(&mut caller.skips_write);
            if caller.retry_at.take_if(|at| *at <= now).is_some() || is_due {
                let write = if self.timeout_min > REQUEST_TIMEOUT {
                    self.group.propose_within(id, self.timeout_min).boxed_local()
                } else {
                    self.group.propose(id).boxed_local()
                };
                caller.pending.push((now, write));
                caller.pauses.get_or_insert(Pauses::since(now));
            }
            caller.collect_answers(now);
        }
    }

    pub(super) async fn run_for(&mut self, time: Duration) {
        let end = self.world.now() + time;
        while self.world.now() < end {
            self.step().await;
        }
    }

    pub(super) fn visit(&mut self, id: NodeId) {
        self.callers.entry(id).or_default().skips_write = false;
    }

    pub(super) fn leave(&mut self, id: NodeId) {
        self.callers.remove(&id);
    }

    pub(super) fn forget_pauses(&mut self) {
        for pauses in self.callers.values_mut().filter_map(|it| it.pauses.as_mut()) {
            *pauses = Pauses::since(self.world.now());
        }
    }

    pub(super) fn pause_at(&self, id: NodeId) -> Duration {
        self.callers[&id].pauses.map_or(Duration::ZERO, |it| it.current(self.world.now()))
    }

    pub(super) fn has_written_since(&self, id: NodeId, moment: Duration) -> bool {
        self.callers[&id].written >= Some(moment)
    }

    pub(super) fn last_error(&self, id: NodeId) -> Option<&ProposeError> {
        self.callers[&id].last_error.as_ref()
    }
}
