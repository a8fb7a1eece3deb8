//! Whether peers are still there, for code that waits for their answers.
//!
//! A connection looks open for seconds after its peer has paused or lost its power. Better evidence
//! is a *receipt*, which a peer sends whenever bytes have reached it. A *ping* is a request whose
//! only purpose is to cause a receipt.

use std::time::Duration;

use raft_core::NodeId;
use raft_env::sync::lock;
use tokio::time::{Instant, sleep, timeout};

use super::Links;
use super::state::LinkState;
use crate::links::connect::KEEPALIVE_INTERVAL;

impl Links {
    /// Whether all these peers were present at the same time: each is connected, and has sent a
    /// receipt since the last of them connected. Pings the connected peers that have not, so that a
    /// later call can succeed.
    pub(crate) fn confirm_presence(&self, peers: &[NodeId]) -> bool {
        let links = self.read_links();
        let states = || peers.iter().filter_map(|peer| Some(&links.get(peer)?.state));
        let last_connected_at = states().filter_map(|link| *lock(&link.connected_at)).max();
        let mut present = 0;
        for link in states().filter(|link| link.is_connected()) {
            if last_connected_at.is_some_and(|at| link.urgent_timer.has_receipt_since(at)) {
                present += 1;
            } else {
                link.is_ping_due.notify_one();
            }
        }
        present == peers.len()
    }

    /// Waits until the *spare* is lost. The spare is the link's connection for entries, which other
    /// requests borrow while the peer accepts no new connections. It is lost when the link is down,
    /// or when the spare is stalled: it gets no receipts although the urgent connection does.
    pub(crate) async fn await_loss_of_spare(&self, peer: NodeId) {
        let Some(mut connected) = self.with_connected_link(peer, |link| link.connected.subscribe())
        else {
            return;
        };
        // Nothing signals a stall, so the loop polls for it.
        let is_usable = |link: &LinkState| !link.are_entries_stalled();
        while self.with_connected_link(peer, is_usable) == Some(true) {
            let has_disconnected = timeout(KEEPALIVE_INTERVAL, connected.changed()).await.is_ok();
            if has_disconnected {
                return;
            }
        }
    }

    /// Pings the peer again and again. Returns when a ping has had no receipt within `time`, or
    /// when the link is down after that time.
    pub(crate) async fn await_silence(&self, peer: NodeId, time: Duration) {
        loop {
            let asked = Instant::now();
            self.with_connected_link(peer, |link| link.is_ping_due.notify_one());
            sleep(time).await;
            let has_answered = |link: &LinkState| link.urgent_timer.has_receipt_since(asked);
            if self.with_connected_link(peer, has_answered) != Some(true) {
                return;
            }
        }
    }
}
