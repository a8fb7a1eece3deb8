//! Tests real processes on loopback: three nodes and a balancer, clients that add scores, and a
//! killer.
//!
//! Whatever process dies, no acknowledged score is lost and none counts twice, all nodes reach the
//! same state, and a node refuses to run where it must not.

use std::path::Path;

use libtest_mimic::Trial;
use service_tests::cluster::Cluster;

use crate::{TestFuture, must_not_skip};

pub(crate) mod chaos;
mod clocks;
mod deleted;
mod members;
mod refusals;
mod released;
mod rollback;
mod rolling;
mod upgraded;

const GROUP: &str = "processes";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        long_timeout_trial("acknowledged_scores_count_once_despite_killed_leader", |cluster, _| {
            Box::pin(chaos::acknowledged_scores_count_once_despite_kills(cluster, 1))
        }),
        long_timeout_trial("release_0_1_3_archive_keeps_retention", |cluster, _| {
            Box::pin(released::archive_keeps_retention(cluster, "0.1.3"))
        }),
    ]
}

/// The tests that the quick suite leaves to the gate.
pub(crate) fn slow_trials() -> Vec<Trial> {
    let mut trials = vec![
        trial("acknowledged_scores_count_once_despite_kills", |cluster, _| {
            Box::pin(chaos::acknowledged_scores_count_once_despite_kills(cluster, 4))
        }),
        trial("killing_all_nodes_loses_no_scores", |cluster, _| {
            Box::pin(chaos::killing_all_nodes_loses_no_scores(cluster))
        }),
        trial("rolling_restart_fails_no_request", |cluster, _| {
            Box::pin(rolling::rolling_restart_fails_no_request(cluster))
        }),
        trial("membership_changes_under_load_stay_linearizable", |cluster, _| {
            Box::pin(members::membership_changes_under_load_stay_linearizable(cluster))
        }),
        trial("node_replacement_prints_next_command_at_each_step", |cluster, _| {
            Box::pin(members::node_replacement_prints_next_command_at_each_step(cluster))
        }),
        trial("contradicted_node_stays_stopped_and_its_advice_works", |cluster, keep| {
            Box::pin(rollback::contradicted_node_stays_stopped_and_its_advice_works(cluster, keep))
        }),
        trial("garbage_connection_flood_keeps_memory_bounded", |cluster, keep| {
            Box::pin(refusals::garbage_connection_flood_keeps_memory_bounded(cluster, keep))
        }),
        long_timeout_trial("cli_finds_tls_leader_through_any_node", |cluster, keep| {
            Box::pin(members::cli_finds_tls_leader_through_any_node(cluster, keep))
        }),
        long_timeout_trial("backup_after_deleting_all_directories_is_complete", |cluster, keep| {
            Box::pin(deleted::backup_after_deleting_all_directories_is_complete(cluster, keep))
        }),
        long_timeout_trial("data_directory_rejects_second_node", |cluster, keep| {
            Box::pin(refusals::data_directory_rejects_second_node(cluster, keep))
        }),
        long_timeout_trial(
            "damaged_log_is_repaired_but_lost_hard_state_is_fatal",
            |cluster, keep| {
                Box::pin(refusals::damaged_log_is_repaired_but_lost_hard_state_is_fatal(
                    cluster, keep,
                ))
            },
        ),
        long_timeout_trial("raft_port_rejects_garbage_and_foreign_nodes", |cluster, keep| {
            Box::pin(refusals::raft_port_rejects_garbage_and_foreign_nodes(cluster, keep))
        }),
    ];
    trials.extend(stored_data_trials());
    trials.extend(last_release_trials());
    if clocks::find_libfaketime().is_some() || must_not_skip() {
        trials.push(crate::trial(GROUP, "one_fast_clock_does_not_advance_cluster_date", |keep| {
            Box::pin(clocks::one_fast_clock_does_not_advance_cluster_date(keep))
        }));
        trials.push(crate::trial(
            GROUP,
            "time_reset_recovers_from_cluster_wide_clock_jump",
            |keep| Box::pin(clocks::time_reset_recovers_from_cluster_wide_clock_jump(keep)),
        ));
    } else {
        eprintln!(
            "tests of clocks skipped: libfaketime is missing (LEADERBOARD_NO_SKIP=1 forbids it)"
        );
    }
    trials
}

