//! Pending proposals and reads, with the callers that wait for them. Every caller gets an answer:
//! if its channel is dropped, that is the answer.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft_core::{
    Entry, Fate, LogIndex, ProposalOutcome, Proposed, ReadId, ReadOutcome, ReadRefused, Term,
};
use raft_env::sim;
use tokio::sync::{mpsc, oneshot};

use super::answers::AnswerSender;
pub use super::answers::Applied;
pub(crate) use super::answers::{ProposalFailure, ProposalResult};
use crate::common::queue::ByteSize;
use crate::error::{NotApplied, Unknown};

/// A command that is not in a log yet.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) command: Bytes,
    pub(crate) waiter: Waiter,
}

impl ByteSize for Proposal {
    fn size_bytes(&self) -> u64 {
        entry_bytes(&self.command)
    }
}

/// What a command counts for in every limit.
pub(crate) const fn entry_bytes(command: &[u8]) -> u64 {
    command.len() as u64 + raft_core::ENTRY_OVERHEAD_BYTES
}

/// The rules for commands that may enter the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandLimits {
    pub(crate) command_bytes_max: u64,
    /// [`StateMachine::knows`](crate::StateMachine::knows).
    pub(crate) knows: fn(&[u8]) -> bool,
}

impl CommandLimits {
    pub(crate) fn check_size(&self, length: usize) -> Result<(), NotApplied> {
        let (bytes, max) = (length as u64, self.command_bytes_max);
        if bytes > max { Err(NotApplied::TooLarge { bytes, max }) } else { Ok(()) }
    }

    pub(crate) fn check(&self, command: &[u8]) -> Result<(), NotApplied> {
        self.check_size(command.len())?;
        if !(self.knows)(command) {
            return Err(NotApplied::UnknownCommand);
        }
        Ok(())
    }
}

/// The recipient of a proposal's answer.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// A caller in this process.
    Local(AnswerSender),
    /// A follower that forwarded the proposal.
    Forwarded(Forwarded),
}

impl Waiter {
    /// Whether the caller still waits. Call this before the command can reach a log, here or on
    /// another node.
    pub(crate) fn claim_if_waiting(&self) -> bool {
        match self {
            Self::Local(sender) => sender.claim(),
            Self::Forwarded(_) => true,
        }
    }

    pub(crate) fn answer(self, answer: ProposalResult) {
        match self {
            Self::Local(sender) => sender.send(answer),
            Self::Forwarded(forwarded) => forwarded.answer(answer),
        }
    }

    /// Refuses a proposal because the node is stopping. A forwarding follower only learns that this
    /// node does not lead, so that it looks for another leader.
    pub(crate) fn reject_for_shutdown(self) {
        let why = match self {
            Self::Local(_) => NotApplied::ShuttingDown.into(),
            Self::Forwarded(_) => ProposalFailure::NotLeader { hint: None },
        };
        self.answer(Err(why));
    }

    /// Whether the caller has given up.
    fn is_abandoned(&self) -> bool {
        match self {
            Self::Local(sender) => sender.is_abandoned(),
            Self::Forwarded(_) => false,
        }
    }
}

/// The answer channel to a follower. It has a reserved place in the queue of answers, so that
/// answering never waits.
#[derive(Debug)]
pub(crate) struct Forwarded {
    id: u64,
    permit: Option<mpsc::OwnedPermit<(u64, ProposalResult)>>,
}

impl Forwarded {
    pub(crate) fn new(id: u64, permit: mpsc::OwnedPermit<(u64, ProposalResult)>) -> Self {
        let permit = Some(permit);
        Self { id, permit }
    }

    fn answer(mut self, answer: ProposalResult) {
        if let Some(permit) = self.permit.take() {
            permit.send((self.id, answer));
        }
    }
}

impl Drop for Forwarded {
    fn drop(&mut self) {
        if let Some(permit) = self.permit.take() {
            permit.send((self.id, Err(Unknown::ShuttingDown.into())));
        }
    }
}

