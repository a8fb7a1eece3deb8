//! New disks, wrong backups and failing disks on hosts. Each repair of the guide ends with the leader
//! killed, and a write accepted.

use std::assert_matches;
use std::io::Cursor;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, Node, RunningHost, advance_time, block_on, decode_number, id, number_command,
    simulate, wait_for, wait_until, world,
};
use raft_grpc::{
    Consistency, Fatal, FoundingWait, GroupConfig, GroupId, LogPosition, NodeConfig, StartError,
    Timestamp,
};
use raft_testkit::Link;
use raft_wal::sim::{Corruption, Fault, FaultRule};

const GROUP: u64 = 7;
const ALL: [usize; 3] = [1, 2, 3];

type Backup = (LogPosition, Timestamp, Vec<u8>);

fn start_hosts<const N: usize>(cluster: &Cluster) -> [RunningHost; N] {
    world().check_invariants();
    std::array::from_fn(|place| RunningHost::start(cluster, place + 1))
}

/// `nodes` are those of the hosts 1 to 3. The repaired one must be needed for the next election.
fn assert_survives_leader(cluster: &Cluster, nodes: &[Node; 3], repaired: usize, sum: u64) {
    wait_until("a read", || nodes[repaired - 1].read(Consistency::Linearizable) == Ok(sum));
    let mut leader =
        wait_for("a leader", || nodes[repaired - 1].status().raft.leader).get() as usize;
    if leader == repaired {
        leader =
            nodes[repaired - 1].transfer_leadership(id(repaired % 3 + 1)).unwrap().get() as usize;
    }
    cluster.machine(leader).power_off();
    wait_until("a new leader", || nodes[repaired - 1].read(Consistency::Linearizable).is_ok());
    assert_eq!(nodes[repaired - 1].propose(1), Ok(sum + 1));
}

fn add_again(member: &Node, number: usize) {
    wait_until("the removal", || member.remove_member(id(number)).is_ok());
    wait_until("the move", || member.move_to(&ALL).is_ok());
}

fn back_up(node: &Node) -> Backup {
    node.call(async |it, _| {
        let (backup, mut bytes) = (it.backup().await.unwrap(), Vec::new());
        backup.state.write(&mut bytes).unwrap();
        (backup.position, backup.timestamp, bytes)
    })
}

fn restore(host: &RunningHost, (position, timestamp, bytes): Backup) {
    let voters = ALL.map(id);
    host.call(async move |it| {
        it.restore_group(GroupId(GROUP), voters, position, timestamp, Cursor::new(bytes)).await
    })
    .unwrap();
}

/// The group 1 on the hosts 4 to 6, and two backups of it. The second is from the next term, in which a
/// restore of the first begins too.
fn two_backups(hosts: &[RunningHost; 6]) -> [Backup; 2] {
    let source = [3, 4, 5].map(|place| hosts[place].found(1, &[4, 5, 6]));
    source[0].propose(5).unwrap();
    let earlier = back_up(&source[0]);
    let leader = source[0].status().raft.leader.unwrap().get() as usize;
    source[0].transfer_leadership(id(4 + leader % 3)).unwrap();
    (0..30).for_each(|_| assert_eq!(source[0].propose(0), Ok(5)));
    source[0].propose(1).unwrap();
    [earlier, back_up(&source[0])]
}

/// Host 1 knows only itself. It has bootstrapped the group alone, and moved it to these voters.
fn grown_group(voters: &[usize]) -> (Cluster, [RunningHost; 4], Vec<Node>) {
    let alone = |it: &mut NodeConfig| {
        if it.id == id(1) {
            it.peers.retain(|peer, _| *peer == id(1));
        }
    };
    let cluster = Cluster::new(4).with_config(alone);
    let hosts = start_hosts::<4>(&cluster);
    let first = hosts[0].found(GROUP, &[1]);
    first.propose(5).unwrap();
    (2..=4).for_each(|number| introduce(&cluster, &hosts[0], number));
    let others = voters.iter().filter(|it| **it > 1).map(|it| hosts[it - 1].join(GROUP)).collect();
    first.move_to(voters).unwrap();
    (cluster, hosts, others)
}

fn introduce(cluster: &Cluster, host: &RunningHost, number: usize) {
    let address = cluster.address(number);
    host.call(async move |it| it.add_peer(id(number), &address)).unwrap();
}

