//! Request framing: a gate before the HTTP parser of nodes and the balancer, which passes only
//! requests that cannot be parsed in two ways.
//!
//! Request smuggling exploits two parsers that disagree on where a request ends, or which host it
//! is for. The balancer writes every request anew, but a node may be behind any other proxy. And
//! hyper is lenient where RFC 9112 allows it: it accepts a bare LF as a line end, lets
//! `Transfer-Encoding` override `Content-Length`, and does not require a `Host`. No honest client
//! sends such a request, so the gate refuses it with a specific reason, before anything acts on it
//! (RFC 9112 §2.2, §3.2, §5.2, §6.3, §11.2; RFC 9110 §7.6.1).
//!
//! The gate holds back the head of each request until it is complete and valid, then follows the
//! body to find the next head. It changes no byte. It replaces a refused head with a request for
//! `REFUSED_TARGET`, so that the refusal is sent after the answers to earlier requests.

use std::{fmt, io};

use bytes::{Buf, BytesMut};
use http::uri::Authority;
use memchr::{memchr_iter, memchr3_iter};
use tokio::io::ReadBuf;

use crate::problem::Code;

/// The target of the request that replaces a refused one.
pub(super) const REFUSED_TARGET: &str = "/lb/refused";

const REFUSED_REQUEST: &[u8] =
    b"GET /lb/refused HTTP/1.1\r\nhost: refused\r\nconnection: close\r\n\r\n";

/// Maximum number of headers. The HTTP parser refuses more without an explanation.
pub const HEADERS_MAX: usize = 100;

/// Maximum bytes of the request line and headers at a node.
pub const NODE_HEAD_BYTES_MAX: usize = 16 << 10;

/// Maximum bytes of a chunk's size line, and of a trailer section.
const CHUNK_LINE_BYTES_MAX: u32 = 4 << 10;

/// Headers that a node acts on, and `Connection` must not name. The next hop removes the headers
/// named there, so a client could hide from the node what a proxy has added or seen.
const END_TO_END: [&str; 22] = [
    "accept",
    "access-control-request-method",
    "authorization",
    "consistency",
    "content-encoding",
    "content-length",
    "content-type",
    "cookie",
    "expect",
    "forwarded",
    "host",
    "idempotency-key",
    "if-match",
    "if-none-match",
    "last-event-id",
    "origin",
    "raft-min-index",
    "request-timeout",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-proto",
    "x-request-id",
];

/// Why a head was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FramingError {
    HeadTooLarge,
    TooManyHeaders,
    BareLineEnd,
    ForbiddenByte,
    FoldedHeader,
    HeaderWithoutName,
    InvalidContentLength,
    RepeatedContentLength,
    UnknownTransferEncoding,
    ChunkedInOldVersion,
    TwoFramings,
    NotOneHost,
    InvalidHost,
    HidesHeader,
}

impl FramingError {
    pub const fn problem_code(self) -> Code {
        match self {
            Self::HeadTooLarge | Self::TooManyHeaders => Code::HeadTooLarge,
            _ => Code::MalformedRequest,
        }
    }
}

impl fmt::Display for FramingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HeadTooLarge => "the request line and headers are too long",
            Self::TooManyHeaders => "the request has more than 100 headers",
            Self::BareLineEnd => "a line of the head does not end in CR LF",
            Self::ForbiddenByte => "the head has a NUL byte",
            Self::FoldedHeader => "a header is folded over several lines",
            Self::HeaderWithoutName => "a header line has no name, or blanks around it",
            Self::InvalidContentLength => "Content-Length is not one decimal number",
            Self::RepeatedContentLength => "there is more than one Content-Length",
            Self::UnknownTransferEncoding => "Transfer-Encoding is not exactly `chunked`",
            Self::ChunkedInOldVersion => "HTTP/1.0 has no Transfer-Encoding",
            Self::TwoFramings => "both Content-Length and Transfer-Encoding are there",
            Self::NotOneHost => "a request has exactly one Host header",
            Self::InvalidHost => "Host is not a host with an optional port",
            Self::HidesHeader => "Connection names a header that is not for the connection only",
        })
    }
}

/// The bytes that a client has sent, and how many of them may be read.
#[derive(Debug)]
pub(super) struct FramingFilter {
    head_bytes_max: usize,
    /// Received bytes that the parser has not got yet. It may get the first `passed` of them.
    held: BytesMut,
    passed: usize,
    state: Phase,
    refusal: Option<FramingError>,
}

