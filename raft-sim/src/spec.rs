//! An executable specification of Raft: what a server may do, and nothing about how.
//!
//! The names are those of Ongaro's TLA+ specification (`raft.tla`). This implementation adds
//! pre-votes and consent (thesis §9.6, §3.10), joint consensus and learners (§6, thesis §4),
//! snapshots (§7), servers that stop and restart from their disks, and disks that lost data and
//! know how much. Each action of a server below is a function: its preconditions, each with an
//! explanation for when it does not hold, then its effect. The specification shares only the types
//! of messages, entries and memberships with `raft-core`, and none of its logic; it counts quorums
//! over sets.
//!
//! A server is a number *and* a directory: a vote or an acknowledgement counts for a member only if
//! it comes from the directory that the counting configuration names. All servers that know the id
//! of the cluster know the same, and keep it.
//!
//! [`Spec::observe`] receives every step of every node, with its cause, and must find actions that
//! explain the changes (`spec/refine.rs`). [`Spec::send`] receives every message and checks that it
//! is true (`spec/messages.rs`). A step without an explanation is a defect; the error names the
//! closest action. Both functions check only what has changed since the step before.
//!
//! The specification leaves out timers, leases, reads, flow control, and what a server knows about
//! entries that are received but not durable. None of these can break safety, except reads, which
//! the checker follows.

mod log;
mod messages;
mod refine;
mod server;

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{
    DirectoryId, Entry, GroupId, HardState, LogIndex, LogPosition, Membership, NodeId, Payload,
    RoleKind, Term,
};

use crate::storage::durable::Durable;
use log::SpecLog;
pub use refine::{Cause, View};
use server::SpecServer;

/// The interval, in steps, at which a whole log is checked, not only the changes.
pub(crate) const STEPS_BETWEEN_AUDITS: u64 = 64;

/// All servers, and the history: the leaders, their logs, the committed entries.
#[derive(Clone, Debug, Default)]
pub struct Spec {
    servers: BTreeMap<NodeId, SpecServer>,
    elections: BTreeMap<Term, ElectedTerm>,
    /// The configurations, by the position of their entry; the first one is at `0@0`.
    configurations: BTreeMap<LogPosition, Membership>,
    /// The entries that some leader has committed.
    committed: SpecLog,
    /// The directory that has each number now, and whether it joined under an old number.
    identities: BTreeMap<NodeId, (Option<DirectoryId>, bool)>,
    cluster_id: Option<DirectoryId>,
    /// The Raft group of this specification: it ignores messages of other groups.
    pub group: GroupId,
    /// How many steps of nodes were explained.
    pub steps: u64,
}

/// A term that has a leader.
#[derive(Clone, Debug)]
struct ElectedTerm {
    leader: NodeId,
    /// The leader's log, and how much of it the leader has committed.
    log: SpecLog,
    commit_index: LogIndex,
}

/// A step that no action explains.
struct Violation {
    action: &'static str,
    broken: &'static str,
}

type SpecResult = Result<(), Violation>;

/// Checks a precondition of an action.
fn require(holds: bool, action: &'static str, otherwise: &'static str) -> SpecResult {
    holds.ok_or(Violation { action, broken: otherwise })
}

/// Whether these servers are a majority of the voters, in a joint phase of both sets of voters.
pub(crate) fn is_quorum(configuration: &Membership, servers: &BTreeSet<NodeId>) -> bool {
    let majority = |voters: &[NodeId]| {
        let voters: BTreeSet<NodeId> = voters.iter().copied().collect();
        voters.intersection(servers).count() * 2 > voters.len()
    };
    let joint = !configuration.outgoing().is_empty();
    majority(configuration.voters()) && (!joint || majority(configuration.outgoing()))
}

/// Whether a message from this directory counts for the member with this number.
fn matches_member_directory(
    configuration: &Membership,
    id: NodeId,
    directory: Option<DirectoryId>,
) -> bool {
    configuration.directory(id).is_none_or(|named| directory.is_none_or(|it| it == named))
}

/// Whether the second configuration may follow the first (§6, thesis §4.1).
fn is_valid_transition(now: &Membership, next: &Membership) -> bool {
    let set = |ids: &[NodeId]| ids.iter().copied().collect::<BTreeSet<NodeId>>();
    let (voters, next_voters) = (set(now.voters()), set(next.voters()));
    if !now.outgoing().is_empty() {
        let target = next_voters == voters && next.learners() == now.learners();
        return target && next.outgoing().is_empty();
    }
    let difference = voters.symmetric_difference(&next_voters).count();
    set(next.outgoing()) == voters || next.outgoing().is_empty() && difference <= 1
}

