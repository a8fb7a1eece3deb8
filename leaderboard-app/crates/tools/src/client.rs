//! The HTTP client of the commands: requests to one address.
//!
//! `failover` tries one address after another, from the current one of its `rotation`; `cluster` keeps them
//! to one cluster; `hung` spares them a second wait; `download` saves long responses; `view` has the
//! types of responses, `request_error` the errors, `keyed_write` what the attempts of a write share,
//! and `args` the options that all commands share.

use std::error::Error;
use std::str::FromStr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH};
use http::request::Builder;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hung::HungAddresses;
use keyed_write::{KeyedWrite, LatestIndex};
use leaderboard_app_http::address::{NodeAddress, NodeAddressError};
use leaderboard_app_http::body::Body;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::first_probe::{PROBE_TARGET, TlsRequired};
use leaderboard_app_http::headers::{
    IDEMPOTENCY_SINCE, PREFER, RAFT_CLUSTER, REQUEST_ID, RESPOND_ASYNC,
};
use leaderboard_app_http::node_answer;
use leaderboard_app_http::pool::PooledClient;
use leaderboard_app_http::protection::{
    Authorities, LocalKeyFile, Scopes, bearer_header, missing_scope,
};
use leaderboard_app_http::routes::{self, Route};
use raft_env::net::root_cause;
use request_error::RequestError;
use rotation::EndpointRotation;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};
use view::{ClusterView, Refusal};

use crate::exit::{FAILED, Failure};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How much longer than the server this client waits, so that a timeout response arrives.
const MARGIN: Duration = Duration::from_secs(1);

/// How often an attempt gets another `Idempotency-Since`. Once is enough, unless the cluster drops
/// keys within a round trip.
const RENEWALS_MAX: u32 = 3;

/// Maximum bytes of an answer.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// An HTTP client, with the addresses that it tries in turn.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    http: PooledClient,
    connector: Connector,
    pub(crate) endpoints: Vec<NodeAddress>,
    /// Clones with the same endpoints share it.
    rotation: Arc<EndpointRotation>,
    /// The endpoints before a command has narrowed them, or added the leader.
    given_endpoints: Arc<[NodeAddress]>,
    pub(crate) timeout: Duration,
    /// The user has given no addresses, so these are the defaults.
    pub(crate) guessing: bool,
    key: Option<ApiKey>,
    /// Where the key for administration on this machine is, unless `key` is given.
    local_key: Option<LocalKeyFile>,
    /// `If-Match`, `If-None-Match` or `Prefer`.
    extra_header: Option<(HeaderName, String)>,
    /// The route of the change that the command is about to make, after it has looked at the cluster.
    purpose: Option<&'static Route>,
    /// The id of the cluster, once it is known. Requests name it, so that no other cluster accepts
    /// them. Clones share it.
    cluster_id: Arc<OnceLock<HeaderValue>>,
    /// Set once the other endpoints have not contradicted that id. Clones share it.
    cross_check: Arc<OnceCell<()>>,
    /// Clones share it.
    latest_index: Arc<LatestIndex>,
    /// Clones share it.
    hung: Arc<HungAddresses>,
}

/// An API key as a header value. It is never printed.
#[derive(Clone, Debug)]
pub(crate) struct ApiKey(HeaderValue);

impl ApiKey {
    /// The key itself, for a child process.
    pub(crate) fn reveal(&self) -> &str {
        let key = self.0.to_str().ok().and_then(|header| header.strip_prefix("Bearer "));
        key.expect("`bearer_header` has made the header")
    }
}

impl FromStr for ApiKey {
    type Err = &'static str;

    fn from_str(key: &str) -> Result<Self, &'static str> {
        bearer_header(key).map(Self)
    }
}

