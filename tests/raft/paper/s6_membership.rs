//! §6: membership changes by joint consensus.

use raft_core::{
    Event, Fate, HardState, Ignored, Membership, ProposeRefusal, Restored, RoleKind, Term,
};
use raft_tests::builders::{
    append, at, config_entry, entries, entry, heartbeat, joint_membership, n,
    transfer_vote_request, vote_request, voters, with_learners,
};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

/// Node 1, leader of n1, n2 and n3 in term 1, has just begun the change to n1, n4 and n5.
fn joint_leader() -> TestNode {
    let config = raft_core::Config::new(n(1), 1);
    let mut stand = TestNode::leader_with_config(config, with_learners(&[1, 2, 3], &[4, 5]));
    assert_eq!(stand.change_members(&voters(&[1, 4, 5])), Ok(at(2, 1)));
    stand
}

/// Node 1, a follower in term 1 whose log has the joint configuration from n1, n2, n3 to n1, n4,
/// n5.
fn joint_follower() -> TestNode {
    let disk = Restored {
        hard_state: HardState { term: Term(1), voted_for: None },
        entries: vec![
            entry(1, 1, ""),
            config_entry(2, 1, joint_membership(&[1, 4, 5], &[1, 2, 3])),
        ],
        ..Restored::empty(voters(&[1, 2, 3]))
    };
    TestNode::start(raft_core::Config::new(n(1), 1), disk)
}

/// §6: a change begins with a joint configuration. It takes effect on the leader and on the
/// followers as soon as it is in their logs, committed or not.
#[test]
fn configuration_takes_effect_on_append() {
    let stand = joint_leader();
    assert_eq!(stand.members(), joint_membership(&[1, 4, 5], &[1, 2, 3]).to_string());
    assert_eq!(stand.commit_index(), 1);
    let mut follower = TestNode::new(&[1, 2, 3]);
    let change = config_entry(1, 1, joint_membership(&[1, 4, 5], &[1, 2, 3]));
    follower.receive(2, 1, append(at(0, 0), vec![change], 0));
    assert_eq!(follower.members(), joint_membership(&[1, 4, 5], &[1, 2, 3]).to_string());
    assert_eq!(follower.commit_index(), 0);
    follower.restart();
    assert_eq!(follower.members(), joint_membership(&[1, 4, 5], &[1, 2, 3]).to_string());
}

/// §6: during the joint phase, the leader sends entries to the servers of both configurations.
#[test]
fn joint_phase_replicates_to_both_configurations() {
    let mut stand = joint_leader();
    stand.propose(&["a"]).unwrap();
    for entry in ["[2@1={n1 n4 n5 from n1 n2 n3}]", "[3@1=a]"] {
        let carries = |words: &str| words.ends_with(entry);
        let to = stand.messages.iter().filter(|envelope| carries(&envelope.to_string()));
        let to: Vec<u64> = to.map(|envelope| envelope.to.get()).collect();
        assert_eq!(to, [2, 3, 4, 5], "{entry}");
    }
}

/// §6: a joint entry needs a majority of the old servers and a majority of the new ones.
#[test]
fn joint_commit_requires_both_majorities() {
    for (acknowledged, commits) in
        [(&[2, 3][..], false), (&[4, 5], false), (&[2, 4], true), (&[3, 5], true)]
    {
        let mut stand = joint_leader();
        for &id in acknowledged {
            stand.receive_ack(id, 2);
        }
        assert_eq!(stand.commit_index() >= 2, commits, "{acknowledged:?}");
    }
}

/// §6: a joint election needs the same two majorities.
#[test]
fn joint_election_requires_both_majorities() {
    for (granted, wins) in
        [(&[2, 3][..], false), (&[4, 5], false), (&[2, 4], true), (&[3, 5], true)]
    {
        let mut stand = joint_follower();
        stand.fire_timer();
        for &id in granted {
            stand.receive_vote(id, true);
        }
        assert_eq!(
            stand.role_and_term().0 == RoleKind::Candidate,
            wins,
            "pre-votes of {granted:?}"
        );
        if wins {
            for &id in granted {
                stand.receive_vote(id, true);
            }
            assert!(stand.is_leader(), "votes of {granted:?}");
        }
    }
    let mut stand = joint_follower();
    stand.become_candidate();
    stand.receive_vote(2, true);
    stand.receive_vote(3, true);
    assert!(!stand.is_leader(), "the old ones alone");
}

/// §6: a leader needs answers from both majorities to stay leader.
#[test]
fn joint_leader_steps_down_without_both_majorities() {
    for (heard, stays) in [(&[2, 3][..], false), (&[4, 5], false), (&[2, 4], true)] {
        let mut stand = joint_leader();
        for _ in 0..12 {
            stand.advance(ELECTION_TIMEOUT / 6);
            for &id in heard {
                stand.receive_ack(id, 1);
            }
        }
        assert_eq!(stand.is_leader(), stays, "{heard:?}");
    }
}

