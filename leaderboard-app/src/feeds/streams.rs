//! The rankings of a node that clients follow, and slots for their subscribers.

use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use leaderboard_app_state::leaderboard::Leaderboard;
use raft_grpc::RaftHandle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::feed::{Feed, State, Step};
use super::list::{NotFound, Subscription};
use crate::time_slice::TimeSlicer;

/// Rankings are updated at full speed if clients follow fewer than this; with more, less often.
const FEEDS_AT_FULL_SPEED: usize = 64;

/// The followed lists may have one row for so many bytes of the node's free memory. A row takes up to
/// about 500 bytes, as an entry and in a message.
const MEMORY_PER_ROW: u64 = 4 << 10;
const ROWS_MIN: usize = 32_000;

/// Why a ranking cannot be followed.
#[derive(Debug)]
pub(crate) enum FollowRefusal {
    NotFound(NotFound),
    /// Other lists have as many rows as the node's memory allows.
    NoRoom,
}

/// All rankings of a node that clients follow.
pub(crate) struct Streams {
    raft: RaftHandle<Leaderboard>,
    stopping: watch::Receiver<bool>,
    slicer: Arc<TimeSlicer>,
    /// The weights of the running feeds, and their limit.
    rows: AtomicUsize,
    rows_max: AtomicUsize,
    permits: Arc<Semaphore>,
    pub(crate) capacity: usize,
    feeds: Mutex<HashMap<Subscription, Arc<Feed>>>,
}

impl Streams {
    /// Leaves a quarter of the node's connections to everything else.
    pub(crate) fn new(
        raft: RaftHandle<Leaderboard>,
        slicer: Arc<TimeSlicer>,
        stopping: watch::Receiver<bool>,
        connections_max: usize,
    ) -> Arc<Self> {
        let capacity = (connections_max - connections_max / 4).min(Semaphore::MAX_PERMITS);
        Arc::new(Self {
            raft,
            slicer,
            rows: AtomicUsize::new(0),
            rows_max: AtomicUsize::new(ROWS_MIN),
            stopping,
            permits: Arc::new(Semaphore::new(capacity)),
            capacity,
            feeds: Mutex::default(),
        })
    }

    /// Sets the limit for further lists.
    pub(crate) fn set_free_memory(&self, bytes: u64) {
        self.rows_max.store(ROWS_MIN.max((bytes / MEMORY_PER_ROW) as usize), Relaxed);
    }

    /// Reserves a slot for one more subscriber, if there is one.
    pub(crate) fn try_subscriber_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }

    fn lock_feeds(&self) -> MutexGuard<'_, HashMap<Subscription, Arc<Feed>>> {
        // Every statement leaves the map complete.
        self.feeds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows a ranking. All its subscribers share one feed.
    pub(crate) fn subscribe(
        self: &Arc<Self>,
        wanted: Subscription,
        state: &State<'_>,
    ) -> Result<(Arc<Feed>, watch::Receiver<Arc<Step>>), FollowRefusal> {
        let mut feeds = self.lock_feeds();
        // A feed that has ended will be removed in a moment.
        if let Some(feed) = feeds.get(&wanted).filter(|feed| !feed.latest_step().is_last) {
            return Ok((Arc::clone(feed), feed.subscribe()));
        }
        if self.rows.load(Relaxed) + wanted.weight() > self.rows_max.load(Relaxed) {
            return Err(FollowRefusal::NoRoom);
        }
        let feed =
            Feed::new(wanted.clone(), self.raft.clone(), state).map_err(FollowRefusal::NotFound)?;
        let feed = Arc::new(feed);
        let steps = feed.subscribe();
        self.rows.fetch_add(wanted.weight(), Relaxed);
        feeds.insert(wanted, Arc::clone(&feed));
        tokio::spawn(RunningFeed { streams: Arc::clone(self), feed: Arc::clone(&feed) }.run());
        Ok((feed, steps))
    }

    /// The number of rankings that clients follow.
    #[cfg(test)]
    pub(crate) fn feed_count(&self) -> usize {
        self.lock_feeds().len()
    }

    fn remove_feed(&self, feed: &Arc<Feed>, only_if_unused: bool) -> bool {
        // Nobody can begin to follow it while this lock is held.
        let mut feeds = self.lock_feeds();
        let goes = !only_if_unused || feed.is_unused();
        if goes && feeds.get(&feed.wanted).is_some_and(|known| Arc::ptr_eq(known, feed)) {
            feeds.remove(&feed.wanted);
        }
        goes
    }
}

/// A running feed. However it ends, its subscribers are informed.
struct RunningFeed {
    streams: Arc<Streams>,
    feed: Arc<Feed>,
}

impl RunningFeed {
    async fn run(self) {
        let Self { streams, feed } = &self;
        let mut stopping = streams.stopping.clone();
        let crowd = || {
            let more = streams.lock_feeds().len() / FEEDS_AT_FULL_SPEED;
            u32::try_from(more).unwrap_or(u32::MAX).saturating_add(1)
        };
        tokio::select! {
            () = feed.run(&streams.slicer, crowd, || streams.remove_feed(feed, true)) => {}
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
    }
}

impl Drop for RunningFeed {
    fn drop(&mut self) {
        self.streams.rows.fetch_sub(self.feed.wanted.weight(), Relaxed);
        self.streams.remove_feed(&self.feed, false);
        self.feed.publish_final(Bytes::new());
    }
}
