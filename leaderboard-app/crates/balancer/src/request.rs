//! Requests of clients as the balancer forwards them: checked, buffered, with rewritten headers.

mod classify;
pub(crate) mod origin;
pub(crate) mod session;

use std::fmt::Display;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::{
    ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, EXPECT, HOST, HeaderMap, HeaderName,
    HeaderValue,
};
use http::uri::PathAndQuery;
use http::{Method, Request, Version};
use hyper::body::Body;
use leaderboard_app_http::budget::{BodyBudget, BodyLease};
use leaderboard_app_http::connection::framing::{HEADERS_MAX, NODE_HEAD_BYTES_MAX};
use leaderboard_app_http::consistency::Level;
use leaderboard_app_http::headers::{
    CONSISTENCY, IDEMPOTENCY_KEY, IDEMPOTENCY_SINCE, JOIN, PAGE_VARY, PLAYER_TOKEN_REQUIRED,
    RAFT_CLUSTER, RAFT_MIN_INDEX, REQUEST_TIMEOUT, SHARED_STREAM, UNCONFIRMED_SUFFIX,
    UNKNOWN_CLUSTER,
};
use leaderboard_app_http::keyed_hash::KeyedHash;
use leaderboard_app_http::protection::{is_player_token, is_proxy_login};
use leaderboard_app_http::routes::Kind;
use leaderboard_app_http::weight::Cost;
use leaderboard_app_http::{hex, routes};
use leaderboard_app_ops::duration::parse_request_timeout;
use tokio::time::{Instant, timeout_at};

use self::origin::ClientOrigin;
use self::session::{Session, parse_index};
use crate::config::BalancerConfig;
use crate::nodes::cluster::{NO_CLUSTER, ServedCluster};
use crate::problem::{Code, Problem};

const ALLOWED_METHODS: &str = "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS";

/// Room for the headers that are set later: `Host`, `Content-Length`, `Request-Timeout`,
/// `Raft-Cluster`, `Idempotency-Since`, `Player-Token-Required` and `Via`. The bytes include the
/// method and the version.
const LATER_HEADERS: usize = 7;
const LATER_HEAD_BYTES: usize = 543;

/// The kinds of requests that retries tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Read,
    /// With an idempotency key. `sets_since`: the balancer chooses its `Idempotency-Since`.
    Write {
        sets_since: bool,
    },
    /// An operator's change, which no key protects.
    Operation,
}

/// A client's request, ready to be sent to any node any number of times.
#[derive(Debug)]
pub(crate) struct ClientRequest {
    pub(crate) method: Method,
    kind: Kind,
    is_page: bool,
    pub(crate) cost: Cost,
    pub(crate) target: PathAndQuery,
    /// End-to-end headers and the balancer's own, without the time limit of an attempt.
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    pub(crate) arrived: Instant,
    pub(crate) deadline: Instant,
    /// The idempotency key that the balancer added to a write without one.
    pub(crate) given_key: Option<HeaderValue>,
    /// The state that the sending browser has seen.
    pub(crate) session: Option<Box<Session>>,
    /// Whether the balancer sends nodes its time limit. If the client's own limit is malformed, it
    /// forwards that instead, and the nodes refuse it in the API's format.
    pub(crate) announces_timeout: bool,
    /// The client has named a cluster. It may be a balancer that takes this one for its node.
    pub(crate) names_cluster: bool,
    /// The client is a balancer: see [`loops`](crate::loops).
    pub(crate) is_relayed: bool,
    /// Its first choice was crowded, so another node stands in for that.
    pub(crate) has_relief: bool,
    /// The request is a write with a key, and the client has set no `Idempotency-Since`.
    needs_since: bool,
    is_unconfirmed: bool,
    nodes_key: Option<HeaderValue>,
    _lease: Option<BodyLease>,
}