/// Proposals in this node's log that are not passed to the state machine yet.
#[derive(Debug, Default)]
pub(crate) struct PendingProposals {
    /// Entries of two terms may have the same index: the earlier one is superseded, but that is not
    /// certain yet.
    waiting: BTreeMap<(LogIndex, Term), PendingProposal>,
    bytes: u64,
}

#[derive(Debug)]
struct PendingProposal {
    waiter: Waiter,
    /// The size of the entry.
    bytes: u64,
}

/// Backpressure limits for pending proposals: beyond them the driver takes no more. They also limit
/// the backlog of a slow state machine.
const PENDING_MAX: usize = 65_536;
const PENDING_BYTES_MAX: u64 = 64 << 20;

impl PendingProposals {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether the driver should take no more proposals.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= sim::knob("pending proposals", PENDING_MAX, 8)
            || self.bytes >= PENDING_BYTES_MAX
    }

    /// Registers the waiters of the entries from `proposed.first` on, each with the size of its
    /// entry. Call this before the next poll of the node, which may already commit them.
    pub(crate) fn register(&mut self, proposed: Proposed, waiters: Vec<(Waiter, u64)>) {
        let Proposed { first, last: _ } = proposed;
        for (index, (waiter, bytes)) in (first.index.0..).zip(waiters) {
            self.bytes += bytes;
            let pending = PendingProposal { waiter, bytes };
            self.waiting.insert((LogIndex(index), first.term), pending);
        }
    }

    /// Answers proposals that ended without being committed.
    pub(crate) fn on_outcome(&mut self, outcome: ProposalOutcome) {
        let ProposalOutcome { first, last, fate } = outcome;
        let why: ProposalFailure = match fate {
            Fate::Committed => return, // Answered when the entries are applied.
            Fate::Superseded => {
                sim::probe("a proposal is superseded");
                NotApplied::Superseded.into()
            }
            Fate::Unknown => {
                sim::probe("the fate of a proposal stays unknown");
                Unknown::LeadershipLost.into()
            }
        };
        let range = (first.index, first.term)..=(last.index, last.term);
        let keys = self.waiting.range(range).map(|(&key, _)| key);
        let keys: Vec<_> = keys.filter(|(_, term)| *term == first.term).collect();
        for key in keys {
            if let Some(pending) = self.waiting.remove(&key) {
                self.bytes -= pending.bytes;
                pending.waiter.answer(Err(why.clone()));
            }
        }
    }

    /// Removes and returns the waiters of these committed entries, in order. A waiter for another
    /// entry at the same index gets the answer that its command was superseded.
    pub(crate) fn take_committed(&mut self, entries: &[Entry]) -> VecDeque<(LogIndex, Waiter)> {
        let mut taken = VecDeque::with_capacity(entries.len().min(self.waiting.len()));
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return taken;
        };
        while let Some(pending) = self.waiting.first_entry() {
            let (index, term) = *pending.key();
            if index > last.index {
                break;
            }
            let PendingProposal { waiter, bytes } = pending.remove();
            self.bytes -= bytes;
            let offset = index.0.checked_sub(first.index.0);
            let chosen = offset.and_then(|offset| entries.get(usize::try_from(offset).ok()?));
            match chosen {
                Some(entry) if entry.term == term => taken.push_back((index, waiter)),
                Some(_) => waiter.answer(Err(NotApplied::Superseded.into())),
                None => waiter.answer(Err(Unknown::LeadershipLost.into())),
            }
        }
        taken
    }

    /// Removes proposals whose callers have given up.
    pub(crate) fn remove_abandoned(&mut self) {
        self.waiting.retain(|_, pending| !pending.waiter.is_abandoned());
        self.bytes = self.waiting.values().map(|pending| pending.bytes).sum();
    }

    pub(crate) fn fail_all(&mut self, why: &Unknown) {
        for (_, pending) in std::mem::take(self).waiting {
            pending.waiter.answer(Err(why.clone().into()));
        }
    }
}

