//! Proposals and reads in the driver. All that have queued up are handled together.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::{Consistency, Instant as Moment, ProposeRefusal, Proposed};
use raft_env::sim;

use super::Driver;
use crate::common::queue::ByteSize;
use crate::error::NotApplied;
use crate::inbox::Read;
use crate::inbox::packing::pack_commands;
use crate::inbox::pending::{Proposal, ProposalFailure, ReadFailure, Waiter, answer_reads};
use crate::telemetry::trail;

/// How many bytes go into one call of [`Node::propose`](raft_core::Node::propose), which accepts
/// all commands or none.
const PROPOSE_BYTES: u64 = 1 << 20;

impl Driver {
    /// Proposes all queued commands in one batch, or in a few if they are large.
    pub(super) fn propose_queued(&mut self, now: Moment, queued: &mut VecDeque<Proposal>) {
        let mut commands = Vec::with_capacity(queued.len());
        let mut waiters = Vec::with_capacity(queued.len());
        let mut bytes = 0;
        for proposal in queued.drain(..) {
            if !proposal.waiter.claim_if_waiting() {
                continue; // The caller has given up.
            }
            let size = proposal.size_bytes();
            bytes += size;
            let Proposal { command, waiter } = proposal;
            commands.push(command);
            waiters.push((waiter, size));
            if bytes >= PROPOSE_BYTES {
                let batch_commands = std::mem::take(&mut commands);
                let batch_waiters = std::mem::take(&mut waiters);
                self.propose_batch(now, batch_commands, batch_waiters);
                bytes = 0;
            }
        }
        if !commands.is_empty() {
            self.propose_batch(now, commands, waiters);
        }
    }

    /// Proposes the commands together. Each has one waiter, paired with the proposal's size.
    fn propose_batch(&mut self, now: Moment, commands: Vec<Bytes>, waiters: Vec<(Waiter, u64)>) {
        match self.try_propose(now, commands) {
            Ok(proposed) => {
                trail::log_proposed(self.publisher.id(), &proposed);
                self.state.proposals.register(proposed, waiters);
            }
            Err(why) => {
                for (waiter, _size) in waiters {
                    waiter.answer(Err(why.clone()));
                }
            }
        }
    }

    /// Appends the commands to the leader's log, or returns why none of them was appended.
    fn try_propose(
        &mut self,
        now: Moment,
        mut commands: Vec<Bytes>,
    ) -> Result<Proposed, ProposalFailure> {
        let leads = self.is_leader();
        if leads && !self.state.full_disk.try_reserve_commands(&commands) {
            sim::probe("the leader's disk has no room for a proposal");
            // A leader without room may already be handing over. The caller then tries its
            // successor.
            return Err(match self.node.status().transferring_to {
                Some(to) => ProposalFailure::NotLeader { hint: Some(to) },
                None if self.state.full_disk.is_full() => NotApplied::DiskFull.into(),
                None => NotApplied::Busy.into(),
            });
        }
        let one_in = 10;
        if leads && sim::buggify("the leader is busy", one_in) {
            return Err(NotApplied::Busy.into());
        }

        // A command may be a slice of a large network buffer, and would keep all of that buffer in
        // memory while it is in the log. So the commands are copied into buffers that fit.
        pack_commands(&mut commands, |command| Some(command));
        let refused = match self.node.propose(now, self.links.time.now(), commands) {
            Ok(proposed) => return Ok(proposed),
            Err(refused) => refused,
        };
        Err(match refused.reason {
            ProposeRefusal::NotLeader { hint } => ProposalFailure::NotLeader { hint },
            ProposeRefusal::Transferring { to } => ProposalFailure::NotLeader { hint: Some(to) },
            ProposeRefusal::Busy { .. } => NotApplied::Busy.into(),
            // A later version of raft-core may add reasons. A refused command is in no log, so the
            // caller can safely look for the leader and try again.
            _ => ProposalFailure::NotLeader { hint: None },
        })
    }

    /// Starts all queued reads. Those with the same consistency share one request to the leader.
    pub(super) fn start_reads(&mut self, now: Moment, queued: &mut Vec<Read>) {
        if queued.is_empty() {
            return;
        }
        if !self.state.reads.has_capacity(queued.len()) {
            let waiters = queued.drain(..).map(|read| read.waiter).collect();
            return answer_reads(waiters, Err(ReadFailure::Busy));
        }

        let (mut linearizable, mut lease) = (Vec::new(), Vec::new());
        for Read { consistency, waiter } in queued.drain(..) {
            match consistency {
                Consistency::Linearizable => linearizable.push(waiter),
                Consistency::Lease => lease.push(waiter),
                Consistency::AtLeast(index) if index <= self.state.applied => {
                    answer_reads(vec![waiter], Ok(()));
                }
                Consistency::AtLeast(index) => {
                    self.state.reads.wait_for_apply(index, vec![waiter]);
                }
            }
        }

        let requests = [(Consistency::Lease, lease), (Consistency::Linearizable, linearizable)];
        for (consistency, waiters) in requests {
            if waiters.is_empty() {
                continue;
            }
            match self.node.read(now, consistency) {
                Ok(id) => self.state.reads.wait_for_index(id, waiters),
                Err(why) => answer_reads(waiters, Err(why.into())),
            }
        }
    }
}
