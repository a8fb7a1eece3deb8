//! Fuzzing of protobuf: bytes from a peer, which are taken for a frame of envelopes, a hello,
//! or answers to what was forwarded.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| raft_grpc::fuzz::bytes(input));
