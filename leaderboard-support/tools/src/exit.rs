//! Exit codes of the program, which never change their meaning.

use raft_grpc::StartError;

/// The command has failed.
pub const FAILED: u8 = 1;
/// The options are wrong.
pub const BAD_USAGE: u8 = 2;
/// Going on could lose data: a foreign data directory, a damaged log.
pub const REFUSED_FOR_SAFETY: u8 = 3;
/// The disk has failed.
pub const DISK_FAILURE: u8 = 4;
/// An import has changed nothing, because an earlier one has counted all its rows.
pub const ALREADY_COUNTED: u8 = 5;

/// Why a command ended without success.
#[derive(Debug)]
pub struct Failure {
    /// One of the constants above.
    pub exit_code: u8,
    /// What happened, and what to do.
    pub message: String,
}

/// The exit code of a node that cannot start.
#[must_use]
pub fn code_of(error: &StartError) -> u8 {
    match error {
        StartError::Config(_) => BAD_USAGE,
        _ if error.is_safety_refusal() => REFUSED_FOR_SAFETY,
        _ if error.is_disk_failure() => DISK_FAILURE,
        _ => FAILED,
    }
}