/// The position of the first byte that has not passed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// In the head of a request; its first `scanned` bytes do not contain the end.
    Head { scanned: usize },
    /// In a body with a `Content-Length`.
    Body { remaining: u64 },
    /// In a chunked body.
    Chunked(ChunkedState),
    /// After a refused request: nothing passes any more.
    Refused,
}

impl FramingFilter {
    pub(super) fn new(head_bytes_max: usize) -> Self {
        let state = Phase::Head { scanned: 0 };
        Self { head_bytes_max, held: BytesMut::new(), passed: 0, state, refusal: None }
    }

    /// The buffer for received bytes.
    pub(super) fn buffer(&mut self) -> &mut BytesMut {
        &mut self.held
    }

    /// Why a request was refused. Nothing passes after it.
    pub(super) fn framing_error(&self) -> Option<FramingError> {
        self.refusal
    }

    /// Hands on the bytes that have passed. `false` if more have to arrive first.
    pub(super) fn read_validated(&mut self, to: &mut ReadBuf<'_>) -> io::Result<bool> {
        while self.passed == 0 {
            if !self.validate()? {
                return Ok(false);
            }
        }
        self.drain_into(to);
        Ok(true)
    }

    /// Hands on all received bytes, because they are no longer HTTP. `false` if there are none.
    pub(super) fn read_raw(&mut self, to: &mut ReadBuf<'_>) -> bool {
        self.passed = self.held.len();
        self.drain_into(to) > 0
    }

    fn drain_into(&mut self, to: &mut ReadBuf<'_>) -> usize {
        let handed = self.passed.min(to.remaining());
        to.put_slice(&self.held[..handed]);
        self.held.advance(handed);
        self.passed -= handed;
        handed
    }

    /// Passes as many bytes as can be judged; `false` if more are needed.
    fn validate(&mut self) -> io::Result<bool> {
        debug_assert_eq!(self.passed, 0, "what has passed is handed on first");
        if self.held.is_empty() {
            return Ok(false);
        }
        match self.state {
            Phase::Head { scanned } => Ok(self.validate_head(scanned)),
            Phase::Body { remaining } => {
                let held = self.held.len();
                self.passed = usize::try_from(remaining).map_or(held, |body| body.min(held));
                let remaining = remaining - self.passed as u64;
                self.state = match remaining {
                    0 => Phase::Head { scanned: 0 },
                    _ => Phase::Body { remaining },
                };
                Ok(true)
            }
            Phase::Chunked(mut chunked) => {
                let (passed, ended) = chunked.scan(&self.held)?;
                self.passed = passed;
                self.state = match ended {
                    true => Phase::Head { scanned: 0 },
                    false => Phase::Chunked(chunked),
                };
                Ok(true)
            }
            Phase::Refused => {
                self.held.clear();
                Ok(false)
            }
        }
    }

    fn validate_head(&mut self, scanned: usize) -> bool {
        // The parser skips empty lines before a request line; they are not part of the head.
        if self.held.starts_with(b"\r\n") {
            self.passed = 2;
            self.state = Phase::Head { scanned: 0 };
            return true;
        }
        let verdict = match head_length(&self.held, scanned) {
            Err(refusal) => Err(refusal),
            Ok(Some(length)) if length <= self.head_bytes_max => {
                parse_framing(&self.held[..length]).map(|body| (length, body))
            }
            Ok(None) if self.held.len() < self.head_bytes_max => {
                self.state = Phase::Head { scanned: self.held.len() };
                return false;
            }
            Ok(_) => Err(FramingError::HeadTooLarge),
        };
        match verdict {
            Ok((length, next)) => {
                self.passed = length;
                self.state = next;
            }
            Err(refusal) => {
                self.refusal = Some(refusal);
                self.held = BytesMut::from(REFUSED_REQUEST);
                self.passed = self.held.len();
                self.state = Phase::Refused;
            }
        }
        true
    }
}

