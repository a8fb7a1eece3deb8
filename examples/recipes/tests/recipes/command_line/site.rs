//! Processes of the guide's first program, with their files in one directory.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

/// Asks until there is an answer.
pub(super) fn eventually<T>(mut ask: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + Duration::from_mins(2);
    loop {
        match ask() {
            Ok(answer) => return answer,
            Err(why) => assert!(Instant::now() < deadline, "{why}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Is killed with the test.
pub(super) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    pub(super) fn signal(&self, name: &str) {
        let kill = format!("kill -s {name} {}", self.child.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }

    pub(super) fn wait_for_log(&self, words: &str) {
        eventually(|| {
            let log = fs::read_to_string(&self.log).unwrap();
            log.contains(words).ok_or(log)
        });
    }

    /// Waits for its end, and returns all that it has printed.
    pub(super) fn ends_with(self, code: i32, words: &str) -> String {
        self.outcome(code, words).unwrap_or_else(|other| panic!("{other}"))
    }

    /// The same, but another end is an error.
    pub(super) fn outcome(mut self, code: i32, words: &str) -> Result<String, String> {
        match self.wait() {
            (Some(ended), said) if ended == code && said.contains(words) => Ok(said),
            (ended, said) => Err(format!("{ended:?}: {said}")),
        }
    }

    fn wait(&mut self) -> (Option<i32>, String) {
        let read = || fs::read_to_string(&self.log).unwrap();
        let status = eventually(|| self.child.try_wait().unwrap().ok_or_else(read));
        (status.code(), read())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Has the settings of the nodes 1 to 5.
pub(super) struct Site {
    directory: TempDir,
    pub(super) raft: [SocketAddr; 6],
    pub(super) http: [SocketAddr; 6],
}

impl Site {
    /// The cluster `prod` begins with so many nodes. The others join.
    pub(super) fn new(initial: usize) -> Self {
        // An address of the loopback network for this process alone. macOS has only 127.0.0.1.
        let [_, a, b, c] = std::process::id().to_be_bytes();
        let reserve = |_| {
            let own = raft_env::net::reserve_port(Ipv4Addr::new(127, 100 + a, b, c));
            own.or_else(|_| raft_env::net::reserve_port(Ipv4Addr::LOCALHOST)).unwrap()
        };
        let (raft, http) = (std::array::from_fn(reserve), std::array::from_fn(reserve));
        let site = Self { directory: tempfile::tempdir().unwrap(), raft, http };
        site.configure("prod", initial, |_| String::new());
        site
    }

    pub(super) fn configure(&self, cluster: &str, initial: usize, more: impl Fn(usize) -> String) {
        let peers = (1..=initial).map(|id| format!("peers.{id} = '{}'\n", self.raft[id]));
        let peers = String::from_iter(peers);
        for id in 1..=5 {
            let (raft, http, join, more) = (self.raft[id], self.http[id], id > initial, more(id));
            let data = self.path(&format!("{cluster}/n{id}"));
            let text = format!(
                "cluster = '{cluster}'\nid = {id}\ndata_dir = {data:?}\nlisten = '{raft}'\n\
                 advertise = '{raft}'\njoin = {join}\nsegment_bytes = '2MiB'\n{peers}{more}\n\
                 [app]\nhttp = '{http}'\n"
            );
            fs::write(self.path(&format!("n{id}.toml")), text).unwrap();
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Runs the node, in another working directory than that of the commands.
    pub(super) fn start(&self, id: usize) -> Process {
        fs::create_dir_all(self.path("home")).unwrap();
        self.spawn_in("home", id, "")
    }

    pub(super) fn spawn(&self, id: usize, words: &str) -> Process {
        self.spawn_in("", id, words)
    }

    fn spawn_in(&self, directory: &str, id: usize, words: &str) -> Process {
        let (file, log) = tempfile::NamedTempFile::new_in(&self.directory).unwrap().keep().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_scoreboard"));
        command.args(words.split_whitespace()).current_dir(self.path(directory));
        command.arg("--config").arg(self.path(&format!("n{id}.toml"))).env_remove("RUST_LOG");
        command.stdin(Stdio::null()).stdout(file.try_clone().unwrap()).stderr(file);
        Process { child: command.spawn().unwrap(), log }
    }

    /// Repeats a command until it ends in this way: a busy machine may cause an election at any time.
    pub(super) fn expect(&self, id: usize, words: &str, code: i32, says: &str) -> String {
        eventually(|| {
            self.spawn(id, words).outcome(code, says).map_err(|other| format!("{words}: {other}"))
        })
    }

    /// Returns a command that has said all this, and still runs. Starts it again if it ends before.
    pub(super) fn spawn_until(&self, id: usize, words: &str, says: &[&str]) -> Process {
        let mut command = self.spawn(id, words);
        eventually(|| {
            let has_ended = command.child.try_wait().unwrap().is_some();
            let said = fs::read_to_string(&command.log).unwrap();
            if has_ended {
                command = self.spawn(id, words);
            }
            (!has_ended && says.iter().all(|part| said.contains(part))).ok_or(said)
        });
        command
    }

    pub(super) fn expect_members(&self, id: usize, voters: &[u64], learners: &[u64]) {
        eventually(|| {
            let said = self.expect(id, "status -o json", 0, "");
            let status: Value = serde_json::from_str(&said).unwrap();
            let members = &status["raft"]["membership"];
            let is_as_wanted = members["voters"] == Value::from(voters)
                && members["learners"] == Value::from(learners);
            is_as_wanted.ok_or(said)
        });
    }

    /// Adds to a score, perhaps more than once, and returns it.
    pub(super) fn add(&self, id: usize, points: u64) -> u64 {
        eventually(|| {
            let mut answer = String::new();
            let mut stream = TcpStream::connect(self.http[id]).map_err(|it| it.to_string())?;
            write!(stream, "POST /add/alice/{points} HTTP/1.0\r\n\r\n").unwrap();
            stream.read_to_string(&mut answer).unwrap();
            answer.rsplit('\n').next().unwrap().parse().map_err(|_| answer)
        })
    }
}
