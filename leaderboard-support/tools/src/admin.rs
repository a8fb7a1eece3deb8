//! Commands for operators: `status`, `members`, `transfer`, `snapshot` and `backup`.

pub(crate) mod backup;
pub(crate) mod members;
pub(crate) mod snapshot;
pub(crate) mod status;
pub(crate) mod survey;
pub(crate) mod transfer;
