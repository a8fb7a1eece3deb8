//! Admission control. A *lane* is a kind of request with a capacity of its own, such as writes or
//! stale reads. A request is forwarded only while it has a *permit* of its lane.
//!
//! Requests without a permit wait in a [`Queue`]. Refusing them at once would cost almost as much
//! as a read, and they would come back as retries.
//!
//! A request's *weight* is its estimated cost. A *light* request weighs 1 and takes one permit. A
//! *heavy* request takes as many permits as it weighs. Heavy requests may fill only a part of the
//! lane, and wait for room in that part first, so light requests never queue behind a crowd of
//! them. The heavy part shrinks while light requests wait too, because each heavy request in
//! progress slows down all other requests.
//!
//! A *viewer* is a client that follows an event stream. Viewers and waiting requests both hold
//! connections of clients, so this module also limits how many of those they may take.
//!
//! The limits are fixed, because an adaptive limit would mistake slow disks for overload.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use leaderboard_app_http::budget::BodyBudget;
use leaderboard_app_http::queue::{self, Permit, Priority, Queue};
use raft_env::sim;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::counters::GaugeGuard;
use crate::lane::Lane;
use crate::problem::{Code, Problem};

/// Viewers leave a quarter of the connections to other requests, but at most this many.
const VIEWERS_RESERVE_MAX: usize = 2048;

/// Waiting requests leave an eighth of the connections to lanes that are not blocked, but at most
/// this many.
const QUEUES_RESERVE_MAX: usize = 512;

/// Heavy requests leave `1 / LIGHT_SHARE` of a lane to light requests.
const LIGHT_SHARE: usize = 4;

/// While light requests wait, a heavy request takes this many times its weight from the heavy part.
/// That shrinks the heavy part from three quarters of the lane to one quarter.
const CONTENDED_FACTOR: usize = 3;

/// A lane whose oldest request has waited longer counts as overloaded.
const OVERLOAD_DELAY: Duration = Duration::from_millis(500);

/// No request takes more than `1 / HEAVIEST_SHARE` of a lane, because an import keeps its permits
/// for seconds.
const HEAVIEST_SHARE: usize = 8;

#[derive(Debug)]
pub(crate) struct LaneLimits {
    lanes: [LaneQueues; Lane::ALL.len()],
    /// The memory for the bodies of requests.
    bodies: Arc<BodyBudget>,
    /// The number of requests in all lanes, plus the reads that wait to share another's answer.
    requests: AtomicUsize,
    viewers: Arc<Semaphore>,
    pub(crate) viewers_max: usize,
    /// With more requests and viewers than this, a request may wait only if it evicts another.
    pub(crate) requests_max: usize,
}

#[derive(Debug)]
struct LaneQueues {
    capacity: usize,
    /// The permits of the lane. Every request needs them.
    all: Queue,
    /// The permits of the heavy part. A heavy request needs these first, and then those of `all`.
    heavy: Queue,
    dropped: AtomicU64,
}

/// The permits of a request, until this is dropped.
pub(crate) struct LanePermit {
    _in_lane: Permit,
    _among_heavy: Option<Permit>,
}

/// A lane at one moment.
#[derive(Debug, Serialize)]
pub(crate) struct LaneSnapshot {
    /// The capacity of the lane.
    places: usize,
    connections_per_node: usize,
    pub(crate) in_progress: usize,
    pub(crate) waiting: usize,
    pub(crate) dropped: u64,
}

impl LaneLimits {
    pub(crate) fn new(connections_max: usize, bodies: Arc<BodyBudget>) -> Self {
        let lanes = Lane::ALL.map(|lane| LaneQueues {
            capacity: lane.capacity(),
            all: Queue::new(lane.capacity()),
            heavy: Queue::new(lane.capacity() - lane.capacity() / LIGHT_SHARE),
            dropped: AtomicU64::new(0),
        });
        let viewers_max = connections_max - VIEWERS_RESERVE_MAX.min(connections_max / 4);
        let viewers_max = viewers_max.min(Semaphore::MAX_PERMITS);
        Self {
            lanes,
            bodies,
            requests: AtomicUsize::new(0),
            viewers: Arc::new(Semaphore::new(viewers_max)),
            viewers_max,
            requests_max: connections_max - QUEUES_RESERVE_MAX.min(connections_max / 8),
        }
    }

