//! The HTTP interface of a node: its requests, responses and refusals.
//!
//! This module routes a request, `params` and `request` parse it, and a handler in a module such as
//! `votes`, `boards` or `cluster` returns a response or a [`Problem`]. All problems are rendered in
//! one place, on the way out, where the leader is known.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ::metrics::Counter;
use http::header::{ALLOW, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderName, HeaderValue, Method, StatusCode};
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::connection::framing::FramingError;
use leaderboard_app_http::headers::{
    CONSISTENCY, IDEMPOTENCY_REPLAYED, RAFT_CLUSTER, RAFT_INDEX, RAFT_LEADER, RAFT_NODE, RAFT_TERM,
    REQUEST_ID,
};
use leaderboard_app_http::protection::{Guard, Scope, preflight_answer};
use leaderboard_app_http::{request_id, routes};
use leaderboard_app_state::leaderboard::Leaderboard;
use raft_grpc::{LogPosition, NodeId, RaftHandle};
use serde::Serialize;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tracing::{Instrument as _, debug, debug_span};

use crate::rest::disk_room::DiskRoom;
use crate::rest::erasure::Erasure;

mod backup;
mod boards;
mod cluster;
mod cluster_check;
mod cursor;
mod description;
pub(crate) mod disk_room;
mod download;
pub(crate) mod erasure;
mod events;
mod freshness;
#[cfg(any(test, fuzzing))]
pub(crate) mod hostile;
mod level;
pub(crate) mod memory;
mod metrics;
mod names;
pub(crate) mod note;
mod operations;
mod page;
mod params;
mod path;
mod problem;
mod rankings;
mod reading;
mod request;
mod reset_time;
pub(crate) mod starting;
mod stream;
pub(crate) mod summary;
mod tags;
mod votes;
mod wiring;

pub(crate) use backup::BACKUPS_MAX;
pub(crate) use boards::EXPORTS_MAX;
pub(crate) use events::LISTENERS_MAX;
use problem::Problem;
pub(crate) use stream::Streams;
use wiring::{Meters, Routes};

/// The formats that a `PATCH` may have (RFC 5789 §3.1).
const ACCEPT_PATCH: HeaderName = HeaderName::from_static("accept-patch");

/// Room for the headers of an answer, so that their map need not grow.
const USUAL_HEADERS: usize = 12;

/// The state that all handlers share.
pub(crate) struct Api {
    pub(crate) raft: RaftHandle<Leaderboard>,
    pub(crate) node: NodeId,
    /// HTTP addresses of members that do not report their own, from this node's configuration.
    pub(crate) http_peers: BTreeMap<NodeId, String>,
    /// The maximum number of boards that clients may create.
    pub(crate) boards_max: usize,
    /// The time limit of a request that sets none.
    pub(crate) request_timeout: Duration,
    /// True when the node begins to stop: it is no longer ready, so balancers stop using it.
    pub(crate) stopping: watch::Sender<bool>,
    /// Slots for clients that listen to its events.
    pub(crate) listeners: Arc<Semaphore>,
    /// Slots for clients that take backups.
    pub(crate) backups: Arc<Semaphore>,
    /// Slots for clients that export boards.
    pub(crate) exports: Arc<Semaphore>,
    /// The boards that clients follow.
    pub(crate) streams: Arc<Streams>,
    /// The free space on the disk.
    pub(crate) disk: DiskRoom,
    /// The bound on memory.
    pub(crate) memory: memory::Memory,
    /// The newest version of commands that all members have been seen to know.
    pub(crate) commands: AtomicU32,
    /// The id of the cluster as a header, once it is known. It never changes.
    pub(crate) cluster_id: OnceLock<HeaderValue>,
    /// Erases removed persons from the disk.
    pub(crate) erasure: Erasure,
    pub(crate) summaries: summary::Summaries,
}

impl Api {
    fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    fn cluster_id(&self) -> Option<&HeaderValue> {
        self.cluster_id.get().or_else(|| {
            let id = cluster::id_text(self.raft.status().cluster_id?.get());
            Some(self.cluster_id.get_or_init(|| id.try_into().expect("hexadecimal digits")))
        })
    }

    /// Whether all members know this version of commands. An older node would stop at the first one.
    fn all_know(&self, version: u32) -> bool {
        if self.commands.load(Ordering::Relaxed) >= version {
            return true;
        }
        let (addresses, membership) = (self.raft.addresses(), self.raft.status().raft.membership);
        let knows = |id| addresses.get(&id).is_some_and(|(_, it)| note::commands(it) >= version);
        let all = membership.contains(self.node) && membership.nodes().all(knows);
        if all {
            self.commands.fetch_max(version, Ordering::Relaxed);
        }
        all
    }
}

/// The routes, and what all responses have in common.
pub(crate) struct Rest {
    api: Arc<Api>,
    routes: Routes,
    meters: Meters,
    guard: Arc<Guard>,
}

/// Maps each route to its handler.
fn routes() -> Routes {
    let routes = Routes::new()
        .on(&routes::ADD_VOTE, votes::add_vote)
        .on(&routes::TOP_N_SCORES, rankings::top_n_scores)
        .on(&routes::PLAYER_RANKINGS, rankings::player_rankings)
        .on(&routes::FOLLOW_BOARD, stream::stream)
        .on(&routes::CLUSTER, cluster::cluster)
        .on(&routes::CLUSTER_EVENTS, events::events)
        .on(&routes::ADD_MEMBER, operations::add_member)
        .on(&routes::PROMOTE_MEMBER, operations::promote)
        .on(&routes::REMOVE_MEMBER, operations::remove_member)
        .on(&routes::TRANSFER_LEADERSHIP, operations::transfer)
        .on(&routes::RESET_TIME, reset_time::reset)
        .on(&routes::CUT_SNAPSHOT, operations::snapshot)
        .on(&routes::TAKE_BACKUP, backup::backup)
        .on(&routes::METRICS, metrics::metrics)
        .on(&routes::LIVEZ, cluster::livez)
        .on(&routes::READYZ, cluster::readyz);
    description::routes(boards::routes(page::routes(routes)))
}

