//! Request smuggling: each request has another one in its body or right after it, which the server
//! must never execute.

use std::net::SocketAddr;

use service_tests::polling::TEST_TIMEOUT;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The hidden request, which is valid by itself.
pub(crate) const HIDDEN: &str =
    "POST /add_vote?player=hidden HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n";

/// The last request on each connection that is still open.
const LAST: &str = "GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

/// The first request, up to its headers. It must not count as a vote either.
const VOTE: &str =
    "POST /add_vote?player=first HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n";

/// The expected handling of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedHandling {
    /// The server refuses the request with this status, reads nothing after it, and closes the
    /// connection.
    Refused(u16),
    /// The hidden request is the body of this one. The connection stays open.
    ReadAsBody,
}

#[derive(Debug)]
pub(crate) struct SmugglingCase {
    pub(crate) bytes: String,
    pub(crate) handling: ExpectedHandling,
}

/// Headers that make the end or the meaning of the request ambiguous. An empty chunked body
/// follows.
const HEADERS: &[&str] = &[
    // Ambiguous lengths.
    "Content-Length: 0\r\nContent-Length: 69",
    "Content-Length: 0\r\nContent-Length: 0",
    "Content-Length: 0, 69",
    "Content-Length: 0 69",
    "Content-Length: +0",
    "Content-Length: -1",
    "Content-Length: 0x0",
    "Content-Length: 18446744073709551616",
    "Content-Length:",
    // A length and chunks, or two encodings.
    "Content-Length: 69\r\nTransfer-Encoding: chunked",
    "Transfer-Encoding: chunked\r\nContent-Length: 69",
    "Transfer-Encoding: chunked\r\nTransfer-Encoding: identity",
    // Encodings that a lenient parser takes for `chunked`.
    "Transfer-Encoding: xchunked",
    "Transfer-Encoding: identity",
    "Transfer-Encoding: gzip, chunked",
    "Transfer-Encoding: chunked, chunked",
    "Transfer-Encoding: chunked;q=1",
    "Transfer-Encoding: \"chunked\"",
    "Transfer-Encoding: \x0bchunked",
    "Transfer-Encoding: chun\tked",
    "Transfer-Encoding:",
    "Transfer-Encoding : chunked",
    "Content-Length : 75",
    "\x0bTransfer-Encoding: chunked",
    // Malformed lines.
    "X: y\nTransfer-Encoding: chunked",
    "X: y\rTransfer-Encoding: chunked",
    "X: y\r\r\nTransfer-Encoding: chunked",
    "X: y\r\n Transfer-Encoding: chunked",
    "X: y\r\n\tContent-Length: 69",
    "X: y\0",
    "X\0: y",
    "X: \x01",
    "no colon",
    ": no name",
    // Two hosts, or a `Connection` header that names a header needed by the next hop.
    "Host: b",
    "Connection: close, Host",
    "Connection: Content-Length",
    "Connection: Idempotency-Key",
    "Connection: keep-alive\r\nConnection: Authorization",
    "Connection: X-Forwarded-For",
];

/// Malformed request lines, with the headers after them.
const HEADS: &[&str] = &[
    "POST /add_vote?player=first HTTP/1.1\r\n\r\n",
    "POST  /add_vote?player=first HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "POST /add_vote?player=first HTTP/1.1 \r\nHost: localhost\r\n\r\n",
    "POST /add_vote?player=first HTTP/1.2\r\nHost: localhost\r\n\r\n",
    "POST /add_vote?player=first HTTP/2.0\r\nHost: localhost\r\n\r\n",
    "POST /add_vote?player=first\r\nHost: localhost\r\n\r\n",
    "POST /add_vote?player=first HTTP/1.1\n\nHost: localhost\r\n\r\n",
    "POST /add_vote?player=first HTTP/1.1\r\n Host: localhost\r\n\r\n",
    "POST /add_vote?player=first HTTP/1.0\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "POST /add_vote?player=first HTTP/1.0\r\nHost: localhost\r\nHost: b\r\n\r\n",
];

