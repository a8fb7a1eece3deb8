//! Linearizable reads without writing to the log (ReadIndex and leases, thesis §6.4).
//!
//! A leader notes its commit index, confirms with one round of heartbeats that it still leads, and
//! then serves the reads at that index. All waiting reads share the round. A follower asks the
//! leader for the index, once for all reads that wait. A leader whose lease holds needs no round.
//! With `Config::read_requests_confirm`, nor does one that is a majority with the follower that asks.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::Node;
use super::pending_reads::{FollowerReads, MinIndexRead, PendingRead, ReadIndexRequest, Requester};
use super::role::{FollowerState, Leader, Role};
use crate::event::Ignored;
use crate::message::{Message, RequestId, Round};
use crate::output::{Consistency, ReadId, ReadOutcome};
use crate::refusal::ReadRefused;
use crate::types::{Instant, LogIndex, NodeId};

impl Node {
    pub(super) fn start_read(&mut self, consistency: Consistency) -> Result<ReadId, ReadRefused> {
        let id = ReadId(self.reads_taken + 1);
        if let Consistency::AtLeast(index) = consistency {
            self.start_min_index_read(id, index)?;
        } else {
            self.start_linearizable_read(id, consistency == Consistency::Lease)?;
        }
        self.reads_taken = id.0;
        Ok(id)
    }

    fn start_linearizable_read(&mut self, id: ReadId, lease: bool) -> Result<(), ReadRefused> {
        let max = self.config.waiting_reads_max;
        if lease && self.lease_holds() {
            self.answer_read(Requester::Here(id), Ok(self.commit_index));
            return Ok(());
        }
        match &mut self.role {
            Role::Leader(leader) if leader.reads.len() < max => {
                leader
                    .reads
                    .push_back(PendingRead { asker: Requester::Here(id), confirmation: None });
            }
            Role::Follower(FollowerState { leader: Some(_), reads, .. }) if reads.len() < max => {
                reads.queued.push(id);
                reads.queued_strict |= !lease;
            }
            Role::Leader(_) | Role::Follower(FollowerState { leader: Some(_), .. }) => {
                return Err(ReadRefused::Busy);
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                return Err(ReadRefused::NoLeader);
            }
        }
        Ok(())
    }

    /// Whether the lease allows a read now. As for any read, the leader must have committed an
    /// entry of its term first.
    fn lease_holds(&self) -> bool {
        match &self.role {
            Role::Leader(leader) => {
                leader.lease.is_valid(self.now, self.configured.lease)
                    && leader.transfer.is_none()
                    && self.commit_index >= leader.opening
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }

    fn start_min_index_read(&mut self, id: ReadId, index: LogIndex) -> Result<(), ReadRefused> {
        if index <= self.commit_index {
            self.answer_read(Requester::Here(id), Ok(index));
        } else if self.min_index_reads.len() < self.config.waiting_reads_max {
            let until = self.now.after(self.config.election_timeout);
            self.min_index_reads.push_back(MinIndexRead { id, index, until });
        } else {
            return Err(ReadRefused::Busy);
        }
        Ok(())
    }

    /// When the oldest waiting read gives up. All wait equally long.
    pub(super) fn min_index_read_deadline(&self) -> Instant {
        self.min_index_reads.front().map_or(Instant::FAR_FUTURE, |read| read.until)
    }

    /// Ends the reads whose index is committed now, or whose time is over.
    pub(super) fn resolve_min_index_reads(&mut self) {
        let (commit, now) = (self.commit_index, self.now);
        let Self { min_index_reads, read_outcomes, .. } = self;
        min_index_reads.retain(|&MinIndexRead { id, index, until }| {
            let outcome = if index <= commit {
                Ok(index)
            } else if until <= now {
                Err(ReadRefused::NotReached { commit })
            } else {
                return true;
            };
            read_outcomes.push(ReadOutcome { id, index: outcome });
            false
        });
    }

    /// Starts a round for the reads that wait, unless one is in progress: then they share the next.
    pub(super) fn start_read_round(&mut self) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let under_way = leader.reads.front().is_some_and(|read| read.confirmation.is_some());
        // A leader does not know the commit index until an entry of its own term is committed
        // (thesis §6.4).
        if leader.reads.is_empty() || under_way || self.commit_index < leader.opening {
            return;
        }
        let confirmation = Some((leader.round.next(), self.commit_index));
        for read in &mut leader.reads {
            read.confirmation = confirmation;
        }
        self.start_heartbeat_round();
        self.answer_confirmed_reads(); // A cluster of one node already has its majority.
    }

    /// Answers the reads whose round a majority has confirmed.
    pub(super) fn answer_confirmed_reads(&mut self) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let leases = self.config.lease_clock_drift_ppm.is_some();
        if leader.reads.is_empty() && !leases {
            return;
        }
        let confirmed = confirmed_round(self.configurations.current(), leader);
        leader.lease.on_round_confirmed(confirmed);
        let mut answers = Vec::new();
        while let Some(PendingRead { asker, confirmation: Some((round, index)) }) =
            leader.reads.front()
        {
            if *round > confirmed {
                break;
            }
            answers.push((*asker, *index));
            leader.reads.pop_front();
        }
        for (asker, index) in answers {
            self.answer_read(asker, Ok(index));
        }
    }

