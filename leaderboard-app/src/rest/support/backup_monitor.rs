//! When a continuous backup last told this node that it is up to date. That is not in the log,
//! because the key of a backup may change nothing.

use std::sync::Mutex;
use std::time::Duration;

use metrics::Gauge;
use raft_env::sync::lock;
use raft_grpc::Timestamp;
use tokio::time::Instant;

pub(crate) struct BackupMonitor {
    reported: Mutex<Option<Instant>>,
    gauge: Gauge,
}

impl BackupMonitor {
    pub(crate) fn new() -> Self {
        metrics::describe_gauge!(
            "backup_current_timestamp_seconds",
            "When a continuous backup last told this node that it is up to date; 0 if none has since its start"
        );
        let gauge = metrics::gauge!("backup_current_timestamp_seconds");
        gauge.increment(0.0);
        Self { reported: Mutex::default(), gauge }
    }

    pub(crate) fn report(&self, now: Timestamp) {
        *lock(&self.reported) = Some(Instant::now());
        self.gauge.set(Duration::from_millis(now.0));
    }

    pub(crate) fn age(&self) -> Option<Duration> {
        lock(&self.reported).map(|it| it.elapsed())
    }
}
