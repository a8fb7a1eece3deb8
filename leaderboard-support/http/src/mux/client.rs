//! The balancer's end of a trunk.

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

use super::message::{RequestHead, put_request, read_response};
use super::outbox::Outbox;
use super::{FAREWELL, Frames, PATH, PROTOCOL, READ_BYTES};
use crate::address::NodeAddress;
use crate::connector::{Connector, Wire};
use crate::socket::Socket;

/// Maximum bytes of the response to an upgrade request.
const WELCOME_BYTES_MAX: usize = 16 << 10;

/// Why a request has no answer.
#[derive(Debug)]
pub enum AskError {
    /// The request was not sent, or the node wants it on a separate connection. It had no effect.
    NotHere,
    /// The node may have acted on it.
    Broken(String),
}

/// An open trunk. Dropping it closes the connection.
#[derive(Debug)]
pub struct Trunk {
    calls: Arc<Calls>,
    /// The node's host and port, for the `Host` header.
    host: HeaderValue,
    _tasks: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Calls {
    outbox: Outbox,
    waiting: Mutex<Waiting>,
}

/// Requests that wait for an answer.
#[derive(Debug, Default)]
struct Waiting {
    last: u64,
    answers: BTreeMap<u64, oneshot::Sender<Response<Bytes>>>,
    /// The trunk accepts no new requests.
    closed: bool,
}

impl Trunk {
    /// Opens a trunk to the node at `address`, with this key if there is one. Returns `None` if the
    /// node does not support trunks.
    pub async fn open(
        connector: &Connector,
        address: &NodeAddress,
        key: Option<HeaderValue>,
    ) -> io::Result<Option<Self>> {
        let host = HeaderValue::from_str(address.authority().as_str()).map_err(io::Error::other)?;
        let mut wire = TokioIo::new(connector.connect(address).await?);
        let Some(held) = upgrade(&mut wire, &host, key).await? else { return Ok(None) };
        Ok(Some(match wire.into_inner() {
            Wire::Http(stream) => match stream.into_inner() {
                // The halves of a TCP stream are independent of each other.
                Socket::Tcp(stream) => {
                    let (read, write) = stream.into_split();
                    Self::begin(host, Frames { connection: read, held }, write)
                }
                Socket::Simulated(stream) => {
                    let (read, write) = tokio::io::split(stream);
                    Self::begin(host, Frames { connection: read, held }, write)
                }
            },
            Wire::Https(stream) => {
                let (read, write) = tokio::io::split(stream.into_inner());
                Self::begin(host, Frames { connection: read, held }, write)
            }
        }))
    }

    fn begin(
        host: HeaderValue,
        frames: Frames<impl AsyncRead + Send + Unpin + 'static>,
        write: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Self {
        let calls = Arc::new(Calls::default());
        let mut tasks = JoinSet::new();
        let writing = Arc::clone(&calls);
        tasks.spawn(async move {
            if let Err(error) = writing.outbox.write_to(write).await {
                tracing::debug!(target: "leaderboard_app::trunk::caller", %error, "a trunk broke while writing");
            }
            writing.close();
        });
        let reading = Arc::clone(&calls);
        tasks.spawn(async move {
            if let Err(error) = reading.take_answers(frames).await {
                tracing::debug!(target: "leaderboard_app::trunk::caller", %error, "a trunk broke while reading");
            }
            reading.end();
        });
        Self { calls, host, _tasks: tasks }
    }

    /// Whether the trunk accepts no new requests.
    pub fn is_closed(&self) -> bool {
        self.calls.waiting().closed
    }

    /// The number of requests that wait for an answer.
    #[cfg(test)]
    pub(super) fn waiting(&self) -> usize {
        self.calls.waiting().answers.len()
    }

    /// Sends a request and waits for its answer. Cancelling this does not take the request back.
    pub async fn ask(
        &self,
        head: &RequestHead<'_>,
        body: &[u8],
    ) -> Result<Response<Bytes>, AskError> {
        if self.calls.outbox.is_full() {
            return Err(AskError::NotHere);
        }
        let (number, answer) = self.calls.register().ok_or(AskError::NotHere)?;
        let _call = Call { calls: &self.calls, number };
        if !self.calls.outbox.put(number, |out| put_request(out, head, &self.host, body)) {
            return Err(AskError::NotHere);
        }
        match answer.await {
            Ok(answer) if answer.status() == StatusCode::MISDIRECTED_REQUEST => {
                Err(AskError::NotHere)
            }
            Ok(answer) => Ok(answer),
            Err(_dropped) => Err(AskError::Broken(
                "the node did not answer, or the trunk to it broke".to_owned(),
            )),
        }
    }
}

/// Keeps a request registered until dropped.
struct Call<'a> {
    calls: &'a Calls,
    number: u64,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.calls.waiting().answers.remove(&self.number);
    }
}

impl Calls {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        // Every statement leaves the state consistent, so a panic elsewhere does no harm.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn register(&self) -> Option<(u64, oneshot::Receiver<Response<Bytes>>)> {
        let mut waiting = self.waiting();
        if waiting.closed {
            return None;
        }
        waiting.last += 1;
        let number = waiting.last;
        let (sender, answer) = oneshot::channel();
        waiting.answers.insert(number, sender);
        Some((number, answer))
    }

    async fn take_answers(&self, mut frames: Frames<impl AsyncRead + Unpin>) -> io::Result<()> {
        while let Some((number, message)) = frames.next().await? {
            if number == FAREWELL {
                self.close();
                continue;
            }
            // The request may have been cancelled.
            let waiter = self.waiting().answers.remove(&number);
            if message.is_empty() {
                continue; // There is no answer: dropping the waiter reports that.
            }
            let Some(answer) = read_response(&message) else {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "no response in a frame"));
            };
            if let Some(waiter) = waiter {
                let _ = waiter.send(answer);
            }
        }
        Ok(())
    }

    /// Sends nothing new; answers still arrive.
    fn close(&self) {
        self.waiting().closed = true;
        self.outbox.close();
    }

    /// No more answers arrive.
    fn end(&self) {
        self.close();
        self.waiting().answers.clear();
    }
}

/// Upgrades a connection; returns the bytes after the response, or `None` without support for
/// trunks.
async fn upgrade(
    stream: &mut TokioIo<Wire>,
    host: &HeaderValue,
    key: Option<HeaderValue>,
) -> io::Result<Option<BytesMut>> {
    let malformed = |why: &'static str| io::Error::new(io::ErrorKind::InvalidData, why);
    let mut headers = HeaderMap::new();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, PROTOCOL);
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
            let welcome = read_response(&welcome).ok_or_else(|| malformed("no HTTP response"))?;
            if [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&welcome.status()) {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, "it needs a key"));
            }
            if welcome.status() == StatusCode::SERVICE_UNAVAILABLE {
                return Err(io::Error::other("it is starting"));
            }
            let accepted = welcome.status() == StatusCode::SWITCHING_PROTOCOLS
                && welcome.headers().get(UPGRADE) == Some(&PROTOCOL);
            return Ok(accepted.then_some(bytes));
        }
        if bytes.len() > WELCOME_BYTES_MAX {
            return Err(malformed("the head of the answer is too long"));
        }
    }
}
