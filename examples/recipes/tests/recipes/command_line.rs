//! The subcommands and signals of the guide's first program, on real processes.

mod site;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;

use raft_grpc::typed::Typed;
use raft_grpc::{Inspector, rescue_backup};
use recipes::scoreboard::Board;
use serde_json::json;
use site::{Site, eventually};

const UNKNOWN: &str = "may have taken effect";

fn count_snapshots(site: &Site) -> usize {
    Inspector::open(site.path("prod/n1")).unwrap().snapshots().unwrap().len()
}

#[test]
fn help_of_each_subcommand_fits_80_columns() {
    let site = Site::new(1);
    let members = ["add", "promote", "remove", "replace", "set-voters"].map(|it| ("members", it));
    let backup = ["save", "verify", "restore", "rescue"].map(|it| ("backup", it));
    let others = ["", "run", "status", "members", "transfer", "backup", "certs"].map(|it| ("", it));
    for (group, name) in [&members[..], &backup, &others].concat() {
        let help = site.spawn(1, &format!("{group} {name} -h")).ends_with(0, "Usage: scoreboard");
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
    }
}

#[test]
fn first_signal_leaves_snapshot_and_no_socket() {
    for signal in ["TERM", "INT"] {
        let site = Site::new(1);
        let node = site.start(1);
        site.add(1, 10);
        node.signal("HUP");
        site.expect(1, "ready", 0, "ready");
        node.signal(signal);
        node.ends_with(0, &format!("stopping because of SIG{signal}"));
        assert_eq!(count_snapshots(&site), 1);
        assert!(!site.path("prod/n1/admin").exists());
        site.spawn(1, "status").ends_with(1, "The node does not run");
    }
}

#[test]
fn signal_before_start_stops_gracefully_despite_further_signals() {
    let site = Site::new(1);
    let file = site.path("n1.toml");
    let settings = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(&file).status().unwrap().success());
    for is_impatient in [false, true] {
        let node = site.start(1);
        // This returns when the node has opened its settings, which it cannot read yet.
        let mut pipe = fs::File::options().write(true).open(&file).unwrap();
        node.signal("TERM");
        node.wait_for_log("stopping because of SIGTERM");
        if is_impatient {
            for signal in ["INT", "TERM"] {
                node.signal(signal);
                node.wait_for_log(&format!("SIG{signal} is ignored while stopping: `kill -9 "));
            }
        }
        pipe.write_all(&settings).unwrap();
        drop(pipe);
        node.ends_with(0, "stopped");
    }
}

#[test]
fn request_that_never_ends_does_not_hold_back_stop() {
    let site = Site::new(1);
    site.configure("prod", 1, |_| "shutdown_grace = '200ms'".into());
    let node = site.start(1);
    site.add(1, 10);
    let mut client = TcpStream::connect(site.http[1]).unwrap();
    client.write_all(b"POST /add/alice/1 HTTP/1.1\r\n").unwrap();
    site.add(1, 0);
    node.signal("TERM");
    node.ends_with(0, "stopped");
}

#[test]
fn failed_start_has_exit_code_of_its_cause() {
    let site = Site::new(1);
    site.spawn(9, "").ends_with(2, "cannot read the settings");
    site.configure("prod", 1, |_| "jion = true".into());
    site.start(1).ends_with(2, "unknown field `jion`");
    let tls = "security.tls = { ca = 'lost', certificate = 'lost', key = 'lost' }";
    site.configure("prod", 1, |_| tls.into());
    site.start(1).ends_with(2, "cannot read lost");
    site.configure("prod", 1, |_| String::new());
    let taken = TcpListener::bind(site.http[1]).unwrap();
    let said = site.start(1).ends_with(1, "stopping because of the server's error");
    assert!(said.contains(&format!("cannot listen on {}", site.http[1])), "{said}");
    drop(taken);
}

#[test]
#[ignore = "slow: left to the gate"]
fn forget_without_majority_fails() {
    let site = Site::new(3);
    let _node = site.start(1);
    site.expect(1, "forget", 1, "needs a leader");
}

