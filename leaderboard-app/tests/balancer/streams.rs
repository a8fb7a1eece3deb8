//! Event streams through the balancer, which may stay open for any time.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use tokio::sync::mpsc;

use crate::fake::{Node, Probes, stream, within};
use crate::front::{Front, config};
use crate::worlds::simulate;

/// Longer than the request timeout in the configuration of [`following`].
const LONG: Duration = Duration::from_millis(600);

/// A balancer in front of one node, and a stream that has begun.
async fn following() -> (Node, Front, mpsc::Sender<Bytes>, Incoming) {
    let (feed, streaming) = stream();
    let node = Node::start(streaming).await;
    let mut config = config(&[&node]);
    (config.request_timeout, config.try_timeout) = (LONG / 2, LONG / 2);
    config.probe_timeout = LONG;
    let front = Front::with(config).await;
    feed.send("first".into()).await.unwrap();
    let request = Request::get("/v1/boards/b/stream").body(Full::default()).unwrap();
    let mut body = front.send(request).await.into_body();
    assert_eq!(piece(&mut body).await.unwrap(), "first");
    (node, front, feed, body)
}

/// The next piece of the stream, or `None` after its end, even if the connection broke.
async fn piece(body: &mut Incoming) -> Option<Bytes> {
    let frame = within("a piece or the end", body.frame()).await?.ok()?;
    Some(frame.into_data().expect("no trailers"))
}

#[test]
fn they_outlive_all_timeouts_and_end_with_the_balancer() {
    simulate(async {
        let (_node, mut front, feed, mut body) = following().await;
        tokio::time::sleep(LONG).await;
        feed.send("second".into()).await.unwrap();
        assert_eq!(piece(&mut body).await.unwrap(), "second");
        front.stop();
        assert_eq!(piece(&mut body).await, None);
    });
}

#[test]
fn they_end_with_their_node() {
    simulate(async {
        let (mut node, _front, _feed, mut body) = following().await;
        node.kill().await;
        assert_eq!(piece(&mut body).await, None);
    });
}

#[test]
fn they_end_when_their_node_hangs() {
    simulate(async {
        let (node, _front, _feed, mut body) = following().await;
        node.answer_probes(Probes::Silent);
        assert_eq!(piece(&mut body).await, None);
    });
}
