//! Votes, acknowledgements and read confirmations count only from the directory that the
//! configuration names, and nothing is taken from another cluster.

use std::assert_matches;
use std::time::Duration;

use raft_core::{
    AppendOutcome, Ballot, BallotKind, Config, Consistency, DirectoryId, DiskEpoch, Entries, Entry,
    Envelope, GroupId, Input, Instant, LogIndex, LogPosition, Membership, Message, Node, NodeId,
    Origin, Output, Payload, RequestId, Restored, RoleKind, Round, Term, Timestamp,
};

const CLUSTER: Option<DirectoryId> = DirectoryId::new(10);

/// Node 3 as the configuration names it, and another directory with its number.
const MEMBER: Origin = Origin::new(DirectoryId::new(30), CLUSTER);
const OTHER: Origin = Origin::new(DirectoryId::new(33), CLUSTER);

fn id(number: u64) -> NodeId {
    NodeId::new(number).expect("not zero")
}

/// Three voters, of which these are named with ten times their numbers.
fn members(named: &[u64]) -> Membership {
    let directory = |&number: &u64| Some((id(number), DirectoryId::new(u128::from(number) * 10)?));
    let voters = Membership::new([1, 2, 3].map(id)).expect("three");
    voters.named(CLUSTER, named.iter().filter_map(directory))
}

/// Node 1, whose disk finishes every write at once.
struct TestNode {
    node: Node,
    now: Instant,
    output: Output,
}

impl TestNode {
    fn start(restored: Restored, joined: bool) -> Self {
        let mut config = Config::new(id(1), 1);
        (config.directory, config.joined) = (DirectoryId::new(10), joined);
        config.read_requests_confirm = true;
        let node = Node::new(config, restored, Instant::default()).expect("a valid state");
        Self { node, now: Instant::default(), output: Output::default() }
    }

    fn new(named: &[u64]) -> Self {
        Self::start(Restored::empty(members(named)), false)
    }

    /// The messages that the node sends to node 3.
    fn drain_messages(&mut self) -> Vec<Message> {
        self.node.poll(&mut self.output);
        while let Some(write) = self.output.write.take() {
            self.node.step(self.now, Input::Written(write.into_receipt()));
            self.node.poll(&mut self.output);
        }
        self.output.messages.drain(..).filter(|it| it.to == id(3)).map(|it| it.message).collect()
    }

    /// Delivers a message with the number 3 in this term.
    fn receive_in_term(&mut self, term: Term, origin: Origin, message: Message) -> Vec<Message> {
        let (group, from, to, disk_epoch) = (GroupId(0), id(3), id(1), DiskEpoch(0));
        self.node.receive(
            self.now,
            origin,
            Envelope { group, from, to, term, disk_epoch, message },
        );
        self.drain_messages()
    }

    fn receive(&mut self, origin: Origin, message: Message) -> Vec<Message> {
        self.receive_in_term(self.node.role().1, origin, message)
    }

    /// Campaigns, and gets all votes that it asks for from this origin.
    fn campaign(&mut self, voter: Origin) -> RoleKind {
        self.now = self.now.after(Duration::from_mins(1));
        self.node.step(self.now, Input::Timer);
        let mut sent = self.drain_messages();
        while let Some(&Message::RequestVote { ballot, .. }) = sent.first() {
            sent = self.receive(voter, Message::RequestVoteReply { ballot, granted: true });
        }
        self.node.role().0
    }

    fn receive_ack(&mut self, origin: Origin, index: u64, round: u64) {
        let outcome =
            AppendOutcome::Accepted { durable: LogIndex(index), received: LogIndex(index) };
        self.receive(origin, Message::AppendEntriesReply { round: Round(round), outcome });
    }

    /// Whether a candidate in term 5, whose log ends at `last`, gets the vote.
    fn grants_vote(&mut self, candidate: Origin, last: LogPosition) -> bool {
        let ballot =
            Ballot { kind: BallotKind::Vote, campaign: RequestId { boot_id: 3, number: 1 } };
        let replies =
            self.receive_in_term(Term(5), candidate, Message::RequestVote { ballot, last });
        replies.contains(&Message::RequestVoteReply { ballot, granted: true })
    }

    /// Whether the node appends an entry of this leader.
    fn accepts_append(&mut self, leader: Origin) -> bool {
        let prev = self.node.status().last;
        let (index, term) = (prev.index.next(), Term(5));
        let entry = Entry { index, term, timestamp: Timestamp(0), payload: Payload::Noop };
        let (entries, commit, round) = (Entries::from(vec![entry]), LogIndex(0), Round(1));
        self.receive_in_term(term, leader, Message::AppendEntries { prev, entries, commit, round });
        self.node.status().last > prev
    }
}

