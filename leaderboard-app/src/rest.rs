//! The HTTP interface of a node: its requests, responses and refusals.
//!
//! This module has the table from routes to handlers, which are in `boards` and `admin`. A handler
//! uses `common`, and returns a response or a [`Problem`]. All problems are rendered here, on the
//! way out, where the leader is known.

use std::net::IpAddr;
use std::sync::Arc;

use ::metrics::Counter;
use http::header::{ALLOW, AUTHORIZATION, CACHE_CONTROL, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use hyper::body::Body as _;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::budget::AnswerKind;
use leaderboard_app_http::connection::framing::FramingError;
use leaderboard_app_http::headers::{
    COALESCE_BY, COALESCE_BY_VALUE, IDEMPOTENCY_REPLAYED, JOIN, RAFT_CLUSTER, RAFT_LEADER,
    RAFT_NODE, REQUEST_ID, SHARED_STREAM,
};
use leaderboard_app_http::protection::{
    Caller, Guard, PlayerToken, QuotaKind, QuotaShare, Requirement, Scopes, preflight_response,
};
use leaderboard_app_http::{request_id, routes};
use raft_grpc::NodeId;
use tokio::time::Instant;
use tracing::{Instrument as _, debug, debug_span};

mod admin;
mod boards;
pub(crate) mod common;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
mod openapi;
pub(crate) mod starting;

pub(crate) use admin::backup::BACKUPS_MAX;
pub(crate) use admin::events::{LISTENERS_MAX, is_event_stream};
use admin::{backup, cluster, events, log, metrics, operations, reset_time, snapshot};
pub(crate) use boards::EXPORTS_MAX;
use boards::{rankings, stream, votes};
use common::api::Api;
use common::audit::Audit;
use common::problem::Problem;
use common::router::{RequestMetrics, Routes};
use common::{cluster_check, cost, page};

/// The formats that a `PATCH` may have (RFC 5789 §3.1).
const ACCEPT_PATCH: HeaderName = HeaderName::from_static("accept-patch");

/// The routes, and what all responses have in common.
pub(crate) struct Rest {
    api: Arc<Api>,
    /// This node's number.
    node: HeaderValue,
    routes: Routes,
    meters: RequestMetrics,
    guard: Arc<Guard>,
}

/// Maps each route to its handler.
fn routes(accepts_tokens: bool) -> Routes {
    let routes = Routes::new()
        .route(&routes::ADD_VOTE, votes::add_vote)
        .route(&routes::TOP_N_SCORES, rankings::top_n_scores)
        .route(&routes::PLAYER_RANKINGS, rankings::player_rankings)
        .route(&routes::FOLLOW_BOARD, stream::stream_ranking)
        .route(&routes::CLUSTER, cluster::get_cluster)
        .route(&routes::CLUSTER_EVENTS, events::stream_events)
        .route(&routes::ADD_MEMBER, operations::add_member)
        .route(&routes::PROMOTE_MEMBER, operations::promote_learner)
        .route(&routes::REMOVE_MEMBER, operations::remove_member)
        .route(&routes::TRANSFER_LEADERSHIP, operations::transfer_leadership)
        .route(&routes::RESET_TIME, reset_time::reset_board_time)
        .route(&routes::CUT_SNAPSHOT, snapshot::take_snapshot)
        .route(&routes::TAKE_BACKUP, backup::backup)
        .route(&routes::READ_LOG, log::read_log)
        .route(&routes::METRICS, metrics::metrics)
        .route(&routes::LIVEZ, cluster::livez)
        .route(&routes::READYZ, cluster::readyz);
    openapi::routes(boards::routes(page::routes(routes, accepts_tokens)))
}

impl Rest {
    pub(crate) fn new(api: Arc<Api>, guard: Arc<Guard>) -> Self {
        // Registers both metrics, so that they are exported before the first event.
        idempotent_replay_counter().increment(0);
        ::metrics::describe_gauge!("sse_clients", "Clients that receive server-sent events");
        events::subscriber_gauge().increment(0.0);
        Self {
            node: api.node.get().into(),
            api,
            routes: routes(guard.accepts_tokens()),
            meters: RequestMetrics::new(),
            guard,
        }
    }

    /// Returns a refusal if this client may not open a multiplexed connection.
    pub(crate) fn check_mux_upgrade<B>(
        &self,
        request: &http::Request<B>,
        peer: IpAddr,
    ) -> Option<Response> {
        let required = Requirement::api_key(routes::MUX_SCOPES);
        let admitted = self.guard.check_without_local_key(peer, request.headers(), required);
        let denied = Problem::denied(admitted.err()?);
        Some(denied.render(self.api.raft.leader()))
    }

    /// Refuses a request that can be parsed in more than one way.
    pub(crate) fn framing_error_response(&self, refusal: FramingError) -> Response {
        Problem::from_framing_error(refusal).render(self.api.raft.leader())
    }

    /// Answers one request from `peer`.
    pub(crate) async fn handle(self: Arc<Self>, mut request: Request, peer: IpAddr) -> Response {
        let begin = Instant::now();
        let id = request_id::get_or_assign(request.headers_mut());
        let observed_key = common::write_facts::report_request(request.headers());
        let (method, path) = (request.method(), request.uri().path());
        let (route, is_patch) = (routes::find(path), method == Method::PATCH);
        // The span covers everything that is logged for this request, also by raft-grpc.
        let name = id.to_str().unwrap_or_default();
        let span = debug_span!("request", %method, route = route.pattern, path, id = name);
        let visit = self.guard.cors_context(&request);
        let (key, scopes) = (request.headers().get(AUTHORIZATION).cloned(), route.scopes(method));
        let needs_room =
            route.is_public_read(method) && AnswerKind::of(route, method) == AnswerKind::Read;
        let admitted = self.admit(&mut request, route, peer).await;
        let token = admitted.as_ref().ok().cloned().flatten();
        let mut reservation = None;
        let answering = admitted.and_then(|_| {
            self.check_origin(&request, scopes)?;
            reservation = self.reserve(&request, route, peer, token.as_deref())?;
            cost::admit_write(&self.api, route, &request)?;
            self.routes.dispatch(&self.api, route, request)
        });
        let mut response = match answering {
            _ if visit.is_preflight() => Ok(preflight_response()),
            Ok(answering) => answering.instrument(span.clone()).await,
            Err(problem) => Err(problem),
        };
        if needs_room {
            response = response.and_then(|response| cost::admit_answer(&self.api, response));
        }
        let leader = self.api.raft.leader();
        let mut response = response.unwrap_or_else(|problem| problem.render(leader));
        if (self.guard.has_keys() || token.is_some()) && is_event_stream(&response) {
            response =
                events::end_stream_when(response, self.guard.until_revoked(token, key, scopes));
        }
        if let Some(reservation) = reservation {
            response.extensions_mut().insert(reservation);
        }
        let status = response.status();
        let headers = response.headers_mut();
        self.set_node_headers(headers, route, status, leader);
        if is_patch && status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            headers.insert(ACCEPT_PATCH, HeaderValue::from_static("application/json"));
        }
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        headers.insert(REQUEST_ID, id);
        visit.set_headers(headers);
        if headers.contains_key(IDEMPOTENCY_REPLAYED) {
            idempotent_replay_counter().increment(1);
        }
        common::write_facts::report_answer(observed_key, &response);
        debug!(parent: &span, status = response.status().as_u16(), "answered");
        self.meters.record(route, response.status(), begin.elapsed());
        response
    }

    fn set_node_headers(
        &self,
        headers: &mut HeaderMap,
        route: &routes::Path,
        status: StatusCode,
        leader: Option<NodeId>,
    ) {
        headers.insert(RAFT_NODE, self.node.clone());
        if let Some(leader) = leader {
            headers.insert(
                RAFT_LEADER,
                if leader == self.api.node { self.node.clone() } else { leader.get().into() },
            );
        }
        if (status == StatusCode::MISDIRECTED_REQUEST || route.pattern == routes::READYZ.pattern)
            && let Some(id) = self.api.cluster_id()
        {
            headers.insert(RAFT_CLUSTER, id.clone());
            if !self.guard.has_rate_limit() {
                headers.insert(COALESCE_BY, COALESCE_BY_VALUE.clone());
            }
        }
        if status == StatusCode::METHOD_NOT_ALLOWED {
            headers.insert(ALLOW, self.routes.allow_header(route));
        }
    }

    fn reserve(
        &self,
        request: &Request,
        route: &routes::Path,
        peer: IpAddr,
        token: Option<&PlayerToken>,
    ) -> Result<Option<QuotaShare>, Problem> {
        let is_stream = route.is_followed(request.method())
            && request.headers().get(SHARED_STREAM) != Some(&JOIN);
        let usage = if is_stream {
            QuotaKind::Stream
        } else {
            QuotaKind::Request(request.body().size_hint().upper())
        };
        self.guard.reserve(peer, token, usage).map_err(|why| Problem::over_quota(&why))
    }

    /// Checks the cluster and the credentials of a request, and adds its client for the handler.
    async fn admit(
        &self,
        request: &mut Request,
        route: &routes::Path,
        peer: IpAddr,
    ) -> Result<Option<Arc<PlayerToken>>, Problem> {
        // Before the API key, which another cluster would not know.
        cluster_check::check_cluster_header(&self.api, request, route)?;
        let (method, headers) = (request.method(), request.headers());
        if route.is_unguarded(method, &request.body().size_hint()) {
            return Ok(None);
        }
        let required = route.requires(method, request.uri().path());
        let caller = self.guard.check(peer, headers, required).await;
        let Caller { token, reads_own_boards, key_name, scope, .. } =
            caller.map_err(Problem::denied)?;
        let is_moderator =
            route.changes_display_name(method) && Box::pin(self.guard.may_moderate(headers)).await;
        if let Some(token) = &token {
            request.extensions_mut().insert(Arc::clone(token));
            if !reads_own_boards {
                request.extensions_mut().insert(boards::ReadsAllBoards);
            }
        } else if route.records_key_name(method, headers, scope) {
            let audit = Audit::new(
                key_name.or_else(|| self.guard.forwarded_key_name(headers)),
                route,
                headers,
            );
            request.extensions_mut().insert(audit);
        }
        if is_moderator {
            request.extensions_mut().insert(boards::Moderator);
        }
        Ok(token)
    }

    /// Refuses a change that no game may make, if it comes from a page of another site.
    fn check_origin(&self, request: &Request, scopes: Option<Scopes>) -> Result<(), Problem> {
        if request.method().is_safe() || !scopes.is_some_and(Scopes::is_administration) {
            return Ok(());
        }
        operations::check_origin(request.headers(), self.guard.is_open())
    }
}

fn idempotent_replay_counter() -> Counter {
    ::metrics::counter!("idempotent_replays_total")
}
