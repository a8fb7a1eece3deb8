//! Thesis §4: cluster membership changes, one server at a time and any number.

use raft_core::{
    ChangeRefusal, Config, Event, Fate, Ignored, LogIndex, Membership, MembershipError, Promotion,
    RoleKind,
};
use raft_tests::builders::{
    append, at, config_entry, joint_membership, n, vote_request, voters, with_learners,
};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

/// Node 1 leads three voters and the learners n4 and n5. All have the whole log.
fn leader() -> TestNode {
    TestNode::leader_with_config(Config::new(n(1), 1), with_learners(&[1, 2, 3], &[4, 5]))
}

/// §4.1: adding or removing one server needs no joint phase, because any two majorities share a
/// server. Larger changes, and replacing a server, need one (§4.3).
#[test]
fn single_server_change_needs_no_joint_phase() {
    let cases = [
        (voters(&[1, 2, 3, 4]), false),
        (voters(&[1, 2]), false),
        (voters(&[2, 3]), false),
        (with_learners(&[1, 2], &[3]), false),
        (voters(&[1, 2, 4]), true),
        (voters(&[1]), true),
        (voters(&[1, 2, 3, 4, 5]), true),
    ];
    for (target, is_joint) in cases {
        let mut stand = leader();
        stand.change_members(&target).unwrap();
        assert_eq!(stand.node.status().membership.is_joint(), is_joint, "{target}");
        assert_eq!(stand.node.status().membership.target(), target);
    }
}

/// §4.1: a configuration is in effect as soon as the leader has appended it. The new server gets
/// the log and counts at once.
#[test]
fn added_voter_counts_once_appended() {
    let mut stand = leader();
    stand.change_members(&voters(&[1, 2, 3, 4])).unwrap();
    assert!(stand.take_sent_to(4)[0].ends_with("[2@1={n1 n2 n3 n4}]"));
    stand.receive_ack(2, 2);
    assert_eq!(stand.commit_index(), 1, "two of four");
    stand.receive_ack(4, 2);
    assert_eq!(stand.commit_index(), 2);
    assert_eq!((stand.changes[0].change, stand.changes[0].fate), (at(2, 1), Fate::Committed));
}

/// §4.1: a removed server no longer counts from that moment.
#[test]
fn removed_voter_stops_counting_once_appended() {
    let mut stand = TestNode::leader(&[1, 2, 3, 4]);
    stand.change_members(&voters(&[1, 2, 3])).unwrap();
    stand.receive_ack(4, 2);
    assert_eq!(stand.commit_index(), 1);
    stand.receive_ack(3, 2);
    assert_eq!(stand.commit_index(), 2);
}

/// §4.1: the next change may begin when the last one is committed, with its joint phase.
#[test]
fn next_change_is_rejected_until_previous_commits() {
    let mut stand = leader();
    stand.change_members(&voters(&[1, 2, 4])).unwrap();
    let next = voters(&[1, 2, 3]);
    assert_eq!(stand.change_members(&next), Err(ChangeRefusal::InFlight { index: LogIndex(2) }));
    stand.receive_ack(2, 2);
    assert_eq!(stand.commit_index(), 2);
    assert_eq!(stand.change_members(&next), Err(ChangeRefusal::InFlight { index: LogIndex(3) }));
    stand.receive_ack(2, 3);
    assert_eq!(stand.commit_index(), 3);
    assert_eq!(stand.change_members(&voters(&[1, 2])), Ok(at(4, 1)));
}

/// The error in §4.1 that its author found in 2015: before a leader changes the membership it must
/// commit an entry of its own term. Otherwise two leaders could commit changes without each other.
#[test]
fn membership_change_requires_commit_in_current_term() {
    let mut stand = TestNode::newly_elected(&[1, 2, 3]);
    assert_eq!(stand.change_members(&voters(&[1, 2])), Err(ChangeRefusal::NoCommitInTermYet));
    stand.receive_ack(2, 1);
    assert_eq!(stand.change_members(&voters(&[1, 2])), Ok(at(2, 1)));
}

/// §4.1: a server whose log loses a configuration returns to the previous one, as a voter or not.
/// The client learns that its change has failed.
#[test]
fn uncommitted_change_can_be_reverted_by_next_leader() {
    let mut stand = leader();
    let change = stand.change_members(&voters(&[1, 2, 3, 4])).unwrap();
    stand.advance(2 * ELECTION_TIMEOUT);
    assert_eq!(stand.role_and_term().0, RoleKind::Follower, "nobody answered");
    stand.receive(2, 3, append(at(1, 1), raft_tests::builders::entries(2, &[3]), 2));
    assert_eq!(stand.members(), with_learners(&[1, 2, 3], &[4, 5]).to_string());
    assert_eq!((stand.changes[0].change, stand.changes[0].fate), (change, Fate::Superseded));
}

