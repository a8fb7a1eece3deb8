//! Event streams through the balancer, which may stay open for any time.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use service_tests::polling::with_timeout;
use service_tests::worlds::simulate;
use tokio::sync::mpsc;

use super::fake::{Node, ProbeReply, streaming_behaviour};
use super::harness::{TestBalancer, test_config};

/// Longer than the request timeout in the configuration of [`open_stream`].
const LONG: Duration = Duration::from_millis(600);

/// A balancer in front of one node, and a stream that has begun.
async fn open_stream() -> (Node, TestBalancer, mpsc::Sender<Bytes>, Incoming) {
    let (feed, streaming) = streaming_behaviour();
    let node = Node::start(streaming).await;
    let mut config = test_config(&[&node]);
    (config.request_timeout, config.try_timeout) = (LONG / 2, Some(LONG / 2));
    config.probe_timeout = LONG;
    let front = TestBalancer::with_config(config).await;
    feed.send("first".into()).await.unwrap();
    let request = Request::get("/v1/boards/b/stream").body(Full::default()).unwrap();
    let mut body = front.send(request).await.into_body();
    assert_eq!(next_chunk(&mut body).await.unwrap(), "first");
    (node, front, feed, body)
}

/// The next piece of the stream, or `None` after its end, even if the connection broke.
async fn next_chunk(body: &mut Incoming) -> Option<Bytes> {
    let frame = with_timeout("a piece or the end", body.frame()).await?.ok()?;
    Some(frame.into_data().expect("no trailers"))
}

#[test]
fn stream_outlives_timeouts_and_ends_on_shutdown() {
    simulate(async {
        let (_node, mut front, feed, mut body) = open_stream().await;
        tokio::time::sleep(LONG).await;
        feed.send("second".into()).await.unwrap();
        assert_eq!(next_chunk(&mut body).await.unwrap(), "second");
        front.stop();
        assert_eq!(next_chunk(&mut body).await, None);
    });
}

#[test]
fn stream_ends_when_node_dies() {
    simulate(async {
        let (mut node, _front, _feed, mut body) = open_stream().await;
        node.kill().await;
        assert_eq!(next_chunk(&mut body).await, None);
    });
}

#[test]
fn stream_ends_when_node_hangs() {
    simulate(async {
        let (node, _front, _feed, mut body) = open_stream().await;
        node.set_probe_reply(ProbeReply::Silent);
        assert_eq!(next_chunk(&mut body).await, None);
    });
}