/// The actions.
impl Spec {
    fn server(&mut self, id: NodeId) -> &mut SpecServer {
        self.servers.get_mut(&id).unwrap_or_else(|| panic!("{id} was never started"))
    }

    fn configurations_in(&self, log: &SpecLog) -> Vec<(LogIndex, Membership)> {
        let brought = self.configurations.iter().filter(|(at, _)| log.contains(**at));
        brought.map(|(at, membership)| (at.index, membership.clone())).collect()
    }

    /// A server restarts from its disk. The disk has everything that was durable, and every
    /// promise; it may also have writes whose completion the server never learnt of. If the disk
    /// has lost data, it must know that.
    fn restart(&mut self, id: NodeId, disk: &Durable) -> SpecResult {
        let refuse = |holds, why| require(holds, "Restart", why);
        let HardState { term, voted_for } = disk.hard_state;
        let Durable { lost, disk_epoch, .. } = *disk;
        let base = disk.base.position;
        refuse(self.committed.contains(base), "it begins behind what is not committed")?;
        let mut log = SpecLog::default();
        for position in self.committed.positions_between(LogIndex(1), base.index) {
            log.overwrite_from(position);
        }
        for entry in &disk.entries {
            let written = self.elections.get(&entry.term).map(|it| &it.log);
            let written = written.is_some_and(|log| log.contains(entry.position()));
            refuse(written, "it has an entry that no leader wrote")?;
            log.overwrite_from(entry.position());
        }
        let held = disk.snapshots.last().map_or(LogPosition::ZERO, |it| it.base.position);
        refuse(self.committed.contains(held), "its snapshot is of what is not committed")?;
        if let Some(before) = self.servers.get(&id) {
            let HardState { term: promised, voted_for: vote } = before.promised;
            let kept = term >= promised && (term > promised || vote.is_none() || vote == voted_for);
            refuse(kept, "a term or a vote that left it is forgotten")?;
            let known = term < before.current_term
                || term == before.current_term
                    && (voted_for == before.voted_for || voted_for.is_none());
            refuse(known, "a vote that it never gave")?;
            refuse(disk_epoch >= before.disk_epoch, "a disk epoch that has passed")?;
            refuse(lost >= before.lost, "what was lost once is forgotten")?;
            let durable = before.log.position_at(before.durable).expect("durable up to there");
            refuse(log.contains(durable) || lost >= durable, "an entry that was durable is gone")?;
        }
        let has_joined = self.identities.get(&id).is_some_and(|(_, joined)| *joined);
        if base == LogPosition::ZERO && !has_joined {
            // All servers begin with the same configuration, also those that join with a new number.
            let first = disk.base.membership.clone();
            let first = self.configurations.entry(LogPosition::ZERO).or_insert(first);
            refuse(*first == disk.base.membership, "another cluster")?;
        }
        let mut configurations = self.configurations_in(&log);
        if disk.base.membership_index == LogIndex(0) && has_joined {
            configurations[0].1 = disk.base.membership.clone();
        }
        let promised = self.servers.get(&id).map_or_default(|before| before.promised);
        let server = SpecServer {
            role: RoleKind::Follower,
            current_term: term,
            voted_for,
            durable: log.last().index,
            log,
            commit_index: base.index.max(held.index),
            asked: None,
            open_pre_votes: Vec::new(),
            votes_granted: BTreeSet::new(),
            pre_votes_granted: BTreeSet::new(),
            match_index: BTreeMap::new(),
            consent: false,
            has_resigned: false,
            configurations,
            base,
            restored_snapshot: held.index,
            disk_epoch,
            lost,
            announced: BTreeSet::new(),
            promised,
            cluster_id: None,
        };
        self.servers.insert(id, server);
        Ok(())
    }

    /// A server learns the id of the cluster, or still knows it.
    fn learn_cluster_id(&mut self, id: NodeId, known: Option<DirectoryId>) -> SpecResult {
        let refuse = |holds, why| require(holds, "LearnClusterId", why);
        let before = std::mem::replace(&mut self.server(id).cluster_id, known);
        refuse(before.is_none() || before == known, "the id has changed")?;
        self.cluster_id = self.cluster_id.or(known);
        refuse(known.is_none() || known == self.cluster_id, "another server knows another id")
    }

    /// A server receives a message with a newer term.
    fn update_term(&mut self, id: NodeId, term: Term) {
        let server = self.server(id);
        server.enter_term(term, None);
        server.role = RoleKind::Follower;
    }

