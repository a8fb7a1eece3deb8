//! A call and its retries, by the rules of the clients in `clients/`.

use std::time::{Duration, Instant};

use leaderboard_app_ledger::{Ledger, Write};
use service_bench::client::answer::Answer;
use service_bench::client::connection::Request;
use service_bench::client::credentials::Sender;

use super::scores::PLAYERS;

const WRITE_PERCENT: u8 = 30;
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF_FIRST: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(3);

/// The workload: the requests of the callers.
pub trait Work: Send + Sync {
    /// Whether the next call is a write that the ledger counts.
    fn is_next_counted(&self) -> bool;

    /// The same for each attempt of a call.
    fn request(&self, call: &Call) -> Request;
}

/// Single scores, and reads of a player's neighbours.
pub struct Play {
    pub board: &'static str,
}

impl Work for Play {
    fn is_next_counted(&self) -> bool {
        fastrand::u8(..100) < WRITE_PERCENT
    }

    fn request(&self, call: &Call) -> Request {
        let (board, player) = (self.board, call.player());
        let sender = Sender::Player(player);
        let Some(write) = call.write else {
            return Request::get(sender, format!("/v1/boards/{board}/players/p{player}/around"));
        };
        let mut request = Request::get(sender, format!("/v1/boards/{board}/scores"));
        request.headers.push(("idempotency-key", write.key().to_string()));
        let body = format!(r#"{{"player":"p{player}","score":{}}}"#, write.score());
        request.with_method("POST").with_json(body)
    }
}

pub struct Call {
    /// `None` if the ledger does not count the call.
    pub write: Option<Write>,
    /// A random number, which chooses among the requests of the work.
    pub choice: usize,
    /// How many calls of the load began before this one.
    pub number: usize,
    /// Whether an attempt that has ended may take effect.
    pub is_in_doubt: bool,
    /// The proxy for the next attempt.
    pub proxy: usize,
    failures: u32,
    deadline: Instant,
}

impl Call {
    pub fn new(
        work: &dyn Work,
        ledger: &mut Ledger,
        number: usize,
        proxy: usize,
        now: Instant,
    ) -> Self {
        let write = work.is_next_counted().then(|| ledger.new_write());
        let (choice, deadline) = (fastrand::usize(..), now + CALL_TIMEOUT);
        Self { write, choice, number, is_in_doubt: false, proxy, failures: 0, deadline }
    }

    pub fn player(&self) -> usize {
        self.write.map_or(self.choice % PLAYERS, Write::player)
    }

    pub fn request(&self, work: &dyn Work, announced_timeout: Option<Duration>) -> Request {
        let mut request = work.request(self);
        // The service gets less time, so that its verdict arrives while the caller waits.
        let timeout = announced_timeout.map(|it| format!("{}ms", it.as_millis() * 4 / 5));
        request.headers.extend(timeout.map(|it| ("request-timeout", it)));
        request
    }

    /// When to try again after a failure, unless the caller gives up.
    pub fn retry_at(&mut self, answer: Option<&Answer>, now: Instant) -> Option<Instant> {
        let at = now + answer.map_or(Duration::ZERO, |it| it.retry_after) + backoff(self.failures);
        self.failures += 1;
        (at < self.deadline && answer.is_none_or(|it| it.may_retry)).then_some(at)
    }
}

/// Exponential backoff with full jitter.
pub fn backoff(failures: u32) -> Duration {
    (BACKOFF_FIRST * 2u32.saturating_pow(failures)).min(BACKOFF_MAX).mul_f64(fastrand::f64())
}
