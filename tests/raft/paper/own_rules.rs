//! Rules that the texts leave to the implementation: strangers, bounds, receipts of an earlier
//! boot, and repeated reports. The documentation of `raft_core` states each rule.

use raft_core::{
    BallotKind, Config, Consistency, DiskEpoch, Envelope, Event, Fate, GroupId, Ignored, Input,
    Instant, LogIndex, LogPosition, Message, ReadRefused, RequestId, Restored, RoleKind, Term,
    Write,
};
use raft_tests::builders::{
    append, append_accepted, append_rejected, at, entries, heartbeat, n, snapshot, vote_request,
    voters,
};
use raft_tests::test_node::{HEARTBEAT, TestNode};

use crate::s7_install::fetch_snapshot;

/// A follower of node 2 in term 3, with a log of no-ops.
fn follower(log: &[u64]) -> TestNode {
    let mut stand = TestNode::with_log(&[1, 2, 3], 3, log);
    stand.receive(2, 3, heartbeat(at(0, 0), 0));
    stand.clear_output();
    stand
}

/// Delivers an acknowledgement of node `from`, sent from its disk with this disk epoch.
fn ack_with_disk_epoch(stand: &mut TestNode, from: u64, disk_epoch: u64) {
    let (term, round) = (Term(stand.term()), stand.round);
    stand.deliver(Envelope {
        group: GroupId(0),
        from: n(from),
        to: n(1),
        term,
        disk_epoch: DiskEpoch(disk_epoch),
        message: append_accepted(0, 0, round),
    });
}

/// A disk may lose synced data without an error. If a peer refuses what it has acknowledged, in a
/// round that began later, it has lost that.
#[test]
fn leader_resends_acked_entries_lost_by_peer() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a", "b"]).expect("it leads");
    stand.receive_all_acks();
    let told = Event::PeerLostEntries { peer: n(2), acknowledged: LogIndex(3) };
    stand.receive(2, 1, append_rejected(3, at(1, 1), stand.round));
    assert!(!stand.events.contains(&told), "it may have been asked before it had them");
    stand.advance(HEARTBEAT);
    stand.take_sent();
    stand.receive(2, 1, append_rejected(3, at(1, 1), stand.round));
    assert!(stand.events.contains(&told));
    let round = stand.round.0;
    let again = format!("n1@1 → n2 AppendEntries prev=1@1 commit=3 round={round} [2@1=a 3@1=b]");
    assert_eq!(stand.take_sent(), [again]);
}

/// The leader remembers nothing about nodes that are not members, so invented numbers take no
/// memory.
#[test]
fn non_member_disk_epochs_are_not_tracked() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    for disk_epoch in [5, 4, 6] {
        ack_with_disk_epoch(&mut stand, 9, disk_epoch);
        let events = std::mem::take(&mut stand.events);
        let told = |event: &Event| match event {
            Event::Ignored { why, .. } => *why == Ignored::StaleDiskEpoch,
            event => matches!(event, Event::DiskEpochChanged { .. }),
        };
        assert!(!events.iter().any(told), "{events:?}");
    }
}

/// A write of an earlier boot may have reached the disk or not. Its receipt means nothing to this
/// boot, even if the writes look the same.
#[test]
fn write_receipt_from_earlier_boot_is_ignored() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.stall_disk();
    stand.receive(2, 1, vote_request(at(0, 0)));
    let earlier = stand.writes.pop_front().expect("the vote is to be written");
    stand.restart();
    stand.stall_disk();
    stand.receive(2, 1, vote_request(at(0, 0)));
    stand.clear_output();
    stand.step(Input::Written(earlier.into_receipt()));
    assert!(stand.has_ignored_input(Ignored::ForeignReceipt));
    assert_eq!(stand.take_sent(), [""; 0], "the vote is not durable yet");
    stand.sync_oldest_write();
    assert_eq!(stand.take_sent().len(), 1);
}

/// The state machine may report the same applied index again, without any effect.
#[test]
fn repeated_applied_index_has_no_effect() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[3, 3, 3]), 2));
    let is_bad = |stand: &mut TestNode, index| {
        stand.step(Input::Applied(LogIndex(index)));
        stand.has_ignored_input(Ignored::BadAppliedIndex)
    };
    assert!(!is_bad(&mut stand, 2));
    assert!(is_bad(&mut stand, 1), "it does not go back");
    assert!(is_bad(&mut stand, 3), "that was not handed out");
}

fn config_with_read_limit(reads: usize) -> Config {
    let mut config = Config::new(n(1), 1);
    config.waiting_reads_max = reads;
    config
}

/// A follower limits the reads that wait, including those for which it has asked the leader.
#[test]
fn follower_limits_pending_reads() {
    let mut stand = TestNode::start(config_with_read_limit(2), Restored::empty(voters(&[1, 2, 3])));
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    for _ in 0..2 {
        assert!(stand.read(Consistency::Linearizable).is_ok());
    }
    assert_eq!(stand.read(Consistency::Linearizable), Err(ReadRefused::Busy));
}

