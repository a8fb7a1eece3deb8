//! An archive: the directory of a continuous backup. A base and the entries after it give the state
//! at any index.
//!
//! | file | content |
//! |---|---|
//! | `ARCHIVE` | the [`manifest`] |
//! | `base-<index>.backup` | a *base*: an ordinary backup |
//! | `log-<index>-<term>-<time>` | a *segment*: [batches](leaderboard_app_state::log::batch::LogBatch) of the entries after the entry in its name |
//! | `log-….unlisted-<number>` | a segment that the writer, when it started, found beyond the log that the manifest lists |
//!
//! **The manifest names only what is durable, and nothing else counts.** So a torn write is never
//! taken for damage, and a truncated file is never taken for the end of the log.
//!
//! After a crash or an error, the writer begins a new segment. The old segment may have a torn
//! tail, which no reader sees: a segment counts only up to the entry at which the next one begins.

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
