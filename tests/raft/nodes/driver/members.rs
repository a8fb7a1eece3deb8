//! Membership changes while the cluster serves requests.

use std::time::Duration;

use node_tests::simulated::{
    Cluster, Node, TEST_TIMEOUT, count_lines_with, id, simulate, wait_for, wait_until, world,
};
use raft_grpc::{
    ChangeRefusal, Consistency, Joining, Lag, LogIndex, NodeConfig, NotApplied, OrderError,
    ReadError, RoleKind, TransferRefusal,
};
use raft_testkit::Link;

/// A cluster of three, and the configuration of a fourth node that can join it.
fn cluster_with_joiner() -> Cluster {
    let mut cluster = Cluster::start_new(3);
    cluster.add_joining(4);
    cluster
}

/// The same with the fourth node as a learner, after one command.
fn cluster_with_learner() -> Cluster {
    let mut cluster = cluster_with_joiner();
    cluster.propose(1, 1).expect("nothing is broken");
    let there = cluster.address(4);
    cluster.start(4);
    cluster.leader_node().add_member(id(4), &there).expect("it is added");
    cluster
}

fn voters(cluster: &Cluster) -> Vec<u64> {
    let membership = cluster.leader_node().status().raft.membership;
    membership.voters().iter().map(|id| id.get()).collect()
}

