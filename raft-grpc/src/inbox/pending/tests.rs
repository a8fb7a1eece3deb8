//! Every caller gets exactly one answer, and the right one.

use raft_core::{LogPosition, Payload, Timestamp};

use super::*;
use crate::inbox::answers::Answers;

fn position(index: u64, term: u64) -> LogPosition {
    LogPosition::new(Term(term), LogIndex(index))
}

fn entry(index: u64, term: u64) -> Entry {
    Entry {
        index: LogIndex(index),
        term: Term(term),
        timestamp: Timestamp(0),
        payload: Payload::Noop,
    }
}

/// A waiter, and the ticket of its caller.
fn claimed_waiter() -> (Waiter, Answers) {
    let ticket = Answers::new(1);
    let waiter = Waiter::Local(ticket.sender(0));
    assert!(waiter.claim_if_waiting());
    (waiter, ticket)
}

fn register_proposals(
    pending: &mut PendingProposals,
    first: u64,
    term: u64,
    count: u64,
) -> Vec<Answers> {
    let (waiters, tickets): (Vec<_>, _) = (0..count).map(|_| claimed_waiter()).unzip();
    let waiters = waiters.into_iter().map(|waiter| (waiter, 50)).collect();
    let (first, last) = (position(first, term), position(first + count - 1, term));
    pending.register(Proposed { first, last }, waiters);
    tickets
}

fn superseded_answer() -> Option<ProposalResult> {
    Some(Err(NotApplied::Superseded.into()))
}

#[test]
fn committed_entry_completes_only_proposal_of_same_term() {
    let mut pending = PendingProposals::default();
    let old = register_proposals(&mut pending, 4, 1, 3);
    let new = register_proposals(&mut pending, 5, 3, 2);
    let taken = pending.take_committed(&[entry(3, 1), entry(4, 1), entry(5, 3)]);
    let indexes: Vec<u64> = taken.iter().map(|(index, _)| index.0).collect();
    assert_eq!(indexes, [4, 5]);
    assert_eq!(old[0].peek(), None, "to be answered by the apply stage");
    assert_eq!(old[1].peek(), superseded_answer(), "5@3 was chosen, not 5@1");
    assert_eq!(new[0].peek(), None);
    assert_eq!(old[2].peek(), None, "6 is open");
    assert!(!pending.is_empty());
}

#[test]
fn overwritten_entries_fail_only_proposals_of_same_term() {
    let mut pending = PendingProposals::default();
    let old = register_proposals(&mut pending, 4, 1, 3);
    let new = register_proposals(&mut pending, 4, 3, 3);
    let (first, last, fate) = (position(5, 1), position(6, 1), Fate::Superseded);
    pending.on_outcome(ProposalOutcome { first, last, fate });
    let old: Vec<_> = old.iter().map(Answers::peek).collect();
    assert_eq!(old, [None, superseded_answer(), superseded_answer()]);
    assert!(new.iter().all(|ticket| ticket.peek().is_none()));
}

#[test]
fn committed_proposal_is_not_answered_before_apply() {
    let mut pending = PendingProposals::default();
    let tickets = register_proposals(&mut pending, 1, 1, 1);
    let (first, last, fate) = (position(1, 1), position(1, 1), Fate::Committed);
    pending.on_outcome(ProposalOutcome { first, last, fate });
    assert_eq!(tickets[0].peek(), None);
    pending.fail_all(&Unknown::ShuttingDown);
    assert_eq!(tickets[0].peek(), Some(Err(Unknown::ShuttingDown.into())));
}

#[tokio::test]
async fn dropped_forwarded_proposal_fails_with_shutdown_error() {
    let (answers, mut queue) = mpsc::channel(1);
    drop(Forwarded::new(7, answers.reserve_owned().await.unwrap()));
    assert_eq!(queue.recv().await, Some((7, Err(Unknown::ShuttingDown.into()))));
}

#[test]
fn abandoned_proposal_is_removed() {
    let mut pending = PendingProposals::default();
    drop(register_proposals(&mut pending, 1, 1, 1));
    pending.remove_abandoned();
    assert!(pending.is_empty() && pending.bytes == 0);
}

#[test]
fn pending_proposals_track_their_total_bytes() {
    let mut pending = PendingProposals::default();
    let tickets = register_proposals(&mut pending, 1, 1, 4);
    assert_eq!(pending.bytes, 200);
    pending.take_committed(&[entry(1, 1)]);
    let (first, last, fate) = (position(2, 1), position(3, 1), Fate::Superseded);
    pending.on_outcome(ProposalOutcome { first, last, fate });
    assert_eq!(pending.bytes, 50);
    assert!(!pending.is_full());
    pending.bytes = PENDING_BYTES_MAX;
    assert!(pending.is_full());
    pending.fail_all(&Unknown::ShuttingDown);
    assert!(pending.is_empty() && !pending.is_full());
    drop(tickets);
}

#[test]
fn reads_wait_for_read_index_then_for_apply() {
    let mut reads = PendingReads::default();
    let (waiters, mut receivers): (Vec<_>, Vec<_>) = (0..3).map(|_| oneshot::channel()).unzip();
    let mut waiters = waiters.into_iter();
    for id in 1..=3 {
        reads.wait_for_index(ReadId(id), waiters.next().into_iter().collect());
    }
    let outcome = |id, index| ReadOutcome { id: ReadId(id), index };
    let applied = LogIndex(5);
    reads.on_outcome(outcome(1, Ok(LogIndex(5))), applied);
    reads.on_outcome(outcome(2, Ok(LogIndex(6))), applied);
    reads.on_outcome(outcome(3, Err(ReadRefused::LeadershipLost)), applied);
    assert_eq!(receivers[0].try_recv(), Ok(Ok(())));
    assert!(receivers[1].try_recv().is_err(), "6 is not applied yet");
    assert_eq!(receivers[2].try_recv(), Ok(Err(ReadFailure::NoLeader)));
    reads.on_applied(LogIndex(7));
    assert_eq!(receivers[1].try_recv(), Ok(Ok(())));
    assert!(reads.is_empty());
}

#[test]
fn abandoned_reads_are_removed() {
    let mut reads = PendingReads::default();
    let (gone, _) = oneshot::channel();
    let (here, receiver) = oneshot::channel();
    reads.wait_for_apply(LogIndex(u64::MAX), vec![gone, here]);
    reads.remove_abandoned();
    assert!(!reads.is_empty());
    drop(receiver);
    reads.remove_abandoned();
    assert!(reads.is_empty() && reads.has_capacity(READS_WAITING_MAX));
    assert!(!reads.has_capacity(READS_WAITING_MAX + 1));
}
