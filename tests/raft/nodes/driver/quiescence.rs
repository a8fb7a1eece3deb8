//! Idle groups on hosts send nothing, and are as safe and as available as busy ones.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, Node, RunningHost, advance_time, id, number_command, send_few_heartbeats, simulate,
    wait_until, world,
};
use raft_grpc::{Consistency, Fact, GroupConfig, RoleKind};
use raft_testkit::{Link, Work};
use raft_wal::sim::{Fault, FaultRule, Operation};

const SECOND: Duration = Duration::from_secs(1);

/// Three hosts with a group that has the sum 5 and is idle. Host 1 leads.
fn idle_group(cluster: &Cluster) -> ([RunningHost; 3], [Node; 3]) {
    let hosts = [1, 2, 3].map(|number| RunningHost::start(cluster, number));
    let nodes = hosts.each_ref().map(|host| host.found(1, &[1, 2, 3]));
    nodes[0].propose(5).unwrap();
    wait_until("host 1 to lead", || nodes[0].transfer_leadership(id(1)) == Ok(id(1)));
    advance_time(SECOND);
    (hosts, nodes)
}

/// The number of Raft messages that all nodes send during `work`.
fn count_messages(work: impl FnOnce()) -> u64 {
    let count = Rc::new(Cell::new(0));
    let counted = Rc::clone(&count);
    world().observe(move |_, fact| {
        counted.update(|it| it + u64::from(matches!(fact.downcast_ref(), Some(Fact::Sent { .. }))));
        Ok(())
    });
    work();
    count.get()
}

#[test]
#[ignore = "slow: left to the gate"]
fn idle_group_sends_nothing_and_keeps_its_leader() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let (_hosts, nodes) = idle_group(&cluster);
        let term = nodes[0].status().raft.term;
        assert_eq!(count_messages(|| advance_time(60 * SECOND)), 0);
        let messages = count_messages(|| {
            nodes[1].propose(1).unwrap();
            advance_time(10 * SECOND);
        });
        assert_eq!(messages, 6, "to each follower the entry and the commit index, and its answer");
        assert!(nodes.iter().all(|it| it.read(Consistency::Stale) == Ok(6)));
        assert_eq!(nodes[2].status().raft.term, term);

        cluster.machine(3).power_off();
        advance_time(2 * SECOND);
        assert_eq!(count_messages(|| advance_time(10 * SECOND)), 0, "also without a follower");
    });
}

#[test]
fn idle_followers_replace_dead_leader_without_any_request() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let (_hosts, nodes) = idle_group(&cluster);
        cluster.machine(1).power_off();
        advance_time(2 * SECOND);
        assert!(nodes[1..].iter().any(|it| it.status().raft.role == RoleKind::Leader));
    });
}

/// The leader's clock goes on while it is paused, but its failure detector counts no time.
#[test]
fn deposed_idle_leader_serves_no_stale_read() {
    simulate(|| {
        let cluster = Cluster::new(3).with_config(|it| it.lease_clock_drift_ppm = Some(10_000));
        let (_hosts, nodes) = idle_group(&cluster);
        assert_eq!(nodes[0].read(Consistency::Lease), Ok(5));
        cluster.machine(1).pause();
        [2, 3]
            .into_iter()
            .for_each(|other| world().cut(cluster.machine(1), cluster.machine(other)));
        advance_time(2 * SECOND);
        assert_eq!(nodes[1].propose(1), Ok(6));
        assert_eq!(nodes[0].status().raft.role, RoleKind::Leader);
        cluster.machine(1).resume();
        for consistency in [Consistency::Lease, Consistency::Linearizable] {
            assert!(
                nodes[0].with_timeout(SECOND / 20).read(consistency).is_err(),
                "{consistency:?}"
            );
        }
    });
}

/// Host 3 campaigns all the time, and host 2 must not begin to agree.
#[test]
#[ignore = "slow: left to the gate"]
fn idle_leader_survives_follower_that_cannot_reach_it() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let (_hosts, nodes) = idle_group(&cluster);
        let term = nodes[0].status().raft.term;
        world().cut(cluster.machine(1), cluster.machine(3));
        advance_time(20 * SECOND);
        assert_eq!((nodes[1].status().raft.term, nodes[1].handle.leader()), (term, Some(id(1))));
    });
}

/// The failure detector watches hosts, so only a heartbeat shows whether the group runs there again.
#[test]
#[ignore = "slow: left to the gate"]
fn group_stopped_on_live_host_is_idle_only_after_its_start() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let (hosts, [leader, _follower, stopped]) = idle_group(&cluster);
        let _keeps_the_links = hosts.each_ref().map(|host| host.found(2, &[1, 2, 3]));
        let term = leader.status().raft.term;
        stopped.shutdown();
        assert_eq!(leader.propose(1), Ok(6));
        advance_time(2 * SECOND);
        assert!(count_messages(|| advance_time(SECOND)) > 0);

        let started = hosts[2].found(1, &[1, 2, 3]);
        advance_time(SECOND);
        assert_eq!(count_messages(|| advance_time(SECOND)), 0);
        assert_eq!((started.read(Consistency::Stale), started.status().raft.term), (Ok(6), term));
    });
}