impl ClientRequest {
    /// The balancer's own request for a stream, which must begin within `limit`.
    pub(crate) fn for_stream(target: PathAndQuery, headers: HeaderMap, limit: Duration) -> Self {
        Self {
            method: Method::GET,
            kind: Kind::Stream,
            is_page: false,
            cost: Cost::LIGHT,
            target,
            names_cluster: headers.contains_key(RAFT_CLUSTER),
            is_relayed: false,
            has_relief: false,
            headers,
            body: Bytes::new(),
            arrived: Instant::now(),
            deadline: Instant::now() + limit,
            given_key: None,
            session: None,
            announces_timeout: true,
            needs_since: false,
            is_unconfirmed: false,
            nodes_key: None,
            _lease: None,
        }
    }

    /// Whether the request may change something, so that sending it twice needs an idempotency key.
    pub(crate) fn is_write(&self) -> bool {
        self.kind.is_write()
    }

    /// Whether the request is a write, or asks whether writes can be served.
    fn needs_confirmed_cluster(&self) -> bool {
        self.is_write() || self.target == leaderboard_app_http::routes::READYZ.pattern
    }

    /// Whether the leader answers the request with less work than other nodes.
    pub(crate) fn prefers_leader(&self) -> bool {
        self.is_write() || self.level() == Level::Leader
    }

    /// The coalescing key of a read of a page, or of the probe that precedes a score. `None` if a node
    /// must see this very request: it counts those of each player for a rate limit, and shares no
    /// page unless it `allows_pages`. It counts no probe.
    pub(crate) fn coalescing_key(&self, allows_pages: impl Fn() -> bool) -> Option<Bytes> {
        let is_probe = self.method == Method::GET && self.is_stale_probe();
        let is_shared_page = self.is_page
            && !self.headers.contains_key(PLAYER_TOKEN_REQUIRED)
            && !self.headers.get_all(AUTHORIZATION).iter().any(is_player_token)
            && allows_pages();
        if !(is_probe || is_shared_page) || !self.body.is_empty() || !self.announces_timeout {
            return None;
        }
        // Each browser has seen another index, and a linearizable read reflects them all.
        let query = self.target.query().unwrap_or_default();
        let ignores_index = !self.headers.contains_key(CONSISTENCY)
            && !query.contains("consistency")
            && !query.contains('%')
            && self.headers.get_all(RAFT_MIN_INDEX).iter().count() == 1;
        let is_implied = |value: &HeaderValue| {
            ignores_index && value.as_bytes().strip_suffix(b";seen").and_then(parse_index).is_some()
        };
        let mut key = Vec::with_capacity(128);
        key.extend_from_slice(self.target.as_str().as_bytes());
        // A probe ignores credentials, and each player has others.
        for name in PAGE_VARY.iter().filter(|name| !is_probe || *name != AUTHORIZATION) {
            key.push(b'\n'); // No target and no value has these separators.
            for value in self.headers.get_all(name) {
                if name != RAFT_MIN_INDEX || !is_implied(value) {
                    key.push(b'\r');
                    key.extend_from_slice(value.as_bytes());
                }
            }
        }
        Some(key.into())
    }

    /// Has only the nodes of this cluster accept the request, unless the client has named one.
    pub(crate) fn pin_to_cluster(&mut self, choice: Option<ServedCluster>) {
        let cluster = match choice {
            _ if self.names_cluster => return,
            None => UNKNOWN_CLUSTER,
            Some(ServedCluster { id, is_confirmed: true }) => id,
            Some(_) if self.needs_confirmed_cluster() => NO_CLUSTER,
            Some(ServedCluster { id, .. }) => {
                HeaderValue::from_bytes(&[id.as_bytes(), UNCONFIRMED_SUFFIX].concat())
                    .unwrap_or(NO_CLUSTER)
            }
        };
        self.is_unconfirmed = cluster.as_bytes().ends_with(UNCONFIRMED_SUFFIX);
        self.headers.insert(RAFT_CLUSTER, cluster);
    }

    /// Whether it was last aimed at a cluster that may be a stranger.
    pub(crate) fn targets_unconfirmed_cluster(&self) -> bool {
        self.is_unconfirmed
    }

