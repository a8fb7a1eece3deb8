//! A healthy start logs no warning, and real trouble does.

use std::time::Duration;

use node_tests::simulated::{Cluster, advance_time, count_lines_with, simulate};

const SECOND: Duration = Duration::from_secs(1);

#[test]
#[ignore = "slow: left to the gate"]
fn first_start_seconds_apart_warns_only_of_plaintext() {
    for seconds in test_size::sample([2, 0, 10]) {
        simulate(move || {
            let mut cluster = Cluster::new(3);
            for number in 1..=3 {
                cluster.start(number);
                advance_time(seconds * SECOND);
            }
            cluster.wait_for_cluster_id();
            // Simulated machines are not on loopback.
            assert_eq!(count_lines_with(&["WARN", "no TLS between nodes"]), 3);
            assert_eq!(count_lines_with(&["WARN"]), 3);
        });
    }
}

#[test]
fn peer_that_stays_away_is_warned_of() {
    simulate(|| {
        let mut cluster = Cluster::new(3);
        cluster.start(1);
        advance_time(45 * SECOND);
        assert_eq!(count_lines_with(&["WARN", "no connection to n2"]), 1);
        assert!(count_lines_with(&["WARN", "waits for the initial members n2 n3"]) > 0);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn peer_that_goes_soon_after_start_is_warned_of() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        cluster.kill(3);
        advance_time(5 * SECOND);
        assert!(count_lines_with(&["WARN", "no connection to n3"]) > 0);
    });
}
