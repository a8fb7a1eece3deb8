//! The balancer's end of a multiplexed connection.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};
use http::header::{AUTHORIZATION, CONNECTION, UPGRADE};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::header_cache::HeaderCache;
use super::message::{RequestHead, parse_response, put_request};
use super::outbox::Outbox;
use super::{FrameReader, GOAWAY, PATH, READ_BYTES};
use crate::address::NodeAddress;
use crate::connector::{Connector, HttpConnection};
use crate::headers::MUX_PROTOCOL;
use crate::socket::Socket;

/// Maximum bytes of the response to an upgrade request.
const WELCOME_BYTES_MAX: usize = 16 << 10;

/// These answers to an upgrade, of a node or a proxy, say nothing about support for it.
const TRANSIENT_REFUSALS: [StatusCode; 4] = [
    StatusCode::TOO_MANY_REQUESTS,
    StatusCode::BAD_GATEWAY,
    StatusCode::SERVICE_UNAVAILABLE,
    StatusCode::GATEWAY_TIMEOUT,
];

/// Why a request has no answer.
#[derive(Debug)]
pub enum MuxError {
    /// The request was not sent, or the node wants it on a separate connection. The node may have
    /// run it, if only the answer was too long.
    UseSeparate,
    /// The node may have acted on it.
    Broken(String),
}

/// An open multiplexed connection, which closes when this is dropped.
#[derive(Debug)]
pub struct MuxClient {
    calls: Arc<Dispatcher>,
    /// The node's host and port, for the `Host` header.
    host: HeaderValue,
    _tasks: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Dispatcher {
    outbox: Outbox,
    waiting: Mutex<PendingRequests>,
}

/// Requests that wait for an answer.
#[derive(Debug, Default)]
struct PendingRequests {
    last: u64,
    answers: BTreeMap<u64, oneshot::Sender<Response<Bytes>>>,
    /// The connection accepts no new requests.
    closed: bool,
}

impl MuxClient {
    /// Opens a multiplexed connection to the node at `address`, with this key if there is one.
    /// Returns `None` if the node does not support multiplexing.
    pub async fn open(
        connector: &Connector,
        address: &NodeAddress,
        key: Option<HeaderValue>,
    ) -> io::Result<Option<Self>> {
        Self::open_on(connector.connect(address).await?, address, key).await
    }

    /// The same, on a new connection to `address`.
    pub async fn open_on(
        connection: HttpConnection,
        address: &NodeAddress,
        key: Option<HeaderValue>,
    ) -> io::Result<Option<Self>> {
        let host = HeaderValue::from_str(address.authority().as_str()).map_err(io::Error::other)?;
        let mut wire = TokioIo::new(connection);
        let Some(held) = upgrade(&mut wire, &host, key).await? else { return Ok(None) };
        Ok(Some(match wire.into_inner() {
            HttpConnection::Http(stream) => match stream.into_inner() {
                // The halves of a TCP stream are independent of each other.
                Socket::Tcp(stream) => {
                    let (read, write) = stream.into_split();
                    Self::spawn(host, FrameReader { connection: read, held }, write)
                }
                Socket::Simulated(stream) => {
                    let (read, write) = tokio::io::split(stream);
                    Self::spawn(host, FrameReader { connection: read, held }, write)
                }
            },
            HttpConnection::Https(stream) => {
                let (read, write) = tokio::io::split(stream.into_inner());
                Self::spawn(host, FrameReader { connection: read, held }, write)
            }
        }))
    }

