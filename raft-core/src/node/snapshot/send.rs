//! Sending a snapshot. The peer requests a chunk by its offset. The node holds no snapshot's bytes,
//! so it gives its storage an *order* to read the chunk, and sends the chunk when the storage
//! answers.
//!
//! A peer gets one chunk for each request, unless both nodes have configured a *window*: a number
//! of bytes that may be in flight. Then the sender keeps a [pipeline](super::pipeline) for the
//! peer, which orders chunks ahead of the requests.
//!
//! A node answers in any role, because a transfer outlasts elections.

use bytes::Bytes;

use super::{FIRST_CHUNK_BYTES, Pipeline};
use crate::event::Ignored;
use crate::message::Message;
use crate::node::Node;
use crate::node::role::Role;
use crate::progress::ReplicationMode;
use crate::snapshot::{ChunkOrder, SnapshotId};
use crate::types::NodeId;

impl Node {
    /// Notes that `peer` accepts a window of `bytes`, and sets up its pipeline. The smaller of the
    /// two nodes' windows applies. A window of 0 turns pipelining off.
    pub(in crate::node) fn track_peer_window(&mut self, peer: NodeId, bytes: u64) {
        let window = bytes.min(self.config.snapshot_window_bytes);
        let pipelines = &mut self.snapshots.pipelines;
        let members = self.configurations.current();
        if pipelines.iter().any(|pipeline| pipeline.to == peer && pipeline.window_max == window) {
            return; // The window is unchanged, so the pipeline keeps its state.
        }
        // Drop the peer's old pipeline, and those of nodes that are no longer members.
        pipelines.retain(|pipeline| pipeline.to != peer && members.contains(pipeline.to));
        if window > 0 && members.contains(peer) {
            pipelines.push(Pipeline::new(peer, window));
        }
    }

    /// Handles a peer's request for a chunk of a snapshot.
    pub(in crate::node) fn on_snapshot_request(
        &mut self,
        from: NodeId,
        id: SnapshotId,
        offset: u64,
    ) {
        let is_member = match &self.role {
            Role::Leader(leader) => leader.peer(from).is_some(),
            _ => self.membership().contains(from),
        };
        if !is_member {
            return self.report_ignored_input(Some(from), Ignored::NotAMember);
        }

        let remaining_bytes = id.length.saturating_sub(offset);
        let mut bytes_max = self.config.snapshot_chunk_bytes_max.min(remaining_bytes);
        // A leader fits the chunk to the link. The bytes that have arrived since the peer's last
        // request show how much the link carries, and the next chunk is at most twice as long. So
        // a repeated request gets a short chunk, which matters if the first copy is still in
        // flight.
        if let Role::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peer_mut(from)
            && let ReplicationMode::Snapshot { held: last_offset, .. } = &mut peer.mode
        {
            let arrived = last_offset.map_or(0, |last_offset| offset.saturating_sub(last_offset));
            let link_limit = arrived.saturating_mul(2).max(FIRST_CHUNK_BYTES);
            bytes_max = bytes_max.min(link_limit);
            *last_offset = Some(offset);
        }

        if !self.snapshots.held.contains(id) || offset >= id.length {
            // A chunk without bytes tells the peer that the snapshot is gone.
            self.send(from, Message::SnapshotChunk { snapshot: id, offset, bytes: None });
            return self.report_ignored_input(Some(from), Ignored::StaleSnapshot);
        }

        // This request replaces an earlier one of the peer that still waits for the storage.
        self.snapshots.wanted.retain(|order| order.to != from);
        if let Some(pipeline) = self.snapshots.pipelines.iter_mut().find(|it| it.to == from) {
            pipeline.on_request(self.now, id, offset, &self.config);
        } else {
            self.snapshots.wanted.push(ChunkOrder { to: from, snapshot: id, offset, bytes_max });
        }
    }

    /// Sends a chunk that the storage has read for a peer. `bytes` is `None` if the storage no
    /// longer has the snapshot.
    pub(in crate::node) fn on_chunk_read(&mut self, order: &ChunkOrder, bytes: Option<Bytes>) {
        let reading = &mut self.snapshots.reading;
        let Some(place) = reading.iter().position(|open| open == order) else {
            return self.report_ignored_input(None, Ignored::StaleSnapshot);
        };
        reading.remove(place);

        // An empty chunk would make no progress, so it counts as a snapshot that is gone.
        let bytes = bytes.filter(|bytes| !bytes.is_empty());
        let ChunkOrder { to, snapshot, offset, bytes_max: _ } = *order;
        if let Some(pipeline) = self.snapshots.pipelines.iter_mut().find(|it| it.to == to) {
            pipeline.on_sent(order, bytes.as_ref().map(|bytes| bytes.len() as u64));
        }
        self.send(to, Message::SnapshotChunk { snapshot, offset, bytes });
    }
}