    /// Counts a request, until the returned value is dropped.
    pub(crate) fn track_request(&self) -> GaugeGuard<'_> {
        GaugeGuard::new(&self.requests)
    }

    pub(crate) fn try_admit_viewer(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.viewers).try_acquire_owned().ok()
    }

    /// Takes the permits for a request of this weight. `None` if there are none in time.
    pub(crate) async fn enter(
        &self,
        lane: Lane,
        weight: usize,
        arrived: Instant,
        deadline: Instant,
    ) -> Option<LanePermit> {
        let LaneQueues { capacity, all, heavy, .. } = &self.lanes[lane as usize];
        let count = weight.min(capacity / HEAVIEST_SHARE).max(1);

        // A light request passes one queue. A heavy request passes `heavy` first, and then `all`.
        let is_heavy = weight > 1;
        let first_queue = if is_heavy { heavy } else { all };
        let first_count =
            if is_heavy && self.is_contended(lane) { count * CONTENDED_FACTOR } else { count };
        let has_long_body = lane == Lane::Write && is_heavy;
        let wait_end = || queue::wait_end(arrived, deadline);
        let mut first_permit = if let Some(permit) = first_queue.try_acquire(first_count) {
            permit
        } else {
            let may_wait = self.make_room_to_wait(first_queue, first_count, has_long_body);
            if !may_wait {
                return None;
            }
            first_queue.acquire(first_count, Priority::New, wait_end()).await?
        };
        if !is_heavy {
            return Some(LanePermit { _in_lane: first_permit, _among_heavy: None });
        }

        // With `Priority::Begun`, the heavy request goes before all new requests. Otherwise it
        // could wait long behind light requests, while its permits of the heavy part lie unused.
        let in_lane = all.acquire(count, Priority::Begun, wait_end()).await?;
        // If no light requests wait any more, give back the extra permits of `CONTENDED_FACTOR`.
        if !self.is_contended(lane) {
            first_permit.shrink_to(count);
        }
        Some(LanePermit { _in_lane: in_lane, _among_heavy: Some(first_permit) })
    }

    /// Whether writes or ordinary reads have long been waiting for permits.
    pub(crate) fn is_overloaded(&self) -> bool {
        let queues = [Lane::Write, Lane::Read].map(|lane| &self.lanes[lane as usize]);
        queues.iter().any(|it| it.all.delay().max(it.heavy.delay()) > OVERLOAD_DELAY)
    }

    /// Whether light requests are waiting that this lane's heavy requests would slow down. Heavy
    /// writes also slow down the read lane, because a linearizable read waits until the writes
    /// before it are applied.
    fn is_contended(&self, lane: Lane) -> bool {
        let has_waiting = |lane| !self.lanes[lane as usize].all.delay().is_zero();
        has_waiting(lane) || (lane == Lane::Write && has_waiting(Lane::Read))
    }

    /// Returns whether a request for `count` permits may wait in `queue`.
    ///
    /// Waiting requests hold connections, and memory for their bodies. If either is scarce and the
    /// queue does not drain, this evicts the oldest overdue requests, which are the least likely to
    /// be served. The new request is kept out only if connections are scarce and none was evicted.
    fn make_room_to_wait(&self, queue: &Queue, count: usize, has_long_body: bool) -> bool {
        sim::probe("a request waits for a place");
        let lacks_connections = self.busy_connections() > self.requests_max;
        // A simulation may pretend that memory is scarce. The name is that of the switch which lets
        // `Queue` evict, so the same runs of the simulation turn on both.
        let one_in = 1;
        let lacks_memory = (has_long_body && self.bodies.is_nearly_full())
            || sim::buggify("a queue stands", one_in);
        if !lacks_connections && !lacks_memory {
            return true;
        }
        let has_evicted = queue.evict(count);
        has_evicted || !lacks_connections
    }

    fn busy_connections(&self) -> usize {
        let viewers = self.viewers_max - self.viewers.available_permits();
        // A viewer that still waits in the lane for streams is in `requests` too. Count it once.
        let joining = self.lanes[Lane::Stream as usize].waiting();
        self.requests.load(Ordering::Relaxed) + viewers.saturating_sub(joining)
    }

    /// Counts and refuses a request that has got no permit or no connection, and has had no effect.
    pub(crate) fn drop_request(&self, lane: Lane) -> Problem {
        sim::probe("a request gets no place");
        self.lanes[lane as usize].dropped.fetch_add(1, Ordering::Relaxed);
        let detail =
            "too many requests of this kind are waiting at the balancer; try again in a second";
        Problem::new(Code::Overloaded, detail)
    }

    /// All lanes, by name.
    pub(crate) fn status_report(&self) -> BTreeMap<&'static str, LaneSnapshot> {
        let report = |(lane, queue): (Lane, &LaneQueues)| {
            let snapshot = LaneSnapshot {
                places: queue.capacity,
                connections_per_node: lane.connections_per_node(),
                in_progress: queue.all.taken(),
                waiting: queue.waiting(),
                dropped: queue.dropped.load(Ordering::Relaxed),
            };
            (lane.name(), snapshot)
        };
        Lane::ALL.into_iter().zip(&self.lanes).map(report).collect()
    }
}

