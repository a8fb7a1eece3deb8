//! Rate limits for each client, in memory that does not grow with their number.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::keyed_hash::KeyedHash;

/// Number of cells for clients. A client that shares both of its cells with others gets only what
/// they leave; with ten thousand busy clients, this happens to fewer than one in ten.
const CELLS: usize = 1 << 16;

/// The fastest limit, in requests per second.
const PER_SECOND_MAX: u32 = 1_000_000;

/// A rate limit: requests per second or minute, and how many may come at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// The time after which one more request is allowed.
    interval: Duration,
    burst: u32,
}

/// The error for a text that is not a [`RateLimit`].
#[derive(Debug, thiserror::Error)]
#[error(
    "a limit is a whole number of requests, from 1, in a second or a minute, as in 100/s or 30/m"
)]
pub struct RateLimitError;

impl FromStr for RateLimit {
    type Err = RateLimitError;

    /// Parses `100/s` or `30/m`; as many requests may come at once.
    fn from_str(text: &str) -> Result<Self, RateLimitError> {
        let (count, unit) = text.split_once('/').ok_or(RateLimitError)?;
        let period = match unit {
            "s" => Duration::from_secs(1),
            "m" => Duration::from_mins(1),
            _ => return Err(RateLimitError),
        };
        let is_plain = count.bytes().all(|byte| byte.is_ascii_digit());
        let burst =
            count.parse().ok().filter(|count| is_plain && (1..=PER_SECOND_MAX).contains(count));
        let burst = burst.ok_or(RateLimitError)?;
        Ok(Self { interval: period / burst, burst })
    }
}

impl RateLimit {
    /// The default for a player with a token: 10/s.
    pub(super) const PER_PLAYER: Self = Self { interval: Duration::from_millis(100), burst: 10 };

    /// The same limit, but this many requests may come at once.
    #[must_use]
    pub(crate) const fn with_burst(self, burst: u32) -> Self {
        Self { burst, ..self }
    }
}

/// The client that is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ClientId<'a> {
    /// The name of a key.
    Key(&'a str),
    /// The player of a token.
    Player(&'a str),
    /// An address without a key. An IPv6 address stands for its whole /64 network.
    Address(IpAddr),
}

impl ClientId<'_> {
    pub(super) fn from_ip(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
            v4 => v4,
        })
    }
}

/// Limits the request rate of each client, with the generic cell rate algorithm (GCRA).
///
/// Each client has two cells out of many, chosen by two hashes that nobody outside can predict,
/// and other clients may share them. A cell holds the time at which all requests that it has let
/// pass would be paid off at the limit's rate. A request is refused if both cells of its client
/// are too far ahead. So a client gets no more than its own limit, except in races between threads,
/// and less only if others use both cells.
pub(super) struct RateLimiter {
    /// In nanoseconds, like all times here: they count from `start`.
    interval: u64,
    ahead_max: u64,
    start: Instant,
    hashers: [KeyedHash; 2],
    cells: Box<[AtomicU64]>,
}

impl fmt::Debug for RateLimiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Limiter").field("interval", &self.interval).finish_non_exhaustive()
    }
}

