//! Before the first configuration entry, a node that was added later has only the members that it
//! was started with. No snapshot may carry those: its receiver would count majorities among them.

use raft_core::{ENTRY_OVERHEAD_BYTES, LogIndex, Restored};
use raft_tests::builders::{append, at, config_entry, entries, heartbeat, snapshot};
use raft_tests::builders::{voters, with_learners};
use raft_tests::test_node::TestNode;

use crate::s7_install::fetch_snapshot;
use crate::s7_snapshots::config;

/// Whether node 1 has joined, and its members at the start. The cluster began with 2, 3 and 4.
const NEWCOMERS: [(bool, &[u64]); 3] = [(true, &[2]), (true, &[1, 2]), (false, &[2])];

/// A snapshot is due after two entries, and the log keeps none of its entries.
fn newcomer(joined: bool, told: &[u64]) -> TestNode {
    let mut config = config();
    (config.joined, config.snapshot_after_bytes) = (joined, 2 * ENTRY_OVERHEAD_BYTES);
    TestNode::start(config, Restored::empty(voters(told)))
}

/// Node 2 sends three entries, which are committed, and then the one that adds node 1.
fn receive_log(stand: &mut TestNode) {
    let mut log = entries(1, &[1, 1, 1]);
    log.push(config_entry(4, 1, with_learners(&[2, 3, 4], &[1])));
    stand.receive(2, 1, append(at(0, 0), log, 3));
    assert_eq!(stand.node.status().applied, LogIndex(3));
}

#[test]
fn newcomer_before_first_configuration_takes_no_snapshot() {
    for (joined, told) in NEWCOMERS {
        let mut stand = newcomer(joined, told);
        receive_log(&mut stand);
        assert_eq!(stand.node.snapshot_base(LogIndex(3)), None, "{joined} {told:?}");
        assert!(!stand.snapshot_due);

        stand.receive(2, 1, heartbeat(at(4, 1), 4));
        assert!(stand.snapshot_due);
        let taken = stand.take_snapshot(4, b"state");
        assert_eq!(taken.base.membership, with_learners(&[2, 3, 4], &[1]));
        assert_eq!(stand.node.status().base, at(4, 1));
    }
}

#[test]
fn newcomer_with_trailing_entries_compacts_before_first_configuration() {
    let mut config = config();
    (config.joined, config.trailing_bytes_max) = (true, 1 << 20);
    let mut stand = TestNode::start(config, Restored::empty(voters(&[2])));
    receive_log(&mut stand);
    stand.receive(2, 1, heartbeat(at(4, 1), 4));
    stand.take_snapshot(4, b"state");
    let base = stand.node.compact_log(3 * ENTRY_OVERHEAD_BYTES);
    assert!(at(0, 0) < base && base < at(4, 1), "{base}");
    stand.poll_until_idle();
    stand.restart();
    assert_eq!(stand.node.status().base, base);
    assert_eq!(stand.node.snapshot_base(base.index), None);
}

/// It may have to replace that snapshot if it is damaged.
#[test]
fn newcomer_with_installed_snapshot_knows_first_members() {
    for (joined, told) in NEWCOMERS {
        let mut stand = newcomer(joined, told);
        let installed = snapshot(at(3, 1), 10, voters(&[2, 3, 4]));
        assert_eq!(installed.base.membership_index, LogIndex(0));
        fetch_snapshot(&mut stand, 2, 1, &installed);
        stand.restart();
        assert_eq!(stand.node.snapshot_base(LogIndex(3)), Some(installed.base));
    }
}
