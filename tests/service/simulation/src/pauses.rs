//! Callers that keep writing while a fault lasts, and the bounds of their pauses.
//!
//! *d* is the time of the quickest majority for a sync, a round trip and one `apply`. The bounds
//! have these excuses, in drills and amid random faults:
//!
//! | excuse | reason |
//! |---|---|
//! | the delay of the leader's links counts towards *d*. If they are throttled, or *d* exceeds 2 s, one write within 45 s is enough | a leader does not give way for slow links, and the clients can overload a throttled link |
//! | a slow name server adds the time of one lookup | a process that has just started reaches nobody before the answer |
//! | a voter has no bound while DNS fails for the leader and the leader does not hear that voter | it has no working link |
//! | a balancer with an explicit `--try-timeout` has no bound if 3 *d* exceeds that time | it gives up each attempt before the answer can come |
//! | with `--writes round-robin`, a balancer gets 10 s + 10 *d* in place of 1 s and 5 s | it waits for the faulty node in turn |
//! | while all nodes are slow at `apply`, or are slow with lowered knobs or `--keys-max 3`, only two callers write | the promise needs at most half of the load that the nodes can carry |
//! | a large write that is refused with `memory_full` is followed by a small one, which must succeed | an eighth above the limit, nodes refuse longer metadata |
//! | a due handover to a higher priority is made before a drill, and excuses a late term under shared slowness | priority causes that term, not the fault |
//! | a node with a lost or damaged disk is in no healed majority, and a change of the voters needs both majorities | Raft needs them |

use std::cell::Cell;
use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select, select_all};
use raft_testkit::Promise;

use crate::cluster::Cluster;
use crate::server::Server;
use crate::site::{RunContext, Violation};

/// The longest that writes may wait for a new leader, with the default election timeout.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(5);

/// How often pauses and terms are judged. The world has a step at least as often.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The usual time between an acknowledgement and the next write. It is no part of a pause.
pub(crate) const REST: Duration = Duration::from_millis(700);

/// The bounds of a caller's exponential backoff.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(500));

const HEALTHY_ROUND_TRIP: Duration = Duration::from_millis(4);

/// A forwarded write may wait for a sync that has begun, and crosses the links twice.
const LATENCIES_PER_WRITE: u32 = 3;

/// The promise if slowness adds this time to the *d* of the healthy cluster.
pub(crate) fn promise_with(cluster: &Cluster, slowness: Duration) -> Option<Promise> {
    let sync = cluster.nodes().iter().map(|it| it.sync_time).max().unwrap_or_default();
    Promise::for_latency(sync + HEALTHY_ROUND_TRIP + slowness)
}

/// The promise's 10 s + 10 *d*. Of that, only the failover grows with the election timeout.
pub(crate) fn pause_max(cluster: &Cluster, promise: Promise) -> Duration {
    promise.pause_max() + OUTAGE_MAX.mul_f64(cluster.time_scale() - 1.0)
}

/// The longest that a write takes in a cluster that keeps its leader.
pub(crate) fn write_time(promise: Promise) -> Duration {
    LATENCIES_PER_WRITE * promise.latency
}

/// Whether the server is a node, or a balancer that waits long enough for a write.
pub(crate) fn can_keep(server: &Server, promise: Promise) -> bool {
    server.try_timeout.get().is_none_or(|timeout| write_time(promise) <= timeout)
}

/// A client that writes at one server, and retries until it gets an acknowledgement.
pub(crate) struct Caller {
    pub(crate) server: Rc<Server>,
    /// The beginning of the current pause; `None` while the caller rests.
    waits_since: Cell<Option<Duration>>,
    pub(crate) acknowledged: Cell<u32>,
}

/// One caller at each of some servers.
pub(crate) struct Callers<'a> {
    site: &'a RunContext,
    cluster: &'a Cluster,
    pub(crate) all: Vec<Caller>,
    /// Decides for how long an attempt waits.
    pub(crate) promise: Cell<Promise>,
    pub(crate) rest: Duration,
}

impl<'a> Callers<'a> {
    pub(crate) fn new(
        site: &'a RunContext,
        cluster: &'a Cluster,
        servers: &[Rc<Server>],
        promise: Promise,
    ) -> Self {
        let caller_at = |server: &Rc<Server>| Caller {
            server: Rc::clone(server),
            waits_since: Cell::default(),
            acknowledged: Cell::default(),
        };
        let all = servers.iter().map(caller_at).collect();
        Self { site, cluster, all, promise: promise.into(), rest: REST }
    }

    /// Writes until `work` ends, or until a pause exceeds the `limit` of its server. While a server
    /// has no limit, its pause does not count.
    pub(crate) async fn write_during<T>(
        &self,
        limit: impl Fn(&Rc<Server>) -> Option<Duration>,
        work: impl Future<Output = Result<T, Violation>>,
    ) -> Result<T, Violation> {
        let writes = select_all(self.all.iter().map(|it| Box::pin(self.keep_writing(it))));
        match select(pin!(work), select(pin!(self.find_long_pause(limit)), writes)).await {
            Either::Left((outcome, _)) => outcome,
            Either::Right((Either::Left((violation, _)), _)) => Err(violation),
        }
    }

    /// Waits until the current pauses have ended, so that none stays unjudged.
    pub(crate) async fn end_pauses(&self) {
        let now = self.site.world.now();
        let has_ended = |it: &Caller| it.waits_since.get().is_none_or(|since| since > now);
        self.site.world.until(|| self.all.iter().all(has_ended)).await;
    }

    async fn find_long_pause(&self, limit: impl Fn(&Rc<Server>) -> Option<Duration>) -> Violation {
        loop {
            let now = self.site.world.now();
            for Caller { server, waits_since, .. } in &self.all {
                let Some(since) = waits_since.get() else { continue };
                match limit(server) {
                    None => waits_since.set(Some(now)),
                    Some(limit) if now > since + limit => {
                        return format!("liveness: writes at {server} pause for over {limit:.1?}");
                    }
                    Some(_) => {}
                }
            }
            self.site.sleep_to_multiple_of(LOOK_INTERVAL).await;
        }
    }

    async fn keep_writing(&self, caller: &Caller) -> Infallible {
        let world = &self.site.world;
        loop {
            caller.waits_since.set(Some(world.now()));
            let mut backoff = BACKOFF.0;
            while !self.write(caller).await {
                world.sleep(backoff).await;
                backoff = BACKOFF.1.min(2 * backoff);
            }
            caller.waits_since.set(None);
            caller.acknowledged.update(|count| count + 1);
            world.sleep(self.rest).await;
        }
    }

    async fn write(&self, Caller { server, acknowledged, .. }: &Caller) -> bool {
        if server.is_retired.get() {
            return false; // Its address is free for a machine of another cluster.
        }
        let (history, endpoint) = (self.cluster.history.clone(), server.http_ip_address());
        // A balancer retries by itself.
        let timeout = self.promise.get().pause_max() / if server.id == 0 { 1 } else { 3 };
        let is_large = acknowledged.get().is_multiple_of(8);
        let write = async move {
            match is_large {
                true => history.probe_large_write(&endpoint, timeout).await,
                false => history.probe_write(&endpoint, timeout).await,
            }
        };
        self.site.observer.spawn(write).await == Some(true)
    }
}
