//! The balancer's side of client connections: checks access, and forwards or answers requests.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use http::header::{AUTHORIZATION, VIA};
use http::{HeaderMap, HeaderValue, Method, Request, Response};
use hyper::body::{Body, Incoming};
use leaderboard_app_http::body::Body as Content;
use leaderboard_app_http::budget::{AnswerBudget, AnswerKind};
use leaderboard_app_http::connection::exchange::TrackedBody;
use leaderboard_app_http::connection::framing::FramingError;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::headers::{
    API_KEY_NAME, API_KEY_REQUIRED, API_KEY_UNKNOWN, OWN_BOARDS, PLAYER_TOKEN_REQUIRED, RAFT_NODE,
    REQUEST_ID,
};
use leaderboard_app_http::mux::is_mux_upgrade;
use leaderboard_app_http::protection::{
    Authorities, Caller, Denial, Guard, QuotaKind, Requirement, Scopes, preflight_response,
};
use leaderboard_app_http::routes::BalancerPath;
use leaderboard_app_http::server::{Handler, Limits};
use leaderboard_app_http::{request_id, routes, server};
use raft_env::net::Listener;
use raft_env::resolver::Resolver;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{Instrument as _, debug_span};

use crate::config::{BalancerConfig, ROUND_TRIP_MAX};
use crate::counters::GaugeGuard;
use crate::forward::Forwarder;
use crate::forward::reply::ReplyBody;
use crate::loops::{self, Arrival, BALANCER_VIA, OwnVia};
use crate::nodes::Nodes;
use crate::nodes::members::MemberDiscovery;
use crate::nodes::probe::Prober;
use crate::problem::{self, Code, Problem};
use crate::request::origin::ClientOrigin;
use crate::request::{self, ClientRequest, KeyGenerator};
use crate::status::{StatusHandler, launcher};
use crate::streams::{self, Streams};

/// The number of headers that the balancer adds to a write.
const ADDED_HEADERS: usize = 9;

/// The state that all connections share.
struct Shared {
    config: BalancerConfig,
    forwarder: Arc<Forwarder>,
    streams: Arc<Streams>,
    status: StatusHandler,
    guard: Arc<Guard>,
    keys: KeyGenerator,
    via: OwnVia,
    /// Turns true when the balancer stops.
    stopping: watch::Receiver<bool>,
}

/// Serves until `shutdown` resolves, then lets requests in progress finish.
pub(crate) async fn serve(
    config: BalancerConfig,
    guard: Guard,
    authorities: Option<Authorities>,
    (listener, address): (Listener, SocketAddr),
    shutdown: impl Future<Output = ()> + Send,
) {
    // Dropping the set at the end stops its tasks.
    let mut watchers = JoinSet::new();
    if let Some(authorities) = &authorities {
        watchers.spawn(authorities.clone().watch_file());
    }
    // A request goes on to the next node while the first look-up of a name is slow.
    let resolver = Resolver::new(config.connect_timeout);
    let connector = Connector::with_resolver(resolver, ROUND_TRIP_MAX, authorities.clone())
        .with_happy_eyeballs();
    let nodes = Arc::new(Nodes::new(&config.nodes, &connector, config.slow_start));
    let via = OwnVia::new();
    let prober = Prober::new(connector.resolver().clone(), via.clone(), config.probe_timeout);
    let members = MemberDiscovery {
        nodes: Arc::clone(&nodes),
        prober: prober.clone(),
        connector,
        config: config.clone(),
        own: address,
    };
    watchers.spawn(members.run());
    let stop = watch::Sender::new(false);
    let guard = Arc::new(guard);
    let limits = Limits {
        connections_max: config.connections_max as usize,
        head_timeout: config.head_read_timeout,
        head_bytes_max: config.head_bytes_max,
        drain_timeout: config.drain_timeout,
    };
    let forwarder = Arc::new(Forwarder::new(nodes, prober, &config));
    let shared = Arc::new(Shared {
        streams: Streams::new(Arc::clone(&forwarder)),
        forwarder,
        status: StatusHandler::new(&config, Arc::clone(&guard), authorities),
        guard: Arc::clone(&guard),
        keys: KeyGenerator::default(),
        via,
        stopping: stop.subscribe(),
        config,
    });
    // Not all of `shared`: the drain lasts until nothing watches `stop`.
    let (forwarder, config) = (Arc::clone(&shared.forwarder), shared.config.clone());
    watchers.spawn(async move { forwarder.watch_nodes(&config).await });
    let client = move |client| ClientHandler::new(&shared, client);
    server::serve(listener, guard, limits, client, stop, shutdown).await;
}

/// Answers one client.
#[derive(Clone)]
struct ClientHandler(Arc<ConnectionGuard>);

/// Counts a client as connected until dropped.
struct ConnectionGuard {
    shared: Arc<Shared>,
    origin: ClientOrigin,
}

