//! The rows of the table: what happens to the cluster and the load, and what is measured.

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use leaderboard_app_ledger::Ledger;
use service_bench::Failure;
use service_bench::cluster::{Cluster, NODES};
use service_bench::process::own_processor_time;

use super::call::Play;
use super::load::{Callers, Counts, Load, Pace};
use super::viewers::Viewers;
use super::{Options, Variant, name, scores};
use crate::report::median;

pub const CAPACITY_CONNECTIONS: usize = 256;
/// Of callers and viewers together.
pub const CONNECTIONS_MAX: usize = 15_000;
const VIEWERS: usize = 5000;

/// The service is back when this share of the offered rate succeeds, for so many seconds running.
pub const BACK_SHARE: f64 = 0.9;
pub const BACK_SECONDS: usize = 3;
pub const RECOVERY_SECONDS_MAX: usize = 10;

const WARM_UP: Duration = Duration::from_millis(500);
const WARM_UP_MAX: Duration = Duration::from_secs(8);
const RESTARTS_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Row {
    /// capacity: successes a second with 256 connections
    Capacity,
    /// back after a freeze of 2 s
    Freeze,
    /// back after an outage of 8 s
    Outage,
    /// back after a spike of 5 s, callers give up after 1 s
    Spike,
    /// served at three times the capacity, callers wait 6 s
    Patient,
    /// served at three times the capacity, callers give up after 1 s
    Impatient,
    /// served at three times the capacity, a new connection for each attempt
    Reconnecting,
    /// served at three times the capacity, a new connection for each attempt, callers give up after 2 s
    ReconnectingImpatient,
}

impl Row {
    pub fn title(self) -> String {
        let help = self.to_possible_value().and_then(|it| it.get_help().cloned());
        help.unwrap_or_default().to_string()
    }

    pub fn format(self, figure: f64) -> String {
        match self {
            _ if figure.is_infinite() => format!("not in {RECOVERY_SECONDS_MAX} s"),
            Self::Capacity => format!("{figure:.0}"),
            Self::Freeze | Self::Outage | Self::Spike => format!("{figure} s"),
            Self::Patient | Self::Impatient | Self::Reconnecting | Self::ReconnectingImpatient => {
                format!("{figure:.2}")
            }
        }
    }

    fn attempt_seconds(self) -> u8 {
        match self {
            Self::Spike | Self::Impatient => 1,
            Self::ReconnectingImpatient => 2,
            _ => 6,
        }
    }
}

/// The trials of one cluster.
pub struct Trials<'a> {
    options: &'a Options,
    viewers: Viewers,
    cluster: Cluster,
    ledger: Ledger,
    capacity: f64,
    /// The successes in each second of the current trial.
    seconds: Vec<f64>,
}

impl<'a> Trials<'a> {
    pub async fn new(cluster: Cluster, options: &'a Options) -> Result<Self, Failure> {
        let viewers = if options.has(Variant::Viewers) { VIEWERS } else { 0 };
        let viewers = Viewers::start(&cluster.proxies, viewers).await?;
        let (ledger, seconds) = Default::default();
        Ok(Self { options, viewers, cluster, ledger, capacity: 0.0, seconds })
    }

    /// Prints and returns the figure of a row. Rows must come in their order.
    pub async fn run(&mut self, row: Row) -> Result<f64, Failure> {
        let reconnect = matches!(row, Row::Reconnecting | Row::ReconnectingImpatient);
        if reconnect {
            // Connecting costs, so these callers have a capacity of their own.
            self.trial(Row::Capacity, reconnect).await?;
        }
        self.trial(row, reconnect).await
    }

    pub async fn check_writes(&self) -> Result<(), Failure> {
        scores::check(&self.cluster, &self.ledger, "default").await?;
        println!("  each write counts as it was answered: {}", self.ledger);
        Ok(())
    }

    async fn trial(&mut self, row: Row, reconnect: bool) -> Result<f64, Failure> {
        self.warm_up().await?;
        let (begin, used) = (Instant::now(), own_processor_time());
        let load = self.start_load(row, reconnect)?;
        load.measure(WARM_UP).await;
        self.seconds.clear();
        let figure = match row {
            Row::Capacity => self.measure_capacity(&load).await?,
            Row::Freeze => self.freeze(&load).await?,
            Row::Outage => self.outage(&load).await?,
            Row::Spike => self.spike(&load).await,
            Row::Patient | Row::Impatient | Row::Reconnecting | Row::ReconnectingImpatient => {
                self.overload(&load, row).await
            }
        };
        let processors = (own_processor_time() - used).div_duration_f64(begin.elapsed());
        let Counts { errors, unsent, lag, .. } = self.stop_load(load);
        let (name, text, lag) = (name(&row), row.format(figure), lag.as_millis());
        print!("  {name:22} {text:>11}   load: lag {lag} ms, {processors:.2} processors");
        if self.viewers.count() > 0 {
            print!(", {} viewers", self.viewers.connected());
        }
        println!(", {unsent} unsent; errors {errors:?}");
        if self.options.each_second {
            println!("    {:.0?}", self.seconds);
        }
        Ok(figure)
    }

