//! h2 and hyper read the real clock, which must not change a run.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use h2::Reason;
use h2::client::ResponseFuture;
use raft_env::net::Listener;
use raft_grpc::RaftService;
use raft_testkit::{Link, World};
use tonic::codegen::Service as _;
use tonic::codegen::http::Request;

const SECOND: Duration = Duration::from_secs(1);

/// Resets each stream, and remembers that for so much real time.
async fn reset_all_streams(memory: Duration) {
    let listener = Listener::bind(([0; 4], 80).into()).await.expect("the port is free");
    let (stream, _) = listener.accept().await.expect("the client connects");
    let server = h2::server::Builder::new().reset_stream_duration(memory).handshake(stream);
    let mut connection: h2::server::Connection<_, Bytes> = server.await.expect("it is HTTP/2");
    while let Some(Ok((_, mut answer))) = connection.accept().await {
        answer.send_reset(Reason::CANCEL);
    }
}

/// Sends the head of a request, and its body a second later.
async fn send_late_body(address: SocketAddr) -> Result<ResponseFuture, h2::Error> {
    let network = raft_env::net::network().expect("it is simulated");
    let stream = network.connect(address).await.expect("the server listens");
    let (mut client, connection) = h2::client::handshake(stream).await?;
    tokio::spawn(connection);
    let request = Request::post("http://server/").body(()).expect("it is valid");
    let (answer, mut body) = client.send_request(request, false)?;
    tokio::time::sleep(SECOND).await;
    body.send_data(Bytes::from_static(b"late"), true)?;
    Ok(answer)
}

#[test]
fn late_frame_of_reset_stream_gives_same_traffic_whenever_h2_forgets() {
    let [forgotten, remembered] = [Duration::ZERO, 3600 * SECOND].map(|memory| {
        World::run(1, async |world| {
            let (server, client) = (world.machine("server"), world.machine("client"));
            server.spawn(reset_all_streams(memory));
            world.set_link(&server, &client, Link::delayed(4 * SECOND));
            let address = SocketAddr::new(server.ip(), 80);
            let answer = client.spawn(async move { send_late_body(address).await?.await });
            assert_eq!(answer.await.unwrap().unwrap_err().reason(), Some(Reason::CANCEL));
            world.traffic_digest()
        })
    });
    assert_eq!(forgotten, remembered);
}

#[test]
fn answer_of_raft_service_in_simulation_has_fixed_date() {
    World::run(1, async |world| {
        let call = async { RaftService::default().call(Request::new(String::new())).await };
        let answer = world.machine("node").spawn(call).await.unwrap().unwrap();
        assert_eq!(answer.headers()["date"], "Thu, 01 Jan 1970 00:00:00 GMT");
    });
}
