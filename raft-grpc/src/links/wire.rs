//! The code that `proto/generate` makes from `proto/raft.proto`. Only this crate uses it;
//! `convert.rs` and `handshake.rs` check and interpret the fields.
#![allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::cloned_instead_of_copied,
    clippy::match_same_arms,
    clippy::needless_pass_by_value,
    clippy::semicolon_if_nothing_returned,
    clippy::too_many_lines,
    reason = "generated code"
)]

include!("wire/raft.v1.rs");

/// The compiled `proto/raft.proto`, for gRPC reflection.
pub(crate) const DESCRIPTORS: &[u8] = include_bytes!("wire/raft.bin");

#[test]
fn generated_code_matches_proto_checksum() {
    let checksum = crc32c::crc32c(include_bytes!("../../proto/raft.proto"));
    assert_eq!(checksum, CHECKSUM, "run cargo run --manifest-path proto/generate/Cargo.toml");
}
