//! The replicated state of the leaderboard: pure and deterministic, changed only by commands in log
//! order.
//!
//! | module | contents |
//! |---|---|
//! | [`leaderboard`] | the state machine: all boards and idempotency keys |
//! | [`board`], [`board_time`], [`rules`], [`calendar`], [`zone`] | one board: its seasons, its time, its rules |
//! | [`ranking`] | players in order: scores, ranks, names, the counted B+tree |
//! | [`idempotency`] | idempotency keys, which make writes exactly-once |
//! | [`bans`], [`hiding`], [`correction`], [`spelling`] | moderation, and names that look alike |
//! | [`log`], [`version`] | the commands in the log, and their versions |
//! | [`outcome`], [`reply`] | what a command has done, and how that is stored |
//! | [`staging`], [`erasure_mark`] | boards that are being restored, and the erasures that they may lack |
//! | [`encoding`], [`snapshot`], [`backup`] | the state as bytes, and its digest |
//! | [`describe`], [`text`] | changes, scores and times in words, for audit lines and histories |
//! | [`memory`] | how much memory the state takes, and which writes add to it |
//! | [`agreement`] | whether all nodes have the same state |

pub mod agreement;
pub mod backup;
pub mod bans;
pub mod board;
pub mod board_time;
mod boards;
pub mod calendar;
mod collector;
pub mod correction;
pub mod describe;
mod discard;
pub mod encoding;
pub mod erasure_mark;
mod hash_index;
pub mod hiding;
pub mod idempotency;
pub mod leaderboard;
pub mod log;
pub mod memory;
mod omissions;
pub mod outcome;
pub mod ranking;
pub mod reply;
pub mod rules;
pub mod snapshot;
pub mod spelling;
mod staff_changes;
pub mod staging;
pub mod text;
pub mod types;
pub mod version;
pub mod zone;
