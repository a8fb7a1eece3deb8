//! The scores that one player may have.

use std::fmt;

/// What all attempts of a write together have told its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The write counts, and is durable on a majority.
    Acknowledged,
    /// The write certainly does not count.
    NotApplied,
    /// The write may count, now or later.
    Unknown,
}

/// The writes for one player.
#[derive(Clone, Debug, Default)]
pub struct Account {
    certain: i64,
    /// The scores of the writes with an unknown outcome, the highest first.
    unknown: Vec<i64>,
}

impl Account {
    /// The account of a player who already has this score.
    pub fn new(score: i64) -> Self {
        Self { certain: score, unknown: Vec::new() }
    }

    /// Records a write of a positive score.
    pub fn record(&mut self, score: i64, outcome: Outcome) {
        match outcome {
            Outcome::Acknowledged => self.certain += score,
            Outcome::NotApplied => {}
            Outcome::Unknown => {
                let at = self.unknown.partition_point(|other| *other > score);
                self.unknown.insert(at, score);
            }
        }
    }

    /// Checks that the score has each acknowledged write once, each unknown write at most once, and
    /// nothing else. It never accepts a wrong score. To accept every right one, it needs unknown
    /// scores that are multiples of all lower ones, such as equal scores or powers of four.
    pub fn check(&self, score: i64) -> Result<(), Discrepancy> {
        let explain =
            |rest: i64, &unknown: &i64| if unknown <= rest { rest - unknown } else { rest };
        match self.unknown.iter().fold(score - self.certain, explain) {
            0 => Ok(()),
            rest @ ..0 => Err(Discrepancy::Lost(-rest)),
            rest => Err(Discrepancy::Excess(rest)),
        }
    }
}

/// The points by which a score is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discrepancy {
    /// Acknowledged points are missing.
    Lost(i64),
    /// Points have counted twice, or in spite of a refusal.
    Excess(i64),
}

impl fmt::Display for Discrepancy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(points) => write!(f, "{points} acknowledged points are lost"),
            Self::Excess(points) => write!(f, "{points} points are doubled, or were refused"),
        }
    }
}

impl std::error::Error for Discrepancy {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn score_with_unknown_writes_may_have_each_at_most_once() {
        let mut account = Account::new(100);
        account.record(16, Outcome::Acknowledged);
        account.record(2, Outcome::NotApplied);
        account.record(1, Outcome::Unknown);
        account.record(4, Outcome::Unknown);
        let accepted = (0..200).filter(|score| account.check(*score).is_ok());
        assert_eq!(Vec::from_iter(accepted), [116, 117, 120, 121]);
        assert_eq!(account.check(100), Err(Discrepancy::Lost(16)));
        assert_eq!(account.check(137), Err(Discrepancy::Excess(16)));
    }
}
