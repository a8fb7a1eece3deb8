//! Tests real processes on loopback: three nodes and a balancer, clients that add scores, and a
//! killer.
//!
//! Whatever process dies, no acknowledged score is lost and none counts twice, all nodes reach the
//! same state, and a node refuses to run where it must not.

use std::path::Path;

use libtest_mimic::Trial;

use crate::real::cluster::Cluster;
use crate::{Running, must_not_skip};

pub(crate) mod chaos;
mod clocks;
mod deleted;
mod moved;
mod operators;
mod refusals;
mod replaced;
mod rolling;

const GROUP: &str = "processes";

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = vec![
        trial("no_acknowledged_score_is_lost_and_none_counts_twice", |cluster, _| {
            Box::pin(chaos::no_acknowledged_score_is_lost_and_none_counts_twice(cluster))
        }),
        trial("each_score_counts_once_whatever_a_board_does_with_it", |cluster, _| {
            Box::pin(operators::each_score_counts_once_whatever_a_board_does_with_it(cluster))
        }),
        trial("everything_killed_at_once_comes_back", |cluster, _| {
            Box::pin(chaos::everything_killed_at_once_comes_back(cluster))
        }),
        trial("a_rolling_restart_fails_no_request", |cluster, _| {
            Box::pin(rolling::a_rolling_restart_fails_no_request(cluster))
        }),
        trial("all_members_are_replaced_one_by_one", |cluster, keep| {
            Box::pin(replaced::all_members_are_replaced_one_by_one(cluster, keep))
        }),
        trial_of(5, "members_are_replaced_under_their_own_numbers", |cluster, _| {
            Box::pin(moved::members_are_replaced_under_their_own_numbers(cluster))
        }),
        trial("everything_is_restarted_at_other_addresses", |cluster, _| {
            Box::pin(moved::everything_is_restarted_at_other_addresses(cluster))
        }),
        trial("directories_of_the_first_release_are_upgraded", |cluster, _| {
            Box::pin(moved::directories_are_upgraded(cluster, 2))
        }),
        trial("directories_of_the_second_release_are_upgraded", |cluster, _| {
            Box::pin(moved::directories_are_upgraded(cluster, 3))
        }),
        trial("backup_after_all_directories_are_deleted_has_every_score", |cluster, keep| {
            Box::pin(deleted::backup_after_all_directories_are_deleted_has_every_score(
                cluster, keep,
            ))
        }),
        trial("one_directory_is_for_one_node", |cluster, keep| {
            Box::pin(refusals::one_directory_is_for_one_node(cluster, keep))
        }),
        trial("a_damaged_log_is_repaired_and_a_lost_vote_refused", |cluster, keep| {
            Box::pin(refusals::a_damaged_log_is_repaired_and_a_lost_vote_refused(cluster, keep))
        }),
        trial("a_flood_of_strangers_takes_no_memory", |cluster, keep| {
            Box::pin(refusals::a_flood_of_strangers_takes_no_memory(cluster, keep))
        }),
        trial("strangers_on_the_raft_port_change_nothing", |cluster, keep| {
            Box::pin(refusals::strangers_on_the_raft_port_change_nothing(cluster, keep))
        }),
    ];
    if clocks::library().is_some() || must_not_skip() {
        trials.push(crate::trial(GROUP, "one_clock_that_is_ahead_moves_no_day", |keep| {
            Box::pin(clocks::one_clock_that_is_ahead_moves_no_day(keep))
        }));
        trials.push(crate::trial(GROUP, "days_that_stand_still_are_put_right", |keep| {
            Box::pin(clocks::days_that_stand_still_are_put_right(keep))
        }));
    } else {
        eprintln!(
            "tests of clocks skipped: libfaketime is missing (LEADERBOARD_NO_SKIP=1 forbids it)"
        );
    }
    trials
}

type Test = for<'a> fn(&'a mut Cluster, &'a Path) -> Running<'a>;

/// Gives a test its own cluster of three, and a directory for the logs of its processes.
fn trial(name: &'static str, test: Test) -> Trial {
    trial_of(3, name, test)
}

/// Like [`trial`], with this many nodes.
fn trial_of(nodes: usize, name: &'static str, test: Test) -> Trial {
    crate::trial(GROUP, name, move |keep| {
        Box::pin(async move {
            let mut cluster = Cluster::start_under(keep, nodes, |_| Vec::new()).await?;
            test(&mut cluster, keep).await
        })
    })
}
