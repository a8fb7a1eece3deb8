//! For which steps of a comparison, a snapshot or a backup the calls wait: only for the clone.

use std::time::Duration;

use node_tests::simulated::{Cluster, SECOND, TypedNode, advance_time, simulate, world};
use raft_grpc::typed::{Context, Replicated};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Longer than `request_timeout`.
const STEP: Duration = Duration::from_secs(6);

/// Once it has had a command, either its clone is slow, or all else that a node does with a copy.
#[derive(Debug, Default)]
struct Heavy<const SLOW_CLONE: bool> {
    is_large: bool,
}

impl<const SLOW_CLONE: bool> Heavy<SLOW_CLONE> {
    fn work(&self, is_clone: bool) {
        if self.is_large && is_clone == SLOW_CLONE {
            raft_env::thread::sleep(STEP);
        }
    }
}

impl<const SLOW_CLONE: bool> Clone for Heavy<SLOW_CLONE> {
    fn clone(&self) -> Self {
        self.work(true);
        Self { is_large: self.is_large }
    }
}

impl<const SLOW_CLONE: bool> PartialEq for Heavy<SLOW_CLONE> {
    fn eq(&self, other: &Self) -> bool {
        self.work(false);
        self.is_large == other.is_large
    }
}

impl<const SLOW_CLONE: bool> Serialize for Heavy<SLOW_CLONE> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.work(false);
        self.is_large.serialize(to)
    }
}

impl<'de, const SLOW_CLONE: bool> Deserialize<'de> for Heavy<SLOW_CLONE> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let state = Self { is_large: bool::deserialize(from)? };
        state.work(false);
        Ok(state)
    }
}

impl<const SLOW_CLONE: bool> Replicated for Heavy<SLOW_CLONE> {
    type Command = ();
    type Response = ();

    /// So that each comparison reads the state back too.
    const READS_BACK_EXACTLY: bool = false;

    fn apply(&mut self, (): (), _: Context) {
        self.is_large = true;
    }
}

/// Makes a call every second until `is_done`, and returns the time of the slowest.
fn slowest_call<A: Replicated<Command = ()>>(
    node: &TypedNode<A>,
    is_done: impl Fn() -> bool,
) -> Duration {
    let deadline = world().now() + 60 * STEP;
    let mut slowest = Duration::ZERO;
    while !is_done() {
        let began = world().now();
        assert!(began < deadline, "the work does not end");
        node.call(()).expect("a call outlasts one clone");
        slowest = slowest.max(world().now() - began);
        advance_time(SECOND);
    }
    slowest
}

#[test]
#[ignore = "slow: left to the gate"]
fn calls_wait_for_no_encoding_of_comparison_or_snapshot() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Heavy<false>>();
        nodes[0].call(()).unwrap();
        let _snapshots =
            nodes.each_ref().map(|node| node.spawn(async |node| node.snapshot(60 * STEP).await));
        let is_done =
            || nodes[0].comparison().equal.len() == 2 && nodes[0].status().raft.snapshot.is_some();
        let slowest = slowest_call(&nodes[0], is_done);
        assert!(slowest < SECOND / 2, "{slowest:?}");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn calls_wait_for_one_clone_in_comparison() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Heavy<true>>();
        let slowest = slowest_call(&nodes[0], || nodes[0].comparison().equal.len() == 2);
        assert!((STEP / 2..STEP + SECOND).contains(&slowest), "{slowest:?}");
    });
}

#[test]
fn backup_succeeds_although_clone_outlasts_request_timeout() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Heavy<true>>();
        nodes[0].call(()).unwrap();
        nodes[0].backup().unwrap();
    });
}
