//! Nodes return with fewer entries than they have acknowledged, and their disks show no damage.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, Counter, Node, RunningHost, advance_time, count_lines_with, id, simulate, wait_until,
    world,
};
use raft_grpc::{
    Consistency, Fatal, GroupId, Inspector, LogIndex, ReadError, StateMachine as _, rescue_backup,
};
use raft_testkit::{Link, Machine};

use super::{copy_disk, make_leader, replace_node};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn rolled_back_follower_is_reported_and_catches_up() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        let (leader, follower) = (cluster.leader(), cluster.follower());
        cluster.propose(leader, 1).expect("nothing is broken");
        cluster.wait_for_convergence();
        cluster.kill(follower);
        let old = world().machine("old");
        copy_disk(cluster.machine(follower), &old);
        cluster.start(follower);
        for _ in 0..20 {
            cluster.propose(leader, 1).expect("nothing is broken");
        }
        cluster.wait_for_convergence();
        wait_until("the follower's acknowledgement", || {
            let peers = cluster.node(leader).status().raft.peers;
            peers.iter().all(|peer| peer.match_index.0 > 20)
        });
        cluster.kill(follower);
        copy_disk(&old, cluster.machine(follower));
        cluster.start(follower);
        wait_until("the follower to be filled up", || {
            let last = |number| cluster.node(number).status().raft.last;
            last(follower) == last(leader)
        });
        assert_eq!(cluster.leader(), leader);
        assert_eq!(cluster.wait_for_convergence().0, 21);
        let peer = format!("{} lacks entries up to", id(follower));
        wait_until("a line in the log", || count_lines_with(&["ERROR", &peer]) == 1);
    });
}

/// A snapshot of the disk of a running node.
fn take_image(cluster: &Cluster, number: usize) -> Machine {
    let image = world().machine(&format!("image of {number}"));
    copy_disk(cluster.machine(number), &image);
    image
}

/// Three nodes with the sum 1, of which node 1 leads.
fn led_cluster(cluster: Cluster) -> Cluster {
    let cluster = cluster.start_all();
    cluster.node(1).increment(1);
    cluster.wait_for_cluster_id();
    make_leader(&cluster, 1);
    cluster.wait_for_convergence();
    advance_time(SECOND);
    cluster
}

fn roll_back(cluster: &mut Cluster, number: usize, image: &Machine) {
    cluster.kill(number);
    copy_disk(image, cluster.machine(number));
}

#[test]
#[ignore = "slow: left to the gate"]
fn old_copies_beside_running_survivor_lose_nothing() {
    // Each pause meets the survivor's timers and reconnections at another point.
    for pause in (0..8).step_by(test_size::quick_or_full(3, 1)) {
        simulate(move || {
            let mut cluster = led_cluster(Cluster::new(3));
            let images = [1, 2].map(|number| take_image(&cluster, number));
            cluster.node(1).increment(19);
            cluster.wait_for_convergence();
            (1..).zip(&images).for_each(|(number, image)| roll_back(&mut cluster, number, image));
            advance_time(2 * SECOND + pause * SECOND / 8);
            // The survivor's refusal comes before the votes of the two can have been counted.
            cluster.set_links(Link::delayed(SECOND / 50), |from, to| from + to == 3);
            (1..=2).for_each(|number| cluster.start(number));
            assert_eq!(cluster.leader(), 3);
            assert_eq!(cluster.wait_for_convergence().0, 20);
        });
    }
}

/// Node 1 has the sum 201, and is cut off. The others have elected a leader without its last 200
/// writes. Before those writes, the role moves so many times, each in a new term.
fn forked(cluster: Cluster, elections: usize) -> Cluster {
    let mut cluster = led_cluster(cluster);
    let images = [2, 3].map(|number| take_image(&cluster, number));
    for leader in [2, 1].into_iter().cycle().take(elections) {
        make_leader(&cluster, leader);
    }
    cluster.node(1).increment(200);
    cluster.wait_for_convergence();
    cluster.isolate(1);
    for (number, image) in (2..).zip(&images) {
        roll_back(&mut cluster, number, image);
    }
    (2..=3).for_each(|number| cluster.start(number));
    cluster.wait_for_new_leader(1);
    cluster
}

