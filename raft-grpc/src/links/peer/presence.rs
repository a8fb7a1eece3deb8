//! Waiting for a peer to be gone, for those who expect its answers.

use std::time::Duration;

use raft_core::NodeId;
use tokio::time::{Instant, sleep};

use super::Links;

impl Links {
    /// Returns when the link to this peer is down.
    pub(crate) async fn await_disconnection(&self, peer: NodeId) {
        if let Some(mut connected) = self.with_state(peer, |link| link.connected.subscribe()) {
            let _ = connected.changed().await; // A link that is dropped is down too.
        }
    }

    /// Returns when this peer has left a ping without a receipt for this time.
    pub(crate) async fn await_silence(&self, peer: NodeId, time: Duration) {
        loop {
            let asked = Instant::now();
            self.with_state(peer, |link| link.is_ping_due.notify_one());
            sleep(time).await;
            if self.with_state(peer, |link| link.urgent.has_receipt_since(asked)) != Some(true) {
                return;
            }
        }
    }
}
