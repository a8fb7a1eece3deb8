//! The rankings that subscribers follow.
//!
//! `list` is what a subscriber has, `feed` one ranking for all its subscribers, and `streams` has all
//! feeds. The events are those of `leaderboard_app_http::stream`.

pub(crate) mod feed;
pub(crate) mod list;
pub(crate) mod streams;