    /// A server begins a campaign: after a quorum has granted its pre-vote, or with the leader's
    /// consent.
    fn timeout(&mut self, id: NodeId, consent: bool) -> SpecResult {
        let server = self.server(id);
        let refuse = |holds, why| require(holds, "Timeout", why);
        refuse(server.role != RoleKind::Leader, "a leader does not campaign")?;
        refuse(server.log.last() >= server.lost, "its log lacks what it had acknowledged")?;
        refuse(server.is_possible_voter(id), "it is no voter")?;
        server.pre_votes_granted.insert(id);
        let asked = is_quorum(&server.configuration().1, &server.pre_votes_granted);
        refuse(consent || asked, "nobody would vote for it")?;
        server.enter_term(server.current_term.next(), Some(id));
        server.announced.insert(server.log.last());
        (server.role, server.consent) = (RoleKind::Candidate, consent);
        Ok(())
    }

    /// A server gives its only vote of this term. The candidate's log must be at least as new as
    /// its own, and as anything that it has lost.
    fn handle_request_vote_request(
        &mut self,
        id: NodeId,
        from: NodeId,
        last: LogPosition,
    ) -> SpecResult {
        let server = self.server(id);
        let refuse = |holds, why| require(holds, "HandleRequestVoteRequest", why);
        refuse(server.voted_for.is_none(), "a second vote in this term")?;
        refuse(last >= server.log.last(), "the candidate's log is older")?;
        refuse(last >= server.lost, "the candidate's log is older than what was lost")?;
        server.voted_for = Some(from);
        Ok(())
    }

    /// A quorum has voted for the server. Its own vote counts only once it is on its disk. No other
    /// node has led this term, and its log has all entries that were committed in earlier terms
    /// (for existing leaders, `advance_commit_index` checks this).
    fn become_leader(&mut self, id: NodeId, disk: &Durable) -> SpecResult {
        let committed = self.last_commit_before_term(self.servers[&id].current_term);
        let server = self.server(id);
        let refuse = |holds, why| require(holds, "BecomeLeader", why);
        refuse(server.role == RoleKind::Candidate, "it was no candidate")?;
        let HardState { term, voted_for } = disk.hard_state;
        if (term, voted_for) == (server.current_term, Some(id)) {
            server.votes_granted.insert(id);
        }
        let elected = is_quorum(&server.configuration().1, &server.votes_granted);
        refuse(elected, "no quorum has voted for it")?;
        refuse(server.log.contains(committed), "Leader Completeness")?;
        server.role = RoleKind::Leader;
        server.match_index.clear();
        let (log, commit_index) = (server.log.clone(), server.commit_index);
        let term = server.current_term;
        let election = ElectedTerm { leader: id, log, commit_index };
        refuse(self.elections.insert(term, election).is_none(), "Election Safety")
    }

    /// The last position that leaders of earlier terms have committed.
    fn last_commit_before_term(&self, term: Term) -> LogPosition {
        let earlier = self.elections.range(..term).map(|(_, election)| election.commit_index);
        self.committed
            .position_at(earlier.max().unwrap_or_default())
            .expect("committed up to there")
    }

    /// A leader appends an entry: the no-op that opens its term, a command, or a configuration.
    fn client_request(
        &mut self,
        id: NodeId,
        entry: &Entry,
        opens: bool,
        asked: bool,
    ) -> SpecResult {
        let server = self.servers.get_mut(&id).expect("a server that moves was started");
        let refuse = |holds, why| require(holds, "ClientRequest", why);
        refuse(server.role == RoleKind::Leader, "only a leader takes entries")?;
        refuse(entry.term == server.current_term, "an entry of another term")?;
        refuse(entry.index == server.log.last().index.next(), "not at the end of the log")?;
        match &entry.payload {
            Payload::Noop => refuse(opens, "only the first entry of a term says nothing")?,
            Payload::Command(_) => refuse(asked && !opens, "a command that nobody proposed")?,
            Payload::Membership(next) => {
                let refuse = |holds, why| require(holds, "ChangeMembership", why);
                let (since, now) = server.configuration();
                let commit =
                    server.log.position_at(server.commit_index).expect("committed up to there");
                refuse(!opens && commit.term == entry.term, "nothing is committed in this term")?;
                refuse(*since <= commit.index, "the change before is not committed")?;
                refuse(is_valid_transition(now, next), "majorities that may not meet")?;
                self.configurations.insert(entry.position(), next.clone());
            }
        }
        server.put_entry(entry);
        let election = self.elections.get_mut(&entry.term).expect("a leader was elected");
        election.log.overwrite_from(entry.position());
        Ok(())
    }

    /// A follower appends the entries of a message from the leader. It keeps the entries that it
    /// already has, with all later ones, unless they conflict.
    fn append_entries(&mut self, id: NodeId, prev: LogPosition, entries: &[Entry]) -> SpecResult {
        let server = self.server(id);
        let refuse = |holds, why| require(holds, "AppendEntries", why);
        refuse(server.role == RoleKind::Follower, "only a follower appends")?;
        refuse(server.log.contains(prev), "it does not have the entry before")?;
        for entry in entries {
            if !server.log.contains(entry.position()) {
                refuse(entry.index > server.commit_index, "a committed entry is replaced")?;
                server.put_entry(entry);
            }
        }
        Ok(())
    }