    /// The API key that may open a multiplexed connection: the client's, or else the balancer's.
    /// Players cannot open one, because a few such connections could use up a node's budget for all.
    pub(crate) fn mux_key(&self) -> Option<&HeaderValue> {
        let own = self.headers.get(AUTHORIZATION).filter(|key| !is_player_token(key));
        own.filter(|it| !is_proxy_login(it)).or(self.nodes_key.as_ref())
    }

    /// The time until the deadline.
    pub(crate) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Whether the answer may go on for as long as the client listens.
    pub(crate) fn wants_stream(&self) -> bool {
        let is_events =
            |accepted: &HeaderValue| accepted.as_bytes().starts_with(b"text/event-stream");
        match self.kind {
            Kind::Stream => self.headers.get(SHARED_STREAM) != Some(&JOIN),
            _ => self.headers.get(ACCEPT).is_some_and(is_events),
        }
    }

    /// Whether the request imports a file, which takes longer than other writes.
    pub(crate) fn is_upload(&self) -> bool {
        self.kind == Kind::Upload
    }

    pub(crate) fn retry_kind(&self) -> RequestKind {
        match self.kind {
            Kind::AdminRequest => RequestKind::Operation,
            _ if self.is_write() => RequestKind::Write { sets_since: self.needs_since },
            _ => RequestKind::Read,
        }
    }

    /// Whether sending it twice is harmless.
    pub(crate) fn is_idempotent(&self) -> bool {
        self.kind != Kind::AdminRequest // All other writes have an idempotency key.
    }
}

/// Checks a request and reads its body.
///
/// # Errors
/// The refusal, when the request may not be forwarded; no node has seen it.
pub(crate) async fn validate_and_buffer<B>(
    request: &mut Request<B>,
    route: &routes::Path,
    origin: &ClientOrigin,
    config: &BalancerConfig,
    bodies: &Arc<BodyBudget>,
    keys: &KeyGenerator,
) -> Result<ClientRequest, Problem>
where
    B: Body<Data = Bytes, Error: Display> + Unpin,
{
    let (target, host) = check_head(request)?;
    let asked = parse_timeout_header(request.headers());
    let limit = match asked {
        TimeoutHeader::Valid(limit) => limit.min(config.request_timeout),
        TimeoutHeader::Missing | TimeoutHeader::Invalid => config.request_timeout,
    };
    let arrived = Instant::now();
    let deadline = arrived + limit;

    let (mut lease, mut body) = (None, Bytes::new());
    if !request.body().is_end_stream() {
        let lease = lease.insert(BodyLease::new(Arc::clone(bodies)));
        let late = |_| {
            Problem::new(Code::SlowRequest, format!("the body did not arrive within {limit:?}"))
        };
        body = timeout_at(deadline, read_body(request.body_mut(), config.body_bytes_max, lease))
            .await
            .map_err(late)??;
    }
    let (method, mut headers) = (request.method().clone(), std::mem::take(request.headers_mut()));
    remove_hop_by_hop(&mut headers);
    for name in [CONTENT_LENGTH, EXPECT, HOST] {
        headers.remove(name);
    }
    let (kind, is_page) = (route.kind(&method), route.is_page(&method));
    let needs_key = matches!(kind, Kind::Write | Kind::Upload);
    // Before the balancer's own headers are added, there are few to compare.
    let has = |name: HeaderName| headers.keys().any(|it| it == name);
    let (needs_since, names_cluster) = (needs_key && !has(IDEMPOTENCY_SINCE), has(RAFT_CLUSTER));
    let given_key = (needs_key && !has(IDEMPOTENCY_KEY)).then(|| keys.next());
    let session = Session::from_request(&headers, origin.peer).map(|it| match request.version() {
        Version::HTTP_2 => Box::new(it.multiplexed(&origin.highest_index)),
        _ => Box::new(it),
    });
    origin.set_forwarded_headers(&mut headers, host);
    if let Some(key) = &given_key {
        headers.insert(IDEMPOTENCY_KEY, key.clone());
    }
    if let Some(session) = &session
        && matches!(kind, Kind::Read | Kind::Stream)
    {
        session.set_min_index(&mut headers);
    }
    check_head_fits_node(&target, &headers)?;
    Ok(ClientRequest {
        method,
        kind,
        is_page,
        cost: Cost::of_request((route, kind), (target.path(), target.query()), body.len()),
        target,
        needs_since,
        names_cluster,
        is_relayed: false,
        has_relief: false,
        is_unconfirmed: names_cluster
            && headers[RAFT_CLUSTER].as_bytes().ends_with(UNCONFIRMED_SUFFIX),
        headers,
        body,
        arrived,
        deadline,
        given_key,
        session,
        announces_timeout: asked != TimeoutHeader::Invalid,
        nodes_key: config.nodes_key.clone(),
        _lease: lease,
    })
}

