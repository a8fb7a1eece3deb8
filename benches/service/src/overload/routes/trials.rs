//! The loads of one row, on a cluster of its own.

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leaderboard_app_ledger::Ledger;
use service_bench::Failure;
use service_bench::client::connection::Proxy;
use service_bench::cluster::{Cluster, wait_until_ready};
use service_bench::process::{Process, own_processor_time};

use super::data::CHEAP_BOARD;
use super::list::{Ask, Row, Size};
use super::requests::Requests;
use super::watch::{CALLER_TIMEOUT, Harm, Waits, Watch};
use crate::overload::load::{Callers, Counts, Load, Pace};
use crate::overload::scores;
use crate::overload::trials::{
    BACK_SECONDS, BACK_SHARE, CAPACITY_CONNECTIONS, CONNECTIONS_MAX, RECOVERY_SECONDS_MAX,
};

const SECOND: Duration = Duration::from_secs(1);

/// So few connections overload nothing. They measure until they have so many successes.
const FEW_CONNECTIONS: usize = 8;
const FEW_SUCCESSES: u64 = 5;

const SLOW_READERS: usize = 1500;
/// A node takes 1,024 connections, and must have some left for the other callers.
const SLOW_READERS_AT_NODE: usize = 600;
const SLOW_PER_SECOND_MAX: f64 = 500.0;
const QUICK_CONNECTIONS: usize = 100;

/// The baseline that few connections get.
#[derive(Clone, Copy)]
pub struct Ease {
    pub per_second: f64,
    /// The processor time of all nodes for one success.
    pub cost: Duration,
    pub answer_bytes: usize,
}

pub struct Overload {
    pub capacity: f64,
    pub served: f64,
    /// `None` if the service does not come back.
    pub back: Option<Duration>,
    pub counts: Counts,
    /// How many processors the load itself took during the overload.
    pub processors: f64,
    pub harm: Harm,
}

pub struct SlowReaders {
    /// How many began, and their failed attempts.
    pub slow: Waits,
    pub quick: Waits,
    pub harm: Harm,
}

pub struct Trials {
    row: &'static Row,
    cluster: Cluster,
    requests: Arc<Requests>,
    /// How long the overload lasts.
    length: Duration,
    ledger: Ledger,
    cheap_ledger: Ledger,
    /// Whether a trial has left work or memory behind.
    is_used: bool,
    is_well: bool,
}

impl Trials {
    pub async fn new(cluster: Cluster, row: &'static Row, seconds: u8) -> Result<Self, Failure> {
        row.data.fill(&cluster.nodes[0]).await?;
        let length = SECOND * seconds.into();
        Ok(Self {
            row,
            requests: Arc::new(Requests::new(row)),
            length: if row.size == Size::Small { length * 2 / 3 } else { length },
            ledger: Ledger::default(),
            cheap_ledger: Ledger::default(),
            is_used: false,
            cluster,
            is_well: true,
        })
    }

    pub async fn at_ease(&mut self) -> Result<Ease, Failure> {
        // A node with this memory runs one import at a time.
        let connections = if self.row.ask == Ask::File { 1 } else { FEW_CONNECTIONS };
        let callers = self.callers(connections, CALLER_TIMEOUT);
        let nodes = &self.cluster.processes()[..self.cluster.nodes.len()];
        let used = || nodes.iter().map(Process::processor_time).sum::<Duration>();
        let ledger = mem::take(&mut self.ledger);
        let load = Load::start(&self.cluster.proxies, callers, Pace::ClosedLoop, ledger)?;
        // The balancer must first find its nodes.
        let begin = Instant::now();
        while load.measure(SECOND / 20).await == 0.0 && begin.elapsed() < 2 * CALLER_TIMEOUT {}
        let (begin, before, used_before) = (Instant::now(), load.successes(), used());
        load.measure(self.length / 8).await;
        while load.successes() < before + FEW_SUCCESSES && begin.elapsed() < CALLER_TIMEOUT {
            load.measure(SECOND / 20).await;
        }
        let (successes, time) = ((load.successes() - before) as f64, begin.elapsed());
        let (used, counts) = (used().saturating_sub(used_before), self.stop(load));
        if successes == 0.0 {
            return Err(format!("no call succeeds; errors {:?}", counts.errors).into());
        }
        let (per_second, cost) = (successes / time.as_secs_f64(), used.div_f64(successes));
        Ok(Ease { per_second, cost, answer_bytes: counts.answer_bytes })
    }

