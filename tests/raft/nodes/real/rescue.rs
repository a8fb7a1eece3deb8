//! Backups from the directories of stopped nodes.

use std::assert_matches;

use node_tests::real::{Cluster, Counter, TEST_TIMEOUT};
use raft_grpc::{Inspector, RescueError, rescue_backup, restore_backup};

#[test]
#[ignore = "slow: left to the gate"]
fn offline_backup_includes_entries_beyond_known_commit() {
    let mut old = Cluster::start_new(3);
    let survivor = old.leader();
    for round in 0..2 {
        for _ in 0..10 {
            old.propose(survivor, 1).unwrap();
        }
        if round == 0 {
            old.block_on(old.handle(survivor).snapshot(TEST_TIMEOUT)).unwrap();
        }
    }
    let digest = old.handle(survivor).read_stale().digest;
    (1..=3).for_each(|number| old.kill(number));
    let _ = std::fs::remove_file(old.configs[survivor - 1].data_dir.join("COMMITTED"));
    old.start(survivor);
    assert_eq!(old.handle(survivor).read_stale().sum, 10, "it does not know what is committed");
    old.kill(survivor);

    let directory = Inspector::open(&old.configs[survivor - 1].data_dir).unwrap();
    let backup = rescue_backup(directory, Counter::default()).unwrap();
    assert_eq!((&*backup.cluster, backup.lost), ("test", None));
    let mut bytes = Vec::new();
    backup.state.write(&mut bytes).unwrap();
    let mut new = Cluster::new(3);
    for config in &mut new.configs {
        config.cluster = "rescued".to_owned();
        restore_backup(config, backup.position, backup.timestamp, &mut &bytes[..]).unwrap();
    }
    (1..=3).for_each(|number| new.start(number));
    assert_eq!(new.wait_for_convergence(), (20, 20));
    assert_eq!(new.handle(1).read_stale().digest, digest);
    assert_eq!(new.propose(1, 1), Ok(21));
}

#[test]
fn offline_backup_of_empty_directory_is_refused() {
    let empty = tempfile::tempdir().unwrap();
    let rescued = rescue_backup(Inspector::open(empty.path()).unwrap(), Counter::default());
    assert_matches!(rescued, Err(RescueError::NoLog));
}
