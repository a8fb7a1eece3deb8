//! Real processes: no acknowledged value is lost when they are killed, or get the wrong database.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use raft_grpc::{BackupReader, NodeConfig, NodeId, StateMachine as _};
use recipes::existing_data;
use serde_json::{Value, json};

/// A process that is killed with the test.
struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// An address of the loopback network for this test alone, so that its ports are free. macOS has
/// only 127.0.0.1.
fn private_loopback_ip() -> String {
    let id = std::process::id();
    let private = format!("127.{}.{}.{}", 100 + (id >> 16) % 100, (id >> 8) % 256, 1 + id % 254);
    if TcpListener::bind((&*private, 0)).is_ok() { private } else { "127.0.0.1".to_owned() }
}

/// An offset at which the ports of four nodes are free. They then lie above the ports that people
/// choose, and below those that the system gives to connections.
static PORT_OFFSET: LazyLock<u16> = LazyLock::new(|| {
    let is_free = |port| TcpListener::bind((private_loopback_ip(), port)).is_ok();
    let ports = || (7001..=7004).chain(9001..=9004);
    (10_000..20_000).step_by(10).find(|offset| ports().all(|port| is_free(port + offset))).unwrap()
});

/// The address of a node: `base` is 7000 for Raft, and 9000 for HTTP.
fn address_of(base: u16, id: u64) -> String {
    format!("{}:{}", private_loopback_ip(), u64::from(base + *PORT_OFFSET) + id)
}

/// The tests share the ports, so they run one at a time.
static PORTS: Mutex<()> = Mutex::new(());

fn node_command(id: u64, data: &Path) -> Command {
    let mut kv = Command::new(env!("CARGO_BIN_EXE_kv"));
    kv.args(["--id", &id.to_string(), "--address", &private_loopback_ip(), "--data"]).arg(data);
    kv.arg(format!("--port-offset={}", *PORT_OFFSET));
    kv
}

fn start(id: u64, data: &Path) -> Node {
    Node(node_command(id, data).stderr(Stdio::null()).spawn().unwrap())
}

/// The status and the body of the answer, if there is one.
fn request(id: u64, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(address_of(9000, id)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    let length = body.len();
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: kv\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )
    .ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let status = answer.split(' ').nth(1)?.parse().ok()?;
    Some((status, answer.split_once("\r\n\r\n")?.1.to_owned()))
}

/// Asks these nodes in turn until one answers with a success. A repeated command has no second effect.
fn retry_until_success(nodes: &[u64], method: &str, path: &str, body: &str) -> String {
    let deadline = Instant::now() + Duration::from_mins(1);
    for id in nodes.iter().cycle() {
        match request(*id, method, path, body) {
            Some((200, answer)) => return answer,
            other => assert!(Instant::now() < deadline, "{method} {path} at node {id}: {other:?}"),
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    unreachable!("there are nodes to ask")
}

/// Runs a subcommand at a node. Returns its exit code, and all that it has printed.
fn operate(id: u64, data: &Path, words: &[&str]) -> (i32, String) {
    let output = node_command(id, data).current_dir(data).args(words).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), said)
}

