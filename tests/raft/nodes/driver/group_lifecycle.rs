//! The lifecycle of a group on hosts: it is bootstrapped once, moved and deleted.

use std::assert_matches;
use std::io::Cursor;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, Counter, Node, RunningHost, advance_time, id, simulate, wait_until, world,
};
use raft_grpc::{
    Consistency, Fatal, FoundingWait, GroupConfig, GroupId, Joining, LogIndex, LogPosition,
    NotApplied, OrderError, StartError, Term, Timestamp,
};
use raft_testkit::{Link, Machine};

const GROUP: u64 = 7;

/// Much longer than the timeout of initial members.
const LONG: Duration = Duration::from_secs(10);

fn start_hosts<const N: usize>(cluster: &Cluster) -> [RunningHost; N] {
    std::array::from_fn(|place| RunningHost::start(cluster, place + 1))
}

fn assert_no_leader(node: &Node) {
    assert_eq!(node.with_timeout(LONG).propose(1), Err(NotApplied::NoLeader.into()));
}

fn wipe(cluster: &Cluster, number: usize) -> RunningHost {
    cluster.machine(number).wipe();
    RunningHost::start(cluster, number)
}

fn bootstrap_without_campaigning(host: &RunningHost, initial_members: &[usize]) -> Node {
    let config = GroupConfig::found(initial_members.iter().copied().map(id));
    host.try_start_group_with(GROUP, config.settings(|it| it.election_timeout = 6 * LONG)).unwrap()
}

/// Six hosts, and a group with the sum 5 that has moved from the first three to the others.
fn moved_group() -> (Cluster, [RunningHost; 6], [Node; 3]) {
    let cluster = Cluster::new(6);
    let hosts = start_hosts::<6>(&cluster);
    let old = [0, 1, 2].map(|place| hosts[place].found(GROUP, &[1, 2, 3]));
    old[0].propose(5).unwrap();
    let new = [3, 4, 5].map(|place| hosts[place].join(GROUP));
    wait_until("the move", || {
        old[0].move_to(&[4, 5, 6]).or_else(|_| new[0].move_to(&[4, 5, 6])).is_ok()
    });
    (cluster, hosts, new)
}

