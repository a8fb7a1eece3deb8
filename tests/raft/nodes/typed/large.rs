//! A state that is costly to read back, or to clone.

use std::fmt;
use std::time::Duration;

use node_tests::logs;
use node_tests::real::{RunningNode, TEST_TIMEOUT, configure_for_test, free_address, id, wait_for};
use node_tests::simulated::{Cluster, simulate, wait_until};
use raft_grpc::NodeConfig;
use raft_grpc::typed::{Context, Replicated, Typed};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use super::alarms::{assert_all_equal, wait_for_round};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Hoard<const EXACT: bool> {
    ballast: String,
    #[serde(serialize_with = "super::board::lose_some")]
    limit: Option<Option<u64>>,
}

/// Without the ballast, whose text would take most of the test's time.
impl<const EXACT: bool> fmt::Debug for Hoard<EXACT> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.limit.fmt(f)
    }
}

impl<const EXACT: bool> Replicated for Hoard<EXACT> {
    /// The bytes of ballast, and whether the state reads back.
    type Command = (usize, bool);
    type Response = ();

    const READS_BACK_EXACTLY: bool = EXACT;

    fn apply(&mut self, (bytes, reads_back): (usize, bool), _: Context) {
        *self = Self { ballast: "x".repeat(bytes), limit: (!reads_back).then_some(None) };
    }
}

const LARGE: usize = 16 << 20;

#[test]
fn large_state_that_does_not_read_back_raises_alarm_at_snapshot() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Hoard<true>>();
        nodes[0].call((LARGE, false)).unwrap();
        wait_for_round();
        assert_all_equal(&nodes);

        nodes[0].backup().unwrap_err();
        nodes[1].snapshot().unwrap_err();
        for node in &nodes[..2] {
            wait_until("the alarm", || node.comparison().unencodable.is_some());
            assert_eq!(node.metric("raft_state_unencodable"), 1);
        }

        // No snapshot follows the backup, so only the comparison can end that alarm.
        nodes[0].call((LARGE, true)).unwrap();
        wait_for_round();
        assert_all_equal(&nodes);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn comparison_of_large_inexact_state_reads_it_back() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Hoard<false>>();
        nodes[0].call((LARGE, false)).unwrap();
        wait_for_round();
        assert!(nodes.iter().all(|node| node.comparison().unencodable.is_some()));
    });
}

/// Its clone takes so many milliseconds of processor time.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct SlowClone(u64);

impl Clone for SlowClone {
    fn clone(&self) -> Self {
        let used = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
        let end = used() + Duration::from_millis(self.0);
        while used() < end {}
        Self(self.0)
    }
}

impl Replicated for SlowClone {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, milliseconds: u64, _: Context) {
        self.0 = milliseconds;
    }
}

#[test]
fn clone_that_stalls_writes_is_logged_once() {
    logs::capture();
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
    let peers = [(id(73), address.to_string())].into();
    let mut config = NodeConfig::new("test", id(73), dir.path(), address, peers);
    configure_for_test(&mut config);
    let node = RunningNode::start(config, Typed::<SlowClone>::default()).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let snapshot_after = |milliseconds| {
        runtime.block_on(node.handle.call(milliseconds)).unwrap();
        runtime.block_on(node.handle.snapshot(TEST_TIMEOUT)).unwrap();
    };
    let count = || logs::count_lines_with(&["WARN", "n73", "while the state was cloned"]);
    snapshot_after(100);
    wait_for("the warning", || (count() > 0).then_some(()));
    snapshot_after(100);
    snapshot_after(0);
    assert_eq!(count(), 1);
}
