//! The version of a cluster rises when all members run it, and none holds it.

use std::assert_matches;

use node_tests::simulated::{
    Cluster, SECOND, TEST_TIMEOUT, advance_time, count_lines_with, id, simulate, wait_until,
};
use raft_grpc::HoldReason::{OlderRelease, Setting, Unreachable};
use raft_grpc::typed::{CallError, Context, Replicated, encode_call};
use raft_grpc::{Fatal, LogIndex, NotApplied, StartError};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::leases::{Change, New, NewCommand, Old, take_for_long};

const EARLY: CallError = CallError::NotApplied(NotApplied::UnknownCommand);

#[test]
#[ignore = "slow: left to the gate"]
fn new_cluster_has_version_of_its_release_at_first_call() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = [1, 2, 3].map(|number| cluster.start_typed::<New>(number));
        let index = nodes[2].call(take_for_long()).unwrap();
        assert_eq!(nodes[0].state().history, [(index, Change::Taken { version: 2 })]);
    });
}

#[test]
fn early_command_is_refused_until_last_member_is_upgraded() {
    simulate(|| {
        let cluster = Cluster::typed().with_config(|it| it.trailing_bytes_max = 1 << 20).on_hosts();
        let [_, _, old] = cluster.start_all_typed::<Old>();
        old.call(take_for_long()).unwrap();
        let [first, second] = [1, 2].map(|number| cluster.start_typed::<New>(number));
        first.lead();
        assert_eq!(first.call(NewCommand::Shout(0)), Err(EARLY));
        assert_eq!(second.call_with_id(second.new_id(), NewCommand::Shout(0)), Err(EARLY));
        let bytes = encode_call::<New>(first.new_id(), &NewCommand::Shout(0)).unwrap();
        let proposed = first.run(async |node| node.propose(bytes).await);
        assert_eq!(proposed, Err(NotApplied::UnknownCommand.into()));
        first.call(take_for_long()).unwrap();
        assert!(first.commands_after(LogIndex(0)).iter().all(|it| it[0] == 0xf1));
        assert_eq!(old.state().history.len(), 2);

        let third = cluster.start_typed::<New>(3);
        third.run(async |node| node.wait_for_version(2).await).unwrap();
        third.call(take_for_long()).unwrap();
        second.call(NewCommand::Shout(0)).unwrap();
        let changes = Vec::from_iter(third.state().history.into_iter().take(3).map(|it| it.1));
        assert_eq!(changes, [1, 1, 2].map(|version| Change::Taken { version }));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn voter_that_is_down_holds_version_back_in_idle_cluster_until_it_is_removed() {
    simulate(|| {
        let cluster = Cluster::typed();
        cluster.start_all_typed::<Old>();
        cluster.machine(3).kill();
        let [first, _second] = [1, 2].map(|number| cluster.start_typed::<New>(number));
        first.lead();
        advance_time(3 * SECOND);
        let last = first.last_index();
        advance_time(35 * SECOND);
        assert_eq!((first.version(), first.last_index()), (1, last));
        first.run(async |node| node.remove_member(id(3), TEST_TIMEOUT).await).unwrap();
        wait_until("the version rises", || first.version() == 2);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn member_that_has_gone_back_holds_version_back() {
    simulate(|| {
        let cluster = Cluster::typed();
        cluster.start_all_typed::<Old>()[0].call(take_for_long()).unwrap();
        let [first, second] = [1, 2].map(|number| cluster.start_typed::<New>(number));
        first.lead();
        advance_time(2 * SECOND);
        second.shutdown();
        let second = cluster.start_typed::<Old>(2);
        let third = cluster.start_typed::<New>(3);
        advance_time(3 * SECOND);
        assert_eq!(third.call(NewCommand::Shout(0)), Err(EARLY));
        assert_eq!(second.state().history.len(), 1);
    });
}

#[test]
fn old_release_stops_at_raised_version_in_log_and_in_snapshot() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<New>();
        nodes[0].call(take_for_long()).unwrap();
        nodes[1].shutdown();
        let refused =
            cluster.try_start_typed::<Old>(2).err().expect("its snapshot has the version");
        assert_matches!(refused, StartError::Snapshot(Fatal::Restore { .. }));
        assert_eq!(cluster.start_typed::<New>(2).version(), 2);
        let failure = cluster.start_typed::<Old>(3).wait_for_failure().to_string();
        assert!(failure.contains("the cluster has the version 2"), "{failure}");
    });
}

#[test]
fn held_cluster_runs_new_release_everywhere_and_goes_back() {
    simulate(|| {
        let mut cluster =
            Cluster::typed().with_config(|it| it.trailing_bytes_max = 1 << 20).on_hosts();
        cluster.start_all_typed::<Old>()[0].call(take_for_long()).unwrap();
        cluster.hold(3, Some(1));
        let nodes = cluster.start_all_typed::<New>();
        advance_time(3 * SECOND);
        assert_eq!(nodes[0].call(NewCommand::Shout(0)), Err(EARLY));
        for node in &nodes {
            node.call(take_for_long()).unwrap();
            assert_eq!(node.version_holders(), [(3, Setting)]);
        }
        assert!(nodes[0].commands_after(LogIndex(0)).iter().all(|it| it[0] == 0xf1));
        nodes[1].shutdown();
        for node in cluster.start_all_typed::<Old>() {
            assert_eq!(node.state().history.len(), 4);
        }

        cluster.hold(3, None);
        let [first, _second, _third] = cluster.start_all_typed::<New>();
        wait_until("the version rises", || first.version() == 2);
        assert_eq!(first.version_holders(), []);
    });
}

#[test]
fn members_that_hold_version_back_are_named_in_status_and_once_in_log() {
    simulate(|| {
        let mut cluster = Cluster::typed();
        cluster.start_all_typed::<Old>();
        cluster.machine(3).kill();
        cluster.hold(2, Some(1));
        let second = cluster.start_typed::<New>(2);
        let line = "stays at the version 1: n1 runs an older release, n2 has a setting that holds \
                    it, n3 is unreachable";
        wait_until("the line in the log", || count_lines_with(&[line]) > 0);
        assert_eq!(second.version_holders(), [(1, OlderRelease), (2, Setting), (3, Unreachable)]);
        let last = second.last_index();
        advance_time(5 * SECOND);
        assert_eq!((count_lines_with(&["stays at the version"]), second.last_index()), (1, last));
    });
}

/// A release whose command names the version that it needs, and gets the one that it has.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Third {}

impl Replicated for Third {
    type Command = u32;
    type Response = u32;
    const VERSION: u32 = 3;

    fn version_needed(needed: &u32) -> u32 {
        *needed
    }

    fn apply(&mut self, _: u32, context: Context) -> u32 {
        context.version
    }
}

#[test]
fn version_of_new_cluster_rises_to_lowest_hold_and_never_falls() {
    simulate(|| {
        let warnings = || count_lines_with(&["`version_max` is", "which never falls"]);
        let mut cluster = Cluster::typed();
        cluster.hold(1, Some(2));
        cluster.hold(2, Some(4));
        let [first, _second, _third] = cluster.start_all_typed::<Third>();
        wait_until("the version rises", || first.version() == 2);
        assert_eq!([first.call(2), first.call(3)], [Ok(2), Err(EARLY)]);
        assert_eq!(warnings(), 0);

        cluster.hold(1, Some(1));
        let first = cluster.start_typed::<Third>(1);
        wait_until("the warning", || warnings() == 1);
        advance_time(2 * SECOND);
        assert_eq!([first.call(2), first.call(3)], [Ok(2), Err(EARLY)]);

        cluster.hold(1, Some(3));
        let first = cluster.start_typed::<Third>(1);
        wait_until("the version rises", || first.version() == 3);
    });
}

#[test]
fn wait_for_version_above_hold_or_release_warns_once() {
    simulate(|| {
        let mut cluster = Cluster::typed();
        cluster.hold(1, Some(2));
        let nodes = cluster.start_all_typed::<Third>();
        for (place, version, warnings) in [(0, 2, 0), (1, 3, 0), (0, 3, 1), (0, 3, 1), (1, 4, 2)] {
            nodes[place].run(async move |node| {
                let _ = timeout(SECOND / 10, node.wait_for_version(version)).await;
            });
            assert_eq!(count_lines_with(&["`wait_for_version` waits for"]), warnings);
        }
    });
}

#[test]
fn command_that_needs_version_above_release_is_refused_with_both() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [first, _second, _third] = cluster.start_all_typed::<Third>();
        let error = first.call(4).unwrap_err();
        assert_matches!(error, CallError::UnreleasedVersion { needed: 4, release: 3, .. });
        assert!(!error.may_have_effect() && !error.is_transient());
        wait_until("the version rises", || first.version() == 3);
        assert_eq!(first.call(3), Ok(3));
    });
}
