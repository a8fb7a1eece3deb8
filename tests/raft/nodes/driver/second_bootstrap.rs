//! A host with a new disk bootstraps a group again, and a supervisor restarts it.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, Counter, Node, RunningHost, advance_time, id, simulate, wait_until, world,
};
use raft_grpc::{Fatal, GroupId, LogPosition, rescue_backup};
use raft_wal::inspect::Inspector;

const SECOND: Duration = Duration::from_secs(1);

/// The group has grown from host 1, which knows only itself, to three hosts. Then host 1 has lost its
/// disk. Returns the node of host 2.
fn without_initial_member(group: u64) -> (Cluster, [RunningHost; 3], Node) {
    let cluster = Cluster::new(3).with_config(|it| {
        if it.id == id(1) {
            it.peers.retain(|peer, _| *peer == id(1));
        }
    });
    world().check_invariants();
    let hosts = [1, 2, 3].map(|number| RunningHost::start(&cluster, number));
    let first = hosts[0].found(group, &[1]);
    first.propose(5).unwrap();
    let [second, _] = [2, 3].map(|number| {
        let address = cluster.address(number);
        hosts[0].call(async move |it| it.add_peer(id(number), &address)).unwrap();
        hosts[number - 1].join(group)
    });
    first.move_to(&[1, 2, 3]).unwrap();
    cluster.machine(1).wipe();
    (cluster, hosts, second)
}

/// Restarts host 1 after a power cut, where no host can tell it anything.
fn restart_cut_off(cluster: &Cluster) -> RunningHost {
    cluster.machine(1).power_off();
    cluster.isolate(1);
    RunningHost::start(cluster, 1)
}

fn fork(cluster: &Cluster, group: u64) -> (RunningHost, Node) {
    let host = restart_cut_off(cluster);
    let younger = host.found(group, &[1]);
    assert_eq!(younger.propose(100), Ok(100));
    (host, younger)
}

fn assert_superseded(node: &Node, group: u64) {
    match (group, node.wait_for_exit()) {
        (0, Err(Fatal::LostDirectory { .. })) | (1.., Err(Fatal::OlderHistory { .. })) => {}
        (_, end) => panic!("group {group}: {end:?}"),
    }
}

fn assert_joins(host: &RunningHost, group: u64, member: &Node) {
    world().heal();
    let joined = host.join(group);
    wait_until("the removal", || member.remove_member(id(1)).is_ok());
    wait_until("the move", || member.move_to(&[1, 2, 3]).is_ok());
    assert_eq!(joined.propose(1), Ok(6));
}

fn markers(cluster: &Cluster) -> Vec<String> {
    let mut names = cluster.machine(1).disk().names();
    names.retain(|name| name.contains("superseded-"));
    names
}

