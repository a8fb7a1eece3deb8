//! The connection from the operators' page to `leaderboard cluster`, the launcher, which can kill,
//! pause and cut off the nodes that it has started, and submits scores meanwhile.
//!
//! Only that command sets [`BalancerConfig::launcher`]. The launcher listens on a Unix socket, which no browser can reach, and
//! accepts the commands of its terminal. So access is checked here: the balancer has required
//! an admin's key, and a page that sends a command must be our own.
//!
//! [`BalancerConfig::launcher`]: super::BalancerConfig::launcher

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{Method, Request, Response};
use leaderboard_app_http::protection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::problem::{Code, Outcome, Problem};
use crate::status::json_response;

/// Time limit for the launcher's answer.
const LAUNCHER_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum bytes of its answer.
const ANSWER_BYTES_MAX: u64 = 256 << 10;

/// Forwards a command to the launcher, and returns its answer.
pub(crate) async fn forward_command<B>(
    socket: &Path,
    words: &str,
    request: &Request<B>,
    is_open: bool,
) -> Response<Bytes> {
    let (method, headers) = (request.method(), request.headers());
    let unknown = |detail| Problem::new(Code::UnknownPath, detail);
    let refused = if !words.bytes().all(|byte| byte == b'/' || byte.is_ascii_alphanumeric()) {
        Some(unknown("an order is a path such as /lb/launcher/kill/2"))
    } else if words.is_empty() && method != Method::GET && method != Method::HEAD {
        Some(Problem::method_not_allowed("GET, HEAD", "only GET is supported here"))
    } else if !words.is_empty() && method != Method::POST {
        Some(Problem::method_not_allowed("POST", "an order is a POST"))
    } else if words.is_empty() {
        None
    } else {
        let host = headers.get(HOST);
        let foreign = protection::check_origin(headers, host, is_open).err();
        foreign.map(|detail| Problem::new(Code::CrossOrigin, detail))
    };
    if let Some(problem) = refused {
        return problem.response();
    }
    let line = words.replace('/', " ");
    let Ok(stream) = UnixStream::connect(socket).await else {
        return unknown("the launcher does not answer any more").response();
    };
    if let Ok(Ok(answer)) = timeout(LAUNCHER_TIMEOUT, send_command(stream, line.trim())).await {
        return json_response(answer);
    }
    if words.is_empty() {
        return Problem::new(Code::DeadlinePassed, "the launcher did not answer").response();
    }
    let detail = "the launcher did not answer, but the order may take effect";
    Problem::new(Code::DeadlinePassed, detail)
        .with_outcome(Outcome::Unknown)
        .non_idempotent()
        .response()
}

/// Sends one line and reads one document.
async fn send_command(mut stream: UnixStream, line: &str) -> io::Result<Bytes> {
    stream.write_all(format!("{line}\n").as_bytes()).await?;
    let mut answer = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await?;
    if answer.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(answer.into()) }
}
