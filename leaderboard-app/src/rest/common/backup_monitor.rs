//! What a continuous backup last told this node about its archive. That is not in the log,
//! because the key of a backup may change nothing. A restart keeps only that there is a backup.

use std::sync::Mutex;
use std::time::Duration;

use leaderboard_app_ops::health::view::TroubleView;
use leaderboard_app_ops::health::{BACKUP_TROUBLE_TIME, BackupTrouble};
use metrics::Gauge;
use raft_env::sync::lock;
use raft_grpc::Timestamp;
use tokio::time::Instant;

use crate::data_dir::{DataDir, StoredTime};

/// How often the time of a report is stored.
const STORE_INTERVAL: Duration = Duration::from_hours(1);

/// A start forgets a backup that has been silent for so long: it has been ended for good.
const SILENCE_MAX: Duration = Duration::from_hours(7 * 24);

pub(crate) struct BackupMonitor {
    reported: Mutex<Option<Instant>>,
    trouble: Mutex<Option<(BackupTrouble, Instant)>>,
    gauge: Gauge,
    stored: StoredTime,
    last_stored: Mutex<Option<Instant>>,
}

impl BackupMonitor {
    pub(crate) async fn load(dir: DataDir, now: Timestamp) -> Self {
        metrics::describe_gauge!(
            "backup_current_timestamp_seconds",
            "When a continuous backup last told this node that it is up to date and healthy; 0 if none has since its start"
        );
        let gauge = metrics::gauge!("backup_current_timestamp_seconds");
        gauge.increment(0.0);
        let stored = StoredTime::new(dir, "backup-seen");
        let is_expected = stored.age(now).await.is_some_and(|age| age < SILENCE_MAX);
        // Its silence counts from now, because it could not reach this node meanwhile.
        let reported = Mutex::new(is_expected.then(Instant::now));
        Self { reported, trouble: Mutex::default(), gauge, stored, last_stored: Mutex::default() }
    }

    fn store_if_due(&self, now: Timestamp) {
        let mut last = lock(&self.last_stored);
        if last.is_none_or(|it| it.elapsed() >= STORE_INTERVAL) {
            *last = Some(Instant::now());
            let stored = self.stored.clone();
            tokio::spawn(async move { stored.set(Some(now)).await });
        }
    }

    pub(crate) fn report(&self, now: Timestamp) {
        let mut trouble = lock(&self.trouble);
        if trouble.is_some_and(|it| it.1.elapsed() < BACKUP_TROUBLE_TIME) {
            return;
        }
        *trouble = None;
        *lock(&self.reported) = Some(Instant::now());
        self.store_if_due(now);
        self.gauge.set(Duration::from_millis(now.0));
    }

    pub(crate) fn report_trouble(&self, trouble: BackupTrouble) {
        *lock(&self.trouble) = Some((trouble, Instant::now()));
    }

    pub(crate) fn trouble(&self) -> Option<TroubleView> {
        let (kind, at) = (*lock(&self.trouble))?;
        Some(TroubleView { kind: kind.name().to_owned(), age_seconds: at.elapsed().as_secs() })
    }

    pub(crate) fn age(&self) -> Option<Duration> {
        lock(&self.reported).map(|it| it.elapsed())
    }
}