/// Rejects a head that has outgrown the limits of a node, so that the answer does not depend on
/// whether a multiplexed connection, which has higher ones, carries it.
fn check_head_fits_node(target: &PathAndQuery, headers: &HeaderMap) -> Result<(), Problem> {
    let lines = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 4);
    let bytes = target.as_str().len() + lines.sum::<usize>();
    if headers.len() + LATER_HEADERS > HEADERS_MAX || bytes + LATER_HEAD_BYTES > NODE_HEAD_BYTES_MAX
    {
        let detail = "with the headers that the balancer adds, the request would have more than \
            100 headers or 16 KiB of them; send fewer or shorter ones";
        return Err(Problem::new(Code::HeadTooLarge, detail));
    }
    Ok(())
}

/// Rejects requests that the parser accepts but a gateway must not forward, because they have no
/// path or not exactly one host.
fn check_head<B>(request: &Request<B>) -> Result<(PathAndQuery, Option<HeaderValue>), Problem> {
    if request.method() == Method::CONNECT || request.method() == Method::TRACE {
        let detail = format!("{} is not forwarded", request.method());
        return Err(Problem::method_not_allowed(ALLOWED_METHODS, detail).with_connection_close());
    }
    let malformed = |detail| Problem::new(Code::MalformedRequest, detail).with_connection_close();
    let mut hosts = request.headers().get_all(HOST).iter();
    let host = hosts.next();
    if hosts.next().is_some() || (host.is_none() && request.version() == Version::HTTP_11) {
        return Err(malformed("a request has exactly one Host header"));
    }
    // In a target like `http://host/path` the host overrides the header (RFC 9112 §3.2.2).
    let target_host = request.uri().authority().map(|host| HeaderValue::from_str(host.as_str()));
    let host = match target_host {
        Some(host) => Some(host.map_err(|_| malformed("the target's host is malformed"))?),
        None => host.cloned(),
    };
    match request.uri().path_and_query() {
        Some(target) if target.as_str().starts_with('/') => Ok((target.clone(), host)),
        _ => Err(malformed("the target of a request is a path, as in /top_n_scores?n=10")),
    }
}

/// The value of the header `Request-Timeout`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimeoutHeader {
    Missing,
    Valid(Duration),
    Invalid,
}

fn parse_timeout_header(headers: &HeaderMap) -> TimeoutHeader {
    let mut values = headers.get_all(REQUEST_TIMEOUT).iter();
    match (values.next(), values.next()) {
        (None, _) => TimeoutHeader::Missing,
        (Some(value), None) => {
            let limit = value.to_str().ok().and_then(parse_request_timeout);
            limit.map_or(TimeoutHeader::Invalid, TimeoutHeader::Valid)
        }
        (Some(_), Some(_)) => TimeoutHeader::Invalid,
    }
}

