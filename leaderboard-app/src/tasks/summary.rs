//! The summary of the state in `/v1/cluster`. That must answer even while the state machine is busy or
//! hangs, and then reports what the state was last.

use std::time::Duration;

use leaderboard_app_state::agreement::Difference;
use leaderboard_app_state::encoding::digest::Digest;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::version::Version;
use raft_grpc::{Consistency, LogIndex, LogPosition, RaftHandle};
use tokio::sync::watch;

/// How long a report waits for the state.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_millis(200);

/// How often the summary is renewed if nobody asks for it.
const INTERVAL: Duration = Duration::from_secs(1);

/// The state right after one entry.
#[derive(Clone, Copy)]
pub(crate) struct StateSummary {
    pub(crate) applied: LogPosition,
    pub(crate) digest: Digest,
    pub(crate) difference: Option<Difference>,
    /// How far the time of the boards is ahead of the clocks.
    pub(crate) ahead: Duration,
    pub(crate) commands: Version,
}

/// The newest summary that this node has made.
pub(crate) struct SummaryCache {
    raft: RaftHandle<Leaderboard>,
    last: watch::Sender<StateSummary>,
}

impl SummaryCache {
    pub(crate) fn new(raft: RaftHandle<Leaderboard>) -> Self {
        let (applied, digest) = (LogPosition::ZERO, Leaderboard::default().digest());
        let empty = StateSummary {
            applied,
            digest,
            difference: None,
            ahead: Duration::ZERO,
            commands: Version::BASE,
        };
        Self { raft, last: watch::Sender::new(empty) }
    }

    /// Of the current state, or else the last one.
    pub(crate) async fn current_or_cached(&self) -> StateSummary {
        // A stale read would wait for the whole replay after a start.
        if let Ok(state) =
            self.raft.read_within(Consistency::AtLeast(LogIndex(0)), READ_TIMEOUT).await
        {
            self.last.send_replace(StateSummary {
                applied: state.applied(),
                digest: state.digest(),
                difference: state.agreement().difference(),
                ahead: state.ahead_of(self.raft.time()),
                commands: state.command_version(),
            });
        }
        self.cached()
    }

    pub(crate) fn cached(&self) -> StateSummary {
        *self.last.borrow()
    }

    /// Keeps the last summary recent, until the node stops.
    pub(crate) async fn run(&self, mut stopping: watch::Receiver<bool>) {
        loop {
            if self.last.borrow().applied.index < self.raft.watch_status().borrow().raft.applied {
                self.current_or_cached().await;
            }
            if tokio::time::timeout(INTERVAL, stopping.wait_for(|it| *it)).await.is_ok() {
                return;
            }
        }
    }
}
