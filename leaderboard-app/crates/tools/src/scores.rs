//! Commands for boards, players and scores.

pub(crate) mod bench;
pub(crate) mod boards;
mod condition;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod input;
pub(crate) mod players;
pub(crate) mod requests;
mod rules;
mod score_input;
pub(crate) mod seasons;
mod standing;
pub(crate) mod style;
pub(crate) mod submit;
pub(crate) mod watch;