/// §6: a server of either configuration may become the leader.
#[test]
fn server_of_either_configuration_may_lead() {
    for id in [1, 2, 4] {
        let mut stand = TestNode::start(raft_core::Config::new(n(id), 1), joint_follower().disk);
        stand.win_election();
        assert_eq!(stand.role_and_term(), (RoleKind::Leader, 2), "n{id}");
    }
}

/// §6: when the joint configuration is committed, the leader appends the new one. The change ends
/// when a majority of the new servers has committed that.
#[test]
fn new_configuration_is_appended_after_joint_commit() {
    let mut stand = joint_leader();
    stand.receive_ack(2, 2);
    assert_eq!(stand.members(), joint_membership(&[1, 4, 5], &[1, 2, 3]).to_string());
    stand.receive_ack(4, 2);
    assert_eq!(stand.members(), voters(&[1, 4, 5]).to_string());
    assert_eq!(stand.commit_index(), 2);
    stand.receive_ack(2, 3);
    stand.receive_ack(3, 3);
    assert_eq!(
        (stand.commit_index(), stand.changes.len()),
        (2, 0),
        "the old ones do not count any more"
    );
    stand.receive_ack(5, 3);
    assert_eq!(stand.commit_index(), 3);
    assert_eq!((stand.changes[0].change, stand.changes[0].fate), (at(2, 1), Fate::Committed));
}

/// §6: the joint phase does not end before its configuration is committed, whatever else is.
#[test]
fn joint_phase_lasts_until_committed() {
    let config = raft_core::Config::new(n(1), 1);
    let mut stand = TestNode::leader_with_config(config, with_learners(&[1, 2, 3], &[4, 5]));
    stand.propose(&["a"]).unwrap();
    stand.change_members(&voters(&[1, 4, 5])).unwrap();
    stand.receive_ack(2, 2);
    stand.receive_ack(4, 2);
    assert_eq!(
        (stand.commit_index(), stand.members()),
        (2, joint_membership(&[1, 4, 5], &[1, 2, 3]).to_string())
    );
}

/// §6: a leader may find an earlier leader's joint configuration in its log. It completes the
/// change once it has committed an entry in its own term.
#[test]
fn new_leader_completes_inherited_joint_phase() {
    let mut stand = joint_follower();
    stand.win_election();
    assert_eq!(stand.log().matches('@').count(), 3);
    stand.receive_ack(2, 2);
    stand.receive_ack(4, 2);
    assert_eq!(stand.members(), joint_membership(&[1, 4, 5], &[1, 2, 3]).to_string());
    stand.receive_ack(2, 3);
    stand.receive_ack(4, 3);
    assert_eq!(stand.members(), voters(&[1, 4, 5]).to_string());
    stand.receive_ack(4, 4);
    assert_eq!(stand.commit_index(), 4);
}

/// §6: until then it begins no other change, even if it knows that the joint configuration is
/// committed.
#[test]
fn new_leader_rejects_change_during_joint_phase() {
    let mut stand = joint_follower();
    stand.receive(2, 1, heartbeat(at(2, 1), 2));
    stand.win_election();
    assert_eq!(stand.commit_index(), 2);
    let refusal = raft_core::ChangeRefusal::InFlight { index: raft_core::LogIndex(2) };
    assert_eq!(stand.change_members(&voters(&[1, 2, 3])), Err(refusal));
}

/// §6: two groups of servers can never decide without each other: each configuration of a change
/// shares a member with every majority of the one before. This tests all changes among five
/// servers. A change that satisfies this directly has no joint phase (thesis §4.1).
#[test]
fn consecutive_configurations_have_overlapping_quorums() {
    let ids: Vec<u64> = (1..=5).collect();
    let sets: Vec<Vec<u64>> = (1..32_u64)
        .map(|set| ids.iter().copied().filter(|id| set >> (id - 1) & 1 == 1).collect())
        .collect();
    let quorums = |members: &Membership| -> Vec<u64> {
        (0..32_u64).filter(|set| members.is_quorum(|id| set >> (id.get() - 1) & 1 == 1)).collect()
    };
    let overlap = |one: &Membership, other: &Membership| {
        let others = quorums(other);
        quorums(one).iter().all(|set| others.iter().all(|theirs| set & theirs != 0))
    };
    let mut direct = 0;
    for old in &sets {
        for new in &sets {
            let (old, new) = (voters(old), voters(new));
            let step = old.toward(&new);
            assert!(overlap(&old, &step), "{old} to {step}");
            assert!(overlap(&step, &step.target()) && step.target() == new, "{step} to {new}");
            direct += usize::from(step == new && old != new);
        }
    }
    assert_eq!(direct, 31 * 5 - 5, "one voter more or one less, and never none");
}

