//! The HTTP server of nodes and the balancer. It accepts connections up to a limit, serves them
//! with hyper, bounds everything that a client could use up, and drains connections at shutdown.

use std::convert::Infallible;
use std::error::Error;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use raft_env::net::{Listener, Stream};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use super::connection::exchange::TrackedBody;
use super::connection::framing::FramingError;
use super::connection::slots::{BusyGuard, ConnectionLimit, Slot};
use super::connection::stream::ClientStream;
use super::protection::Guard;

/// The pause after a failed accept (no free file descriptors, say), instead of a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long data may stay unconfirmed before the other side counts as vanished.
pub(crate) const VANISHED_TIMEOUT: Duration = Duration::from_secs(30);

/// The smallest buffer that hyper accepts.
const BUFFER_BYTES_MIN: usize = 8 << 10;

/// Logs under the target of the balancer or of a node, by which operators filter. A target must be
/// a constant that depends on no type.
macro_rules! log {
    ($handler:ty, $level:ident, $($line:tt)*) => {
        if <$handler>::IS_BALANCER {
            $level!(target: "leaderboard_app::balancer::server", $($line)*);
        } else {
            $level!(target: "leaderboard_app::rest::server", $($line)*);
        }
    };
}

/// Limits for one client, and for all of them together.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of connections. One more waits for a slot, the others in the system's queue.
    pub connections_max: usize,
    /// How long a client may take to send the head of a request, including the idle time before it,
    /// and to read the next part of an answer.
    pub head_timeout: Duration,
    /// Maximum bytes in the head of a request; a longer one is answered with 431.
    pub head_bytes_max: usize,
    /// How long requests under way may take at shutdown.
    pub drain_timeout: Duration,
}

/// Answers the requests of one client. Dropped when the connection has ended.
pub trait Handler: Clone + Send + Sync + 'static {
    /// Selects the target of log lines.
    const IS_BALANCER: bool = false;

    /// The body of an answer.
    type Body: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>>
        + Send
        + Unpin
        + 'static;

    /// Switches to another protocol, if the request asks for a known one. The connection counts as
    /// busy as long as `busy` is kept.
    fn upgrade(
        &self,
        request: &mut Request<Incoming>,
        busy: impl FnOnce() -> BusyGuard,
    ) -> Option<Response<Self::Body>> {
        let _ = (request, busy);
        None
    }

    /// Answers a request. With a `refusal`, it replaces one that was refused for this reason.
    fn answer(
        &self,
        request: Request<TrackedBody<Incoming>>,
        refusal: Option<FramingError>,
    ) -> impl Future<Output = Response<Self::Body>> + Send;
}

/// Serves until `shutdown` resolves. Then sets `stop` to true, accepts no more connections, and
/// lets requests in progress finish.
pub async fn serve<H: Handler>(
    listener: Listener,
    guard: Arc<Guard>,
    limits: Limits,
    handler: impl Fn(SocketAddr) -> H,
    stop: watch::Sender<bool>,
    shutdown: impl Future<Output = ()>,
) {
    let mut connections = JoinSet::new();
    let server = Server { guard, limits, stopping: stop.subscribe() };
    tokio::select! {
        () = server.accept_loop(&listener, &handler, &mut connections) => {}
        () = shutdown => {}
    }
    drop((listener, server, handler));
    stop.send_replace(true);
    let drained = async {
        while connections.join_next().await.is_some() {}
        stop.closed().await; // Upgraded connections, such as multiplexed ones, hold receivers.
    };
    if timeout(limits.drain_timeout, drained).await.is_err() {
        let cut = connections.len();
        log!(H, warn, cut, "some HTTP requests were cut off: they took too long to finish");
    }
    connections.shutdown().await;
}

/// Ends the connection when the other side has not confirmed data for [`VANISHED_TIMEOUT`], or for
/// as long as a client may pause. By default, systems wait for a quarter of an hour.
fn set_tcp_user_timeout(stream: &TcpStream, pause_max: Duration) -> io::Result<()> {
    let limit = u32::try_from(VANISHED_TIMEOUT.max(pause_max).as_millis()).unwrap_or(u32::MAX);
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(stream, limit)?;
    let _ = (stream, limit);
    Ok(())
}

/// The settings and limits that all connections share.
#[derive(Clone)]
struct Server {
    guard: Arc<Guard>,
    limits: Limits,
    stopping: watch::Receiver<bool>,
}