impl Client {
    pub(crate) fn new(
        endpoints: Vec<NodeAddress>,
        timeout: Duration,
        guessing: bool,
        key: Option<ApiKey>,
        authorities: Option<Authorities>,
    ) -> Self {
        let connector = Connector::new(CONNECT_TIMEOUT, authorities);
        // Any server may have the address, and only a node or a balancer may get the key.
        let connector = if key.is_some() { connector.with_first_probe() } else { connector };
        // A new connection for each request, because an idle one might be closed in the meantime.
        let http = build_pool(&connector, 0);
        Self {
            http,
            connector,
            given_endpoints: endpoints.as_slice().into(),
            endpoints,
            rotation: Arc::default(),
            timeout,
            guessing,
            key,
            local_key: None,
            extra_header: None,
            purpose: None,
            cluster_id: Arc::default(),
            cross_check: Arc::default(),
            latest_index: Arc::default(),
            hung: Arc::default(),
        }
    }

    /// The launcher's client: each request names its address and its time limit, and connections
    /// are kept.
    pub(crate) fn for_launcher(key: Option<ApiKey>) -> Self {
        Self::new(Vec::new(), Duration::ZERO, false, key, None)
            .with_pool_size(usize::MAX)
            .with_local_key(LocalKeyFile::of_user())
    }

    /// The same client, but it administers servers on this machine with the key in this file.
    pub(crate) fn with_local_key(self, file: LocalKeyFile) -> Self {
        Self { local_key: self.key.is_none().then_some(file), ..self }
    }

    /// The local admin key, if this request needs it and stays on this machine.
    fn local_key_for(&self, endpoint: &str, request: &Request<Full<Bytes>>) -> Option<ApiKey> {
        let file = self.local_key.as_ref()?;
        let (path, method) = (routes::find(request.uri().path()), request.method());
        // Everybody may set a display name, but only staff may lock one, or change a locked one.
        let is_for_staff = path.scopes(method).is_some_and(Scopes::is_administration)
            || path.changes_display_name(method);
        let is_needed =
            is_for_staff && endpoint.parse().is_ok_and(|it: NodeAddress| it.is_loopback());
        // If the file is unusable, a server of the same user says why.
        is_needed.then(|| file.read().ok())??.parse().ok()
    }

    /// The same client, but it keeps up to `count` connections to each address.
    pub(crate) fn with_pool_size(&self, count: usize) -> Self {
        Self { http: build_pool(&self.connector, count), ..self.clone() }
    }

    /// The same client, for a look at the cluster before a change. If its key may not even look, it
    /// asks for the scope of this route.
    pub(crate) fn with_purpose(&self, route: &'static Route) -> Self {
        Self { purpose: Some(route), ..self.clone() }
    }

    /// The same client, but its `PUT` only creates.
    pub(crate) fn create_only(&self) -> Self {
        Self { extra_header: Some((IF_NONE_MATCH, "*".to_owned())), ..self.clone() }
    }

    /// The same client, but it changes only a board with this entity tag.
    pub(crate) fn if_match(&self, tag: String) -> Self {
        Self { extra_header: Some((IF_MATCH, tag)), ..self.clone() }
    }

    /// The same client, but a node may answer before its job has ended.
    pub(crate) fn respond_async(&self) -> Self {
        Self { extra_header: Some((PREFER, RESPOND_ASYNC.to_owned())), ..self.clone() }
    }

    /// Sends one request to one address. With an idempotency key, it can be sent again, and takes
    /// effect once.
    pub(crate) async fn request_json(
        &self,
        endpoint: &str,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        write: Option<&KeyedWrite<'_>>,
        limit: Duration,
    ) -> Result<Value, RequestError> {
        let body = body.map(|body| body.to_string().into());
        let said = self.request_raw(endpoint, method, path, body, write, limit).await?;
        parse_response(&said)
    }