/// A leader limits them too, including those of followers.
#[test]
fn leader_limits_pending_reads() {
    let mut stand = TestNode::leader_with_config(config_with_read_limit(2), voters(&[1, 2, 3]));
    let ask =
        |number| Message::ReadIndex { ticket: RequestId { boot_id: 7, number }, lease: false };
    assert!(stand.read(Consistency::Linearizable).is_ok());
    stand.receive(2, 1, ask(1));
    assert!(!stand.has_ignored_input(Ignored::Busy));
    stand.receive(2, 1, ask(2));
    assert!(stand.has_ignored_input(Ignored::Busy));
    assert_eq!(stand.read(Consistency::Linearizable), Err(ReadRefused::Busy));
    stand.receive_all_acks();
    assert_eq!(stand.role_and_term(), (RoleKind::Leader, 1));
    assert!(stand.read(Consistency::Linearizable).is_ok(), "there is room again");
}

/// A node puts its group into all writes and messages, and ignores messages of other groups.
#[test]
fn messages_and_writes_are_scoped_to_raft_group() {
    let group = GroupId(7);
    let mut config = Config::new(n(1), 1);
    config.group = group;
    let mut stand = TestNode::start(config, Restored::empty(voters(&[1, 2, 3])));
    stand.stall_disk();
    stand.receive(2, 1, vote_request(at(0, 0)));
    assert!(stand.has_ignored_input(Ignored::Misdirected), "group 0 is another one");
    stand.fire_timer();
    assert!(stand.messages.iter().all(|envelope| envelope.group == group));
    let granted = |stand: &TestNode| {
        let message = Message::RequestVoteReply { ballot: stand.ballot(), granted: true };
        let (from, to, term) = (n(2), n(1), Term(stand.term()));
        Envelope { group, from, to, term, disk_epoch: DiskEpoch(0), message }
    };
    stand.deliver(granted(&stand));
    assert_eq!(stand.writes.front().map(Write::group), Some(group));
}

/// Node 1 led a term and was deposed before all its proposals were committed. Then a snapshot of
/// the next leader replaces its log.
fn install_new_leader_snapshot(stand: &mut TestNode, term: u64, position: LogPosition) {
    stand.clear_output();
    fetch_snapshot(stand, 2, term, &snapshot(position, 10, voters(&[1, 2, 3])));
    assert_eq!((stand.log().as_str(), stand.commit_index()), ("", position.index.0));
}

fn proposal_outcomes(stand: &TestNode) -> Vec<(LogPosition, LogPosition, Fate)> {
    stand.proposals.iter().map(|outcome| (outcome.first, outcome.last, outcome.fate)).collect()
}

/// A snapshot may or may not decide the fate of a proposal. The fate is unknown if the snapshot may
/// contain the proposal's term. The proposal is superseded if the last entry of the snapshot is
/// older. Proposals after the snapshot's end wait for later entries.
#[test]
fn snapshot_resolves_proposal_only_if_outcome_is_known() {
    // Others may have replicated 2@1 and 3@1, and a later leader may have committed them.
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a", "b"]).expect("it leads");
    stand.receive(3, 2, append(at(1, 1), entries(2, &[2]), 1));
    install_new_leader_snapshot(&mut stand, 3, at(2, 1));
    assert_eq!(proposal_outcomes(&stand), [(at(2, 1), at(2, 1), Fate::Unknown)]);
    stand.receive(2, 3, append(at(2, 1), entries(3, &[3]), 3));
    assert_eq!(proposal_outcomes(&stand)[1..], [(at(3, 1), at(3, 1), Fate::Superseded)]);

    // Terms never fall along a log, so 3@3 cannot come before 4@2.
    let mut stand = TestNode::with_log(&[1, 2, 3], 2, &[1]);
    stand.win_election();
    stand.propose(&["a"]).expect("it leads");
    install_new_leader_snapshot(&mut stand, 4, at(4, 2));
    assert_eq!(proposal_outcomes(&stand), [(at(3, 3), at(3, 3), Fate::Superseded)]);
}

fn change_outcomes(stand: &TestNode) -> Vec<Fate> {
    stand.changes.iter().map(|outcome| outcome.fate).collect()
}

/// The same holds for a membership change.
#[test]
fn snapshot_resolves_member_change_only_if_outcome_is_known() {
    for (end, fate) in [(2, Fate::Superseded), (3, Fate::Unknown), (4, Fate::Unknown)] {
        let mut stand = TestNode::leader(&[1, 2, 3]);
        stand.propose(&["a"]).expect("it leads");
        assert_eq!(stand.change_members(&voters(&[1, 2, 3, 4])), Ok(at(3, 1)));
        install_new_leader_snapshot(&mut stand, 2, at(end, 2));
        assert_eq!(change_outcomes(&stand), [fate], "the snapshot ends at {end}");
    }
}