impl LaneQueues {
    fn waiting(&self) -> usize {
        self.all.waiting() + self.heavy.waiting()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use futures_util::future::join_all;
    use tokio::task::unconstrained;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn with_connections_max(count: usize) -> LaneLimits {
        LaneLimits::new(count, BodyBudget::new(1 << 20))
    }

    async fn enter(lane_limits: &LaneLimits, lane: Lane) -> Option<LanePermit> {
        enter_with(lane_limits, lane, 1).await
    }

    async fn enter_with(lane_limits: &LaneLimits, lane: Lane, weight: usize) -> Option<LanePermit> {
        let _request = lane_limits.track_request();
        lane_limits.enter(lane, weight, Instant::now(), Instant::now() + TIMEOUT).await
    }

    async fn fill(lane_limits: &LaneLimits, lane: Lane) -> Vec<Option<LanePermit>> {
        join_all((0..lane.capacity()).map(|_| enter(lane_limits, lane))).await
    }

    #[tokio::test(start_paused = true)]
    async fn full_lane_drops_before_the_deadline_and_blocks_no_other() {
        let lane_limits = with_connections_max(60_000);
        for full in Lane::ALL {
            let (_permits, begun) = (fill(&lane_limits, full).await, Instant::now());
            for lane in Lane::ALL {
                assert_eq!(enter(&lane_limits, lane).await.is_some(), lane != full);
            }
            assert_eq!(begun.elapsed(), TIMEOUT - Duration::from_secs(1));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn heaviest_request_is_served_among_light_ones_in_every_lane() {
        let lane_limits = with_connections_max(60_000);
        for lane in Lane::ALL {
            let light = fill(&lane_limits, lane).await;
            let mut heavy = Box::pin(enter_with(&lane_limits, lane, usize::MAX));
            assert!(heavy.as_mut().now_or_never().is_none());
            let mut later =
                Vec::from_iter(light.iter().map(|_| Box::pin(enter(&lane_limits, lane))));
            later.retain_mut(|request| request.now_or_never().is_none());
            drop(light);
            assert!(unconstrained(heavy).now_or_never().unwrap().is_some());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn heavy_requests_get_a_quarter_of_the_lane_while_light_ones_wait() {
        let (lane_limits, lane) = (with_connections_max(60_000), Lane::Stale);
        let running = fill(&lane_limits, lane).await;
        let waiting = |weight| {
            let enter = |_| Box::pin(enter_with(&lane_limits, lane, weight));
            let mut requests = Vec::from_iter((0..lane.capacity()).map(enter));
            requests.retain_mut(|it| unconstrained(it).now_or_never().is_none());
            requests
        };
        let _light = waiting(1);
        tokio::time::advance(Duration::from_millis(1)).await;
        let mut heavy = waiting(4);
        drop(running);
        let entered = heavy.iter_mut().filter_map(|it| unconstrained(it).now_or_never());
        assert_eq!(4 * Vec::from_iter(entered).len(), lane.capacity() / 4);
    }

    #[tokio::test(start_paused = true)]
    async fn heavy_requests_get_their_whole_part_once_light_ones_have_gone() {
        let (lane_limits, lane) = (with_connections_max(60_000), Lane::Stale);
        let running = fill(&lane_limits, lane).await;
        let mut light = Box::pin(enter(&lane_limits, lane));
        assert!((&mut light).now_or_never().is_none());
        tokio::time::advance(Duration::from_millis(1)).await;
        let enter = |_| Box::pin(enter_with(&lane_limits, lane, 4));
        let mut heavy = Vec::from_iter((0..lane.capacity()).map(enter));
        heavy.retain_mut(|it| unconstrained(it).now_or_never().is_none());
        drop((light, running));
        let entered = heavy.iter_mut().filter_map(|it| unconstrained(it).now_or_never());
        assert!(4 * Vec::from_iter(entered).len() >= lane.capacity() * 2 / 3);
    }

    #[tokio::test(start_paused = true)]
    async fn queue_leaves_connections_to_other_lanes_and_drains() {
        let lane_limits = with_connections_max(32);
        let permits = fill(&lane_limits, Lane::Operation).await;
        let in_progress: Vec<_> = permits.iter().map(|_| lane_limits.track_request()).collect();
        let viewers = [(); 5].map(|()| lane_limits.try_admit_viewer().unwrap());
        let mut queue: Vec<_> =
            (0..20).map(|_| Box::pin(enter(&lane_limits, Lane::Operation))).collect();
        queue.retain_mut(|request| request.now_or_never().is_none());
        assert_eq!(in_progress.len() + viewers.len() + queue.len(), 28);
        assert!(enter(&lane_limits, Lane::Stale).await.is_some());
        drop((permits, queue));
        assert!(lane_limits.status_report().values().all(|it| it.in_progress + it.waiting == 0));
    }
}
