//! The leaderboard: three nodes and the balancer, over HTTP/1.1.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::load::{BATCH_PLAYERS, BATCH_SCORES, Client, Failure, LIFT, TOP_ROWS, Work};
use crate::servers::{Servers, free_addresses, listens};

/// The HTTP addresses of the balancer and the nodes.
pub struct Endpoints {
    pub balancer: SocketAddr,
    pub nodes: Vec<SocketAddr>,
}

/// How a cluster differs from the default one on loopback.
#[derive(Default)]
pub struct Setup {
    pub node_options: Vec<String>,
    pub balancer_options: Vec<String>,
    /// The caller starts proxies of its own.
    pub without_balancer: bool,
    /// A command and its options, under which each process runs.
    pub wrapper: Vec<String>,
}

/// Starts the nodes and the balancer.
pub async fn start(
    program: &Path,
    dir: &Path,
    setup: &Setup,
) -> Result<(Servers, Endpoints), Failure> {
    let addresses = free_addresses(7)?;
    let (http, raft, listen) = (&addresses[..3], &addresses[3..6], addresses[6]);
    let list = |addresses: &[SocketAddr]| {
        let members = addresses.iter().zip(1..).map(|(address, id)| format!("{id}={address}"));
        members.collect::<Vec<_>>().join(",")
    };
    let mut servers = Servers::none();
    let mut launch = |name: &str, arguments: &[String]| {
        let words = [&setup.wrapper[..], &[program.display().to_string()], arguments].concat();
        servers.start(name, Path::new(&words[0]), &words[1..], dir)
    };
    for at in 0..3 {
        let data = dir.join(format!("node-{}", at + 1));
        let arguments = [
            "node".to_owned(),
            format!("--id={}", at + 1),
            format!("--data-dir={}", data.display()),
            format!("--http={}", http[at]),
            format!("--raft={}", raft[at]),
            format!("--peers={}", list(raft)),
            format!("--http-peers={}", list(http)),
        ];
        let arguments = [&arguments[..], &setup.node_options].concat();
        launch(&format!("node-{}", at + 1), &arguments)?;
    }
    if !setup.without_balancer {
        let nodes = http.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let arguments =
            ["balancer".into(), format!("--listen={listen}"), format!("--nodes={nodes}")];
        launch("balancer", &[&arguments[..], &setup.balancer_options].concat())?;
        listens(listen).await?;
    }
    Ok((servers, Endpoints { balancer: listen, nodes: http.to_vec() }))
}

/// The first number with this name in a node's `GET /v1/cluster`.
async fn cluster_number(node: SocketAddr, name: &str) -> Result<u64, Failure> {
    let state = Connection::open(node).await?.get("/v1/cluster").await?;
    let behind = state.split(&format!("\"{name}\":")).nth(1).unwrap_or_default();
    let digits: String = behind.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().map_err(|_| format!("the node does not tell its {name}").into())
}

/// The current term of the cluster, which rises with each election.
pub async fn term(node: SocketAddr) -> Result<u64, Failure> {
    cluster_number(node, "term").await
}

