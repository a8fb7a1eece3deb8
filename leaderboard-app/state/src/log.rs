//! The commands in the log.

pub mod change;
pub mod command;
pub mod condition;

/// The versions of commands. The second one has all changes.
pub(crate) const VERSION: u8 = 1;
pub(crate) const VERSION_2: u8 = 2;
