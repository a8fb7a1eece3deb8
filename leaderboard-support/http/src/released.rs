//! The released items that the crate itself no longer uses, as conversions to [`model`](crate::model).
//! The other modules only re-export them, to keep their paths.

pub(crate) mod access;
pub mod args;
pub(crate) mod options;
pub(crate) mod problem;
mod routes;
#[cfg(test)]
mod tests;