/// Hosts 1 to 3 are a majority, and host 4 has answered them.
#[test]
fn group_bootstrap_does_not_count_member_that_has_left() {
    const ALL: &[usize] = &[1, 2, 3, 4, 5];
    for leave in [Machine::kill, Machine::power_off, Machine::pause] {
        simulate(move || {
            let cluster = Cluster::new(5);
            let hosts: [_; 5] = start_hosts(&cluster);
            let nodes = Vec::from_iter(hosts[..4].iter().map(|host| host.found(GROUP, ALL)));
            advance_time(Duration::from_secs(1));
            leave(cluster.machine(4));
            let last = hosts[4].found(GROUP, ALL);
            advance_time(Duration::from_secs(6));
            for status in nodes[..3].iter().chain([&last]).map(Node::status) {
                assert_eq!((status.raft.term, status.missing_members), (Term(0), vec![id(4)]));
            }
            cluster.machine(4).kill();
            let host = RunningHost::start(&cluster, 4);
            assert_eq!(host.found(GROUP, ALL).propose(1), Ok(1));
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn moved_group_is_not_bootstrapped_again_by_new_disks() {
    simulate(|| {
        let (cluster, _hosts, new) = moved_group();
        let again = [1, 2, 3]
            .map(|number| wipe(&cluster, number))
            .map(|host| (host.found(GROUP, &[1, 2, 3]), host));
        assert_no_leader(&again[0].0);
        assert_eq!(again[0].0.status().joining, Some(Joining::NewMember));
        assert_eq!(new[0].propose(1), Ok(6));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn stopped_or_deleted_group_on_any_host_blocks_bootstrap() {
    simulate(|| {
        let (cluster, hosts, new) = moved_group();
        new[0].shutdown();
        [5, 6].into_iter().for_each(|number| cluster.machine(number).power_off());
        let again = [1, 2, 3]
            .map(|number| wipe(&cluster, number))
            .map(|host| (host.found(GROUP, &[1, 2, 3]), host));
        assert_no_leader(&again[0].0);
        assert_eq!(again[0].0.status().founding, Some(FoundingWait::Stopped(id(4))));
        hosts[3].delete_group(GROUP);
        assert_no_leader(&again[0].0);
        assert_eq!(again[0].0.status().founding, Some(FoundingWait::Deleted(id(4))));

        // The tombstone also counts for an initial member that asks while the host has a new, empty
        // log.
        let _rejoining = hosts[3].join(GROUP);
        again[0].0.shutdown();
        assert_no_leader(&again[0].1.found(GROUP, &[1, 2, 3]));
    });
}

/// No host that has the group can be reached. The two only know that they have joined another one.
#[test]
#[ignore = "slow: left to the gate"]
fn majority_of_replaced_disks_does_not_found_group_alone() {
    simulate(|| {
        let (cluster, _hosts, _new) = moved_group();
        (3..=6).for_each(|number| cluster.machine(number).power_off());
        let hosts = [1, 2].map(|number| wipe(&cluster, number));
        let _joined = hosts.each_ref().map(|host| host.join(0));
        hosts.into_iter().for_each(RunningHost::stop);
        let hosts = start_hosts::<2>(&cluster);
        let again = hosts.each_ref().map(|host| host.found(GROUP, &[1, 2, 3]));
        assert_no_leader(&again[0]);
        assert_eq!(again[0].status().founding, Some(FoundingWait::MissingFounder(id(3))));
    });
}

/// Host 2 has acknowledged entries, but has not heard that they are committed.
#[test]
#[ignore = "slow: left to the gate"]
fn uncommitted_entries_on_any_host_block_bootstrap() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let hosts = start_hosts::<3>(&cluster);
        let first = hosts[0].found(GROUP, &[1, 2, 3]);
        let second = bootstrap_without_campaigning(&hosts[1], &[1, 2, 3]);
        // The third initial member meets the others, and stops before it hears of the election.
        let third = bootstrap_without_campaigning(&hosts[2], &[1, 2, 3]);
        advance_time(Duration::from_millis(200));
        world().set_link(cluster.machine(1), cluster.machine(2), Link::delayed(LONG / 100));
        world().set_link(cluster.machine(1), cluster.machine(3), Link::delayed(LONG / 10));
        wait_until("a candidate", || first.status().raft.term > Term(0));
        assert_eq!(third.status().raft.term, Term(0));
        third.shutdown();
        world().set_link(cluster.machine(1), cluster.machine(3), Link::delayed(Duration::ZERO));
        wait_until("an entry", || second.status().raft.last > LogPosition::ZERO);
        assert_eq!(second.status().raft.commit, LogIndex(0));
        let replaced = wipe(&cluster, 1);
        let again = [&replaced, &hosts[2]].map(|host| host.found(GROUP, &[1, 2, 3]));
        assert_no_leader(&again[1]);
        assert_eq!(again[1].status().founding, Some(FoundingWait::Exists(id(2))));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn lone_initial_member_of_existing_group_stops_and_can_join() {
    simulate(|| {
        let (cluster, _hosts, new) = moved_group();
        let host = wipe(&cluster, 1);
        let again = host.found(GROUP, &[1]);
        assert_matches!(again.wait_for_exit(), Err(Fatal::GroupExists));
        let joined = host.join(GROUP);
        new[0].move_to(&[1, 4, 5, 6]).unwrap();
        assert_eq!(joined.propose(1), Ok(6));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn two_lists_of_initial_members_wait_until_they_agree() {
    simulate(|| {
        let cluster = Cluster::new(5);
        let hosts = start_hosts::<5>(&cluster);
        let list = |place| if place < 3 { [1, 2, 3] } else { [1, 4, 5] };
        let nodes = [4, 3, 2, 1, 0].map(|place| hosts[place].found(GROUP, &list(place)));
        nodes.iter().for_each(assert_no_leader);
        assert_eq!(nodes[4].status().founding, Some(FoundingWait::OtherFounders(id(4))));
        nodes[..2].iter().for_each(Node::shutdown);
        let _joining = [3, 4].map(|place| hosts[place].join(GROUP));
        assert_eq!(nodes[4].propose(1), Ok(1));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn group_bootstrap_waits_for_late_member_which_then_votes() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let hosts = start_hosts::<3>(&cluster);
        let early = [0, 1].map(|place| hosts[place].found(GROUP, &[1, 2, 3]));
        assert_no_leader(&early[0]);
        assert_eq!(early[0].status().missing_members, [id(3)]);
        let late = hosts[2].found(GROUP, &[1, 2, 3]);
        assert_eq!(early[0].propose(5), Ok(5));
        assert_eq!(early[0].status().missing_members, []);
        assert_eq!(late.read(Consistency::Linearizable), Ok(5));
        cluster.machine(late.handle.leader().unwrap().get() as usize).power_off();
        wait_until("a write", || late.propose(0) == Ok(5));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn initial_member_whose_disk_is_replaced_during_the_wait_blocks_no_bootstrap() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let hosts = start_hosts::<3>(&cluster);
        let early = [0, 1].map(|place| hosts[place].found(GROUP, &[1, 2, 3]));
        assert_no_leader(&early[0]);
        let replaced = wipe(&cluster, 2);
        let _late = [&replaced, &hosts[2]].map(|host| host.found(GROUP, &[1, 2, 3]));
        assert_eq!(early[0].propose(5), Ok(5));
    });
}

/// The election is over before a connection for messages has reached the new disk.
#[test]
#[ignore = "slow: left to the gate"]
fn new_group_names_current_disk_of_slow_initial_member() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let hosts = start_hosts::<3>(&cluster);
        let earlier = hosts.each_ref().map(|host| host.found(1, &[1, 2, 3]));
        earlier[2].propose(1).unwrap();
        advance_time(LONG);
        hosts.iter().for_each(|host| host.delete_group(1));
        let replaced = wipe(&cluster, 3);
        let _early = [0, 1].map(|place| hosts[place].found(GROUP, &[1, 2, 3]));
        advance_time(LONG);
        cluster.set_links(Link::delayed(LONG / 100), |from, to| from == 3 || to == 3);
        let late = replaced.found(GROUP, &[1, 2, 3]);
        assert_eq!(late.with_timeout(LONG).read(Consistency::Linearizable), Ok(0));
    });
}

/// The hosts' lists of peers differ, and name hosts that are gone.
#[test]
#[ignore = "slow: left to the gate"]
fn start_group_after_hosts_are_replaced_uses_voters_of_group_0() {
    simulate(|| {
        let mut cluster = Cluster::new(1);
        for number in 2..=4 {
            cluster.add_joining(number);
        }
        let [one, rest @ ..] = start_hosts::<4>(&cluster);
        let (first, others) = (one.start_group(0), rest.each_ref().map(|host| host.start_group(0)));
        (2..=4).for_each(|number| first.add_member(id(number), &cluster.address(number)).unwrap());
        wait_until("the move", || others[0].move_to(&[2, 3, 4]).is_ok());
        one.stop();
        let nodes = rest.each_ref().map(|host| host.start_group(GROUP));
        assert_eq!(nodes.each_ref().map(|node| node.propose(1)), [Ok(1), Ok(2), Ok(3)]);
        assert_eq!(nodes[0].status().raft.membership.voters(), [2, 3, 4].map(id));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn deleted_group_frees_files_and_is_not_revived() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let [one, two, three] = start_hosts(&cluster);
        let nodes = [&one, &two, &three].map(|host| host.found(GROUP, &[1, 2, 3]));
        let _other = [&one, &two, &three].map(|host| host.found(1, &[1, 2, 3]));
        nodes[0].propose(5).unwrap();
        assert!(one.call(async |host| host.group::<Counter>(GroupId(GROUP)).is_some()));
        one.delete_group(GROUP);
        wait_until("a write", || nodes[1].propose(0).is_ok());
        advance_time(LONG); // Its leader still sends to it.
        let listed = one.call(async |host| [host.groups(), host.stored_groups()]);
        assert_eq!(listed, [[GroupId(1)]; 2]);
        assert!(!cluster.machine(1).disk().names().iter().any(|name| name.starts_with("group-7.")));
        cluster.machine(1).power_off();
        let refused = RunningHost::start(&cluster, 1).try_start_group(GROUP);
        assert!(matches!(refused, Err(StartError::GroupDeleted(GroupId(GROUP)))));
    });
}

/// Host 1 is deleted as a voter, with the only other copy of a write.
#[test]
fn rejoined_host_keeps_promises_of_deleted_log() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let hosts = start_hosts::<3>(&cluster);
        let nodes = hosts.each_ref().map(|host| host.found(GROUP, &[1, 2, 3]));
        wait_until("its directory in all logs", || {
            nodes.iter().all(|it| {
                it.status().raft.membership.directory(id(1)).is_some() && it.propose(0).is_ok()
            })
        });
        nodes[2].shutdown();
        wait_until("a write", || nodes[0].propose(0).is_ok());
        nodes[0].propose(5).unwrap();
        advance_time(Duration::from_millis(100));
        let before = nodes[0].status().raft;
        nodes[1].shutdown();
        hosts[0].delete_group(GROUP);

        let (rejoined, behind) = (hosts[0].join(GROUP), hosts[2].join(GROUP));
        assert!(rejoined.status().raft.term >= before.term);
        assert!(rejoined.status().log.degraded_until >= Some(before.last));
        assert_no_leader(&behind);
        let _complete = hosts[1].join(GROUP);
        assert_eq!(rejoined.read(Consistency::Linearizable), Ok(5));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn move_that_keeps_voter_with_new_disk_is_refused() {
    simulate(|| {
        let (cluster, hosts, new) = moved_group();
        let replaced = wipe(&cluster, 6);
        hosts[0].delete_group(GROUP);
        let _joining = [&hosts[0], &replaced].map(|host| host.join(GROUP));
        wait_until("a write", || new[0].propose(0).is_ok());
        assert_eq!(new[0].move_to(&[1, 4, 6]), Err(OrderError::LostDirectory(id(6))));
    });
}

#[test]
fn move_uses_corrected_address_of_new_host() {
    simulate(|| {
        let mut cluster = Cluster::new(1);
        cluster.add_joining(2);
        let [one, two] = start_hosts(&cluster);
        let (first, _joining) = (one.found(GROUP, &[1]), two.join(GROUP));
        first.propose(1).unwrap();
        let move_with = |address: String| {
            one.call(async move |host| host.add_peer(id(2), &address)).unwrap();
            first.with_timeout(LONG).move_to(&[1, 2])
        };
        assert!(first.move_to(&[1, 2]).unwrap_err().to_string().contains("add_peer"));
        assert!(move_with(cluster.address(2).replace(":7000", ":1")).is_err());
        assert_eq!(move_with(cluster.address(2)), Ok(()));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn rejoined_voter_of_restored_group_ignores_terms_of_old_group() {
    simulate(|| {
        let cluster = Cluster::new(2);
        let hosts = start_hosts::<2>(&cluster);
        for (term, index) in [(9, 5), (3, 500)] {
            hosts.iter().for_each(|host| host.delete_group(GROUP));
            for host in &hosts {
                let state = Cursor::new([5, 1, 0, term, index].map(u64::to_be_bytes).concat());
                let (at, voters) = (LogPosition::new(Term(term), LogIndex(index)), [1, 2].map(id));
                host.call(async move |it| {
                    it.restore_group(GroupId(GROUP), voters, at, Timestamp(0), state)
                        .await
                        .unwrap();
                });
            }
            let nodes = hosts.each_ref().map(|host| host.join(GROUP));
            assert_eq!(nodes[0].propose(1), Ok(6));
            advance_time(LONG);
        }
        hosts[0].delete_group(GROUP);
        let rejoined = hosts[0].join(GROUP);
        wait_until("a write", || rejoined.propose(0) == Ok(6));
    });
}

#[test]
fn group_settings_apply_to_that_group_only() {
    simulate(|| {
        let cluster = Cluster::new(1);
        let [host] = start_hosts(&cluster);
        let alone = || GroupConfig::found([id(1)]);
        let small =
            host.try_start_group_with(1, alone().settings(|it| it.command_bytes_max = 4)).unwrap();
        assert_eq!(small.propose(1), Err(NotApplied::TooLarge { bytes: 8, max: 4 }.into()));
        assert_eq!(host.found(2, &[1]).propose(1), Ok(1));
        for (field, config) in [
            ("cluster", alone().settings(|it| it.cluster = "other".into())),
            ("request_timeout", alone().settings(|it| it.request_timeout = Duration::ZERO)),
            ("founders", GroupConfig::found([])),
            ("founders", GroupConfig::found([id(1), id(9)])),
        ] {
            let refused = host.try_start_group_with(3, config);
            assert!(
                matches!(refused, Err(StartError::Config(error)) if error.field == field),
                "{field}"
            );
        }
        host.call(async |host| host.close().await);
        assert!(matches!(host.try_start_group(3), Err(StartError::HostClosed)));
    });
}
