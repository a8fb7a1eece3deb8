//! The multiplexed connection to a node, opened when it is first needed and again when it broke.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::HeaderValue;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::mux::MuxClient;
use tokio::time::{Instant, timeout};
use tracing::debug;

/// Time limit for opening a multiplexed connection, with its greeting.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after a failed attempt to open a multiplexed connection.
const PAUSE: Duration = Duration::from_millis(250);

/// The pause before trying again with a node that does not support multiplexing: it may be
/// upgraded. The same before trying again without a key.
const PAUSE_WITHOUT_MUX: Duration = Duration::from_secs(30);

/// Holds the multiplexed connection to one node. While there is none, requests use separate
/// connections.
#[derive(Debug)]
pub(crate) struct MuxSlot {
    connector: Connector,
    state: Arc<Mutex<MuxState>>,
}

#[derive(Debug)]
enum MuxState {
    Closed {
        until: Option<Instant>,
    },
    /// The node has refused a connection without a key. One with a key need not wait.
    NeedsKey {
        until: Instant,
    },
    Opening,
    Open(Arc<MuxClient>),
}

impl MuxSlot {
    pub(crate) fn new(connector: Connector) -> Self {
        Self { connector, state: Arc::new(Mutex::new(MuxState::Closed { until: None })) }
    }

    /// The multiplexed connection to the node at `address`, if it is open. Otherwise begins to open
    /// one with this API key; any client's key will do, because each request on it carries its own.
    pub(crate) fn get_or_connect(
        &self,
        address: &NodeAddress,
        key: Option<&HeaderValue>,
    ) -> Option<Arc<MuxClient>> {
        let mut state = lock(&self.state);
        match &*state {
            MuxState::Open(mux) if !mux.is_closed() => return Some(Arc::clone(mux)),
            MuxState::Opening => return None,
            MuxState::Closed { until } if until.is_some_and(|until| Instant::now() < until) => {
                return None;
            }
            MuxState::NeedsKey { until } if key.is_none() && Instant::now() < *until => {
                return None;
            }
            MuxState::Open(_) | MuxState::Closed { .. } | MuxState::NeedsKey { .. } => {}
        }
        *state = MuxState::Opening;
        drop(state);
        let (connector, address) = (self.connector.clone(), address.clone());
        tokio::spawn(open_mux(Arc::clone(&self.state), connector, address, key.cloned()));
        None
    }

    /// The multiplexed connection, without opening one.
    pub(crate) fn get(&self) -> Option<Arc<MuxClient>> {
        match &*lock(&self.state) {
            MuxState::Open(mux) => Some(Arc::clone(mux)),
            _ => None,
        }
    }

    /// Stops using the multiplexed connection for new requests, because the node does not answer.
    /// Requests in progress keep it until they time out.
    pub(crate) fn invalidate(&self) {
        let mut state = lock(&self.state);
        if matches!(*state, MuxState::Open(_)) {
            *state = MuxState::Closed { until: None };
        }
    }
}

async fn open_mux(
    state: Arc<Mutex<MuxState>>,
    connector: Connector,
    address: NodeAddress,
    key: Option<HeaderValue>,
) {
    let has_key = key.is_some();
    let opened = timeout(OPEN_TIMEOUT, MuxClient::open(&connector, &address, key)).await;
    let next = match opened {
        Ok(Ok(Some(mux))) => {
            debug!(target: "leaderboard_app::balancer::line", node = %address, "a trunk is open");
            MuxState::Open(Arc::new(mux))
        }
        Ok(Ok(None)) => MuxState::Closed { until: Some(Instant::now() + PAUSE_WITHOUT_MUX) },
        Ok(Err(error)) if !has_key && error.kind() == ErrorKind::PermissionDenied => {
            MuxState::NeedsKey { until: Instant::now() + PAUSE_WITHOUT_MUX }
        }
        Ok(Err(_)) | Err(_) => MuxState::Closed { until: Some(Instant::now() + PAUSE) },
    };
    *lock(&state) = next;
}

fn lock(state: &Mutex<MuxState>) -> MutexGuard<'_, MuxState> {
    // A state is always replaced as a whole.
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
