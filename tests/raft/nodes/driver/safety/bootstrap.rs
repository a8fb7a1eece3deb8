//! Bootstrapping clusters with different lists of peers, with outdated addresses, or beside another
//! cluster.

use std::time::Duration;

use node_tests::simulated::{
    Cluster, Counter, advance_time, block_on, count_lines_with, id, send_few_heartbeats, simulate,
    unused_address, wait_for, wait_until, world,
};
use raft_grpc::{
    Consistency, Fatal, Joining, LogIndex, LogPosition, RoleKind, StateMachine as _, Term,
    Timestamp,
};
use raft_testkit::{Link, Machine};

use super::{add_voter, make_leader, read_sum, restart_with_peer, was_refused};

/// Two clusters of the same name, whose nodes all advertise their addresses.
fn two_clusters() -> [Cluster; 2] {
    [3, 3]
        .map(|size| Cluster::new(size).with_config(|it| it.advertise = Some(it.listen.to_string())))
}

/// Node 3 meets the others, and stops before it gets an entry.
fn bootstrap_and_lose_node_3(cluster: &mut Cluster) {
    let configs = cluster.configs.clone();
    // All have met before the first campaign, and node 3 is no candidate.
    for (config, ms) in cluster.configs.iter_mut().zip([500, 500, 5000]) {
        config.election_timeout = Duration::from_millis(ms);
    }
    (1..=3).for_each(|number| cluster.start(number));
    cluster.configs = configs;
    let any_is = |role| (1..=2).any(|number| cluster.node(number).status().raft.role == role);
    wait_until("a candidate", || any_is(RoleKind::Candidate));
    cluster.isolate(3);
    wait_until("a leader", || any_is(RoleKind::Leader));
    assert_eq!(cluster.node(3).status().raft.last, LogPosition::ZERO);
    world().heal();
    cluster.kill(3);
}