/// §4.1: a server accepts entries and votes for candidates from outside of its configuration,
/// because a new server knows only an old one.
#[test]
fn new_server_accepts_leader_outside_its_configuration() {
    // Its configured members do not include itself.
    let disk = raft_core::Restored::empty(voters(&[1, 2]));
    let mut stand = TestNode::start(Config::new(n(4), 1), disk);
    let change = config_entry(1, 1, voters(&[1, 3, 4]));
    stand.receive(3, 1, append(at(0, 0), vec![change], 0));
    assert_eq!((stand.leader_id(), stand.log().as_str()), (Some(3), "1@1={n1 n3 n4}"));
    stand.advance(ELECTION_TIMEOUT);
    stand.receive(5, 2, vote_request(at(1, 1)));
    assert_eq!(stand.voted_for(), Some(5));
}

/// §4.2.1: a new server begins without a vote. It becomes a voter when it has caught up: when it
/// got everything that the log had at the beginning of a round in less than an election timeout.
#[test]
fn learner_is_promoted_after_fast_catch_up_round() {
    let mut config = Config::new(n(1), 1);
    config.promotion = Promotion::WhenCaughtUp;
    let members = with_learners(&[1, 2, 3], &[4]);
    let mut stand = TestNode::start(config, raft_core::Restored::empty(members.clone()));
    stand.win_election();
    stand.receive_ack(2, 1);
    assert_eq!(stand.members(), members.to_string());
    stand.advance(HEARTBEAT);
    stand.receive_ack(4, 0);
    assert_eq!(stand.members(), members.to_string(), "it answers, and has nothing yet");
    stand.receive_ack(4, 1);
    assert!(stand.events.contains(&Event::Promoting { learner: n(4) }));
    assert_eq!(stand.members(), voters(&[1, 2, 3, 4]).to_string());
}

/// §4.2.1: a server with longer rounds does not become a voter, because it would delay the cluster.
#[test]
fn slow_learner_is_not_promoted() {
    let mut config = Config::new(n(1), 1);
    config.promotion = Promotion::WhenCaughtUp;
    let members = with_learners(&[1, 2, 3], &[4]);
    let mut stand = TestNode::start(config, raft_core::Restored::empty(members.clone()));
    stand.win_election();
    stand.receive_ack(2, 1);
    let mut last = 1;
    for _ in 0..10 {
        // Each round ends with the entries that the log had an election timeout ago.
        let begin = last;
        for _ in 0..7 {
            last = stand.propose(&["a"]).unwrap().last.index.0;
            stand.advance(HEARTBEAT);
            stand.receive_ack(2, last);
            stand.receive_ack(3, last);
            stand.receive_ack(4, begin - 1);
        }
        stand.receive_ack(4, begin);
    }
    assert_eq!(stand.members(), members.to_string());
    stand.receive_all_acks();
    stand.advance(HEARTBEAT);
    stand.receive_all_acks();
    assert_eq!(stand.members(), voters(&[1, 2, 3, 4]).to_string(), "until it is quick");
}

/// §4.2.1: a learner is promoted automatically only if the configuration says so, and never while
/// it is silent.
#[test]
fn learner_is_auto_promoted_only_if_configured() {
    let mut manual = leader();
    for _ in 0..20 {
        manual.advance(HEARTBEAT);
        manual.receive_all_acks();
    }
    assert_eq!(manual.members(), with_learners(&[1, 2, 3], &[4, 5]).to_string());
    let mut config = Config::new(n(1), 1);
    config.promotion = Promotion::WhenCaughtUp;
    let members = with_learners(&[1, 2, 3], &[4]);
    let mut silent = TestNode::start(config, raft_core::Restored::empty(members.clone()));
    silent.win_election();
    for _ in 0..20 {
        silent.receive_ack(2, 1);
        silent.advance(HEARTBEAT);
    }
    assert!(silent.is_leader());
    assert_eq!(silent.members(), members.to_string());
}