impl Server {
    /// Accepts connections for ever; when there are too many, the next one waits for a free slot.
    async fn accept_loop<H: Handler>(
        &self,
        listener: &Listener,
        handler: &impl Fn(SocketAddr) -> H,
        connections: &mut JoinSet<()>,
    ) {
        let limit = ConnectionLimit::new(self.limits.connections_max);
        loop {
            // Ended connections are removed before more begin, so the set stays bounded.
            while connections.try_join_next().is_some() {}
            match listener.accept().await {
                Ok((stream, client)) => {
                    let Some(client_permit) = self.guard.try_connection_permit(client.ip()) else {
                        log!(H, debug, %client, "closed a connection: its client has too many");
                        continue;
                    };
                    let slot = limit.acquire(client_permit).await;
                    let serving =
                        self.clone().serve_connection(stream, handler(client), Arc::clone(&slot));
                    connections.spawn(slot.serve(serving));
                }
                Err(error) => {
                    log!(H, warn, %error, "cannot accept an HTTP connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Serves one connection to its last request, or until it switches to another protocol.
    async fn serve_connection<H: Handler>(mut self, stream: Stream, handler: H, slot: Arc<Slot>) {
        let Limits { head_timeout, head_bytes_max, .. } = self.limits;
        if let Some(socket) = stream.as_tcp() {
            // Replies are small and complete: waiting to fill a packet would only delay them.
            if let Err(error) = socket.set_nodelay(true) {
                log!(H, debug, %error, "cannot set TCP_NODELAY");
            }
            if let Err(error) = set_tcp_user_timeout(socket, head_timeout) {
                log!(H, debug, %error, "cannot set TCP_USER_TIMEOUT");
            }
        }
        let received = self.guard.accept(stream, head_timeout, &mut self.stopping).await;
        let Some(stream) = received else { return };
        let exchange = slot.exchange().clone();
        let stream = ClientStream::new(stream, head_bytes_max, exchange.clone())
            .with_write_timeout(head_timeout, Arc::clone(&slot));
        let service = service_fn(|mut request: Request<Incoming>| {
            let (busy, refusal) = (slot.mark_busy(), exchange.framing_error(&request));
            let upgraded = handler.upgrade(&mut request, || slot.mark_busy());
            if upgraded.as_ref().is_some_and(|it| it.status() == StatusCode::SWITCHING_PROTOCOLS) {
                exchange.mark_upgraded();
            }
            let (handler, exchange) = (handler.clone(), exchange.clone());
            async move {
                let response = match upgraded {
                    Some(response) => response,
                    None => {
                        let mut response = handler.answer(exchange.track(request), refusal).await;
                        exchange.close_if_request_unread(response.headers_mut());
                        response
                    }
                };
                Ok::<_, Infallible>(response.map(|body| busy.attach_to_body(body)))
            }
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .auto_date_header(!raft_env::is_simulated()) // It reads the system's clock.
            .header_read_timeout(head_timeout)
            // A client may close its half when it has sent its request, and still wants the answer.
            .half_close(true)
            .max_buf_size(head_bytes_max.max(BUFFER_BYTES_MIN))
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        let ended = {
            // Dropped at the end of this block, to end the wait for an upgrade that does not come.
            let mut connection = pin!(connection);
            let ended = tokio::select! {
                biased; // A request that has arrived is answered, even if the server stops now.
                ended = connection.as_mut() => Some(ended),
                _ = self.stopping.wait_for(|stopping| *stopping) => None,
            };
            match ended {
                Some(ended) => ended,
                None => {
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            }
        };
        if let Err(error) = ended {
            // Clients come and go as they like: nothing here is the operator's concern.
            log!(H, debug, %error, "an HTTP connection failed");
        }
        // Hyper does not close a connection on which a request has asked for another protocol, even
        // if the server has not accepted it.
        if let Some(upgrade) = exchange.take_declined_upgrade()
            && let Ok(connection) = upgrade.await
        {
            // An error only means that the client has left.
            let _ = TokioIo::new(connection).shutdown().await;
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn tcp_user_timeout_covers_longest_client_pause() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        for (pause_max, limit) in [(1, 30_000), (120, 120_000)] {
            set_tcp_user_timeout(&client, Duration::from_secs(pause_max)).unwrap();
            assert_eq!(rustix::net::sockopt::tcp_user_timeout(&client).unwrap(), limit);
        }
    }
}
