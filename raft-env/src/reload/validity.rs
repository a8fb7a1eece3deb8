//! The validity period of a certificate, and when to warn before it expires.

use std::time::{SystemTime, UNIX_EPOCH};

/// The validity period of a certificate, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The first valid second.
    pub from: u64,
    /// The last valid second.
    pub until: u64,
}

/// The state of a certificate at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validness {
    /// The certificate is valid, and does not expire soon.
    Valid,
    /// The certificate expires in so many seconds and should be replaced.
    Ending(u64),
    /// The certificate expired so many seconds ago.
    Expired(u64),
    /// The certificate becomes valid in so many seconds, or a clock is wrong.
    NotYet(u64),
}

const DAY: u64 = 24 * 60 * 60;

/// A warning starts so long before expiry, or after two thirds of the validity period if that is
/// later.
const ENDING: u64 = 14 * DAY;

impl Validity {
    /// The state of the certificate at the time `now`.
    #[must_use]
    pub fn at(self, now: SystemTime) -> Validness {
        let Self { from, until } = self;
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let ending = ENDING.min(until.saturating_sub(from) / 3);
        if now > until {
            Validness::Expired(now - until)
        } else if now < from {
            Validness::NotYet(from - now)
        } else if until - now <= ending {
            Validness::Ending(until - now)
        } else {
            Validness::Valid
        }
    }
}

/// Formats a duration in its largest sensible unit.
#[must_use]
pub fn roughly(seconds: u64) -> String {
    let (count, unit) = match seconds {
        0..120 => (seconds, "second"),
        120..7200 => (seconds / 60, "minute"),
        7200..172_800 => (seconds / 3600, "hour"),
        _ => (seconds / DAY, "day"),
    };
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {unit}{plural}")
}