/// §6: the leader accepts commands during the whole change.
#[test]
fn commands_are_accepted_during_membership_change() {
    let mut stand = joint_leader();
    assert_eq!(stand.propose(&["a"]).map(|run| run.first), Ok(at(3, 1)));
    stand.receive_ack(2, 3);
    stand.receive_ack(4, 3);
    assert_eq!(stand.commit_index(), 3);
    assert_eq!(stand.log().matches('@').count(), 4, "then the new configuration");
}

/// §6: new servers first receive the log without a vote, and never count.
#[test]
fn learners_replicate_but_never_count_for_quorum() {
    let config = raft_core::Config::new(n(1), 1);
    let mut stand = TestNode::leader_with_config(config, with_learners(&[1, 2, 3], &[4, 5]));
    stand.propose(&["a"]).unwrap();
    assert_eq!(stand.take_sent_to(4), ["AppendEntries prev=1@1 commit=1 round=1 [2@1=a]"]);
    stand.receive_ack(4, 2);
    stand.receive_ack(5, 2);
    assert_eq!(stand.commit_index(), 1);
    let disk = Restored::empty(with_learners(&[1, 2, 3], &[4, 5]));
    let mut candidate = TestNode::start(raft_core::Config::new(n(1), 1), disk.clone());
    candidate.fire_timer();
    assert_eq!(candidate.take_vote_requests().len(), 2, "learners are not asked");
    candidate.receive_vote(4, true);
    candidate.receive_vote(5, true);
    assert!(candidate.has_ignored_input(Ignored::NotAMember));
    assert_eq!(candidate.role_and_term().0, RoleKind::PreCandidate);
    let mut learner = TestNode::start(raft_core::Config::new(n(4), 1), disk);
    learner.advance(10 * ELECTION_TIMEOUT);
    assert_eq!(learner.take_vote_requests(), [], "and do not ask");
}

/// §6: a leader without a vote in the new configuration leads until that is committed, without
/// counting itself, and then steps down. (This implementation also transfers leadership, to save
/// the election timeout: thesis §4.2.2.)
#[test]
fn leader_outside_new_configuration_steps_down_on_commit() {
    let config = raft_core::Config::new(n(1), 1);
    let mut stand = TestNode::leader_with_config(config, with_learners(&[1, 2, 3], &[4, 5]));
    stand.change_members(&voters(&[3, 4, 5])).unwrap();
    stand.receive_ack(3, 2);
    stand.receive_ack(4, 2);
    assert_eq!((stand.commit_index(), stand.is_leader()), (2, true));
    assert_eq!(stand.members(), voters(&[3, 4, 5]).to_string());
    stand.receive_ack(3, 3);
    assert_eq!((stand.commit_index(), stand.is_leader()), (2, true), "its own copy does not count");
    stand.clear_output();
    stand.receive_ack(4, 3);
    assert_eq!((stand.commit_index(), stand.role_and_term()), (3, (RoleKind::Follower, 1)));
    let said = stand.take_sent();
    let last_words = "AppendEntries prev=3@1 commit=3 round=1 []";
    let expected = [
        format!("n1@1 → n3 {last_words}"),
        format!("n1@1 → n4 {last_words}"),
        "n1@1 → n3 TimeoutNow".to_string(),
    ];
    assert!(expected.iter().all(|words| said.contains(words)), "{said:?}");
    assert_eq!(stand.propose(&["a"]), Err(ProposeRefusal::NotLeader { hint: None }));
}

/// §6: a server that hears from a leader ignores requests for its vote and does not adopt their
/// term. So removed servers, which hear no leader, do not disturb the others.
#[test]
fn vote_request_is_ignored_while_leader_is_alive() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    stand.advance(ELECTION_TIMEOUT - 1);
    stand.clear_output();
    stand.receive(9, 5, vote_request(at(9, 4)));
    stand.receive(3, 5, vote_request(at(9, 4)));
    assert!(stand.has_ignored_input(Ignored::LeaderIsAlive));
    assert_eq!((stand.term(), stand.voted_for(), stand.leader_id()), (1, None, Some(2)));
    assert_eq!(stand.take_sent(), [""; 0]);
}

/// §6: it does so only for the shortest election timeout, and not if the leader has consented to
/// the election (thesis §4.2.3).
#[test]
fn vote_is_granted_after_leader_timeout_or_transfer() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    stand.advance(ELECTION_TIMEOUT);
    stand.receive(3, 2, vote_request(at(0, 0)));
    assert_eq!((stand.term(), stand.voted_for()), (2, Some(3)));
    stand.receive(3, 2, heartbeat(at(0, 0), 0));
    stand.receive(2, 3, transfer_vote_request(at(0, 0)));
    assert_eq!((stand.term(), stand.voted_for()), (3, Some(2)));
}