impl RateLimiter {
    pub(super) fn new(limit: RateLimit) -> Self {
        let interval = saturating_nanos(limit.interval).max(1);
        Self {
            interval,
            ahead_max: interval.saturating_mul(u64::from(limit.burst.max(1)) - 1),
            start: Instant::now(),
            hashers: <[KeyedHash; 2]>::default(),
            cells: (0..CELLS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// Counts one more request of this client.
    ///
    /// # Errors
    /// The time until the next request is allowed.
    pub(super) fn try_acquire(&self, who: ClientId<'_>) -> Result<(), Duration> {
        self.try_acquire_at(who, saturating_nanos(self.start.elapsed()))
    }

    fn try_acquire_at(&self, who: ClientId<'_>, now: u64) -> Result<(), Duration> {
        let own = self.hashers.each_ref().map(|hasher| {
            let hash = hasher.hash_one(who) % CELLS as u64;
            &self.cells[usize::try_from(hash).expect("smaller than a length")]
        });
        let wait = |cell: &AtomicU64| {
            cell.load(Ordering::Relaxed).saturating_sub(now).saturating_sub(self.ahead_max)
        };
        match own.map(wait).into_iter().min() {
            None | Some(0) => {}
            Some(wait) => return Err(Duration::from_nanos(wait)),
        }
        let full = now + self.ahead_max + self.interval;
        for cell in own {
            // Other threads may have let requests pass since the check: the limit can be exceeded
            // by these.
            let count = |until: u64| Some((until.max(now) + self.interval).min(full));
            let _ = cell.try_update(Ordering::Relaxed, Ordering::Relaxed, count);
        }
        Ok(())
    }
}

/// Enough for 584 years.
fn saturating_nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn limiter(limit: &str) -> RateLimiter {
        RateLimiter::new(limit.parse().unwrap())
    }

    /// How many of `asked` requests pass at this time.
    fn count_allowed(limiter: &RateLimiter, who: ClientId<'_>, asked: usize, now: u64) -> usize {
        (0..asked).filter(|_| limiter.try_acquire_at(who, now).is_ok()).count()
    }

    #[test]
    fn limiter_allows_burst_then_steady_rate() {
        for (limit, burst, pace) in [("10/s", 10, 10), ("600/m", 600, 10)] {
            let limiter = limiter(limit);
            let one = ClientId::Key("one");
            assert_eq!(count_allowed(&limiter, one, 1000, 0), burst, "{limit}");
            assert_eq!(count_allowed(&limiter, one, 1000, SECOND), pace, "{limit}");
            assert_eq!(
                count_allowed(&limiter, one, 1000, SECOND + SECOND / 2),
                pace / 2,
                "{limit}"
            );
            assert_eq!(
                count_allowed(&limiter, one, 1000, 1000 * SECOND),
                burst,
                "no more after a rest"
            );
            assert_eq!(count_allowed(&limiter, ClientId::Key("other"), 1000, 0), burst, "{limit}");
        }
        let few_at_once = RateLimiter::new("10/s".parse::<RateLimit>().unwrap().with_burst(2));
        assert_eq!(count_allowed(&few_at_once, ClientId::Key("one"), 100, 0), 2);
        assert_eq!(
            few_at_once.try_acquire_at(ClientId::Key("one"), 0),
            Err(Duration::from_millis(100))
        );
        assert_eq!(count_allowed(&few_at_once, ClientId::Key("one"), 100, SECOND / 10), 1);
    }

    #[test]
    fn flooding_clients_rarely_throttle_others() {
        let limiter = limiter("5/s");
        let address = |n: u32| ClientId::from_ip(IpAddr::from((0x0a00_0000 + n).to_be_bytes()));
        for flood in 0..5000 {
            assert!(count_allowed(&limiter, address(flood), 20, 0) <= 5);
        }
        let unharmed =
            (5000..6000).filter(|n| count_allowed(&limiter, address(*n), 5, 0) == 5).count();
        assert!(unharmed > 900, "{unharmed} of 1000");
    }

    #[test]
    fn ipv6_clients_are_grouped_by_64_bit_prefix() {
        let who = |text: &str| ClientId::from_ip(text.parse().unwrap());
        assert_eq!(who("2001:db8::1"), who("2001:db8::ffff:1"));
        assert_ne!(who("2001:db8::1"), who("2001:db8:0:1::1"));
        assert_eq!(who("::ffff:10.0.0.1"), who("10.0.0.1"));
        assert_ne!(who("10.0.0.1"), who("10.0.0.2"));
    }

    #[test]
    fn malformed_rate_limit_is_rejected() {
        for text in ["", "10", "0/s", "/s", "10/h", "+1/s", "1.5/s", "1000001/s", "10/s/s"] {
            assert!(text.parse::<RateLimit>().is_err(), "{text}");
        }
    }
}