async fn read_body<B>(mut body: B, max: usize, lease: &mut BodyLease) -> Result<Bytes, Problem>
where
    B: Body<Data = Bytes, Error: Display> + Unpin,
{
    let too_large =
        || Problem::new(Code::BodyTooLarge, format!("a request body has at most {max} bytes"));
    if body.size_hint().lower() > max as u64 {
        return Err(too_large());
    }
    let mut all = BytesMut::new();
    loop {
        let next = poll_fn(|cx| {
            lease.poll_reservation(cx);
            Pin::new(&mut body).poll_frame(cx)
        });
        let Some(frame) = next.await else { return Ok(all.freeze()) };
        let frame = frame.map_err(|error| {
            let detail = format!("the body is malformed or incomplete: {error}");
            Problem::new(Code::IncompleteBody, detail)
        })?;
        // Trailers are not forwarded.
        let Ok(data) = frame.into_data() else {
            continue;
        };
        if all.len() + data.len() > max {
            return Err(too_large());
        }
        lease
            .try_grow(data.len(), body.size_hint().lower())
            .map_err(|why| Problem::new(Code::Overloaded, why.to_string()))?;
        all.extend_from_slice(&data);
    }
}

/// Whether a header concerns one connection only (RFC 9110 §7.6.1), even if `Connection` does not
/// name it.
fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(
        name.as_str(),
        "connection"
            | "keep-alive"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "proxy-connection"
            | "te"
            | "trailer"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// Removes headers that concern only the connection of this message.
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    if !headers.keys().any(is_hop_by_hop) {
        return; // As for most messages. Comparing names is cheaper than hashing them.
    }
    let names: Vec<HeaderName> = headers
        .get_all(CONNECTION)
        .iter()
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','))
        .filter_map(|name| HeaderName::from_bytes(name.trim_ascii()).ok())
        .chain(headers.keys().filter(|name| is_hop_by_hop(name)).cloned())
        .collect();
    for name in names {
        headers.remove(name);
    }
}

/// Generates idempotency keys for writes that have none. Two writes must never share a key by
/// chance: nodes would take the second for a repetition of the first, and not count it. Nobody may
/// be able to guess the next key and use it first.
///
/// So a key is the hash of a counter, by SipHash with a secret that is new at every start. Random
/// bits from the system for each key would cost more than the rest of the work.
#[derive(Debug, Default)]
pub(crate) struct KeyGenerator {
    secrets: [KeyedHash; 2],
    given: AtomicU64,
}

impl KeyGenerator {
    fn next(&self) -> HeaderValue {
        let number = self.given.fetch_add(1, Ordering::Relaxed);
        let [high, low] = self.secrets.each_ref().map(|secret| secret.hash_one(number));
        let mut key = *b"lb-00000000000000000000000000000000";
        key[3..].copy_from_slice(&hex::encode_u128(u128::from(high) << 64 | u128::from(low)));
        HeaderValue::from_bytes(&key).expect("hexadecimal digits")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hop_by_hop_removal_includes_connection_options() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("connection", "close, X-Private"),
            ("connection", "é, x-other"),
            ("x-private", "1"),
            ("x-other", "1"),
            ("keep-alive", "timeout=5"),
            ("te", "trailers"),
            ("upgrade", "websocket"),
            ("x-kept", "1"),
        ] {
            headers.append(name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        remove_hop_by_hop(&mut headers);
        assert_eq!(headers.keys().map(HeaderName::as_str).collect::<Vec<_>>(), ["x-kept"]);
    }

    #[test]
    fn timeout_header_needs_single_valid_value() {
        let asked = |values: &[&str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(REQUEST_TIMEOUT, value.parse().unwrap());
            }
            parse_timeout_header(&headers)
        };
        assert_eq!(asked(&[]), TimeoutHeader::Missing);
        assert_eq!(asked(&["800ms"]), TimeoutHeader::Valid(Duration::from_millis(800)));
        for nonsense in [&["soon"][..], &["0ms"], &["1s", "2s"], &[""]] {
            assert_eq!(asked(nonsense), TimeoutHeader::Invalid);
        }
    }

    #[test]
    fn generated_keys_are_unique_and_well_formed() {
        let keys = KeyGenerator::default();
        let keys: std::collections::HashSet<_> =
            (0..1000).map(|_| keys.next().to_str().unwrap().to_owned()).collect();
        assert_eq!(keys.len(), 1000);
        assert!(keys.iter().all(|key| key.len() == 35 && key.starts_with("lb-")));
    }
}
