//! A restarted node knows what was committed, and no state of that record stops it.

use std::assert_matches;
use std::time::Duration;

use node_tests::simulated::{Cluster, RunningHost, advance_time, simulate, wait_until, world};
use raft_grpc::{Consistency, Fatal, LogIndex};
use raft_testkit::Machine;
use raft_wal::sim::{Fault, FaultRule};

use super::{copy_disk, make_leader, read_sum};

const FILE: &str = "COMMITTED";

/// Enough to write and to sync the record.
const STORING: Duration = Duration::from_secs(2);

/// Three nodes with this sum, which have all lost their power.
fn stopped_cluster(sum: u64) -> Cluster {
    let mut cluster = Cluster::start_new(3);
    cluster.node(1).increment(sum);
    cut_power(&mut cluster);
    cluster
}

fn cut_power(cluster: &mut Cluster) {
    advance_time(STORING);
    for number in cluster.running_nodes() {
        cluster.machine(number).power_off();
        cluster.take_node(number);
    }
}

fn stale_sum(cluster: &Cluster, number: usize) -> u64 {
    cluster.node(number).read(Consistency::Stale).expect("the node runs")
}

/// Release 0.1.7 neither reads nor writes the file: it has the same content after such a run.
fn as_old_release(machine: &Machine, run: impl FnOnce()) {
    let record = machine.disk().read(FILE).expect("a commit is stored");
    assert!(machine.disk().delete(FILE));
    run();
    machine.disk().put(FILE, record);
}

#[test]
fn restarted_node_without_majority_reads_all_that_was_committed() {
    simulate(|| {
        let mut cluster = stopped_cluster(100);
        for number in 1..=3 {
            cluster.start(number);
            assert_eq!(cluster.node(number).handle.read_stale().sum, 100);
            assert_eq!(stale_sum(&cluster, number), 100);
            cluster.kill(number);
        }
    });
}

#[test]
fn shutdown_stores_commit_index_at_once() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        let leader = cluster.leader();
        (0..5).for_each(|_| cluster.node(leader).increment(1));
        cluster.node(leader).shutdown();
        (1..=3).for_each(|number| cluster.machine(number).power_off());
        cluster.start(leader);
        assert_eq!(stale_sum(&cluster, leader), 5);
    });
}

#[test]
fn restarted_survivor_stops_with_its_entries() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        make_leader(&cluster, 1);
        cluster.wait_for_convergence();
        cluster.kill(3);
        let old = world().machine("old");
        copy_disk(cluster.machine(2), &old);
        cluster.node(1).increment(20);
        cut_power(&mut cluster);
        copy_disk(&old, cluster.machine(2));
        (2..=3).for_each(|number| cluster.start(number));
        cluster.node(2).increment(1);
        cluster.start(1);
        let survivor = cluster.take_node(1);
        assert_matches!(survivor.wait_for_exit(), Err(Fatal::Contradicted { .. }));
        assert_eq!(survivor.handle.read_stale().sum, 20);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn idle_node_writes_no_record_also_after_restart() {
    simulate(|| {
        let mut cluster = stopped_cluster(3);
        let disk = cluster.machine(1).disk();
        disk.add_fault(
            FaultRule::new(Fault::PowerCut)
                .files(FILE)
                .on(&[raft_wal::sim::Operation::Write, raft_wal::sim::Operation::Sync]),
        );
        cluster.start(1);
        advance_time(5 * STORING);
        assert!(cluster.machine(1).is_on());
        assert_eq!(stale_sum(&cluster, 1), 3);
    });
}

#[test]
fn record_that_old_release_has_left_behind_still_counts() {
    simulate(|| {
        let mut cluster = stopped_cluster(10);
        as_old_release(&cluster.machine(1).clone(), || {
            (1..=3).for_each(|number| cluster.start(number));
            cluster.node(1).increment(5);
            cut_power(&mut cluster);
        });
        cluster.start(1);
        assert_eq!(stale_sum(&cluster, 1), 10);
        (2..=3).for_each(|number| cluster.start(number));
        assert_eq!(cluster.wait_for_convergence().0, 15);
    });
}

