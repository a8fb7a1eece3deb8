//! The size of a test run. `cargo test` is the quick suite, and `cargo test -- --include-ignored` the
//! full one: the flag that adds the slow tests also gives the random and exhaustive ones all their cases.

mod seeds;

use std::fmt::Debug;

pub use seeds::{has_default_seeds, replay_command, replayed_seed, run_seeds};

/// The quick suite runs one of so many cases.
pub const DIVISOR: usize = 32;

/// Whether this is the full suite, or its slow tests alone.
#[must_use]
pub fn is_full() -> bool {
    std::env::args_os().any(|argument| argument == "--include-ignored" || argument == "--ignored")
}

/// One value for each suite, where a [`share`] would be too much or too little.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    if is_full() { full } else { quick }
}

/// How many cases to run, of a test that has so many in the full suite. Rounds up.
#[must_use]
pub fn share<N>(full: N) -> N
where
    N: TryInto<usize, Error: Debug> + TryFrom<usize, Error: Debug>,
{
    let full = full.try_into().expect("a number of cases is not negative");
    let cases = if is_full() { full } else { full.div_ceil(DIVISOR) };
    N::try_from(cases).expect("a share is at most the whole")
}

/// The cases to run of an exhaustive test: the first one, and others from the whole range.
pub fn sample<T>(cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    let is_full = is_full();
    // Each block of cases gives another one of its places. A fixed step would hit only aligned offsets.
    let is_drawn = move |at: usize| is_full || at % DIVISOR == at / DIVISOR % DIVISOR;
    cases.into_iter().enumerate().filter(move |(at, _)| is_drawn(*at)).map(|(_, case)| case)
}