#[track_caller]
fn assert_contradicted(node: &Node) {
    let end = node.wait_for_exit();
    assert_matches!(end, Err(Fatal::Contradicted { .. }));
    let reads = [Consistency::Linearizable, Consistency::AtLeast(LogIndex(0)), Consistency::Stale];
    assert_eq!(reads.map(|how| node.read(how)), [Err(ReadError::ShuttingDown); 3]);
    assert!(node.propose(1).is_err_and(|error| error.is_retry_safe()));
}

fn rescued_sum(machine: &Machine, group: Option<u64>) -> u64 {
    let mut files = Inspector::on(Arc::new(machine.disk().fork(0)), "data");
    if let Some(group) = group {
        files = files.group(GroupId(group)).unwrap();
    }
    let mut state = Vec::new();
    rescue_backup(files, Counter::default()).unwrap().state.write(&mut state).unwrap();
    Counter::default().restore(&mut &state[..]).unwrap().sum
}

fn markers(machine: &Machine) -> Vec<String> {
    let mut names = machine.disk().names();
    names.retain(|name| name.contains("contradicted-") || name.contains("superseded-"));
    names
}

#[test]
#[ignore = "slow: left to the gate"]
fn contradicted_node_stays_stopped_until_rescued_and_replaced() {
    simulate(|| {
        let mut cluster = forked(Cluster::new(3), 0);
        assert_eq!(cluster.propose(2, 2), Ok(3));
        world().heal();
        assert_contradicted(&cluster.node(1));
        for _ in 0..2 {
            cluster.machine(1).power_off();
            cluster.start(1);
            assert_contradicted(&cluster.node(1));
            advance_time(SECOND);
        }
        let markers = markers(cluster.machine(1));
        assert_matches!(&markers[..], [name] if name.starts_with("contradicted-"));
        cluster.kill(1);
        assert_eq!(rescued_sum(cluster.machine(1), None), 201);

        replace_node(&mut cluster, 1);
        assert_eq!(cluster.wait_for_convergence().0, 3);
    });
}

/// Both histories have the same term, so the survivor's report lies beyond the logs of the others.
#[test]
#[ignore = "slow: left to the gate"]
fn report_of_replaced_survivor_blocks_no_election() {
    simulate(|| {
        let mut cluster = forked(Cluster::new(3), 1);
        assert_eq!(cluster.propose(2, 2), Ok(3));
        let leader = cluster.wait_for_new_leader(1);
        cluster.set_links(Link::default(), |from, to| from != leader && to != leader);
        advance_time(8 * SECOND);
        world().heal();
        assert_contradicted(&cluster.node(1));
        replace_node(&mut cluster, 1);
        cluster.kill(leader);
        cluster.wait_for_new_leader(leader);
    });
}

/// Both histories have an entry of the same term at the survivor's last index, and a later leader has no
/// reason to send that entry.
#[test]
fn contradicted_node_whose_log_seems_to_match_stops() {
    simulate(|| {
        let mut cluster = forked(Cluster::new(3), 1);
        cluster.node(2).increment(300);
        let survivor = cluster.take_node(1);
        assert_eq!(survivor.status().raft.last.term, cluster.node(2).status().raft.last.term);
        make_leader(&cluster, cluster.follower());
        world().heal();
        assert_contradicted(&survivor);
        assert_eq!(rescued_sum(cluster.machine(1), None), 201);
    });
}

/// The leader's whole log ends before the node's begins, and nobody reads or writes.
#[test]
#[ignore = "slow: left to the gate"]
fn contradicted_node_with_compacted_log_stops() {
    simulate(|| {
        let cluster = forked(Cluster::with_frequent_snapshots(3), 0);
        assert!(cluster.log_base(1) > cluster.node(2).status().raft.last.index);
        advance_time(5 * SECOND);
        world().heal();
        assert_contradicted(&cluster.node(1));
        assert_eq!(rescued_sum(cluster.machine(1), None), 201);
    });
}

/// The leader's log begins after the node's ends, and a snapshot would erase the node's entries.
#[test]
#[ignore = "slow: left to the gate"]
fn contradicted_node_that_needs_snapshot_stops() {
    simulate(|| {
        let cluster = forked(Cluster::with_frequent_snapshots(3), 0);
        cluster.node(2).increment(600);
        let last = cluster.node(1).status().raft.last.index;
        wait_until("compaction", || (2..=3).all(|number| cluster.log_base(number) > last));
        world().heal();
        assert_contradicted(&cluster.node(1));
        assert_eq!(rescued_sum(cluster.machine(1), None), 201);
    });
}