#[test]
fn add_promote_and_remove_are_effective_and_idempotent() {
    simulate(|| {
        let mut cluster = cluster_with_joiner();
        cluster.node(1).increment(100);
        let there = cluster.address(4);
        cluster.leader_node().add_member(id(4), &there).expect("it is added");
        cluster.leader_node().add_member(id(4), &there).expect("adding it again changes nothing");
        cluster.start(4);
        cluster.leader_node().promote(id(4)).expect("it is promoted");
        cluster.leader_node().promote(id(4)).expect("promoting it again changes nothing");
        assert_eq!(voters(&cluster), [1, 2, 3, 4]);
        cluster.leader_node().remove_member(id(1)).expect("it is removed");
        cluster.kill(1);
        assert_eq!(voters(&cluster), [2, 3, 4]);
        cluster.leader_node().remove_member(id(1)).expect("removing it again changes nothing");
        // Two of three voters are needed, so the new node must vote and store entries.
        cluster.kill(2);
        assert_eq!(cluster.propose(4, 1), Ok(101));
        assert_eq!(cluster.wait_for_convergence(), (101, 101));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn set_voters_replaces_voters_in_one_change() {
    simulate(|| {
        let mut cluster = cluster_with_learner();
        let set = |at: Node| at.call(async |it, time| it.set_voters(&[2, 4].map(id), time).await);
        set(cluster.leader_node()).expect("the new voter has caught up");
        cluster.kill(1);
        cluster.kill(3);
        assert_eq!(voters(&cluster), [2, 4]);
        set(cluster.leader_node()).expect("again, it changes nothing");
        assert_eq!(cluster.propose(4, 1), Ok(2));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn restarted_node_finds_peers_at_current_addresses() {
    simulate(|| {
        let mut cluster = cluster_with_learner();
        cluster.leader_node().promote(id(4)).expect("it is promoted");
        for number in [1, 2] {
            cluster.leader_node().remove_member(id(number)).expect("it is removed");
            cluster.kill(number);
        }
        assert_eq!(voters(&cluster), [3, 4]);
        // Node 3's list of peers lacks node 4, and node 4's list has node 3 and the removed nodes.
        cluster.kill(3);
        cluster.kill(4);
        cluster.start(3);
        cluster.start(4);
        assert_eq!(cluster.propose(3, 1), Ok(2));
        // A node that has moved sends its new address to the others.
        cluster.kill(4);
        let listen = cluster.change_port(4);
        cluster.configs[3].advertise = Some(listen.to_string());
        cluster.start(4);
        assert_eq!(cluster.propose(4, 1), Ok(3));
        assert_eq!(cluster.node(3).handle.addresses()[&id(4)].0, listen.to_string());
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_forwards_admin_requests_to_leader() {
    simulate(|| {
        let mut cluster = cluster_with_joiner();
        cluster.propose(1, 1).expect("nothing is broken");
        let there = cluster.address(4);
        let leader = cluster.leader();
        let others: Vec<usize> = (1..=3).filter(|&number| number != leader).collect();
        let (at, other) = (cluster.node(others[0]), id(others[1]));
        cluster.start(4);
        at.call(async move |at, time| {
            at.add_member_with_metadata(id(4), &there, "a note", time).await
        })
        .expect("it is added");
        wait_until("all to hear of it", || {
            (1..=3).all(|number| cluster.node(number).handle.addresses().contains_key(&id(4)))
        });
        at.promote(id(4)).expect("it is promoted");
        assert_eq!(voters(&cluster), [1, 2, 3, 4]);
        let leads = at.transfer_leadership(other);
        assert_eq!(leads, Ok(other));
        let leads = at.transfer_leadership(other);
        assert_eq!(leads, Ok(other), "it leads already");
        // The old leader forwards requests like any other node, even requests about the new leader.
        let at = cluster.node(leader);
        at.remove_member(other).expect("it is removed");
        cluster.kill(others[1]);
        assert_eq!(cluster.propose(4, 1), Ok(2));
    });
}

#[test]
fn follower_returns_refusal_reason_of_leader() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        cluster.propose(1, 1).expect("nothing is broken");
        let soon = Duration::from_millis(300);
        for number in [cluster.leader(), cluster.follower()] {
            let at = cluster.node(number);
            let refused = at.with_timeout(soon).promote(id(9));
            assert_eq!(refused, Err(OrderError::NotAMember(id(9))));
            let refused = at.with_timeout(soon).transfer_leadership(id(9));
            assert_eq!(refused, Err(OrderError::Transfer(TransferRefusal::NotAVoter)));
            let refused = at.with_timeout(soon).add_member(id(9), "no port");
            assert_eq!(refused, Err(OrderError::BadAddress("no port".into())));
            assert_eq!(at.with_timeout(soon).remove_member(id(9)), Ok(()), "it is none");
        }
        assert_eq!(voters(&cluster), [1, 2, 3]);
    });
}

#[test]
fn admin_request_without_leader_fails_at_deadline() {
    simulate(|| {
        let mut cluster = Cluster::new(3);
        cluster.start(1);
        let at = cluster.node(1);
        let refused = at.with_timeout(Duration::from_millis(300)).remove_member(id(2));
        assert_eq!(refused, Err(OrderError::NotLeader { leader: None }));
    });
}

/// This must hold even if the promotion follows at once: the current status of the learner counts,
/// not the last published one.
#[test]
#[ignore = "slow: left to the gate"]
fn lagging_learner_is_not_promoted() {
    simulate(|| {
        let cluster = cluster_with_joiner();
        cluster.propose(1, 1).expect("nothing is broken");
        let there = cluster.address(4);
        let ends = cluster.leader_node().call(async move |at, timeout| {
            at.add_member(id(4), &there, timeout).await.expect("it is added");
            at.promote(id(4), Duration::from_millis(300)).await
        });
        assert_eq!(ends, Err(OrderError::NotCaughtUp { id: id(4), lag: Lag::Silent }));
        assert_eq!(voters(&cluster), [1, 2, 3]);
    });
}

#[test]
fn leadership_transfer_elects_requested_target() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        cluster.propose(1, 1).expect("nothing is broken");
        let to = cluster.follower();
        let leads = cluster.leader_node().transfer_leadership(id(to));
        assert_eq!(leads, Ok(id(to)));
        assert_eq!(cluster.leader(), to);
        let again = cluster.leader_node().transfer_leadership(id(to));
        assert_eq!(again, Ok(id(to)), "it leads already");
        assert_eq!(cluster.propose(2, 1), Ok(2));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn requested_snapshot_is_taken_and_used_at_restart() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        for _ in 0..10 {
            cluster.propose(1, 1).expect("nothing is broken");
        }
        cluster.wait_for_convergence();
        let handle = cluster.node(2);
        let snapshot = handle
            .call(async |node, timeout| node.snapshot(timeout).await)
            .expect("there is something to keep");
        let told = || handle.status().raft.snapshot.filter(|held| *held == snapshot).map(drop);
        wait_for("the status to tell of the snapshot", told);
        cluster.kill(2);
        cluster.start(2);
        let applied = cluster.node(2).query(Consistency::Stale, |it| it.applied().index);
        assert!(applied.expect("it runs") >= snapshot.position.index);
        assert_eq!(cluster.node(2).status().raft.role, RoleKind::Follower);
        assert_eq!(cluster.propose(2, 1), Ok(11));
    });
}

#[test]
fn new_id_at_address_of_member_is_refused_until_that_is_removed() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let (leader, follower) = (cluster.leader(), cluster.follower());
        for (at, member) in [(leader, leader), (leader, follower), (follower, leader)] {
            let added = cluster.node(at).add_member(id(4), &cluster.address(member));
            assert_eq!(added, Err(OrderError::AddressInUse(id(member))));
        }
        let at = cluster.node(leader);
        assert!(!at.status().raft.membership.contains(id(4)));
        at.remove_member(id(follower)).expect("it is removed");
        assert_eq!(at.add_member(id(4), &cluster.address(follower)), Ok(()));
    });
}