fn wipe(cluster: &Cluster, number: usize) -> RunningHost {
    cluster.machine(number).wipe();
    RunningHost::start(cluster, number)
}

#[test]
#[ignore = "slow: left to the gate"]
fn host_with_new_disk_bootstraps_nothing_that_its_callers_have() {
    simulate(|| {
        let (cluster, _hosts, others) = grown_group(&ALL);
        let host = wipe(&cluster, 1);
        advance_time(Duration::from_secs(5));
        assert_matches!(host.found(GROUP, &[1]).wait_for_exit(), Err(Fatal::GroupExists));
        let nodes = [host.join(GROUP), others[0].clone(), others[1].clone()];
        add_again(&nodes[1], 1);
        assert_survives_leader(&cluster, &nodes, 1, 5);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn younger_lineage_stops_when_older_one_reaches_it() {
    for has_grown in [false, true] {
        simulate(move || {
            let (cluster, hosts, others) = grown_group(&ALL);
            cluster.set_links(Link::CUT, |from, to| [2, 3].contains(&from) != [2, 3].contains(&to));
            hosts[3].call(async |it| it.close().await);
            let (host, fourth) = (wipe(&cluster, 1), wipe(&cluster, 4));
            let younger = host.found(GROUP, &[1]);
            assert_eq!(younger.propose(100), Ok(100));
            if has_grown {
                introduce(&cluster, &host, 4);
                let _joined = fourth.join(GROUP);
                younger.move_to(&[1, 4]).unwrap();
            }
            advance_time(Duration::from_secs(5));
            world().heal();
            assert_matches!(younger.wait_for_exit(), Err(Fatal::OlderHistory { .. }));
            assert_matches!(host.join(GROUP).wait_for_exit(), Err(Fatal::OlderHistory { .. }));
            [&host, &fourth].iter().for_each(|it| it.delete_group(GROUP));
            let nodes = [host.join(GROUP), others[0].clone(), others[1].clone()];
            add_again(&nodes[1], 1);
            assert_survives_leader(&cluster, &nodes, 1, 5);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn younger_lineage_stops_although_older_one_has_moved_away() {
    simulate(|| {
        let (cluster, hosts, _others) = grown_group(&[2, 3, 4]);
        let shared = [0, 1, 2].map(|place| hosts[place].found(8, &ALL));
        shared[0].propose(1).unwrap();
        cluster.isolate(1);
        let younger = wipe(&cluster, 1).found(GROUP, &[1]);
        assert_eq!(younger.propose(100), Ok(100));
        world().heal();
        assert_matches!(younger.wait_for_exit(), Err(Fatal::OlderHistory { .. }));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn learner_is_not_taken_for_its_predecessor_whose_connection_lingers() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let hosts = start_hosts::<3>(&cluster);
        let [mut nodes, other] =
            [GROUP, 8].map(|group| hosts.each_ref().map(|it| it.found(group, &ALL)));
        other[0].propose(1).unwrap();
        nodes[0].transfer_leadership(id(1)).unwrap();
        nodes[0].propose(5).unwrap();
        cluster.isolate(3);
        nodes[2] = wipe(&cluster, 3).join(GROUP);
        nodes[0].remove_member(id(3)).unwrap();
        let voters = ALL.map(id);
        let moved =
            nodes[0].spawn(async move |it| it.move_to(&voters, Duration::from_secs(20)).await);
        advance_time(Duration::from_millis(200));
        world().heal();
        block_on(moved).unwrap();
        assert_survives_leader(&cluster, &nodes, 3, 5);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn learner_is_not_taken_for_its_predecessor_whose_acknowledgement_arrives_late() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let hosts = start_hosts::<3>(&cluster);
        let [mut nodes, other] =
            [GROUP, 8].map(|group| hosts.each_ref().map(|it| it.found(group, &ALL)));
        // The other group keeps the old connection open, because it has recorded the old directory.
        for group in [&nodes, &other] {
            wait_for("the directory", || group[0].status().raft.membership.directory(id(3)));
            group[0].transfer_leadership(id(1)).unwrap();
        }
        cluster.set_links(Link::delayed(Duration::from_millis(800)), |from, _| from == 3);
        nodes[0].propose(5).unwrap();
        advance_time(Duration::from_millis(20));
        cluster.isolate(3);
        nodes[2] = wipe(&cluster, 3).join(GROUP);
        nodes[0].remove_member(id(3)).unwrap();
        let voters = ALL.map(id);
        let moved =
            nodes[0].spawn(async move |it| it.move_to(&voters, Duration::from_secs(20)).await);
        wait_until("the learner", || nodes[0].status().raft.membership.contains(id(3)));
        world().heal();
        block_on(moved).unwrap();
        assert_survives_leader(&cluster, &nodes, 3, 5);
    });
}

/// The next leader would take a learner without a directory and with half a log for a removed node.
#[test]
#[ignore = "slow: left to the gate"]
fn learner_catches_up_although_leader_changes_meanwhile() {
    simulate(|| {
        let cluster = Cluster::new(4);
        let hosts = start_hosts::<4>(&cluster);
        let nodes = [0, 1, 2].map(|place| hosts[place].found(GROUP, &ALL));
        wait_for("the cluster id", || nodes[0].status().cluster_id);
        nodes[0].transfer_leadership(id(1)).unwrap();
        for _ in 0..45 {
            block_on(nodes[0].submit(vec![0; 100_000].into())).unwrap();
        }
        let (learner, end) = (hosts[3].join(GROUP), nodes[0].status().raft.last.index);
        cluster.set_links(Link::throttled(1_000_000), |_, to| to == 4);
        nodes[0].add_member(id(4), &cluster.address(4)).unwrap();
        wait_for("the directory", || nodes[0].status().raft.membership.directory(id(4)));
        assert!(learner.status().raft.last.index < end);
        nodes[0].transfer_leadership(id(2)).unwrap();
        cluster.machine(1).power_off();
        wait_until("the whole log", || learner.status().raft.commit > end);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn leftover_host_stops_no_group_0_of_new_cluster() {
    simulate(|| {
        let cluster = Cluster::new(4);
        let hosts = start_hosts::<4>(&cluster);
        hosts.each_ref().map(|host| host.found(0, &[1, 2, 3, 4]))[0].propose(5).unwrap();
        advance_time(Duration::from_secs(1));
        (1..=4).for_each(|number| cluster.machine(number).power_off());
        let nodes = ALL.map(|number| wipe(&cluster, number).found(0, &ALL));
        wait_until("a write", || nodes[0].propose(0) == Ok(0));
        let _leftover = RunningHost::start(&cluster, 4).join(0);
        advance_time(Duration::from_secs(10));
        assert_eq!(nodes.each_ref().map(|it| it.propose(0)), [Ok(0), Ok(0), Ok(0)]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn restore_that_lists_host_does_not_stop_its_lone_group() {
    simulate(|| {
        let cluster = Cluster::new(6);
        let hosts = start_hosts::<6>(&cluster);
        let ([backup, _], lone) = (two_backups(&hosts), hosts[0].found(GROUP, &[1]));
        assert_eq!(lone.propose(1), Ok(1));
        cluster.isolate(1);
        hosts[1..3].iter().for_each(|host| restore(host, backup.clone()));
        world().heal();
        let _restored = [hosts[1].join(GROUP), hosts[2].join(GROUP)];
        advance_time(Duration::from_secs(10));
        assert_eq!(lone.propose(1), Ok(2));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn voter_with_other_backup_joins_and_votes() {
    for (meant, sum) in [(0, 5), (1, 6)] {
        simulate(move || {
            let cluster = Cluster::new(6);
            let hosts = start_hosts::<6>(&cluster);
            let backups = two_backups(&hosts);
            cluster.isolate(3);
            for (host, backup) in hosts.iter().zip([meant, meant, 1 - meant]) {
                restore(host, backups[backup].clone());
            }
            world().heal();
            let mut nodes = [0, 1, 2].map(|place| hosts[place].join(GROUP));
            wait_until("a read", || nodes[0].read(Consistency::Linearizable) == Ok(sum));
            hosts[2].delete_group(GROUP);
            nodes[2] = hosts[2].join(GROUP);
            assert_survives_leader(&cluster, &nodes, 3, sum);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn voter_that_was_not_restored_deletes_restores_and_votes() {
    simulate(|| {
        let cluster = Cluster::new(6);
        let hosts = start_hosts::<6>(&cluster);
        let [backup, _] = two_backups(&hosts);
        hosts[..2].iter().for_each(|host| restore(host, backup.clone()));
        let mut nodes = [hosts[0].join(GROUP), hosts[1].join(GROUP), hosts[2].found(GROUP, &ALL)];
        wait_until("the wait", || {
            matches!(nodes[2].status().founding, Some(FoundingWait::Exists(_)))
        });
        hosts[2].delete_group(GROUP);
        restore(&hosts[2], backup);
        nodes[2] = hosts[2].join(GROUP);
        assert_survives_leader(&cluster, &nodes, 3, 5);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn initial_member_with_wrong_list_starts_again_and_votes() {
    simulate(|| {
        let cluster = Cluster::new(5);
        let hosts = start_hosts::<5>(&cluster);
        let wrong = hosts[2].found(GROUP, &[3, 4, 5]);
        let [one, two] = [0, 1].map(|place| hosts[place].found(GROUP, &ALL));
        advance_time(Duration::from_secs(5));
        wrong.shutdown();
        let nodes = [one, two, hosts[2].found(GROUP, &ALL)];
        assert_survives_leader(&cluster, &nodes, 3, 0);
    });
}

/// Turns the disk into that of an earlier release, with the same directory id and an unreadable log.
fn forget_group_as_if_unreadable(cluster: &Cluster, number: usize) {
    let disk = cluster.machine(number).disk();
    let mut journal = disk.read("JOURNAL").unwrap();
    for header in journal[8192..].chunks_mut(4096) {
        header[8] = 3;
        let crc = crc32c::crc32c(&[&header[..12], &header[16..56]].concat());
        header[12..16].copy_from_slice(&crc.to_le_bytes());
    }
    disk.put("JOURNAL", journal);
    disk.names()
        .iter()
        .filter(|it| it.starts_with("shared."))
        .for_each(|it| assert!(disk.delete(it)));
    disk.put("group-7.IDENTITY", vec![1; 8192]);
    disk.corrupt("group-7.IDENTITY", &Corruption::Zeros { at: 0, bytes: 8192 });
}

#[test]
#[ignore = "slow: left to the gate"]
fn host_with_unreadable_log_returns_only_after_its_removal() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let [one, two, three] = start_hosts::<3>(&cluster);
        let mut nodes = [&one, &two, &three].map(|host| host.found(GROUP, &ALL));
        nodes[0].propose(5).unwrap();
        three.stop();
        forget_group_as_if_unreadable(&cluster, 3);
        let three = RunningHost::start(&cluster, 3);
        let join = || three.try_start_group_with(GROUP, GroupConfig::join());
        assert!(join().is_err());
        three.delete_group(GROUP);
        assert!(matches!(join(), Err(StartError::GroupVotesLost(_))));
        nodes[0].remove_member(id(3)).unwrap();
        nodes[2] = join().unwrap();
        assert!(nodes[2].status().log.degraded_until.is_some());
        nodes[0].move_to(&ALL).unwrap();
        assert_survives_leader(&cluster, &nodes, 3, 5);
    });
}

#[test]
fn failed_disk_ends_idle_groups() {
    simulate(|| {
        let cluster = Cluster::new(1);
        let [host] = start_hosts(&cluster);
        let groups = [1, 2, 3].map(|group| host.found(group, &[1]));
        groups.iter().for_each(|it| assert_eq!(it.propose(1), Ok(1)));
        advance_time(Duration::from_secs(5));
        cluster.machine(1).disk().add_fault(FaultRule::new(Fault::Error).always());
        groups[0].propose(1).unwrap_err();
        advance_time(Duration::from_millis(500));
        assert!(groups.iter().all(|it| matches!(it.exit_result(), Some(Err(Fatal::Disk(_))))));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn logs_of_all_groups_stay_within_budget() {
    simulate(|| {
        let cluster = Cluster::new(1)
            .with_config(|it| (it.log_bytes_max, it.segment_bytes) = (40 << 10, 64 << 10));
        let [host] = start_hosts(&cluster);
        let nodes = [1, 2, 3, 4].map(|group| host.found(group, &[1]));
        for round in 0..1500 {
            let node = &nodes[if round < 400 { round % 4 } else { 0 }];
            block_on(node.submit(vec![0; 976].into())).unwrap();
            advance_time(Duration::from_millis(10));
            let entries = |it: &Node| it.status().raft.last.index.0 - it.status().raft.base.index.0;
            assert!(nodes.iter().map(entries).sum::<u64>() < 60, "round {round}");
            assert!(cluster.machine(1).disk().used_bytes() < 400 << 10, "round {round}");
        }
    });
}

#[test]
fn full_host_deletes_group_and_gets_its_room() {
    simulate(|| {
        let cluster = Cluster::new(1);
        let [host] = start_hosts(&cluster);
        let [hog, other] = [1, 2].map(|group| host.found(group, &[1]));
        (0..10).for_each(|_| drop(block_on(hog.submit(vec![0; 100_000].into())).unwrap()));
        let disk = cluster.machine(1).disk();
        disk.set_capacity(Some(disk.used_bytes()));
        assert!((0..10_000).any(|_| block_on(other.submit(vec![0; 10_000].into())).is_err()));
        host.delete_group(1);
        wait_until("a write", || other.propose(1).is_ok());
    });
}

#[test]
fn moment_without_descriptors_ends_no_group() {
    simulate(|| {
        let cluster = Cluster::new(1).with_config(|it| it.snapshot_after_bytes = 50_000);
        let [host] = start_hosts(&cluster);
        let node = host.found(GROUP, &[1]);
        cluster.machine(1).exhaust_descriptors(true);
        assert!((0..1000).any(|_| block_on(node.submit(vec![0; 10_000].into())).is_err()));
        cluster.machine(1).exhaust_descriptors(false);
        wait_until("a write", || node.propose(1).is_ok());
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn peer_gets_snapshot_after_moment_without_descriptors() {
    simulate(|| {
        let cluster = Cluster::new(2)
            .with_config(|it| (it.snapshot_after_bytes, it.trailing_bytes_max) = (1000, 0));
        let [one, two] = start_hosts(&cluster);
        let node = one.found(GROUP, &[1]);
        (0..100).for_each(|_| assert!(node.propose(1).is_ok()));
        advance_time(Duration::from_secs(1));
        cluster.machine(1).exhaust_descriptors(true);
        let joined = two.join(GROUP);
        node.with_timeout(Duration::from_secs(5)).move_to(&[1, 2]).unwrap_err();
        cluster.machine(1).exhaust_descriptors(false);
        wait_until("the snapshot", || joined.status().raft.applied.0 > 100);
    });
}

#[test]
fn overlapping_forgets_all_succeed_and_leave_no_old_segment() {
    simulate(|| {
        let cluster = Cluster::new(1);
        let [host] = start_hosts(&cluster);
        let nodes = [1, 2, 3].map(|group| host.found(group, &[1]));
        let disk = cluster.machine(1).disk();
        for node in &nodes {
            for _ in 0..2 {
                node.propose(1).unwrap();
                node.call(async |it, timeout| it.snapshot(timeout).await).unwrap();
            }
        }
        let mut segments = disk.names();
        segments.retain(|name| name.starts_with("shared.segment-"));
        assert!(!segments.is_empty());
        let forget = |place: usize| {
            advance_time(Duration::from_micros(200));
            nodes[place].spawn(async |it| it.forget(Duration::from_secs(10)).await)
        };
        assert_eq!([0, 0, 1, 2, 1].map(forget).map(block_on), [const { Ok(()) }; 5]);
        assert!(disk.names().iter().all(|name| !segments.contains(name)));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn closing_host_finishes_requests_in_flight() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let hosts = start_hosts::<3>(&cluster);
        let groups = [1, 2].map(|group| hosts.each_ref().map(|it| it.found(group, &ALL)));
        for (nodes, leader) in groups.iter().zip([1, 2]) {
            nodes[0].propose(1).unwrap();
            nodes[0].transfer_leadership(id(leader)).unwrap();
        }
        let in_flight = groups.each_ref().map(|nodes| nodes[0].submit(number_command(1)));
        hosts[0].call(async |it| it.close().await);
        assert_eq!(in_flight.map(|it| decode_number(&block_on(it).unwrap())), [2, 2]);
    });
}