#[test]
#[ignore = "slow: left to the gate"]
fn acknowledged_values_survive_killed_processes() {
    let _ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = tempfile::tempdir().unwrap();
    let mut nodes: Vec<Node> = (1..=3).map(|id| start(id, directory.path())).collect();
    let all = [1, 2, 3];
    retry_until_success(&all, "PUT", "/keys/color", "blue");
    let (written, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                let key = written.load(Ordering::Relaxed);
                retry_until_success(&all, "PUT", &format!("/keys/{key}"), &key.to_string());
                written.store(key + 1, Ordering::Relaxed);
            }
        });
        for id in [1, 2, 3, 1, 2, 3] {
            let node = &mut nodes[id as usize - 1];
            node.0.kill().unwrap();
            node.0.wait().unwrap();
            // The others go on without it.
            let goal = written.load(Ordering::Relaxed) + 20;
            let deadline = Instant::now() + Duration::from_mins(1);
            while written.load(Ordering::Relaxed) < goal {
                assert!(Instant::now() < deadline, "nothing is written without node {id}");
                std::thread::sleep(Duration::from_millis(5));
            }
            *node = start(id, directory.path());
            retry_until_success(&[id], "GET", "/keys/color", "");
        }
        is_over.store(true, Ordering::Relaxed);
    });
    for id in all {
        assert_eq!(retry_until_success(&[id], "GET", "/keys/color", ""), "blue");
        for key in 0..written.load(Ordering::Relaxed) {
            assert_eq!(
                retry_until_success(&[id], "GET", &format!("/keys/{key}"), ""),
                key.to_string()
            );
        }
        assert!(retry_until_success(&[id], "GET", "/metrics", "").contains("raft_commit_index"));
        let status = retry_until_success(&[id], "GET", "/status", "");
        let status: Value = serde_json::from_str(&status).unwrap();
        assert_eq!(status["raft"]["id"], id);
        assert_eq!(status["raft"]["membership"]["voters"], json!([1, 2, 3]));
    }
    retry_until_success(&all, "DELETE", "/keys/color", "");
    assert_eq!(request(3, "GET", "/keys/color", "").unwrap().0, 404);
}

