//! Clients that break the rules of HTTP: with any bytes, slowly, or silently.

use std::net::SocketAddr;
use std::time::Duration;

use raft_env::net::Stream;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::polling::{TEST_TIMEOUT, with_timeout};

/// The pause between two bytes.
const PAUSE: Duration = Duration::from_millis(10);

/// Connects on the network of the simulation, or else by TCP.
pub async fn connect(address: SocketAddr) -> std::io::Result<Stream> {
    match raft_env::net::network() {
        Some(network) => network.connect(address).await,
        None => {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(stream.into())
        }
    }
}

/// A client that can send any bytes.
pub struct RawClient(pub BufReader<Stream>);

impl RawClient {
    pub async fn connect(address: SocketAddr) -> Self {
        Self(BufReader::new(connect(address).await.unwrap()))
    }

    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.write_all(bytes.as_ref()).await.unwrap();
    }

    /// Waits for a reply without consuming it.
    pub async fn wait_for_reply(&mut self) {
        with_timeout("a raw reply", self.0.fill_buf()).await.unwrap();
    }

    /// Reads until `expected` has arrived.
    pub async fn read_until(&mut self, expected: &str) -> String {
        let mut received = Vec::new();
        let reading = async {
            while !String::from_utf8_lossy(&received).contains(expected) {
                assert_ne!(self.0.read_buf(&mut received).await.unwrap(), 0, "closed too early");
            }
        };
        with_timeout("a raw reply", reading).await;
        String::from_utf8_lossy(&received).into_owned()
    }

    /// Reads until the server closes the connection, which must not be a reset.
    pub async fn read_to_close(&mut self) -> String {
        let mut received = Vec::new();
        let reading = async { while self.0.read_buf(&mut received).await.unwrap() > 0 {} };
        with_timeout("the connection to be closed", reading).await;
        String::from_utf8_lossy(&received).into_owned()
    }
}

/// Sends `begin`, then one byte after the other until the server closes the connection. Returns its
/// answer.
pub async fn send_slowly(address: SocketAddr, begin: &str) -> String {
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
    b"POST /add_vote HTTP/1.1\r\nhost: localhost\r\nrequest-timeout: 60s\r\ncontent-length: 1\r\n\r\n";

/// Opens connections and leaves them silent, half of them in the middle of a request.
pub async fn open_idle_connections(address: SocketAddr, count: usize) -> Vec<Stream> {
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
