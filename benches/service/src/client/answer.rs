//! Reading an answer. The body of a success is only counted, so that long ones cost the load little.

use std::cell::RefCell;
use std::future::{pending, poll_fn};
use std::io;
use std::pin::Pin;
use std::task::{Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};
use tokio::time::sleep;

use crate::Failure;

/// The end of a chunked body.
pub const LAST_CHUNK: &[u8] = b"0\r\n\r\n";
/// The end of an event with data, and that of a chunk which ends with such an event.
const EVENT_END: &[u8] = b"}\n\n";
const EVENT_CHUNK_END: &[u8] = b"}\n\n\r\n";
const TAIL_BYTES: usize = 8;

/// The first read takes a head, or all of a top 100.
const HEAD_BYTES: usize = 2048;
const PAGE_BYTES: usize = 16 << 10;
const QUICK_BYTES: usize = 256 << 10;
/// 16 kB a second.
const TRICKLE_BYTES: usize = 8000;
const TRICKLE_PAUSE: Duration = Duration::from_millis(500);

/// How a caller takes the body of a success. Only HTTP/1.1 has slow readers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    Quick,
    /// Keeps the body.
    Whole,
    /// Leaves a stream after its first event.
    FirstEvent,
    Trickling,
    Stalled,
}

impl Reading {
    pub fn is_slow(self) -> bool {
        matches!(self, Self::Trickling | Self::Stalled)
    }
}

#[derive(Default)]
pub struct Answer {
    pub status: u16,
    /// The code of the error, or its status if it has no code.
    pub error: Option<String>,
    pub is_not_applied: bool,
    pub may_retry: bool,
    pub retry_after: Duration,
    /// Of an error, or with [`Reading::Whole`].
    pub body: String,
    pub bytes: usize,
}

impl Answer {
    /// Fails unless it is a success.
    pub fn into_body(self) -> Result<String, Failure> {
        self.error.map_or(Ok(self.body), |code| Err(format!("answered with {code}").into()))
    }
}

/// The body so far.
struct Body {
    status: u16,
    reading: Reading,
    /// All of it with [`Reading::Whole`], or else its last bytes.
    kept: Vec<u8>,
    bytes: usize,
}

impl Body {
    fn new(status: u16, reading: Reading) -> Self {
        let reading = if status < 300 { reading } else { Reading::Whole };
        Self { status, reading, kept: Vec::new(), bytes: 0 }
    }

    fn add(&mut self, data: &[u8]) {
        self.bytes += data.len();
        if self.reading == Reading::Whole {
            return self.kept.extend_from_slice(data);
        }
        self.kept.drain(..self.kept.len().saturating_sub(TAIL_BYTES));
        self.kept.extend_from_slice(&data[data.len().saturating_sub(TAIL_BYTES)..]);
    }

    async fn read_more(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
        thread_local!(static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; QUICK_BYTES]));
        match self.reading {
            Reading::Stalled => pending().await,
            Reading::Trickling => Box::pin(sleep(TRICKLE_PAUSE)).await,
            _ => {}
        }
        let most = if self.reading.is_slow() { TRICKLE_BYTES } else { QUICK_BYTES };
        poll_fn(|context| {
            SCRATCH.with_borrow_mut(|scratch| {
                let mut buffer = ReadBuf::new(&mut scratch[..most]);
                ready!(Pin::new(&mut *stream).poll_read(context, &mut buffer))?;
                if buffer.filled().is_empty() {
                    return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                }
                self.add(buffer.filled());
                Poll::Ready(Ok(()))
            })
        })
        .await
    }

    fn into_answer(self, retry_after: Option<&str>) -> Result<Answer, Failure> {
        let Self { status, reading, kept, bytes } = self;
        let body = if reading == Reading::Whole { String::from_utf8(kept)? } else { String::new() };
        if status < 300 {
            return Ok(Answer { status, body, bytes, ..Answer::default() });
        }
        let code = body.split_once(r#""code":""#).and_then(|(_, rest)| rest.split('"').next());
        Ok(Answer {
            status,
            error: Some(code.map_or_else(|| status.to_string(), String::from)),
            is_not_applied: body.contains(r#""outcome":"not_applied""#),
            may_retry: !body.contains(r#""retry":"never""#),
            retry_after: Duration::from_secs(retry_after.map_or(Ok(0), str::parse)?),
            body,
            bytes,
        })
    }
}

/// The parts of an HTTP/1.1 head that the load needs.
struct Head {
    bytes: usize,
    status: u16,
    /// `None` for a chunked body.
    length: Option<usize>,
    retry_after: Option<String>,
    stays_open: bool,
}

impl Head {
    /// `None` if it is not complete.
    fn parse(received: &[u8]) -> Result<Option<Self>, Failure> {
        let mut headers = [httparse::EMPTY_HEADER; 32];
        let mut head = httparse::Response::new(&mut headers);
        let httparse::Status::Complete(bytes) = head.parse(received)? else { return Ok(None) };
        let header = |name| {
            let found =
                head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
            str::from_utf8(found.value).ok()
        };
        Ok(Some(Self {
            bytes,
            status: head.code.unwrap_or_default(),
            length: header("content-length").map(str::parse).transpose()?,
            retry_after: header("retry-after").map(String::from),
            stays_open: header("connection") != Some("close"),
        }))
    }
}

/// Returns the answer, and whether the connection stays open.
pub(super) async fn read_http1(
    stream: &mut (impl AsyncRead + Unpin),
    reading: Reading,
) -> Result<(Answer, bool), Failure> {
    let first_read = if reading == Reading::Whole { PAGE_BYTES } else { HEAD_BYTES };
    let mut received = Vec::with_capacity(first_read);
    let head = loop {
        if stream.read_buf(&mut received).await? == 0 {
            return Err("the connection was closed".into());
        }
        if let Some(head) = Head::parse(&received)? {
            break head;
        }
    };
    let mut body = Body::new(head.status, reading);
    body.add(&received[head.bytes..]);
    let is_left = body.reading == Reading::FirstEvent;
    // No body of the service contains these ends, so the chunks need no parsing.
    let end = if is_left { EVENT_CHUNK_END } else { LAST_CHUNK };
    while head.length.map_or_else(|| !body.kept.ends_with(end), |length| body.bytes < length) {
        body.read_more(stream).await?;
    }
    Ok((body.into_answer(head.retry_after.as_deref())?, head.stays_open && !is_left))
}

pub(super) async fn read_http2(
    response: http::Response<h2::RecvStream>,
    reading: Reading,
) -> Result<Answer, Failure> {
    let (head, mut download) = response.into_parts();
    let mut body = Body::new(head.status.as_u16(), reading);
    while !(body.reading == Reading::FirstEvent && body.kept.ends_with(EVENT_END))
        && let Some(data) = download.data().await.transpose()?
    {
        download.flow_control().release_capacity(data.len())?;
        body.add(&data);
    }
    body.into_answer(head.headers.get("retry-after").and_then(|it| it.to_str().ok()))
}
