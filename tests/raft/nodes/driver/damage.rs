//! Logs that are damaged, missing or out of room, while the other nodes have theirs.

use std::assert_matches;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, Counter, advance_time, block_on, segment_names, simulate, wait_until,
};
use raft_grpc::{NotApplied, StartError};
use raft_testkit::Machine;
use raft_wal::Space;

/// Changes a byte in the first batch of a segment, after the two copies of its header.
fn corrupt_segment(machine: &Machine, segment: &str) {
    let mut bytes = machine.disk().read(segment).expect("it is listed");
    bytes[2 * 4096 + 150] ^= 0x40;
    machine.disk().put(segment, bytes);
}

/// Returns the name of the segment.
fn corrupt_last_segment(machine: &Machine) -> String {
    let segment = segment_names(machine).pop().expect("it has a log");
    corrupt_segment(machine, &segment);
    segment
}

fn is_degraded(cluster: &Cluster, number: usize) -> bool {
    cluster.node(number).status().log.degraded_until.is_some()
}

/// A cluster that was stopped after some commands.
fn stopped_cluster(commands: u64) -> Cluster {
    let mut cluster = Cluster::start_new(3);
    for _ in 0..commands {
        cluster.propose(1, 1).expect("nothing is broken");
    }
    cluster.wait_for_convergence();
    for number in 1..=3 {
        cluster.kill(number);
    }
    cluster
}

