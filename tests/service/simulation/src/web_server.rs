//! Another program at a node's address: a web server that gives one answer to every request.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use raft_env::net::{Listener, Stream};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::task::JoinSet;

use crate::server::HTTP_PORT;

/// The first lines of the answers. The last is no HTTP.
pub(crate) const ANSWERS: [&str; 6] = [
    "HTTP/1.1 200 OK",
    "HTTP/1.1 200 OK",
    "HTTP/1.1 302 Found",
    "HTTP/1.1 404 Not Found",
    "HTTP/1.1 500 Internal Server Error",
    "220 ready",
];

/// Serves for ever.
///
/// # Panics
/// If one of these balancers sends a key, or anything but a probe.
pub(crate) async fn serve(answer: &'static str, balancers: Vec<IpAddr>) {
    let address = (Ipv4Addr::UNSPECIFIED, HTTP_PORT).into();
    let listener = Listener::bind(address).await.expect("the machine has no other process");
    let mut connections = JoinSet::new();
    while let Ok((stream, peer)) = listener.accept().await {
        connections.spawn(answer_one(stream, answer, balancers.contains(&peer.ip())));
    }
}

async fn answer_one(stream: Stream, answer: &str, is_balancer: bool) -> io::Result<()> {
    let (mut lines, mut head) = (BufReader::new(stream).lines(), String::new());
    while let Some(line) = lines.next_line().await?.filter(|line| !line.is_empty()) {
        head += &(line + "\n");
    }
    let probes = ["GET /readyz?level=stale ", "GET /readyz "];
    let is_probe = probes.iter().any(|it| head.starts_with(it)) && !head.contains("authorization");
    assert!(
        !is_balancer || is_probe || head.is_empty(),
        "stranger: a balancer has sent another web server this request:\n{head}"
    );
    let (mut stream, rest) = (lines.into_inner(), "connection: close\r\ncontent-length: 2");
    stream.write_all(format!("{answer}\r\n{rest}\r\n\r\n{{}}").as_bytes()).await?;
    // An unread body would reset the connection.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
}
