//! Many seeds, on several threads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use raft_env::sync::lock;

use crate::drills::usual_outage_max;
use crate::kinds::Kind;
use crate::scenario::{Report, run};

/// The sum of the runs.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Campaign {
    /// How many seeds have run.
    pub seeds: u64,
    /// Their virtual time.
    pub time: Duration,
    /// How often each kind of thing happened.
    pub kinds: BTreeMap<Kind, u64>,
    /// The operations of the clients, by kind and outcome.
    pub operations: BTreeMap<&'static str, u64>,
    /// How often the product has reached each branch that it marks as rare, and the clients each
    /// of their rare cases. Only those cases are listed with 0.
    pub probes: BTreeMap<&'static str, u64>,
    /// For how long writes have waited in the drills of each kind.
    outages: BTreeMap<Kind, Vec<Duration>>,
    /// The violation of each seed that has failed.
    pub failures: BTreeMap<u64, String>,
}

impl Campaign {
    /// Runs the seeds in order, unless the campaign `is_over` before. Calls `on_end` after each.
    pub fn run(
        seeds: Range<u64>,
        threads: usize,
        is_over: impl Fn(&Self) -> bool + Sync,
        on_end: impl Fn(u64, &Report) + Sync,
    ) -> Self {
        let (seeds, total) = (Mutex::new(seeds), Mutex::new(Self::default()));
        let next = || lock(&seeds).next().filter(|_| !is_over(&lock(&total)));
        std::thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(|| {
                    while let Some(seed) = next() {
                        let report = run(seed, false);
                        on_end(seed, &report);
                        lock(&total).add(seed, report);
                    }
                });
            }
        });
        std::mem::take(&mut lock(&total))
    }

    fn add(&mut self, seed: u64, report: Report) {
        self.seeds += 1;
        self.time += report.time;
        for (kind, count) in report.kinds {
            *self.kinds.entry(kind).or_default() += count;
        }
        for (operation, count) in report.operations {
            *self.operations.entry(operation).or_default() += count;
        }
        for (probe, count) in report.probes {
            *self.probes.entry(probe).or_default() += count;
        }
        for (kind, outage) in report.outages {
            self.outages.entry(kind).or_default().push(outage);
        }
        self.failures.extend(report.violation.map(|violation| (seed, violation)));
    }

    /// The median time for which writes have waited in the drills of each kind.
    #[must_use]
    pub fn median_outages(&self) -> BTreeMap<Kind, Duration> {
        let median = |mut times: Vec<Duration>| {
            times.sort_unstable();
            times[times.len() / 2]
        };
        self.outages.iter().map(|(&kind, times)| (kind, median(times.clone()))).collect()
    }

    /// The drills in which three of four outages are longer than the manual says. Elections vary too
    /// much to ask for more of a few samples.
    #[must_use]
    pub fn slow_failovers(&self) -> Vec<Kind> {
        let is_slow = |(kind, times): &(&Kind, &Vec<Duration>)| {
            4 * times.iter().filter(|it| **it > usual_outage_max(**kind)).count() > 3 * times.len()
        };
        self.outages.iter().filter(is_slow).map(|(kind, _)| *kind).collect()
    }

    /// The kinds that have never happened.
    #[must_use]
    pub fn uncovered_event_kinds(&self) -> Vec<Kind> {
        Kind::ALL.iter().filter(|kind| !self.kinds.contains_key(kind)).copied().collect()
    }
}

/// The command that shows the trace of a seed.
#[must_use]
pub fn replay_command(seed: u64) -> String {
    format!("tests/service/simulation/run --replay {seed}")
}
