//! The names that mark an unfinished restore from a backup. No log begins beside them.

use crate::error::OpenError;
use crate::identity::IDENTITY_FILE;

/// The subdirectory in which a restore writes the log.
pub const WRITING: &str = "restore.incomplete";

/// The same subdirectory while its files move up, `IDENTITY` last.
pub const MOVING: &str = "restore.moving";

/// An empty file that stays while a restore writes the log to a disk without subdirectories.
pub const IN_PLACE: &str = "restore.in-place";

/// Refuses a directory that lacks a part of its backup. A subdirectory beside `IDENTITY` is only a
/// leftover.
pub(crate) fn check_not_interrupted(names: &[String]) -> Result<(), OpenError> {
    let has = |name: &str| names.iter().any(|it| it == name);
    let sync_markers: &[_] =
        if has(IDENTITY_FILE) { &[IN_PLACE] } else { &[IN_PLACE, MOVING, WRITING] };
    let mark = sync_markers.iter().find(|it| has(it));
    mark.map_or(Ok(()), |file| Err(OpenError::InterruptedRestore { file }))
}