    /// The same, with JSON as text in both directions, because parsing a long one takes time.
    pub(crate) async fn request_raw(
        &self,
        endpoint: &str,
        method: &Method,
        path: &str,
        body: Option<Bytes>,
        write: Option<&KeyedWrite<'_>>,
        limit: Duration,
    ) -> Result<Bytes, RequestError> {
        let (begin, mut left, mut renewals) = (Instant::now(), limit, 0);
        if write.is_some() && self.endpoints.len() > 1 && self.cluster_id.get().is_none() {
            self.learn_cluster(endpoint, limit / 2).await?;
            left = limit.saturating_sub(begin.elapsed());
        }
        if method != Method::GET {
            // The attempt keeps its whole limit, so that other endpoints which hang cannot fail it.
            self.cross_check_cluster(limit).await.map_err(RequestError::Failed)?;
        }
        loop {
            let said = self.request_once(endpoint, method, path, body.clone(), write, left).await;
            let Some(write) = write.filter(|it| !it.is_in_doubt()) else { return said };
            left = limit.saturating_sub(begin.elapsed());
            match &said {
                Err(RequestError::Refused(refusal))
                    if refusal.offers_renewal && renewals < RENEWALS_MAX && !left.is_zero() =>
                {
                    renewals += 1;
                }
                Err(request_error) if !request_error.is_outcome_unknown() => return said,
                // Also after a success: the caller sends the write again if it cannot parse that.
                _ => {
                    write.mark_in_doubt();
                    return said;
                }
            }
        }
    }

    async fn request_once(
        &self,
        endpoint: &str,
        method: &Method,
        path: &str,
        body: Option<Bytes>,
        write: Option<&KeyedWrite<'_>>,
        limit: Duration,
    ) -> Result<Bytes, RequestError> {
        let mut request =
            Request::builder().method(method).header("request-timeout", timeout_header(limit));
        if let Some(write) = write {
            request = write.add_headers(request, &self.latest_index);
        }
        if let Some((name, value)) = &self.extra_header {
            request = request.header(name, value);
        }
        if body.is_some() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        let body = body.unwrap_or_default();
        self.unless_hung(endpoint, limit, async {
            read_response(self.send(endpoint, path, request, body).await?).await
        })
        .await
    }

    /// Sends a `GET` with this header, and returns the headers of the answer too. It waits also for
    /// an address that has hung, because its caller retries with a longer limit.
    pub(crate) async fn get_with_headers(
        &self,
        endpoint: &str,
        path: &str,
        header: Option<(HeaderName, &str)>,
        limit: Duration,
    ) -> Result<(HeaderMap, Bytes), RequestError> {
        let mut request = Request::builder().header("request-timeout", timeout_header(limit));
        if let Some((name, value)) = header {
            request = request.header(name, value);
        }
        with_timeout(limit, async {
            let answer = self.send(endpoint, path, request, Bytes::new()).await?;
            Ok((answer.headers().clone(), read_response(answer).await?))
        })
        .await
    }

    /// Sends a request whose answer may be long or endless.
    pub(crate) async fn open_stream(
        &self,
        endpoint: &str,
        path: &str,
        last_event_id: Option<&str>,
        limit: Duration,
    ) -> Result<Response<Body>, RequestError> {
        let mut request = Request::builder().header("request-timeout", timeout_header(limit));
        if let Some(id) = last_event_id {
            request = request.header("last-event-id", id);
        }
        let opening = async {
            let answer = self.send(endpoint, path, request, Bytes::new()).await?;
            if answer.status() == StatusCode::OK {
                return Ok(answer);
            }
            let said: Value = parse_response(&read_response(answer).await?)?;
            Err(RequestError::Broken(format!("it sent something else: {said}")))
        };
        self.unless_hung(endpoint, limit, opening).await
    }

    pub(crate) async fn send(
        &self,
        endpoint: &str,
        path: &str,
        request: Builder,
        body: Bytes,
    ) -> Result<Response<Body>, RequestError> {
        if let Some(probe) = normalization_probe(path) {
            let answer = self.send_unchecked(endpoint, probe, Request::builder(), Bytes::new());
            let answer = answer.await.map_err(|it| RequestError::NotSent(it.reason()))?;
            let status = answer.status();
            if status == StatusCode::TOO_MANY_REQUESTS {
                return Ok(answer); // The request itself would get the same refusal.
            }
            if status.is_success() {
                let message = format!(
                    "{endpoint}: a proxy may turn the `/` or `.` in this name into another route, so \
                     nothing was sent. Let it pass on paths unchanged, or name a node in --endpoints"
                );
                return Err(RequestError::Failed(Failure { exit_code: FAILED, message }));
            }
            // Only a refusal of the path shows that it has arrived as it was sent.
            if !status.is_client_error() {
                return Err(RequestError::NotSent(format!("the answer is {status}")));
            }
        }
        self.send_unchecked(endpoint, path, request, body).await
    }