/// §4.2.1: a change is refused if the new voters that answer are not a majority.
#[test]
fn change_without_live_quorum_is_rejected() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    let refusal = Err(ChangeRefusal::WouldLoseQuorum { ready: 1, needed: 2 });
    assert_eq!(stand.change_members(&voters(&[1, 8, 9])), refusal);
    for _ in 0..6 {
        stand.advance(HEARTBEAT);
        stand.receive_ack(2, 1);
    }
    assert_eq!(stand.change_members(&voters(&[1, 3])), refusal);
    assert_eq!(stand.change_members(&voters(&[1, 2])), Ok(at(2, 1)));
}

/// §4.2.1: it is also refused if the majority needs servers that lack most of the log, because
/// nothing could be committed until they have caught up.
#[test]
fn membership_change_requires_caught_up_quorum() {
    let mut config = Config::new(n(1), 1);
    config.append_bytes_max = 100;
    config.inflight_bytes_max = 200;
    let mut stand = TestNode::leader_with_config(config, with_learners(&[1, 2, 3], &[4, 5]));
    for index in 2..8 {
        stand.propose(&["a"]).unwrap();
        stand.receive_ack(2, index);
    }
    let refusal = Err(ChangeRefusal::WouldLoseQuorum { ready: 1, needed: 2 });
    assert_eq!(stand.change_members(&voters(&[1, 4, 5])), refusal);
    stand.receive_ack(4, 7);
    assert_eq!(stand.change_members(&voters(&[1, 4, 5])), Ok(at(8, 1)));
}

/// §4.2.2: a leader that removes itself replicates the entry without counting itself, and steps
/// down when it is committed. Here it also transfers leadership to the voter with most of the log,
/// to save the election timeout.
#[test]
fn self_removing_leader_leads_until_commit() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.change_members(&voters(&[2, 3])).unwrap();
    assert_eq!(stand.propose(&["a"]).map(|run| run.first), Ok(at(3, 1)));
    stand.receive_ack(2, 3);
    assert_eq!((stand.commit_index(), stand.is_leader()), (1, true), "it does not count itself");
    stand.clear_output();
    stand.receive_ack(3, 2);
    assert_eq!((stand.commit_index(), stand.role_and_term().0), (2, RoleKind::Follower));
    assert_eq!(stand.take_sent_to(2).last().map(String::as_str), Some("TimeoutNow"));
    stand.advance(10 * ELECTION_TIMEOUT);
    assert_eq!(stand.take_vote_requests(), [], "and does not come back");
}

/// §4.2.2: a leader that demotes itself does the same, and then continues as a learner.
#[test]
fn self_demoting_leader_transfers_leadership() {
    let mut room = Cluster::new(3);
    room.elect(1);
    room.deliver_all();
    room.node(1).change_members(&with_learners(&[2, 3], &[1])).unwrap();
    room.deliver_all();
    let leaders = room.leaders();
    assert!(leaders.len() == 1 && leaders[0].1 != 1, "{leaders:?}");
    let (_, leader) = leaders[0];
    room.node(leader).propose(&["a"]).unwrap();
    room.advance(HEARTBEAT);
    assert!(room.node(1).take_applied().ends_with("=a"));
}

/// §4.2.2: a server that is being removed may have to lead until the change is committed. It
/// campaigns while a configuration with it may be in effect, but does not count itself.
#[test]
fn server_may_campaign_until_its_removal_commits() {
    let removal = || append(at(0, 0), vec![config_entry(1, 1, voters(&[2, 3]))], 0);
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, removal());
    stand.become_candidate();
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 2));
    stand.receive_vote(3, true);
    assert_eq!(stand.role_and_term().0, RoleKind::Candidate, "its own vote does not count");
    stand.receive_vote(2, true);
    assert_eq!(stand.role_and_term(), (RoleKind::Leader, 2));
    stand.receive_ack(2, 2);
    assert_eq!((stand.commit_index(), stand.is_leader()), (0, true), "nor does its own copy");
    stand.receive_ack(3, 2);
    assert_eq!(
        (stand.commit_index(), stand.role_and_term().0),
        (2, RoleKind::Follower),
        "its duty is done"
    );
    let mut removed = TestNode::new(&[1, 2, 3]);
    removed.receive(2, 1, removal());
    removed.receive(2, 1, raft_tests::builders::heartbeat(at(1, 1), 1));
    removed.advance(10 * ELECTION_TIMEOUT);
    assert_eq!(removed.role_and_term(), (RoleKind::Follower, 1));
    assert_eq!(removed.take_vote_requests(), []);
}

