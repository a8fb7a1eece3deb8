//! Exit codes of the program, which never change their meaning.

pub use raft_grpc::cli::exit::{
    BAD_USAGE, DISK_FAILURE, FAILED, Failure, REFUSED_FOR_SAFETY, code_of, code_of_fatal,
    code_of_rescue,
};

/// An import has changed nothing, because an earlier one has counted all its rows.
pub const ALREADY_COUNTED: u8 = 5;

/// An import has changed nothing, because all its rows are refused. The same command gets the same
/// refusals, so a script must not wait for it to succeed.
pub const ALL_REFUSED: u8 = 6;
