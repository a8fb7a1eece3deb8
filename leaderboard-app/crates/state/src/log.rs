//! The commands in the log, the responses to them, and their bytes.

pub mod batch;
pub mod codec;
pub mod command;
pub mod condition;
pub mod response;
pub mod undo;
