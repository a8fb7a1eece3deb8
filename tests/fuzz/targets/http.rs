//! Fuzzing of HTTP: bytes from a client, which are taken for requests over one connection.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| leaderboard_app::fuzz::requests(input));
