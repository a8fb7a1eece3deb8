//! The commands in the log: their one model, its bytes, and the released types, which convert to it.

#[doc(hidden)]
pub mod admin;
pub(crate) mod batch;
pub mod change;
pub(crate) mod codec;
pub mod command;
pub mod condition;
pub(crate) mod model;
pub(crate) mod response;
#[doc(hidden)]
pub mod trim;