#[test]
#[ignore = "slow: left to the gate"]
fn start_with_database_of_another_cluster_is_refused() {
    let _ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    let [ours, theirs] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for data in [&ours, &theirs] {
        let _nodes = [1, 2, 3].map(|id| start(id, data.path()));
        let status =
            || serde_json::from_str(&retry_until_success(&[3], "GET", "/status", "")).unwrap();
        let has_id = |status: Value| {
            let index = |name: &str| status["raft"][name].as_u64();
            !status["cluster_id"].is_null() && index("durable") >= index("commit")
        };
        let deadline = Instant::now() + Duration::from_mins(1);
        while !has_id(status()) {
            assert!(Instant::now() < deadline, "node 3 does not learn the id of its cluster");
            retry_until_success(&[3], "DELETE", "/keys/color", "");
        }
        // Node 3 applies this after it has saved the id.
        retry_until_success(&[3], "PUT", "/keys/color", "blue");
        retry_until_success(&[3], "GET", "/keys/color", "");
    }
    let database = |data: &tempfile::TempDir| data.path().join("n3/state.redb");
    std::fs::copy(database(&theirs), database(&ours)).unwrap();
    let mut node = Node(node_command(3, ours.path()).stderr(Stdio::piped()).spawn().unwrap());
    let said = BufReader::new(node.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    let mut ends = said.filter(|line| line.starts_with("kv:") || line.contains("listening"));
    let last = ends.next().unwrap();
    assert!(last.contains("another cluster"), "{last}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn failed_write_has_status_of_its_outcome() {
    let _ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = tempfile::tempdir().unwrap();
    let mut nodes: Vec<(u64, Node)> = (1..=3).map(|id| (id, start(id, directory.path()))).collect();
    retry_until_success(&[1], "PUT", "/keys/color", "blue");
    assert_eq!(request(1, "PUT", "/keys/color", &"x".repeat(1 << 20)).unwrap().0, 413);
    let status = retry_until_success(&[1], "GET", "/status", "");
    let status: Value = serde_json::from_str(&status).unwrap();
    let leader = status["raft"]["leader"].as_u64().unwrap_or(1);
    nodes.retain(|(id, _)| *id == leader);
    // The lone leader appends commands until it notices that it has lost its majority. On a busy
    // machine that may come first, so the reason in the answer says which status is right.
    loop {
        match request(leader, "PUT", "/keys/color", "red").unwrap() {
            (504, why) if why.starts_with("outcome unknown") => {}
            (503, why) if why.starts_with("not applied") => break,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn member_change_whose_leader_dies_has_unknown_outcome() {
    let _ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = tempfile::tempdir().unwrap();
    let mut nodes: Vec<(u64, Node)> = (1..=3).map(|id| (id, start(id, directory.path()))).collect();
    for id in 1..=3 {
        retry_until_success(&[id], "PUT", "/keys/color", "blue");
    }
    let status = || -> Value {
        serde_json::from_str(&retry_until_success(&[1], "GET", "/status", "")).unwrap()
    };
    let leader = status()["raft"]["leader"].as_u64().unwrap_or(1);
    let follower = 1 + leader % 3;
    // Node 4 does not run, so it is added and then waits for its promotion.
    let (data, address) = (directory.path().to_owned(), address_of(7000, 4));
    let change =
        std::thread::spawn(move || operate(follower, &data, &["members", "add", "4", &address]));
    let deadline = Instant::now() + Duration::from_mins(1);
    while status()["raft"]["membership"]["learners"] != json!([4]) {
        assert!(Instant::now() < deadline, "node 4 is not added");
    }
    nodes.retain(|(id, _)| *id == follower);
    let (code, said) = change.join().unwrap();
    assert!(code == 1 && said.contains("may have taken effect"), "{said}");
}

/// Creates the directories of a cluster that begins with a database in which the color is blue.
fn bootstrap_with_existing_data(data: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let file = data.join("existing.redb");
    let database = redb::Database::create(&file)?;
    let change = database.begin_write()?;
    let values = redb::TableDefinition::<&[u8], &[u8]>::new("values");
    change.open_table(values)?.insert(&b"color"[..], &b"blue"[..])?;
    change.commit()?;
    drop(database);
    existing_data::export(&store::Store::open(&file).map_err(|it| it.to_string())?, data)?;
    let address = |id: NodeId| (id, address_of(7000, id.get()));
    let peers = BTreeMap::from_iter((1..=3).filter_map(NodeId::new).map(address));
    for (&id, address) in &peers {
        let log = data.join(format!("{id}/raft"));
        existing_data::bootstrap(
            data,
            &NodeConfig::new("kv", id, log, address.parse()?, peers.clone()),
        )?;
    }
    Ok(())
}

#[test]
#[ignore = "slow: left to the gate"]
fn existing_data_reaches_member_and_backups_of_command_line() {
    let _ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    let data = tempfile::tempdir().unwrap();
    bootstrap_with_existing_data(data.path()).unwrap();
    let nodes = [1, 2, 3].map(|id| start(id, data.path()));
    let _new =
        Node(node_command(4, data.path()).arg("--join").stderr(Stdio::null()).spawn().unwrap());
    let succeed = |id, words: &[&str]| {
        let deadline = Instant::now() + Duration::from_mins(2);
        while let (1.., said) = operate(id, data.path(), words) {
            assert!(Instant::now() < deadline, "{words:?}: {said}");
        }
    };
    succeed(1, &["members", "replace", "3", "4", &address_of(7000, 4)]);
    succeed(1, &["transfer", "4"]);
    assert_eq!(retry_until_success(&[4], "GET", "/keys/color", ""), "blue");
    succeed(4, &["backup", "save", "saved"]);

    drop(nodes);
    let (code, said) = operate(1, data.path(), &["backup", "rescue", "rescued"]);
    assert!(code == 3 && said.contains("--change-state"), "{said}");
    succeed(1, &["backup", "rescue", "rescued", "--change-state"]);
    for file in ["saved", "rescued"].map(|name| data.path().join(name)) {
        let mut backup = BackupReader::new(std::fs::File::open(&file).unwrap()).unwrap();
        let empty = store::Store::open(&file.with_extension("redb")).unwrap();
        let restored = empty.restore(&mut backup).unwrap();
        assert_eq!(restored.get("color").unwrap().unwrap(), b"blue");
    }
}

#[test]
fn command_of_unknown_kind_or_cut_short_is_not_known() {
    let put = store::put("key", b"");
    assert!(store::Store::knows(&put) && store::Store::knows(&store::delete("key")));
    for command in [&b""[..], b"Xkey", &put[..put.len() - 1]] {
        assert!(!store::Store::knows(command), "{command:?}");
    }
}
