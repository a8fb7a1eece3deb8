//! A panic in `apply` names its entry, and a fixed release goes on there.

use std::assert_matches;

use node_tests::simulated::{Cluster, simulate, world};
use raft_grpc::Fatal;
use raft_grpc::typed::{CallError, Context, Replicated};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Stock<const IS_FIXED: bool>(i64);

impl<const IS_FIXED: bool> Replicated for Stock<IS_FIXED> {
    type Command = i64;
    type Response = Option<i64>;

    fn apply(&mut self, change: i64, _: Context) -> Option<i64> {
        if self.0 + change < 0 {
            assert!(IS_FIXED, "out of stock");
            return None;
        }
        self.0 += change;
        Some(self.0)
    }
}

fn assert_fixed_release_goes_on(caller: usize) {
    simulate(move || {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Stock<false>>();
        nodes[0].call(5).unwrap();
        let error = nodes[caller].call(-6).unwrap_err();
        let CallError::Panicked { id, position, .. } = error else { panic!("{error}") };
        assert!(error.may_have_effect() && !error.is_transient());
        let failure = nodes[caller].wait_for_failure();
        assert_matches!(failure, Fatal::StateMachinePanicked { .. });
        assert!(failure.to_string().contains(&format!("entry {position}: out of stock")));
        assert!(world().take_panics().iter().all(|it| it.contains("out of stock")));

        let fixed = cluster.start_all_typed::<Stock<true>>();
        assert_eq!(fixed[1].call_with_id(id, -6), Ok(None));
        assert_eq!(fixed[2].call(1), Ok(Some(6)));
        assert!(fixed.iter().all(|node| node.state().0 == 6 && !node.comparison().is_alarm()));
    });
}

#[test]
fn panic_in_apply_is_told_to_caller_at_leader_and_can_be_fixed() {
    assert_fixed_release_goes_on(0);
}

#[test]
fn panic_in_apply_is_told_to_caller_at_follower_and_can_be_fixed() {
    assert_fixed_release_goes_on(1);
}
