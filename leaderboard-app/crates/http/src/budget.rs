//! Budgets of bytes: for the bodies of requests, and for answers that wait for their clients.
//!
//! Nothing waits for one budget while it holds a share of the same one, and a share is given back
//! when its owner is dropped.

mod answers;
mod bodies;
mod held_body;
mod pool;
#[cfg(test)]
mod tests;

pub use answers::{AnswerBudget, AnswerKind};
pub use bodies::{BodyBudget, BodyLease, NoRoomForBody};
pub use pool::BytePool;
pub(crate) use pool::{Lease, Recipient, RecipientProgress};
