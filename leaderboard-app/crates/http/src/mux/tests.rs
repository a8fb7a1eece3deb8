//! A multiplexed connection gives each request its own answer, or reports that there is none.

use std::assert_matches;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::stream::pending;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use proptest::prelude::*;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use super::message::{parse_request, parse_response, put_request, put_response};
use super::server::{BUDGET_KIB, REQUEST_KIB};
use super::*;
use crate::body::Body;
use crate::connector::Connector;
use crate::headers::MUX_PROTOCOL;
use crate::protection::{Authorities, Guard, Protection};

const TEST_TIMEOUT: Duration = Duration::from_secs(20);

const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// A node whose answer depends on the path.
struct Node {
    address: SocketAddr,
    stop: watch::Sender<bool>,
}

fn open_protection() -> Protection {
    Protection { access: crate::protection::Access::Open, ..Protection::default() }
}

impl Node {
    async fn start(supports_mux: bool) -> Self {
        Self::start_with(supports_mux, &open_protection()).await
    }

    async fn start_with(supports_mux: bool, protection: &Protection) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let guard = Guard::open(protection, address).unwrap();
        let (stop, mut stopping) = watch::channel(false);
        tokio::spawn(async move {
            let mux_server = MuxServer::new(handle_request, TEST_TIMEOUT, stopping.clone());
            while let Ok((stream, _)) = listener.accept().await {
                let stream =
                    guard.accept(stream.into(), TEST_TIMEOUT, &mut stopping).await.unwrap();
                let mux_server = mux_server.clone();
                let service = service_fn(move |mut request| {
                    let wanted = supports_mux && is_mux_upgrade(&request);
                    let accepted = wanted.then(|| mux_server.accept(&mut request, HERE, ()));
                    async move { Ok::<_, Infallible>(accepted.unwrap_or_default()) }
                });
                let serving = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                tokio::spawn(serving.with_upgrades());
            }
        });
        Self { address, stop }
    }

    async fn connect_mux(&self) -> MuxClient {
        open_mux(self.address).await.unwrap().expect("it supports multiplexing")
    }
}

async fn open_mux(address: SocketAddr) -> io::Result<Option<MuxClient>> {
    MuxClient::open(&Connector::new(TEST_TIMEOUT, None), &address.into(), None).await
}

async fn handle_request(request: Request<Body>, _peer: IpAddr) -> Response<Body> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    match head.uri.path() {
        "/late" => tokio::time::sleep(Duration::from_millis(100)).await,
        "/never" => std::future::pending().await,
        "/long" => return Response::new(Body::from(vec![b'x'; (1 << 20) + 1])),
        "/panic" => panic!("as it was told to"),
        "/events" => return Response::new(Body::from_stream(pending::<io::Result<Bytes>>())),
        _ => {}
    }
    Response::builder().status(201).header("x-echo", "yes").body(Body::from(body)).unwrap()
}

async fn send_request(
    mux: &MuxClient,
    path: &'static str,
    body: &[u8],
) -> Result<Response<Bytes>, MuxError> {
    let head = RequestHead {
        method: if body.is_empty() { &Method::GET } else { &Method::POST },
        target: &PathAndQuery::from_static(path),
        headers: &HeaderMap::new(),
        instead: None,
    };
    timeout(TEST_TIMEOUT, mux.request(&head, body)).await.expect("an answer in time")
}

#[tokio::test]
async fn concurrent_requests_get_matching_responses() {
    let node = Node::start(true).await;
    let mux = std::sync::Arc::new(node.connect_mux().await);
    let mut asking = tokio::task::JoinSet::new();
    for number in 0..500 {
        let mux = std::sync::Arc::clone(&mux);
        asking.spawn(async move {
            // The first requests are answered last.
            let path = if number % 3 == 0 { "/late" } else { "/" };
            let body = format!("question {number}");
            let answer = send_request(&mux, path, body.as_bytes()).await.unwrap();
            assert_eq!((answer.status(), answer.body()), (StatusCode::CREATED, &Bytes::from(body)));
            assert_eq!(answer.headers()["x-echo"], "yes");
        });
    }
    while let Some(asked) = asking.join_next().await {
        asked.unwrap();
    }
}

