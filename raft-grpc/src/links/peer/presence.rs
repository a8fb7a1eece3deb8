//! Waiting for a peer to be gone, for those who expect its answers.

use std::time::Duration;

use raft_core::NodeId;
use tokio::time::{Instant, sleep, timeout};

use super::Links;
use super::state::LinkState;
use crate::links::connect::KEEPALIVE_INTERVAL;

impl Links {
    /// Returns when the link to this peer is down, or its connection for entries is stalled.
    pub(crate) async fn await_loss_of_spare(&self, peer: NodeId) {
        let Some(mut connected) = self.with_state(peer, |link| link.connected.subscribe()) else {
            return;
        };
        while self.with_state(peer, LinkState::are_entries_stalled) == Some(false) {
            if timeout(KEEPALIVE_INTERVAL, connected.changed()).await.is_ok() {
                return;
            }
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
