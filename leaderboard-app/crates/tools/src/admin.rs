//! Commands for operators: `status`, `members`, `transfer` and `snapshot`.

pub(crate) mod members;
pub(crate) mod snapshot;
pub(crate) mod status;
pub(crate) mod survey;
pub(crate) mod transfer;
