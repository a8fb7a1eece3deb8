//! The specification refuses what it must: a real node is moved, and the specification is told something
//! else about it, a cause that was none, or a disk that has less.

use bytes::Bytes;
use raft_core::{
    Ballot, BallotKind, Config, DiskEpoch, Entry, Envelope, GroupId, Input, Instant, LogIndex,
    LogPosition, Membership, Message, Node, NodeId, Origin, Output, Payload, RequestId, Restored,
    RoleKind, Round, Term, Timestamp,
};
use raft_sim::harness::durable::Durable;
use raft_sim::harness::{Cause, Spec, View, n};

/// One node of a cluster, its disk, and the specification that watches it.
struct CheckedNode {
    node: Node,
    disk: Durable,
    spec: Spec,
}

const ID: u64 = 1;

impl CheckedNode {
    fn in_cluster_of(size: u64) -> Self {
        let membership = Membership::new((1..=size).map(n)).expect("some voters");
        let restored = Restored::empty(membership);
        let disk = Durable::of(&restored);
        let node = Node::new(Config::new(n(ID), 7), restored, Instant::default());
        let mut spec = Spec::default();
        spec.start(n(ID), &disk);
        Self { node: node.expect("an empty disk"), disk, spec }
    }

    fn check_step_against_spec(&mut self, cause: &Cause) {
        let status = self.node.status();
        let view = View { node: &self.node, status: &status, disk: &self.disk };
        self.spec.observe(n(ID), cause, view);
    }

    fn step(&mut self, input: Input) -> Cause {
        let cause = Cause::of(&input);
        let now =
            if matches!(input, Input::Timer) { self.node.deadline() } else { Instant::default() };
        self.node.step(now, input);
        cause
    }

    fn receive(&mut self, envelope: Envelope) -> Cause {
        self.node.receive(Instant::default(), Origin::default(), envelope.clone());
        Cause::Receive(envelope)
    }

    /// Polls; the disk writes at once, and the messages are checked.
    fn poll(&mut self) -> Output {
        let mut output = Output::default();
        self.node.poll(&mut output);
        self.check_step_against_spec(&Cause::Poll);
        for envelope in &output.messages {
            self.spec.send(envelope, &self.disk);
        }
        output
    }

    /// Does all that there is to do.
    fn run_until_idle(&mut self) {
        while let Some(write) = self.poll().write {
            self.disk.write(&write);
            let cause = self.step(Input::Written(write.into_receipt()));
            self.check_step_against_spec(&cause);
        }
    }
}

fn envelope_from(id: u64, term: u64, message: Message) -> Envelope {
    let (group, disk_epoch) = (GroupId::default(), DiskEpoch(0));
    Envelope { group, from: n(id), to: n(ID), term: Term(term), disk_epoch, message }
}

fn vote_request_from(id: u64, term: u64) -> Envelope {
    let campaign = RequestId { boot_id: 9, number: 1 };
    let ballot = Ballot { kind: BallotKind::Vote, campaign };
    envelope_from(id, term, Message::RequestVote { ballot, last: LogPosition::ZERO })
}

fn append_from(id: u64, term: u64, commit: u64) -> Envelope {
    let (index, term_of_entry) = (LogIndex(1), Term(term));
    let timestamp = Timestamp(0);
    let entry = Entry { index, term: term_of_entry, timestamp, payload: Payload::Noop };
    let (prev, entries, commit) = (LogPosition::ZERO, vec![entry].into(), LogIndex(commit));
    envelope_from(id, term, Message::AppendEntries { prev, entries, commit, round: Round(1) })
}

fn is_leader(id: NodeId, node: &Node) -> bool {
    let status = node.status();
    status.id == id && status.role == RoleKind::Leader
}

#[test]
fn spec_accepts_single_node_election_and_commit() {
    let mut watched = CheckedNode::in_cluster_of(1);
    let cause = watched.step(Input::Timer);
    watched.check_step_against_spec(&cause);
    watched.run_until_idle();
    assert!(is_leader(n(ID), &watched.node));
    let command = vec![Bytes::from_static(b"x")];
    watched.node.propose(Instant::default(), Timestamp(0), command).expect("it leads");
    watched.check_step_against_spec(&Cause::Propose);
    watched.run_until_idle();
    assert_eq!(watched.node.status().commit, LogIndex(2));
}

#[test]
#[should_panic(expected = "BecomeLeader of n1 has no explanation: no quorum has voted for it")]
fn spec_rejects_leader_without_durable_own_vote() {
    let mut watched = CheckedNode::in_cluster_of(1);
    let cause = watched.step(Input::Timer);
    watched.check_step_against_spec(&cause);
    let write = watched.poll().write.expect("a vote");
    // The receipt comes, and the disk has nothing.
    let cause = watched.step(Input::Written(write.into_receipt()));
    watched.check_step_against_spec(&cause);
}