    /// Measures the capacity, and offers three times as much, and then a third.
    pub async fn overload(&mut self, ease: Ease) -> Result<Overload, Failure> {
        let (length, proxies) = (self.length, self.cluster.proxies.clone());
        let steady = self.callers(CAPACITY_CONNECTIONS, CALLER_TIMEOUT);
        let flood = self.callers(CONNECTIONS_MAX, (length / 2).min(CALLER_TIMEOUT));
        let mut watch = Watch::start(&self.cluster).await?;

        let load = Load::start(&proxies, steady, Pace::ClosedLoop, mem::take(&mut self.ledger))?;
        watch.measure(&load, length / 16).await?;
        // If these connections overload the service, their rate would make the rest too easy.
        let capacity = watch.measure(&load, length / 4).await?.max(ease.per_second);
        let (_, ledger) = load.stop();

        watch.start_cheap_calls(&proxies, mem::take(&mut self.cheap_ledger))?;
        let load = Load::start(&proxies, flood, Pace::PerSecond(3.0 * capacity), ledger)?;
        let used = own_processor_time();
        watch.measure(&load, length / 2).await?;
        let served = watch.measure(&load, length / 2).await? / capacity;
        let (end, processors) =
            (Instant::now(), (own_processor_time() - used).div_duration_f64(length));
        load.set_rate(capacity / 3.0);
        let running = (length / 4).clamp(SECOND, SECOND * BACK_SECONDS as u32);
        let back = recovery(&mut watch, &load, capacity / 3.0, running).await?;
        let (counts, harm);
        (counts, self.ledger) = load.stop();
        (harm, self.cheap_ledger) = watch.finish(end).await;
        (self.is_used, self.is_well) = (true, back.is_some() && harm.elections.is_some());
        Ok(Overload { capacity, served, back, counts, processors, harm })
    }

    /// Slow readers arrive at half of the rate that the service has served, and quick ones at a tenth.
    pub async fn slow_readers(
        &mut self,
        ease: Ease,
        at_node: bool,
    ) -> Result<SlowReaders, Failure> {
        if mem::replace(&mut self.is_used, true) {
            self.cluster.restart().await?;
        }
        let (proxies, connections) = match at_node {
            true => (vec![self.cluster.nodes[0].clone()], SLOW_READERS_AT_NODE),
            false => (self.cluster.proxies.clone(), SLOW_READERS),
        };
        let slow_proxies = proxies.iter().map(Proxy::over_http1).collect::<Result<Vec<_>, _>>()?;
        let work = Arc::new(Requests::of_slow_readers(self.row));
        let slow = Callers { work, connections, attempt_timeout: 60 * SECOND, reconnect: true };
        let quick = self.callers(QUICK_CONNECTIONS, CALLER_TIMEOUT);
        let pace =
            |share: f64| Pace::PerSecond(share * ease.per_second.min(2.0 * SLOW_PER_SECOND_MAX));

        let mut watch = Watch::start(&self.cluster).await?;
        let slow = Load::start(&slow_proxies, slow, pace(0.5), Ledger::default())?;
        watch.measure(&slow, self.length / 4).await?;
        watch.start_cheap_calls(&proxies, mem::take(&mut self.cheap_ledger))?;
        let quick = Load::start(&proxies, quick, pace(0.1), Ledger::default())?;
        watch.measure(&slow, self.length / 4).await?;
        // The last calls get time to succeed, while the slow readers stay.
        let end = Instant::now();
        watch.measure(&slow, self.length / 12).await?;
        let quick = Waits::new(quick.stop().0, end);
        let harm;
        (harm, self.cheap_ledger) = watch.finish(end).await;
        self.is_well = harm.elections.is_some();
        Ok(SlowReaders { slow: Waits::new(slow.stop().0, Instant::now()), quick, harm })
    }

    /// Fails if a write is lost, doubled, or applied in spite of a refusal.
    pub async fn check_writes(&mut self) -> Result<(), Failure> {
        if !self.is_well || !self.cluster.ended().is_empty() {
            self.cluster.restart().await?;
        }
        wait_until_ready(&self.cluster.nodes).await?;
        if !self.ledger.is_empty() {
            scores::check(&self.cluster, &self.ledger, self.requests.board()).await?;
        }
        scores::check(&self.cluster, &self.cheap_ledger, CHEAP_BOARD).await
    }

    fn callers(&self, connections: usize, attempt_timeout: Duration) -> Callers {
        Callers { work: self.requests.clone(), connections, attempt_timeout, reconnect: false }
    }

    fn stop(&mut self, load: Load) -> Counts {
        let counts;
        (counts, self.ledger) = load.stop();
        counts
    }
}

/// The time until the offered rate succeeds for so long, in steps of a second or of two calls.
async fn recovery(
    watch: &mut Watch<'_>,
    load: &Load,
    rate: f64,
    running: Duration,
) -> Result<Option<Duration>, Failure> {
    let step = Duration::from_secs_f64((2.0 / rate).clamp(1.0, 5.0));
    // A step may end just before the success of its last call.
    let enough = (BACK_SHARE * rate * step.as_secs_f64()).floor().max(1.0);
    let (mut before, mut good) = (Duration::ZERO, Duration::ZERO);
    while good + step / 2 < running || good.is_zero() {
        let successes = load.successes();
        watch.measure(load, step).await?;
        if (load.successes() - successes) as f64 >= enough {
            good += step;
        } else {
            (before, good) = (before + good + step, Duration::ZERO);
        }
        if before > SECOND * RECOVERY_SECONDS_MAX as u32 {
            return Ok(None);
        }
    }
    Ok(Some(before))
}
