//! The rankings that subscribers follow, and the server-sent events that describe their changes.
//!
//! `list` is what a subscriber has, `delta` the difference between two lists, and `messages` the
//! encoded events. `feed` is one ranking for all its subscribers, and `streams` has all feeds.

pub(crate) mod delta;
pub(crate) mod feed;
pub(crate) mod list;
pub(crate) mod messages;
pub(crate) mod streams;
