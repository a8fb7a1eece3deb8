//! The local admin key: commands find it, and only a terminal shows it unasked.

use std::path::Path;
use std::process::Command;

use service_tests::access::{KEY_PATH, LOCAL_KEY};
use service_tests::cluster::free_address_array;
use service_tests::program::{PROGRAM, leaderboard_command, node_command, run, start_node};

use crate::terminal;

fn command_of_user(home: &Path, words: &str) -> Command {
    let mut command = leaderboard_command(&Vec::from_iter(words.split(' ')));
    command.env("XDG_DATA_HOME", home);
    command
}

#[test]
fn first_start_creates_key_that_only_its_user_finds_and_no_output_shows() {
    let [home, other_home] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    // The home of the package's user is the node's data directory.
    let mut start = node_command(home.path());
    let output = tempfile::NamedTempFile::new().unwrap();
    start.env("XDG_DATA_HOME", home.path()).stdout(output.reopen().unwrap());
    let (mut node, at) = start_node(start);

    let set = format!("boards set cup --endpoints {at}");
    for stranger in [
        command_of_user(other_home.path(), &set),
        command_of_user(home.path(), &format!("{set} --api-key wrong")),
    ] {
        let (code, stderr) = run(stranger);
        assert!(code == Some(1) && stderr.contains("`leaderboard key show`"), "{stderr}");
    }
    let (code, stderr) = run(command_of_user(home.path(), &set));
    assert_eq!(code, Some(0), "{stderr}");

    let status = format!("status --endpoints {at} --api-key of-another-cluster");
    let refused = command_of_user(home.path(), &status).output().unwrap();
    let said = String::from_utf8([refused.stdout, refused.stderr].concat()).unwrap();
    assert!(!refused.status.success() && said.contains("has no --api-keys"), "{said}");

    let key = std::fs::read_to_string(home.path().join(KEY_PATH)).unwrap();
    assert_eq!(command_of_user(home.path(), "key show").output().unwrap().stdout, key.as_bytes());
    node.signal("TERM");
    assert_eq!(node.exit_code(), Some(0));
    let printed = node.rest_of_log() + &std::fs::read_to_string(output.path()).unwrap();
    assert!(!printed.contains(key.trim()), "{printed}");
}

#[test]
fn key_show_says_so_only_when_it_creates_key() {
    let home = tempfile::tempdir().unwrap();
    let show = || run(command_of_user(home.path(), "key show"));

    let (code, notice) = show();
    let path = home.path().join(KEY_PATH);
    assert!(code == Some(0) && notice.contains(path.to_str().unwrap()), "{notice}");
    assert_eq!(show(), (Some(0), String::new()));
}

#[test]
fn start_on_terminal_prints_links_with_key() {
    if terminal::is_missing() {
        return;
    }
    let [at] = free_address_array();
    let line = format!(
        "\"$PROGRAM\" balancer --listen {at} --nodes 127.0.0.1:1 --exit-with-stdin </dev/null"
    );
    let variables = [("PROGRAM", PROGRAM.to_str().unwrap())];
    let printed = String::from_utf8(terminal::run(&line, &variables, "").stdout).unwrap();
    for page in ["cluster", "support"] {
        assert!(printed.contains(&format!("http://{at}/{page}#key={}", *LOCAL_KEY)), "{printed}");
    }
}