/// Chunked bodies with malformed sizes, line ends or trailers. `HIDDEN` has 0x45 bytes.
const CHUNKS: &[&str] = &[
    "45\n",
    "-1\r\n",
    "+45\r\n",
    "0x45\r\n",
    "45 \r\n",
    " 45\r\n",
    "\r\n",
    ";x\r\n",
    "10000000000000045\r\n",
    "ffffffffffffffff0\r\n",
    "45;x\n\r\n",
    "45;x\ry\r\n",
    "2\r\n{}0\r\n\r\n",
    "2\r\n{}\n0\r\n\r\n",
    "0\r\nX: y\n\r\n",
    "0\r\n\n",
];

/// Unusual headers of an unambiguous request. `HIDDEN` is its body.
const HARMLESS: &[&str] = &[
    "X-HTTP-Method-Override: DELETE",
    "X-Original-URL: /v1/cluster/members/1",
    "Transfer_Encoding: chunked",
    "Connection: X-Hop\r\nX-Hop: 1",
    "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAAP__",
    "Connection: Upgrade\r\nUpgrade: leaderboard-trunk/1",
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13",
    "X-Forwarded-For: 10.0.0.1\r\nForwarded: for=10.0.0.1",
];

/// All requests, each with its expected handling.
pub(crate) fn smuggling_cases() -> Vec<SmugglingCase> {
    let refused =
        |status, bytes| SmugglingCase { bytes, handling: ExpectedHandling::Refused(status) };
    let whole = |bytes| SmugglingCase { bytes, handling: ExpectedHandling::ReadAsBody };
    let mut all = Vec::new();
    for headers in HEADERS {
        all.push(refused(400, format!("{VOTE}{headers}\r\n\r\n0\r\n\r\n{HIDDEN}")));
    }
    for head in HEADS {
        all.push(refused(400, format!("{head}{HIDDEN}")));
    }
    let chunked = format!("{VOTE}Transfer-Encoding: chunked\r\n\r\n");
    for chunks in CHUNKS {
        all.push(refused(400, format!("{chunked}{chunks}{HIDDEN}")));
    }
    let long = "x".repeat(5 << 10);
    all.push(refused(400, format!("{chunked}45;{long}\r\n{HIDDEN}\r\n0\r\n\r\n{HIDDEN}")));
    all.push(refused(400, format!("{chunked}0\r\nX: {long}\r\n\r\n{HIDDEN}")));
    all.push(refused(431, format!("{VOTE}X: {}\r\n\r\n{HIDDEN}", "x".repeat(16 << 10))));
    let length = HIDDEN.len();
    for headers in HARMLESS {
        all.push(whole(format!("{VOTE}{headers}\r\nContent-Length: {length}\r\n\r\n{HIDDEN}")));
    }
    for body in [
        format!("{length:x}\r\n{HIDDEN}\r\n0\r\n\r\n"),
        format!("{length:X};x=\"0\";y\r\n{HIDDEN}\r\n000\r\n\r\n"),
        format!("{length:x}\r\n{HIDDEN}\r\n0\r\nContent-Length: 0\r\nHost: b\r\n\r\n"),
    ] {
        all.push(whole(format!("{chunked}{body}")));
    }
    // A host in the target overrides the header.
    let elsewhere = VOTE.replace("POST /", "POST http://b/");
    all.push(whole(format!("{elsewhere}Content-Length: {length}\r\n\r\n{HIDDEN}")));
    all
}

impl SmugglingCase {
    /// Sends the request, then a harmless one. Returns the statuses of all answers.
    pub(crate) async fn send(&self, address: SocketAddr) -> Vec<u16> {
        let mut stream = TcpStream::connect(address).await.unwrap();
        // The server may have refused the request and closed the connection already.
        let _ = stream.write_all(self.bytes.as_bytes()).await;
        let _ = stream.write_all(LAST.as_bytes()).await;
        let mut answers = Vec::new();
        let reading = tokio::time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut answers)).await;
        let closed = reading.unwrap_or_else(|_| panic!("the connection stays open: {self:?}"));
        closed.unwrap_or_else(|error| panic!("{error}: the answer is lost: {self:?}"));
        let answers = String::from_utf8_lossy(&answers);
        let statuses = answers.split("HTTP/1.1 ").skip(1).map(|answer| answer[..3].parse());
        statuses.collect::<Result<_, _>>().unwrap_or_else(|_| panic!("{answers}"))
    }
}