#[test]
fn new_id_at_address_of_dead_member_replaces_it() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        let (leader, dead) = (cluster.leader_node(), cluster.follower());
        cluster.kill(dead);
        wait_until("the leader misses it", || {
            leader.status().raft.peers.iter().any(|it| it.id == id(dead) && !it.recently_active)
        });
        let config = &mut cluster.configs[dead - 1];
        config.peers.remove(&id(dead));
        (config.id, config.join) = (id(4), true);
        cluster.machine(dead).wipe();
        cluster.start(dead);
        let address = cluster.address(dead);
        let replaced = leader.call(async move |raft, timeout| {
            raft.replace_member(id(dead), id(4), &address, timeout).await
        });
        assert_eq!(replaced, Ok(()));
        let members = leader.status().raft.membership;
        assert!(members.is_voter(id(4)) && !members.contains(id(dead)), "{members:?}");
    });
}

#[test]
fn id_of_healthy_member_for_new_node_is_refused_as_taken() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        let new = cluster.add_joining(4);
        cluster.start(new);
        let why = cluster.node(1).add_member(id(2), &cluster.address(new)).unwrap_err().to_string();
        assert!(
            why.starts_with("n2 is a member already") && why.contains("no member has"),
            "{why}"
        );
        assert_eq!(cluster.node(1).add_member(id(2), &cluster.address(2)), Ok(()));
    });
}

#[test]
fn wiped_voter_is_refused_until_removed_and_added() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.propose(1, 1).expect("nothing is broken");
        cluster.wait_for_cluster_id();
        let wiped = cluster.follower();
        cluster.kill(wiped);
        let at = cluster.leader_node();
        cluster.machine(wiped).wipe();
        let there = cluster.address(wiped);
        cluster.start(wiped);
        cluster.wait_until_joining(wiped, Joining::Replacement);
        let number = id(wiped);
        let refused = Err(OrderError::LostDirectory(number));
        assert_eq!(at.add_member(number, &there), refused);
        assert_eq!(at.promote(number), refused);
        assert!(count_lines_with(&["refused a peer", "came back with another data directory"]) > 0);
        at.remove_member(number).expect("it is removed");
        at.add_member(number, &there).expect("it is added");
        at.promote(number).expect("it is promoted");
        assert_eq!(cluster.propose(wiped, 1), Ok(2));
        assert_eq!(cluster.wait_for_convergence(), (2, 2));
    });
}

