//! The load on a leader, and its rate.

use std::time::Duration;

use raft_grpc::{RaftHandle, StateMachine};
use rustix::time::{ClockId, clock_gettime};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::{Outcome, median};

pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(20);

const PASSES: usize = 5;
const WARM_UP: Duration = Duration::from_millis(300);
const PASS: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) callers: u64,
    /// How many commands one write has. Rates and times count commands.
    pub(crate) batch: u64,
    /// Writes a second of all callers together. `None` for as many as they get through.
    pub(crate) offered: Option<u32>,
}

/// The result of one pass.
pub(crate) struct Rate {
    per_second: f64,
    /// The processor time of the whole process for each write.
    microseconds: f64,
}

impl Load {
    /// `write` gets a number below 1,000.
    pub(crate) async fn run<S: StateMachine, F>(
        self,
        node: &RaftHandle<S>,
        write: fn(RaftHandle<S>, u64) -> F,
    ) -> Outcome<Rate>
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let (start, mut tasks) = (Instant::now(), JoinSet::<Outcome<u64>>::new());
        let begin = start + WARM_UP;
        for caller in 0..self.callers {
            let node = node.clone();
            tasks.spawn(async move {
                let (mut sent, mut count) = (0, 0);
                while begin.elapsed() < PASS {
                    if let Some(offered) = self.offered {
                        let due = Duration::from_secs(sent * self.callers + caller) / offered;
                        sleep_until(start + due).await;
                    }
                    write(node.clone(), (caller * 31 + sent) % 1000).await?;
                    sent += 1;
                    count +=
                        self.batch * u64::from((begin..begin + PASS).contains(&Instant::now()));
                }
                Ok(count)
            });
        }
        sleep_until(begin).await;
        let before = processor_time();
        let count = tasks.join_all().await.into_iter().sum::<Outcome<u64>>()? as f64;
        let microseconds = (processor_time() - before).as_secs_f64() * 1e6 / count;
        Ok(Rate { per_second: count / PASS.as_secs_f64(), microseconds })
    }
}

/// Runs passes of both in turn, and describes the second as a share of the first.
pub(crate) async fn compare_rates(
    (first_name, first): (&str, impl AsyncFn() -> Outcome<Rate>),
    (second_name, second): (&str, impl AsyncFn() -> Outcome<Rate>),
) -> Outcome<String> {
    let mut pairs = Vec::new();
    for _ in 0..PASSES {
        pairs.push([first().await?, second().await?]);
    }
    let share = median(pairs.iter().map(|[first, second]| second.per_second / first.per_second));
    let [first, second] = [0, 1].map(|side| {
        let per_second = median(pairs.iter().map(|pair| pair[side].per_second));
        let microseconds = median(pairs.iter().map(|pair| pair[side].microseconds));
        format!("{per_second:.0}/s, {microseconds:.1} µs of CPU each")
    });
    Ok(format!("{first_name} {first}; {second_name} {second}; share {share:.2}"))
}

pub(crate) fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}
