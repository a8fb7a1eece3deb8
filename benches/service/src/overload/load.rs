//! The callers. New calls are due at a rate, whatever became of earlier ones.
//!
//! The load shares its processors with the servers, and must not be what collapses. So it has a
//! thread of its own with a higher priority, a call without a connection has no task, and each round
//! reads the answers that have come before it begins a limited number of attempts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, Once};
use std::time::{Duration, Instant};
use std::{mem, thread};

use leaderboard_app_ledger::{Ledger, Outcome};
use service_bench::Failure;
use service_bench::client::answer::Answer;
use service_bench::client::connection::{Connection, Proxy};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::call::{Call, Work};

const NICENESS: i32 = -10;

/// The most new calls that a round begins, and the most retries.
const ROUND_MAX: usize = 256;

pub struct Callers {
    pub work: Arc<dyn Work>,
    pub connections: usize,
    pub attempt_timeout: Duration,
    /// Whether each attempt has a new connection.
    pub reconnect: bool,
}

#[derive(Clone, Copy)]
pub enum Pace {
    /// Each free connection begins a new call.
    ClosedLoop,
    PerSecond(f64),
}

#[derive(Default)]
pub struct Counts {
    pub successes: u64,
    /// Failed attempts, by their cause.
    pub errors: BTreeMap<String, u64>,
    /// New calls that found all connections busy.
    pub unsent: u64,
    /// The longest time by which the load itself was late with a new call.
    pub lag: Duration,
    /// When each call began, and when it succeeded.
    pub calls: Vec<(Instant, Option<Instant>)>,
    /// The size of the longest answer.
    pub answer_bytes: usize,
}

pub struct Load {
    shared: Arc<Shared>,
    thread: thread::JoinHandle<()>,
}

struct Shared {
    callers: Callers,
    proxies: Vec<Proxy>,
    state: Mutex<State>,
    /// Wakes a closed loop.
    connection_freed: Notify,
}

struct State {
    /// `None` ends the load.
    pace: Option<Pace>,
    next_due: Instant,
    /// The free connections to each proxy, with the open ones at the back.
    pools: Vec<VecDeque<Connection>>,
    /// By when they are due, and a serial number.
    retries: BTreeMap<(Instant, u64), Call>,
    serial: u64,
    ledger: Ledger,
    counts: Counts,
}

impl Load {
    pub fn start(
        proxies: &[Proxy],
        callers: Callers,
        pace: Pace,
        ledger: Ledger,
    ) -> Result<Self, Failure> {
        let pool = |_| Connection::pool(callers.connections / proxies.len());
        let state = Mutex::new(State {
            pace: Some(pace),
            next_due: Instant::now(),
            pools: proxies.iter().map(pool).collect(),
            retries: BTreeMap::new(),
            serial: 0,
            ledger,
            counts: Counts::default(),
        });
        let (proxies, connection_freed) = (proxies.to_vec(), Notify::new());
        let shared = Arc::new(Shared { callers, proxies, state, connection_freed });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        // A task queues behind the attempts that are ready; the future of `block_on` would not.
        let rounds = runtime.spawn(Arc::clone(&shared).run());
        let thread = thread::spawn(move || {
            raise_priority();
            runtime.block_on(rounds).expect("the load does not panic");
        });
        Ok(Self { shared, thread })
    }

    pub fn set_rate(&self, per_second: f64) {
        let mut state = self.shared.lock();
        (state.pace, state.next_due) = (Some(Pace::PerSecond(per_second)), Instant::now());
    }

    pub fn successes(&self) -> u64 {
        self.shared.lock().counts.successes
    }

    /// Waits for this time, and returns its successes per second.
    pub async fn measure(&self, time: Duration) -> f64 {
        let sample = || (self.successes(), Instant::now());
        let (before, begin) = sample();
        sleep(time).await;
        let (after, end) = sample();
        (after - before) as f64 / (end - begin).as_secs_f64()
    }

    /// Closes all connections. Writes in progress stay unknown.
    pub fn stop(self) -> (Counts, Ledger) {
        self.shared.lock().pace = None;
        self.thread.join().expect("the load does not panic");
        let mut state = self.shared.lock();
        (mem::take(&mut state.counts), mem::take(&mut state.ledger))
    }
}