impl ClientHandler {
    fn new(shared: &Arc<Shared>, client: SocketAddr) -> Self {
        shared.status.counters().connections.fetch_add(1, Ordering::Relaxed);
        let origin = ClientOrigin::new(client, shared.guard.scheme(), shared.guard.proxies());
        Self(Arc::new(ConnectionGuard { shared: Arc::clone(shared), origin }))
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.shared.status.counters().connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Handler for ClientHandler {
    type Body = ReplyBody;

    async fn answer(
        &self,
        mut request: Request<TrackedBody<Incoming>>,
        refusal: Option<FramingError>,
    ) -> Response<ReplyBody> {
        let ConnectionGuard { shared, origin } = &*self.0;
        request.headers_mut().reserve(ADDED_HEADERS);
        // The nodes get the id too, so that a request can be followed through all logs.
        let id = request_id::get_or_assign(request.headers_mut());
        let (method, path) = (request.method(), request.uri().path());
        let span = debug_span!("request", %method, path, id = id.to_str().unwrap_or_default());
        let visit = shared.guard.cors_context(&request);
        let mut response = match visit.is_preflight() {
            true => preflight_response(),
            // Pinned first, or `instrument` would move it.
            false => {
                pin!(handle_request(shared, &mut request, origin, refusal)).instrument(span).await
            }
        };
        response.headers_mut().insert(REQUEST_ID, id);
        visit.set_headers(response.headers_mut());
        response
    }
}

/// Nodes check access too, unless they have `--no-api-keys`. Returns the scopes that allow the request,
/// and the name of its key only if the log is to record that.
async fn authorize<B: Body + Sync>(
    shared: &Shared,
    request: &Request<B>,
    route: &routes::Path,
    origin: &ClientOrigin,
    own: Option<BalancerPath<'_>>,
) -> Result<(Caller, Option<Scopes>), Denial> {
    let (method, path, headers) = (request.method(), request.uri().path(), request.headers());
    if route.is_unguarded(method, &request.body().size_hint()) {
        return Ok(Default::default());
    }
    let required = match own {
        Some(own) => Requirement::api_key(own.scopes(method)),
        None => route.requires(method, path),
    };
    let mut caller = match shared.guard.check(origin.peer.ip(), headers, required).await {
        Err(
            denial @ (Denial::NotLocalKey | Denial::LocalKeyUnavailable(_) | Denial::ForeignKey),
        ) if !shared.guard.is_open() => admit_unknown_key(shared, headers, own.is_some(), denial)?,
        checked => checked?,
    };
    caller.key_name.take_if(|_| !route.records_key_name(method, headers, caller.scope));
    Ok((caller, required.scopes))
}

/// Decides about a key that a balancer without `--api-keys` does not know. The nodes may know it:
/// they may have `--api-keys`, or run as another user.
fn admit_unknown_key(
    shared: &Shared,
    headers: &HeaderMap,
    is_own_path: bool,
    denial: Denial,
) -> Result<Caller, Denial> {
    let Some(key) = headers.get(AUTHORIZATION) else { return Err(denial) };

    if !is_own_path && shared.forwarder.nodes().may_receive(key) {
        return Ok(Caller::with_unchecked_key());
    }
    if denial != Denial::ForeignKey {
        return Err(denial);
    }

    // No node will see the key, so the request gets what it would get without one.
    shared.guard.check_site(headers)?;
    Ok(Caller::default())
}

async fn handle_request(
    shared: &Shared,
    request: &mut Request<TrackedBody<Incoming>>,
    origin: &ClientOrigin,
    refusal: Option<FramingError>,
) -> Response<ReplyBody> {
    let counters = shared.status.counters();
    let path = request.uri().path();
    if let Some(refusal) = refusal {
        return Problem::new(refusal.problem_code(), refusal.to_string())
            .with_connection_close()
            .response()
            .map(ReplyBody::from);
    }
    let (own, route) = (BalancerPath::find(path), routes::find(path));
    let (caller, scopes) = match authorize(shared, request, route, origin, own).await {
        Ok(allowed) => allowed,
        Err(denied) => return problem::denied_response(denied).map(ReplyBody::from),
    };
    // Rare futures are boxed, because each request would have to move their bytes.
    if let Some(socket) = &shared.config.launcher
        && let Some(BalancerPath::Launcher(order)) = own
    {
        let answer = launcher::forward_command(socket, order, request, shared.guard.is_open());
        return Box::pin(answer).await.map(ReplyBody::from);
    }
    if let Some(own) = own {
        let answer = shared.status.handle(own, request, &shared.forwarder);
        return Box::pin(answer).await.map(ReplyBody::from);
    }
    // If it were forwarded, two balancers could wait for each other's multiplexed connections.
    if is_mux_upgrade(request) {
        let refusal =
            Problem::new(Code::UnknownPath, "a balancer accepts no multiplexed connection");
        return refusal.response().map(ReplyBody::from);
    }
    let is_relayed = match shared.via.arrival(request.headers()) {
        Arrival::Direct => false,
        Arrival::Relayed => true,
        Arrival::Looped => return loops::refusal().map(ReplyBody::from),
    };
    counters.requests.fetch_add(1, Ordering::Relaxed);
    let _counted = GaugeGuard::new(&counters.in_flight);
    let usage = match route.is_followed(request.method()) {
        true => QuotaKind::Stream,
        false => QuotaKind::Request(request.body().size_hint().upper()),
    };
    let reservation = match shared.guard.reserve(origin.peer.ip(), caller.token.as_deref(), usage) {
        Ok(reservation) => reservation,
        Err(why) => return problem::over_quota(&why).map(ReplyBody::from),
    };
    let answer = forward(shared, request, route, origin, is_relayed, caller, scopes).await;
    let mut answer = answer.unwrap_or_else(|problem| problem.response().map(ReplyBody::from));
    if answer.status().is_server_error() && !answer.headers().contains_key(RAFT_NODE) {
        counters.failed.fetch_add(1, Ordering::Relaxed);
    }
    if is_relayed {
        answer.headers_mut().insert(VIA, BALANCER_VIA);
    }
    if let Some(reservation) = reservation {
        answer.extensions_mut().insert(reservation);
    }
    answer
}

/// Gets the answer to an allowed request from the nodes.
async fn forward(
    shared: &Shared,
    request: &mut Request<TrackedBody<Incoming>>,
    route: &routes::Path,
    origin: &ClientOrigin,
    is_relayed: bool,
    Caller { token, reads_own_boards, key_name, has_unchecked_key, .. }: Caller,
    scopes: Option<Scopes>,
) -> Result<Response<ReplyBody>, Problem> {
    let (Shared { config, keys, .. }, bodies) = (shared, shared.forwarder.bodies());
    let mut request =
        request::validate_and_buffer(request, route, origin, config, bodies, keys).await?;
    request.headers.append(VIA, if is_relayed { shared.via.value() } else { BALANCER_VIA });
    request.is_relayed = is_relayed;
    if has_unchecked_key {
        request.headers.insert(API_KEY_UNKNOWN, HeaderValue::from_static("true"));
    } else if shared.guard.has_keys() {
        // A client could otherwise get a refusal for all who share its key, and so its response.
        request.headers.remove(API_KEY_UNKNOWN);
    }
    request.headers.remove(API_KEY_NAME);
    if let Some(name) = key_name.and_then(|it| it.parse().ok()) {
        request.headers.insert(API_KEY_NAME, name);
    }
    if token.is_some() {
        let value = if reads_own_boards { OWN_BOARDS } else { "true" };
        request.headers.insert(PLAYER_TOKEN_REQUIRED, HeaderValue::from_static(value));
    }
    // Open nodes take every client for a moderator, who could replace a locked name.
    let lacks_moderate = route.changes_display_name(&request.method)
        && !Box::pin(shared.guard.may_moderate(&request.headers)).await;
    if has_unchecked_key || lacks_moderate {
        request.headers.insert(API_KEY_REQUIRED, HeaderValue::from_static("true"));
    }
    if request
        .headers
        .get(AUTHORIZATION)
        .is_some_and(|it| !shared.forwarder.nodes().may_receive(it))
    {
        request.headers.remove(AUTHORIZATION);
    }
    let answer = match route.is_followed(&request.method) {
        true => Box::pin(shared.streams.follow(&mut request, token.is_some())).await?,
        false if route.is_file() => Box::pin(forward_for_file(shared, &mut request)).await,
        false => shared.forwarder.forward(&mut request).await,
    };
    let answers = shared.forwarder.answers();
    if !streams::is_event_stream(&answer) {
        let bytes = answer.body().length();
        if !answers.counts(bytes) {
            return Ok(answer);
        }
        let kind = AnswerKind::of(route, &request.method);
        if route.is_public_read(&request.method) && !answers.admits_answer(bytes, kind) {
            return Err(Problem::new(Code::Overloaded, AnswerBudget::FULL));
        }
        return Ok(answer.map(|body| body.counted(answers, kind)));
    }
    // Event streams end at shutdown, and when their key is revoked. Clients then reconnect,
    // maybe to another balancer.
    let mut stopping = shared.stopping.clone();
    let key = request.headers.get(AUTHORIZATION).and_then(streams::copy);
    let revoked = shared.guard.until_revoked(token, key, scopes);
    let end = async move {
        tokio::select! {
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = revoked => {}
        }
    };
    Ok(answer.map(|body| answers.hold_events(Content::new(body.take_until(end))).into()))
}

/// Gets a file of the pages from a node, or else from the balancer's own copy.
async fn forward_for_file(shared: &Shared, request: &mut ClientRequest) -> Response<ReplyBody> {
    let fallback = shared.config.file_fallback.filter(|_| request.method == Method::GET);
    let copy = |request: &ClientRequest| {
        Some(fallback?(request.target.path(), &request.headers)?.map(ReplyBody::from))
    };
    // A page has many files, and each would wait for its deadline at nodes that hang.
    if shared.forwarder.nodes().all().iter().all(|node| node.is_down())
        && let Some(copy) = copy(request)
    {
        return copy;
    }
    let answer = shared.forwarder.forward(request).await;
    if answer.status().is_server_error() { copy(request).unwrap_or(answer) } else { answer }
}
