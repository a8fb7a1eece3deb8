//! The effects of a load on the rest of the service: cheap requests, elections, memory and processes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leaderboard_app_ledger::Ledger;
use rustix::process::Signal;
use service_bench::Failure;
use service_bench::client::connection::Proxy;
use service_bench::cluster::{Cluster, view};
use service_bench::process::Process;
use tokio::time::{sleep, timeout};

use super::data::CHEAP_BOARD;
use crate::overload::call::Play;
use crate::overload::load::{Callers, Counts, Load, Pace};

pub const CALLER_TIMEOUT: Duration = Duration::from_secs(6);

const CHEAP_PER_SECOND: f64 = 50.0;
const CHEAP_CONNECTIONS: usize = 300;

const TICK: Duration = Duration::from_millis(100);
const TERM_TIMEOUT: Duration = Duration::from_secs(2);

/// A process with more is killed, before the machine runs out of memory.
const RESIDENT_MIB_MAX: u64 = 4096;

/// How long calls took to succeed, with their retries. One that never did counts until the load's end.
pub struct Waits {
    pub median: Duration,
    pub worst: Duration,
    pub calls: usize,
    pub successes: usize,
    /// The failed attempts of the whole load, by their cause.
    pub errors: BTreeMap<String, u64>,
}

impl Waits {
    /// Of the calls that began before `until`, in a load that has just stopped.
    pub fn new(counts: Counts, until: Instant) -> Self {
        let (calls, now) = (|| counts.calls.iter().filter(|it| it.0 < until), Instant::now());
        let mut waits: Vec<_> = calls().map(|(begin, end)| end.unwrap_or(now) - *begin).collect();
        waits.sort_unstable();
        Self {
            median: waits.get(waits.len() / 2).copied().unwrap_or_default(),
            worst: waits.last().copied().unwrap_or_default(),
            calls: waits.len(),
            successes: calls().filter(|it| it.1.is_some()).count(),
            errors: counts.errors,
        }
    }
}

pub struct Harm {
    pub cheap: Waits,
    /// The new terms; `None` if no node answers.
    pub elections: Option<u64>,
    pub proxy_mib: u64,
    pub node_mib: u64,
    pub ended: Vec<String>,
}

pub struct Watch<'a> {
    cluster: &'a Cluster,
    term: Option<u64>,
    /// By the name of the process. One that ends takes its own record along.
    peaks: BTreeMap<String, u64>,
    cheap: Option<Load>,
}

impl<'a> Watch<'a> {
    pub async fn start(cluster: &'a Cluster) -> Result<Self, Failure> {
        cluster.processes().iter().try_for_each(Process::reset_peak)?;
        Ok(Self { term: term(cluster).await, cluster, peaks: BTreeMap::new(), cheap: None })
    }

    pub fn start_cheap_calls(&mut self, at: &[Proxy], ledger: Ledger) -> Result<(), Failure> {
        let callers = Callers {
            work: Arc::new(Play { board: CHEAP_BOARD }),
            connections: CHEAP_CONNECTIONS,
            attempt_timeout: CALLER_TIMEOUT,
            reconnect: false,
        };
        self.cheap = Some(Load::start(at, callers, Pace::PerSecond(CHEAP_PER_SECOND), ledger)?);
        Ok(())
    }

    /// Waits for this time, and returns the successes per second of the load.
    pub async fn measure(&mut self, load: &Load, time: Duration) -> Result<f64, Failure> {
        let (before, begin) = (load.successes(), Instant::now());
        while let Some(left) = time.checked_sub(begin.elapsed()) {
            sleep(left.min(TICK)).await;
            for process in self.cluster.processes() {
                let Some(memory) = process.memory() else { continue };
                if memory.mib > RESIDENT_MIB_MAX {
                    process.signal(Signal::KILL)?;
                }
                self.peaks.insert(process.name, memory.peak_mib);
            }
        }
        Ok((load.successes() - before) as f64 / begin.elapsed().as_secs_f64())
    }

    /// Counts the cheap calls that began before `until`, and returns their ledger too.
    pub async fn finish(self, until: Instant) -> (Harm, Ledger) {
        let (counts, ledger) = self.cheap.map(Load::stop).unwrap_or_default();
        let cheap = Waits::new(counts, until);
        let terms = term(self.cluster).await.zip(self.term);
        let peak = |of_nodes| {
            let peaks = self.peaks.iter().filter(|(name, _)| name.starts_with("node") == of_nodes);
            peaks.map(|(_, peak)| *peak).max().unwrap_or_default()
        };
        let harm = Harm {
            cheap,
            elections: terms.map(|(now, before)| now.saturating_sub(before)),
            proxy_mib: peak(false),
            node_mib: peak(true),
            ended: self.cluster.ended(),
        };
        (harm, ledger)
    }
}

/// The highest term of the nodes that answer.
async fn term(cluster: &Cluster) -> Option<u64> {
    let ask = async |node| Some(timeout(TERM_TIMEOUT, view(node)).await.ok()?.ok()?.term);
    join_all(cluster.nodes.iter().map(ask)).await.into_iter().flatten().max()
}