    fn spawn(
        host: HeaderValue,
        frames: FrameReader<impl AsyncRead + Send + Unpin + 'static>,
        write: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Self {
        let calls = Arc::new(Dispatcher::default());
        let mut tasks = JoinSet::new();
        let writing = Arc::clone(&calls);
        tasks.spawn(async move {
            if let Err(error) = writing.outbox.write_to(write).await {
                tracing::debug!(%error, "a trunk broke while writing");
            }
            writing.stop_sending();
        });
        let reading = Arc::clone(&calls);
        tasks.spawn(async move {
            if let Err(error) = reading.read_responses(frames).await {
                tracing::debug!(%error, "a trunk broke while reading");
            }
            reading.fail_pending();
        });
        Self { calls, host, _tasks: tasks }
    }

    /// Whether the connection accepts no new requests.
    pub fn is_closed(&self) -> bool {
        self.calls.lock_pending().closed
    }

    /// The number of requests that wait for an answer.
    #[cfg(test)]
    pub(super) fn pending_count(&self) -> usize {
        self.calls.lock_pending().answers.len()
    }

    /// Sends a request and waits for its answer. Cancelling this does not take the request back.
    pub async fn request(
        &self,
        head: &RequestHead<'_>,
        body: &[u8],
    ) -> Result<Response<Bytes>, MuxError> {
        let answer = self.exchange(head, body).await?;
        match answer.status() {
            StatusCode::MISDIRECTED_REQUEST => Err(MuxError::UseSeparate),
            _ => Ok(answer),
        }
    }

    /// The same, but 421 is an answer too, so [`MuxError::UseSeparate`] means that nothing was sent.
    pub async fn exchange(
        &self,
        head: &RequestHead<'_>,
        body: &[u8],
    ) -> Result<Response<Bytes>, MuxError> {
        if self.calls.outbox.is_full() {
            return Err(MuxError::UseSeparate);
        }
        let (number, answer) = self.calls.register().ok_or(MuxError::UseSeparate)?;
        let _call = PendingGuard { calls: &self.calls, number };
        if !self.calls.outbox.push(number, |out| put_request(out, head, &self.host, body)) {
            return Err(MuxError::UseSeparate);
        }
        answer.await.map_err(|_dropped| {
            MuxError::Broken("the node did not answer, or the trunk to it broke".to_owned())
        })
    }
}

/// Keeps a request registered until dropped.
struct PendingGuard<'a> {
    calls: &'a Dispatcher,
    number: u64,
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.calls.lock_pending().answers.remove(&self.number);
    }
}

impl Dispatcher {
    fn lock_pending(&self) -> MutexGuard<'_, PendingRequests> {
        // Every statement leaves the state consistent, so a panic elsewhere does no harm.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn register(&self) -> Option<(u64, oneshot::Receiver<Response<Bytes>>)> {
        let mut waiting = self.lock_pending();
        if waiting.closed {
            return None;
        }
        waiting.last += 1;
        let number = waiting.last;
        let (sender, answer) = oneshot::channel();
        waiting.answers.insert(number, sender);
        Some((number, answer))
    }

    async fn read_responses(
        &self,
        mut frames: FrameReader<impl AsyncRead + Unpin>,
    ) -> io::Result<()> {
        let mut known = HeaderCache::default();
        while let Some((number, message)) = frames.next().await? {
            if number == GOAWAY {
                self.stop_sending();
                continue;
            }
            // The request may have been cancelled.
            let waiter = self.lock_pending().answers.remove(&number);
            if message.is_empty() {
                continue; // There is no answer: dropping the waiter reports that.
            }
            let Some(answer) = parse_response(&message, &mut known) else {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "no response in a frame"));
            };
            if let Some(waiter) = waiter {
                let _ = waiter.send(answer);
            }
        }
        Ok(())
    }

    /// Sends nothing new; answers still arrive.
    fn stop_sending(&self) {
        self.lock_pending().closed = true;
        self.outbox.close();
    }

    /// No more answers arrive.
    fn fail_pending(&self) {
        self.stop_sending();
        self.lock_pending().answers.clear();
    }
}

/// Upgrades a connection; returns the bytes after the response, or `None` without support for
/// multiplexed connections.
async fn upgrade(
    stream: &mut TokioIo<HttpConnection>,
    host: &HeaderValue,
    key: Option<HeaderValue>,
) -> io::Result<Option<BytesMut>> {
    let malformed = |why: &'static str| io::Error::new(io::ErrorKind::InvalidData, why);
    let mut headers = HeaderMap::new();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, MUX_PROTOCOL);
    if let Some(key) = key {
        headers.insert(AUTHORIZATION, key);
    }
    let mut bytes = BytesMut::new();
    let target = PathAndQuery::from_static(PATH);
    let head =
        RequestHead { method: &Method::GET, target: &target, headers: &headers, instead: None };
    put_request(&mut bytes, &head, host, b"");
    stream.write_all(&bytes).await?;
    stream.flush().await?;
    bytes.clear();
    loop {
        bytes.reserve(READ_BYTES);
        if stream.read_buf(&mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") {
            let welcome = bytes.split_to(end + 4).freeze();
            let welcome = parse_response(&welcome, &mut HeaderCache::default())
                .ok_or_else(|| malformed("no HTTP response"))?;
            if [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&welcome.status()) {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, "it needs a key"));
            }
            if TRANSIENT_REFUSALS.contains(&welcome.status()) {
                return Err(io::Error::other("it is starting or busy"));
            }
            let accepted = welcome.status() == StatusCode::SWITCHING_PROTOCOLS
                && welcome.headers().get(UPGRADE) == Some(&MUX_PROTOCOL);
            return Ok(accepted.then_some(bytes));
        }
        if bytes.len() > WELCOME_BYTES_MAX {
            return Err(malformed("the head of the answer is too long"));
        }
    }
}
