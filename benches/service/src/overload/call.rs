//! A call and its retries, by the rules of the clients in `clients/`.

use std::time::{Duration, Instant};

use super::connection::{Answer, Request};
use super::ledger::{Ledger, PLAYERS, Write};

const WRITE_PERCENT: u8 = 30;
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF_FIRST: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(3);

pub struct Call {
    /// `None` for a read of a player's neighbours.
    pub write: Option<Write>,
    /// Whether an attempt that has ended may take effect.
    pub is_in_doubt: bool,
    /// The proxy for the next attempt.
    pub proxy: usize,
    player: usize,
    failures: u32,
    deadline: Instant,
}

impl Call {
    pub fn new(ledger: &mut Ledger, proxy: usize, now: Instant) -> Self {
        let write = (fastrand::u8(..100) < WRITE_PERCENT).then(|| ledger.new_write());
        let player = write.map_or_else(|| fastrand::usize(..PLAYERS), Write::player);
        Self { write, is_in_doubt: false, proxy, player, failures: 0, deadline: now + CALL_TIMEOUT }
    }

    pub fn request(&self, attempt_timeout: Duration) -> Request {
        let player = self.player;
        // The service gets less time, so that its verdict arrives while the caller waits.
        let timeout = ("request-timeout", format!("{}ms", attempt_timeout.as_millis() * 4 / 5));
        let Some(write) = self.write else {
            let target = format!("/v1/boards/default/players/p{player}/around");
            return Request { player, target, headers: vec![timeout], body: None };
        };
        let body = format!(r#"{{"player":"p{player}","score":{}}}"#, write.score());
        let headers = vec![
            timeout,
            ("idempotency-key", write.key().to_string()),
            ("content-type", "application/json".into()),
            ("content-length", body.len().to_string()),
        ];
        Request { player, target: "/v1/boards/default/scores".into(), headers, body: Some(body) }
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
