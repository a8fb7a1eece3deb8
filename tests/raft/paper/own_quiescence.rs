//! Quiescence: a node is idle only while nothing waits for its timer.

use raft_core::{Config, Consistency, Instant, LogIndex, Promotion, Restored};
use raft_tests::builders::{
    append, applied_up_to, at, config_entry, entries, n, snapshot, voters, with_learners,
};
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

use crate::s7_install::install_message;
use crate::s7_snapshots::follower;

/// A reason not to be idle, and how it comes about.
type Work = (&'static str, fn(&mut TestNode));

fn is_idle(stand: &TestNode, down: &[u64]) -> bool {
    stand.node.is_idle(Instant::default(), |id| down.contains(&id.get()))
}

fn assert_each_ends_idleness(start: fn() -> TestNode, works: &[Work]) {
    for (name, work) in works {
        let mut stand = start();
        assert!(is_idle(&stand, &[]));
        work(&mut stand);
        assert!(!is_idle(&stand, &[]), "{name}");
    }
}

fn leader() -> TestNode {
    TestNode::leader(&[1, 2, 3])
}

fn commit_with(stand: &mut TestNode, followers: &[u64]) {
    stand.propose(&["a"]).expect("it leads");
    stand.lead_for(HEARTBEAT, followers);
}

#[test]
fn follower_with_open_work_is_not_idle() {
    let works: [Work; 6] = [
        ("uncommitted entry", |it| it.receive(2, 3, append(at(0, 0), entries(1, &[3]), 0))),
        ("read", |it| assert!(it.read(Consistency::Linearizable).is_ok())),
        ("read of an index", |it| assert!(it.read(Consistency::AtLeast(LogIndex(9))).is_ok())),
        ("campaign", TestNode::fire_timer),
        ("removal", |it| {
            it.receive(2, 3, append(at(0, 0), vec![config_entry(1, 3, voters(&[2, 3]))], 1));
        }),
        ("download", |it| {
            it.receive(2, 3, install_message(&snapshot(at(9, 2), 10, voters(&[1, 2, 3]))));
        }),
    ];
    assert_each_ends_idleness(|| follower(&[]), &works);
}

#[test]
fn follower_is_idle_unless_its_leader_is_down() {
    assert!(is_idle(&follower(&[]), &[3]));
    assert!(!is_idle(&follower(&[]), &[2]));
}

#[test]
fn leader_is_idle_only_once_new_member_has_answered_later_round() {
    let mut stand = leader();
    stand.change_members(&with_learners(&[1, 2, 3], &[4])).unwrap();
    stand.receive_all_acks();
    assert!(!is_idle(&stand, &[]));
    stand.lead_for(HEARTBEAT, &[2, 3, 4]);
    assert!(is_idle(&stand, &[]));
}

#[test]
fn leader_is_not_idle_before_it_has_promoted_its_learner() {
    let mut config = Config::new(n(1), 1);
    config.promotion = Promotion::WhenCaughtUp;
    let mut stand = TestNode::start(config, Restored::empty(with_learners(&[1, 2, 3], &[4])));
    stand.win_election();
    // The learner's first round of catching up is too slow.
    stand.receive_ack(4, 0);
    stand.lead_for(2 * ELECTION_TIMEOUT, &[2, 3]);
    stand.receive_ack(4, 1);
    for _ in 0..10 {
        if is_idle(&stand, &[]) {
            break;
        }
        stand.lead_for(HEARTBEAT, &[2, 3, 4]);
    }
    assert_eq!(stand.members(), voters(&[1, 2, 3, 4]).to_string());
    assert!(is_idle(&stand, &[]));
}

#[test]
fn leader_with_open_work_is_not_idle() {
    let works: [Work; 6] = [
        ("read", |it| assert!(it.read(Consistency::Linearizable).is_ok())),
        ("transfer", |it| assert!(it.transfer(None).is_ok())),
        ("lagging peer", |it| commit_with(it, &[2])),
        ("loading peer", |it| {
            it.take_snapshot(1, b"state");
            it.node.compact_log(0);
            it.receive_origin(2, applied_up_to(0));
        }),
        ("unapplied entry", |it| {
            it.lazy = true;
            commit_with(it, &[2, 3]);
        }),
        ("write", |it| {
            it.stall_disk();
            commit_with(it, &[2, 3]);
        }),
    ];
    assert_each_ends_idleness(leader, &works);
}

#[test]
fn leader_is_idle_only_after_later_answers() {
    let mut stand = leader();
    let since = stand.now;
    assert!(!stand.node.is_idle(since, |_| false));
    stand.lead_for(HEARTBEAT, &[2, 3]);
    assert!(stand.node.is_idle(since, |_| false));
}

#[test]
fn leader_is_idle_only_while_majority_is_up() {
    let mut stand = leader();
    stand.pause(10 * ELECTION_TIMEOUT);
    stand.node.resume(stand.now, |_| true);
    assert!(is_idle(&stand, &[3]));
    assert!(is_idle(&stand, &[1, 3]), "a detector need not watch the node itself");
    assert!(!is_idle(&stand, &[2, 3]));
}

#[test]
fn resume_restarts_timers_unless_peers_were_down() {
    for were_down in [false, true] {
        for (mut stand, wait) in [(leader(), HEARTBEAT), (follower(&[]), ELECTION_TIMEOUT)] {
            stand.pause(10 * ELECTION_TIMEOUT);
            stand.node.resume(stand.now, |_| were_down);
            assert_eq!(stand.millis_until_timer() < wait, were_down);
        }
    }
}

#[test]
fn leader_with_lagging_peer_that_is_down_is_idle_once_peer_is_inactive() {
    let mut stand = leader();
    commit_with(&mut stand, &[2]);
    assert!(!is_idle(&stand, &[3]));
    stand.lead_for(2 * ELECTION_TIMEOUT, &[2]);
    assert!(is_idle(&stand, &[3]));
}

#[test]
fn leader_with_removed_peer_is_idle_only_once_it_has_dropped_peer() {
    let members = with_learners(&[1, 2, 3], &[4]);
    let mut stand = TestNode::leader_with_config(Config::new(n(1), 1), members);
    stand.lead_for(2 * ELECTION_TIMEOUT, &[2, 3]);
    stand.change_members(&voters(&[1, 2, 3])).unwrap();
    stand.lead_for(HEARTBEAT, &[2, 3]);
    assert!(!is_idle(&stand, &[4]));
    stand.lead_for(2 * ELECTION_TIMEOUT, &[2, 3]);
    assert!(is_idle(&stand, &[4]));
}
