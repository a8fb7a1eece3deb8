//! How far a viewer, or a stream from a node, has got.

use std::sync::Arc;

use bytes::Bytes;
use leaderboard_app_http::stream::{self, Bookmark, RelayedRow};

pub(super) type List = stream::List<RelayedRow>;

/// A list, and the log entry that it reflects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ListAtIndex {
    pub(super) index: u64,
    pub(super) list: Arc<List>,
}

impl ListAtIndex {
    pub(super) fn from_snapshot(json: &str) -> Option<Self> {
        let (index, list) = List::from_snapshot(json)?;
        Some(Self { index, list: Arc::new(list) })
    }

    /// `None` if the delta does not fit this list.
    pub(super) fn after_delta(&self, json: &str) -> Option<Self> {
        let (index, list, _) = self.list.after_delta(json)?;
        Some(Self { index, list: Arc::new(list) })
    }

    pub(super) fn encode_bookmark(&self, leader: Option<u64>) -> Bytes {
        Bookmark { index: self.index, leader }.encode()
    }
}
