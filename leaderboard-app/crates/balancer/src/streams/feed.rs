//! The viewers of one list, and the fan-out that wakes them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderValue;
use metrics::gauge;
use raft_env::sim;
use raft_env::sync::lock;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout_at};

use super::position::ListAtIndex;
use super::step::Step;

/// So many viewers are woken at once. If all were, each step of a write would queue behind thousands.
const WAKE_BATCH: usize = 32;

/// Viewers expect a message every five seconds, even if no node sends any.
const QUIET_MAX: Duration = Duration::from_millis(4800);

/// The pause between two messages while requests pile up. A message costs half as much as a request.
const OVERLOAD_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Feed {
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    step: Arc<Step>,
    /// Counts the steps.
    version: u64,
    /// The last message, once the stream has ended.
    farewell: Option<Bytes>,
    /// By their numbers, which count from 0.
    viewers: BTreeMap<u64, Registration>,
    next_viewer: u64,
}

struct Registration {
    wake: Arc<Notify>,
    authorization: Option<HeaderValue>,
}

impl Feed {
    pub(super) fn new(step: Step) -> Self {
        gauge!("balancer_shared_streams").increment(1);
        let state = State {
            step: Arc::new(step),
            version: 1,
            farewell: None,
            viewers: BTreeMap::new(),
            next_viewer: 0,
        };
        Self { state: Mutex::new(state), changed: Notify::new() }
    }

    pub(super) fn add_viewer(
        self: &Arc<Self>,
        mut position: ListAtIndex,
        authorization: Option<HeaderValue>,
    ) -> Viewer {
        gauge!("balancer_viewers").increment(1);
        let mut state = lock(&self.state);
        let (number, wake) = (state.next_viewer, Arc::new(Notify::new()));
        state.next_viewer += 1;
        state.viewers.insert(number, Registration { wake: Arc::clone(&wake), authorization });
        let newest = &state.step.position;
        if newest.list == position.list {
            position.list = Arc::clone(&newest.list); // One copy serves all.
        }
        let version = state.version - u64::from(position.index < newest.index);
        Viewer { feed: Arc::clone(self), number, wake, position, version, has_ended: false }
    }

    pub(super) fn index(&self) -> u64 {
        lock(&self.state).step.position.index
    }

    pub(super) fn publish(
        &self,
        position: &ListAtIndex,
        leader: Option<u64>,
        resync: Option<Bytes>,
    ) {
        let mut state = lock(&self.state);
        state.step = Arc::new(state.step.next(position, leader, resync));
        state.version += 1;
        self.changed.notify_one();
    }

    pub(super) fn end(&self, farewell: Bytes) {
        lock(&self.state).farewell.get_or_insert(farewell);
        self.changed.notify_one();
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.state).farewell.is_some()
    }

    pub(super) fn has_viewer(&self, number: u64) -> bool {
        lock(&self.state).viewers.contains_key(&number)
    }

    /// The number and the credentials of a viewer. It is a random one, so that no group of viewers
    /// whom the nodes refuse is always chosen.
    pub(super) fn pick_viewer(&self) -> Option<(u64, Option<HeaderValue>)> {
        let viewers = &lock(&self.state).viewers;
        let (number, viewer) =
            viewers.iter().nth((raft_env::random() as usize).checked_rem(viewers.len())?)?;
        Some((*number, viewer.authorization.clone()))
    }

    /// Wakes all viewers after each change. Each takes the step that is the newest when it runs.
    pub(super) async fn fan_out(self: Arc<Self>, is_overloaded: impl Fn() -> bool) {
        let mut quiet_until = Instant::now() + QUIET_MAX;
        loop {
            if timeout_at(quiet_until, self.changed.notified()).await.is_err() {
                let position = lock(&self.state).step.position.clone();
                self.publish(&position, None, None);
                continue;
            }
            let mut from = 0;
            while let Some(next) = self.wake_batch(from) {
                from = next;
                yield_now().await;
            }
            quiet_until = Instant::now() + QUIET_MAX;
            if is_overloaded() {
                sleep(OVERLOAD_PAUSE).await;
            }
        }
    }

    /// Returns the viewer with whom the next batch begins.
    fn wake_batch(&self, from: u64) -> Option<u64> {
        let state = lock(&self.state);
        let mut viewers = state.viewers.range(from..);
        let batch = viewers.by_ref().take(sim::knob("viewers woken at once", WAKE_BATCH, 1));
        batch.for_each(|(_, viewer)| viewer.wake.notify_one());
        viewers.next().map(|(number, _)| *number)
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        gauge!("balancer_shared_streams").decrement(1);
    }
}

/// One client, and the list that it has.
pub(super) struct Viewer {
    feed: Arc<Feed>,
    pub(super) number: u64,
    wake: Arc<Notify>,
    position: ListAtIndex,
    /// That of the last step that it has got.
    version: u64,
    has_ended: bool,
}

impl Viewer {
    /// Waits for the next message; `None` at the end.
    pub(super) async fn next_message(&mut self) -> Option<Bytes> {
        if sim::buggify("a viewer is slow", 4) {
            sleep(Duration::from_millis(500)).await;
        }
        while !self.has_ended {
            let step = {
                let state = lock(&self.feed.state);
                if let Some(farewell) = &state.farewell {
                    self.has_ended = true;
                    // A viewer that is ahead may have a board that was created again.
                    let is_behind = self.position.index <= state.step.position.index;
                    return Some(farewell.clone()).filter(|it| is_behind && !it.is_empty());
                }
                (std::mem::replace(&mut self.version, state.version) < state.version)
                    .then(|| Arc::clone(&state.step))
            };
            match step {
                Some(step) => return Some(step.advance(&mut self.position)),
                None => self.wake.notified().await,
            }
        }
        None
    }
}

impl Drop for Viewer {
    fn drop(&mut self) {
        gauge!("balancer_viewers").decrement(1);
        lock(&self.feed.state).viewers.remove(&self.number);
    }
}