    async fn send_unchecked(
        &self,
        endpoint: &str,
        path: &str,
        mut request: Builder,
        body: Bytes,
    ) -> Result<Response<Body>, RequestError> {
        if let Some(ApiKey(key)) = &self.key {
            request = request.header(AUTHORIZATION, key);
        }
        if let Some(id) = self.cluster_id.get() {
            request = request.header(RAFT_CLUSTER, id);
        }
        let request = request.uri(uri(endpoint, path)?).body(Full::new(body));
        let mut request = request.map_err(|error| RequestError::NotSent(error.to_string()))?;
        let method = request.method().clone();
        let http = match self.local_key_for(endpoint, &request) {
            Some(ApiKey(key)) => {
                request.headers_mut().insert(AUTHORIZATION, key);
                &build_pool(&self.connector.clone().with_first_probe(), 0)
            }
            None => &self.http,
        };
        let answer = http.request(request).await.map_err(|error| {
            let causes = || std::iter::successors(error.source(), |&it| it.source());
            // Both have got only the first probe.
            if let Some(stranger) = causes().find_map(|it| it.downcast_ref()) {
                return RequestError::from_stranger(*stranger, &Method::GET);
            }
            if causes().any(<dyn Error>::is::<TlsRequired>) {
                return RequestError::Refused(Refusal::tls_required());
            }
            let why = root_cause(&error);
            if error.is_connect() { RequestError::NotSent(why) } else { RequestError::Broken(why) }
        })?;
        let mut answer = answer.map(Body::new);
        // A balancer's report on itself names no node. Commands ask for it only where one has answered.
        let is_report = path.starts_with("/lb/") && answer.headers().contains_key(REQUEST_ID);
        if !is_report {
            let checked = node_answer::check(&mut answer, &method).await;
            checked.map_err(|stranger| RequestError::from_stranger(stranger, &method))?;
        }
        self.latest_index.record(answer.headers());
        Ok(answer)
    }

    /// Why the server at this address serves no reads, of whichever cluster it is. It gets no key.
    pub(crate) async fn probe_refusal(&self, endpoint: &str) -> Option<Refusal> {
        let client = Self { key: None, ..self.for_any_cluster() };
        let asking = async {
            read_response(
                client.send(endpoint, PROBE_TARGET, Request::builder(), Bytes::new()).await?,
            )
            .await
        };
        match self.unless_hung(endpoint, self.timeout, asking).await {
            Err(RequestError::Refused(refusal)) => Some(refusal),
            _ => None,
        }
    }

    /// The view from this address, of whichever cluster it belongs to.
    pub(crate) async fn fetch_view(
        &self,
        endpoint: &str,
        limit: Duration,
    ) -> Result<(ClusterView, Value), String> {
        self.request_view(endpoint, limit).await.map_err(RequestError::reason)
    }

    pub(crate) async fn request_view(
        &self,
        endpoint: &str,
        limit: Duration,
    ) -> Result<(ClusterView, Value), RequestError> {
        let request = Request::builder().header("request-timeout", timeout_header(limit));
        let client = self.for_any_cluster();
        self.unless_hung(endpoint, limit, async {
            let answer = client.send(endpoint, "/v1/cluster", request, Bytes::new()).await?;
            let is_unconfirmed =
                answer.headers().get(RAFT_CLUSTER).is_some_and(|it| it == "unconfirmed");
            let said: Value = parse_response(&read_response(answer).await?)?;
            let view = serde_json::from_value(said.clone())
                .map_err(|_| RequestError::Broken("it is not a leaderboard node".to_owned()))?;
            Ok((ClusterView { is_unconfirmed, ..view }, said))
        })
        .await
    }
}

/// If the name of a board or season would not survive a proxy that normalises paths: a harmless
/// path that exists only behind such a proxy.
fn normalization_probe(target: &str) -> Option<&'static str> {
    let path = target.split_once('?').map_or(target, |(path, _)| path);
    if path.contains("%2F") {
        return Some("/v1%2Fcluster");
    }
    path.split('/').any(|segment| matches!(segment, "." | "..")).then_some("/v1/./cluster")
}