/// A change whose joint phase is committed is completed by any later leader.
#[test]
fn membership_change_succeeds_if_joint_phase_committed() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.change_members(&voters(&[1, 2, 4])).expect("it leads");
    stand.receive_ack(2, 2);
    stand.receive_ack(3, 2);
    assert_eq!((stand.commit_index(), change_outcomes(&stand)), (2, vec![]));
    install_new_leader_snapshot(&mut stand, 2, at(5, 2));
    stand.receive(2, 2, append(at(5, 2), entries(6, &[2]), 6));
    assert_eq!(change_outcomes(&stand), [Fate::Committed]);
}

/// A peer whose log ends exactly at the base of the leader's log needs no snapshot. It gets the
/// next entries.
#[test]
fn peer_at_leader_log_base_needs_no_snapshot() {
    for (hint, offered) in [(at(2, 1), false), (at(1, 1), true)] {
        let mut config = Config::new(n(1), 1);
        config.trailing_bytes_max = 0;
        let mut stand = TestNode::leader_with_config(config, voters(&[1, 2, 3]));
        stand.propose(&["a"]).expect("it leads");
        stand.receive_ack(2, 2);
        stand.take_snapshot(2, b"state");
        stand.propose(&["b"]).expect("it leads");
        ack_with_disk_epoch(&mut stand, 3, 1);
        stand.clear_output();
        let round = stand.round;
        stand.deliver(Envelope {
            disk_epoch: DiskEpoch(1),
            group: GroupId(0),
            from: n(3),
            to: n(1),
            term: Term(1),
            message: append_rejected(3, hint, round),
        });
        let words = stand.take_sent_to(3);
        let is_offer = |words: &String| words.starts_with("InstallSnapshot");
        assert_eq!(words.iter().any(is_offer), offered, "{words:?}");
    }
}

/// A node in the highest possible term cannot campaign.
#[test]
fn node_at_max_term_does_not_campaign() {
    let last = 1 << 63;
    for (term, campaigns) in [(last - 1, true), (last, false)] {
        let stand = TestNode::with_log(&[1, 2, 3], term, &[]);
        assert_eq!(stand.node.deadline() < Instant::FAR_FUTURE, campaigns, "in term {term}");
    }
}

/// A snapshot after which the whole log is kept is not reported as a compaction.
#[test]
fn no_compaction_event_if_snapshot_keeps_whole_log() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.take_snapshot(1, b"state");
    let is_compaction = |event: &Event| matches!(event, Event::Compacted { .. });
    assert!(!stand.events.iter().any(is_compaction), "{:?}", stand.events);
    assert_eq!(stand.log(), "1@1");
}

/// A follower does not install a snapshot if its log already has the snapshot's last entry,
/// committed or not.
#[test]
fn snapshot_already_covered_by_log_is_not_installed() {
    let mut stand = follower(&[]);
    let snapshot = snapshot(at(2, 2), 8, voters(&[1, 2, 3]));
    stand.receive(2, 3, Message::InstallSnapshot { snapshot: snapshot.clone() });
    stand.receive(2, 3, append(at(0, 0), entries(1, &[1, 2, 3]), 0));
    assert_eq!(stand.commit_index(), 0);
    let chunk = |bytes: &'static str| Message::SnapshotChunk {
        snapshot: snapshot.id(),
        offset: 0,
        bytes: Some(bytes.into()),
    };
    stand.receive(2, 3, chunk("01234567"));
    assert_eq!((stand.log().as_str(), stand.commit_index()), ("1@1 2@2 3@3", 2));
    assert_eq!(stand.restored, []);
}

/// A leader never replaces its log (Leader Append-Only of Figure 3), even by a snapshot that was
/// already arriving.
#[test]
fn leader_never_installs_snapshot() {
    let mut stand = follower(&[1]);
    let snapshot = snapshot(at(5, 2), 8, voters(&[1, 2, 3]));
    stand.receive(2, 3, Message::InstallSnapshot { snapshot: snapshot.clone() });
    while stand.role_and_term().0 == RoleKind::Follower {
        stand.fire_timer();
    }
    for _ in [BallotKind::PreVote, BallotKind::Vote] {
        stand.receive_vote(2, true);
    }
    let log = stand.log();
    let bytes = Some("01234567".into());
    stand.receive(2, 3, Message::SnapshotChunk { snapshot: snapshot.id(), offset: 0, bytes });
    assert_eq!((stand.is_leader(), stand.log()), (true, log));
    assert_eq!(stand.restored, []);
}

/// The leader reads chunks for several peers at a time. A peer that asks twice before the next poll
/// gets one chunk, not two.
#[test]
fn each_peer_gets_its_last_requested_chunk() {
    let mut config = Config::new(n(1), 1);
    config.snapshot_chunk_bytes_max = 4;
    let mut stand = TestNode::leader_with_config(config, voters(&[1, 2, 3]));
    let snapshot = stand.take_snapshot(1, b"0123456789").id();
    for (from, offset) in [(2, 0), (3, 4), (2, 8)] {
        stand.receive_without_poll(from, 1, Message::SnapshotRequest { snapshot, offset });
    }
    stand.step(Input::Timer);
    let orders = stand.chunks.iter().map(|order| (order.to.get(), order.offset, order.bytes_max));
    assert_eq!(orders.collect::<Vec<_>>(), [(3, 4, 4), (2, 8, 2)]);
}
