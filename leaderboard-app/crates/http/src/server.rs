//! The HTTP server of nodes and the balancer. It accepts connections up to a limit, serves them
//! with hyper or h2, bounds everything that a client could use up, and drains connections at shutdown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use raft_env::net::{Listener, Stream};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use super::connection::slots::{ConnectionLimit, ConnectionSlot};
use super::connection::stream::ClientStream;
use super::protection::Guard;

mod backlog;
mod busy_body;
mod busy_time;
mod handler;
mod http1;
mod http2;
mod request_gate;
use backlog::Backlog;
pub use handler::{Handler, Limits};
use request_gate::{ACCEPT_BATCH, RequestGate};

/// The pause after a failed accept (no free file descriptors, say), instead of a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long data may stay unconfirmed before the other side counts as vanished.
pub(crate) const VANISHED_TIMEOUT: Duration = Duration::from_secs(30);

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
    let requests = Arc::new(Semaphore::new(limits.connections_max.min(Semaphore::MAX_PERMITS)));
    // Dropping the set ends the task, which the drain needs too.
    let (gate, mut refills) = (RequestGate::new(), JoinSet::new());
    refills.spawn(Arc::clone(&gate).run());
    let server = Server { guard, limits, requests, gate, stopping: stop.subscribe() };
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
        warn!(cut, "some HTTP requests were cut off: they took too long to finish");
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
    /// For the requests of connections with HTTP/2, beyond a few for each.
    requests: Arc<Semaphore>,
    gate: Arc<RequestGate>,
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
        let mut backlog = Backlog::new(listener);
        for place_in_batch in (0..ACCEPT_BATCH).cycle() {
            if place_in_batch == 0 {
                self.gate.pause_accepting().await;
                limit.discard_rate().pause_accepting().await;
            }
            // Ended connections are removed before more begin, so the set stays bounded.
            while connections.try_join_next().is_some() {}
            match backlog.accept().await {
                Ok((stream, client)) => {
                    let Some(client_permit) = self.guard.try_connection_permit(client.ip()) else {
                        debug!(%client, "closed a connection: its client has too many");
                        continue;
                    };
                    let slot = limit.acquire(client_permit).await;
                    let serving =
                        self.clone().serve_connection(stream, handler(client), Arc::clone(&slot));
                    // Boxed, or the task would have room for it twice.
                    let serving = Arc::clone(&slot).serve(Box::pin(serving));
                    connections.spawn(Arc::clone(&self.gate).pace(slot, serving));
                }
                Err(error) => {
                    warn!(%error, "cannot accept an HTTP connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Serves one connection to its last request, or until it switches to another protocol.
    async fn serve_connection<H: Handler>(
        mut self,
        stream: Stream,
        handler: H,
        slot: Arc<ConnectionSlot>,
    ) {
        let Limits { head_timeout, head_bytes_max, .. } = self.limits;
        if let Some(socket) = stream.as_tcp() {
            // Replies are small and complete: waiting to fill a packet would only delay them.
            if let Err(error) = socket.set_nodelay(true) {
                debug!(%error, "cannot set TCP_NODELAY");
            }
            if let Err(error) = set_tcp_user_timeout(socket, head_timeout) {
                debug!(%error, "cannot set TCP_USER_TIMEOUT");
            }
        }
        let accepted = self.guard.negotiate(stream, head_timeout, &mut self.stopping).await;
        let Some((stream, is_http2)) = accepted else { return };
        let stream = ClientStream::new(stream, head_bytes_max, slot.exchange().clone())
            .with_write_timeout(head_timeout, Arc::clone(&slot));
        let Self { limits, requests, gate, stopping, .. } = &mut self;
        let ended = if is_http2 {
            let serving = http2::serve(stream, handler, slot, *limits, requests, gate, stopping);
            Box::pin(serving).await.map_err(|error| error.to_string())
        } else {
            let serving = http1::serve(stream, &handler, &slot, *limits, stopping);
            serving.await.map_err(|error| error.to_string())
        };
        if let Err(error) = ended {
            // Clients come and go as they like: nothing here is the operator's concern.
            debug!(%error, "an HTTP connection failed");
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
