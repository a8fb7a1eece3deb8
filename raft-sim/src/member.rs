//! A member of a simulated cluster.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft_core::transport::Clocks;
use raft_core::{
    ChangeOutcome, ChunkOrder, DirectoryId, DurableCommit, Entry, Envelope, Event, Incoming,
    Instant, LogPosition, Membership, Node, NodeId, Output, ProposalOutcome, ReadOutcome, Snapshot,
};
use raft_wal::Repair;

use crate::clock::DriftingClock;
use crate::storage::Storage;
use crate::storage::durable::Durable;

/// One member: its disk, and its node while it runs. Its state machine is in [`Cluster::replicas`](crate::cluster::Cluster::replicas).
pub struct Member<D> {
    /// `None` while the node is down.
    pub node: Option<Node>,
    /// The disk, which survives a crash.
    pub disk: D,
    /// Chunk read requests: snapshot chunks to read for peers.
    pub chunk_reads: VecDeque<ChunkOrder>,
    /// Operations on a snapshot that this node receives.
    pub incoming: VecDeque<Incoming>,
    /// The repair that the disk has requested.
    pub repair: Repair,
    /// Boot count: how often it was started.
    pub boots: u64,
    /// The directory of its disk.
    pub directory: Option<DirectoryId>,
    /// Whether it came back under an old number: see [`raft_core::Config::joined`]. The numbers of
    /// other members are new.
    pub joined: bool,
    /// The last entries of logs that it has deleted, for [`Node::with_losses`] at each start.
    pub losses: Vec<(DirectoryId, LogPosition)>,
    /// Its stored commit index.
    pub(crate) commit: Option<DurableCommit>,
    /// The wall clocks of the other members, as far as this one knows them.
    pub clocks: Clocks,
    /// Clock skew: how far its wall clock has jumped ahead.
    pub clock_skew: Duration,
    /// The clock of its timers and leases.
    pub(crate) clock: DriftingClock,
    /// The earliest time at which its running node may campaign.
    pub(crate) campaigns_from: Instant,
    pub(crate) output: Output,
}

impl<D> Member<D> {
    pub(crate) fn new(disk: D) -> Self {
        Self {
            node: None,
            disk,
            chunk_reads: VecDeque::new(),
            incoming: VecDeque::new(),
            repair: Repair::None,
            boots: 0,
            directory: None,
            joined: false,
            losses: Vec::new(),
            commit: None,
            clocks: Clocks::default(),
            clock_skew: Duration::ZERO,
            clock: DriftingClock::default(),
            campaigns_from: Instant::default(),
            output: Output::default(),
        }
    }

    /// How fast its clock is, in millionths.
    pub fn drift_ppm(&self) -> i64 {
        self.clock.drift_ppm
    }
}

/// The output of a poll, except for what the member keeps for later: the write is in its disk's
/// queue, and the snapshot chunks to read and to store are in its lists.
#[derive(Debug, Default)]
pub struct Effects {
    /// Messages to send at once.
    pub messages: Vec<Envelope>,
    /// A snapshot that replaces the state machine before `committed` is applied.
    pub restore: Option<Snapshot>,
    /// Entries to apply, in this order.
    pub committed: Vec<Entry>,
    /// The outcomes of reads: served or refused.
    pub reads: Vec<ReadOutcome>,
    /// The outcomes of proposals.
    pub proposals: Vec<ProposalOutcome>,
    /// The outcomes of membership changes.
    pub changes: Vec<ChangeOutcome>,
    /// Whether the driver should take a snapshot.
    pub snapshot_due: bool,
    /// Events for logs and metrics.
    pub events: Vec<Event>,
    /// Whether the node handed out a write.
    pub wrote: bool,
    /// How many snapshot chunks the driver must read for peers.
    pub chunks: usize,
    /// How many operations on an arriving snapshot the driver must carry out.
    pub incoming: usize,
    /// The position up to which the log was compacted.
    pub compacted: Option<LogPosition>,
}

/// The disk of the member that `of` certainly means by `id`, if that member exists.
pub(crate) fn live_member_disk<'a>(
    members: &'a BTreeMap<NodeId, Member<impl Storage>>,
    of: &Membership,
    id: NodeId,
) -> Option<&'a Durable> {
    let means =
        |it: &&Member<_>| of.directory(id).map_or(!it.joined, |it_is| it.directory == Some(it_is));
    members.get(&id).filter(means).map(|it| it.disk.durable())
}
