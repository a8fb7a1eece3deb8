//! Logs that are damaged, missing or out of room, while the other nodes have theirs.

use std::time::Duration;

use raft_grpc::NotApplied;
use raft_testkit::Machine;
use raft_wal::Space;

use crate::harness::{Cluster, finish, pass, simulate, until};

/// Changes a byte in the first batch of the last segment, after the two copies of its header.
fn damage(machine: &Machine) {
    let disk = machine.disk();
    let segment = disk.names().into_iter().rfind(|name| name.starts_with("segment-"));
    let segment = segment.expect("it has a log");
    let mut bytes = disk.read(&segment).expect("it is listed");
    bytes[2 * 4096 + 150] ^= 0x40;
    disk.put(&segment, bytes);
}

fn is_limping(cluster: &Cluster, number: usize) -> bool {
    cluster.node(number).status().log.limping_until.is_some()
}

/// A cluster that was stopped after some commands.
fn stopped_after(commands: u64) -> Cluster {
    let mut cluster = Cluster::started(3);
    for _ in 0..commands {
        cluster.propose(1, 1).expect("nothing is broken");
    }
    cluster.agreed_state();
    for number in 1..=3 {
        cluster.kill(number);
    }
    cluster
}

#[test]
fn a_node_whose_entries_are_damaged_limps_until_the_others_have_filled_it_up() {
    simulate(|| {
        let mut cluster = stopped_after(40);
        damage(cluster.machine(2));
        cluster.start(2);
        assert!(is_limping(&cluster, 2), "it has lost entries that it had acknowledged");
        cluster.start(1);
        cluster.start(3);
        until("the damaged node to be whole", || !is_limping(&cluster, 2));
        assert_eq!(cluster.agreed_state(), (40, 40));
        // The node is a normal member again, even after another restart.
        cluster.kill(2);
        cluster.start(2);
        assert!(!is_limping(&cluster, 2));
        cluster.kill(if cluster.leader() == 1 { 1 } else { 3 });
        cluster.propose(2, 1).expect("two of three are a majority");
        assert_eq!(cluster.agreed_state(), (41, 41));
    });
}

#[test]
fn two_damaged_nodes_of_three_elect_the_one_that_is_whole() {
    simulate(|| {
        let mut cluster = stopped_after(40);
        for number in [1, 3] {
            damage(cluster.machine(number));
            cluster.start(number);
        }
        // These two are a majority, but lost entries that they had acknowledged: neither may become
        // leader.
        let patience = 4 * cluster.configs[0].election_timeout;
        let handle = cluster.node(1);
        let answer = handle.within(patience).propose(1);
        assert_eq!(answer, Err(NotApplied::NoLeader.into()));
        cluster.start(2);
        assert_eq!(cluster.leader(), 2, "nobody else has what was acknowledged");
        until("both to be whole", || !is_limping(&cluster, 1) && !is_limping(&cluster, 3));
        assert_eq!(cluster.agreed_state(), (40, 40));
    });
}

#[test]
fn follower_without_directory_completes_no_majority() {
    simulate(|| {
        let mut cluster = Cluster::started(3);
        cluster.propose(1, 5).unwrap();
        cluster.kill(cluster.follower());
        let (leader, follower) = (cluster.leading(), cluster.follower());
        cluster.machine(follower).delete_directory();
        let patience = 4 * cluster.configs[0].election_timeout;
        leader.within(patience).propose(1).unwrap_err();
        until("the node to miss its log", || cluster.node(follower).handle.missing_log().is_some());
    });
}

#[test]
fn a_leader_on_a_full_disk_lets_another_one_lead_and_catches_up_when_there_is_room() {
    simulate(|| {
        let cluster = Cluster::new(3).with(|it| it.segment_bytes = 64 << 10).start_all();
        let (full, disk) = (cluster.leading(), cluster.machine(cluster.leader()).disk());
        let fill = || finish(full.submit(vec![0; 10_000].into()));
        full.propose(1).expect("nothing is broken");
        disk.set_capacity(Some(disk.used_bytes()));
        // Proposals may fail during the handover, or have an unknown outcome; all acknowledged ones
        // must be applied.
        let (mut acknowledged, mut unsure) = (1, 0);
        until("the others to take the writes", || {
            let _ = fill();
            match full.propose(1) {
                Ok(_) => acknowledged += 1,
                Err(error) => unsure += u64::from(!error.is_retry_safe()),
            }
            acknowledged > 40
        });
        until("the disk to be full", || full.status().log.space == Space::Low);
        assert_ne!(full.handle.leader(), Some(full.status().raft.id), "another one leads");

        disk.set_capacity(None);
        until("room", || full.status().log.space == Space::Ample);
        let sum = full.propose(0).expect("it has room");
        assert!((acknowledged..=acknowledged + unsure).contains(&sum), "{sum}");
        assert_eq!(cluster.agreed_state().0, sum);
    });
}

#[test]
fn leader_with_all_disks_full_stays_until_a_follower_has_room() {
    simulate(|| {
        let cluster = Cluster::new(3).with(|it| it.segment_bytes = 64 << 10).start_all();
        cluster.leading().propose(1).expect("nothing is broken");
        let disks: Vec<_> = (1..=3).map(|id| cluster.machine(id).disk()).collect();
        disks.iter().for_each(|disk| disk.set_capacity(Some(disk.used_bytes())));
        until("all disks to be full", || {
            let _ = finish(cluster.leading().submit(vec![0; 10_000].into()));
            (1..=3).all(|id| cluster.node(id).status().log.space == Space::Low)
        });
        pass(Duration::from_secs(10));
        let (leader, term) = (cluster.leader(), cluster.leading().status().raft.term);
        pass(Duration::from_secs(40));
        assert_eq!(cluster.leading().status().raft.term, term, "elections use up the reserve");

        let others = (1..=3).filter(|&id| id != leader);
        others.for_each(|id| cluster.machine(id).disk().set_capacity(None));
        until("a write", || cluster.leading().propose(1).is_ok());
    });
}