/// With some of these disks, the learner has the whole log before the next heartbeat.
#[test]
#[ignore = "slow: left to the gate"]
fn learner_of_idle_group_gets_its_directory_recorded() {
    for sync_ms in [1, 30, 60, 100, 150] {
        simulate(move || {
            let cluster = Cluster::new(2).with_config(send_few_heartbeats);
            let hosts = [1, 2].map(|number| RunningHost::start(&cluster, number));
            let _keeps_the_links = hosts.each_ref().map(|host| host.found(2, &[1, 2]));
            let (leader, _learner) = (hosts[0].found(1, &[1]), hosts[1].join(1));
            leader.propose(5).unwrap();
            advance_time(5 * SECOND);
            let sync = Duration::from_millis(sync_ms);
            cluster.machine(2).slow_down(Work::Sync, sync..=sync);
            leader.add_member(id(2), &cluster.address(2)).unwrap();
            advance_time(2 * SECOND);
            assert!(leader.status().raft.membership.directory(id(2)).is_some(), "{sync:?}");
            assert_eq!(count_messages(|| advance_time(5 * SECOND)), 0, "{sync:?}");
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn candidate_that_stops_before_its_term_is_durable_leads_idle_group_in_that_term() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let (_hosts, nodes) = idle_group(&cluster);
        let term = nodes[0].status().raft.term;
        cluster.machine(1).power_off();
        cluster.machine(3).power_off();
        cluster
            .machine(2)
            .disk()
            .add_fault(FaultRule::new(Fault::Error).on(Operation::MUTATING).always());
        let third = RunningHost::start(&cluster, 3);
        let never_campaigns = GroupConfig::join().settings(|it| it.election_timeout = 5 * SECOND);
        let _follower = third.try_start_group_with(1, never_campaigns).unwrap();
        assert!(nodes[1].wait_for_exit().is_err());
        advance_time(SECOND / 10);
        cluster.machine(2).power_off();
        cluster.machine(2).disk().clear_faults();
        let second = RunningHost::start(&cluster, 2);
        let leader = second.join(1);
        assert_eq!(leader.propose(1), Ok(6));
        assert_eq!(leader.status().raft.term.0, term.0 + 1);
        advance_time(5 * SECOND);
        assert_eq!(count_messages(|| advance_time(30 * SECOND)), 0);
    });
}

/// A learner never asks for votes, which would wake the leader.
#[test]
#[ignore = "slow: left to the gate"]
fn restarted_learner_finds_idle_leader() {
    simulate(|| {
        let cluster = Cluster::new(4);
        let (hosts, nodes) = idle_group(&cluster);
        let fourth = RunningHost::start(&cluster, 4);
        let _keeps_the_links = [&hosts[0], &fourth].map(|host| host.found(2, &[1, 4]));
        let learner = fourth.join(1);
        nodes[0].add_member(id(4), &cluster.address(4)).unwrap();
        assert_eq!(learner.read(Consistency::Linearizable), Ok(5));
        advance_time(SECOND);
        learner.shutdown();
        advance_time(10 * SECOND);
        assert_eq!(fourth.join(1).with_timeout(SECOND).read(Consistency::Linearizable), Ok(5));
    });
}

/// There are more of them than threads in the pool.
#[test]
fn hung_state_machines_stop_only_their_groups() {
    simulate(|| {
        let cluster = Cluster::new(1);
        let host = RunningHost::start(&cluster, 1);
        let nodes: Vec<Node> = (0..=20).map(|group| host.found(group, &[1])).collect();
        nodes.iter().for_each(|node| assert_eq!(node.propose(2), Ok(2)));
        let hung: Vec<_> =
            nodes[1..].iter().map(|it| (it.block_apply(), it.submit(number_command(2)))).collect();
        assert_eq!(nodes[0].with_timeout(SECOND).propose(2), Ok(4));
        drop(hung);
        assert_eq!(nodes[20].read(Consistency::Linearizable), Ok(4));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn idle_leader_stays_when_links_have_become_slow() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let (_hosts, nodes) = idle_group(&cluster);
        let term = nodes[0].status().raft.term;
        // In steps, so that the failure detector sees no gap.
        for step in 1..=6 {
            cluster.set_links(Link::delayed(SECOND / 20 * step), |_, _| true);
            advance_time(SECOND);
        }
        assert_eq!(nodes[0].propose(1), Ok(6));
        assert_eq!(nodes[0].status().raft.term, term);
    });
}
