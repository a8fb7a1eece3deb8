//! The program `leaderboard` as a child process.

use std::fs::OpenOptions;
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use crate::access::DATA_HOME;
use crate::client::Endpoint;
use crate::polling::TEST_TIMEOUT;
use crate::response::TestResponse;
use crate::worlds;

/// The program that cargo builds for the tests of this package, under its usual name.
pub static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
    let test = std::env::current_exe().unwrap();
    let built = test.ancestors().find(|it| it.join("leaderboard-under-test").exists());
    let directory =
        built.expect("cargo puts it into a directory above the test").join("under-test");
    let link = directory.join("leaderboard");
    std::fs::create_dir_all(directory).unwrap();
    match std::os::unix::fs::symlink("../leaderboard-under-test", &link) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => panic!("{link:?}: {error}"),
        _ => link,
    }
});

/// The size of a file of the log in tests.
pub const SEGMENT_BYTES: u64 = 1 << 20;

/// The program behind a prefix, such as `strace` with its options.
pub fn command_under(prefix: &[String]) -> Command {
    crate::raise_open_files_limit();
    let mut command = Command::new(prefix.first().map_or(&**PROGRAM, Path::new));
    if let [_, options @ ..] = prefix {
        command.args(options).arg(&*PROGRAM);
    }
    // The user's own configuration must not affect the tests.
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("LEADERBOARD_") {
            command.env_remove(name);
        }
    }
    command.env("XDG_DATA_HOME", &*DATA_HOME);
    // A node fills its segments with zeros, which takes longer than many tests. Benchmarks keep the default.
    if cfg!(debug_assertions) {
        command.env("LEADERBOARD_SEGMENT_BYTES", SEGMENT_BYTES.to_string());
    }
    command
}

/// The program with these arguments, whose output the test reads.
pub fn leaderboard_command(words: &[&str]) -> Command {
    let mut command = command_under(&[]);
    command.args(words).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.env("LEADERBOARD_THREADS", threads_of_this_test());
    command
}

/// Four threads or one, by the name of the test, so that both schedulers are used on any machine.
fn threads_of_this_test() -> &'static str {
    let name =
        std::thread::current().name().unwrap_or_default().bytes().map(usize::from).sum::<usize>();
    ["4", "1"][name % 2]
}

/// The command line of a node.
pub struct NodeArguments<'a> {
    pub id: usize,
    pub data_dir: &'a Path,
    pub http: &'a str,
    pub raft: &'a str,
    /// The value of `--peers`.
    pub peers: &'a str,
}

impl<'a> NodeArguments<'a> {
    /// A cluster of one node, on free ports.
    pub fn single(data_dir: &'a Path) -> Self {
        Self { id: 1, data_dir, http: "127.0.0.1:0", raft: "127.0.0.1:0", peers: "1=127.0.0.1:1" }
    }

    pub fn words(&self) -> Vec<String> {
        vec![
            "node".to_owned(),
            format!("--id={}", self.id),
            format!("--data-dir={}", self.data_dir.display()),
            format!("--http={}", self.http),
            format!("--raft={}", self.raft),
            format!("--peers={}", self.peers),
        ]
    }

    pub fn command(&self) -> Command {
        let mut command = leaderboard_command(&[]);
        command.args(self.words());
        command
    }
}

/// A cluster of one node, with its data in `directory`.
pub fn node_command(directory: &Path) -> Command {
    NodeArguments::single(directory).command()
}

/// Appends a new API key to a file of keys, and returns it.
pub fn add_api_key(file: &Path, name: &str, scope: &str) -> String {
    let words = ["key", "new", "--name", name, "--scope", scope];
    let made = leaderboard_command(&words).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let mut file = OpenOptions::new().create(true).append(true).open(file).unwrap();
    file.write_all(&made.stdout).unwrap();
    String::from_utf8(made.stderr).unwrap().lines().last().unwrap().to_owned()
}

/// A child process that is killed if its test fails.
pub struct ChildProcess {
    pub child: Child,
    stderr: BufReader<Box<dyn Read + Send>>,
}

impl ChildProcess {
    pub fn start(mut command: Command) -> Self {
        let mut child = command.spawn().unwrap();
        let stderr = child.stderr.take().unwrap();
        Self { child, stderr: BufReader::new(Box::new(stderr)) }
    }

    /// A child process whose log this does not read.
    pub fn start_without_log(mut command: Command) -> Self {
        let child = command.spawn().unwrap();
        Self { child, stderr: BufReader::new(Box::new(io::empty())) }
    }

    /// Reads the log up to a line with this text, and returns that line. Fails if the child ends
    /// first. If the child hangs, the test runner ends the test.
    pub fn wait_for_log(&mut self, text: &str) -> String {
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
    pub fn rest_of_log(&mut self) -> String {
        let mut rest = String::new();
        self.stderr.read_to_string(&mut rest).unwrap();
        rest
    }

    /// Reads the HTTP address of the node from its log.
    pub fn http_address(&mut self) -> String {
        let line = self.wait_for_log("the node answers HTTP");
        let address = line.split("address").nth(1).unwrap();
        let digits = |c: char| !(c.is_ascii_digit() || c == '.' || c == ':');
        address.trim_matches(digits).trim_start_matches(['=', ':', '"']).to_owned()
    }

    pub fn signal(&self, name: &str) {
        let pid = self.child.id();
        // The shell's own `kill`: a bare Debian has no program of that name.
        let sent = Command::new("sh").args(["-c", &format!("kill -s {name} {pid}")]).status();
        assert!(sent.unwrap().success());
    }

    pub fn exit_code(&mut self) -> Option<i32> {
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

/// Sends one request, such as `GET /livez`, from a test without a runtime.
pub fn request(address: &str, line: &str) -> TestResponse {
    let (method, target) = line.split_once(' ').unwrap();
    worlds::run(Endpoint(address.parse().unwrap()).send(method, target, &[], ""))
}

pub fn wait_until_ready(address: &str) {
    worlds::run(Endpoint(address.parse().unwrap()).wait_until_ready());
}

/// Runs a command to its end. Returns its exit code and standard error.
pub fn run(mut command: Command) -> (Option<i32>, String) {
    let Output { status, stderr, .. } = command.output().unwrap();
    (status.code(), String::from_utf8(stderr).unwrap())
}

/// Runs an operator's command. Returns its exit code, standard output and standard error.
pub fn run_cli(words: &str, endpoints: &[String]) -> (Option<i32>, String, String) {
    let words: Vec<&str> = words.split(' ').collect();
    let mut command = leaderboard_command(&words);
    command.args(["--endpoints", &endpoints.join(",")]);
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code(), text(output.stdout), text(output.stderr))
}

/// Runs a command that must succeed. Returns its output.
pub fn run_cli_ok(words: &str, at: &str) -> String {
    let (code, stdout, stderr) = run_cli(words, &[at.to_owned()]);
    assert_eq!(code, Some(0), "{words}: {stdout}{stderr}");
    stdout
}

/// Starts a node, and waits until it is ready. Also returns its HTTP address.
pub fn start_node(command: Command) -> (ChildProcess, String) {
    let mut running = ChildProcess::start(command);
    let address = running.http_address();
    wait_until_ready(&address);
    (running, address)
}

/// A cluster of one node, and its HTTP address.
pub fn start_single_node(directory: &Path) -> (ChildProcess, String) {
    start_node(node_command(directory))
}
