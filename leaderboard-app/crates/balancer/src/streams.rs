//! Shared streams: all viewers of one list get their events from one stream of a node.
//!
//! **A node admits each viewer, and makes its first event.** For all but the first viewer, that is
//! one short request. So credentials, parameters, freshness and resumption mean the same as without
//! a balancer. **From then on, a viewer only moves to lists with a higher index**, whichever node
//! they come from: `step` is the one place that decides this.
//!
//! The balancer cannot admit a viewer itself: it may lack the keys, and cannot know whether its own
//! list has every acknowledged score.
//!
//! `events` reads a node's stream, `list` applies and encodes events, `upstream` keeps a stream open,
//! and `feed` has the viewers and wakes them.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderValue, Response};
use leaderboard_app_http::body::Body;
use leaderboard_app_http::budget::{AnswerBudget, AnswerKind};
use leaderboard_app_http::headers::{JOIN, RAFT_CLUSTER, RAFT_LEADER, SHARED_STREAM};
use leaderboard_app_http::protection::is_proxy_login;
use leaderboard_app_http::weight;
use percent_encoding::percent_decode_str;
use raft_env::sim;
use raft_env::sync::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::timeout_at;

use crate::forward::Forwarder;
use crate::forward::reply::ReplyBody;
use crate::nodes::node::header_u64;
use crate::problem::{Code, Problem};
use crate::request::ClientRequest;

mod events;
mod feed;
mod position;
mod step;
mod upstream;
use events::Events;
use feed::{Feed, Viewer};
use step::Step;
use upstream::{Source, Upstream};

/// The descriptors that a balancer keeps for connections to nodes, less those of the lanes to three nodes.
const UPSTREAMS: usize = 640;

/// A list takes the memory of one more viewer for so many rows.
const ROWS_PER_VIEWER: usize = 125;

/// All lists that viewers follow.
pub(crate) struct Streams {
    forwarder: Arc<Forwarder>,
    /// For streams from nodes. When these are used up, such a stream takes the permit of a viewer.
    upstreams: Arc<Semaphore>,
    subscriptions: Mutex<HashMap<StreamKey, Weak<Subscription>>>,
}

/// Viewers with equal keys share a stream.
#[derive(Clone, PartialEq, Eq, Hash)]
struct StreamKey {
    /// With sorted parameters, and without the point of resumption.
    target: String,
    /// Whether the viewers have player tokens, which the balancer itself has checked and watches.
    has_token: bool,
    /// Any other credentials. A node may revoke them without the balancer's knowledge.
    authorization: Option<HeaderValue>,
    /// The cluster, if the viewers themselves name one.
    cluster: Option<HeaderValue>,
}

/// One list. It lasts as long as it has viewers.
struct Subscription {
    streams: Arc<Streams>,
    key: StreamKey,
    /// Set when a node has admitted a viewer.
    running: OnceLock<Running>,
    _permit: OwnedSemaphorePermit,
    _permits_for_rows: Vec<OwnedSemaphorePermit>,
}

struct Running {
    feed: Arc<Feed>,
    cluster: Option<HeaderValue>,
    _tasks: JoinSet<()>,
}

impl Streams {
    pub(crate) fn new(forwarder: Arc<Forwarder>) -> Arc<Self> {
        let viewers = forwarder.lane_limits().viewers_max;
        Arc::new(Self {
            forwarder,
            upstreams: Arc::new(Semaphore::new(viewers.min(UPSTREAMS))),
            subscriptions: Mutex::default(),
        })
    }

