//! An HTTP/1.1 connection that is kept alive, over the simulated network or TCP.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use raft_env::net::{self, Stream};
use tokio::net::TcpStream;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) enum Failure {
    NotSent,
    /// The request may have arrived.
    NoAnswer,
}

pub(super) struct Connection {
    pub(super) endpoint: String,
    open: Option<OpenConnection>,
}

/// Dropping it closes the connection.
pub(super) struct OpenConnection {
    sender: SendRequest<Full<Bytes>>,
    task: AbortHandle,
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Connection {
    pub(super) fn for_endpoint(endpoint: &str) -> Self {
        Self { endpoint: endpoint.to_owned(), open: None }
    }

    /// Sends the request once, and connects first if necessary.
    pub(super) async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
        client_timeout: Duration,
    ) -> Result<Response<Bytes>, Failure> {
        let deadline = Instant::now() + client_timeout;
        let (response, open) = self.send_head(request, client_timeout).await?;
        let (head, body) = response.into_parts();
        let Ok(Ok(body)) = timeout_at(deadline, body.collect()).await else {
            return Err(Failure::NoAnswer);
        };
        self.open = Some(open);
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    /// The same, but returns before the body, with the connection on which that arrives.
    pub(super) async fn send_head(
        &mut self,
        request: Request<Full<Bytes>>,
        client_timeout: Duration,
    ) -> Result<(Response<Incoming>, OpenConnection), Failure> {
        let (now, kept) = (Instant::now(), self.open.take());
        let ready = async {
            if let Some(mut open) = kept
                && open.sender.ready().await.is_ok()
            {
                return Ok(open);
            }
            connect(&self.endpoint).await
        };
        let ready = timeout_at(now + client_timeout.min(CONNECT_TIMEOUT), ready).await;
        let Ok(Ok(mut open)) = ready else { return Err(Failure::NotSent) };
        let answer = timeout_at(now + client_timeout, open.sender.send_request(request)).await;
        let Ok(Ok(response)) = answer else { return Err(Failure::NoAnswer) };
        Ok((response, open))
    }
}

async fn connect(endpoint: &str) -> io::Result<OpenConnection> {
    let stream: Stream = if let Some(network) = net::network() {
        if let Ok(address) = endpoint.parse() {
            network.connect(address).await?
        } else {
            let (host, port) = endpoint.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
            let port = port.parse().map_err(io::Error::other)?;
            let hosts = network.lookup(host.to_owned()).await?;
            net::connect_any(&*network, &hosts, port, CONNECT_TIMEOUT).await?
        }
    } else {
        let stream = TcpStream::connect(endpoint).await?;
        stream.set_nodelay(true)?;
        stream.into()
    };
    let (sender, driver) =
        http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    Ok(OpenConnection { sender, task: tokio::spawn(driver).abort_handle() })
}
