//! Coverage chooses the bytes that `raft-wal/tests/arbitrary.rs` draws at random: they are a directory, which is
//! opened, and what comes of it is judged in the same way.

#![no_main]
#![allow(clippy::unwrap_used, reason = "a finding is a panic")]

#[path = "../../raft-wal/tests/support/mod.rs"]
mod support;
#[path = "../../raft-wal/tests/arbitrary"]
mod arbitrary {
    pub(crate) mod forge;
    pub(crate) mod interpreter;
    pub(crate) mod verdict;
}

use arbitrary::interpreter::build_directory;
use arbitrary::verdict::{Verdict, check_open_result, file_contents, open};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let directory = build_directory(input);
    let before = file_contents(&directory.disk);
    let outcome = open(&directory.disk, &directory.config);
    if check_open_result(&directory, outcome) == Verdict::Refused {
        assert!(file_contents(&directory.disk) == before, "refused, and changed");
    }
});