    /// Fails the reads of a leader that has stepped down. Its own clients may retry elsewhere at
    /// once; followers notice the change of leader.
    pub(super) fn fail_leader_reads(&mut self, reads: VecDeque<PendingRead>) {
        for read in reads {
            if let Requester::Here(_) = read.asker {
                self.answer_read(read.asker, Err(ReadRefused::LeadershipLost));
            }
        }
    }

    pub(super) fn fail_follower_reads(&mut self, reads: FollowerReads, why: ReadRefused) {
        let FollowerReads { queued, queued_strict: _, asked } = reads;
        let asked = asked.map_or(Vec::new(), |asked| asked.reads);
        for id in asked.into_iter().chain(queued) {
            self.answer_read(Requester::Here(id), Err(why));
        }
    }

    fn answer_read(&mut self, asker: Requester, index: Result<LogIndex, ReadRefused>) {
        match asker {
            Requester::Here(id) => self.read_outcomes.push(ReadOutcome { id, index }),
            Requester::Follower { id, ticket } => {
                self.send(id, Message::ReadIndexReply { ticket, index: index.ok() });
            }
        }
    }

    /// Asks the leader for an index, for all reads that wait at this follower.
    pub(super) fn request_read_index(&mut self) {
        let retry_due = self.now.after(self.config.heartbeat_interval);
        let Role::Follower(FollowerState { leader: Some(leader), reads, .. }) = &mut self.role
        else {
            return;
        };
        if reads.asked.is_some() || reads.queued.is_empty() {
            return;
        }
        self.request_count += 1;
        let ticket = RequestId { boot_id: self.config.seed, number: self.request_count };
        let queued = core::mem::take(&mut reads.queued);
        let lease = !core::mem::take(&mut reads.queued_strict);
        let commit = self.commit_index;
        reads.asked = Some(ReadIndexRequest { ticket, lease, commit, reads: queued, retry_due });
        let to = leader.id;
        self.send(to, Message::ReadIndex { ticket, lease });
    }

    /// Repeats a request that may have been lost, or its answer. The same number is safe: the
    /// leader determined any answer to it after all its reads had begun.
    pub(super) fn retry_read_index(&mut self) {
        let now = self.now;
        let next_retry = now.after(self.config.heartbeat_interval);
        let Role::Follower(FollowerState { leader: Some(leader), reads, .. }) = &mut self.role
        else {
            return;
        };
        if now >= self.election_deadline {
            // The leader has been silent for too long. A candidate forgets it, but this node may
            // not campaign, and its reads must end too.
            return self.become_follower(self.hard_state.term);
        }
        let Some(asked) = reads.asked.as_mut().filter(|asked| asked.retry_due <= now) else {
            return;
        };
        asked.retry_due = next_retry;
        let (to, ticket, lease) = (leader.id, asked.ticket, asked.lease);
        self.send(to, Message::ReadIndex { ticket, lease });
    }

