//! Model checking: explores every state that a few shipping `raft_core::Node`s can reach within
//! bounds, in every order of messages, timers, writes, crashes and requests. See `model/README.md`.
//!
//! `site.rs` is one node with its disk, and the only place that steps a node. `effects.rs` has the
//! invariants of a single node; `ghost.rs` has those between nodes, and the history that they need.
//! `model.rs` combines them and computes the successors of a state; `search.rs` explores all
//! states; `configurations.rs` has the bounds.
//!
//!     cargo test --test search model::                                   the nearest states
//!     cargo campaign --test search model:: -- --include-ignored          the small bounds
//!     MODEL=large cargo campaign --test search model:: -- --nocapture       a campaign
//!     MODEL_BOUNDS='messages=4 proposal=2' …                             within other bounds
//!     MODEL_LIMIT=1000000 …                                              gives up after so many states

#![allow(unreachable_pub, clippy::module_inception, reason = "modules of a test")]

mod action;
mod bounds;
mod configurations;
mod effects;
mod ghost;
mod interned;
mod local_events;
mod model;
mod rows;
mod search;
mod site;
mod steps;
mod table;

use configurations::{Configuration, Size};
use search::explore;

/// The quick suite visits at least so many states of each configuration, the nearest ones.
const QUICK_STATES: usize = 500;

fn model_check(configuration: impl Fn(Size) -> Configuration) {
    let size = match std::env::var("MODEL").as_deref() {
        Err(_) => Size::Small,
        Ok("large") => Size::Large,
        Ok(other) => panic!("MODEL is large or not set, not {other}"),
    };
    let Configuration { name, mut scope, prologue, sights, states_min } = configuration(size);
    let other_bounds = std::env::var("MODEL_BOUNDS").ok();
    if let Some(others) = &other_bounds {
        scope.bounds.apply_overrides(others).unwrap_or_else(|why| panic!("MODEL_BOUNDS: {why}"));
    }
    let is_exhaustive = test_size::is_full()
        || size == Size::Large
        || other_bounds.is_some()
        || std::env::var_os("MODEL_LIMIT").is_some();
    let report = explore(&scope, prologue, if is_exhaustive { usize::MAX } else { QUICK_STATES });
    println!(
        "{name}: {} states, {} transitions, depth {}, {:.1} s, {} sites, {} messages, {} steps, \
         {} MiB, collision {:.1e}, {} twins, {} of which differ in what does not count",
        report.states,
        report.transitions,
        report.depth,
        report.seconds,
        report.parts[0],
        report.parts[1],
        report.parts[2],
        report.bytes >> 20,
        report.collision_probability(),
        report.twins.0,
        report.twins.1,
    );
    if let Some(broken) = &report.broken {
        panic!("{name}: {}\n{}", broken.what, broken.path.join("\n"));
    }
    if !is_exhaustive {
        // The events that a configuration is about may lie deeper.
        assert!(report.states >= QUICK_STATES, "{name}: only {} states", report.states);
        return;
    }
    let missing: Vec<_> = sights.iter().filter(|&&sight| !report.covered(sight)).collect();
    if other_bounds.is_some() {
        return println!("{name}: never seen: {missing:?}");
    }
    assert!(missing.is_empty(), "{name}: never seen: {missing:?}");
    // Two nodes that count as the same state must behave the same, though they reached it in
    // different ways.
    assert!(report.twins.0 >= 500, "{name}: only {} twins", report.twins.0);
    assert!(report.states >= states_min, "{name}: only {} states", report.states);
}

#[test]
fn e1_elections_with_crashes_are_safe() {
    model_check(configurations::elections_scenario);
}

#[test]
fn e2_replication_with_loss_and_torn_write_is_safe() {
    model_check(configurations::replication_scenario);
}

#[test]
fn e3_joint_consensus_change_is_safe() {
    model_check(configurations::joint_consensus_scenario);
}

#[test]
fn e4_snapshot_racing_with_log_is_safe() {
    model_check(configurations::snapshot_scenario);
}

#[test]
fn e5_leadership_transfer_is_safe() {
    model_check(configurations::leadership_transfer_scenario);
}

#[test]
fn e6_reads_across_leader_change_are_fresh() {
    model_check(configurations::reads_scenario);
}

#[test]
fn e6_follower_reads_without_heartbeat_round_are_fresh() {
    model_check(configurations::reads_without_heartbeat_scenario);
}

#[test]
fn e7_reordered_write_receipts_are_safe() {
    model_check(configurations::reordered_writes_scenario);
}

#[test]
fn e8_stale_reply_to_reelected_leader_is_safe() {
    model_check(configurations::reelected_leader_scenario);
}

#[test]
fn e9_node_id_reuse_is_safe() {
    model_check(configurations::node_id_reuse_scenario);
}

#[test]
fn e10_return_of_replaced_node_is_safe() {
    model_check(configurations::replaced_node_returns_scenario);
}

/// Counted by number, the vote of the old node elects a leader that lacks a committed entry.
#[test]
fn e10_skipping_directory_id_check_breaks_election_safety() {
    let Configuration { mut scope, prologue, .. } =
        configurations::replaced_node_returns_scenario(Size::Small);
    scope.tells_origin = false;
    scope.bounds.apply_overrides("proposal=0 read=0").expect("these are bounds");
    let broken = explore(&scope, prologue, usize::MAX).broken.expect("an invariant breaks");
    let path = broken.path.join("\n");
    assert!(broken.what.starts_with("Election Safety"), "{}\n{path}", broken.what);
    assert!(path.contains("> n3@2 → n1 RequestVoteReply granted"), "{path}");
}