/// The survivor has the later term, so it wins. The others have acknowledged a write meanwhile.
#[test]
#[ignore = "slow: left to the gate"]
fn old_copies_with_own_writes_stop_when_survivor_leads() {
    simulate(|| {
        let cluster = forked(Cluster::new(3), 6);
        assert_eq!(cluster.propose(2, 2), Ok(3));
        world().heal();
        for number in 2..=3 {
            assert_contradicted(&cluster.node(number));
            assert_eq!(rescued_sum(cluster.machine(number), None), 3);
        }
        assert_eq!(rescued_sum(cluster.machine(1), None), 201);
    });
}

/// Whatever terms the histories have, also the same one: **the nodes that answer linearizable reads
/// agree, and each node keeps its writes or follows a leader that has them.**
#[test]
#[ignore = "slow: left to the gate"]
fn forks_of_any_shape_end_with_one_history_and_keep_the_other() {
    for (elections, writes) in (0..4).flat_map(|it| [(it, 0), (it, 3)]) {
        for make in [Cluster::new, Cluster::with_frequent_snapshots] {
            simulate(move || {
                println!("{elections} elections, {writes} writes");
                let cluster = forked(make(3), elections);
                cluster.node(2).increment(writes);
                advance_time(Duration::from_millis(world().random() % 3000));
                world().heal();
                let read = |number| cluster.node(number).read(Consistency::Linearizable).ok();
                let sums = Vec::from_iter((0..2).flat_map(|_| 1..=3).filter_map(read));
                assert!(sums.windows(2).all(|it| it[0] == it[1]), "{sums:?}");
                assert_eq!(rescued_sum(cluster.machine(1), None), 201);
                if writes > 0 {
                    assert_eq!(rescued_sum(cluster.machine(2), None), 1 + writes);
                }
            });
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn contradiction_on_full_disk_is_reported_only_when_stored() {
    simulate(|| {
        let mut cluster = forked(Cluster::new(3), 0);
        cluster.machine(1).disk().set_capacity(Some(0));
        world().heal();
        wait_until("the warning", || count_lines_with(&["waits to store why"]) == 1);
        let node = cluster.node(1);
        assert!(node.read(Consistency::Stale).is_err() && node.exit_result().is_none());
        cluster.machine(1).disk().set_capacity(None);
        assert_contradicted(&node);
        cluster.machine(1).power_off();
        cluster.start(1);
        assert_contradicted(&cluster.node(1));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn contradicted_group_of_host_stays_stopped_until_rescued_and_deleted() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let start = |number| RunningHost::start(&cluster, number);
        let hosts = [1, 2, 3].map(start);
        let [first, ..] = hosts.each_ref().map(|host| host.start_group(7));
        let [beside, ..] = hosts.each_ref().map(|host| host.start_group(8));
        first.increment(1);
        beside.increment(1);
        wait_until("node 1 to lead", || first.transfer_leadership(id(1)) == Ok(id(1)));
        advance_time(3 * SECOND);
        let images = [2, 3].map(|number| take_image(&cluster, number));
        first.increment(20);
        cluster.isolate(1);
        (2..).zip(&images).for_each(|(number, image)| copy_disk(image, cluster.machine(number)));
        let copies = [2, 3].map(start);
        let [member, _] = copies.each_ref().map(|host| host.start_group(7));
        let _beside = copies.each_ref().map(|host| host.start_group(8));
        assert_eq!(member.propose(2), Ok(3));
        world().heal();
        assert_contradicted(&first);
        wait_until("the other group", || beside.read(Consistency::Linearizable) == Ok(1));

        cluster.machine(1).power_off();
        let host = start(1);
        assert_contradicted(&host.start_group(7));
        assert_contradicted(&host.join(7));
        assert_eq!(rescued_sum(cluster.machine(1), Some(7)), 21);
        member.remove_member(id(1)).unwrap();
        host.delete_group(7);
        assert_eq!(markers(cluster.machine(1)), [""; 0]);
        let joined = host.join(7);
        wait_until("the move", || member.move_to(&[1, 2, 3]).is_ok());
        assert_eq!(joined.propose(1), Ok(4));
    });
}
