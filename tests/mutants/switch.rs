//! Turns on the mutant whose number is in `MUTANT`. Without that variable the code behaves as
//! written, and reports each mutant that would have made a difference.
//!
//! Only the woven copy of `raft-core` has this module.

extern crate std;

use std::io::Write;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

const MUTANTS_MAX: usize = 1 << 14;

static ACTIVE: LazyLock<Option<usize>> =
    LazyLock::new(|| std::env::var("MUTANT").ok()?.parse().ok());
static REPORTED: [AtomicBool; MUTANTS_MAX] = [const { AtomicBool::new(false) }; MUTANTS_MAX];

#[inline(never)]
pub(crate) fn pick(mutant: usize, original: bool, mutated: bool) -> bool {
    if let Some(active) = *ACTIVE {
        return if active == mutant { mutated } else { original };
    }
    if original != mutated && !REPORTED[mutant].swap(true, Ordering::Relaxed) {
        // The test harness would capture `eprintln!`.
        writeln!(std::io::stderr(), "infected by {mutant}").expect("the runner reads to the end");
    }
    original
}
