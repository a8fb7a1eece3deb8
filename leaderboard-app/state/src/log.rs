//! The commands in the log.

#[doc(hidden)]
pub mod admin;
pub mod change;
pub mod command;
pub mod condition;
#[doc(hidden)]
pub mod trim;

/// The versions of commands. Only changes have the later ones.
pub(crate) const VERSION: u8 = 1;
pub(crate) const VERSION_2: u8 = 2;
pub(crate) const VERSION_3: u8 = 3;
