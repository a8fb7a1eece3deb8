//! Runs the first example that the documentation names, which asserts what it claims.

#[path = "../examples/election_by_hand.rs"]
mod election_by_hand;

#[test]
fn election_by_hand_example_passes_its_assertions() {
    election_by_hand::main().unwrap();
}
