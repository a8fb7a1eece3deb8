//! Opens connections to one node.

use std::error::Error;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::connector::{Connector, HttpConnection};
use raft_env::net::root_cause;
use raft_env::sync::lock;
use tokio::sync::watch;
use tokio::time::Instant;

/// For so long, further requests share a failure, so that a dead node costs no connect for each of
/// them. It is less than the pause between two rounds of one request.
const FAILURE_AGE_MAX: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Dialer {
    connector: Connector,
    pub(crate) address: NodeAddress,
    last_failure: Mutex<Option<(Instant, ConnectError)>>,
    /// Connects that are older than this begin anew when it is set.
    restart_age: watch::Sender<Duration>,
}

/// Why there is no connection. The node has seen no request.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot connect: {chain}")]
pub(crate) struct ConnectError {
    chain: String,
    pub(crate) root_cause: String,
}

impl Dialer {
    pub(crate) fn new(connector: Connector, address: NodeAddress) -> Arc<Self> {
        Arc::new(Self {
            connector,
            address,
            last_failure: Mutex::new(None),
            restart_age: watch::Sender::default(),
        })
    }

    pub(crate) async fn connect(&self) -> Result<HttpConnection, ConnectError> {
        if let Some((at, error)) = &*lock(&self.last_failure)
            && at.elapsed() < FAILURE_AGE_MAX
        {
            return Err(error.clone());
        }
        self.connect_with_restarts().await.map_err(|error| {
            let error = ConnectError::new(error.get_ref().map_or(&error, |inner| inner));
            *lock(&self.last_failure) = Some((Instant::now(), error.clone()));
            error
        })
    }

    /// For when the node is back: a connect from its outage may hang while new ones work.
    pub(crate) fn restart_older_than(&self, age: Duration) {
        self.restart_age.send_replace(age);
    }

    async fn connect_with_restarts(&self) -> std::io::Result<HttpConnection> {
        let mut age = self.restart_age.subscribe();
        loop {
            let begun = Instant::now();
            let outdated =
                async { while age.changed().await.is_ok() && begun.elapsed() < *age.borrow() {} };
            tokio::select! {
                biased;
                connected = self.connector.connect(&self.address) => return connected,
                () = outdated => {}
            }
        }
    }
}

impl ConnectError {
    pub(crate) fn new(error: &(dyn Error + 'static)) -> Self {
        Self { chain: error_chain(error), root_cause: root_cause(error) }
    }
}

/// The error and its causes on one line, because only a cause says "connection refused".
pub(crate) fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let _ = write!(text, ": {error}");
        cause = error.source();
    }
    text
}
