//! The trunk to a node, opened when it is first needed and again when it broke.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::HeaderValue;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::mux::Trunk;
use tokio::time::{Instant, timeout};
use tracing::debug;

/// Time limit for opening a trunk.
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause after a failed attempt to open a trunk.
const PAUSE: Duration = Duration::from_millis(250);

/// The pause before trying again with a node that does not support trunks: it may be upgraded.
const PAUSE_WITHOUT_TRUNKS: Duration = Duration::from_secs(30);

/// Holds the trunk to one node. While there is none, requests use separate connections.
#[derive(Debug)]
pub(crate) struct TrunkSlot {
    connector: Connector,
    state: Arc<Mutex<TrunkState>>,
}

#[derive(Debug)]
enum TrunkState {
    Closed { until: Option<Instant> },
    Opening,
    Open(Arc<Trunk>),
}

impl TrunkSlot {
    pub(crate) fn new(connector: Connector) -> Self {
        Self { connector, state: Arc::new(Mutex::new(TrunkState::Closed { until: None })) }
    }

    /// The trunk to the node at `address`, if it is open. Otherwise begins to open one with this
    /// API key; any client's key will do, because each request on the trunk carries its own.
    pub(crate) fn trunk(
        &self,
        address: &NodeAddress,
        key: Option<&HeaderValue>,
    ) -> Option<Arc<Trunk>> {
        let mut state = lock(&self.state);
        match &*state {
            TrunkState::Open(trunk) if !trunk.is_closed() => return Some(Arc::clone(trunk)),
            TrunkState::Opening => return None,
            TrunkState::Closed { until } if until.is_some_and(|until| Instant::now() < until) => {
                return None;
            }
            TrunkState::Open(_) | TrunkState::Closed { .. } => {}
        }
        *state = TrunkState::Opening;
        drop(state);
        let (connector, address) = (self.connector.clone(), address.clone());
        tokio::spawn(open(Arc::clone(&self.state), connector, address, key.cloned()));
        None
    }

    /// Stops using the trunk for new requests, because the node does not answer. Requests in
    /// progress keep it until they time out.
    pub(crate) fn give_up(&self) {
        let mut state = lock(&self.state);
        if matches!(*state, TrunkState::Open(_)) {
            *state = TrunkState::Closed { until: None };
        }
    }
}

async fn open(
    state: Arc<Mutex<TrunkState>>,
    connector: Connector,
    address: NodeAddress,
    key: Option<HeaderValue>,
) {
    let opened = timeout(OPEN_TIMEOUT, Trunk::open(&connector, &address, key)).await;
    let next = match opened {
        Ok(Ok(Some(trunk))) => {
            debug!(target: "leaderboard_app::balancer::line", node = %address, "a trunk is open");
            TrunkState::Open(Arc::new(trunk))
        }
        Ok(Ok(None)) => TrunkState::Closed { until: Some(Instant::now() + PAUSE_WITHOUT_TRUNKS) },
        Ok(Err(_)) | Err(_) => TrunkState::Closed { until: Some(Instant::now() + PAUSE) },
    };
    *lock(&state) = next;
}

fn lock(state: &Mutex<TrunkState>) -> MutexGuard<'_, TrunkState> {
    // A state is always replaced as a whole.
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
