//! Linearizable reads without writing to the log (ReadIndex and leases, thesis §6.4).
//!
//! The node does not serve a read itself. It answers with a *read index*, and the caller serves the
//! read once its state machine has applied that index.
//!
//! A leader notes its commit index, and then confirms that it still leads. For that it starts a
//! *round*, a numbered broadcast of heartbeats, and waits until a majority has answered. All
//! waiting reads share the round. A follower asks the leader for the index, once for all reads that
//! wait.
//!
//! The leader needs no round in two cases:
//!
//! - The read accepts a *lease*, and the lease holds. For a while after a confirmed round no other
//!   node can be elected, if clocks drift no more than configured.
//! - The leader and the follower that asks are a majority by themselves, so the request can stand
//!   in for the round. `Config::read_requests_confirm` must allow this.
//!
//! In every case the leader must first have committed `opening`, the first entry of its term. Until
//! then its commit index may be behind that of an earlier leader.
//!
//! A *min-index read* (`Consistency::AtLeast`) is weaker, and needs no leader. It names an index,
//! and waits until this node knows that index to be committed.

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
            let accepts_lease = consistency == Consistency::Lease;
            self.start_linearizable_read(id, accepts_lease)?;
        }
        self.reads_taken = id.0;
        Ok(id)
    }

    /// Answers a read from the lease, if possible. Otherwise the read is queued. When the caller
    /// next polls the node for output, a leader starts a round, and a follower asks its leader.
    fn start_linearizable_read(
        &mut self,
        id: ReadId,
        accepts_lease: bool,
    ) -> Result<(), ReadRefused> {
        let max = self.config.waiting_reads_max;
        if accepts_lease && self.lease_holds() {
            self.answer_read(Requester::Here(id), Ok(self.commit_index));
            return Ok(());
        }
        match &mut self.role {
            Role::Leader(leader) => {
                if leader.reads.len() >= max {
                    return Err(ReadRefused::Busy);
                }
                let read = PendingRead { asker: Requester::Here(id), confirmation: None };
                leader.reads.push_back(read);
            }
            Role::Follower(FollowerState { leader: Some(_), reads, .. }) => {
                if reads.len() >= max {
                    return Err(ReadRefused::Busy);
                }
                reads.queued.push(id);
                if !accepts_lease {
                    reads.queued_refuse_lease = true;
                }
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                return Err(ReadRefused::NoLeader);
            }
        }
        Ok(())
    }

    /// Whether this node leads and may answer a read from its lease. During a transfer of
    /// leadership it may not, because the successor can be elected at once.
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

    /// When the next min-index read times out. All wait equally long, so that is the oldest one.
    pub(super) fn min_index_read_deadline(&self) -> Instant {
        self.min_index_reads.front().map_or(Instant::FAR_FUTURE, |read| read.until)
    }

    /// Ends the min-index reads whose index is committed, or whose time is over.
    pub(super) fn resolve_min_index_reads(&mut self) {
        let (commit, now) = (self.commit_index, self.now);
        let Self { min_index_reads, read_outcomes, .. } = self;
        min_index_reads.retain(|&MinIndexRead { id, index, until }| {
            let outcome = if index <= commit {
                Ok(index)
            } else if until <= now {
                Err(ReadRefused::NotReached { commit })
            } else {
                return true; // The read keeps waiting.
            };
            read_outcomes.push(ReadOutcome { id, index: outcome });
            false
        });
    }

    /// Starts a round for the reads that wait at the leader. Only one such round runs at a time. A
    /// round confirms only reads that began before it, so later reads wait and share the next
    /// round.
    pub(super) fn start_read_round(&mut self) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(oldest_read) = leader.reads.front() else {
            return;
        };
        let is_round_under_way = oldest_read.confirmation.is_some();
        if is_round_under_way || self.commit_index < leader.opening {
            return;
        }
        // Each read waits for the round that starts here, and then gets the present commit index.
        let confirmation = Some((leader.round.next(), self.commit_index));
        for read in &mut leader.reads {
            read.confirmation = confirmation;
        }
        self.start_heartbeat_round();
        self.answer_confirmed_reads(); // A cluster of one node already has its majority.
    }

    /// Extends the lease to the latest round that a majority has confirmed, and answers the reads
    /// that waited for that round or an earlier one.
    pub(super) fn answer_confirmed_reads(&mut self) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let uses_leases = self.config.lease_clock_drift_ppm.is_some();
        if leader.reads.is_empty() && !uses_leases {
            return;
        }
        let confirmed = confirmed_round(self.configurations.current(), leader);
        leader.lease.on_round_confirmed(confirmed);

        let mut answers = Vec::new();
        while let Some(read) = leader.reads.front()
            && let Some((round, read_index)) = read.confirmation
            && round <= confirmed
        {
            answers.push((read.asker, read_index));
            leader.reads.pop_front();
        }
        for (asker, index) in answers {
            self.answer_read(asker, Ok(index));
        }
    }

    /// Fails the reads of a leader that has stepped down, so that its own clients can retry
    /// elsewhere at once. Followers get no answer: they fail their reads when they notice the
    /// change of leader.
    pub(super) fn fail_leader_reads(&mut self, reads: VecDeque<PendingRead>) {
        for read in reads {
            if let Requester::Here(_) = read.asker {
                self.answer_read(read.asker, Err(ReadRefused::LeadershipLost));
            }
        }
    }

    pub(super) fn fail_follower_reads(&mut self, reads: FollowerReads, why: ReadRefused) {
        let FollowerReads { queued, queued_refuse_lease: _, asked } = reads;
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

        // The ticket matches the answer to the request. `seed` is a random number that differs at
        // each start of the node, so an answer to a request from before a restart matches nothing.
        self.request_count += 1;
        let ticket = RequestId { boot_id: self.config.seed, number: self.request_count };
        let accepts_lease = !reads.queued_refuse_lease;
        reads.queued_refuse_lease = false;
        reads.asked = Some(ReadIndexRequest {
            ticket,
            accepts_lease,
            commit: self.commit_index,
            reads: core::mem::take(&mut reads.queued),
            retry_due,
        });
        let to = leader.id;
        self.send(to, Message::ReadIndex { ticket, lease: accepts_lease });
    }

    /// Repeats the request to the leader, because it or its answer may have been lost. The same
    /// ticket is safe: all reads of the request had begun before it was first sent, so the answer
    /// to any copy is recent enough for them.
    pub(super) fn retry_read_index(&mut self) {
        let now = self.now;
        let next_retry = now.after(self.config.heartbeat_interval);
        let Role::Follower(FollowerState { leader: Some(leader), reads, .. }) = &mut self.role
        else {
            return;
        };
        if now >= self.election_deadline {
            // The leader has been silent for too long. A node that campaigns fails its reads by
            // changing its role, but this node may be unable to campaign. Becoming a follower anew
            // forgets the leader, and fails the reads as well.
            return self.become_follower(self.hard_state.term);
        }

        let Some(asked) = &mut reads.asked else {
            return;
        };
        if now < asked.retry_due {
            return;
        }
        asked.retry_due = next_retry;
        let (to, ticket, lease) = (leader.id, asked.ticket, asked.accepts_lease);
        self.send(to, Message::ReadIndex { ticket, lease });
    }

    /// Handles a follower's request for a read index.
    pub(super) fn on_read_index(&mut self, from: NodeId, ticket: RequestId, accepts_lease: bool) {
        let needs_no_round =
            (accepts_lease && self.lease_holds()) || self.read_request_completes_quorum(from);
        let Role::Leader(leader) = &mut self.role else {
            return self.refuse_read_request(from, ticket, Ignored::NotLeader);
        };
        if leader.peer(from).is_none() {
            return self.refuse_read_request(from, ticket, Ignored::NotAMember);
        }

        let asker = Requester::Follower { id: from, ticket };
        if needs_no_round {
            leader.drop_previous_read_request(from);
            return self.answer_read(asker, Ok(self.commit_index));
        }
        if leader.reads.iter().any(|read| read.asker == asker) {
            return; // The follower has repeated a request that is waiting already.
        }
        if leader.reads.len() >= self.config.waiting_reads_max {
            return self.refuse_read_request(from, ticket, Ignored::Busy);
        }
        leader.drop_previous_read_request(from);
        leader.reads.push_back(PendingRead { asker, confirmation: None });
    }

    fn refuse_read_request(&mut self, from: NodeId, ticket: RequestId, why: Ignored) {
        self.send(from, Message::ReadIndexReply { ticket, index: None });
        self.report_ignored_input(Some(from), why);
    }

    /// Whether the follower's request can stand in for a round.
    ///
    /// The request shows that the follower was still in this term after its reads began. The leader
    /// is still in this term too. If these two nodes are a majority, no later leader was elected
    /// before the reads began. This holds only for the reads of that request: other reads may have
    /// begun after the request was sent.
    fn read_request_completes_quorum(&self, follower: NodeId) -> bool {
        self.config.read_requests_confirm
            && matches!(&self.role, Role::Leader(leader) if self.commit_index >= leader.opening)
            && self.membership().is_quorum(|id| id == self.config.id || id == follower)
    }

    /// Handles the leader's answer to ReadIndex. `index` is `None` if the request was refused.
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
        if leader.id != from {
            return self.report_ignored_input(Some(from), Ignored::StaleReply);
        }
        // Only the answer with the right ticket ends the open request.
        let Some(asked) = reads.asked.take_if(|asked| asked.ticket == ticket) else {
            return self.report_ignored_input(Some(from), Ignored::StaleReply);
        };

        // A read index below what this node knew to be committed before it asked shows that the
        // leader lacks committed entries. Only disks that lose synced data can cause that (see
        // `rollback.rs`). The reads would be stale, so the answer counts as a refusal.
        if index.is_some_and(|index| index < asked.commit) {
            self.report_contradiction(from);
            index = None;
        }
        for id in asked.reads {
            self.answer_read(Requester::Here(id), index.ok_or(ReadRefused::LeadershipLost));
        }

        // The leader may have answered without a round. Then no heartbeat has brought the commit
        // index that these reads wait for, so the node takes it from the answer.
        if self.config.read_requests_confirm
            && let Some(index) = index
        {
            self.learn_commit_index(index);
        }
    }
}

impl Leader {
    /// Drops the follower's earlier request, if one is waiting. A follower has only one open
    /// request, so it has given up the earlier one. This also keeps a peer from filling the queue.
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
    // The only voter that is not a peer is the leader, which confirms each round as it starts it.
    membership.quorum_value(|id| leader.peer(id).map_or(leader.round, |peer| peer.confirmed))
}
