//! The same configuration and inputs give the same outputs, byte for byte: in every run, in debug and in
//! release builds, on every machine.
//!
//! A cluster goes through everything that the protocol can do, driven by numbers from a seed, and a
//! digest covers all outputs. Run it with and without `--release`: both must give the digest below.
//! A change of the protocol's behaviour changes the digest; the test then prints the new one.

use std::fmt::Write as _;

use crate::random_run::{Digest, RandomRun};
use raft_core::Instant;

/// The digest of the runs with the seeds 1 to 8. Replace it after an intended change of the
/// protocol.
const EXPECTED: u64 = 14_616_228_668_192_980_440;

const STEPS: usize = 10_000;

#[test]
fn same_inputs_give_same_outputs() {
    let (mut digest, mut installs, mut committed, mut changes) = (Digest(0), 0, 0, 0);
    for seed in 1..=8 {
        let run = || {
            let mut run = RandomRun::new(seed, Instant::default(), Some(1_000));
            (0..STEPS).for_each(|_| run.step());
            run
        };
        let first = run();
        if seed <= test_size::share(8) {
            assert!(first.digest == run().digest, "seed {seed} does not do the same twice");
        }
        write!(digest, "{}", first.digest.0).expect("a digest takes all");
        installs += first.installs;
        committed += first.committed;
        changes += first.changes;
    }
    let rich = installs > 5 && committed > 2_000 && changes > 20;
    assert!(
        rich,
        "{installs} installs, {committed} committed, {changes} changes: too little to tell"
    );
    assert_eq!(digest.0, EXPECTED, "if the protocol was meant to change, this is its new digest");
}