#[test]
fn vote_from_another_directory_is_not_counted() {
    let mut subject = TestNode::new(&[1, 2, 3]);
    assert_eq!(subject.campaign(OTHER), RoleKind::PreCandidate);
    assert_eq!(subject.campaign(MEMBER), RoleKind::Leader);
}

#[test]
fn acknowledgement_from_another_directory_commits_nothing() {
    let mut leader = TestNode::new(&[1, 2, 3]);
    leader.campaign(MEMBER);
    leader.receive_ack(OTHER, 1, 1);
    assert_eq!(leader.node.status().commit, LogIndex(0));
    leader.receive_ack(MEMBER, 1, 1);
    assert_eq!(leader.node.status().commit, LogIndex(1));
}

#[test]
fn read_is_not_confirmed_by_another_directory() {
    let mut leader = TestNode::new(&[1, 2, 3]);
    leader.campaign(MEMBER);
    leader.receive_ack(MEMBER, 1, 1);
    let request = Message::ReadIndex { ticket: RequestId { boot_id: 3, number: 1 }, lease: false };
    assert_eq!(leader.receive(OTHER, request.clone()), []);
    assert_matches!(
        leader.receive(MEMBER, request)[..],
        [Message::ReadIndexReply { index: Some(_), .. }]
    );
    leader.node.read(leader.now, Consistency::Linearizable).expect("it leads");
    leader.drain_messages();
    leader.receive_ack(OTHER, 1, 2);
    assert!(leader.output.reads.is_empty());
    leader.receive_ack(MEMBER, 1, 2);
    assert_eq!(leader.output.reads.len(), 1);
}

#[test]
fn directory_mismatch_resets_match_index() {
    for is_named_later in [false, true] {
        let mut leader = TestNode::new(&[1, 2]);
        leader.campaign(OTHER);
        leader.receive_ack(OTHER, 1, 1);
        let matched = |leader: &TestNode| leader.node.status().peers[1].match_index;
        assert_eq!(matched(&leader), LogIndex(1), "no directory is named");
        if is_named_later {
            let named = members(&[1, 2, 3]);
            leader.node.change_membership(leader.now, Timestamp(0), &named, None).expect("it may");
        } else {
            leader.receive_ack(MEMBER, 0, 1);
        }
        assert_eq!(matched(&leader), LogIndex(0));
    }
}

#[test]
fn second_candidate_with_same_node_id_gets_no_vote() {
    let mut voter = TestNode::new(&[1, 2, 3]);
    let grants = [OTHER, MEMBER, OTHER].map(|it| voter.grants_vote(it, LogPosition::ZERO));
    assert_eq!(grants, [true, false, true]);
    let mut restored = Restored::empty(members(&[1, 2, 3]));
    (restored.hard_state.term, restored.hard_state.voted_for) = (Term(5), Some(id(3)));
    assert!(!TestNode::start(restored, false).grants_vote(MEMBER, LogPosition::ZERO));
}

#[test]
fn leader_of_other_cluster_is_ignored() {
    let follows = |leader| TestNode::new(&[1, 2, 3]).accepts_append(leader);
    assert!(follows(OTHER), "it may have replaced the member");
    assert!(follows(Origin::new(MEMBER.directory, None)), "it may not know of the commit");
    assert!(!follows(Origin::new(OTHER.directory, None)));
    assert!(!follows(Origin::new(MEMBER.directory, DirectoryId::new(77))));
}

#[test]
fn empty_node_adopts_cluster_id_of_first_leader() {
    let mut empty =
        TestNode::start(Restored::empty(Membership::new([2, 3].map(id)).expect("two")), true);
    assert_eq!(empty.node.cluster_id(), None);
    assert!(empty.accepts_append(MEMBER));
    assert!(!empty.accepts_append(Origin::new(MEMBER.directory, DirectoryId::new(77))));
    assert_eq!(empty.node.cluster_id(), CLUSTER);
}

/// The node has joined, and its disk has lost the entry that names its directory.
#[test]
fn vote_after_data_loss_requires_full_log_and_cluster_id() {
    let lost = LogPosition::new(Term(2), LogIndex(9));
    let grants = |candidate, last| {
        let others = Membership::new([2, 3].map(id)).expect("two");
        TestNode::start(Restored { lost, ..Restored::empty(others) }, true)
            .grants_vote(candidate, last)
    };
    assert!(grants(MEMBER, lost));
    assert!(!grants(MEMBER, LogPosition::new(Term(2), LogIndex(8))));
    assert!(!grants(Origin::new(MEMBER.directory, None), lost));
}
