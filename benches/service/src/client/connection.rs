//! A caller's connection, which carries one of its requests at a time.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::FutureExt as _;
use h2::client::SendRequest;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use super::answer::{Answer, Reading, read_http1, read_http2};
use super::credentials::{Credentials, Sender, tls_connector};
use crate::Failure;

/// More than the four requests that a connection can always run at once.
const CALLERS_PER_HTTP2_CONNECTION: usize = 8;

/// A slow reader's socket is that of a network: loopback's large segments would let the kernel take
/// megabytes of an answer off the server.
const SLOW_SEGMENT_BYTES: u32 = 1400;
const SLOW_BUFFER_BYTES: u32 = 16 << 10;

/// The load would otherwise spend its time on copying long bodies that no server takes.
const SEND_BUFFER_BYTES: u32 = 128 << 10;

/// About that of a browser. The default would throttle long answers.
const HTTP2_WINDOW_BYTES: u32 = 6 << 20;

const INSIST_MAX: Duration = Duration::from_mins(1);
const INSIST_PAUSE: Duration = Duration::from_millis(20);

pub struct Request {
    pub sender: Sender,
    pub method: &'static str,
    pub target: String,
    pub headers: Vec<(&'static str, String)>,
    pub reading: Reading,
    /// The body is these two. Many requests share the second, so that long ones cost the load little.
    body: (String, Bytes),
}

impl Request {
    pub fn get(sender: Sender, target: String) -> Self {
        let (headers, body) = Default::default();
        Self { sender, method: "GET", target, headers, reading: Reading::Quick, body }
    }

    pub fn with_method(self, method: &'static str) -> Self {
        Self { method, ..self }
    }

    pub fn with_reading(self, reading: Reading) -> Self {
        Self { reading, ..self }
    }

    pub fn with_json(self, json: String) -> Self {
        self.with_body("application/json", json, Bytes::new())
    }

    pub fn with_body(mut self, media_type: &str, own: String, shared: Bytes) -> Self {
        let length = (own.len() + shared.len()).to_string();
        self.headers.extend([("content-type", media_type.into()), ("content-length", length)]);
        Self { body: (own, shared), ..self }
    }

    /// Without the shared part of the body.
    pub(super) fn to_http1(&self) -> String {
        let mut text = String::with_capacity(512);
        text.extend([self.method, " ", &self.target, " HTTP/1.1\r\nhost: localhost\r\n"]);
        for (name, value) in &self.headers {
            text.extend([name, ": ", value, "\r\n"]);
        }
        text + "\r\n" + &self.body.0
    }
}

pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// How callers reach a balancer, HAProxy or a node.
#[derive(Clone)]
pub struct Proxy {
    pub address: SocketAddr,
    pub tls: Option<TlsConnector>,
    pub is_http2: bool,
    pub gets_request_timeout: bool,
    pub credentials: Option<Credentials>,
}

impl Proxy {
    pub fn plain(address: SocketAddr) -> Self {
        Self { address, tls: None, is_http2: false, gets_request_timeout: false, credentials: None }
    }

    /// The same server for callers without HTTP/2.
    pub fn over_http1(&self) -> Result<Self, Failure> {
        let tls = self.tls.as_ref().map(|_| tls_connector("http/1.1")).transpose()?;
        Ok(Self { tls, is_http2: false, ..self.clone() })
    }

    /// Reads a document as an operator, on a new connection.
    pub async fn get(&self, target: &str) -> Result<String, Failure> {
        let request = Request::get(Sender::Operator, target.into()).with_reading(Reading::Whole);
        Connection::default().send(self, request).await?.into_body()
    }

    pub(super) async fn connect(&self, reading: Reading) -> Result<Box<dyn Stream>, Failure> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.set_send_buffer_size(SEND_BUFFER_BYTES)?;
        if reading.is_slow() {
            socket.set_recv_buffer_size(SLOW_BUFFER_BYTES)?;
            socket2::SockRef::from(&socket).set_tcp_mss(SLOW_SEGMENT_BYTES)?;
        }
        socket.bind(next_source())?;
        let stream = socket.connect(self.address).await?;
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        stream.set_nodelay(true)?;
        // Boxed, so that the task of each attempt stays small.
        Ok(Box::new(Box::pin(tls.connect("localhost".try_into()?, stream)).await?))
    }

    pub(super) fn authorize(&self, request: &mut Request) {
        let header = self.credentials.as_ref().and_then(|it| it.of(request.sender));
        request.headers.extend(header.map(|it| ("authorization", it)));
    }
}