/// Waits for a leader, and returns its id.
pub async fn leader(node: SocketAddr) -> Result<usize, Failure> {
    let deadline = Instant::now() + Duration::from_secs(30);
    while Instant::now() < deadline {
        if let Ok(leader) = cluster_number(node, "leader").await {
            return Ok(leader.try_into()?);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Err("nobody leads".into())
}

/// A connection with one request at a time. It implements HTTP itself to use little processor time,
/// because the servers run on the same processors.
pub struct Connection {
    to: SocketAddr,
    stream: TcpStream,
    answer: Vec<u8>,
}

impl Connection {
    pub async fn open(to: SocketAddr) -> Result<Self, Failure> {
        Ok(Self { to, stream: connect(to).await?, answer: Vec::new() })
    }

    /// Reads the document at a path.
    pub async fn get(&mut self, path: &str) -> Result<String, Failure> {
        let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n");
        let status = self.exchange(request.as_bytes()).await?;
        if status != 200 {
            return Err(format!("{path} is answered with {status}").into());
        }
        Ok(String::from_utf8_lossy(&self.answer).into_owned())
    }

    /// Adds to the score of a player.
    pub async fn vote(&mut self, name: &str, score: u64) -> Result<(), Failure> {
        match self.exchange(vote(name, score).as_bytes()).await? {
            200 => Ok(()),
            status => Err(format!("a vote is answered with {status}").into()),
        }
    }

    /// Whether the last answer has the last row of the top list. It searches from the end, which
    /// is cheap.
    fn has_last_row(&self) -> bool {
        let row = format!("\"rank\":{TOP_ROWS},");
        self.answer.windows(row.len()).rev().any(|window| window == row.as_bytes())
    }

    /// Sends a request and reads the whole answer. Returns its status.
    async fn exchange(&mut self, request: &[u8]) -> Result<u16, Failure> {
        self.answer.clear();
        self.stream.write_all(request).await?;
        loop {
            if self.stream.read_buf(&mut self.answer).await? == 0 {
                return Err("the connection was closed".into());
            }
            let Some(end) = find(&self.answer, b"\r\n\r\n") else { continue };
            let head = str::from_utf8(&self.answer[..end])?;
            let length = head.lines().filter_map(|line| line.split_once(':'));
            let length = length.filter(|(name, _)| name.eq_ignore_ascii_case("content-length"));
            let length = length.map(|(_, value)| value.trim()).next();
            let length: usize = length.ok_or("an answer without a length")?.parse()?;
            if self.answer.len() >= end + 4 + length {
                return Ok(head.get(9..12).ok_or("no status")?.parse()?);
            }
        }
    }
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes.windows(wanted.len()).position(|window| window == wanted)
}

/// Opens a connection that sends without delay.
pub async fn connect(to: SocketAddr) -> Result<TcpStream, Failure> {
    let stream = TcpStream::connect(to).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

fn post(path: &str, json: &str) -> String {
    format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
         content-length: {}\r\n\r\n{json}",
        json.len()
    )
}

fn vote(name: &str, score: u64) -> String {
    post("/add_vote", &format!("{{\"player\":\"{name}\",\"score\":{score}}}"))
}

fn batch() -> String {
    let score = |_| {
        let (player, score) = (fastrand::u64(..BATCH_PLAYERS), fastrand::u32(1..100));
        format!("{{\"player\":\"player-{player:09}\",\"score\":{score}}}")
    };
    format!("{{\"scores\":[{}]}}", (0..BATCH_SCORES).map(score).collect::<Vec<_>>().join(","))
}

impl Client for Connection {
    async fn run_load(&mut self, work: Work, name: &str) -> Result<(), Failure> {
        let request = match work {
            Work::Write => vote(name, 1),
            Work::Lift => vote(name, LIFT),
            Work::Top => {
                format!(
                    "GET /v1/boards/default/top?n={TOP_ROWS} HTTP/1.1\r\nhost: localhost\r\n\r\n"
                )
            }
            Work::Batch => post("/v1/boards/default/scores", &batch()),
            Work::Read => {
                format!("GET /player_rankings?player={name} HTTP/1.1\r\nhost: localhost\r\n\r\n")
            }
        };
        let status = match self.exchange(request.as_bytes()).await {
            Ok(status) => status,
            Err(error) => {
                // A late answer on the old connection would be taken for the next one.
                self.stream = connect(self.to).await?;
                return Err(error);
            }
        };
        if status == 200 && work == Work::Top && !self.has_last_row() {
            return Err("the top list is too short".into());
        }
        if status == 200 || work == Work::Read && status == 404 {
            return Ok(());
        }
        if find(&self.answer, b"\r\nconnection: close\r\n").is_some() {
            self.stream = connect(self.to).await?;
        }
        Err(format!("answered with {status}").into())
    }
}
