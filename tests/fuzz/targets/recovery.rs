//! Coverage chooses the bytes that `tests/raft/wal/arbitrary.rs` draws at random: they are a directory, which is
//! opened, and what comes of it is judged in the same way.

#![no_main]

use libfuzzer_sys::fuzz_target;
use wal_tests::arbitrary::interpreter::build_directory;
use wal_tests::arbitrary::verdict::{Verdict, check_open_result, file_contents, open};

fuzz_target!(|input: &[u8]| {
    let directory = build_directory(input);
    let before = file_contents(&directory.disk);
    let outcome = open(&directory.disk, &directory.config);
    if check_open_result(&directory, outcome) == Verdict::Refused {
        assert!(file_contents(&directory.disk) == before, "refused, and changed");
    }
});
