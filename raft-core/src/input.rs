//! The inputs of a node.

use bytes::Bytes;

use crate::snapshot::{ChunkOrder, Snapshot, SnapshotId};
use crate::types::{LogIndex, NodeId};
use crate::write::Receipt;

/// An event for [`Node::step`](crate::Node::step); feed events in the order in which they happened.
/// Messages go to [`Node::receive`](crate::Node::receive).
#[derive(Debug)]
pub enum Input {
    /// [`Node::deadline`](crate::Node::deadline) has passed. Early, late or needless calls are
    /// harmless.
    Timer,
    /// The process of a peer has probably ended: its machine refuses connections. If the peer
    /// leads, its followers need not wait for an election timeout. This is a hint that may be late,
    /// repeated or wrong: a node that hears from a leader goes on following it. It has no effect on
    /// a node that is configured for [leases](crate::Config::lease_clock_drift_ppm), which rely on
    /// that timeout.
    PeerGone(NodeId),
    /// The link to a peer has come up. A request for a pre-vote that was sent before may have been
    /// lost, so a node that still waits for that peer's answer asks again within a heartbeat
    /// interval. Like [`PeerGone`](Self::PeerGone), this is a hint that may be wrong. It shortens
    /// no wait for a leader or for an election.
    PeerConnected(NodeId),
    /// A write became durable.
    Written(Receipt),
    /// The state machine has applied all entries up to this index, or restored a snapshot that
    /// contains them.
    Applied(LogIndex),
    /// Snapshot taken: the state machine's own snapshot is durable, with the base that
    /// [`Node::snapshot_base`](crate::Node::snapshot_base) returned for it (§7): the node compacts
    /// the log before it.
    #[doc(alias = "SnapshotTaken")]
    SnapshotCut(Snapshot),
    /// The storage has read a chunk of a stored snapshot, as requested in
    /// [`Output::chunks`](crate::Output::chunks).
    ChunkRead {
        /// The chunk read request.
        order: ChunkOrder,
        /// The chunk, or `None` if the snapshot no longer exists.
        bytes: Option<Bytes>,
    },
    /// The storage durably holds the first `bytes` bytes of a snapshot that the node receives. This
    /// is the answer to [`Output::incoming`](crate::Output::incoming).
    /// The full length means that the storage has verified the digest. If the digest is wrong, the
    /// storage discards the snapshot and reports zero.
    #[doc(alias = "SnapshotStored")]
    SnapshotHeld {
        /// The snapshot.
        snapshot: SnapshotId,
        /// How many bytes.
        bytes: u64,
    },
}