#[test]
fn socket_survives_second_process_and_bad_requests_and_is_replaced_after_kill() {
    let site = Site::new(1);
    let node = site.start(1);
    site.expect(1, "status", 0, "n1  leader");
    site.start(1).ends_with(3, "scoreboard: ");
    for request in [b"nonsense\n".to_vec(), vec![b' '; 16 << 10]] {
        let mut stream = UnixStream::connect(site.path("prod/n1/admin/socket")).unwrap();
        stream.write_all(&request).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.contains("cannot read this request"), "{answer}");
    }
    let other = fs::read_to_string(site.path("n1.toml")).unwrap().replace("'prod'", "'test'");
    fs::write(site.path("n9.toml"), other).unwrap();
    site.spawn(9, "snapshot").ends_with(2, "correct the settings");

    drop(node);
    site.spawn(1, "status").ends_with(1, "The node does not run");
    let _node = site.start(1);
    site.add(1, 10);
    site.expect(1, "snapshot", 0, "");
    site.expect(1, "accept-replay", 0, "nothing to do");
    site.expect(1, "forget", 0, "");
}

#[test]
fn change_whose_command_has_gone_does_not_begin() {
    let site = Site::new(1);
    let _node = site.start(1);
    site.expect(1, "ready", 0, "");
    let add = json!({"add": {"id": 2, "address": site.raft[2], "learner": true}});
    let request = json!({"cluster": "prod", "node": 1, "request": {"members": add}});
    for _ in 0..20 {
        let mut stream = UnixStream::connect(site.path("prod/n1/admin/socket")).unwrap();
        // Without the end of the line, the node has the request only when the command has gone.
        stream.write_all(request.to_string().as_bytes()).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        assert_eq!(std::io::read_to_string(stream).unwrap(), "");
    }
    site.add(1, 0);
    site.expect_members(1, &[1], &[]);
}

#[test]
fn backup_is_saved_where_caller_is_and_restores_only_into_new_cluster() {
    let site = Site::new(1);
    let node = site.start(1);
    let score = site.add(1, 10);
    site.expect(1, "backup save monday", 0, "monday has the cluster \"prod\"");
    assert_eq!(fs::metadata(site.path("monday")).unwrap().permissions().mode() & 0o777, 0o600);
    site.spawn(1, "backup save monday").ends_with(1, "exists already");
    site.spawn(1, "backup save -").ends_with(2, "name a file");
    site.expect(1, "backup save nowhere/monday", 1, "no backup was saved");
    let said = site.spawn(9, "backup verify monday").ends_with(0, "whole");
    assert!(said.contains(" UTC; the state has version 1"), "{said}");
    let bytes = fs::read(site.path("monday")).unwrap();
    fs::write(site.path("cut"), &bytes[..bytes.len() - 1]).unwrap();
    let said = site.spawn(1, "backup verify cut").ends_with(1, "cut: ");
    assert!(!said.contains("cannot load"), "the file is to blame, not the release: {said}");
    site.spawn(1, "backup restore monday").ends_with(2, "another name");

    drop(node);
    site.configure("new", 1, |_| String::new());
    site.spawn(2, "backup restore monday").ends_with(2, "remove `join`");
    site.spawn(1, "backup restore cut").ends_with(1, "");
    assert!(!site.path("new/n1").exists());
    site.spawn(1, "backup restore monday").ends_with(0, "is ready for n1");
    site.spawn(1, "backup restore monday").ends_with(3, "not empty");
    let _node = site.start(1);
    assert_eq!(site.add(1, 0), score);
}

#[test]
fn backup_whose_state_does_not_load_is_neither_whole_nor_restored() {
    let site = Site::new(1);
    let node = site.start(1);
    site.add(1, 10);
    drop(node);
    let directory = Inspector::open(site.path("prod/n1")).unwrap();
    let mut backup = rescue_backup(directory, Typed::<Board>::default()).unwrap();
    backup.state = b"the state of another program".to_vec().into();
    backup.save(site.path("foreign")).unwrap();

    site.configure("new", 1, |_| String::new());
    for verb in ["verify", "restore"] {
        let command = site.spawn(1, &format!("backup {verb} foreign"));
        let said = command.ends_with(1, "this program cannot load the state");
        assert!(said.contains(" UTC"), "{said}");
    }
    assert!(!site.path("new/n1").exists());
}

