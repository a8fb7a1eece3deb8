//! Raft's safety (Figure 3 of the paper) and linearizable reads, as properties.
//!
//! proptest draws `steps`, which become commands of a golden script for the cluster of raft-sim. Each
//! property has cases of its own, and judges their whole `history`. The checker and the
//! specification of raft-sim also run after every input. They mostly fail first: at the cause, such
//! as a vote that is not durable, and not only at the second leader.

mod history;
mod runner;
mod steps;

use history::History;
use runner::check;

/// At most one node leads in a term (§5.2).
#[test]
fn election_safety() {
    check("Election Safety", |history| {
        history
            .pairs()
            .filter(|(a, b)| a.leads && b.leads && a.term == b.term)
            .all(|(a, b)| a.id == b.id)
    });
}

/// A leader keeps all of its entries for as long as it leads (§5.3).
#[test]
fn leader_append_only() {
    check("Leader Append-Only", |history| {
        history
            .transitions()
            .filter(|(before, after)| before.leads && after.leads && before.term == after.term)
            .all(|(before, after)| before.log.iter().all(|entry| after.has(entry)))
    });
}

/// Two logs with an entry of the same index and term are equal up to that entry (§5.3).
#[test]
fn log_matching() {
    check("Log Matching", |history| {
        history.pairs().all(|(a, b)| {
            let shared =
                a.log.iter().rfind(|own| b.entry(own.index).is_some_and(|it| it.term == own.term));
            shared.is_none_or(|shared| a.up_to(shared.index).all(|entry| b.has(entry)))
        })
    });
}

/// The leaders of all later terms have each committed entry (§5.4).
#[test]
fn leader_completeness() {
    check("Leader Completeness", |history| {
        history
            .pairs()
            .filter(|(node, leader)| leader.leads && leader.term > node.term)
            .all(|(node, leader)| node.up_to(node.commit).all(|entry| leader.has(entry)))
    });
}

/// No two nodes apply different entries at one index (§5.4.3).
#[test]
fn state_machine_safety() {
    check("State Machine Safety", |history| {
        history.pairs().all(|(a, b)| a.up_to(a.applied.min(b.applied)).all(|entry| b.has(entry)))
    });
}

/// A read reflects all that any node had applied when it began, and only committed entries (thesis §6.4).
#[test]
fn reads_are_linearizable() {
    check("Linearizable reads", |history| {
        history.reads.iter().all(|it| (it.applied_at_start..=it.commit_at_end).contains(&it.index))
    });
}

/// A cluster in which nothing happens has every property.
#[test]
fn cases_reach_second_leaders_and_truncated_logs() {
    let histories = runner::histories("Leader Completeness");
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
