//! The *mux*: the multiplexed connection to a node, opened when it is first needed and again when it broke.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method};
use leaderboard_app_http::mux::{MuxClient, RequestHead};
use leaderboard_app_http::routes::LIVEZ;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tracing::debug;

use crate::config::OPEN_TIMEOUT;
use crate::nodes::dialer::Dialer;

/// The pause after a failed upgrade.
const PAUSE: Duration = Duration::from_millis(250);

/// The pause before trying again with a node that does not support multiplexing: it may be
/// upgraded. The same before trying again without a key.
const PAUSE_WITHOUT_MUX: Duration = Duration::from_secs(30);

/// How much longer than its four round trips an opening may take while the node answers probes.
const OPEN_DELAY_MAX: Duration = Duration::from_millis(500);

/// For so long, one ping stands for those of all waiting requests.
const PING_AGE_MAX: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct MuxConnection {
    pub(crate) client: MuxClient,
    ping: watch::Sender<Ping>,
}

#[derive(Debug)]
enum Ping {
    Unsent,
    Pending,
    Answered(Instant),
}

/// Holds the multiplexed connection to one node.
#[derive(Debug)]
pub(crate) struct MuxSlot {
    dialer: Arc<Dialer>,
    state: watch::Sender<State>,
}

#[derive(Debug)]
enum State {
    Closed,
    /// The node takes connections, but the upgrade has failed.
    Refused {
        until: Instant,
    },
    /// The node has refused the upgrade with this key, so a request with another may try at once.
    Denied {
        until: Instant,
        key: Option<HeaderValue>,
    },
    Opening {
        /// When the node first passed a probe meanwhile. Until then it may have been frozen.
        answers_since: Option<Instant>,
    },
    /// Opening after a refusal, or for too long. It will probably fail, so no request waits for it.
    Doubtful,
    Open(Arc<MuxConnection>),
}

impl MuxConnection {
    /// Waits for any answer of the node, or until the connection takes no more requests.
    pub(crate) async fn ping(self: &Arc<Self>) {
        let mut ping = self.ping.subscribe();
        let is_due = self.ping.send_if_modified(|ping| match ping {
            Ping::Pending => false,
            Ping::Answered(at) if at.elapsed() <= PING_AGE_MAX => false,
            Ping::Unsent | Ping::Answered(_) => {
                *ping = Ping::Pending;
                true
            }
        });
        if is_due {
            // A task of its own, because the other requests need the answer even if this one ends.
            tokio::spawn(Arc::clone(self).send_ping());
        }
        let _ = ping.wait_for(|ping| matches!(ping, Ping::Answered(_))).await;
    }

    async fn send_ping(self: Arc<Self>) {
        let (target, headers) = (&PathAndQuery::from_static(LIVEZ.pattern), &HeaderMap::new());
        let ping = RequestHead { method: &Method::GET, target, headers, instead: None };
        // Without waiters it ends too, or it would keep a dead connection open.
        let unwanted = async {
            let give_up = |ping: &mut Ping| {
                let is_unwanted = self.ping.is_closed();
                if is_unwanted {
                    *ping = Ping::Unsent;
                }
                is_unwanted
            };
            while !self.ping.send_if_modified(give_up) {
                self.ping.closed().await;
            }
        };
        tokio::select! {
            biased;
            _ = self.client.exchange(&ping, &[]) => {
                self.ping.send_replace(Ping::Answered(Instant::now()));
            }
            () = unwanted => {}
        }
    }
}

impl MuxSlot {
    pub(crate) fn new(dialer: Arc<Dialer>) -> Self {
        Self { dialer, state: watch::Sender::new(State::Closed) }
    }

    /// The connection, if it is open.
    pub(crate) fn get(&self) -> Option<Arc<MuxConnection>> {
        self.state.borrow().mux()
    }