    /// Waits until the service has started, or got over the previous trial. A collapse in one row
    /// must not decide the next.
    async fn warm_up(&mut self) -> Result<(), Failure> {
        for _ in 0..RESTARTS_MAX {
            let (load, begin) = (self.start_load(Row::Capacity, false)?, Instant::now());
            let mut is_well = false;
            while !is_well && begin.elapsed() < WARM_UP_MAX {
                is_well = load.measure(WARM_UP / 2).await > self.capacity / 3.0;
            }
            let Counts { errors, .. } = self.stop_load(load);
            if is_well {
                return Ok(());
            }
            println!("  the proxies are restarted: they do not recover; errors {errors:?}");
            self.cluster.restart_proxies().await?;
        }
        Err("the service fails even without overload".into())
    }

    fn start_load(&mut self, row: Row, reconnect: bool) -> Result<Load, Failure> {
        let (connections, pace) = match row {
            Row::Capacity => (CAPACITY_CONNECTIONS, Pace::ClosedLoop),
            _ => (CONNECTIONS_MAX - self.viewers.count(), Pace::PerSecond(self.capacity / 3.0)),
        };
        let attempt_timeout = Duration::from_secs(row.attempt_seconds().into());
        let work = Arc::new(Play { board: "default" });
        let callers = Callers { work, connections, attempt_timeout, reconnect };
        Load::start(&self.cluster.proxies, callers, pace, mem::take(&mut self.ledger))
    }

    fn stop_load(&mut self, load: Load) -> Counts {
        let (counts, ledger) = load.stop();
        self.ledger = ledger;
        counts
    }

    async fn measure_capacity(&mut self, load: &Load) -> Result<f64, Failure> {
        self.capacity = median(self.watch(load, 3).await.iter().copied());
        if self.capacity > 0.0 { Ok(self.capacity) } else { Err("no call succeeds".into()) }
    }

    async fn freeze(&mut self, load: &Load) -> Result<f64, Failure> {
        self.cluster.order("pause", &NODES)?;
        self.watch(load, 2).await;
        self.cluster.order("resume", &NODES)?;
        Ok(self.recovery(load).await)
    }

    /// The recovery includes the start of the two nodes, and the election.
    async fn outage(&mut self, load: &Load) -> Result<f64, Failure> {
        self.cluster.order("kill", &NODES[..2])?;
        self.watch(load, 8).await;
        self.cluster.order("restart", &NODES[..2])?;
        Ok(self.recovery(load).await)
    }

    async fn spike(&mut self, load: &Load) -> f64 {
        load.set_rate(3.0 * self.capacity);
        self.watch(load, 5).await;
        load.set_rate(self.capacity / 3.0);
        self.recovery(load).await
    }

    /// The share of the capacity that succeeds, once the first callers can have timed out.
    async fn overload(&mut self, load: &Load, row: Row) -> f64 {
        load.set_rate(3.0 * self.capacity);
        self.watch(load, (row.attempt_seconds() + 1).max(3)).await;
        let seconds = self.options.overload_seconds;
        self.watch(load, seconds).await.iter().sum::<f64>() / f64::from(seconds) / self.capacity
    }

    /// The seconds before those in which the service is back; infinite if it does not come back.
    async fn recovery(&mut self, load: &Load) -> f64 {
        let enough = BACK_SHARE * self.capacity / 3.0;
        let (mut before, mut good) = (0, 0);
        while good < BACK_SECONDS {
            if self.watch(load, 1).await[0] >= enough {
                good += 1;
            } else {
                (before, good) = (before + good + 1, 0);
            }
            if before > RECOVERY_SECONDS_MAX {
                return f64::INFINITY;
            }
        }
        before as f64
    }

    /// Waits for so many seconds, and returns the successes of each.
    async fn watch(&mut self, load: &Load, seconds: u8) -> &[f64] {
        let first = self.seconds.len();
        for _ in 0..seconds {
            self.seconds.push(load.measure(Duration::from_secs(1)).await);
        }
        &self.seconds[first..]
    }
}
