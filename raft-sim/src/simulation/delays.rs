//! The delays that the faults have imposed on each node, by its own clock. The oracles take their
//! allowances from these: a node's own estimate would excuse any error in that estimate.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::{
    Ballot, BallotKind, Envelope, Event, Incoming, Instant, LogIndex, LogPosition, Message, NodeId,
};

use super::Simulation;
use crate::cluster::Effects;
use crate::machine::Workload;

/// No delay excuses more than so many election timeouts.
pub(super) const EXCUSED_TIMEOUTS_MAX: u32 = 16;

/// A commit that is so many times quicker than earlier ones shows that their slowness has ended.
const FAR_QUICKER: u32 = 16;

/// The delays in one life of a node.
#[derive(Default)]
pub(super) struct Delays {
    life: u64,
    /// When the first input came that no poll has followed yet.
    unpolled_since: Option<Instant>,
    /// When each write without a receipt began.
    writes: VecDeque<Instant>,
    last: LogPosition,
    uncommitted: Vec<Append>,
    /// The longest wait for a commit, unless a quick commit has followed.
    pub(super) commit: Duration,
    /// The same before a quick commit lowered it, halved for each timed commit after that one.
    pub(super) former_commit: Duration,
    election: Election,
    download: Download,
}

/// The delays of the snapshot that the node is fetching, if any.
#[derive(Default)]
struct Download {
    /// When the wait for the next chunk began, if faults can delay that.
    since: Option<Instant>,
    longest: Duration,
}

#[derive(Clone, Copy)]
struct Append {
    last: LogIndex,
    since: Instant,
    /// No earlier entries were waiting, so a node that times one commit at a time sees this one.
    is_alone: bool,
}

/// The longest delays since the node last learnt of a leader.
#[derive(Default)]
struct Election {
    ballots: Vec<(Ballot, Instant)>,
    answer: Duration,
    sync: Duration,
    /// A transfer has no pre-vote, so commits are its evidence.
    is_transfer: bool,
}

impl Delays {
    /// How long the node has reason to expect a vote to take.
    pub(super) fn vote(&self) -> Duration {
        let Election { answer, sync, is_transfer, .. } = self.election;
        (answer + sync).max(if is_transfer { self.commit } else { Duration::ZERO })
    }

    /// How long the node has reason to expect the next chunk of a snapshot to take.
    pub(super) const fn chunk(&self) -> Duration {
        self.download.longest
    }

    fn on_chunk(&mut self, now: Instant, is_chaos: bool) {
        if let Some(since) = self.download.since {
            self.download.longest = self.download.longest.max(now.since(since));
            self.download.since = is_chaos.then_some(now);
        }
    }

    pub(super) fn on_input(&mut self, now: Instant) {
        self.unpolled_since.get_or_insert(now);
    }

    pub(super) fn on_receipt(&mut self, now: Instant) {
        if let Some(since) = self.writes.pop_front() {
            self.election.sync = self.election.sync.max(now.since(since));
        }
    }

    pub(super) fn on_message(&mut self, now: Instant, message: &Message) {
        if let Message::RequestVoteReply { ballot, .. } = message
            && let Some((_, since)) = self.election.ballots.iter().find(|it| it.0 == *ballot)
        {
            self.election.answer = self.election.answer.max(now.since(*since));
        }
    }

    fn on_event(
        &mut self,
        now: Instant,
        event: &Event,
        election_timeout: Duration,
        is_chaos: bool,
    ) {
        match *event {
            Event::SnapshotFetched { .. } => {
                self.download =
                    Download { since: is_chaos.then_some(now), longest: Duration::ZERO };
            }
            Event::SnapshotInstalled { .. } => self.download = Download::default(),
            Event::Committed { index } => self.on_commit(now, index),
            Event::Role { leader, .. } => {
                self.uncommitted.clear();
                if leader.is_some() {
                    self.election = Election::default();
                }
            }
            // The answers of a majority are at least that late.
            Event::QuorumLost { .. } => self.election.answer = 2 * election_timeout,
            _ => {}
        }
    }

    fn on_commit(&mut self, now: Instant, index: LogIndex) {
        // After a truncation, later appends can have lower indexes.
        for append in self.uncommitted.extract_if(.., |it| it.last <= index) {
            let took = now.since(append.since);
            self.commit = self.commit.max(took);
            if append.is_alone {
                self.former_commit = self.commit.max(self.former_commit / 2);
                self.commit = self.commit.min(took * FAR_QUICKER);
            }
        }
    }

    fn on_write(&mut self, since: Instant, last: LogPosition, commit: LogIndex) {
        self.writes.push_back(since);
        let has_entries = std::mem::replace(&mut self.last, last) != last;
        if last.index > commit {
            let is_alone = has_entries && self.uncommitted.is_empty();
            self.uncommitted.push(Append { last: last.index, since, is_alone });
        }
    }

    fn on_sent(&mut self, since: Instant, Envelope { message, .. }: &Envelope) {
        if let Message::RequestVote { ballot, .. } = message {
            self.election.ballots.push((*ballot, since));
        }
        if let Message::RequestVote { ballot, .. } | Message::RequestVoteReply { ballot, .. } =
            message
        {
            self.election.is_transfer |= ballot.kind == BallotKind::Transfer;
        }
    }
}

impl<W: Workload> Simulation<W> {
    pub(super) fn delays(&mut self, id: NodeId) -> &mut Delays {
        let life = self.boot_count(id);
        let delays = self.trouble.delays.entry(id).or_default();
        if delays.life != life {
            *delays = Delays { life, ..Delays::default() };
        }
        delays
    }

    /// Takes the output of a poll, and checks that the faults justify the node's commit latency.
    pub(super) fn track_delays(&mut self, id: NodeId, effects: &Effects) {
        let (now, timeout) = (self.cluster.clock(id), self.stretched_election_timeout(id));
        let node = self.cluster.node(id);
        let (written, estimate) = (effects.wrote.then(|| node.status()), node.commit_latency());
        let is_chaos = self.chaos;
        let is_abandoned =
            matches!(self.cluster.members[&id].incoming.back(), Some(Incoming::Abandon(_)));
        let delays = self.delays(id);
        let since = delays.unpolled_since.take().unwrap_or(now);
        if is_abandoned {
            delays.download = Download::default();
        } else if effects.incoming > 0 {
            delays.on_chunk(now, is_chaos);
        }
        for event in &effects.events {
            delays.on_event(now, event, timeout, is_chaos);
        }
        for envelope in &effects.messages {
            delays.on_sent(since, envelope);
        }
        if let Some(status) = written {
            delays.on_write(since, status.last, status.commit);
        }
        let justified = delays.commit;
        assert!(estimate <= justified, "{id} expects commits in {estimate:?}, not {justified:?}");
    }

    pub(super) fn stretched_election_timeout(&self, id: NodeId) -> Duration {
        self.max_election_timeout() + self.cluster.slack.get(&id).copied().unwrap_or_default()
    }
}