#[test]
#[should_panic(expected = "ClientRequest of n1 has no explanation: a command that nobody proposed")]
fn spec_rejects_command_without_proposal() {
    let mut watched = CheckedNode::in_cluster_of(1);
    let cause = watched.step(Input::Timer);
    watched.check_step_against_spec(&cause);
    watched.run_until_idle();
    let command = vec![Bytes::from_static(b"x")];
    watched.node.propose(Instant::default(), Timestamp(0), command).expect("it leads");
    watched.check_step_against_spec(&Cause::Progress);
}

#[test]
#[should_panic(expected = "HandleRequestVoteRequest of n1 has no explanation: nobody asked")]
fn spec_rejects_unrequested_vote() {
    let mut watched = CheckedNode::in_cluster_of(3);
    let _asked = watched.receive(vote_request_from(2, 1));
    let other = vote_request_from(3, 1);
    watched.check_step_against_spec(&Cause::Receive(other));
}

#[test]
#[should_panic(expected = "Timeout of n1 has no explanation: nobody would vote for it")]
fn spec_rejects_term_increase_without_message() {
    let mut watched = CheckedNode::in_cluster_of(3);
    let _asked = watched.receive(vote_request_from(2, 1));
    watched.check_step_against_spec(&Cause::Timer);
}

/// What another node answers to a request of this one.
fn grant_vote(asked: &Output) -> Envelope {
    let Message::RequestVote { ballot, .. } = asked.messages[0].message else {
        panic!("it asks for votes");
    };
    envelope_from(2, 0, Message::RequestVoteReply { ballot, granted: true })
}

#[test]
#[should_panic(expected = "Timeout of n1 has no explanation: nobody would vote for it")]
fn spec_rejects_counting_pre_vote_from_before_a_heartbeat() {
    let mut watched = CheckedNode::in_cluster_of(3);
    let answers = [1, 2].map(|_| {
        let cause = watched.receive(append_from(2, 1, 0));
        watched.check_step_against_spec(&cause);
        // The answers are dropped, because the specification does not know this leader.
        let mut output = Output::default();
        watched.node.poll(&mut output);
        if let Some(write) = output.write.take() {
            watched.disk.write(&write);
            let cause = watched.step(Input::Written(write.into_receipt()));
            watched.check_step_against_spec(&cause);
            watched.node.poll(&mut output);
        }
        let cause = watched.step(Input::Timer);
        watched.check_step_against_spec(&cause);
        Envelope { term: Term(1), ..grant_vote(&watched.poll()) }
    });
    let _counted = watched.receive(answers[1].clone());
    watched.check_step_against_spec(&Cause::Receive(answers[0].clone()));
}

#[test]
#[should_panic(expected = "AppendEntries of n1 has no explanation: the log changes")]
fn spec_rejects_entries_without_append_message() {
    let mut watched = CheckedNode::in_cluster_of(3);
    let cause = watched.receive(vote_request_from(2, 1));
    watched.check_step_against_spec(&cause);
    let _sent = watched.receive(append_from(2, 1, 0));
    watched.check_step_against_spec(&Cause::Progress);
}

#[test]
#[should_panic(expected = "LearnCommitIndex of n1 has no explanation: from whom")]
fn spec_rejects_commit_from_unelected_leader() {
    let mut watched = CheckedNode::in_cluster_of(3);
    let cause = watched.receive(append_from(2, 1, 1));
    watched.check_step_against_spec(&cause);
}

#[test]
#[should_panic(expected = "a term or a vote that is not durable")]
fn spec_rejects_vote_sent_before_durable() {
    let mut watched = CheckedNode::in_cluster_of(3);
    let cause = watched.receive(vote_request_from(2, 1));
    watched.check_step_against_spec(&cause);
    let write = watched.poll().write.expect("a vote");
    let cause = watched.step(Input::Written(write.into_receipt()));
    watched.check_step_against_spec(&cause);
    watched.poll();
}

#[test]
#[should_panic(
    expected = "Restart of n1 has no explanation: a term or a vote that left it is forgotten"
)]
fn spec_rejects_restart_that_forgets_sent_vote() {
    let mut watched = CheckedNode::in_cluster_of(3);
    let cause = watched.receive(vote_request_from(2, 1));
    watched.check_step_against_spec(&cause);
    watched.run_until_idle();
    watched.disk.hard_state.voted_for = None;
    watched.spec.start(n(ID), &watched.disk);
}
