//! The delays that the faults have imposed on each node, by its own clock. The oracles take their
//! allowances from these: a node's own estimate would excuse any error in that estimate.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::{
    Ballot, BallotKind, Envelope, Event, Incoming, Instant, LogIndex, LogPosition, Message, NodeId,
    Origin, Output,
};

use super::Simulation;
use crate::cluster::Effects;
use crate::machine::Workload;

/// No delay excuses more than so many election timeouts.
pub(super) const EXCUSED_TIMEOUTS_MAX: u32 = 16;

/// A commit that is so many times quicker than earlier ones shows that their slowness has ended.
const FAR_QUICKER: u32 = 16;

/// A node may wait so many times as long for a chunk as an earlier one has taken.
const CHUNK_SLOWNESS: u32 = 4;

/// After so many timeouts without a chunk, a node takes the snapshot that its leader offers instead.
const CHUNK_TIMEOUTS_MAX: u32 = 4;

/// Longer than any wait of a node.
const A_CENTURY: Duration = Duration::from_hours(100 * 365 * 24);

/// The delays in one boot of a node.
#[derive(Default)]
pub(super) struct Delays {
    boot: u64,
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
    election: ElectionDelays,
    download: DownloadDelays,
    /// The longest election timeout that the node has had when a message came.
    election_timeout_max: Duration,
}

/// The delays of the snapshot that the node is fetching, if any.
#[derive(Default)]
struct DownloadDelays {
    /// When the wait for the next chunk began, if faults can delay that.
    since: Option<Instant>,
    longest: Duration,
    /// When the storage last answered. Without a further chunk, the download stands still from then on.
    stored_at: Option<Instant>,
    /// The longest timeout for a chunk that the chunks so far justify.
    chunk_timeout: Duration,
    source: Option<NodeId>,
    /// A new source is asked at once, and a repeated request doubles the timeout.
    has_new_source: bool,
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
struct ElectionDelays {
    ballots: Vec<(Ballot, Instant)>,
    answer: Duration,
    sync: Duration,
    /// A transfer has no pre-vote, so commits are its evidence.
    is_transfer: bool,
}

impl Delays {
    /// How long the node has reason to expect a vote to take.
    pub(super) fn vote(&self) -> Duration {
        let ElectionDelays { answer, sync, is_transfer, .. } = self.election;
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

    pub(super) fn on_stored(&mut self, now: Instant) {
        if self.download.source.is_some() {
            self.download.stored_at = Some(now);
        }
    }

    fn on_message(&mut self, now: Instant, envelope: &Envelope, election_timeout: Duration) {
        self.election_timeout_max = self.election_timeout_max.max(election_timeout);
        let download = &mut self.download;
        download.chunk_timeout = download.chunk_timeout.max(self.election_timeout_max);
        match envelope.message {
            Message::RequestVoteReply { ballot, .. } => {
                if let Some((_, since)) = self.election.ballots.iter().find(|it| it.0 == ballot) {
                    self.election.answer = self.election.answer.max(now.since(*since));
                }
            }
            Message::InstallSnapshot { .. } => {
                download.has_new_source |= download.source != Some(envelope.from);
            }
            Message::SnapshotChunk { .. } => {
                let took = download.stored_at.map_or(Duration::ZERO, |it| now.since(it));
                let growth = if download.has_new_source { 2 } else { 1 };
                download.chunk_timeout =
                    download.chunk_timeout.saturating_mul(growth).max(took * CHUNK_SLOWNESS);
            }
            _ => {}
        }
    }

    fn is_download_overdue(&self, now: Instant) -> bool {
        let justified = self.download.chunk_timeout.saturating_mul(CHUNK_TIMEOUTS_MAX);
        self.download.stored_at.is_some_and(|it| now.since(it) > justified)
    }

    fn on_event(
        &mut self,
        now: Instant,
        event: &Event,
        election_timeout: Duration,
        is_chaos: bool,
    ) {
        match *event {
            Event::SnapshotDownloadStarted { from, .. } => {
                let since = is_chaos.then_some(now);
                self.download =
                    DownloadDelays { since, source: Some(from), ..DownloadDelays::default() };
            }
            Event::SnapshotInstalled { .. } => self.download = DownloadDelays::default(),
            Event::Committed { index } => self.on_commit(now, index),
            Event::Role { leader, .. } => {
                self.uncommitted.clear();
                if leader.is_some() {
                    self.election = ElectionDelays::default();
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
        let boot = self.boot_count(id);
        let delays = self.trouble.delays.entry(id).or_default();
        if delays.boot != boot {
            *delays = Delays { boot, ..Delays::default() };
        }
        delays
    }

    /// Call this before a message is delivered. Checks that a download which has stood still for longer
    /// than its chunks justify keeps out no offer: more waiting must not change the node's answer.
    pub(super) fn track_message(&mut self, origin: Origin, envelope: &Envelope) {
        let id = envelope.to;
        let (now, timeout) = (self.cluster.clock(id), self.stretched_election_timeout(id));
        let delays = self.delays(id);
        delays.on_message(now, envelope, timeout);
        if !matches!(envelope.message, Message::InstallSnapshot { .. })
            || !delays.is_download_overdue(now)
        {
            return;
        }
        let takes_offer_at = |time| {
            let (mut node, mut output) = (self.cluster.node(id).clone(), Output::default());
            node.receive(time, origin, envelope.clone());
            node.poll(&mut output);
            output.events.iter().any(|it| matches!(it, Event::SnapshotDownloadStarted { .. }))
        };
        assert!(
            takes_offer_at(now) || !takes_offer_at(now.after(A_CENTURY)),
            "{id} waits too long for a download that stands still, and ignores {envelope}"
        );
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
            delays.download = DownloadDelays::default();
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
