//! The bandwidth of links, and the traffic on each. A link sends one message after the other,
//! except heartbeats, which a transport lets overtake.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Entry, Envelope, Instant, Message, NodeId};

use super::Simulation;
use crate::machine::Workload;

/// The size of a message without its entries and its piece of a snapshot.
const HEAD_BYTES: u64 = 50;
/// An urgent message waits for at most so much data that is already on the wire.
const FRAME_BYTES: u64 = 1_500;

/// The traffic on each link.
#[derive(Default)]
pub(super) struct LinkUsage {
    /// When each link will be free.
    busy: BTreeMap<(NodeId, NodeId), Instant>,
    /// How many bytes of entries and snapshots each link was given since the counters were cleared.
    pub(super) carried: BTreeMap<(NodeId, NodeId), u64>,
}

impl<W: Workload> Simulation<W> {
    /// How long it takes to send all of a message.
    pub(super) fn transmission_delay(&mut self, envelope: &Envelope) -> Duration {
        let link = (envelope.from, envelope.to);
        let payload = match &envelope.message {
            Message::AppendEntries { entries, .. } => entries.iter().map(Entry::size_bytes).sum(),
            Message::SnapshotChunk { bytes: Some(bytes), .. } => bytes.len() as u64,
            _ => 0,
        };
        *self.wires.carried.entry(link).or_default() += payload;
        let Some(bandwidth) = self.options.bandwidth.filter(|_| self.chaos) else {
            return Duration::ZERO;
        };
        let takes = |bytes: u64| Duration::from_nanos(bytes * 1_000_000_000 / bandwidth);
        let (now, all) = (self.cluster.now, takes(HEAD_BYTES + payload));
        let busy = self.wires.busy.entry(link).or_default();
        let queued = busy.since(now);
        if payload == 0 {
            return queued.min(takes(FRAME_BYTES)) + all;
        }
        *busy = now.after(queued + all);
        queued + all
    }
}