    /// Handles a follower's request for an index to read at.
    pub(super) fn on_read_index(&mut self, from: NodeId, ticket: RequestId, lease: bool) {
        let asker = Requester::Follower { id: from, ticket };
        let max = self.config.waiting_reads_max;
        let is_confirmed =
            (lease && self.lease_holds()) || self.read_request_completes_quorum(from);
        let why = match &mut self.role {
            Role::Leader(leader) if leader.peer(from).is_none() => Ignored::NotAMember,
            Role::Leader(leader) if is_confirmed => {
                leader.drop_previous_read_request(from);
                return self.answer_read(asker, Ok(self.commit_index));
            }
            Role::Leader(leader) if leader.reads.iter().any(|read| read.asker == asker) => {
                return; // The follower repeated a request whose round is under way.
            }
            Role::Leader(leader) if leader.reads.len() < max => {
                leader.drop_previous_read_request(from);
                return leader.reads.push_back(PendingRead { asker, confirmation: None });
            }
            Role::Leader(_) => Ignored::Busy,
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => Ignored::NotLeader,
        };
        self.send(from, Message::ReadIndexReply { ticket, index: None });
        self.report_ignored_input(Some(from), why);
    }

    /// Whether the follower's request confirms this leader as a round would. The follower was in this
    /// term after its reads began, and so is the leader. If the two are a majority, no later leader
    /// was elected before these reads. That says nothing about other reads, which may be younger
    /// than the request.
    fn read_request_completes_quorum(&self, follower: NodeId) -> bool {
        self.config.read_requests_confirm
            && matches!(&self.role, Role::Leader(leader) if self.commit_index >= leader.opening)
            && self.membership().is_quorum(|id| id == self.config.id || id == follower)
    }

    /// Handles the leader's answer to ReadIndex.
    pub(super) fn on_read_index_reply(
        &mut self,
        from: NodeId,
        ticket: RequestId,
        mut index: Option<LogIndex>,
    ) {
        let Role::Follower(FollowerState { leader: Some(leader), reads, .. }) = &mut self.role
        else {
            return self.report_ignored_input(Some(from), Ignored::StaleReply);
        };
        let Some(asked) = reads.asked.take_if(|asked| leader.id == from && asked.ticket == ticket)
        else {
            return self.report_ignored_input(Some(from), Ignored::StaleReply);
        };
        if index.is_some_and(|index| index < asked.commit) {
            self.report_contradiction(from);
            index = None;
        }
        for id in asked.reads {
            self.answer_read(Requester::Here(id), index.ok_or(ReadRefused::LeadershipLost));
        }
        // Without a round, no heartbeat has brought the commit index that these reads wait for.
        if self.config.read_requests_confirm
            && let Some(index) = index
        {
            self.learn_commit_index(index);
        }
    }
}

impl Leader {
    /// Drops the follower's earlier request. A follower has one at a time, which bounds the
    /// requests that wait here, whatever a peer sends.
    fn drop_previous_read_request(&mut self, follower: NodeId) {
        let is_from_follower = |read: &PendingRead| match read.asker {
            Requester::Follower { id, .. } => id == follower,
            Requester::Here(_) => false,
        };
        if let Some(place) = self.reads.iter().position(is_from_follower) {
            self.reads.remove(place);
        }
    }
}

/// The latest round that a majority, the leader included, has confirmed.
pub(super) fn confirmed_round(
    membership: &crate::membership::Membership,
    leader: &Leader,
) -> Round {
    membership.quorum_value(|id| leader.peer(id).map_or(leader.round, |peer| peer.confirmed))
}