/// The length of the head with its empty line, if it is complete. Every line must end in CR LF.
fn head_length(held: &[u8], scanned: usize) -> Result<Option<usize>, FramingError> {
    // At most three bytes of the end were scanned before.
    let from = scanned.saturating_sub(3);
    for index in memchr3_iter(0, b'\r', b'\n', &held[from..]).map(|at| from + at) {
        match held[index] {
            0 => return Err(FramingError::ForbiddenByte),
            b'\n' if index == 0 || held[index - 1] != b'\r' => {
                return Err(FramingError::BareLineEnd);
            }
            b'\n' if held[..index].ends_with(b"\r\n\r") => return Ok(Some(index + 1)),
            b'\r' if held.get(index + 1).is_some_and(|&next| next != b'\n') => {
                return Err(FramingError::BareLineEnd);
            }
            _ => {}
        }
    }
    Ok(None)
}

/// The state after a complete head, according to its headers.
fn parse_framing(head: &[u8]) -> Result<Phase, FramingError> {
    let mut begin = 0;
    let ends = memchr_iter(b'\n', &head[..head.len() - 2]);
    let mut lines = ends.map(|end| &head[std::mem::replace(&mut begin, end + 1)..end]);
    let first = lines.next().unwrap_or_default();
    let is_old = first.trim_ascii_end().ends_with(b"HTTP/1.0");
    let mut told = FramingHeaders::default();
    for (number, line) in lines.enumerate() {
        if number >= HEADERS_MAX {
            return Err(FramingError::TooManyHeaders);
        }
        let line = line.trim_suffix(b"\r");
        if line.first().is_some_and(|byte| is_blank(*byte)) {
            return Err(FramingError::FoldedHeader);
        }
        let Some(colon) = line.iter().position(|&byte| byte == b':') else {
            return Err(FramingError::HeaderWithoutName);
        };
        let (name, value) = (&line[..colon], line[colon + 1..].trim_ascii());
        if name.is_empty() || name.iter().any(|&byte| is_blank(byte)) {
            return Err(FramingError::HeaderWithoutName);
        }
        told.add_header(name, value)?;
    }
    // HTTP/1.0 does not require `Host`.
    if told.hosts > 1 || (told.hosts == 0 && !is_old) {
        return Err(FramingError::NotOneHost);
    }
    match (told.length, told.is_chunked) {
        (Some(_), true) => Err(FramingError::TwoFramings),
        (None, true) if is_old => Err(FramingError::ChunkedInOldVersion),
        (None, true) => Ok(Phase::Chunked(ChunkedState::Size { value: 0, line: 0 })),
        (None | Some(0), false) => Ok(Phase::Head { scanned: 0 }),
        (Some(remaining), false) => Ok(Phase::Body { remaining }),
    }
}

/// The headers so far that determine the framing.
#[derive(Default)]
struct FramingHeaders {
    length: Option<u64>,
    is_chunked: bool,
    hosts: u32,
}

impl FramingHeaders {
    fn add_header(&mut self, name: &[u8], value: &[u8]) -> Result<(), FramingError> {
        let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        if is("content-length") {
            if self.length.replace(parse_content_length(value)?).is_some() {
                return Err(FramingError::RepeatedContentLength);
            }
        } else if is("transfer-encoding") {
            if self.is_chunked || !value.eq_ignore_ascii_case(b"chunked") {
                return Err(FramingError::UnknownTransferEncoding);
            }
            self.is_chunked = true;
        } else if is("host") {
            self.hosts += 1;
            if !is_valid_host(value) {
                return Err(FramingError::InvalidHost);
            }
        } else if is("connection") {
            let mut names = value.split(|&byte| byte == b',').map(<[u8]>::trim_ascii);
            let hides = |name: &[u8]| {
                END_TO_END.iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
            };
            if names.any(hides) {
                return Err(FramingError::HidesHeader);
            }
        }
        Ok(())
    }
}

/// Whether this is a host with an optional port, or nothing (RFC 9112 §3.2).
pub(crate) fn is_valid_host(value: &[u8]) -> bool {
    let (host, port) =
        value.split_at(value.iter().position(|&it| it == b':').unwrap_or(value.len()));
    if !host.is_empty()
        && host.iter().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-'))
        && port.iter().skip(1).all(u8::is_ascii_digit)
    {
        return true; // Most hosts, without a copy.
    }
    let Ok(authority) = Authority::try_from(value) else { return value.is_empty() };
    let port = authority.as_str().strip_prefix(authority.host());
    port.is_some_and(|port| {
        port.is_empty()
            || port.strip_prefix(':').is_some_and(|port| port.bytes().all(|it| it.is_ascii_digit()))
    })
}

