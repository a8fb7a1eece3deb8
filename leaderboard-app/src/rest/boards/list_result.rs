//! The response to a list of changes, each of which is decided on its own.

use schemars::JsonSchema;
use serde::Serialize;

use super::scores::Reason;

/// An item of the list that has changed nothing.
#[derive(Serialize, JsonSchema)]
pub(super) struct RefusedItem<'a> {
    /// Its place in the list, from 0.
    pub(super) position: usize,
    pub(super) player: &'a str,
    pub(super) error: Reason,
}

/// What a list has changed.
#[derive(Serialize, JsonSchema)]
pub(super) struct ListResult<'a> {
    /// The log index of the entry that decided it; missing if no item was valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) index: Option<u64>,
    /// The number of items that were set.
    pub(super) changed: usize,
    /// The others, in the order of the list.
    pub(super) refused: Vec<RefusedItem<'a>>,
}
