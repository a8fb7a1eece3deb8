//! Events of this node: the latest ones in `GET /v1/cluster`, and all of them, as they happen, as
//! server-sent events from `GET /v1/cluster/events`.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use http_body_util::BodyExt as _;
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use metrics::Gauge;
use raft_core::VoteRefusal;
use raft_grpc::{Event, NodeEvent, NodeId, SnapshotId};
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{sleep, timeout};

use crate::feeds::feed::confirmed_leader;
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};

/// The media type of server-sent events.
const EVENTS: HeaderValue = HeaderValue::from_static("text/event-stream");

/// Maximum number of clients that listen to one node.
pub(crate) const LISTENERS_MAX: usize = 128;

/// Maximum number of events that wait here for one client; more wait in `raft-grpc`, which drops
/// the oldest.
const EVENTS_MAX: usize = 16;

/// The longest time without a message. Messages reveal clients that have left, and keep proxies
/// from closing the connection as idle.
const SIGN_OF_LIFE: Duration = Duration::from_secs(15);

/// The shortest time between two signs of life, while others want the slots of clients that have left.
const SIGN_OF_LIFE_MIN: Duration = Duration::from_millis(50);

/// Maximum number of events in `GET /v1/cluster`.
const LAST_MAX: usize = 32;

/// The newest events, in the order in which they happened.
pub(crate) fn recent_events(api: &Api) -> Vec<Value> {
    let events = api.raft.recent_events();
    events[events.len().saturating_sub(LAST_MAX)..].iter().map(event_json).collect()
}

/// Sends the last 256 events, or those after `Last-Event-ID`, and then new ones, until either side
/// ends.
pub(crate) async fn stream_events(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    Params::from_query(request.uri().query(), &[])?;
    let Some(permit) = api.listeners.try_acquire() else {
        api.listeners.announce_want();
        let detail = format!(
            "{LISTENERS_MAX} clients already listen to this node; use another \
            one."
        );
        return Err(Problem::retryable(Code::Overloaded, detail));
    };
    let (events, messages) = mpsc::channel(EVENTS_MAX);
    let seen = last_event_id(request.headers());
    tokio::spawn(serve_subscriber(api, seen, events, SubscriberGuard::new(permit)));
    Ok(event_stream(channel_body(messages)))
}

/// An answer with events. Its headers ask proxies neither to buffer nor to compress it.
pub(crate) fn event_stream(body: Body) -> Response {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, EVENTS);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store, no-transform"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

/// The last event that a returning client has seen, if it reports one.
fn last_event_id(headers: &HeaderMap) -> Option<String> {
    let id = headers.get("last-event-id")?.to_str().ok()?;
    Some(id.to_owned())
}

/// The number and the time of an event, because each start of a node begins a new count.
fn event_id(event: &NodeEvent) -> String {
    format!("{}-{}", event.number, timestamp_ms(event))
}

async fn serve_subscriber(
    api: Arc<Api>,
    seen: Option<String>,
    to: mpsc::Sender<Bytes>,
    _listener: SubscriberGuard,
) {
    let mut stopping = api.stopping.subscribe();
    tokio::select! {
        () = send_events(&api, seen, &to) => {}
        () = to.closed() => {}
        _ = stopping.wait_for(|stopping| *stopping) => {}
    }
}

/// Sends events until the node stops or the client leaves.
async fn send_events(api: &Api, seen: Option<String>, to: &mpsc::Sender<Bytes>) {
    // Subscribes before it reads the last events, so that none is missed in between.
    let mut events = api.raft.events();
    let last = api.raft.recent_events();
    let seen = last.iter().position(|event| Some(event_id(event)) == seen);
    for event in &last[seen.map_or(0, |at| at + 1)..] {
        if to.send(encode_sse(event)).await.is_err() {
            return;
        }
    }
    let told = last.last().map_or(0, |event| event.number);
    loop {
        let wanted = async {
            sleep(SIGN_OF_LIFE_MIN).await;
            api.listeners.wait_until_wanted().await;
        };
        let message = tokio::select! {
            biased;
            event = events.next() => match event {
                Some(event) if event.number <= told => continue,
                Some(event) => encode_sse(&event),
                None => return,
            },
            _ = timeout(SIGN_OF_LIFE, wanted) => sign_of_life(api).await,
        };
        if to.send(message).await.is_err() {
            return;
        }
    }
}

/// A comment, or an event if the silence may only mean that this node hears nothing. The event has
/// no id, so that a client still resumes from the last real one.
async fn sign_of_life(api: &Api) -> Bytes {
    Bytes::from_static(match confirmed_leader(&api.raft).await {
        Some(_) => b":\n\n",
        None => b"event: no_leader\ndata: {\"event\":\"no_leader\"}\n\n",
    })
}

fn encode_sse(event: &NodeEvent) -> Bytes {
    let what = event_json(event);
    let name = what["event"].as_str().unwrap_or_default();
    format!("id: {}\nevent: {name}\ndata: {what}\n\n", event_id(event)).into()
}

/// A response body with the messages of a channel.
pub(crate) fn channel_body(mut messages: mpsc::Receiver<Bytes>) -> Body {
    Body::from_stream(stream::poll_fn(move |cx| {
        messages.poll_recv(cx).map(|message| message.map(Ok::<_, Infallible>))
    }))
}

