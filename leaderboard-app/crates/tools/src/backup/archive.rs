//! An archive: the directory of a continuous backup. A base and the entries after it give the state
//! at any index.
//!
//! | file | content |
//! |---|---|
//! | `ARCHIVE` | the [`manifest`] |
//! | `base-<index>.backup` | a *base*: an ordinary backup |
//! | `log-<index>-<term>-<time>` | a *segment*: [batches](leaderboard_app_state::log::batch::LogBatch) of the entries after that one |
//! | `log-….unlisted-<number>` | a segment that a start has found beyond the end of the manifest |
//!
//! **The manifest names only what is durable, and nothing else counts.** So a torn write is never
//! taken for damage, nor a cut file for the end. No file is continued after a crash or an error: a
//! segment ends where the next one begins.

pub(crate) mod directory;
pub(crate) mod erasures;
mod files;
pub(crate) mod manifest;
pub(crate) mod point;
pub(crate) mod replay;
mod retention;
pub(crate) mod scrub;
pub(crate) mod source;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod writer;
