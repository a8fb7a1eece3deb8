//! The load generator of `leaderboard bench` and of the launcher: it sends requests on a schedule,
//! or as fast as they are answered.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};

const NO_PANIC: &str = "a request does not panic, and only a drop ends it";

/// Dropping it ends the requests that are under way.
pub(crate) struct LoadGenerator<T> {
    schedule: Option<Interval>,
    connections: usize,
    requests: JoinSet<T>,
}

impl<T: Send + 'static> LoadGenerator<T> {
    /// `rate` is in requests per second. `missed` decides about those that find no free connection.
    pub(crate) fn new(connections: usize, rate: Option<u64>, missed: MissedTickBehavior) -> Self {
        let schedule = rate.map(|rate| {
            let mut schedule = interval(Duration::from_secs(1).div_f64(rate as f64));
            schedule.set_missed_tick_behavior(missed);
            schedule
        });
        Self { schedule, connections, requests: JoinSet::new() }
    }

    /// Waits until a request is due, and a connection is free. Returns when it was due. `record` gets
    /// the results of earlier requests.
    pub(crate) async fn next_due(&mut self, mut record: impl FnMut(T)) -> Instant {
        let due = match &mut self.schedule {
            Some(schedule) => Some(schedule.tick().await),
            None => None,
        };
        while let Some(result) = self.requests.try_join_next() {
            record(result.expect(NO_PANIC));
        }
        if self.requests.len() >= self.connections
            && let Some(result) = self.requests.join_next().await
        {
            record(result.expect(NO_PANIC));
        }
        due.unwrap_or_else(Instant::now)
    }

    pub(crate) fn send(&mut self, request: impl Future<Output = T> + Send + 'static) {
        self.requests.spawn(request);
    }

    /// The results of the requests that are under way.
    pub(crate) async fn finish(self) -> Vec<T> {
        self.requests.join_all().await
    }
}
