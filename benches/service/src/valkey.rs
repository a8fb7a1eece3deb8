//! Valkey: a primary and two replicas that sync every write. All clients use the primary.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;

use service_bench::Failure;
use service_bench::load::{Client, LIFT, TOP_ROWS, Work};
use service_bench::servers::{Servers, free_addresses, listens};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Why a single writer would measure a timer, and not Valkey.
pub const LONE_WRITER: &str = "not measured: a replica often answers WAITAOF before its sync, and reports \
    the sync only for another client's WAITAOF, or after a second";

/// Starts Valkey, and waits for both replicas. Returns the address of the primary.
pub async fn start(program: &Path, dir: &Path) -> Result<(Servers, SocketAddr), Failure> {
    let addresses = free_addresses(3)?;
    let (primary, mut servers) = (addresses[0], Servers::default());
    for (at, &address) in addresses.iter().enumerate() {
        let name = format!("valkey-{at}");
        let data = dir.join(&name);
        std::fs::create_dir(&data)?;
        let mut options = format!(
            "--bind {} --port {} --appendonly yes --appendfsync always \
             --repl-diskless-sync-delay 0",
            address.ip(),
            address.port()
        );
        if address != primary {
            write!(options, " --replicaof {} {}", primary.ip(), primary.port())?;
        }
        let data = data.display().to_string();
        let arguments = options.split(' ').chain(["--save", "", "--dir", &data]);
        servers.start(&name, program, &arguments.map(String::from).collect::<Vec<_>>(), dir)?;
        listens(address).await?;
    }
    let request = command(&["SET", "ready", "1"]) + &command(&["WAITAOF", "1", "2", "30000"]);
    if Connection::open(primary).await?.exchange(&request, 2).await? != b"*2\r\n:1\r\n:2\r\n" {
        return Err("the replicas of Valkey do not follow".into());
    }
    Ok((servers, primary))
}

/// A connection with one request at a time. Like ours, it implements the protocol (RESP2) itself.
pub struct Connection {
    stream: TcpStream,
    answer: Vec<u8>,
}

impl Connection {
    pub async fn open(to: SocketAddr) -> Result<Self, Failure> {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, answer: Vec::new() })
    }

    /// Sends `count` commands at once and reads all their replies. Returns the last one.
    async fn exchange(&mut self, request: &str, count: usize) -> Result<&[u8], Failure> {
        self.answer.clear();
        self.stream.write_all(request.as_bytes()).await?;
        let (mut begin, mut end, mut failed) = (0, 0, false);
        for _ in 0..count {
            begin = end;
            end = loop {
                if let Some(end) = reply_end(&self.answer, begin) {
                    break end;
                }
                if self.stream.read_buf(&mut self.answer).await? == 0 {
                    return Err("the connection was closed".into());
                }
            };
            failed |= self.answer[begin] == b'-';
        }
        if failed {
            return Err(String::from_utf8_lossy(&self.answer).into());
        }
        Ok(&self.answer[begin..end])
    }
}

fn command(words: &[&str]) -> String {
    let mut command = String::with_capacity(96);
    let _ = write!(command, "*{}\r\n", words.len());
    for word in words {
        let _ = write!(command, "${}\r\n{word}\r\n", word.len());
    }
    command
}

/// The end of the reply that begins at `at`, if all of it has arrived.
fn reply_end(bytes: &[u8], mut at: usize) -> Option<usize> {
    let mut missing = 1;
    while missing > 0 {
        let (kind, rest) = bytes.get(at..)?.split_first()?;
        let line = &rest[..rest.iter().position(|&byte| byte == b'\r')?];
        let number = || line.iter().fold(0, |sum, digit| sum * 10 + usize::from(digit - b'0'));
        at += line.len() + 3;
        missing -= 1;
        match kind {
            _ if line == b"-1" => {}
            b'*' => missing += number(),
            b'$' => at += number() + 2,
            _ => {}
        }
    }
    (at <= bytes.len()).then_some(at)
}

impl Client for Connection {
    async fn run_load(&mut self, work: Work, name: &str) -> Result<(), Failure> {
        let is_right = match work {
            Work::Write | Work::Lift => {
                let points = if work == Work::Lift { LIFT } else { 1 }.to_string();
                let write = command(&["ZINCRBY", "board", &points, name]);
                // The primary and at least one replica have synced.
                let wait = command(&["WAITAOF", "1", "1", "0"]);
                let synced = self.exchange(&(write + &wait), 2).await?;
                matches!(synced, b"*2\r\n:1\r\n:1\r\n" | b"*2\r\n:1\r\n:2\r\n")
            }
            Work::Read => {
                let request = command(&["ZREVRANK", "board", name, "WITHSCORE"]);
                self.exchange(&request, 1).await?.starts_with(b"*")
            }
            Work::Top => {
                let last = (TOP_ROWS - 1).to_string();
                let request = command(&["ZREVRANGE", "board", "0", &last, "WITHSCORES"]);
                let head = format!("*{}\r\n", 2 * TOP_ROWS);
                self.exchange(&request, 1).await?.starts_with(head.as_bytes())
            }
            Work::Batch => return Err("batches are not compared with Valkey".into()),
        };
        if is_right { Ok(()) } else { Err("an unexpected reply".into()) }
    }
}
