//! Release 0.1.7 (commit ad55d24b) wrote the databases in `state-0.1.7.tar.gz`, which never changes.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

use std::process::Command;

use raft_grpc::StateMachine as _;
use store::Store;

#[test]
fn database_of_release_0_1_7_opens_whole_after_a_stop_and_after_a_kill() {
    let data = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/state-0.1.7.tar.gz");
    let tar = Command::new("tar").args(["-xzf", archive, "-C"]).arg(data.path()).status();
    assert!(tar.unwrap().success());
    // The second opening finds the converted file.
    for file in ["stopped.redb", "stopped.redb", "killed.redb", "killed.redb"] {
        let store = Store::open(&data.path().join(file)).unwrap();
        let get = |key| store.get(key).unwrap();
        assert_eq!((get("color"), get("gone")), (Some(b"blue".to_vec()), None), "{file}");
        assert_eq!(get("long"), Some(vec![b'a'; 20_000]), "{file}");
        assert!(store.try_saved().unwrap().index.0 > 5, "{file}");
        assert!(store.saved_cluster().unwrap().is_some(), "{file}");
    }
}