#[test]
fn node_with_corrupt_log_is_degraded_until_repaired() {
    simulate(|| {
        let mut cluster = stopped_cluster(40);
        corrupt_last_segment(cluster.machine(2));
        cluster.start(2);
        assert!(is_degraded(&cluster, 2), "it has lost entries that it had acknowledged");
        cluster.start(1);
        cluster.start(3);
        wait_until("the damaged node to be whole", || !is_degraded(&cluster, 2));
        assert_eq!(cluster.wait_for_convergence(), (40, 40));
        // The node is a normal member again, even after another restart.
        cluster.kill(2);
        cluster.start(2);
        assert!(!is_degraded(&cluster, 2));
        cluster.kill(if cluster.leader() == 1 { 1 } else { 3 });
        cluster.propose(2, 1).expect("two of three are a majority");
        assert_eq!(cluster.wait_for_convergence(), (41, 41));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn two_corrupt_nodes_of_three_elect_intact_node() {
    simulate(|| {
        let mut cluster = stopped_cluster(40);
        for number in [1, 3] {
            corrupt_last_segment(cluster.machine(number));
            cluster.start(number);
        }
        // These two are a majority, but lost entries that they had acknowledged: neither may become
        // leader.
        let timeout = 4 * cluster.configs[0].election_timeout;
        let handle = cluster.node(1);
        let answer = handle.with_timeout(timeout).propose(1);
        assert_eq!(answer, Err(NotApplied::NoLeader.into()));
        cluster.start(2);
        assert_eq!(cluster.leader(), 2, "nobody else has what was acknowledged");
        wait_until("both to be whole", || !is_degraded(&cluster, 1) && !is_degraded(&cluster, 3));
        assert_eq!(cluster.wait_for_convergence(), (40, 40));
    });
}

#[test]
fn follower_with_missing_log_does_not_count_for_quorum() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.propose(1, 5).unwrap();
        cluster.kill(cluster.follower());
        let (leader, follower) = (cluster.leader_node(), cluster.follower());
        cluster.machine(follower).delete_directory();
        let timeout = 4 * cluster.configs[0].election_timeout;
        leader.with_timeout(timeout).propose(1).unwrap_err();
        wait_until("the node to miss its log", || {
            cluster.node(follower).handle.missing_log().is_some()
        });
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_with_full_disk_hands_over_and_later_catches_up() {
    simulate(|| {
        let cluster = Cluster::new(3).with_config(|it| it.segment_bytes = 64 << 10).start_all();
        let (full, disk) = (cluster.leader_node(), cluster.machine(cluster.leader()).disk());
        let fill = || block_on(full.submit(vec![0; 10_000].into()));
        full.propose(1).expect("nothing is broken");
        disk.set_capacity(Some(disk.used_bytes()));
        // Proposals may fail during the handover, or have an unknown outcome; all acknowledged ones
        // must be applied.
        let (mut acknowledged, mut unsure) = (1, 0);
        wait_until("the others to take the writes", || {
            let _ = fill();
            match full.propose(1) {
                Ok(_) => acknowledged += 1,
                Err(error) => unsure += u64::from(!error.is_retry_safe()),
            }
            acknowledged > 40
        });
        wait_until("the disk to be full", || full.status().log.space == Space::Low);
        assert_ne!(full.handle.leader(), Some(full.status().raft.id), "another one leads");

        disk.set_capacity(None);
        wait_until("room", || full.status().log.space == Space::Ample);
        let sum = full.propose(0).expect("it has room");
        assert!((acknowledged..=acknowledged + unsure).contains(&sum), "{sum}");
        assert_eq!(cluster.wait_for_convergence().0, sum);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_stays_while_all_disks_are_full() {
    simulate(|| {
        let cluster = Cluster::new(3).with_config(|it| it.segment_bytes = 64 << 10).start_all();
        cluster.leader_node().propose(1).expect("nothing is broken");
        let disks: Vec<_> = (1..=3).map(|id| cluster.machine(id).disk()).collect();
        disks.iter().for_each(|disk| disk.set_capacity(Some(disk.used_bytes())));
        wait_until("all disks to be full", || {
            let _ = block_on(cluster.leader_node().submit(vec![0; 10_000].into()));
            (1..=3).all(|id| cluster.node(id).status().log.space == Space::Low)
        });
        advance_time(Duration::from_secs(10));
        let (leader, term) = (cluster.leader(), cluster.leader_node().status().raft.term);
        advance_time(Duration::from_secs(40));
        assert_eq!(cluster.leader_node().status().raft.term, term, "elections use up the reserve");

        let others = (1..=3).filter(|&id| id != leader);
        others.for_each(|id| cluster.machine(id).disk().set_capacity(None));
        wait_until("a write", || cluster.leader_node().propose(1).is_ok());
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn corrupt_closed_segment_is_repaired_while_node_runs() {
    simulate(|| {
        let cluster = Cluster::new(3).with_config(|config| {
            (config.segment_bytes, config.scrub_interval) = (32 << 10, Duration::from_millis(10));
        });
        let (mut cluster, mut commands) = (cluster.start_all(), 0);
        while segment_names(cluster.machine(2)).len() < 4 {
            commands = cluster.propose(1, 1).expect("nothing is broken");
        }
        corrupt_segment(cluster.machine(2), &segment_names(cluster.machine(2))[1]);
        let stats = || cluster.node(2).status().log.stats;
        wait_until("the damage to be found and repaired", || stats().repairs > 0);
        assert_eq!(stats().damages, 1);
        assert!(!is_degraded(&cluster, 2), "nothing is lost while it runs");
        cluster.kill(2);
        cluster.start(2);
        assert!(!is_degraded(&cluster, 2), "it restarts from an undamaged log");
        assert_eq!(cluster.wait_for_convergence(), (commands, commands));
    });
}

#[test]
fn sole_voter_with_corrupt_log_needs_data_loss_flag() {
    simulate(|| {
        let mut cluster = Cluster::start_new(1);
        for _ in 0..20 {
            cluster.propose(1, 1).expect("nothing is broken");
        }
        cluster.kill(1);
        let machine = cluster.machine(1).clone();
        let damaged = corrupt_last_segment(&machine);
        let start = raft_grpc::start(cluster.configs[0].clone(), Counter::default());
        let refusal = block_on(machine.spawn(start)).map(drop).expect_err("no node has the rest");
        assert_matches!(&refusal, StartError::Log(it) if it.is_safety_refusal());
        assert!(refusal.to_string().contains("--accept-data-loss"), "{refusal}");

        cluster.configs[0].accept_data_loss = true;
        cluster.start(1);
        cluster.propose(1, 1).expect("it leads, with what is left");
        let (_, commands) = cluster.wait_for_convergence();
        assert!(commands <= 20, "{commands}");
        assert!(machine.disk().names().contains(&format!("{damaged}.broken")), "it is kept");
    });
}
