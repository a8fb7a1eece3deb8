//! The stream from a node that feeds all viewers of a list. It is opened with the credentials of a
//! viewer, and opened anew when it fails or that viewer has left.
//!
//! It never resumes: a new stream begins with a linearizable snapshot, which no node that is cut off
//! can give.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, VIA};
use http::{HeaderMap, HeaderValue, StatusCode};
use leaderboard_app_http::headers::{RAFT_CLUSTER, RAFT_INDEX, RAFT_LEADER};
use leaderboard_app_http::stream::{Bookmark, ResyncReason};
use raft_env::sim;
use tokio::time::{Instant, sleep, timeout};

use super::events::Events;
use super::feed::Feed;
use super::position::ListAtIndex;
use crate::forward::Forwarder;
use crate::loops::BALANCER_VIA;
use crate::nodes::node::header_u64;
use crate::request::ClientRequest;

/// A node that is up to date sends something every three seconds.
const SILENCE_USUAL: Duration = Duration::from_millis(3300);

/// It may wait two more for a leader.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// After so long without a stream, the viewers are let go: another balancer may have one.
const OUTAGE_MAX: Duration = Duration::from_secs(15);

/// The same after the nodes have refused so many viewers in a row.
const REFUSALS_MAX: u32 = 8;

const PAUSE: Duration = Duration::from_millis(50);

/// The pause after nodes were unreachable, full or at a rate limit.
const BACKOFF: Duration = Duration::from_millis(250);

pub(super) struct Upstream {
    pub(super) forwarder: Arc<Forwarder>,
    pub(super) target: String,
    /// Whether the viewers have player tokens. Otherwise all have the same credentials.
    pub(super) has_tokens: bool,
    pub(super) cluster: Option<HeaderValue>,
    pub(super) feed: Arc<Feed>,
}

/// An open stream, and the list that its events have built.
pub(super) struct Source {
    pub(super) events: Events,
    pub(super) position: ListAtIndex,
    pub(super) leader: Option<u64>,
    /// The viewer whose token it has.
    pub(super) viewer: Option<u64>,
    /// An event `resync` whose snapshot is still to come.
    pub(super) resync: Option<Bytes>,
}

enum OpenError {
    Refused,
    Unavailable,
}

impl Upstream {
    /// Feeds the viewers until their list is gone, or no node gives it.
    pub(super) async fn run(self, opened: Option<Source>) {
        let mut next = match opened {
            Some(source) => Ok(source),
            None => self.open_with_retries().await,
        };
        while let Ok(mut source) = next {
            // At the node, the stream counts for the quota of the viewer whose token it has.
            while source.viewer.is_none_or(|it| self.feed.has_viewer(it))
                && timeout(SILENCE_USUAL, self.relay_event(&mut source)).await == Ok(true)
            {
            }
            if self.feed.has_ended() {
                return;
            }
            next = self.replace(source).await;
        }
        self.feed.end(Bytes::new());
    }

    /// Opens another stream, and meanwhile relays the old one, if that still works.
    async fn replace(&self, mut old: Source) -> Result<Source, OpenError> {
        let mut opening = pin!(async {
            sleep(with_jitter(PAUSE)).await;
            self.open_with_retries().await
        });
        let relaying =
            async { while timeout(SILENCE_MAX, self.relay_event(&mut old)).await == Ok(true) {} };
        let opened = tokio::select! {
            opened = &mut opening => Some(opened),
            () = relaying => None,
        };
        match opened {
            Some(Err(OpenError::Unavailable)) => Ok(Source { viewer: None, ..old }),
            Some(opened) => opened,
            None => {
                sim::probe("a shared stream loses its node");
                drop(old);
                opening.await
            }
        }
    }

    async fn open_with_retries(&self) -> Result<Source, OpenError> {
        let (deadline, mut refusals) = (Instant::now() + OUTAGE_MAX, 1);
        loop {
            match self.open().await {
                Err(OpenError::Refused) if refusals < REFUSALS_MAX => {
                    refusals += 1;
                    sleep(with_jitter(PAUSE)).await;
                }
                Err(OpenError::Unavailable) if Instant::now() < deadline => {
                    sleep(with_jitter(BACKOFF)).await;
                }
                opened => return opened,
            }
        }
    }

    async fn open(&self) -> Result<Source, OpenError> {
        let (viewer, authorization) = self.feed.pick_viewer().ok_or(OpenError::Unavailable)?;
        let viewer = self.has_tokens.then_some(viewer);
        let mut headers = HeaderMap::new();
        // Otherwise two balancers could feed this list to each other for ever.
        headers.insert(VIA, BALANCER_VIA);
        headers.extend(authorization.map(|it| (AUTHORIZATION, it)));
        headers.extend(self.cluster.clone().map(|it| (RAFT_CLUSTER, it)));
        let target = self.target.parse().map_err(|_| OpenError::Refused)?;
        let mut request = ClientRequest::for_stream(target, headers, SILENCE_MAX);
        let known = self.feed.index();
        let (head, body) = self.forwarder.forward(&mut request).await.into_parts();
        if head.status.is_server_error() || head.status == StatusCode::TOO_MANY_REQUESTS {
            return Err(OpenError::Unavailable);
        }
        // With a lower index, the log has begun anew.
        if head.status != StatusCode::OK || header_u64(&head.headers, &RAFT_INDEX) < Some(known) {
            return Err(OpenError::Refused);
        }
        let (mut events, leader) = (Events::new(body), header_u64(&head.headers, &RAFT_LEADER));
        let start = timeout(SILENCE_MAX, events.read_start(false)).await;
        let (_, position) = start.ok().flatten().ok_or(OpenError::Unavailable)?;
        self.feed.publish(&position, leader, None);
        Ok(Source { events, position, leader, viewer, resync: None })
    }

    /// Publishes the next event. False from the moment at which the stream is of no more use.
    /// Cancelling this loses nothing.
    async fn relay_event(&self, source: &mut Source) -> bool {
        let Source { events, position, leader, resync, .. } = source;
        let event = events.next().await.ok().flatten();
        let next = match event.as_ref().map(|it| (it.name(), it)) {
            None => None,
            Some(("snapshot", event)) => ListAtIndex::from_snapshot(event.data()),
            Some(("delta", event)) => position.after_delta(event.data()),
            Some(("bookmark", event)) => {
                serde_json::from_str(event.data()).ok().and_then(|bookmark: Bookmark| {
                    *leader = bookmark.leader;
                    leader.map(|_| ListAtIndex { index: bookmark.index, ..position.clone() })
                })
            }
            Some(("resync", event))
                if ResyncReason::decode(event.data()).is_some_and(ResyncReason::ends_stream) =>
            {
                self.feed.end(event.0.clone());
                None
            }
            Some(("resync", event)) => {
                *resync = Some(event.0.clone());
                return true;
            }
            Some(_) => return true,
        };
        let Some(next) = next else {
            *events = Events::new(Bytes::new().into());
            return false;
        };
        *position = next;
        self.feed.publish(position, *leader, resync.take());
        true
    }
}

/// Between half and one and a half of the pause, because all streams of a node end together.
fn with_jitter(pause: Duration) -> Duration {
    pause * (500 + (raft_env::random() % 1000) as u32) / 1000
}
