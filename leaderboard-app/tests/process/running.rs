//! The command as a child process, and a minimal HTTP client.

use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// How long a test waits before it fails.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn leaderboard_command(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_leaderboard"));
    command.args(words).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // The user's own configuration must not affect the tests.
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("LEADERBOARD_") {
            command.env_remove(name);
        }
    }
    command.env("LEADERBOARD_THREADS", threads_of_this_test());
    command
}

/// Four threads or one, by the name of the test, so that both schedulers are used on any machine.
fn threads_of_this_test() -> &'static str {
    let name =
        std::thread::current().name().unwrap_or_default().bytes().map(usize::from).sum::<usize>();
    ["4", "1"][name % 2]
}

/// A cluster of one node, with its data in `directory`.
pub(crate) fn node_command(directory: &Path) -> Command {
    let mut command = leaderboard_command(&["node", "--id", "1", "--http", "127.0.0.1:0"]);
    command.args(["--raft", "127.0.0.1:0", "--peers", "1=127.0.0.1:1", "--data-dir"]);
    command.arg(directory);
    command
}

/// A child process that is killed if its test fails.
pub(crate) struct ChildProcess {
    pub(crate) child: Child,
    stderr: BufReader<Box<dyn Read + Send>>,
}

impl ChildProcess {
    pub(crate) fn start(mut command: Command) -> Self {
        let mut child = command.spawn().unwrap();
        let stderr = child.stderr.take().unwrap();
        Self { child, stderr: BufReader::new(Box::new(stderr)) }
    }

    /// A child process whose log this does not read.
    pub(crate) fn start_without_log(mut command: Command) -> Self {
        let child = command.spawn().unwrap();
        Self { child, stderr: BufReader::new(Box::new(io::empty())) }
    }

    /// Reads the log up to a line with this text, and returns that line. Fails if the child ends
    /// first. If the child hangs, the test runner ends the test.
    pub(crate) fn wait_for_log(&mut self, text: &str) -> String {
        let mut seen = String::new();
        loop {
            let mut line = String::new();
            assert_ne!(self.stderr.read_line(&mut line).unwrap(), 0, "no `{text}` in:\n{seen}");
            if line.contains(text) {
                return line;
            }
            seen.push_str(&line);
        }
    }

    /// The unread log of a child that has ended.
    pub(crate) fn rest_of_log(&mut self) -> String {
        let mut rest = String::new();
        self.stderr.read_to_string(&mut rest).unwrap();
        rest
    }

    /// Reads the HTTP address of the node from its log.
    pub(crate) fn http_address(&mut self) -> String {
        let line = self.wait_for_log("the node answers HTTP");
        let address = line.split("address").nth(1).unwrap();
        let digits = |c: char| !(c.is_ascii_digit() || c == '.' || c == ':');
        address.trim_matches(digits).trim_start_matches(['=', ':', '"']).to_owned()
    }

    pub(crate) fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").args(["-s", name, &pid]).status().unwrap().success());
    }

    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status.code();
            }
            assert!(Instant::now() < deadline, "it does not end");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends one request on its own connection, with `more` header lines. Returns the whole answer.
fn send_raw_request(address: &str, head: &str, more: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TEST_TIMEOUT))?;
    let fixed = "host: a\r\nconnection: close\r\ncontent-length: 0\r\n";
    write!(stream, "{head} HTTP/1.1\r\n{fixed}{more}\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Sends one request, and returns the whole answer.
pub(crate) fn request(address: &str, head: &str) -> String {
    send_raw_request(address, head, "").unwrap()
}

/// Sends one request. Returns the status and body if the answer is complete.
pub(crate) fn try_request(address: &str, head: &str, more: &str) -> Option<(u16, String)> {
    let answer = send_raw_request(address, head, more).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}

pub(crate) fn wait_until_ready(address: &str) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !request(address, "GET /readyz").starts_with("HTTP/1.1 200") {
        assert!(Instant::now() < deadline, "the node does not become ready");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Runs a command to its end. Returns its exit code and standard error.
pub(crate) fn run(mut command: Command) -> (Option<i32>, String) {
    let Output { status, stderr, .. } = command.output().unwrap();
    (status.code(), String::from_utf8(stderr).unwrap())
}

/// Runs an operator's command. Returns its exit code, standard output and standard error.
pub(crate) fn run_cli(words: &str, endpoints: &[String]) -> (Option<i32>, String, String) {
    let words: Vec<&str> = words.split(' ').collect();
    let mut command = leaderboard_command(&words);
    command.args(["--endpoints", &endpoints.join(",")]);
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code(), text(output.stdout), text(output.stderr))
}

/// Runs a command that must succeed. Returns its output.
pub(crate) fn run_cli_ok(words: &str, at: &str) -> String {
    let (code, stdout, stderr) = run_cli(words, &[at.to_owned()]);
    assert_eq!(code, Some(0), "{words}: {stdout}{stderr}");
    stdout
}

/// A cluster of one node, and its HTTP address.
pub(crate) fn start_single_node(directory: &Path) -> (ChildProcess, String) {
    let mut running = ChildProcess::start(node_command(directory));
    let address = running.http_address();
    wait_until_ready(&address);
    (running, address)
}
