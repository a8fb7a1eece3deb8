//! One connection with HTTP/1.1.

use std::convert::Infallible;
use std::future::ready;
use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt as _;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::watch;

use super::busy_body::hold_until_sent;
use super::handler::{Handler, Limits};
use crate::connection::slots::ConnectionSlot;
use crate::connection::stream::ClientStream;
use crate::protection::Stream;

/// The smallest buffer that hyper accepts.
const BUFFER_BYTES_MIN: usize = 8 << 10;

/// Serves the connection to its last request, or until it switches to another protocol.
pub(super) async fn serve<H: Handler>(
    stream: ClientStream<Stream>,
    handler: &H,
    slot: &Arc<ConnectionSlot>,
    limits: Limits,
    stopping: &mut watch::Receiver<bool>,
) -> hyper::Result<()> {
    let exchange = slot.exchange();
    let service = service_fn(|mut request: Request<Incoming>| {
        let (busy, refusal) = (slot.mark_busy(), exchange.framing_error(&request));
        let upgraded = handler.upgrade(&mut request, || slot.mark_busy());
        if upgraded.as_ref().is_some_and(|it| it.status() == StatusCode::SWITCHING_PROTOCOLS) {
            exchange.mark_upgraded();
        }
        // Boxed, because hyper would move it several times, and keep its room during a stream.
        let answer = match upgraded {
            Some(response) => ready(response).boxed(),
            None => handler.answer(exchange.track(request), refusal).boxed(),
        };
        answer.map(|mut response| {
            exchange.close_if_request_unread(response.headers_mut());
            Ok::<_, Infallible>(hold_until_sent(response, busy))
        })
    });
    let ended = {
        // Dropped at the end of this block, to end the wait for an upgrade that does not come.
        let mut connection = pin!(
            http1::Builder::new()
                .timer(TokioTimer::new())
                .auto_date_header(!raft_env::is_simulated()) // It reads the system's clock.
                .header_read_timeout(limits.head_timeout)
                // A client may close its half when it has sent its request, and still wants the answer.
                .half_close(true)
                .max_buf_size(limits.head_bytes_max.max(BUFFER_BYTES_MIN))
                .serve_connection(TokioIo::new(stream), service)
                .with_upgrades()
        );
        let ended = tokio::select! {
            biased; // A request that has arrived is answered, even if the server stops now.
            ended = exchange.departure().scope(connection.as_mut()) => Some(ended),
            _ = stopping.wait_for(|stopping| *stopping) => None,
        };
        match ended {
            Some(ended) => ended,
            None => {
                connection.as_mut().graceful_shutdown();
                exchange.departure().scope(connection).await
            }
        }
    };
    // Hyper does not close a connection on which a request has asked for another protocol, even
    // if the server has not accepted it.
    if let Some(upgrade) = exchange.take_declined_upgrade()
        && let Ok(connection) = upgrade.await
    {
        // An error only means that the client has left.
        let _ = TokioIo::new(connection).shutdown().await;
    }
    ended
}
