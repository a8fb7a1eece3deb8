//! What nodes tell each other beside their messages. [`Message`](crate::Message) can get no new
//! field, and this type can.

/// What a node tells its peers beside its messages: from [`Node::report`](crate::Node::report) to
/// [`Node::note_report`](crate::Node::note_report). The default stands for a peer that tells nothing.
/// A report that is lost, late or wrong costs only speed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
#[non_exhaustive]
pub struct PeerReport {
    /// Its [`Config::snapshot_window_bytes`](crate::Config::snapshot_window_bytes).
    pub snapshot_window_bytes: u64,
}