/// With thousands of connections, the kernel's search for a free port would take most of the load's
/// time. These ports are below those that it chooses from.
fn next_source() -> SocketAddr {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    ([127, 0, 1, (1 + count / 20_000 % 250) as u8], (10_000 + count % 20_000) as u16).into()
}

/// Opens when it is needed.
#[derive(Default)]
pub struct Connection {
    http1: Option<Box<dyn Stream>>,
    http2: Arc<Mutex<Option<SendRequest<Bytes>>>>,
}

impl Connection {
    /// Opens it at once for HTTP/1.1, so that the first request is like the others.
    pub async fn open(proxy: &Proxy) -> Result<Self, Failure> {
        Ok(Self { http1: Some(proxy.connect(Reading::Quick).await?), ..Self::default() })
    }

    pub fn pool(count: usize) -> VecDeque<Self> {
        let shared = std::iter::repeat_with(Arc::default)
            .flat_map(|http2| std::iter::repeat_n(http2, CALLERS_PER_HTTP2_CONNECTION));
        shared.map(|http2| Self { http1: None, http2 }).take(count).collect()
    }

    pub fn is_open(&self) -> bool {
        self.http1.is_some() || self.http2.try_lock().is_ok_and(|sender| sender.is_some())
    }

    /// Cancelling this closes the connection, or with HTTP/2 resets the stream.
    pub async fn send(&mut self, proxy: &Proxy, mut request: Request) -> Result<Answer, Failure> {
        proxy.authorize(&mut request);
        if proxy.is_http2 {
            let reading = request.reading;
            Box::pin(async { read_http2(self.send_http2(proxy, request).await?, reading).await })
                .await
        } else {
            self.send_http1(proxy, &request).await
        }
    }

    /// Repeats a request that prepares a trial, until it succeeds.
    pub async fn insist(
        &mut self,
        proxy: &Proxy,
        request: impl Fn() -> Request,
    ) -> Result<(), Failure> {
        let mut why = String::from("no answer");
        let attempts = async {
            loop {
                match self.send(proxy, request()).await {
                    Ok(Answer { error: None, .. }) => return true,
                    Ok(Answer { may_retry, body, .. }) => {
                        why = body;
                        if !may_retry {
                            return false;
                        }
                    }
                    Err(error) => why = error.to_string(),
                }
                sleep(INSIST_PAUSE).await;
            }
        };
        if timeout(INSIST_MAX, attempts).await == Ok(true) {
            return Ok(());
        }
        Err(format!("{} at {}: {why}", request().target, proxy.address).into())
    }

    async fn send_http1(&mut self, proxy: &Proxy, request: &Request) -> Result<Answer, Failure> {
        // An idle connection is readable only if the server has closed it.
        self.http1.take_if(|stream| stream.read_u8().now_or_never().is_some());
        let mut stream = match self.http1.take() {
            Some(stream) => stream,
            None => proxy.connect(request.reading).await?,
        };
        let head = request.to_http1();
        stream.write_all_buf(&mut Buf::chain(head.as_bytes(), &*request.body.1)).await?;
        stream.flush().await?;
        let (answer, stays_open) = read_http1(&mut stream, request.reading).await?;
        self.http1 = stays_open.then_some(stream);
        Ok(answer)
    }

    pub(super) async fn send_http2(
        &mut self,
        proxy: &Proxy,
        request: Request,
    ) -> Result<http::Response<h2::RecvStream>, Failure> {
        let uri = format!("https://localhost{}", request.target);
        let mut head = http::Request::builder().method(request.method).uri(uri);
        for (name, value) in request.headers {
            head = head.header(name, value);
        }
        let mut sender = self.open_http2(proxy).await?;
        let (own, shared) = request.body;
        let is_empty = own.is_empty() && shared.is_empty();
        let (response, mut upload) = sender.send_request(head.body(())?, is_empty)?;
        if !own.is_empty() {
            upload.send_data(own.into(), shared.is_empty())?;
        }
        if !shared.is_empty() {
            upload.send_data(shared, true)?;
        }
        Ok(response.await?)
    }

    async fn open_http2(&mut self, proxy: &Proxy) -> Result<SendRequest<Bytes>, Failure> {
        let mut shared = self.http2.lock().await;
        if let Some(sender) = shared.clone()
            && let Ok(sender) = sender.ready().await
        {
            return Ok(sender);
        }
        *shared = None;
        let mut settings = h2::client::Builder::new();
        settings.initial_window_size(HTTP2_WINDOW_BYTES);
        settings.initial_connection_window_size(HTTP2_WINDOW_BYTES);
        let (sender, connection) = settings.handshake(proxy.connect(Reading::Quick).await?).await?;
        tokio::spawn(connection);
        Ok(shared.insert(sender).clone())
    }
}