    /// Opens the connection with this API key if that is due, and waits for an opening that is not
    /// doubtful. Any client's key will do, because each request on the connection carries its own.
    pub(crate) async fn try_open(&self, key: Option<&HeaderValue>) {
        self.start_opening(key);
        self.wait_while_opening().await;
        // One client's wrong key must not send all waiting requests to separate connections.
        if matches!(*self.state.borrow(), State::Denied { .. }) {
            self.start_opening(key);
        }
        self.wait_while_opening().await;
    }

    fn start_opening(&self, key: Option<&HeaderValue>) {
        let mut is_second_key = false;
        let is_due = self.state.send_if_modified(|state| {
            let now = Instant::now();
            *state = match state {
                State::Closed => State::Opening { answers_since: None },
                State::Open(mux) if mux.client.is_closed() => {
                    State::Opening { answers_since: None }
                }
                State::Denied { key: denied, until } if key.is_some() && key != denied.as_ref() => {
                    is_second_key = denied.is_some() && now < *until;
                    State::Opening { answers_since: None }
                }
                State::Refused { until } | State::Denied { until, .. } if now >= *until => {
                    State::Doubtful
                }
                _ => return false,
            };
            true
        });
        if is_due {
            let (state, dialer, key) = (self.state.clone(), Arc::clone(&self.dialer), key.cloned());
            tokio::spawn(async move {
                state.send_replace(match open(&dialer, key).await {
                    // Otherwise two wrong keys would alternate without any pause.
                    State::Denied { until, .. } if is_second_key => State::Refused { until },
                    next => next,
                });
            });
        }
    }

    async fn wait_while_opening(&self) {
        let mut state = self.state.subscribe();
        if matches!(*state.borrow_and_update(), State::Opening { .. }) {
            let _ = state.changed().await;
        }
    }

    /// The node has passed a probe in this time, so an opening that takes much longer is stuck.
    pub(crate) fn on_probe_passed(&self, round_trip: Duration) {
        let limit = OPEN_DELAY_MAX + 4 * round_trip;
        self.state.send_if_modified(|state| {
            let State::Opening { answers_since } = state else { return false };
            let is_stuck = answers_since.get_or_insert_with(Instant::now).elapsed() > limit;
            if is_stuck {
                *state = State::Doubtful;
            }
            is_stuck
        });
    }

    /// Waits until the connection is open.
    pub(crate) async fn wait_open(&self) -> Arc<MuxConnection> {
        let mut state = self.state.subscribe();
        loop {
            if let Some(mux) = state.borrow_and_update().mux() {
                return mux;
            }
            // This cannot fail, because `self` holds the sender.
            let _ = state.changed().await;
        }
    }

    /// Gives later requests a new connection. Requests in progress keep the old one until they time
    /// out.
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
    fn mux(&self) -> Option<Arc<MuxConnection>> {
        match self {
            Self::Open(mux) if !mux.client.is_closed() => Some(Arc::clone(mux)),
            _ => None,
        }
    }
}

async fn open(dialer: &Dialer, mut key: Option<HeaderValue>) -> State {
    let end = Instant::now() + OPEN_TIMEOUT;
    // The waiting requests get the error from the dialer.
    let Ok(Ok(connection)) = timeout_at(end, dialer.connect()).await else { return State::Closed };
    match timeout_at(end, MuxClient::open_on(connection, &dialer.address, key.clone())).await {
        Ok(Ok(Some(client))) => {
            debug!(node = %dialer.address, "a trunk is open");
            State::Open(Arc::new(MuxConnection { client, ping: watch::Sender::new(Ping::Unsent) }))
        }
        Ok(Ok(None)) => State::Refused { until: Instant::now() + PAUSE_WITHOUT_MUX },
        Ok(Err(error)) if error.kind() == ErrorKind::PermissionDenied => {
            let pause = if key.is_some() { PAUSE } else { PAUSE_WITHOUT_MUX };
            if let Some(key) = &mut key {
                key.set_sensitive(true); // `Debug` must not show it.
            }
            State::Denied { until: Instant::now() + pause, key }
        }
        Ok(Err(_)) | Err(_) => State::Refused { until: Instant::now() + PAUSE },
    }
}
