//! Raft's safety (Figure 3 of the paper) and linearizable reads, as properties.
//!
//! proptest draws `steps`, which become commands of a golden script for the cluster of raft-sim. Each
//! property has cases of its own, and judges their whole `history`. The checker and the
//! specification of raft-sim also run after every input. They mostly fail first: at the cause, such
//! as a vote that is not durable, and not only at the second leader.

mod history;
mod runner;
mod steps;

use history::{History, Read, State};
use raft_core::{Entry, LogIndex, Payload, Term, Timestamp};
use raft_sim::harness::n;
use runner::check;

/// At most one node leads in a term (§5.2).
fn has_one_leader_per_term(history: &History) -> bool {
    history
        .pairs()
        .filter(|(a, b)| a.leads && b.leads && a.term == b.term)
        .all(|(a, b)| a.id == b.id)
}

#[test]
fn election_safety() {
    check("Election Safety", has_one_leader_per_term);
}

/// A leader keeps all of its entries for as long as it leads (§5.3).
fn leaders_only_append(history: &History) -> bool {
    history
        .transitions()
        .filter(|(before, after)| before.leads && after.leads && before.term == after.term)
        .all(|(before, after)| before.log.iter().all(|entry| after.has(entry)))
}

#[test]
fn leader_append_only() {
    check("Leader Append-Only", leaders_only_append);
}

/// Two logs with an entry of the same index and term are equal up to that entry (§5.3).
fn logs_match(history: &History) -> bool {
    history.pairs().all(|(a, b)| {
        let shared =
            a.log.iter().rfind(|own| b.entry(own.index).is_some_and(|it| it.term == own.term));
        shared.is_none_or(|shared| a.up_to(shared.index).all(|entry| b.has(entry)))
    })
}

#[test]
fn log_matching() {
    check("Log Matching", logs_match);
}

/// The leaders of all later terms have each committed entry (§5.4).
fn leaders_are_complete(history: &History) -> bool {
    history
        .pairs()
        .filter(|(node, leader)| leader.leads && leader.term > node.term)
        .all(|(node, leader)| node.up_to(node.commit).all(|entry| leader.has(entry)))
}

#[test]
fn leader_completeness() {
    check("Leader Completeness", leaders_are_complete);
}

/// No two nodes apply different entries at one index (§5.4.3).
fn applied_entries_agree(history: &History) -> bool {
    history.pairs().all(|(a, b)| a.up_to(a.applied.min(b.applied)).all(|entry| b.has(entry)))
}

#[test]
fn state_machine_safety() {
    check("State Machine Safety", applied_entries_agree);
}

/// A read reflects all that any node had applied when it began, and only committed entries (thesis §6.4).
fn reads_are_fresh(history: &History) -> bool {
    history.reads.iter().all(|it| (it.applied_at_start..=it.commit_at_end).contains(&it.index))
}

#[test]
fn reads_are_linearizable() {
    check("Linearizable reads", reads_are_fresh);
}

/// A leader that has applied a log with these terms.
fn leader(id: u64, term: u64, log: &[u64]) -> State {
    let entry = |(index, &term)| Entry {
        index: LogIndex(index),
        term: Term(term),
        timestamp: Timestamp(0),
        payload: Payload::Noop,
    };
    let last = LogIndex(log.len() as u64);
    State {
        id: n(id),
        term: Term(term),
        leads: true,
        is_joint: false,
        commit: last,
        applied: last,
        log: (1..).zip(log).map(entry).collect(),
        base: LogIndex(0),
    }
}

#[test]
fn each_property_rejects_its_violation() {
    let after_first_leader = |next| {
        let mut history = History::default();
        history.states.extend([leader(1, 3, &[1, 3]), next]);
        history
    };
    assert!(!has_one_leader_per_term(&after_first_leader(leader(2, 3, &[1, 3]))));
    assert!(!leaders_only_append(&after_first_leader(leader(1, 3, &[1]))));
    assert!(!logs_match(&after_first_leader(leader(2, 4, &[2, 3]))));
    assert!(!leaders_are_complete(&after_first_leader(leader(2, 4, &[1]))));
    assert!(!applied_entries_agree(&after_first_leader(leader(2, 4, &[1, 4]))));
    let (mut stale, latest) = (History::default(), LogIndex(2));
    stale.reads.push(Read { applied_at_start: latest, index: LogIndex(1), commit_at_end: latest });
    assert!(!reads_are_fresh(&stale));
}

/// A cluster in which nothing happens has every property.
#[test]
fn cases_reach_second_leaders_and_truncated_logs() {
    let histories = runner::default_histories("Leader Completeness");
    let reaches = |what: &str, percent: usize, has: fn(&History) -> bool| {
        let count = histories.iter().filter(|history| has(history)).count();
        println!("{count} of {} cases reach {what}", histories.len());
        assert!(count * 100 >= histories.len() * percent, "too few cases reach {what}");
    };
    reaches("a second leader", 50, |history| {
        history.pairs().any(|(a, b)| a.leads && b.leads && a.id != b.id)
    });
    reaches("a served read", 30, |history| !history.reads.is_empty());
    reaches("a truncated log", 15, |history| history.transcript.contains(" truncate_from="));
    reaches("an installed snapshot", 3, |history| history.transcript.contains(" restores "));
    reaches("a joint phase", 3, |history| history.states.iter().any(|it| it.is_joint));
}
