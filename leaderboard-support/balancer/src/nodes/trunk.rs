//! The trunk: the multiplexed connection to a node, opened when it is first needed and again when it broke.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method};
use leaderboard_app_http::mux::{MuxClient, RequestHead};
use leaderboard_app_http::routes::LIVEZ;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout_at};
use tracing::debug;

use crate::config::OPEN_TIMEOUT;
use crate::nodes::dialer::Dialer;

/// The pause after a failed upgrade.
const PAUSE: Duration = Duration::from_millis(250);

/// The pause before trying again with a node that does not support multiplexing: it may be
/// upgraded. The same before trying again without a key.
const PAUSE_WITHOUT_MUX: Duration = Duration::from_secs(30);

/// For so long, one ping stands for those of all waiting requests.
const PING_AGE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Trunk {
    pub(crate) client: MuxClient,
    pinged_at: Mutex<Option<Instant>>,
}

/// Holds the trunk to one node.
#[derive(Debug)]
pub(crate) struct TrunkSlot {
    dialer: Arc<Dialer>,
    state: watch::Sender<State>,
}

#[derive(Debug)]
enum State {
    Closed,
    /// The node takes connections, but the upgrade has failed. If it `needs_key`, a request with a
    /// key may try again at once.
    Refused {
        until: Instant,
        needs_key: bool,
    },
    Opening {
        since: Instant,
    },
    /// Opening after a refusal. It will probably fail again, so no request waits for it.
    Retrying,
    Open(Arc<Trunk>),
}

impl Trunk {
    /// Waits for any answer of the node, or until the trunk takes no more requests.
    pub(crate) async fn ping(&self) {
        let mut pinged_at = self.pinged_at.lock().await;
        if pinged_at.is_none_or(|at| at.elapsed() > PING_AGE_MAX) {
            let (target, headers) = (&PathAndQuery::from_static(LIVEZ.pattern), &HeaderMap::new());
            let ping = RequestHead { method: &Method::GET, target, headers, instead: None };
            let _ = self.client.exchange(&ping, &[]).await;
            *pinged_at = Some(Instant::now());
        }
    }
}

impl TrunkSlot {
    pub(crate) fn new(dialer: Arc<Dialer>) -> Self {
        Self { dialer, state: watch::Sender::new(State::Closed) }
    }

    /// The trunk, if it is open.
    pub(crate) fn get(&self) -> Option<Arc<Trunk>> {
        self.state.borrow().trunk()
    }

    /// Begins to open the trunk with this API key, if that is due. Any client's key will do, because
    /// each request on it carries its own.
    pub(crate) fn start_opening(&self, key: Option<&HeaderValue>) {
        let is_due = self.state.send_if_modified(|state| {
            let now = Instant::now();
            *state = match state {
                State::Closed => State::Opening { since: now },
                State::Open(trunk) if trunk.client.is_closed() => State::Opening { since: now },
                State::Refused { needs_key: true, .. } if key.is_some() => {
                    State::Opening { since: now }
                }
                State::Refused { until, .. } if now >= *until => State::Retrying,
                _ => return false,
            };
            true
        });
        if is_due {
            let (state, dialer, key) = (self.state.clone(), Arc::clone(&self.dialer), key.cloned());
            tokio::spawn(async move {
                state.send_replace(open(&dialer, key).await);
            });
        }
    }

    /// Waits for the end of the current opening, but only until that has lasted for `limit`.
    pub(crate) async fn wait_while_opening(&self, limit: Duration) {
        let mut state = self.state.subscribe();
        let State::Opening { since } = *state.borrow_and_update() else { return };
        let _ = timeout_at(since + limit, state.changed()).await;
    }

    /// Waits until the trunk is open.
    pub(crate) async fn wait_open(&self) -> Arc<Trunk> {
        let mut state = self.state.subscribe();
        loop {
            if let Some(trunk) = state.borrow_and_update().trunk() {
                return trunk;
            }
            // This cannot fail, because `self` holds the sender.
            let _ = state.changed().await;
        }
    }

    /// Gives later requests a new trunk. Requests in progress keep the old one until they time out.
    pub(crate) fn invalidate(&self) {
        self.state.send_if_modified(|state| {
            let is_open = matches!(state, State::Open(_));
            if is_open {
                *state = State::Closed;
            }
            is_open
        });
    }
}

impl State {
    fn trunk(&self) -> Option<Arc<Trunk>> {
        match self {
            Self::Open(trunk) if !trunk.client.is_closed() => Some(Arc::clone(trunk)),
            _ => None,
        }
    }
}

async fn open(dialer: &Dialer, key: Option<HeaderValue>) -> State {
    let (end, has_key) = (Instant::now() + OPEN_TIMEOUT, key.is_some());
    // The waiting requests get the error from the dialer.
    let Ok(Ok(connection)) = timeout_at(end, dialer.connect()).await else { return State::Closed };
    let refused = |pause, needs_key| State::Refused { until: Instant::now() + pause, needs_key };
    match timeout_at(end, MuxClient::open_on(connection, &dialer.address, key)).await {
        Ok(Ok(Some(client))) => {
            debug!(target: "leaderboard_app::balancer::line", node = %dialer.address, "a trunk is open");
            State::Open(Arc::new(Trunk { client, pinged_at: Mutex::new(None) }))
        }
        Ok(Ok(None)) => refused(PAUSE_WITHOUT_MUX, false),
        Ok(Err(error)) if !has_key && error.kind() == ErrorKind::PermissionDenied => {
            refused(PAUSE_WITHOUT_MUX, true)
        }
        Ok(Err(_)) | Err(_) => refused(PAUSE, false),
    }
}
