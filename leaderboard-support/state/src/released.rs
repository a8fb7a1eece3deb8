//! The released items that the crate itself no longer uses, as conversions to [`model`](crate::model).
//! The other modules only re-export them, to keep their paths.

#[doc(hidden)]
pub mod admin;
pub mod change;
pub mod command;
mod leaderboard;
pub(crate) mod reply;
#[doc(hidden)]
pub mod trim;