/// The leader tells a removed member of its removal, so the empty node at its address learns who
/// leads. The operator's client must hear in time that it has to ask another node.
#[test]
#[ignore = "slow: left to the gate"]
fn admin_request_at_replacement_fails_early_without_effect() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.propose(1, 1).expect("nothing is broken");
        cluster.wait_for_cluster_id();
        let (leader, wiped) = (cluster.leader_node(), cluster.follower());
        cluster.kill(wiped);
        cluster.machine(wiped).wipe();
        cluster.start(wiped);
        cluster.wait_until_joining(wiped, Joining::Replacement);
        leader.remove_member(id(wiped)).expect("it is removed");
        let (at, there) = (cluster.node(wiped), cluster.address(wiped));
        wait_until("the leader's message", || at.status().raft.leader.is_some());
        for (timeout, latest) in [(500, 300), (60_000, 2100)] {
            let begin = world().now();
            let added =
                at.with_timeout(Duration::from_millis(timeout)).add_member(id(wiped), &there);
            assert_eq!(added, Err(OrderError::NotLeader { leader: None }));
            assert!(world().now() - begin < Duration::from_millis(latest));
        }
        assert!(!leader.status().raft.membership.contains(id(wiped)));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn removed_node_fails_requests_immediately() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.propose(1, 1).expect("nothing is broken");
        let remove = |cluster: &Cluster, gone| {
            cluster.leader_node().remove_member(id(gone)).expect("it is removed");
        };
        cluster.wait_for_cluster_id();
        // A node that was down learns of its removal when the others refuse it.
        let away = cluster.follower();
        cluster.kill(away);
        remove(&cluster, away);
        cluster.start(away);
        assert_not_a_member(&cluster, away);
        cluster.kill(away);
        // A running node has its removal in its log.
        let gone = cluster.follower();
        remove(&cluster, gone);
        let read = || cluster.node(gone).read(Consistency::Linearizable).err();
        assert_eq!(wait_for("an error", read), ReadError::NotAMember);
        assert_not_a_member(&cluster, gone);
    });
}

fn assert_not_a_member(cluster: &Cluster, number: usize) {
    let at = cluster.node(number);
    let refuses = || {
        let proposed = at.propose(1);
        let read = at.read(Consistency::Linearizable);
        let later = at.read(Consistency::AtLeast(LogIndex(99)));
        let both = [read.err(), later.err()] == [Some(ReadError::NotAMember); 2];
        (both && proposed == Err(NotApplied::NotAMember.into())).then_some(())
    };
    wait_for("it to know", refuses);
    let begin = world().now();
    refuses().expect("it stays so");
    assert!(world().now() - begin < Duration::from_secs(2), "it waits for a leader");
}

/// A voter whose directory the log does not name never votes.
#[test]
#[ignore = "slow: left to the gate"]
fn promotion_after_leader_change_records_directory_id() {
    simulate(|| {
        let slow = |it: &mut NodeConfig| it.election_timeout = Duration::from_secs(2);
        let mut cluster = Cluster::new(3).with_config(slow).start_all();
        cluster.add_joining(4);
        cluster.wait_for_cluster_id();
        cluster.start(4);
        let (leader, next, there) = (cluster.leader(), cluster.follower(), cluster.address(4));
        let delay = Link::delayed(Duration::from_millis(500));
        cluster.set_links(delay, |from, to| from == leader && to != 4);
        let _adding = cluster
            .node(leader)
            .spawn(async move |node| node.add_member(id(4), &there, TEST_TIMEOUT).await);
        wait_until("the learner to call", || {
            cluster.node(4).status().peers.iter().any(|it| it.id == id(next) && it.connected)
        });
        cluster.node(leader).transfer_leadership(id(next)).expect("it hands over");
        cluster.node(next).promote(id(4)).expect("it is promoted");
        assert!(cluster.node(next).status().raft.membership.directory(id(4)).is_some());
    });
}

#[test]
fn removal_with_stale_membership_index_is_refused() {
    simulate(|| {
        let cluster = cluster_with_learner();
        cluster.leader_node().promote(id(4)).expect("it is promoted");
        let remove_as_of = |index| {
            let forwarder = cluster.node(cluster.follower());
            forwarder
                .call(async move |node, time| node.remove_member_as_of(id(4), index, time).await)
        };
        let actual = cluster.leader_node().status().raft.membership_index;
        let late = remove_as_of(LogIndex(actual.0 - 1));
        assert_eq!(late, Err(ChangeRefusal::Stale { actual }.into()));
        assert_eq!(remove_as_of(actual), Ok(()));
        assert_eq!(remove_as_of(actual), Ok(()), "a repetition changes nothing");
        assert_eq!(voters(&cluster), [1, 2, 3]);
    });
}