fn parse_content_length(value: &[u8]) -> Result<u64, FramingError> {
    // `u64::from_str` would accept a sign.
    let digits = !value.is_empty() && value.iter().all(u8::is_ascii_digit);
    let number = str::from_utf8(value).ok().filter(|_| digits);
    number.and_then(|text| text.parse().ok()).ok_or(FramingError::InvalidContentLength)
}

fn is_blank(byte: u8) -> bool {
    byte == b' ' || byte == b'\t'
}

/// The position in a chunked body (RFC 9112 §7.1). `line` counts the bytes of a line, to limit it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChunkedState {
    Size {
        value: u64,
        line: u32,
    },
    /// Blanks after the size, which only an extension may follow.
    Blank {
        value: u64,
        line: u32,
    },
    Extension {
        value: u64,
        line: u32,
    },
    SizeLineFeed {
        value: u64,
    },
    Data {
        remaining: u64,
    },
    DataReturn,
    DataLineFeed,
    /// `line` counts the whole trailer section; `empty`: the current line has no byte yet.
    Trailer {
        line: u32,
        empty: bool,
    },
    TrailerLineFeed {
        line: u32,
        empty: bool,
    },
}

impl ChunkedState {
    /// Follows the body through `bytes`: how many of them belong to it, and whether it ended.
    fn scan(&mut self, bytes: &[u8]) -> io::Result<(usize, bool)> {
        let mut index = 0;
        while index < bytes.len() {
            if let Self::Data { remaining } = *self {
                let here = (bytes.len() - index) as u64;
                let data = remaining.min(here);
                index += usize::try_from(data).expect("no more than what is held");
                *self = match remaining - data {
                    0 => Self::DataReturn,
                    remaining => Self::Data { remaining },
                };
                continue;
            }
            let ended = self.step(bytes[index])?;
            index += 1;
            if ended {
                return Ok((index, true));
            }
        }
        Ok((index, false))
    }

    /// Processes one byte outside of the data; `true` if it was the last of the body.
    fn step(&mut self, byte: u8) -> io::Result<bool> {
        *self = match (*self, byte) {
            (Self::Size { value, line }, _) if byte.is_ascii_hexdigit() => {
                let digit = char::from(byte).to_digit(16).unwrap_or(0);
                let value =
                    value.checked_mul(16).ok_or_else(malformed_chunk_error)? + u64::from(digit);
                Self::Size { value, line: increment_line_length(line)? }
            }
            (Self::Size { value, line: 1.. } | Self::Extension { value, .. }, b'\r') => {
                Self::SizeLineFeed { value }
            }
            (Self::Size { value, line: line @ 1.. } | Self::Blank { value, line }, b';') => {
                Self::Extension { value, line }
            }
            (Self::Size { value, line: line @ 1.. } | Self::Blank { value, line }, _)
                if is_blank(byte) =>
            {
                Self::Blank { value, line: increment_line_length(line)? }
            }
            (Self::Extension { value, line }, _) if byte != b'\n' => {
                Self::Extension { value, line: increment_line_length(line)? }
            }
            (Self::SizeLineFeed { value: 0 }, b'\n') => Self::Trailer { line: 0, empty: true },
            (Self::SizeLineFeed { value }, b'\n') => Self::Data { remaining: value },
            (Self::DataReturn, b'\r') => Self::DataLineFeed,
            (Self::DataLineFeed, b'\n') => Self::Size { value: 0, line: 0 },
            (Self::Trailer { line, empty }, b'\r') => Self::TrailerLineFeed { line, empty },
            (Self::Trailer { line, .. }, _) if byte != b'\n' => {
                Self::Trailer { line: increment_line_length(line)?, empty: false }
            }
            (Self::TrailerLineFeed { empty: true, .. }, b'\n') => return Ok(true),
            (Self::TrailerLineFeed { line, .. }, b'\n') => Self::Trailer { line, empty: true },
            _ => return Err(malformed_chunk_error()),
        };
        Ok(false)
    }
}

fn increment_line_length(line: u32) -> io::Result<u32> {
    if line < CHUNK_LINE_BYTES_MAX { Ok(line + 1) } else { Err(malformed_chunk_error()) }
}

fn malformed_chunk_error() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the chunked body is malformed")
}

#[cfg(test)]
mod tests;
