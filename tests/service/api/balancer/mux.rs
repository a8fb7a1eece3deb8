//! The node's end of a multiplexed connection, written from the description of the protocol,
//! independent of the code under test; and `both_ways`, which runs a test with and without
//! multiplexing.

use std::future::Future;
use std::io;

use bytes::Bytes;
use http::header::{CONNECTION, UPGRADE};
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use leaderboard_app::balancer::BalancerConfig;
use service_tests::polling::with_timeout;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::fake::Node;
use super::harness::{TestBalancer, test_config};

const PROTOCOL: HeaderValue = HeaderValue::from_static("leaderboard-trunk/1");

/// The connections that carry requests to the nodes of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    /// Each request has its own connection, because the nodes do not know multiplexing.
    Pooled,
    /// All requests to a node share one multiplexed connection.
    Mux,
}

/// Turns each function that takes a [`Transport`] into two tests, for a function of `worlds`.
/// The quick suite runs only `multiplexed`, unless the name is marked as slow.
macro_rules! both_ways {
    ($runner:ident: $($(#[$marker:meta])* $test:ident),+ $(,)?) => {$(
        mod $test {
            #[test]
            #[ignore = "slow: left to the gate"]
            fn pooled() {
                service_tests::worlds::$runner(super::$test(crate::balancer::mux::Transport::Pooled));
            }

            #[test]
            $(#[$marker])*
            fn multiplexed() {
                service_tests::worlds::$runner(super::$test(crate::balancer::mux::Transport::Mux));
            }
        }
    )+};
}
pub(crate) use both_ways;

impl Transport {
    /// A balancer that sends requests to these nodes in this way.
    pub(crate) async fn start_balancer(self, nodes: &[&Node]) -> TestBalancer {
        self.start_with_config(test_config(nodes), nodes).await
    }

    /// Like [`Self::start_balancer`], with this configuration.
    pub(crate) async fn start_with_config(
        self,
        config: BalancerConfig,
        nodes: &[&Node],
    ) -> TestBalancer {
        for node in nodes {
            node.set_mux_support(self == Self::Mux);
        }
        let front = TestBalancer::with_config(config).await;
        if self == Self::Mux {
            wait_for_mux(&front, nodes.len()).await;
        }
        front
    }
}

/// A request that returns how it came: [`MULTIPLEXED`] or alone. The node does not record it.
pub(crate) const WHICH_WAY: &str = "/which-way";
pub(crate) const MULTIPLEXED: &str = "multiplexed";

/// Waits until all nodes are reached on multiplexed connections, which the balancer opens in the
/// background. Sends whole rounds of requests, so that the next request goes to the same node as
/// before.
pub(crate) async fn wait_for_mux(front: &TestBalancer, nodes: usize) {
    let asking = async {
        loop {
            let mut multiplexed = 0;
            for _ in 0..nodes {
                multiplexed += usize::from(front.get(WHICH_WAY).await.text() == MULTIPLEXED);
            }
            if multiplexed == nodes {
                return;
            }
        }
    };
    with_timeout("all nodes to be asked on multiplexed connections", asking).await;
}

/// Accepts an upgrade. The connection is multiplexed after the response is written.
pub(crate) fn accept_upgrade<B: Default>(
    request: &mut Request<Incoming>,
) -> (Response<B>, OnUpgrade) {
    assert_eq!(request.headers().get(UPGRADE), Some(&PROTOCOL));
    let response =
        Response::builder().status(101).header(CONNECTION, "upgrade").header(UPGRADE, PROTOCOL);
    (response.body(B::default()).unwrap(), hyper::upgrade::on(request))
}

/// Answers the requests on a multiplexed connection until the balancer closes it. An answer that is
/// an error breaks the connection; an answer without a response is an empty frame.
pub(crate) async fn serve<F>(
    connection: Upgraded,
    answer: impl Fn(Request<Bytes>) -> F,
) -> io::Result<()>
where
    F: Future<Output = io::Result<Option<Response<Full<Bytes>>>>> + Send + 'static,
{
    let (mut read, mut write) = tokio::io::split(TokioIo::new(connection));
    let (frames, mut outgoing) = mpsc::channel::<io::Result<Vec<u8>>>(16);
    // Dropping this future drops the set, so a killed node sends no more answers.
    let mut answers = JoinSet::new();
    let reading = async {
        let frames = frames;
        while let Some((number, message)) = read_frame(&mut read).await? {
            let (answering, frames) = (answer(parse_request(&message)), frames.clone());
            answers.spawn(async move {
                let frame = match answering.await {
                    Ok(Some(response)) => {
                        Ok(encode_frame(number, &encode_response(response).await))
                    }
                    Ok(None) => Ok(encode_frame(number, b"")),
                    Err(error) => Err(error),
                };
                // This fails if the connection has broken.
                let _ = frames.send(frame).await;
            });
        }
        io::Result::Ok(())
    };
    let writing = async {
        while let Some(frame) = outgoing.recv().await {
            write.write_all(&frame?).await?;
        }
        io::Result::Ok(())
    };
    tokio::try_join!(reading, writing).map(|_| ())
}

/// Reads the number and the message of the next frame. `None` at the end.
async fn read_frame(read: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<(u64, Vec<u8>)>> {
    let number = match read.read_u64().await {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        number => number?,
    };
    let mut message = vec![0; read.read_u32().await? as usize];
    read.read_exact(&mut message).await?;
    Ok(Some((number, message)))
}

fn encode_frame(number: u64, message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).unwrap();
    [&number.to_be_bytes()[..], &length.to_be_bytes(), message].concat()
}

fn parse_request(message: &[u8]) -> Request<Bytes> {
    let end = message.windows(4).position(|four| four == b"\r\n\r\n").expect("a head has an end");
    let head = str::from_utf8(&message[..end]).unwrap();
    let mut lines = head.split("\r\n");
    let first: Vec<_> = lines.next().unwrap().split(' ').collect();
    let [method, target, "HTTP/1.1"] = first[..] else { panic!("no request line: {first:?}") };
    let mut request = Request::builder().method(method).uri(target);
    for line in lines {
        let (name, value) = line.split_once(':').expect("a header has a colon");
        request = request.header(name, value.trim());
    }
    request.body(Bytes::copy_from_slice(&message[end + 4..])).unwrap()
}

async fn encode_response(response: Response<Full<Bytes>>) -> Vec<u8> {
    let (head, body) = response.into_parts();
    let mut message = format!("HTTP/1.1 {}\r\n", head.status).into_bytes();
    for (name, value) in &head.headers {
        message.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    message.extend(b"\r\n");
    message.extend(body.collect().await.unwrap().to_bytes());
    message
}