/// Why a read cannot be served now. A read has no effect, so the caller retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadFailure {
    /// No leader is known, or the node that was asked no longer leads.
    NoLeader,
    Busy,
}

/// The caller of a read. If this is dropped, the caller learns that the node has stopped.
pub(crate) type ReadWaiter = oneshot::Sender<Result<(), ReadFailure>>;

/// Reads that wait for their index from the leader, or for the state machine to reach it.
#[derive(Debug, Default)]
pub(crate) struct PendingReads {
    by_id: BTreeMap<ReadId, Vec<ReadWaiter>>,
    by_index: BTreeMap<LogIndex, Vec<ReadWaiter>>,
    count: usize,
}

/// The maximum number of waiting reads.
const READS_WAITING_MAX: usize = 100_000;

impl PendingReads {
    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(crate) fn len(&self) -> usize {
        self.count
    }

    /// Whether `more` further reads fit.
    pub(crate) fn has_capacity(&self, more: usize) -> bool {
        self.count + more <= sim::knob("waiting reads", READS_WAITING_MAX, 4)
    }

    /// Registers reads that share one request to the leader.
    pub(crate) fn wait_for_index(&mut self, id: ReadId, waiters: Vec<ReadWaiter>) {
        self.count += waiters.len();
        self.by_id.insert(id, waiters);
    }

    /// Registers reads that wait until `index` is applied.
    pub(crate) fn wait_for_apply(&mut self, index: LogIndex, waiters: Vec<ReadWaiter>) {
        self.count += waiters.len();
        self.by_index.entry(index).or_default().extend(waiters);
    }

    /// Handles the leader's answer, or its absence.
    pub(crate) fn on_outcome(&mut self, outcome: ReadOutcome, applied: LogIndex) {
        let waiters = self.by_id.remove(&outcome.id).unwrap_or_default();
        self.count -= waiters.len();
        match outcome.index {
            Ok(index) if index <= applied => answer_reads(waiters, Ok(())),
            Ok(index) => self.wait_for_apply(index, waiters),
            Err(why) => answer_reads(waiters, Err(why.into())),
        }
    }

    /// Answers the reads whose index is applied now.
    pub(crate) fn on_applied(&mut self, applied: LogIndex) {
        while let Some(entry) = self.by_index.first_entry() {
            if *entry.key() > applied {
                break;
            }
            let waiters = entry.remove();
            self.count -= waiters.len();
            answer_reads(waiters, Ok(()));
        }
    }

    /// Removes reads whose callers have given up.
    pub(crate) fn remove_abandoned(&mut self) {
        // A request to the leader stays, even if no caller waits for it: its answer will come.
        for waiters in self.by_id.values_mut().chain(self.by_index.values_mut()) {
            waiters.retain(|waiter| !waiter.is_closed());
        }
        self.by_index.retain(|_, waiters| !waiters.is_empty());
        let waiting = self.by_id.values().chain(self.by_index.values());
        self.count = waiting.map(Vec::len).sum();
    }

    /// Drops all reads, which tells their callers that the node has stopped.
    pub(crate) fn fail_all(&mut self) {
        *self = Self::default();
    }
}

impl From<ReadRefused> for ReadFailure {
    fn from(why: ReadRefused) -> Self {
        match why {
            ReadRefused::Busy => Self::Busy,
            // No leader, leadership lost, or a reason that a later core adds: the caller retries.
            _ => Self::NoLeader,
        }
    }
}

pub(crate) fn answer_reads(waiters: Vec<ReadWaiter>, answer: Result<(), ReadFailure>) {
    for waiter in waiters {
        let _ = waiter.send(answer); // The caller may have given up.
    }
}

#[cfg(test)]
mod tests;
