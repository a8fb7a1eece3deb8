//! Fuzzing of the requests that the balancer would forward, without any nodes: see `leaderboard_app::fuzz`.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use http::Request;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use hyper::body::Incoming;
use leaderboard_app_http::body::{Body, Response};
use leaderboard_app_http::budget::BodyBudget;
use leaderboard_app_http::headers::IDEMPOTENCY_KEY;
use leaderboard_app_http::protection::Proxies;
use leaderboard_app_http::routes;
use leaderboard_app_http::routes::Kind;

use crate::config::BalancerConfig;
use crate::request::origin::ClientOrigin;
use crate::request::{self, ClientRequest, KeyGenerator};

const BODY_BYTES_MAX: usize = 64 << 10;

thread_local! {
    static ADMITTED: Cell<u64> = const { Cell::new(0) };
}

/// The number of requests that this thread would have forwarded.
pub fn admitted_count() -> u64 {
    ADMITTED.get()
}

/// Admits a request as the server does.
pub async fn handle_request(mut request: Request<Incoming>) -> Response {
    let client = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    let config = BalancerConfig {
        request_timeout: Duration::from_millis(50),
        body_bytes_max: BODY_BYTES_MAX,
        ..BalancerConfig::new(client, Vec::new())
    };
    let origin = ClientOrigin::new(client, "http", &Proxies::default());
    let route = routes::find(request.uri().path());
    match request::validate_and_buffer(
        &mut request,
        route,
        &origin,
        &config,
        &BodyBudget::new(BODY_BYTES_MAX),
        &KeyGenerator::default(),
    )
    .await
    {
        Ok(request) => {
            assert_forwardable(&request);
            Response::new(Body::empty())
        }
        Err(problem) => problem.response().map(Body::from),
    }
}

/// Checks a request that would be forwarded: it is exactly one request, and other nodes may get it
/// again. An operator's request, which has no idempotency key, may be sent again only until a node
/// has received it.
fn assert_forwardable(request: &ClientRequest) {
    ADMITTED.set(ADMITTED.get() + 1);
    assert!(request.target.as_str().starts_with('/'), "{request:?}");
    assert!(request.body.len() <= BODY_BYTES_MAX, "{request:?}");
    for name in [CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING] {
        assert!(!request.headers.contains_key(&name), "{name} is passed on: {request:?}");
    }
    let kind = routes::find(request.target.path()).kind(&request.method);
    let once = kind == Kind::AdminRequest;
    assert!(
        once || !request.is_write() || request.headers.contains_key(IDEMPOTENCY_KEY),
        "a write without a key: {request:?}"
    );
    if let Some(key) = &request.given_key {
        let sent = request.headers.get(IDEMPOTENCY_KEY);
        assert!(matches!(kind, Kind::Write | Kind::Upload) && sent == Some(key), "{request:?}");
    }
}
