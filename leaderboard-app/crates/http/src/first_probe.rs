//! The first probe: a request without a key, before any other on a new connection.
//!
//! An address can pass to another server at any moment, but a connection stays with the process that
//! has accepted it. So a connection whose first probe a node has answered is safe for keys and writes.

use std::error::Error;
use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, HOST, VIA};
use http::{HeaderValue, Method, Request, Uri, Version};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::client::conn::http1;
use hyper::rt::{Read, Write};
use raft_env::sim;
use tokio::time::timeout;

use crate::body::Body;
use crate::node_answer::{self, REFUSAL_BYTES_MAX, RetryAdvice};

/// Probes check whether the node can serve its own state. Linearizable reads are the wrong test: a
/// node without a leader is not down, and refuses requests in a way that the balancer understands.
pub const PROBE_TARGET: &str = "/readyz?level=stale";

/// The `Via` of a first probe. A balancer answers it itself: to forward it, it would send one in turn.
pub const FIRST_PROBE_VIA: &str = "1.1 leaderboard-balancer (greeting)";

/// Requests have their own time limits. This one ends a first probe for which none waits any more.
const FIRST_PROBE_TIMEOUT: Duration = Duration::from_mins(1);

type AnyError = Box<dyn Error + Send + Sync>;

/// The server refuses plaintext, and so must not be sent a key in it.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("it uses TLS: use https:// instead of http://")]
pub struct TlsRequired;

/// Probes the server of `uri`. Returns whether it keeps the connection open.
///
/// # Errors
/// If no node or balancer answers, or it wants TLS. It need not be ready. Also if the connection ends
/// unannounced: the node may have died, and the next connection may reach another server.
pub(crate) async fn send_first_probe(
    connection: &mut (impl Read + Write + Unpin),
    uri: &Uri,
) -> Result<bool, AnyError> {
    let host = uri.authority().map_or("", |authority| authority.as_str());
    let request = Request::get(PROBE_TARGET)
        .header(HOST, host)
        .header(VIA, HeaderValue::from_static(FIRST_PROBE_VIA))
        .body(Empty::<Bytes>::new())?;
    let (mut sender, driver) = http1::handshake(connection).await?;
    let asking = async {
        let mut answer = sender.send_request(request).await?.map(Body::new);
        let checked = node_answer::check(&mut answer, &Method::GET).await;
        checked.inspect_err(|_| sim::probe("another server answers a first probe"))?;
        let says_close = |value: &HeaderValue| {
            let mut options = value.as_bytes().split(|byte| *byte == b',');
            options.any(|it| it.trim_ascii().eq_ignore_ascii_case(b"close"))
        };
        let may_close = answer.version() == Version::HTTP_10
            || answer.headers().get_all(CONNECTION).iter().any(says_close);
        let body = Body::new(Limited::new(answer.into_body(), REFUSAL_BYTES_MAX)).collect().await?;
        let refusal = serde_json::from_slice::<RetryAdvice>(&body.to_bytes());
        if refusal.is_ok_and(|it| it.code == "tls_required") {
            return Err(TlsRequired.into());
        }
        match sender.ready().await {
            Ok(()) => Ok(true),
            Err(_) if may_close => Ok(false),
            Err(error) => Err(error.into()),
        }
    };
    let driving = async {
        // The sender reports the end of the connection, and its reason.
        let _ = driver.await;
        pending().await
    };
    let first_probe = async {
        tokio::select! {
            biased;
            asked = asking => asked,
            never = driving => never,
        }
    };
    timeout(FIRST_PROBE_TIMEOUT, first_probe).await.map_err(|_| "no answer to a probe")?
}

#[cfg(test)]
mod tests {
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn connection_that_ends_unannounced_fails_the_first_probe() {
        for (header, expected) in [("", None), ("connection: close\r\n", Some(false))] {
            let (client, mut server) = tokio::io::duplex(1024);
            tokio::spawn(async move {
                server.read_u8().await.unwrap();
                let answer =
                    format!("HTTP/1.1 200 OK\r\nraft-node: 1\r\n{header}content-length: 0\r\n\r\n");
                server.write_all(answer.as_bytes()).await.unwrap();
            });
            let probed =
                send_first_probe(&mut TokioIo::new(client), &Uri::from_static("http://node")).await;
            assert_eq!(probed.ok(), expected, "{header:?}");
        }
    }
}
