//! The members that a host knows as its groups start and stop, and its shutdown on a disk that does
//! not respond.

use std::assert_matches;

use bytes::Bytes;
use raft_wal::Disk;
use raft_wal::sim::SimDisk;

use super::*;
use crate::api::node::testing::{Count, HangingDisk, config, run_in_own_runtime};
use crate::error::Fatal;
use crate::fuzz::test_identity;

fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Starts node 1 of a cluster with `size` nodes.
async fn start_host(disk: Arc<dyn Disk>, size: u64) -> Host {
    let peers = (1..=size).map(|number| (id(number), format!("localhost:{number}"))).collect();
    let config = config(id(1), ([127, 0, 0, 1], 0).into(), peers);
    Host::start_with(NodeIo::default().disk(disk), config).await.expect("it starts")
}

/// Whether the host accepts connections from node 2, and connects to it.
fn accepts_and_dials_peer(host: &Host) -> (bool, bool) {
    let hello = test_identity("test", 2, &[2], 1).hello_message(id(1));
    let NodeNetwork { identity, links, .. } = &*host.network;
    (identity.check_hello(&hello).is_ok(), !links.statuses().is_empty())
}

#[tokio::test]
async fn host_tracks_members_of_running_groups_only() {
    let host = start_host(Arc::new(SimDisk::new(1).for_this_boot()), 2).await;
    assert_eq!(accepts_and_dials_peer(&host), (false, false), "no log can judge it");
    for group in [1, 2] {
        let _running = host.start_group(GroupId(group), Count(0)).await.unwrap();
    }
    host.stop_group(GroupId(1)).await;
    host.stop_group(GroupId(7)).await;
    assert_eq!(accepts_and_dials_peer(&host), (true, true), "the second one runs");
    host.stop_group(GroupId(2)).await;
    assert_eq!(accepts_and_dials_peer(&host), (false, false));
    let _running = host.start_group(GroupId(1), Count(0)).await.unwrap();
    assert_eq!(accepts_and_dials_peer(&host), (true, true));
    host.shutdown().await;
}

/// Otherwise a program that waits for its runtime to end would hang.
#[test]
fn host_and_runtime_shut_down_despite_hung_disk() {
    let ends = run_in_own_runtime(async || {
        let disk = HangingDisk::new();
        let host = start_host(Arc::new(disk.clone()), 1).await;
        let mut tasks = Vec::new();
        for group in [1, 2] {
            let (handle, task) = host.start_group(GroupId(group), Count(0)).await.unwrap();
            handle.propose(Bytes::new()).await.unwrap();
            tasks.push((handle, task));
        }
        disk.hang();
        let short = Duration::from_millis(100);
        assert!(tasks[0].0.propose_within(Bytes::new(), short).await.is_err());
        tokio::time::pause(); // Makes the timeouts pass at once.
        host.shutdown().await;
        let mut ends = Vec::new();
        for (_, task) in tasks {
            ends.push(task.wait().await);
        }
        ends
    });
    assert_matches!(ends[..], [Err(Fatal::DiskHangs), Err(Fatal::DiskHangs)]);
}
