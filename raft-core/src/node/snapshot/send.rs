//! Sending a snapshot. The peer requests a chunk by its offset. The node holds no snapshot's bytes,
//! so it gives its storage an *order* to read the chunk, and sends the chunk when the storage
//! answers.
//!
//! A peer gets one chunk for each request. If both ends have configured a window, the peer has a
//! [pipeline](super::pipeline) instead, which orders chunks ahead of the requests.
//!
//! A node answers in any role, because a transfer outlasts elections.

use bytes::Bytes;

use super::{FIRST_CHUNK_BYTES, Pipeline};
use crate::event::Ignored;
use crate::message::Message;
use crate::node::Node;
use crate::node::role::{Leader, Role};
use crate::progress::ReplicationMode;
use crate::snapshot::{ChunkOrder, SnapshotId};
use crate::types::NodeId;

impl Node {
    /// Notes the window that `peer` has announced. A member gets a pipeline with the smaller of its
    /// window and this node's, unless that is 0. A pipeline whose window is unchanged keeps its
    /// state.
    pub(in crate::node) fn track_peer_window(&mut self, peer: NodeId, bytes: u64) {
        let window = bytes.min(self.config.snapshot_window_bytes);
        let pipelines = &mut self.snapshots.pipelines;
        let members = self.configurations.current();
        if pipelines.iter().any(|it| (it.to, it.window_max) == (peer, window)) {
            return;
        }
        pipelines.retain(|it| it.to != peer && members.contains(it.to));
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
        let mut bytes_max =
            self.config.snapshot_chunk_bytes_max.min(id.length.saturating_sub(offset));
        let is_member = match &mut self.role {
            Role::Leader(Leader { peers, .. }) => {
                let peer = peers.iter_mut().find(|peer| peer.id == from);
                if let Some(ReplicationMode::Snapshot { held, .. }) =
                    peer.map(|peer| &mut peer.mode)
                {
                    // `held` is the offset of the peer's last request. The bytes that have arrived
                    // since show how much the link carries, so the next chunk is at most twice as
                    // long. A repeated request gets a short chunk, because the first copy may still
                    // be in flight.
                    let arrived = held.map_or(0, |held| offset.saturating_sub(held));
                    bytes_max = bytes_max.min(FIRST_CHUNK_BYTES.max(arrived.saturating_mul(2)));
                    *held = Some(offset);
                }
                peers.iter().any(|peer| peer.id == from)
            }
            _ => self.membership().contains(from),
        };
        if !is_member {
            return self.report_ignored_input(Some(from), Ignored::NotAMember);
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

        let bytes = bytes.filter(|bytes| !bytes.is_empty());
        let ChunkOrder { to, snapshot, offset, bytes_max: _ } = *order;
        if let Some(pipeline) = self.snapshots.pipelines.iter_mut().find(|it| it.to == to) {
            pipeline.on_sent(order, bytes.as_ref().map(|bytes| bytes.len() as u64));
        }
        self.send(to, Message::SnapshotChunk { snapshot, offset, bytes });
    }
}
