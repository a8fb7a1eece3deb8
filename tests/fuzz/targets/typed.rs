//! Fuzzing of a typed state machine: bytes from a peer or a disk, which are taken for a command, a
//! response or a snapshot.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| raft_grpc::fuzz::typed(input));