#[test]
fn version_is_printed_without_settings() {
    Site::new(1).spawn(9, "--version").ends_with(0, "this release has version 1, on raft-grpc");
}

#[test]
fn status_fails_if_it_prints_a_problem() {
    let site = Site::new(3);
    let _node = site.start(1);
    site.expect(1, "status", 1, "problem: the cluster begins when");
    site.expect(1, "status -o json", 0, "missing_members");
}

fn assert_restores(site: &Site, file: &str, score: u64) {
    site.configure("new", 1, |_| String::new());
    site.spawn(1, &format!("backup restore {file}")).ends_with(0, "is ready");
    let _node = site.start(1);
    assert_eq!(site.add(1, 0), score);
}

#[test]
fn rescue_needs_stopped_node_and_new_file() {
    let site = Site::new(1);
    let node = site.start(1);
    let score = site.add(1, 10);
    site.spawn(1, "backup rescue rescued").ends_with(3, "stop it first");
    site.spawn(2, "backup rescue rescued").ends_with(2, "correct `data_dir`");
    drop(node);
    site.spawn(1, "backup rescue rescued").ends_with(0, "as of term");
    site.spawn(1, "backup rescue rescued").ends_with(1, "exists already");
    assert_restores(&site, "rescued", score);
}

#[test]
fn node_whose_directory_is_gone_saves_its_memory_and_stays() {
    let site = Site::new(1);
    let node = site.start(1);
    let score = site.add(1, 10);
    fs::rename(site.path("prod/n1"), site.path("moved")).unwrap();
    node.wait_for_log("stays until you stop it");
    node.signal("TERM");
    let said = node.ends_with(4, "stopping because of SIGTERM");
    let name = said.trim_end().rsplit('/').next().unwrap();
    assert_restores(&site, &format!("prod/{name}"), score);
}

#[test]
fn node_whose_directory_is_emptied_saves_its_memory_there_too() {
    let site = Site::new(1);
    fs::create_dir(site.path("prod")).unwrap();
    // A link changes the whole content at once.
    let mount = |volume| {
        fs::create_dir(site.path(volume)).unwrap();
        std::os::unix::fs::symlink(site.path(volume), site.path("link")).unwrap();
        fs::rename(site.path("link"), site.path("prod/n1")).unwrap();
    };
    mount("full");
    let node = site.start(1);
    let score = site.add(1, 10);

    mount("empty");
    node.wait_for_log("Move one copy off this machine");
    node.signal("TERM");
    let said = node.ends_with(4, "prod/n1/n1-memory-");
    let name = said.trim_end().rsplit('/').next().unwrap();
    assert!(site.path(&format!("prod/{name}")).exists(), "{said}");
    assert_restores(&site, &format!("empty/{name}"), score);
}

#[test]
#[cfg(target_os = "linux")]
fn node_that_can_write_only_to_its_data_directory_saves_its_memory_there() {
    use std::os::fd::AsRawFd as _;

    let site = Site::new(1);
    fs::create_dir(site.path("volume")).unwrap();
    let volume = fs::File::open(site.path("volume")).unwrap();
    let data_dir = format!("prod/{}", volume.as_raw_fd());
    let settings = fs::read_to_string(site.path("n1.toml")).unwrap();
    fs::write(site.path("n1.toml"), settings.replace("prod/n1", &data_dir)).unwrap();
    let node = site.start(1);
    let score = site.add(1, 10);

    // Not even root can create a file in a deleted working directory, or among the descriptors of a
    // process. The data directory is now the empty volume.
    fs::remove_dir(site.path("home")).unwrap();
    fs::rename(site.path("prod"), site.path("moved")).unwrap();
    let descriptors = format!("/proc/{}/fd", std::process::id());
    std::os::unix::fs::symlink(descriptors, site.path("prod")).unwrap();

    node.wait_for_log("stays until you stop it");
    node.signal("TERM");
    let said = node.ends_with(4, &format!("{data_dir}/n1-memory-"));
    let name = said.trim_end().rsplit('/').next().unwrap();
    assert_restores(&site, &format!("volume/{name}"), score);
}