impl Rest {
    pub(crate) fn new(api: Arc<Api>, guard: Arc<Guard>) -> Self {
        // Registers both metrics, so that they are exported before the first event.
        replays().increment(0);
        events::listeners().increment(0.0);
        Self { api, routes: routes(), meters: Meters::new(), guard }
    }

    /// Returns a refusal if this client may not open a trunk.
    pub(crate) fn refuse_trunk<B>(
        &self,
        request: &http::Request<B>,
        peer: IpAddr,
    ) -> Option<Response> {
        let admitted = self.guard.admit(peer, request.headers(), TRUNK_SCOPE);
        let denied = Problem::denied(admitted.err()?);
        Some(denied.render(self.api.raft.leader()))
    }

    /// Refuses a request that can be parsed in more than one way.
    pub(crate) fn refuse(&self, refusal: FramingError) -> Response {
        Problem::of_framing(refusal).render(self.api.raft.leader())
    }

    /// Answers one request from `peer`.
    pub(crate) async fn answer(&self, mut request: Request, peer: IpAddr) -> Response {
        let begin = Instant::now();
        let id = request_id::settle(request.headers_mut());
        let (method, path) = (request.method(), request.uri().path());
        let (route, is_patch) = (routes::find(path), method == Method::PATCH);
        // The span covers everything that is logged for this request, also by raft-grpc.
        let name = id.to_str().unwrap_or_default();
        let span = debug_span!("request", %method, route = route.pattern, path, id = name);
        let visit = self.guard.visit(&request);
        let (key, scope) = (request.headers().get(AUTHORIZATION).cloned(), route.scope(method));
        // Before the API key, which another cluster would not know.
        let admitted = cluster_check::check(&self.api, &request, route).and_then(|()| {
            if route.is_probe(method) {
                return Ok(());
            }
            self.guard.admit(peer, request.headers(), scope).map_err(Problem::denied)
        });
        let admitted = admitted.and_then(|()| self.check_origin(&request, scope));
        let response = match admitted {
            _ if visit.only_asks() => Ok(preflight_answer()),
            Ok(()) => self.routes.answer(&self.api, route, request).instrument(span.clone()).await,
            Err(problem) => Err(problem),
        };
        let leader = self.api.raft.leader();
        let mut response = response.unwrap_or_else(|problem| problem.render(leader));
        if self.guard.has_keys() && events::are_in(&response) {
            response = events::until(response, self.guard.taken_back(key, scope));
        }
        let status = response.status();
        let headers = response.headers_mut();
        headers.insert(RAFT_NODE, self.api.node.get().into());
        if let Some(leader) = leader {
            headers.insert(RAFT_LEADER, leader.get().into());
        }
        if (status == StatusCode::MISDIRECTED_REQUEST || route.pattern == routes::READYZ.pattern)
            && let Some(id) = self.api.cluster_id()
        {
            headers.insert(RAFT_CLUSTER, id.clone());
        }
        if status == StatusCode::METHOD_NOT_ALLOWED {
            headers.insert(ALLOW, self.routes.allowed(route));
        }
        if is_patch && status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            headers.insert(ACCEPT_PATCH, HeaderValue::from_static("application/json"));
        }
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        headers.insert(REQUEST_ID, id);
        visit.mark(headers);
        if headers.contains_key(IDEMPOTENCY_REPLAYED) {
            replays().increment(1);
        }
        debug!(parent: &span, status = response.status().as_u16(), "answered");
        self.meters.answered(route, response.status(), begin.elapsed());
        response
    }

    /// Refuses an operator's request that comes from a page of another site.
    fn check_origin(&self, request: &Request, scope: Option<Scope>) -> Result<(), Problem> {
        if request.method().is_safe() || scope != Some(Scope::Admin) {
            return Ok(());
        }
        operations::check_origin(request.headers(), !self.guard.has_keys())
    }
}

/// The scope that a key needs to open a trunk. Each request on the trunk needs its own key too.
const TRUNK_SCOPE: Option<Scope> = Some(Scope::Read);

fn replays() -> Counter {
    ::metrics::counter!("idempotent_replays_total")
}

/// A response with this value as JSON.
fn json(value: &impl Serialize) -> Response {
    let bytes = serde_json::to_vec(value).expect("structs of texts and numbers are JSON");
    let mut response = Response::new(Body::from(bytes));
    response.headers_mut().reserve(USUAL_HEADERS);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Sets the headers that name the state of the response: right after the entry at `position`.
fn reflects(response: &mut Response, position: LogPosition) {
    let headers = response.headers_mut();
    headers.insert(RAFT_INDEX, position.index.0.into());
    headers.insert(RAFT_TERM, position.term.0.into());
    headers.insert(CONSISTENCY, HeaderValue::from_static("linearizable"));
}

/// Marks a response that an earlier request with the same key decided.
fn mark_replayed(response: &mut Response) {
    response.headers_mut().insert(IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
}