/// Whether this response continues for as long as the client listens.
pub(crate) fn is_event_stream(response: &Response) -> bool {
    matches!(response.body(), Body::Streamed(_))
        && response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == EVENTS)
}

/// The same answer, but it ends with `end`.
pub(crate) fn end_stream_when(
    response: Response,
    end: impl Future<Output = ()> + Send + 'static,
) -> Response {
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(end)))
}

/// A client that listens, counted until dropped.
pub(crate) struct SubscriberGuard {
    _permit: OwnedSemaphorePermit,
    gauge: Gauge,
}

/// Not kept in a static: a simulated node installs no recorder, and its gauge would never record.
pub(crate) fn subscriber_gauge() -> Gauge {
    metrics::gauge!("sse_clients")
}

impl SubscriberGuard {
    pub(crate) fn new(permit: OwnedSemaphorePermit) -> Self {
        let gauge = subscriber_gauge();
        gauge.increment(1.0);
        Self { _permit: permit, gauge }
    }
}

impl Drop for SubscriberGuard {
    fn drop(&mut self) {
        self.gauge.decrement(1.0);
    }
}

fn timestamp_ms(event: &NodeEvent) -> u64 {
    let since_epoch = event.at.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}

/// An object with `number`, `timestamp_ms`, `event`, and the details of this kind of event.
fn event_json(event: &NodeEvent) -> Value {
    let (name, mut what) = event_name_and_details(&event.event);
    what["event"] = name.into();
    what["number"] = event.number.into();
    what["timestamp_ms"] = timestamp_ms(event).into();
    what
}

/// The name of an event, which never changes, and its details.
fn event_name_and_details(event: &Event) -> (&'static str, Value) {
    let ids = |ids: &[NodeId]| ids.iter().map(|id| id.get()).collect::<Vec<_>>();
    match event {
        Event::Role { role, term, leader } => {
            let (role, leader) = (role.to_string(), leader.map(NodeId::get));
            ("role", json!({ "role": role, "term": term.0, "leader": leader }))
        }
        Event::QuorumLost { term } => ("quorum_lost", json!({ "term": term.0 })),
        Event::DiskStalled { term } => ("disk_hangs", json!({ "term": term.0 })),
        Event::Voted { term, candidate } => {
            ("voted", json!({ "term": term.0, "candidate": candidate.get() }))
        }
        Event::VoteRefused { candidate, why } => {
            let why = match why {
                VoteRefusal::LogBehind { .. } => "log_behind",
                VoteRefusal::AlreadyVoted { .. } => "already_voted",
            };
            ("vote_refused", json!({ "candidate": candidate.get(), "why": why }))
        }
        Event::AppendRefused { prev, hint } => {
            let [prev, hint] = [prev, hint].map(ToString::to_string);
            ("append_refused", json!({ "prev": prev, "hint": hint }))
        }
        Event::CampaignDeferred { applied, commit } => {
            ("gave_way", json!({ "applied": applied.0, "commit": commit.0 }))
        }
        Event::TransferStarted { to } => ("transfer_started", json!({ "to": to.get() })),
        Event::TransferFailed { to } => ("transfer_failed", json!({ "to": to.get() })),
        Event::Promoting { learner } => ("promoting", json!({ "learner": learner.get() })),
        Event::Compacted { base } => ("compacted", json!({ "index": base.index.0 })),
        Event::SnapshotDownloadStarted { snapshot, from } => {
            let mut what = snapshot_json(snapshot);
            what["from"] = from.get().into();
            ("snapshot_fetched", what)
        }
        Event::SnapshotInstalled { snapshot } => ("snapshot_installed", snapshot_json(snapshot)),
        Event::DiskEpochChanged { peer, .. } => ("peer_reborn", json!({ "peer": peer.get() })),
        Event::PeerLostEntries { peer, acknowledged } => {
            let what = json!({ "peer": peer.get(), "index": acknowledged.0 });
            ("peer_lost_entries", what)
        }
        Event::MembershipChanged { index, membership } => {
            let members = json!({
                "index": index.0,
                "voters": ids(membership.voters()),
                "outgoing": ids(membership.outgoing()),
                "learners": ids(membership.learners()),
            });
            ("membership_changed", members)
        }
        // An event of a newer version of the library.
        other => ("other", json!({ "text": format!("{other:?}") })),
    }
}

fn snapshot_json(snapshot: &SnapshotId) -> Value {
    json!({ "index": snapshot.position.index.0, "bytes": snapshot.length })
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    let id = serde_json::json!({ "type": "string" });
    document
        .operation(&routes::CLUSTER_EVENTS, "clusterEvents", "Events of the cluster")
        .with_description(
            "An endless stream of server-sent events: elections, members and snapshots as this \
             node sees them. Begins with the last 256 events, or those after `Last-Event-ID`. \
             While no leader confirms that the node is up to date, `no_leader` ends each silence.",
        )
        .header("Last-Event-ID", "The last `id` that the client has seen.", &id)
        .problem_codes(&[Code::Overloaded])
        .sse_response("Events, each with a JSON object as data")
        .finish();
}