/// The value of the header `Request-Timeout`.
fn timeout_header(limit: Duration) -> String {
    format!("{}ms", limit.as_millis().max(1))
}

async fn with_timeout<T>(
    limit: Duration,
    asking: impl Future<Output = Result<T, RequestError>>,
) -> Result<T, RequestError> {
    let no_answer = |_| RequestError::Broken(format!("no answer within {limit:?}"));
    timeout(limit + MARGIN, asking).await.map_err(no_answer)?
}

/// Reads an answer to its end: JSON, or a refusal.
async fn read_response(answer: Response<Body>) -> Result<Bytes, RequestError> {
    let (head, body) = answer.into_parts();
    let body = Body::new(Limited::new(body, ANSWER_BYTES_MAX)).collect().await;
    let body = body.map_err(|error| RequestError::Broken(error.to_string()))?.to_bytes();
    if head.status.is_success() {
        return Ok(body);
    }
    let refusal = Refusal::from_response(head.status, &parse_response(&body).unwrap_or_default());
    let offers_renewal = head.headers.contains_key(IDEMPOTENCY_SINCE);
    let missing_scope = missing_scope(&head.headers);
    Err(RequestError::Refused(Refusal { offers_renewal, missing_scope, ..refusal }))
}

/// Parses an answer. The error does not quote it, because a terminal could obey its characters.
pub(crate) fn parse_response<T: DeserializeOwned>(body: &[u8]) -> Result<T, RequestError> {
    serde_json::from_slice(body).map_err(|error| {
        RequestError::Broken(format!(
            "it is not a leaderboard node: its answer is not JSON ({error})"
        ))
    })
}

/// The next piece of a body, or `None` at its end. The connection counts as lost after this time
/// without data.
pub(crate) async fn next_frame(
    body: &mut Body,
    silence_max: Duration,
) -> Result<Option<Bytes>, RequestError> {
    match timeout(silence_max, body.frame()).await {
        Err(_) => Err(RequestError::Broken("it is silent".to_owned())),
        Ok(Some(Err(error))) => Err(RequestError::Broken(error.to_string())),
        Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
        Ok(None) => Ok(None),
    }
}

fn build_pool(connector: &Connector, kept: usize) -> PooledClient {
    PooledClient::new(connector.clone(), |pool| pool.pool_max_idle_per_host(kept))
}

/// The URI of a path at an address that the user or a node has given.
fn uri(endpoint: &str, path: &str) -> Result<Uri, RequestError> {
    let endpoint: NodeAddress = endpoint
        .parse()
        .map_err(|error: NodeAddressError| RequestError::NotSent(error.to_string()))?;
    let target: Result<PathAndQuery, _> = path.parse();
    let target = target.map_err(|error| RequestError::NotSent(error.to_string()))?;
    Ok(endpoint.uri(target))
}

pub(crate) mod args;
mod cluster;
pub(crate) mod download;
pub(crate) mod failover;
mod hung;
pub(crate) mod keyed_write;
pub(crate) mod request_error;
mod rotation;
pub(crate) mod view;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_key_goes_only_with_administration_to_loopback_without_other_key() {
        let home = tempfile::tempdir().unwrap();
        let file = LocalKeyFile::at(home.path().join("admin.key"));
        file.read_or_create().unwrap();
        let is_sent = |given: Option<&str>, endpoint: &str, path: &str| {
            let given = given.map(|it| it.parse().unwrap());
            let client = Client::new(Vec::new(), Duration::ZERO, false, given, None);
            let request = Request::get(path).body(Full::default()).unwrap();
            client.with_local_key(file.clone()).local_key_for(endpoint, &request).is_some()
        };
        assert!(is_sent(None, "localhost:1", "/v1/backup"));
        assert!(!is_sent(None, "localhost:1", "/v1/boards"));
        assert!(!is_sent(None, "192.0.2.7:1", "/v1/backup"));
        assert!(!is_sent(Some("own"), "localhost:1", "/v1/backup"));
    }
}