/// The log is shorter, as after a repair, and then gets other entries at those indexes.
#[test]
fn record_of_entry_that_log_lacks_is_ignored() {
    for writes in [0, 30] {
        simulate(move || {
            let mut cluster = Cluster::start_new(1);
            cluster.node(1).increment(1);
            let (machine, short) = (cluster.machine(1).clone(), world().machine("short"));
            copy_disk(&machine, &short);
            cluster.node(1).increment(10);
            cut_power(&mut cluster);
            as_old_release(&machine, || {
                copy_disk(&short, &machine);
                cluster.start(1);
                cluster.node(1).increment(writes);
                cut_power(&mut cluster);
            });
            cluster.start(1);
            assert_eq!(cluster.node(1).status().raft.commit, LogIndex(0));
            assert_eq!(read_sum(&cluster, 1), 1 + writes);
        });
    }
}

/// The new log has an entry with the same index and term.
#[test]
fn record_of_earlier_log_in_directory_is_ignored() {
    simulate(|| {
        let mut cluster = Cluster::start_new(1);
        cluster.node(1).increment(1);
        cut_power(&mut cluster);
        let machine = cluster.machine(1).clone();
        as_old_release(&machine, || {
            machine.wipe();
            cluster.start(1);
            cluster.node(1).increment(1);
            cut_power(&mut cluster);
        });
        cluster.start(1);
        assert_eq!(cluster.node(1).status().raft.commit, LogIndex(0));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn damaged_record_stops_no_node_and_is_replaced() {
    simulate(|| {
        let mut cluster = stopped_cluster(10);
        for (number, content) in [(1, vec![]), (2, vec![0xBD; 64]), (3, vec![7; 1000])] {
            cluster.machine(number).disk().put(FILE, content);
            cluster.start(number);
        }
        assert_eq!(cluster.wait_for_convergence().0, 10);
        cut_power(&mut cluster);
        cluster.start(3);
        assert_eq!(stale_sum(&cluster, 3), 10);
    });
}

#[test]
fn failing_or_hung_record_delays_no_write_and_is_stored_later() {
    simulate(|| {
        let mut cluster = Cluster::start_new(1);
        let machine = cluster.machine(1).clone();
        machine.disk().add_fault(FaultRule::new(Fault::Error).files(FILE).always());
        cluster.node(1).increment(5);
        advance_time(STORING);
        machine.stall_threads(Some("wal-commit"));
        cluster.node(1).increment(5);
        machine.disk().clear_faults();
        machine.stall_threads(None);
        advance_time(3 * STORING);
        cut_power(&mut cluster);
        cluster.start(1);
        assert_eq!(cluster.node(1).handle.read_stale().sum, 10);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn groups_of_restarted_host_read_what_was_committed_also_after_old_release() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let power_off = || (1..=3).for_each(|number| cluster.machine(number).power_off());
        let run = |addend| {
            let hosts = [1, 2, 3].map(|number| RunningHost::start(&cluster, number));
            for group in [0, 7] {
                let nodes = hosts.each_ref().map(|host| host.start_group(group));
                wait_until("a leader", || nodes[0].read(Consistency::Linearizable).is_ok());
                nodes[0].propose(addend + group).unwrap();
            }
            advance_time(STORING);
            power_off();
        };
        let stale_sums = || {
            let host = RunningHost::start(&cluster, 1);
            let sums = [0, 7].map(|group| host.start_group(group).handle.read_stale().sum);
            power_off();
            sums
        };
        run(1);
        assert_eq!(stale_sums(), [1, 8]);
        as_old_release(cluster.machine(1), || run(10));
        assert_eq!(stale_sums(), [1, 8]);
        run(100);
        assert_eq!(stale_sums(), [111, 132]);
    });
}
