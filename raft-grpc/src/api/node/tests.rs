//! Nodes on disks that fail or are full.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use raft_wal::Space;
use raft_wal::sim::{Fault, FaultRule, Operation, SimDisk};

use super::testing::{HangingDisk, run_in_own_runtime, start_member, start_on_disk};
use super::*;
use crate::api::handle::Consistency;
use crate::error::Fatal;
use crate::error::{NotApplied, ProposeError, Unknown};

#[tokio::test]
async fn disk_error_stops_node_and_answers_all_callers() {
    let peers = BTreeMap::from([(NodeId::new(1).unwrap(), "localhost:1".to_owned())]);
    for (seed, after) in [(1, 0), (2, 1), (3, 2), (4, 7), (5, 20)] {
        let disk = SimDisk::new(seed);
        let (handle, task) = start_on_disk(&disk, peers.clone()).await;
        handle.propose(Bytes::new()).await.unwrap();
        // An error of this file stops no node, so the first rule keeps the second one from it.
        disk.add_fault(FaultRule::new(Fault::Slow(Duration::ZERO)).files("COMMITTED").always());
        disk.add_fault(FaultRule::new(Fault::Error).after(after));
        let mut callers = tokio::task::JoinSet::new();
        for _ in 0..20 {
            let handle = handle.clone();
            callers.spawn(async move {
                let mut applied = 0;
                loop {
                    match handle.propose(Bytes::new()).await {
                        Ok(_) => applied += 1,
                        Err(error) => return (applied, error),
                    }
                }
            });
        }
        let end = task.wait().await;
        assert_matches!(end, Err(Fatal::Disk(_)), "seed {seed}");
        let mut sure = 1;
        let mut unsure = 0;
        for (applied, error) in callers.join_all().await {
            sure += applied;
            match error {
                ProposeError::Unknown(Unknown::ShuttingDown) => unsure += 1,
                ProposeError::NotApplied(NotApplied::ShuttingDown) => {}
                error => panic!("seed {seed}: {error}"),
            }
        }
        let refused = handle.propose(Bytes::new()).await;
        assert_eq!(refused, Err(NotApplied::ShuttingDown.into()));

        disk.restart();
        let (handle, task) = start_on_disk(&disk, peers.clone()).await;
        handle.propose(Bytes::new()).await.unwrap();
        let count = handle.read(Consistency::Linearizable).await.unwrap().0 - 1;
        assert!((sure..=sure + unsure).contains(&count), "seed {seed}: {sure} + {unsure}? {count}");
        handle.shutdown().await;
        task.wait().await.unwrap();
    }
}

/// The log gets only writes that certainly fit, so it would never need the missing segment and
/// never report the error itself.
#[tokio::test]
async fn segment_preallocation_error_stops_node() {
    let peers = BTreeMap::from([(NodeId::new(1).unwrap(), "localhost:1".to_owned())]);
    let disk = SimDisk::new(1);
    let (handle, task) = start_on_disk(&disk, peers).await;
    let broken = FaultRule::new(Fault::Error).on(&[Operation::Write]).files("spare-").always();
    disk.add_fault(broken);
    let refusal = loop {
        if let Err(error) = handle.propose(Bytes::from(vec![7; 1000])).await {
            break error;
        }
    };
    let stopped: [ProposeError; 2] =
        [NotApplied::ShuttingDown.into(), Unknown::ShuttingDown.into()];
    assert!(stopped.contains(&refusal), "{refusal}");
    let end = task.wait().await;
    assert_matches!(end, Err(Fatal::Disk(_)));
}

#[tokio::test]
async fn full_disk_rejects_writes_serves_reads_and_recovers() {
    let peers = BTreeMap::from([(NodeId::new(1).unwrap(), "localhost:1".to_owned())]);
    let disk = SimDisk::new(1);
    let (handle, task) = start_on_disk(&disk, peers).await;
    let command = Bytes::from(vec![7; 1000]);
    handle.propose(command.clone()).await.unwrap();
    disk.set_capacity(Some(disk.used_bytes()));
    let mut acknowledged = 1;
    let refusal = loop {
        match handle.propose(command.clone()).await {
            Ok(_) => acknowledged += 1,
            Err(error) => break error,
        }
        assert!(acknowledged < 200, "the disk is full");
    };
    assert_eq!(refusal, NotApplied::DiskFull.into());
    let (started, timeout) = (std::time::Instant::now(), Duration::from_mins(1));
    let refusal = handle.propose_within(command.clone(), timeout).await;
    assert_eq!(refusal, Err(NotApplied::DiskFull.into()));
    assert!(started.elapsed() < timeout / 5, "refused at once, not after a timeout");
    let mut status = handle.watch_status();
    status.wait_for(|status| status.log.space == Space::Low).await.unwrap();
    let count = handle.read(Consistency::Linearizable).await.unwrap().0;
    assert_eq!(count, acknowledged);

    disk.set_capacity(None);
    status.wait_for(|status| status.log.space == Space::Ample).await.unwrap();
    handle.propose(command).await.unwrap();
    let count = handle.read(Consistency::Linearizable).await.unwrap().0;
    assert_eq!(count, acknowledged + 1);
    handle.shutdown().await;
    task.wait().await.unwrap();
}

#[tokio::test]
async fn applied_index_is_published_only_after_state_is_readable() {
    let peers = BTreeMap::from([(NodeId::new(1).unwrap(), "localhost:1".to_owned())]);
    let (handle, task) = start_on_disk(&SimDisk::new(1), peers).await;
    let mut applied = handle.watch_applied();
    for _ in 0..20 {
        let before = *applied.borrow_and_update();
        let proposed = handle.propose(Bytes::new());
        let (proposed, announced) = tokio::join!(proposed, async {
            let announced = *applied.wait_for(|index| *index > before).await.unwrap();
            assert!(handle.read_stale().applied().index >= announced);
            announced
        });
        assert!(announced <= proposed.unwrap().position.index);
    }
    handle.shutdown().await;
    task.wait().await.unwrap();
    assert!(applied.wait_for(|_| false).await.is_err(), "nothing more comes");
}

/// Otherwise a program that waits for its runtime to end would hang.
#[test]
fn node_and_runtime_shut_down_despite_hung_disk() {
    let end = run_in_own_runtime(async || {
        let disk = HangingDisk::new();
        let peers = BTreeMap::from([(NodeId::new(1).unwrap(), "localhost:1".to_owned())]);
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let (handle, task) = start_member(1, listener, Arc::new(disk.clone()), peers).await;
        handle.propose(Bytes::new()).await.unwrap();
        disk.hang();
        let short = Duration::from_millis(100);
        let outcome = handle.propose_within(Bytes::new(), short).await;
        assert_eq!(outcome, Err(Unknown::Timeout.into()));
        tokio::time::pause(); // Makes the timeouts pass at once.
        handle.shutdown().await;
        task.wait().await
    });
    assert_matches!(end, Err(Fatal::DiskHangs));
}
