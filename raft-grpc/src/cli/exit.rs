//! Exit codes of a program, which never change their meaning.

use std::fmt::Display;
use std::io::ErrorKind;

use raft_wal::WalError;

use crate::api::rescue::RescueError;
use crate::error::{Fatal, StartError};

/// Any error of your own code.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The command has failed.
pub const FAILED: u8 = 1;
/// The options are wrong.
pub const BAD_USAGE: u8 = 2;
/// Going on could lose data: a foreign data directory, a damaged log.
pub const REFUSED_FOR_SAFETY: u8 = 3;
/// The disk has failed.
pub const DISK_FAILURE: u8 = 4;

/// Why a command ended without success.
#[derive(Debug)]
pub struct Failure {
    /// One of the constants above.
    pub exit_code: u8,
    /// What happened, and what to do.
    pub message: String,
}

impl Failure {
    pub(super) fn new(exit_code: u8, message: impl Display) -> Self {
        Self { exit_code, message: message.to_string() }
    }
}

/// The exit code of a node that cannot start, or of a restore.
#[must_use]
pub fn code_of(error: &StartError) -> u8 {
    match error {
        StartError::Config(_) => BAD_USAGE,
        StartError::Backup(why) if why.kind() == ErrorKind::AlreadyExists => REFUSED_FOR_SAFETY,
        _ if error.is_safety_refusal() => REFUSED_FOR_SAFETY,
        _ if error.is_disk_failure() => DISK_FAILURE,
        _ => FAILED,
    }
}

/// The exit code of a node that had to stop.
#[must_use]
pub fn code_of_fatal(error: &Fatal) -> u8 {
    match error {
        Fatal::Disk(WalError::TooManyOpenFiles { .. }) => FAILED,
        Fatal::Disk(_) | Fatal::DiskHangs => DISK_FAILURE,
        Fatal::UnknownCommand { .. }
        | Fatal::UnreadableCommand { .. }
        | Fatal::LostDirectory { .. }
        | Fatal::NoFounder { .. }
        | Fatal::OnlyInitialMember(_)
        | Fatal::Contradicted { .. } => REFUSED_FOR_SAFETY,
        _ => FAILED,
    }
}

/// The exit code of a rescue that has made no backup.
#[must_use]
pub fn code_of_rescue(error: &RescueError) -> u8 {
    match error {
        RescueError::Log(error) if error.is_safety_refusal() => REFUSED_FOR_SAFETY,
        RescueError::Log(error) if error.is_disk_failure() => DISK_FAILURE,
        _ => FAILED,
    }
}