#[test]
#[ignore = "slow: left to the gate"]
fn bootstrap_waits_for_late_member_and_names_it() {
    simulate(|| {
        let mut cluster = Cluster::new(3).with_config(send_few_heartbeats);
        (1..=2).for_each(|number| cluster.start(number));
        assert_waits_for(&cluster, 3);
        assert_eq!(count_lines_with(&["WARN", "initial members n3", "has run before"]), 2);
        cluster.start(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        assert_eq!(cluster.node(1).status().missing_members, []);
    });
}

/// Node 3 may have been on a wrong directory, and be stopped to get the right one.
#[test]
#[ignore = "slow: left to the gate"]
fn bootstrap_gets_no_vote_of_member_that_has_not_met_all() {
    simulate(|| {
        let mut cluster = Cluster::new(3).with_config(send_few_heartbeats);
        [1, 3].into_iter().for_each(|number| cluster.start(number));
        advance_time(Duration::from_secs(1));
        cluster.kill(3);
        cluster.start(2);
        advance_time(Duration::from_secs(40));
        assert!((1..=2).all(|number| cluster.node(number).status().raft.last == LogPosition::ZERO));
        assert_eq!(cluster.node(2).status().missing_members, [id(3)]);
        cluster.start(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
    });
}

/// Nodes 1 to 3 are a majority, and have met node 4. Only after a kill do their connections to it end at once.
#[test]
fn bootstrap_does_not_count_member_that_has_left() {
    for leave in [Machine::kill, Machine::power_off, Machine::pause] {
        simulate(move || {
            let mut cluster = Cluster::new(5);
            (1..=4).for_each(|number| cluster.start(number));
            advance_time(Duration::from_secs(1));
            leave(cluster.machine(4));
            cluster.start(5);
            advance_time(Duration::from_secs(6));
            for number in [1, 2, 3, 5] {
                let status = cluster.node(number).status();
                assert_eq!((status.raft.term, status.missing_members), (Term(0), vec![id(4)]));
            }
            cluster.kill(4);
            cluster.start(4);
            assert_eq!(cluster.propose(1, 1), Ok(1));
        });
    }
}

/// Only the first leader has an entry, so the others wait for it, and it needs their votes.
#[test]
fn bootstrap_completes_when_only_member_with_entry_returns() {
    simulate(|| {
        let mut cluster = Cluster::new(3);
        cluster.set_links(Link::delayed(Duration::from_millis(20)), |from, to| from != to);
        cluster = cluster.start_all();
        let first = cluster.wait_for_new_leader(0);
        cluster.isolate(first);
        advance_time(Duration::from_millis(100));
        (1..=3).for_each(|number| cluster.kill(number));
        world().heal();
        (1..=3).filter(|&number| number != first).for_each(|number| cluster.start(number));
        advance_time(Duration::from_secs(2));
        assert_eq!(cluster.node(first % 3 + 1).status().missing_members, [id(first)]);
        cluster.start(first);
        assert_eq!(cluster.propose(1, 1), Ok(1));
    });
}

fn assert_waits_for(cluster: &Cluster, missing: usize) {
    advance_time(Duration::from_secs(40));
    for number in cluster.running_nodes() {
        let status = cluster.node(number).status();
        assert_eq!((status.raft.term, status.missing_members), (Term(0), vec![id(missing)]));
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn bootstrap_with_dead_member_ends_with_shorter_list() {
    simulate(|| {
        let mut cluster = Cluster::new(3).with_config(send_few_heartbeats);
        (1..=2).for_each(|number| cluster.start(number));
        assert_waits_for(&cluster, 3);
        (1..=2).for_each(|number| cluster.kill(number));
        cluster = cluster.with_config(|it| drop(it.peers.remove(&id(3))));
        (1..=2).for_each(|number| cluster.start(number));
        assert_eq!(cluster.propose(1, 1), Ok(1));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn bootstrap_that_restarts_interrupt_at_any_moment_completes() {
    for pause in (0..1000).step_by(test_size::quick_or_full(100, 10)) {
        simulate(move || {
            let mut cluster = Cluster::new(3);
            cluster.set_links(Link::delayed(Duration::from_millis(20)), |from, to| from != to);
            cluster = cluster.start_all();
            advance_time(Duration::from_millis(pause));
            (2..=3).for_each(|number| cluster.machine(number).power_off());
            (2..=3).for_each(|number| cluster.start(number));
            assert_eq!(cluster.wait_for_convergence().0, 0);
        });
    }
}

/// Two nodes of the old cluster run, and its third has never had an entry. By mistake, node 3 of the
/// new cluster has the address of a node of the old one, and looks like the missing node there.
#[test]
fn wrong_address_does_not_merge_new_cluster_with_old() {
    simulate(|| {
        let [mut old, mut new] = two_clusters();
        bootstrap_and_lose_node_3(&mut old);
        old.node(1).increment(10);
        old.wait_for_cluster_id();
        new.configs[2].peers.insert(id(2), old.configs[1].listen.to_string());
        (1..=3).for_each(|number| new.start(number));
        new.node(1).increment(5);
        new.node(2).increment(5);
        assert_eq!([read_sum(&old, 1), read_sum(&old, 2), read_sum(&new, 3)], [10; 3]);
        old.start(3);
        assert_eq!(old.wait_for_convergence().0, 10, "the one that was missing is welcome");
    });
}

/// The same mistake with a node of an existing cluster that has lost its address book.
#[test]
#[ignore = "slow: left to the gate"]
fn wrong_address_does_not_merge_existing_clusters() {
    simulate(|| {
        let [mut old, mut other] = two_clusters();
        bootstrap_and_lose_node_3(&mut old);
        old.node(1).increment(10);
        old.wait_for_cluster_id();
        (1..=3).for_each(|number| other.start(number));
        other.node(1).increment(50);
        other.wait_for_cluster_id();
        other.kill(3);
        other.configs[2].peers.insert(id(2), old.configs[1].listen.to_string());
        assert!(other.machine(3).disk().delete("ADDRESSES"));
        other.start(3);
        make_leader(&other, 3);
        other.node(1).increment(50);
        assert_eq!([read_sum(&old, 1), read_sum(&old, 2), read_sum(&other, 3)], [10, 10, 100]);
    });
}

/// A single node has data. Then its operator adds two nodes to its list of peers, and starts them.
#[test]
fn editing_peer_list_does_not_add_members() {
    simulate(|| {
        let mut cluster = Cluster::new(3);
        let all = cluster.configs[0].peers.clone();
        cluster.configs[0].peers.retain(|&number, _| number == id(1));
        cluster.start(1);
        cluster.node(1).increment(10);
        cluster.kill(1);
        cluster.configs[0].peers = all;
        (1..=3).for_each(|number| cluster.start(number));
        for number in [2, 3] {
            cluster.wait_until_joining(number, Joining::NewMember);
        }
        assert_eq!(read_sum(&cluster, 1), 10);
    });
}

#[test]
fn bootstrap_with_different_peer_lists_waits_until_they_agree() {
    simulate(|| {
        let mut cluster = Cluster::new(3);
        cluster.configs[1].peers.remove(&id(3));
        (1..=2).for_each(|number| cluster.start(number));
        advance_time(Duration::from_secs(5));
        for node in [1, 2].map(|number| cluster.node(number)) {
            let status = node.status();
            assert!(node.exit_result().is_none() && status.raft.term == Term(0));
            let why = status.peers[0].error.as_ref().expect("it is refused");
            assert!(why.contains("{n1 n2}") && why.contains("{n1 n2 n3}"), "{why}");
        }
        cluster.kill(1);
        cluster.configs[0].peers.remove(&id(3));
        cluster.start(1);
        assert_eq!(cluster.propose(2, 1), Ok(1));
    });
}

/// All nodes restart at new addresses at once, so no node can inform the others, and all saved
/// addresses are wrong.
#[test]
#[ignore = "slow: left to the gate"]
fn cluster_reconnects_by_config_after_all_addresses_change() {
    simulate(|| {
        let [mut cluster, _] = two_clusters();
        (1..=3).for_each(|number| cluster.start(number));
        cluster.node(1).increment(10);
        cluster.wait_for_convergence();
        (1..=3).for_each(|number| cluster.kill(number));
        let there = [1, 2, 3].map(|number| (id(number), cluster.change_port(number)));
        for (config, (_, listen)) in cluster.configs.iter_mut().zip(there) {
            config.peers = there.iter().map(|(number, it)| (*number, it.to_string())).collect();
            config.advertise = Some(listen.to_string());
        }
        (1..=3).for_each(|number| cluster.start(number));
        assert_eq!(cluster.wait_for_convergence().0, 10);
    });
}

/// Waits until a node stops by itself, and checks the reason.
fn assert_stops(cluster: &mut Cluster, number: usize, is_expected: fn(&Fatal) -> bool) {
    let node = cluster.take_node(number);
    let end = node.wait_for_exit();
    assert!(end.as_ref().is_err_and(is_expected), "{end:?}");
}

/// Three of five nodes are new, so they are a majority of their list.
#[test]
#[ignore = "slow: left to the gate"]
fn empty_nodes_wait_to_join_existing_cluster() {
    simulate(|| {
        let mut cluster = Cluster::new(5);
        for config in &mut cluster.configs {
            if config.id <= id(2) {
                config.peers.retain(|&peer, _| peer <= id(2));
            }
        }
        (1..=2).for_each(|number| cluster.start(number));
        cluster.node(1).increment(10);
        (3..=5).for_each(|number| cluster.start(number));
        (3..=5).for_each(|number| cluster.wait_until_joining(number, Joining::NewMember));
        for number in 3..=5 {
            let status = cluster.node(number).status().raft;
            assert_eq!((status.role, status.term), (RoleKind::Follower, Term(0)));
            add_voter(&cluster, number, number);
        }
        (1..=5).for_each(|number| cluster.kill(number));
        (3..=5).for_each(|number| cluster.start(number));
        assert_eq!(cluster.wait_for_convergence().0, 10);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn rebootstrapped_node_stops_when_old_peers_return() {
    simulate(|| {
        let mut cluster = super::cluster_grown_from_one_node();
        (1..=3).for_each(|number| cluster.kill(number));
        cluster.machine(1).wipe();
        cluster.start(1);
        cluster.node(1).increment(1);
        (2..=3).for_each(|number| cluster.start(number));
        assert_stops(&mut cluster, 1, |end| matches!(end, Fatal::LostDirectory { .. }));
        assert_stays_stopped(&mut cluster, 1);
        assert_eq!(read_sum(&cluster, 2), 10);
    });
}

#[test]
fn wiped_majority_begins_no_second_cluster() {
    simulate(|| {
        let mut cluster = Cluster::new(3).with_config(send_few_heartbeats).start_all();
        cluster.node(1).increment(10);
        cluster.wait_for_cluster_id();
        advance_time(Duration::from_secs(2));
        (1..=3).for_each(|number| cluster.kill(number));
        for number in 2..=3 {
            cluster.machine(number).wipe();
            cluster.start(number);
        }
        assert_waits_for(&cluster, 1);
        cluster.start(1);
        (2..=3).for_each(|number| cluster.wait_until_joining(number, Joining::Replacement));
        assert_eq!(cluster.node(2).status().missing_members, []);
        assert_eq!(cluster.node(1).read(Consistency::Stale), Ok(10));
    });
}

/// Restarts a node after a power cut, where no other node can tell it anything.
fn assert_stays_stopped(cluster: &mut Cluster, number: usize) {
    cluster.machine(number).power_off();
    cluster.isolate(number);
    cluster.start(number);
    assert_stops(cluster, number, |end| matches!(end, Fatal::LostDirectory { .. }));
}

#[test]
#[ignore = "slow: left to the gate"]
fn node_stopped_by_leftover_cluster_runs_again_without_its_marker() {
    simulate(|| {
        let mut cluster = super::cluster_grown_from_one_node();
        (1..=3).for_each(|number| cluster.kill(number));
        cluster.machine(1).wipe();
        cluster.start(1);
        cluster.node(1).increment(1);
        cluster.start(2);
        assert_stops(&mut cluster, 1, |end| end.to_string().contains("`superseded-*`"));
        cluster.kill(2);
        let disk = cluster.machine(1).disk();
        let marker = disk.names().into_iter().find(|name| name.starts_with("superseded-"));
        assert!(disk.delete(&marker.expect("the verdict is stored")));
        cluster.start(1);
        assert_eq!(read_sum(&cluster, 1), 1);
    });
}

/// Node 3 of another cluster answers at the address of the third initial member, which has never had an entry.
#[test]
#[ignore = "slow: left to the gate"]
fn stranger_at_address_of_absent_initial_member_stops_no_node() {
    simulate(|| {
        let [mut old, mut new] = two_clusters();
        (1..=3).for_each(|number| old.start(number));
        old.node(1).increment(10);
        old.wait_for_cluster_id();
        (1..=3).for_each(|number| old.kill(number));
        bootstrap_and_lose_node_3(&mut new);
        old.machine(3).power_off();
        let taken = new.configs[2].listen;
        new.machine(3).move_to(unused_address().ip());
        old.machine(3).move_to(taken.ip());
        (old.configs[2].listen, old.configs[2].advertise) = (taken, None);
        new.node(1).increment(5);
        old.start(3);
        advance_time(Duration::from_secs(5));
        assert!((1..=2).all(|number| new.node(number).exit_result().is_none()));
        assert_eq!(read_sum(&new, 1), 5);
    });
}

/// An old cluster of the same name still calls the address of a new node.
#[test]
#[ignore = "slow: left to the gate"]
fn bootstrap_succeeds_despite_calls_from_another_cluster() {
    simulate(|| {
        let [mut old, mut new] = two_clusters();
        (1..=3).for_each(|number| old.start(number));
        old.node(1).increment(10);
        old.wait_for_cluster_id();
        old.kill(3);
        let taken = old.configs[2].listen;
        old.machine(3).power_off();
        new.machine(3).move_to(taken.ip());
        (new.configs[2].listen, new.configs[2].advertise) = (taken, Some(taken.to_string()));
        new.configs
            .iter_mut()
            .for_each(|config| drop(config.peers.insert(id(3), taken.to_string())));
        new.start(3);
        wait_until("the old cluster to call", || was_refused(&old.configs[0], &new.configs[2]));
        (1..=2).for_each(|number| new.start(number));
        new.node(3).increment(5);
        assert_eq!((new.wait_for_convergence().0, read_sum(&old, 1)), (5, 10));
    });
}

#[test]
fn initial_member_can_be_restarted_with_join() {
    simulate(|| {
        let mut cluster = Cluster::new(2);
        cluster.configs[0].peers.remove(&id(2));
        cluster.start(2);
        cluster.kill(2);
        cluster.configs[1].join = true;
        (1..=2).for_each(|number| cluster.start(number));
        assert_eq!(cluster.node(2).status().raft.membership.voters(), [id(1)]);
        cluster.node(1).increment(10);
        restart_with_peer(&mut cluster, 2);
        add_voter(&cluster, 2, 2);
        assert_eq!(cluster.wait_for_convergence().0, 10);
    });
}

/// Restores a node from a backup with this sum.
fn restore_from_backup(cluster: &Cluster, number: usize, sum: u64) {
    let mut bytes = Vec::new();
    Counter { sum, ..Counter::default() }.snapshot().write(&mut bytes).expect("memory");
    let config = cluster.configs[number - 1].clone();
    let position = LogPosition::new(Term(3), LogIndex(9));
    let restore =
        move || raft_grpc::restore_backup(&config, position, Timestamp(0), &mut &bytes[..]);
    let restored =
        cluster.machine(number).spawn(async { raft_env::task::spawn_blocking(restore).await });
    block_on(restored).expect("no panic").expect("it is new");
}

/// Each node meets those of the first restore that are not restored again yet.
#[test]
#[ignore = "slow: left to the gate"]
fn nodes_restored_again_one_by_one_run_after_restart() {
    simulate(|| {
        let mut cluster = Cluster::new(3);
        for addend in [1, 2] {
            for number in 1..=3 {
                cluster.machine(number).wipe();
                restore_from_backup(&cluster, number, 7);
                cluster.start(number);
                advance_time(Duration::from_secs(2));
            }
            (1..=3).for_each(|number| cluster.kill(number));
            (1..=3).for_each(|number| cluster.start(number));
            assert_eq!(cluster.propose(1, addend), Ok(7 + addend));
        }
    });
}

#[test]
fn node_restored_from_another_backup_stops() {
    simulate(|| {
        let mut cluster = Cluster::new(3);
        for (number, sum) in [(1, 15), (2, 5), (3, 5)] {
            restore_from_backup(&cluster, number, sum);
            cluster.start(number);
        }
        assert_stops(&mut cluster, 1, |end| matches!(end, Fatal::NoFounder { .. }));
        assert_eq!(cluster.wait_for_convergence().0, 5);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn empty_node_in_restored_cluster_must_be_re_added() {
    simulate(|| {
        let mut cluster = Cluster::new(3);
        (1..=2).for_each(|number| restore_from_backup(&cluster, number, 5));
        (1..=3).for_each(|number| cluster.start(number));
        cluster.wait_until_joining(3, Joining::Replacement);
        let (leader, there) = (cluster.node(1), cluster.configs[2].listen.to_string());
        assert_eq!(read_sum(&cluster, 1), 5);
        assert!(leader.add_member(id(3), &there).is_err());
        leader.remove_member(id(3)).expect("two of three run");
        add_voter(&cluster, 3, 3);
        assert_eq!(cluster.wait_for_convergence().0, 5);
    });
}

#[test]
fn self_bootstrapped_node_stops_when_added_to_cluster() {
    simulate(|| {
        let mut cluster = super::cluster_grown_from_one_node();
        cluster.kill(1);
        cluster.leader_node().remove_member(id(1)).expect("a majority runs");
        // At another address, so that no call for the former member reaches it.
        cluster.machine(1).wipe();
        let there = cluster.change_port(1);
        cluster.configs[0].peers = [(id(1), there.to_string())].into();
        cluster.start(1);
        cluster.node(1).increment(1);
        let via = cluster.node(2);
        via.add_member(id(1), &there.to_string()).expect("a learner");
        assert_stops(&mut cluster, 1, |end| matches!(end, Fatal::LostDirectory { .. }));
    });
}

/// The first leader commits with one follower and loses its disk. The other follower has only voted.
#[test]
fn voter_with_empty_log_refuses_wiped_former_leader() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        let status = |cluster: &Cluster, number| cluster.node(number).status().raft;
        let leader = wait_for("a candidate", || {
            (1..=3).find(|&number| status(&cluster, number).role == RoleKind::Candidate)
        });
        let (voter, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        wait_until("its request", || status(&cluster, voter).term > Term(0));
        cluster.isolate(voter);
        assert_eq!(cluster.propose(leader, 1), Ok(1));
        assert_eq!(status(&cluster, voter).last, LogPosition::ZERO);

        cluster.kill(leader);
        cluster.machine(leader).wipe();
        cluster.kill(other);
        world().heal();
        cluster.start(leader);
        cluster.wait_until_joining(leader, Joining::Replacement);
        cluster.start(other);
        assert_eq!(read_sum(&cluster, voter), 1);
    });
}
