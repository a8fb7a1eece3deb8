//! Backups from a host that damage keeps from starting.

use std::sync::Arc;

use node_tests::real::{Counter, TEST_TIMEOUT, configs, number_command};
use raft_grpc::{GroupId, Host, Inspector, StateMachine, rescue_backup};
use raft_wal::sim::{Corruption, SimDisk};

/// The groups 0 and 7 have snapshots with the sums 1 and 2, and one later command. Group 8 has none.
async fn stopped_host() -> SimDisk {
    let dir = tempfile::tempdir().unwrap();
    let [config] = configs(dir.path());
    let host = Host::start(config.clone()).await.unwrap();
    for (group, snapshots) in [(0, 2), (7, 2), (8, 0)] {
        let (node, _) = host.start_group(GroupId(group), Counter::default()).await.unwrap();
        node.propose(number_command(1)).await.unwrap();
        for _ in 0..snapshots {
            node.snapshot(TEST_TIMEOUT).await.unwrap();
            node.propose(number_command(1)).await.unwrap();
        }
    }
    host.shutdown().await;
    let disk = SimDisk::new(1);
    for file in std::fs::read_dir(config.data_dir).unwrap().map(Result::unwrap) {
        disk.put(file.file_name().to_str().unwrap(), std::fs::read(file.path()).unwrap());
    }
    disk
}

fn newest(disk: &SimDisk, prefix: &str) -> String {
    disk.names().into_iter().rfind(|name| name.starts_with(prefix)).unwrap()
}

fn rescued_sum(directory: Inspector, cluster: &str) -> u64 {
    let backup = rescue_backup(directory, Counter::default()).unwrap();
    assert!(backup.lost > Some(backup.position));
    assert_eq!(backup.cluster, cluster);
    let mut bytes = Vec::new();
    backup.state.write(&mut bytes).unwrap();
    Counter::default().restore(&mut &bytes[..]).unwrap().sum
}

#[tokio::test]
async fn rescue_with_newest_segment_refused_gives_newest_whole_snapshots() {
    let whole = stopped_host().await;
    let segment = newest(&whole, "shared.segment-");
    let [missing, garbled, unreadable] = [1, 2, 3].map(|seed| whole.fork(seed));
    missing.delete(&segment);
    garbled.corrupt(&segment, &Corruption::Garbage { at: 512, bytes: (2 << 20) - 1024, seed: 1 });
    for sector in 0..32 {
        unreadable.corrupt(&segment, &Corruption::Unreadable { sector });
    }
    for (disk, cluster) in [(missing, ""), (garbled, "test"), (unreadable, "")] {
        let directory = || Inspector::on(Arc::new(disk.clone()), "data");
        let group = || directory().group(GroupId(7)).unwrap();
        assert!(directory().shared_log().is_err() && group().recover().is_err());
        assert!(!group().inspect().unwrap().is_sound());
        assert_eq!(directory().groups().unwrap(), [0, 7].map(GroupId));
        assert!(directory().group(GroupId(8)).is_err());
        assert_eq!(rescued_sum(directory(), cluster), 2);
        assert_eq!(rescued_sum(group(), cluster), 2);
        disk.corrupt(&newest(&disk, "group-7.snapshot-"), &Corruption::FlipBit { at: 515, bit: 0 });
        assert_eq!(rescued_sum(group(), cluster), 1);
    }
}