/// On Linux, this affects only the calling thread.
fn raise_priority() {
    static WARNING: Once = Once::new();
    if rustix::process::setpriority_process(None, NICENESS).is_err() {
        WARNING.call_once(|| eprintln!("Only root can raise the load's priority: watch its lag."));
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the load does not panic")
    }

    async fn run(self: Arc<Self>) {
        loop {
            let Some(pace) = self.lock().pace else { return };
            let calls = match pace {
                Pace::ClosedLoop => self.fill_connections(),
                Pace::PerSecond(rate) => self.begin_due_calls(rate),
            };
            if calls.max(self.begin_due_retries()) >= ROUND_MAX {
                tokio::task::yield_now().await;
            } else {
                // The timer rounds this up to its next millisecond.
                let _ = timeout(Duration::from_micros(100), self.connection_freed.notified()).await;
            }
        }
    }

    fn fill_connections(self: &Arc<Self>) -> usize {
        let (mut state, now, mut begun) = (self.lock(), Instant::now(), 0);
        for proxy in 0..self.proxies.len() {
            while let Some(connection) = state.pools[proxy].pop_back() {
                let call = state.new_call(&*self.callers.work, proxy, now);
                tokio::spawn(Arc::clone(self).attempt(call, connection));
                begun += 1;
            }
        }
        begun
    }

    fn begin_due_calls(self: &Arc<Self>, rate: f64) -> usize {
        let (mut state, now, mut begun) = (self.lock(), Instant::now(), 0);
        state.counts.lag = state.counts.lag.max(now - state.next_due);
        while state.next_due <= now && begun < ROUND_MAX {
            state.next_due += Duration::from_secs_f64(1.0 / rate);
            let proxy = fastrand::usize(..self.proxies.len());
            if let Some(connection) = state.pools[proxy].pop_back() {
                let call = state.new_call(&*self.callers.work, proxy, now);
                tokio::spawn(Arc::clone(self).attempt(call, connection));
                begun += 1;
            } else {
                state.counts.unsent += 1;
            }
        }
        begun
    }

    fn begin_due_retries(self: &Arc<Self>) -> usize {
        let (mut state, now, mut begun) = (self.lock(), Instant::now(), 0);
        while begun < ROUND_MAX
            && let Some(due) = state.retries.first_entry().filter(|it| it.key().0 <= now)
        {
            let call = due.remove();
            if let Some(connection) = state.pools[call.proxy].pop_back() {
                tokio::spawn(Arc::clone(self).attempt(call, connection));
                begun += 1;
            } else {
                state.retry_later(call, None);
            }
        }
        begun
    }

    async fn attempt(self: Arc<Self>, call: Call, mut connection: Connection) {
        let Callers { attempt_timeout, reconnect, .. } = self.callers;
        self.lock().record(&call, Outcome::Unknown);
        let proxy = &self.proxies[call.proxy];
        let announced = proxy.gets_request_timeout.then_some(attempt_timeout);
        let sending = connection.send(proxy, call.request(&*self.callers.work, announced));
        let result = timeout(attempt_timeout, sending).await;
        if reconnect {
            connection = Connection::default();
        }
        let mut state = self.lock();
        if connection.is_open() {
            state.pools[call.proxy].push_back(connection);
        } else {
            state.pools[call.proxy].push_front(connection);
        }
        if matches!(state.pace, Some(Pace::ClosedLoop)) {
            self.connection_freed.notify_one();
        }
        match &result {
            Ok(Ok(answer)) => match &answer.error {
                None => state.succeed(&call, answer),
                Some(code) => state.fail(call, code, Some(answer)),
            },
            Ok(Err(_)) => state.fail(call, "broken", None),
            Err(_) => state.fail(call, "unanswered", None),
        }
    }
}

impl State {
    fn new_call(&mut self, work: &dyn Work, proxy: usize, now: Instant) -> Call {
        self.counts.calls.push((now, None));
        Call::new(work, &mut self.ledger, self.counts.calls.len() - 1, proxy, now)
    }

    fn succeed(&mut self, call: &Call, answer: &Answer) {
        self.counts.calls[call.number].1 = Some(Instant::now());
        self.counts.answer_bytes = self.counts.answer_bytes.max(answer.bytes);
        self.counts.successes += 1;
        self.record(call, Outcome::Acknowledged);
    }

    fn fail(&mut self, mut call: Call, cause: &str, answer: Option<&Answer>) {
        *self.counts.errors.entry(cause.to_owned()).or_default() += 1;
        call.is_in_doubt |= !answer.is_some_and(|it| it.is_not_applied);
        if !call.is_in_doubt {
            self.record(&call, Outcome::NotApplied);
        }
        self.retry_later(call, answer);
    }

    fn retry_later(&mut self, mut call: Call, answer: Option<&Answer>) {
        if let Some(at) = call.retry_at(answer, Instant::now()) {
            call.proxy = (call.proxy + 1) % self.pools.len();
            self.serial += 1;
            self.retries.insert((at, self.serial), call);
        }
    }

    fn record(&mut self, call: &Call, outcome: Outcome) {
        if let Some(write) = call.write {
            self.ledger.record(write, outcome);
        }
    }
}