    /// A leader commits an entry of its own term that a quorum has acknowledged; its own disk
    /// counts.
    fn advance_commit_index(&mut self, id: NodeId, to: LogIndex, disk: &Durable) -> SpecResult {
        let server = self.servers.get_mut(&id).expect("a server that moves was started");
        let refuse = |holds, why| require(holds, "AdvanceCommitIndex", why);
        let position = server.log.position_at(to);
        refuse(position.is_some_and(|it| it.term == server.current_term), "not of its term")?;
        let acknowledged = server.match_index.iter().filter(|&(&peer, &(directory, _, index))| {
            index >= to && matches_member_directory(&server.configuration().1, peer, directory)
        });
        let mut agree: BTreeSet<NodeId> = acknowledged.map(|(&peer, _)| peer).collect();
        if position.is_some_and(|position| disk.contains(position)) {
            agree.insert(id);
        }
        refuse(is_quorum(&server.configuration().1, &agree), "no quorum has it on disk")?;
        for position in server.log.positions_between(server.commit_index.next(), to) {
            let known = position.index <= self.committed.last().index;
            refuse(!known || self.committed.contains(position), "State Machine Safety")?;
            if !known {
                self.committed.overwrite_from(position);
            }
        }
        server.commit_index = to;
        let term = server.current_term;
        let election = self.elections.get_mut(&term).expect("a leader was elected");
        election.commit_index = to;
        let complete = |later: &ElectedTerm| later.log.contains(position.expect("looked at above"));
        let all = self.elections.range(term.next()..).all(|(_, later)| complete(later));
        refuse(all, "Leader Completeness: a later leader lacks it")
    }

    /// A follower learns the commit index from the leader of its term, as far as its log matches
    /// the leader's.
    fn learn_commit_index(&mut self, id: NodeId, to: LogIndex) -> SpecResult {
        let server = self.servers.get_mut(&id).expect("a server that moves was started");
        let refuse = |holds, why| require(holds, "LearnCommitIndex", why);
        refuse(server.role == RoleKind::Follower, "only a follower learns it")?;
        let leader = self.elections.get(&server.current_term);
        let leader = leader.ok_or(Violation { action: "LearnCommitIndex", broken: "from whom" })?;
        refuse(to <= leader.commit_index, "the leader has not committed that much")?;
        refuse(server.log.matches_up_to(&leader.log, to), "its log is not the leader's")?;
        server.commit_index = to;
        Ok(())
    }

    /// A snapshot of committed entries has arrived. It replaces a log that lacks its last entry; a
    /// log that has the entry only learns that it is committed.
    fn install_snapshot(&mut self, id: NodeId, upto: LogPosition, replaces: bool) -> SpecResult {
        let server = self.servers.get_mut(&id).expect("a server that moves was started");
        let refuse = |holds, why| require(holds, "InstallSnapshot", why);
        refuse(self.committed.contains(upto), "of what is not committed")?;
        refuse(upto.index > server.commit_index, "of less than what is committed here")?;
        refuse(server.log.contains(upto) != replaces, "in place of a log that has it")?;
        if replaces {
            refuse(server.role != RoleKind::Leader, "at a leader")?;
            server.log.truncate_after(server.commit_index);
            for position in self.committed.positions_between(server.commit_index.next(), upto.index)
            {
                server.log.overwrite_from(position);
            }
            server.base = upto;
        }
        server.commit_index = upto.index;
        if server.role == RoleKind::Leader {
            let term = server.current_term;
            let election = self.elections.get_mut(&term).expect("a leader was elected");
            election.commit_index = upto.index;
        }
        if replaces {
            let configurations = self.configurations_in(&self.servers[&id].log);
            self.server(id).configurations = configurations;
        }
        Ok(())
    }

    /// A server removes entries from its log that a snapshot on its disk covers, if they are
    /// committed and durable.
    fn compact_log(&mut self, id: NodeId, base: LogPosition, disk: &Durable) -> SpecResult {
        let server = self.server(id);
        let refuse = |holds, why| require(holds, "CompactLog", why);
        refuse(base.index > server.base.index, "what was compacted is back")?;
        refuse(server.log.contains(base), "to what is not in the log")?;
        refuse(base.index <= server.commit_index, "beyond what is committed")?;
        refuse(base.index <= server.durable, "beyond what is on the disk")?;
        let held = disk.snapshots.iter().any(|it| it.index() >= base.index);
        refuse(held || server.restored_snapshot >= base.index, "without a snapshot of it")?;
        server.base = base;
        Ok(())
    }
}