/// The data that earlier releases have stored.
fn stored_data_trials() -> Vec<Trial> {
    vec![
        trial("format_2_directories_are_upgraded", |cluster, _| {
            Box::pin(upgraded::check_upgrade_from(cluster, 2))
        }),
        trial("format_3_directories_are_upgraded", |cluster, _| {
            Box::pin(upgraded::check_upgrade_from(cluster, 3))
        }),
        trial("release_0_1_1_directories_open_whole", |cluster, _| {
            Box::pin(released::directories_open_whole(cluster, "0.1.1"))
        }),
        trial("release_0_1_1_directories_take_writes_with_a_voter_down", |cluster, _| {
            Box::pin(released::directories_take_writes_with_a_voter_down(cluster, "0.1.1", 11))
        }),
        trial("release_0_1_1_backup_restores_whole", |cluster, _| {
            Box::pin(released::backup_restores_whole(cluster, "0.1.1"))
        }),
        trial("release_0_1_2_directories_open_whole", |cluster, _| {
            Box::pin(released::directories_open_whole(cluster, "0.1.2"))
        }),
        trial("release_0_1_2_directories_take_writes_with_a_voter_down", |cluster, _| {
            Box::pin(released::directories_take_writes_with_a_voter_down(cluster, "0.1.2", 11))
        }),
        trial("release_0_1_2_backup_restores_whole", |cluster, _| {
            Box::pin(released::backup_restores_whole(cluster, "0.1.2"))
        }),
        trial("release_0_1_2_archive_restores_whole", |cluster, _| {
            Box::pin(released::archive_restores_whole(cluster, "0.1.2"))
        }),
        trial("release_0_1_2_archive_is_followed_on", |cluster, _| {
            Box::pin(released::archive_is_followed_on(cluster, "0.1.2"))
        }),
        trial("release_0_1_2_interrupted_undo_finishes", |cluster, _| {
            Box::pin(released::interrupted_undo_finishes(cluster, "0.1.2"))
        }),
        trial("release_0_1_3_directories_open_whole", |cluster, _| {
            Box::pin(released::directories_open_whole(cluster, "0.1.3"))
        }),
        trial("release_0_1_3_directories_take_writes_with_a_voter_down", |cluster, _| {
            Box::pin(released::directories_take_writes_with_a_voter_down(cluster, "0.1.3", 11))
        }),
        trial("release_0_1_3_backup_restores_whole", |cluster, _| {
            Box::pin(released::backup_restores_whole(cluster, "0.1.3"))
        }),
        trial("release_0_1_3_archive_restores_whole", |cluster, _| {
            Box::pin(released::archive_restores_whole(cluster, "0.1.3"))
        }),
        trial("release_0_1_3_archive_is_followed_on", |cluster, _| {
            Box::pin(released::archive_is_followed_on(cluster, "0.1.3"))
        }),
        trial("release_0_1_3_recorded_undos_stay_undone", |cluster, _| {
            Box::pin(released::recorded_undos_stay_undone(cluster, "0.1.3"))
        }),
        trial("release_0_1_3_interrupted_undo_finishes", |cluster, _| {
            Box::pin(released::interrupted_undo_finishes(cluster, "0.1.3"))
        }),
    ]
}

/// The data that the last two releases have stored.
fn last_release_trials() -> Vec<Trial> {
    vec![
        trial("release_0_1_7_directories_open_whole", |cluster, _| {
            Box::pin(released::directories_open_whole(cluster, "0.1.7"))
        }),
        trial("release_0_1_7_directories_take_writes_with_a_voter_down", |cluster, _| {
            Box::pin(released::directories_take_writes_with_a_voter_down(cluster, "0.1.7", 11))
        }),
        trial("release_0_1_7_backup_restores_whole", |cluster, _| {
            Box::pin(released::backup_restores_whole(cluster, "0.1.7"))
        }),
        trial("release_0_1_7_archive_restores_whole", |cluster, _| {
            Box::pin(released::archive_restores_whole(cluster, "0.1.7"))
        }),
        trial("release_0_2_0_directories_open_whole", |cluster, _| {
            Box::pin(released::directories_open_whole(cluster, "0.2.0"))
        }),
        trial("release_0_2_0_directories_take_writes_with_a_voter_down", |cluster, _| {
            Box::pin(released::directories_take_writes_with_a_voter_down(cluster, "0.2.0", 11))
        }),
        trial("release_0_2_0_small_files_keep_their_meaning", |cluster, _| {
            Box::pin(released::small_files_keep_their_meaning(cluster, "0.2.0"))
        }),
        trial("release_0_2_0_backup_restores_whole", |cluster, _| {
            Box::pin(released::backup_restores_whole(cluster, "0.2.0"))
        }),
        trial("release_0_2_0_archive_restores_whole", |cluster, _| {
            Box::pin(released::archive_restores_whole(cluster, "0.2.0"))
        }),
        trial("release_0_3_0_directories_open_whole", |cluster, _| {
            Box::pin(released::directories_open_whole(cluster, "0.3.0"))
        }),
        trial("release_0_3_0_directories_take_writes_with_a_voter_down", |cluster, _| {
            Box::pin(released::directories_take_writes_with_a_voter_down(cluster, "0.3.0", 10))
        }),
        trial("release_0_3_0_backup_restores_whole", |cluster, _| {
            Box::pin(released::backup_restores_whole(cluster, "0.3.0"))
        }),
        trial("release_0_3_0_archive_restores_whole", |cluster, _| {
            Box::pin(released::archive_restores_whole(cluster, "0.3.0"))
        }),
    ]
}

type Test = for<'a> fn(&'a mut Cluster, &'a Path) -> TestFuture<'a>;

/// Gives a test its own cluster of three, and a directory for the logs of its processes.
fn trial(name: &'static str, test: Test) -> Trial {
    crate::trial(GROUP, name, move |keep| {
        Box::pin(async move {
            let mut cluster = Cluster::start(keep).await?;
            test(&mut cluster, keep).await
        })
    })
}

/// The same with long timeouts, so that unoptimised nodes may share a machine with anything.
fn long_timeout_trial(name: &'static str, test: Test) -> Trial {
    crate::trial(GROUP, name, move |keep| {
        Box::pin(
            async move { test(&mut Cluster::start_with_long_timeouts(keep).await?, keep).await },
        )
    })
}