#[test]
fn lone_initial_member_within_reach_takes_no_write_in_any_boot() {
    simulate(|| {
        let (cluster, _hosts, _) = without_initial_member(7);
        for boot in 0..test_size::quick_or_full(4, 16) {
            // The callers reach their longest pause.
            advance_time(3 * SECOND + Duration::from_millis(world().random() % 1000));
            let again = RunningHost::start(&cluster, 1).found(7, &[1]);
            assert!(again.propose(100).is_err(), "boot {boot}");
            assert_matches!(again.wait_for_exit(), Err(Fatal::GroupExists));
            cluster.machine(1).kill();
            if boot % 2 == 1 {
                cluster.machine(1).wipe();
            }
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn lone_initial_member_whose_address_was_silent_takes_no_write() {
    simulate(|| {
        let (cluster, _hosts, _) = without_initial_member(7);
        // One caller, so that no other fills its pauses.
        cluster.machine(3).power_off();
        for boot in 0..32 {
            cluster.isolate(1);
            advance_time(8 * SECOND + Duration::from_millis(world().random() % 2000));
            let again = RunningHost::start(&cluster, 1).found(7, &[1]);
            // A real kernel repeats a lost SYN only after a second, so the call under way times out.
            advance_time(SECOND);
            world().heal();
            assert!(again.propose(100).is_err(), "boot {boot}");
            cluster.machine(1).wipe();
        }
    });
}

#[test]
fn lone_initial_member_waits_for_callers_only_once() {
    simulate(|| {
        let cluster = Cluster::new(1);
        let host = RunningHost::start(&cluster, 1);
        assert_eq!(host.found(1, &[1]).propose(1), Ok(1));
        assert_eq!(host.found(2, &[1]).with_timeout(SECOND).propose(1), Ok(1));
        host.stop();
        let host = RunningHost::start(&cluster, 1);
        assert_eq!(host.found(1, &[1]).with_timeout(SECOND).propose(1), Ok(2));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn refused_initial_member_stays_refused_after_it_began_to_join() {
    for group in [0, 7] {
        simulate(move || {
            let (cluster, _hosts, member) = without_initial_member(group);
            let mut host = RunningHost::start(&cluster, 1);
            for boot in 0..3 {
                let again = host.found(group, &[1]);
                if group == 0 {
                    wait_until("the verdict", || again.status().joining.is_some());
                } else {
                    assert_matches!(again.wait_for_exit(), Err(Fatal::GroupExists));
                }
                assert_eq!(again.status().raft.last, LogPosition::ZERO);
                if boot == 1 {
                    again.shutdown();
                    host.join(group);
                }
                host = restart_cut_off(&cluster);
            }
            assert_joins(&host, group, &member);
            host.stop();
            let host = RunningHost::start(&cluster, 1);
            let member = host.found(group, &[1]);
            wait_until("a write", || member.propose(0) == Ok(6));
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn younger_lineage_on_full_disk_stays_stopped_until_rescued_and_deleted() {
    for group in [0, 7] {
        simulate(move || {
            let (cluster, _hosts, member) = without_initial_member(group);
            let (_host, younger) = fork(&cluster, group);
            let last = younger.status().raft.last;
            let disk = cluster.machine(1).disk();
            disk.set_capacity(Some(disk.used_bytes()));
            world().heal();
            assert_superseded(&younger, group);
            let host = restart_cut_off(&cluster);
            assert_superseded(&host.found(group, &[1]), group);
            assert_superseded(&host.join(group), group);

            let mut files = Inspector::on(Arc::new(disk.fork(0)), "data");
            files = files.group(GroupId(group)).unwrap();
            assert!(rescue_backup(files, Counter::default()).unwrap().position >= last);
            disk.set_capacity(None);
            host.delete_group(group);
            assert!(markers(&cluster).is_empty());
            assert_joins(&host, group, &member);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn verdict_without_any_room_is_reported_only_when_stored() {
    simulate(|| {
        let (cluster, _hosts, _) = without_initial_member(7);
        let (_host, younger) = fork(&cluster, 7);
        cluster.machine(1).disk().set_capacity(Some(0));
        world().heal();
        advance_time(5 * SECOND);
        assert!(younger.propose(1).is_err() && younger.exit_result().is_none());
        cluster.machine(1).disk().set_capacity(None);
        assert_superseded(&younger, 7);
        assert_superseded(&restart_cut_off(&cluster).join(7), 7);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn group_stopped_by_leftover_host_runs_again_without_its_marker() {
    simulate(|| {
        let (cluster, [_, second, third], _) = without_initial_member(7);
        let (host, younger) = fork(&cluster, 7);
        world().heal();
        assert_superseded(&younger, 7);
        for host in [second, third, host] {
            host.stop();
        }
        for name in markers(&cluster) {
            assert!(name.starts_with("group-7.superseded-"));
            assert!(cluster.machine(1).disk().delete(&name));
        }
        assert_eq!(RunningHost::start(&cluster, 1).found(7, &[1]).propose(1), Ok(101));
    });
}