/// §6: a leader ignores such requests too, while a majority answers it.
#[test]
fn leader_with_quorum_ignores_vote_requests() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.receive(9, 7, vote_request(at(9, 6)));
    assert!(stand.has_ignored_input(Ignored::LeaderIsAlive));
    assert_eq!(stand.role_and_term(), (RoleKind::Leader, 1));
}

/// §6: a server accepts messages from nodes outside of its newest configuration, because they may
/// be in one that it does not know yet.
#[test]
fn non_member_leaders_and_candidates_are_accepted() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(8, 1, append(at(0, 0), entries(1, &[1]), 1));
    assert_eq!(
        (stand.log().as_str(), stand.commit_index(), stand.leader_id()),
        ("1@1", 1, Some(8))
    );
    stand.advance(ELECTION_TIMEOUT);
    stand.receive(9, 2, vote_request(at(1, 1)));
    assert_eq!(stand.voted_for(), Some(9));
    // A server that is in no known configuration votes too, because its vote may be needed.
    let mut outsider =
        TestNode::start(raft_core::Config::new(n(7), 1), Restored::empty(voters(&[1, 2, 3])));
    outsider.receive(1, 1, vote_request(at(0, 0)));
    assert_eq!(outsider.take_sent(), ["n7@1 → n1 RequestVoteReply granted"]);
}

/// §6: the newest configuration in the log is in effect. If it is removed from the log, the
/// previous one is.
#[test]
fn truncated_configuration_reverts_to_previous() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    let first = config_entry(1, 1, voters(&[1, 2, 3, 4]));
    let second = config_entry(2, 1, joint_membership(&[1, 5], &[1, 2, 3, 4]));
    stand.receive(2, 1, append(at(0, 0), vec![first, second], 0));
    assert_eq!(stand.members(), joint_membership(&[1, 5], &[1, 2, 3, 4]).to_string());
    stand.receive(3, 2, append(at(1, 1), entries(2, &[2]), 0));
    assert_eq!(stand.members(), voters(&[1, 2, 3, 4]).to_string());
    stand.receive(2, 3, append(at(0, 0), entries(1, &[3]), 0));
    assert_eq!(stand.members(), voters(&[1, 2, 3]).to_string());
    let changes = stand.events.iter();
    let changes = changes.filter(|event| matches!(event, Event::MembershipChanged { .. }));
    assert_eq!(changes.count(), 4, "each is told");
}

/// §6, the whole process: three other servers replace all three, and one of them leads in the end
/// with all committed entries.
#[test]
fn single_change_replaces_all_members() {
    let mut room = Cluster::with_members(6, &with_learners(&[1, 2, 3], &[4, 5, 6]), |_| {});
    room.elect(1);
    room.node(1).propose(&["a"]).unwrap();
    room.advance(200);
    room.node(1).change_members(&voters(&[4, 5, 6])).unwrap();
    room.advance(200);
    let leaders = room.leaders();
    assert!(leaders.len() == 1 && leaders[0].1 >= 4, "{leaders:?}");
    for id in 1..=6 {
        assert_eq!(room.node(id).members(), voters(&[4, 5, 6]).to_string(), "n{id}");
    }
    room.cut_off = vec![1, 2, 3];
    let leader = leaders[0].1;
    room.node(leader).propose(&["b"]).unwrap();
    room.advance(200);
    assert!(room.node(6).take_applied().ends_with("=b"));
    assert_eq!(room.node(1).changes[0].fate, Fate::Committed);
}

/// §6: removed servers do not disturb the others. One that knows of its removal sends no requests;
/// the requests of one that does not know it are ignored.
#[test]
fn removed_servers_do_not_disrupt_cluster() {
    let mut room = Cluster::new(5);
    room.elect(1);
    room.advance(HEARTBEAT);
    room.cut_off = vec![5];
    room.node(1).change_members(&voters(&[1, 2, 3])).unwrap();
    room.advance(ELECTION_TIMEOUT + HEARTBEAT);
    assert_eq!(room.node(4).members(), voters(&[1, 2, 3]).to_string(), "it was told");
    assert_eq!(room.node(5).members(), voters(&[1, 2, 3, 4, 5]).to_string(), "it was not");
    room.cut_off.clear();
    room.advance(10 * ELECTION_TIMEOUT);
    assert_eq!(room.leaders(), [(1, 1)]);
    assert_eq!(room.node(4).role_and_term(), (RoleKind::Follower, 1));
    assert_eq!(room.node(5).role_and_term(), (RoleKind::PreCandidate, 1));
}
