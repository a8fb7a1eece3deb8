//! Slow and silent clients.

use std::net::SocketAddr;
use std::time::Duration;

use raft_env::net::Stream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The pause between two bytes.
const PAUSE: Duration = Duration::from_millis(10);

/// Longer than any limit in a test.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Connects on the network of the simulation, or else by TCP.
pub(crate) async fn connect(address: SocketAddr) -> std::io::Result<Stream> {
    match raft_env::net::network() {
        Some(network) => network.connect(address).await,
        None => TcpStream::connect(address).await.map(Stream::from),
    }
}

/// Sends `begin`, then one byte after the other until the server closes the connection. Returns its
/// answer.
pub(crate) async fn send_slowly(address: SocketAddr, begin: &str) -> String {
    let mut stream = connect(address).await.unwrap();
    stream.write_all(begin.as_bytes()).await.unwrap();
    let (mut read, mut write) = tokio::io::split(stream);
    let dawdling = async {
        while write.write_all(b"x").await.is_ok() {
            tokio::time::sleep(PAUSE).await;
        }
        std::future::pending::<()>().await;
    };
    let mut answer = Vec::new();
    // A reset ends the connection too, because the client keeps sending.
    let reading = async { while matches!(read.read_buf(&mut answer).await, Ok(1..)) {} };
    let ended = async {
        tokio::select! {
            () = reading => {}
            () = dawdling => {}
        }
    };
    let ended = tokio::time::timeout(TEST_TIMEOUT, ended).await;
    assert!(ended.is_ok(), "it may go on for ever: {begin:?}");
    String::from_utf8_lossy(&answer).into_owned()
}

/// A request without its body, which allows the server to wait for a minute.
const HALF: &[u8] =
    b"POST /add_vote HTTP/1.1\r\nhost: a\r\nrequest-timeout: 60s\r\ncontent-length: 1\r\n\r\n";

/// Opens connections and leaves them silent, half of them after [`HALF`] a request.
pub(crate) async fn open_idle_connections(address: SocketAddr, count: usize) -> Vec<Stream> {
    let mut silent = Vec::new();
    for number in 0..count {
        let mut stream = connect(address).await.unwrap();
        if number % 2 == 0 {
            stream.write_all(HALF).await.unwrap();
        }
        silent.push(stream);
    }
    silent
}
