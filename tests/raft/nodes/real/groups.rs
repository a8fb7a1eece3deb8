//! The directory of a host of several groups.

use std::collections::BTreeMap;

use node_tests::real::{Counter, decode_number, free_address, id, number_command};
use raft_grpc::{GroupId, Host, NodeConfig};

/// A node can change from one group to several, but not back.
#[test]
fn single_log_directory_migrates_to_group_0() {
    let dir = tempfile::tempdir().expect("a directory");
    let address = free_address();
    let peers = BTreeMap::from([(id(1), address.to_string())]);
    let config = NodeConfig::new("test", id(1), dir.path().join("n1"), address, peers);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let (node, task) = raft_grpc::start(config.clone(), Counter::default()).await.unwrap();
        node.propose(number_command(5)).await.expect("it is written");
        let incarnation = node.status().incarnation;
        node.shutdown().await;
        task.wait().await.expect("it stops in order");

        let host = Host::start(config.clone()).await.expect("it starts");
        let (node, _) = host.start_group(GroupId(0), Counter::default()).await.unwrap();
        let applied = node.propose(number_command(2)).await.expect("it is written");
        assert_eq!(decode_number(&applied.response), 7);
        assert_eq!(node.status().incarnation, incarnation, "the others know it by that");
        host.shutdown().await;

        let refused = raft_grpc::start(config, Counter::default()).await.map(drop).unwrap_err();
        assert!(refused.is_safety_refusal(), "{refused}");
        assert!(refused.to_string().contains("several groups"), "{refused}");
    });
}