/// TLS buffers data that the system does not accept yet, and needs a flush to send it.
#[tokio::test]
async fn large_messages_over_tls_are_flushed() {
    let directory = tempfile::tempdir().unwrap();
    let tls = Some(crate::protection::CertificateFiles::self_signed(directory.path()));
    let node = Node::start_with(true, &Protection { tls, ..open_protection() }).await;
    let authorities = Authorities::open(&directory.path().join("ca.pem")).unwrap();
    let address = format!("https://{}", node.address).parse().unwrap();
    let connector = Connector::new(TEST_TIMEOUT, Some(authorities));
    let mux = MuxClient::open(&connector, &address, None)
        .await
        .unwrap()
        .expect("it supports multiplexing");
    let body = vec![b'x'; 300_000];
    for _ in 0..20 {
        let requests = [&body[..], b"short", &body].map(|body| send_request(&mux, "/", body));
        let [first, short, last] = requests;
        let (first, short, last) = tokio::join!(first, short, last);
        assert_eq!([first, short, last].map(|it| it.unwrap().body().len()), [300_000, 5, 300_000]);
    }
}

#[tokio::test]
async fn open_returns_none_without_mux_support() {
    let node = Node::start(false).await;
    assert!(open_mux(node.address).await.unwrap().is_none());
}

/// Without a leader, many requests wait for one. Those that need none must not wait behind them.
#[tokio::test]
async fn reads_over_memory_budget_need_separate_connection() {
    let node = Node::start(true).await;
    let mux = std::sync::Arc::new(node.connect_mux().await);
    let mut waiting = tokio::task::JoinSet::new();
    for _ in 0..BUDGET_KIB / REQUEST_KIB + 1 {
        let mux = std::sync::Arc::clone(&mux);
        waiting.spawn(async move { send_request(&mux, "/never", b"").await });
    }
    let refused = waiting.join_next().await.expect("one too many").unwrap();
    assert_matches!(refused, Err(MuxError::UseSeparate));
    assert_matches!(send_request(&mux, "/", b"").await, Err(MuxError::UseSeparate));
}

#[tokio::test]
async fn large_or_streamed_response_needs_separate_connection() {
    let node = Node::start(true).await;
    let mux = node.connect_mux().await;
    for body in [&b""[..], b"a read with a body"] {
        assert_matches!(send_request(&mux, "/long", body).await, Err(MuxError::UseSeparate));
    }
    assert_matches!(send_request(&mux, "/events", b"").await, Err(MuxError::UseSeparate));
    assert!(send_request(&mux, "/", b"").await.is_ok(), "the others do not notice");
}

#[tokio::test]
async fn stopping_node_drains_and_rejects_new_requests() {
    let node = Node::start(true).await;
    let mux = node.connect_mux().await;
    let late = send_request(&mux, "/late", b"late");
    let stopping = async {
        tokio::time::sleep(Duration::from_millis(20)).await;
        node.stop.send_replace(true);
    };
    let (answer, ()) = tokio::join!(late, stopping);
    assert_eq!(answer.unwrap().body(), "late");
    assert!(mux.is_closed());
    assert_matches!(send_request(&mux, "/", b"").await, Err(MuxError::UseSeparate));
}

#[tokio::test]
async fn handler_panic_fails_only_its_request() {
    let node = Node::start(true).await;
    let mux = node.connect_mux().await;
    let (panicked, late) =
        tokio::join!(send_request(&mux, "/panic", b""), send_request(&mux, "/late", b"late"));
    assert_matches!(panicked, Err(MuxError::Broken(_)));
    assert_eq!(late.unwrap().body(), "late");
    assert!(!mux.is_closed());
}

#[tokio::test]
async fn unparsable_mux_request_does_not_affect_others() {
    let node = Node::start(true).await;
    let mux = node.connect_mux().await;
    let mut headers = HeaderMap::new();
    for number in 0..200 {
        let name: HeaderName = format!("x-{number}").parse().unwrap();
        headers.insert(name, HeaderValue::from_static("1"));
    }
    let target = PathAndQuery::from_static("/");
    let head =
        RequestHead { method: &Method::GET, target: &target, headers: &headers, instead: None };
    let (refused, late) =
        tokio::join!(mux.request(&head, b""), send_request(&mux, "/late", b"late"));
    assert_matches!(refused, Err(MuxError::UseSeparate));
    assert_eq!(late.unwrap().body(), "late");
}

#[tokio::test]
async fn broken_connection_fails_pending_requests() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let node = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let welcome = "HTTP/1.1 101 \r\nupgrade: leaderboard-trunk/1\r\n\r\n";
        stream.write_all(welcome.as_bytes()).await.unwrap();
        // The node accepts the upgrade and one request, and then closes the connection.
        let mut read = BytesMut::new();
        while !read.ends_with(b"question") {
            tokio::io::AsyncReadExt::read_buf(&mut stream, &mut read).await.unwrap();
        }
    };
    let asked = async {
        let mux = open_mux(address).await.unwrap().expect("it supports multiplexing");
        let lost = send_request(&mux, "/", b"question").await;
        assert_matches!(lost, Err(MuxError::Broken(_)));
        assert!(mux.is_closed());
    };
    tokio::join!(node, asked);
}