/// §4.2.3: a removed server that does not know of its removal requests votes in ever higher terms.
/// Servers that hear from a leader ignore it. (With pre-votes its term does not even rise: §9.6.)
#[test]
fn removed_server_vote_requests_are_ignored() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    let mut follower = TestNode::new(&[1, 2, 3]);
    follower.receive(2, 1, raft_tests::builders::heartbeat(at(0, 0), 0));
    for term in 2..20 {
        stand.receive(4, term, vote_request(at(1, 1)));
        follower.receive(4, term, vote_request(at(1, 1)));
        assert!(
            stand.has_ignored_input(Ignored::LeaderIsAlive)
                && follower.has_ignored_input(Ignored::LeaderIsAlive)
        );
    }
    assert_eq!((stand.role_and_term(), follower.term()), ((RoleKind::Leader, 1), 1));
}

/// §4.2.3: the leader informs removed servers for an election timeout after the commit, because one
/// message might be lost, and then stops.
#[test]
fn leader_notifies_removed_servers() {
    let mut stand = TestNode::leader(&[1, 2, 3, 4]);
    stand.change_members(&voters(&[1, 2, 3])).unwrap();
    stand.receive_ack(4, 2);
    stand.advance(HEARTBEAT);
    stand.clear_output();
    stand.receive_ack(2, 2);
    assert_eq!((stand.commit_index(), stand.take_sent_to(4).len()), (2, 1));
    for _ in 0..6 {
        assert_eq!(stand.node.status().peers.len(), 3);
        stand.advance(HEARTBEAT);
        stand.receive_ack(2, 2);
        stand.receive_ack(3, 2);
    }
    stand.clear_output();
    assert_eq!(stand.node.status().peers.len(), 2, "after an election timeout");
    stand.advance(HEARTBEAT);
    assert_eq!(stand.take_sent_to(4), [""; 0]);
}

/// §4.3: any set of servers can replace any other. The leader begins, commits and ends the joint
/// phase by itself, and the client gets only the final result.
#[test]
fn leader_enters_and_leaves_joint_phase_automatically() {
    let mut stand = leader();
    stand.change_members(&voters(&[1, 4, 5])).unwrap();
    stand.receive_ack(4, 2);
    assert_eq!(
        stand.commit_index(),
        1,
        "a majority of the new ones, and one of three of the old ones"
    );
    stand.receive_ack(2, 2);
    assert_eq!((stand.commit_index(), stand.changes.len()), (2, 0));
    assert_eq!(stand.members(), voters(&[1, 4, 5]).to_string());
    stand.receive_ack(5, 3);
    assert_eq!((stand.commit_index(), stand.changes.len()), (3, 1));
}

/// §4.3: a joint configuration is refused as the target of a change, and so is the current one.
#[test]
fn joint_or_unchanged_target_membership_is_rejected() {
    let mut stand = leader();
    assert_eq!(
        stand.change_members(&joint_membership(&[1, 2], &[1, 2, 3])),
        Err(ChangeRefusal::JointTarget)
    );
    let same = with_learners(&[1, 2, 3], &[4, 5]);
    assert_eq!(stand.change_members(&same), Err(ChangeRefusal::NoChange));
    assert_eq!(Membership::new([]), Err(MembershipError::NoVoters));
    assert_eq!(stand.log(), "1@1");
}

/// §4.1: only the leader can change the membership.
#[test]
fn non_leader_rejects_membership_change() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    let refusal = Err(ChangeRefusal::NotLeader { hint: None });
    assert_eq!(stand.change_members(&voters(&[1, 2])), refusal);
}

/// §4.3, the whole process: the leader fails in the joint phase, and the next leader completes the
/// change.
#[test]
fn membership_change_survives_leader_failure() {
    let mut room = Cluster::with_members(5, &with_learners(&[1, 2, 3], &[4, 5]), |_| {});
    room.elect(1);
    room.deliver_all();
    room.node(1).change_members(&voters(&[2, 3, 4, 5])).unwrap();
    // Its messages reach all other logs, but no answer reaches it.
    let said: Vec<_> = std::mem::take(&mut room.node(1).messages);
    for envelope in said {
        let to = envelope.to.get();
        room.node(to).deliver(envelope);
    }
    room.cut_off = vec![1];
    room.advance(1500);
    let (_, leader) = *room.leaders().last().expect("both halves have a majority without it");
    assert_ne!(leader, 1);
    assert_eq!(room.node(leader).members(), voters(&[2, 3, 4, 5]).to_string());
    room.cut_off.clear();
    room.advance(1500);
    assert_eq!(room.leaders(), [(room.node(leader).term(), leader)]);
}
