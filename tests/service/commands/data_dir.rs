//! Where a node keeps its data, and who can read it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use service_tests::program::{
    ChildProcess, leaderboard_command, node_command, request, run, start_single_node,
};

fn file_mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn stop(mut running: ChildProcess) {
    running.signal("TERM");
    assert_eq!(running.exit_code(), Some(0));
}

#[test]
fn new_data_and_backup_files_are_owner_only() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let succeeds = |words: &str| {
        let mut command = leaderboard_command(&words.split(' ').collect::<Vec<_>>());
        command.current_dir(directory.path());
        let (code, stderr) = run(command);
        assert_eq!(code, Some(0), "{stderr}");
    };
    let (running, address) = start_single_node(&at("data"));
    fs::write(at("saved.incomplete"), "of an interrupted run").unwrap();
    succeeds(&format!("backup save saved --endpoints {address}"));
    stop(running);
    succeeds("backup save rescued --data-dir data");
    succeeds("backup restore saved --id 1 --data-dir restored --peers 1=127.0.0.1:1 --cluster new");
    assert_eq!([file_mode(&at("saved")), file_mode(&at("rescued"))], [0o600; 2]);
    for dir in [at("data"), at("restored")] {
        assert_eq!(file_mode(&dir), 0o700);
        for file in fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()) {
            assert_eq!(file_mode(&file), 0o600, "{file:?}");
        }
    }
    fs::set_permissions(at("data"), Permissions::from_mode(0o750)).unwrap();
    ChildProcess::start(node_command(&at("data"))).http_address();
    assert_eq!(file_mode(&at("data")), 0o750, "an existing directory keeps its mode");
}

#[test]
fn player_erasure_deletes_quarantined_files() {
    let directory = tempfile::tempdir().unwrap();
    let (_running, address) = start_single_node(directory.path());
    assert_eq!(request(&address, "POST /add_vote?player=eve").status, 200);
    let files = ["snapshot-1-2.broken", "segment-1-2.broken"].map(|it| directory.path().join(it));
    for file in &files {
        fs::write(file, "eve").unwrap();
    }
    for words in [&["players", "remove", "eve"][..], &["snapshot"]] {
        assert!(files.iter().all(|file| file.exists()));
        let (code, stderr) =
            run(leaderboard_command(&[words, &["--endpoints", &address]].concat()));
        assert_eq!(code, Some(0), "{stderr}");
    }
    assert!(!files.iter().any(|file| file.exists()));
}

#[test]
#[ignore = "slow: left to the gate"]
fn relative_data_dir_resolves_against_config_or_cwd() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().canonicalize().unwrap().join(name);
    for dir in ["etc", "work/new", "work/old", "work/both", "etc/both", "work/~/kept"] {
        fs::create_dir_all(at(dir)).unwrap();
    }
    for dir in ["work/old", "work/both", "etc/both", "work/~/kept"] {
        fs::write(at(dir).join("LOCK"), "").unwrap();
    }
    let command = |data_dir: &str| {
        fs::write(at("etc/node.toml"), format!("[node]\ndata-dir = '{data_dir}'")).unwrap();
        let mut command =
            leaderboard_command(&["node", "--http", "127.0.0.1:0", "--raft", "127.0.0.1:0"]);
        command.arg("--config").arg(at("etc/node.toml"));
        command.current_dir(at("work")).env("HOME", at("home"));
        command
    };
    for (given, used) in
        [("new", "etc/new"), ("~/lb", "home/lb"), ("old", "work/old"), ("~/kept", "work/~/kept")]
    {
        let mut running = ChildProcess::start(command(given));
        if used.starts_with("work") {
            running.wait_for_log("write that absolute path");
        }
        let line = running.wait_for_log("the data is in");
        assert!(line.contains(at(used).to_str().unwrap()), "{line}");
    }
    for given in ["both", "~eve/lb"] {
        let (code, stderr) = run(command(given));
        assert_eq!((code, stderr.contains("write the absolute path")), (Some(2), true), "{stderr}");
    }
    let mut overridden = command("both");
    overridden.args(["--data-dir", "flag"]);
    let line = ChildProcess::start(overridden).wait_for_log("the data is in");
    assert!(line.contains(at("work/flag").to_str().unwrap()), "{line}");
}