    fn try_upstream_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        Arc::clone(&self.upstreams).try_acquire_owned().or_else(|_| self.try_permit())
    }

    fn try_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let detail =
            "this balancer has as many viewers as its --connections-max allows; try again later";
        self.forwarder
            .lane_limits()
            .try_admit_viewer()
            .ok_or_else(|| Problem::new(Code::Overloaded, detail))
    }

    /// The subscription with this key, and whether it is new.
    fn subscribe(self: &Arc<Self>, key: StreamKey) -> Result<(Arc<Subscription>, bool), Problem> {
        // Declared first, so that it outlives the lock: dropping a subscription takes that too.
        let known;
        let mut subscriptions = lock(&self.subscriptions);
        known = subscriptions.get(&key).and_then(Weak::upgrade);
        if let Some(known) = &known
            && known.running.get().is_none_or(|it| !it.feed.has_ended())
        {
            return Ok((Arc::clone(known), false));
        }
        let rows = weight::of_list_in_query(key.target.split_once('?').map(|(_, query)| query));
        let for_rows = (0..rows / ROWS_PER_VIEWER).map(|_| self.try_permit());
        let new = Arc::new(Subscription {
            _permit: self.try_upstream_permit()?,
            _permits_for_rows: for_rows.collect::<Result<_, _>>()?,
            streams: Arc::clone(self),
            key: key.clone(),
            running: OnceLock::new(),
        });
        subscriptions.insert(key, Arc::downgrade(&new));
        Ok((new, true))
    }

    /// Answers a request for the stream of a ranking.
    pub(crate) async fn follow(
        self: &Arc<Self>,
        request: &mut ClientRequest,
        has_token: bool,
    ) -> Result<Response<ReplyBody>, Problem> {
        let permit = self.try_permit()?;
        // The client is a balancer, which shares the stream itself.
        if request.is_relayed || request.headers.contains_key(SHARED_STREAM) {
            return self.pass_on(self.forwarder.forward(request).await, permit);
        }
        let authorization = request.headers.get(AUTHORIZATION).and_then(copy);
        let (target, resumes) = list_target(request);
        let key = StreamKey {
            target,
            has_token,
            // A proxy's password is no key, and may differ for each viewer.
            authorization: authorization.clone().filter(|it| !has_token && !is_proxy_login(it)),
            cluster: request.headers.get(RAFT_CLUSTER).and_then(copy),
        };
        let (subscription, is_new) = self.subscribe(key)?;
        let opens = is_new && !resumes;
        request
            .headers
            .insert(SHARED_STREAM, if opens { HeaderValue::from_static("open") } else { JOIN });
        let mut answer = self.forwarder.forward(request).await;
        // A refusal.
        if answer.headers_mut().remove(SHARED_STREAM).is_none() {
            drop(subscription);
            return self.pass_on(answer, permit);
        }
        let (mut head, body) = answer.into_parts();
        head.headers.remove(CONTENT_LENGTH);
        let mut events = Events::new(body);
        let start = timeout_at(request.deadline, events.read_start(resumes)).await.ok().flatten();
        let (first, position) = start
            .ok_or_else(|| Problem::new(Code::NoNodeReachable, "the node's stream broke off"))?;
        if !self.forwarder.answers().admits_answer(first.len(), AnswerKind::Read) {
            return Err(Problem::new(Code::Overloaded, AnswerBudget::FULL));
        }

        let cluster = request.headers.get(RAFT_CLUSTER).and_then(copy);
        let source = Source {
            events,
            position,
            leader: header_u64(&head.headers, &RAFT_LEADER),
            viewer: None,
            resync: None,
        };
        let viewer = subscription.add_viewer(source, opens, cluster.as_ref(), authorization);
        let later = stream::unfold((viewer, subscription, permit), |mut held| async {
            Some((held.0.next_message().await?, held))
        });
        let messages = stream::iter([first]).chain(later).map(Ok::<_, Infallible>);
        Ok(Response::from_parts(head, Body::from_stream(messages).into()))
    }

    /// Hands on a node's answer. If it is a stream, it has a connection to the node for itself.
    fn pass_on(
        &self,
        answer: Response<ReplyBody>,
        viewer: OwnedSemaphorePermit,
    ) -> Result<Response<ReplyBody>, Problem> {
        if !is_event_stream(&answer) {
            return Ok(answer);
        }
        let permits = [viewer, self.try_upstream_permit()?];
        Ok(answer.map(|body| body.holding(permits)))
    }
}

impl Subscription {
    /// Adds a viewer whom a node of this `cluster` has admitted. The first one starts the feed, with its
    /// own stream if that `is_open`.
    fn add_viewer(
        &self,
        source: Source,
        is_open: bool,
        cluster: Option<&HeaderValue>,
        authorization: Option<HeaderValue>,
    ) -> Viewer {
        let (position, mut first) = (source.position.clone(), None);
        let running = self.running.get_or_init(|| {
            let feed = Arc::new(Feed::new(Step::first(position.clone(), source.leader)));
            let viewer = first.insert(feed.add_viewer(position.clone(), authorization.clone()));
            let source = Source { viewer: self.key.has_token.then_some(viewer.number), ..source };
            let upstream = Upstream {
                forwarder: Arc::clone(&self.streams.forwarder),
                target: self.key.target.clone(),
                has_tokens: self.key.has_token,
                cluster: cluster.cloned(),
                feed: Arc::clone(&feed),
            };
            let (mut tasks, forwarder) = (JoinSet::new(), Arc::clone(&upstream.forwarder));
            tasks.spawn(upstream.run(is_open.then_some(source)));
            let is_overloaded = move || forwarder.lane_limits().is_overloaded();
            tasks.spawn(Arc::clone(&feed).fan_out(is_overloaded));
            Running { feed, cluster: cluster.cloned(), _tasks: tasks }
        });
        if running.cluster.as_ref() != cluster {
            running.feed.end(Bytes::new()); // Indexes of two clusters cannot be compared.
        }
        first.unwrap_or_else(|| {
            sim::probe("a viewer joins a shared stream");
            running.feed.add_viewer(position, authorization)
        })
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut subscriptions = lock(&self.streams.subscriptions);
        if subscriptions.get(&self.key).is_some_and(|it| it.strong_count() == 0) {
            subscriptions.remove(&self.key);
        }
    }
}

pub(crate) fn is_event_stream<B>(answer: &Response<B>) -> bool {
    answer
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"))
}

/// A clone would keep the whole buffer into which the request was read.
pub(crate) fn copy(value: &HeaderValue) -> Option<HeaderValue> {
    HeaderValue::from_bytes(value.as_bytes()).ok()
}

/// The target that names the list, and whether the viewer resumes.
fn list_target(request: &ClientRequest) -> (String, bool) {
    let is_resumption =
        |pair: &&str| percent_decode_str(pair).decode_utf8_lossy().starts_with("last_event_id=");
    let pairs = request.target.query().unwrap_or_default().split('&');
    let (resumption, mut pairs): (Vec<_>, Vec<_>) =
        pairs.filter(|it| !it.is_empty()).partition(is_resumption);
    pairs.sort_unstable();
    let resumes = !resumption.is_empty() || request.headers.contains_key("last-event-id");
    (format!("{}?{}", request.target.path(), pairs.join("&")), resumes)
}
