//! The members that a host knows as its groups start and stop, and its shutdown on a disk that does
//! not respond.

use bytes::Bytes;
use raft_core::NodeId;
use raft_wal::JOURNAL_HALF_BYTES_MIN;
use raft_wal::sim::SimDisk;

use super::*;
use crate::error::Fatal;
use crate::fuzz::identity_of;
use crate::node::testing::{Count, Hanging, config, in_a_runtime_that_ends};

fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Starts node 1 of a cluster with `size` nodes.
async fn start(disk: Arc<dyn Disk>, size: u64) -> Host {
    let peers = (1..=size).map(|number| (id(number), format!("localhost:{number}"))).collect();
    let config = config(id(1), ([127, 0, 0, 1], 0).into(), peers);
    let open = move |_: &Path| SharedDisk::on(disk, JOURNAL_HALF_BYTES_MIN);
    Host::launch(config, NodeIo::default(), open).await.expect("it starts")
}

/// Whether the host accepts connections from node 2, and connects to it.
fn knows_the_other(host: &Host) -> (bool, bool) {
    let hello = identity_of("test", 2, &[2], 1).hello(id(1));
    let Network { identity, links, .. } = &*host.network;
    (identity.check_hello(&hello).is_ok(), !links.statuses().is_empty())
}

#[tokio::test]
async fn a_host_knows_the_members_of_the_groups_that_run_and_forgets_them_with_the_last() {
    let host = start(Arc::new(SimDisk::new(1).for_this_life()), 2).await;
    assert_eq!(knows_the_other(&host), (false, false), "no log can judge it");
    for group in [1, 2] {
        let _running = host.start_group(GroupId(group), Count(0)).await.unwrap();
    }
    host.stop_group(GroupId(1)).await;
    host.stop_group(GroupId(7)).await;
    assert_eq!(knows_the_other(&host), (true, true), "the second one runs");
    host.stop_group(GroupId(2)).await;
    assert_eq!(knows_the_other(&host), (false, false));
    let _running = host.start_group(GroupId(1), Count(0)).await.unwrap();
    assert_eq!(knows_the_other(&host), (true, true));
    host.shutdown().await;
}

/// Otherwise a program that waits for its runtime to end would hang.
#[test]
fn a_host_ends_on_a_disk_that_does_not_answer_and_its_runtime_too() {
    let ends = in_a_runtime_that_ends(async || {
        let disk = Hanging::new();
        let host = start(Arc::new(disk.clone()), 1).await;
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
    assert!(matches!(ends[..], [Err(Fatal::DiskHangs), Err(Fatal::DiskHangs)]), "{ends:?}");
}
