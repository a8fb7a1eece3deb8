//! One server of the specification: its variables, and the functions on them.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{
    Ballot, DirectoryId, DiskEpoch, Entry, HardState, LogIndex, LogPosition, Membership, NodeId,
    Payload, RoleKind, Term,
};

use super::log::SpecLog;

/// One server: the variables of `raft.tla`, by their names.
#[derive(Clone, Debug)]
pub(super) struct SpecServer {
    pub(super) role: RoleKind,
    pub(super) current_term: Term,
    pub(super) voted_for: Option<NodeId>,
    pub(super) log: SpecLog,
    pub(super) commit_index: LogIndex,
    /// The ballot of its last request for votes; answers to any other do not count.
    pub(super) asked: Option<Ballot>,
    /// Except for these: the pre-votes since it has last had another role.
    pub(super) open_pre_votes: Vec<Ballot>,
    /// The servers that voted for it in its current term, and those that granted a pre-vote for the
    /// next.
    pub(super) votes_granted: BTreeSet<NodeId>,
    pub(super) pre_votes_granted: BTreeSet<NodeId>,
    /// As a leader: how much of its log each other server has acknowledged, and on which disk.
    pub(super) match_index: BTreeMap<NodeId, (Option<DirectoryId>, DiskEpoch, LogIndex)>,
    /// Whether it campaigns with the consent of the leader.
    pub(super) consent: bool,
    /// Whether it has stepped down at a timeout, and has had no other role or term since.
    pub(super) has_resigned: bool,
    /// The configurations in its log, that of the base included; the last one is in effect.
    pub(super) configurations: Vec<(LogIndex, Membership)>,
    /// The base of the node's actual log, after compaction.
    pub(super) base: LogPosition,
    /// The index of the snapshot that its start has found. That file may not be durable: then the log
    /// keeps its entries on disk, which the check of the next start verifies.
    pub(super) restored_snapshot: LogIndex,
    /// The last index that it knows to be on its disk.
    pub(super) durable: LogIndex,
    pub(super) disk_epoch: DiskEpoch,
    /// The last position that its disk has lost.
    pub(super) lost: LogPosition,
    /// The ends of its log that it may have announced in requests for votes, in its current term.
    pub(super) announced: BTreeSet<LogPosition>,
    /// The newest term and vote in the messages that it sent: it must remember them.
    pub(super) promised: HardState,
    pub(super) cluster_id: Option<DirectoryId>,
}

impl SpecServer {
    pub(super) fn configuration(&self) -> &(LogIndex, Membership) {
        self.configurations.last().expect("a log stands on a configuration")
    }

    /// Whether `id` is a voter in the committed configuration, or in a later one that may be
    /// committed.
    pub(super) fn is_possible_voter(&self, id: NodeId) -> bool {
        let committed = self.configurations.iter().rposition(|(at, _)| *at <= self.commit_index);
        let possible = &self.configurations[committed.unwrap_or(0)..];
        possible.iter().any(|(_, it)| it.voters().contains(&id) || it.outgoing().contains(&id))
    }

    pub(super) fn put_entry(&mut self, entry: &Entry) {
        self.log.overwrite_from(entry.position());
        self.configurations.retain(|(at, _)| *at < entry.index);
        if let Payload::Membership(membership) = &entry.payload {
            self.configurations.push((entry.index, membership.clone()));
        }
    }

    /// Requests votes. A new ballot starts without votes.
    pub(super) fn start_ballot(&mut self, ballot: Ballot) {
        if self.asked.replace(ballot) != Some(ballot) {
            self.votes_granted.clear();
            self.open_pre_votes.extend((!ballot.kind.binds()).then_some(ballot));
        }
    }

    pub(super) fn enter_term(&mut self, term: Term, voted_for: Option<NodeId>) {
        (self.current_term, self.voted_for, self.consent) = (term, voted_for, false);
        self.has_resigned = false;
        self.asked = None;
        self.open_pre_votes.clear();
        self.votes_granted.clear();
        self.pre_votes_granted.clear();
        self.announced.clear();
    }
}
