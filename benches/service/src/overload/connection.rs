//! A caller's connection, which carries one of its requests at a time.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use h2::client::SendRequest;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::sync::Mutex;
use tokio_rustls::TlsConnector;

use super::credentials::bearer_token;
use crate::load::Failure;

/// More than the four requests that a connection can always run at once.
const CALLERS_PER_HTTP2_CONNECTION: usize = 8;

pub struct Request {
    pub player: usize,
    pub target: String,
    pub headers: Vec<(&'static str, String)>,
    pub body: Option<String>,
}

impl Request {
    fn method(&self) -> &'static str {
        if self.body.is_some() { "POST" } else { "GET" }
    }

    pub fn to_http1(&self) -> String {
        let mut text = String::with_capacity(512);
        text.extend([self.method(), " ", &self.target, " HTTP/1.1\r\nhost: localhost\r\n"]);
        for (name, value) in &self.headers {
            text.extend([name, ": ", value, "\r\n"]);
        }
        text + "\r\n" + self.body.as_deref().unwrap_or_default()
    }
}

#[derive(Default)]
pub struct Answer {
    /// The code of the error, or its status if it has no code.
    pub error: Option<String>,
    pub is_not_applied: bool,
    pub may_retry: bool,
    pub retry_after: Duration,
}

impl Answer {
    fn new(status: u16, retry_after: Option<&str>, body: &[u8]) -> Result<Self, Failure> {
        if status == 200 {
            return Ok(Self::default());
        }
        let body = str::from_utf8(body)?;
        let code = body.split_once(r#""code":""#).and_then(|(_, rest)| rest.split('"').next());
        Ok(Self {
            error: Some(code.map_or_else(|| status.to_string(), String::from)),
            is_not_applied: body.contains(r#""outcome":"not_applied""#),
            may_retry: !body.contains(r#""retry":"never""#),
            retry_after: Duration::from_secs(retry_after.map_or(Ok(0), str::parse)?),
        })
    }
}

pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// How callers reach a balancer or HAProxy.
#[derive(Clone)]
pub struct Proxy {
    pub address: SocketAddr,
    pub tls: Option<TlsConnector>,
    pub is_http2: bool,
    pub token_key: Option<ring::hmac::Key>,
}

impl Proxy {
    pub async fn connect(&self) -> Result<Box<dyn Stream>, Failure> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(next_source())?;
        let stream = socket.connect(self.address).await?;
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        stream.set_nodelay(true)?;
        // Boxed, so that the task of each attempt stays small.
        Ok(Box::new(Box::pin(tls.connect("localhost".try_into()?, stream)).await?))
    }

    pub fn authorize(&self, request: &mut Request) {
        if let Some(key) = &self.token_key {
            request.headers.push(("authorization", bearer_token(key, request.player)));
        }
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
            Box::pin(self.send_http2(proxy, request)).await
        } else {
            self.send_http1(proxy, &request).await
        }
    }

    async fn send_http1(&mut self, proxy: &Proxy, request: &Request) -> Result<Answer, Failure> {
        // An idle connection is readable only if the server has closed it.
        self.http1.take_if(|stream| stream.read_u8().now_or_never().is_some());
        let mut stream = match self.http1.take() {
            Some(stream) => stream,
            None => proxy.connect().await?,
        };
        stream.write_all(request.to_http1().as_bytes()).await?;
        stream.flush().await?;
        let mut received = Vec::with_capacity(2048);
        while stream.read_buf(&mut received).await? > 0 {
            if let Some((answer, stays_open)) = parse_http1(&received)? {
                self.http1 = stays_open.then_some(stream);
                return Ok(answer);
            }
        }
        Err("the connection was closed".into())
    }

    async fn send_http2(&mut self, proxy: &Proxy, request: Request) -> Result<Answer, Failure> {
        let uri = format!("https://localhost{}", request.target);
        let mut head = http::Request::builder().method(request.method()).uri(uri);
        for (name, value) in request.headers {
            head = head.header(name, value);
        }
        let mut sender = self.open_http2(proxy).await?;
        let (response, mut upload) = sender.send_request(head.body(())?, request.body.is_none())?;
        if let Some(body) = request.body {
            upload.send_data(body.into(), true)?;
        }
        let ((head, mut download), mut body) = (response.await?.into_parts(), Vec::new());
        while let Some(data) = download.data().await.transpose()? {
            download.flow_control().release_capacity(data.len())?;
            body.extend_from_slice(&data);
        }
        let retry_after = head.headers.get("retry-after").and_then(|it| it.to_str().ok());
        Answer::new(head.status.as_u16(), retry_after, &body)
    }

    async fn open_http2(&mut self, proxy: &Proxy) -> Result<SendRequest<Bytes>, Failure> {
        let mut shared = self.http2.lock().await;
        if let Some(sender) = shared.clone()
            && let Ok(sender) = sender.ready().await
        {
            return Ok(sender);
        }
        *shared = None;
        let (sender, connection) = h2::client::handshake(proxy.connect().await?).await?;
        tokio::spawn(connection);
        Ok(shared.insert(sender).clone())
    }
}

/// The answer if it is complete, and whether the connection stays open.
fn parse_http1(received: &[u8]) -> Result<Option<(Answer, bool)>, Failure> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut head = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(end) = head.parse(received)? else { return Ok(None) };
    let header = |name| {
        let found = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        str::from_utf8(found.value).ok()
    };
    let length: usize = header("content-length").ok_or("an answer without a length")?.parse()?;
    let Some(body) = received[end..].get(..length) else { return Ok(None) };
    let answer = Answer::new(head.code.unwrap_or_default(), header("retry-after"), body)?;
    Ok(Some((answer, header("connection") != Some("close"))))
}