#[test]
#[ignore = "slow: left to the gate"]
fn waiting_addition_names_cause_and_accepts_removal_of_its_learner() {
    let site = Site::new(2);
    let _nodes = [1, 2, 5].map(|id| site.start(id));
    site.add(1, 10);
    let add = format!("members add 4 {}", site.raft[5]);
    // On a busy machine, an election or a late answer of the leader may end the command at any time.
    let said = eventually(|| {
        let mistaken = site.spawn_until(2, &add, &["n4 is not connected: ", "n5"]);
        site.expect(1, "members remove 4", 0, "n4 is no");
        mistaken.outcome(1, "n4 was added, but another request has removed it")
    });
    assert!(!said.contains("repeat it"), "{said}");
    site.expect_members(1, &[1, 2], &[]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn members_and_leader_change_in_cluster_with_own_certificates() {
    let site = Site::new(3);
    let certs =
        format!("certs --cluster prod --nodes 1,2,3,4,5 --out {}", site.path("c").display());
    let said = site.spawn(9, &certs).ends_with(0, "new authority");
    site.spawn(9, &certs).ends_with(1, "--renew");
    let line = |id| said.lines().find_map(|it| it.strip_prefix(&format!("n{id}: ")));
    site.configure("prod", 3, |id| line(id).unwrap().to_owned());
    let _first = site.start(1);
    site.expect(1, "status", 1, "problem: the cluster begins when n2, n3 run too");
    let _others = [2, 3, 4, 5].map(|id| site.start(id));
    let score = site.add(2, 10);

    site.expect(1, &format!("members add 4 {} --learner", site.raft[4]), 0, "n4 is a member");
    site.expect_members(1, &[1, 2, 3], &[4]);
    site.expect(2, "members promote 4", 0, "n4 is a voter");
    site.expect(1, &format!("members replace 3 5 {}", site.raft[5]), 0, "n3 is no member");
    site.expect(1, "transfer 5", 0, "n5 leads now");
    site.expect(1, "transfer 9", 1, "is no voter");

    site.expect(1, "members set-voters 1,4,5", 2, "add --remove 2");
    site.expect(1, "members set-voters 1,4,5 --remove 2,4", 2, "n4 is none");
    site.expect_members(1, &[1, 2, 4, 5], &[]);
    site.expect(1, "members set-voters 1,4,5 --remove 2", 0, "the voters are n1, n4, n5");
    site.expect(4, "members remove 1", 0, "n1 is no");
    site.expect(4, "members remove 1", 0, "nothing to do");
    site.expect_members(4, &[4, 5], &[]);
    assert_eq!(site.add(5, 0), score);
}

#[test]
#[ignore = "slow: left to the gate"]
fn addition_waits_for_its_node_and_says_when_its_outcome_is_unknown() {
    let site = Site::new(1);
    let node = site.start(1);
    site.add(1, 10);
    let add = format!("members add 2 {}", site.raft[2]);
    let peers = format!(r#"peers = {{ 1 = "{}", 2 = "{}" }}"#, site.raft[1], site.raft[2]);
    site.expect(1, &add, 1, &peers);
    site.expect_members(1, &[1], &[]);
    drop(node);
    let settings = fs::read_to_string(site.path("n1.toml")).unwrap();
    let alone = format!("peers.1 = '{}'", site.raft[1]);
    fs::write(site.path("n1.toml"), settings.replace(&alone, &peers)).unwrap();
    let node = site.start(1);
    site.expect(1, "ready", 0, "");

    let interrupted = site.spawn(1, &add);
    site.expect_members(1, &[1], &[2]);
    interrupted.signal("INT");
    interrupted.ends_with(1, UNKNOWN);

    let orphaned = site.spawn(1, &format!("members add 3 {}", site.raft[3]));
    site.expect_members(1, &[1], &[2, 3]);
    drop(node);
    orphaned.ends_with(1, UNKNOWN);

    let node = site.start(1);
    site.expect(1, "ready", 0, "");
    let _patient = site.spawn_until(1, &add, &["n2 has not caught up yet"]);
    let _new = site.start(2);
    site.expect_members(1, &[1, 2], &[3]);

    drop(node);
    fs::write(site.path("n1.toml"), settings).unwrap();
    site.start(1).ends_with(3, &peers);
}