#[tokio::test]
async fn idle_mux_is_closed() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (_stop, stopping) = watch::channel(false);
    let mux_server = MuxServer::new(handle_request, Duration::from_millis(50), stopping);
    let serving = async {
        let (stream, _) = listener.accept().await.unwrap();
        let service = service_fn(|mut request| {
            let accepted = mux_server.accept(&mut request, HERE, ());
            async move { Ok::<_, Infallible>(accepted) }
        });
        let serving = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        serving.with_upgrades().await.unwrap();
    };
    let (mux, ()) = tokio::join!(open_mux(address), serving);
    let mux = mux.unwrap().expect("it supports multiplexing");
    let closed = async {
        while !mux.is_closed() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TEST_TIMEOUT, closed).await.expect("the node says farewell");
}

#[tokio::test]
async fn cancelled_request_is_unregistered() {
    let node = Node::start(true).await;
    let mux = node.connect_mux().await;
    let head = RequestHead {
        method: &Method::GET,
        target: &PathAndQuery::from_static("/late"),
        headers: &HeaderMap::new(),
        instead: None,
    };
    let given_up = timeout(Duration::from_millis(10), mux.request(&head, b"")).await;
    assert!(given_up.is_err());
    assert_eq!(mux.pending_count(), 0);
    // The late answer is dropped, and the next request gets its own.
    assert_eq!(send_request(&mux, "/late", b"mine").await.unwrap().body(), "mine");
}

#[tokio::test]
async fn malformed_frame_closes_only_its_mux() {
    let node = Node::start(true).await;
    let upgrade = format!(
        "GET {PATH} HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: {}\r\n\r\n",
        MUX_PROTOCOL.to_str().unwrap()
    );
    let too_long = [&1_u64.to_be_bytes()[..], &u32::MAX.to_be_bytes()].concat();
    for nonsense in [too_long, b"half".to_vec()] {
        let mut stream = TcpStream::connect(node.address).await.unwrap();
        stream.write_all(upgrade.as_bytes()).await.unwrap();
        stream.write_all(&nonsense).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut answer = Vec::new();
        let reading = tokio::io::AsyncReadExt::read_to_end(&mut stream, &mut answer);
        timeout(TEST_TIMEOUT, reading).await.expect("the node closes").unwrap();
        assert!(answer.starts_with(b"HTTP/1.1 101"));
    }
    assert!(send_request(&node.connect_mux().await, "/", b"").await.is_ok());
}

fn arbitrary_headers() -> impl Strategy<Value = HeaderMap> {
    let header = ("[a-z][a-z0-9-]{0,12}", "([!-~]([ -~]{0,20}[!-~])?)?");
    prop::collection::vec(header, 0..8).prop_map(|headers| {
        let header = |(name, value): (String, String)| -> (HeaderName, HeaderValue) {
            (name.parse().unwrap(), value.parse().unwrap())
        };
        headers.into_iter().map(header).collect()
    })
}

proptest! {
    #[test]
    fn messages_round_trip_through_encoding(
        headers in arbitrary_headers(),
        target in "/[a-z0-9/?=%.]{0,30}",
        body in prop::collection::vec(any::<u8>(), 0..100),
        status in 200_u16..600,
    ) {
        let host = HeaderValue::from_static("node:1");
        let target: PathAndQuery = target.parse().unwrap();
        let head =
            RequestHead { method: &Method::PUT, target: &target, headers: &headers, instead: None };
        let mut bytes = BytesMut::new();
        put_request(&mut bytes, &head, &host, &body);
        let request = parse_request(&bytes.split().freeze(), &mut Default::default()).unwrap();
        prop_assert_eq!(request.method(), Method::PUT);
        prop_assert_eq!(request.uri().path_and_query(), Some(&target));
        prop_assert_eq!(&request.body()[..], &body[..]);
        let mut expected = headers.clone();
        expected.append("host", host);
        prop_assert_eq!(request.headers(), &expected);

        let status = StatusCode::from_u16(status).unwrap();
        put_response(&mut bytes, status, &headers, &body);
        let response = parse_response(&bytes.freeze(), &mut Default::default()).unwrap();
        prop_assert_eq!(response.status(), status);
        prop_assert_eq!(response.headers(), &headers);
        prop_assert_eq!(&response.body()[..], &body[..]);
    }

    #[test]
    fn message_parsers_never_panic_on_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let bytes = Bytes::from(bytes);
        let _ = (parse_request(&bytes, &mut Default::default()), parse_response(&bytes, &mut Default::default()));
    }
}
