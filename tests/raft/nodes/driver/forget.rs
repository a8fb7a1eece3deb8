//! A purge of the log succeeds only if no damaged file keeps its entries.

use node_tests::simulated::{Cluster, Node, RunningHost, simulate};
use raft_grpc::OrderError;

const SEGMENT: &str = "segment-00000000000000000000-00000000000000000001.broken";
const SNAPSHOT: &str = "snapshot-00000000000000000001-00000000000000000001.broken";

fn forget(node: &Node) -> Result<(), OrderError> {
    for _ in 0..2 {
        node.increment(1);
        node.call(async |node, timeout| node.snapshot(timeout).await).unwrap();
    }
    node.call(async |node, timeout| node.forget(timeout).await)
}

#[test]
fn forget_removes_damaged_files_of_its_log_and_no_others() {
    simulate(|| {
        let cluster = Cluster::start_new(1);
        let disk = cluster.machine(1).disk();
        for name in [SEGMENT, SNAPSHOT, "notes.broken"] {
            disk.put(name, b"secret".to_vec());
        }
        assert_eq!(forget(&cluster.node(1)), Ok(()));
        let left = Vec::from_iter(disk.names().into_iter().filter(|it| it.ends_with(".broken")));
        assert_eq!(left, ["notes.broken"]);
    });
}

#[test]
fn forget_on_host_names_damaged_shared_segment_until_it_is_deleted() {
    simulate(|| {
        let (cluster, shared) = (Cluster::new(1), "shared.segment-00000000000000000001.broken");
        let disk = cluster.machine(1).disk();
        let (own, other) = (format!("group-7.{SNAPSHOT}"), format!("group-8.{SNAPSHOT}"));
        let host = RunningHost::start(&cluster, 1);
        let node = host.found(7, &[1]);
        for name in [shared, &own, &other] {
            disk.put(name, b"secret".to_vec());
        }
        assert_eq!(forget(&node), Err(OrderError::DamagedFilesRemain(vec![shared.to_owned()])));
        assert!(disk.read(&own).is_none() && disk.read(&other).is_some());
        assert!(disk.delete(shared));
        assert_eq!(forget(&node), Ok(()));
    });
}
