//! How often each write may count, given its answers.
//!
//! Each write adds 1 to a digit of its own in a player's score, in base 4. So the scores show how
//! often each write has counted, although few players get many writes.

use std::collections::HashMap;
use std::fmt;

use crate::load::Failure;

/// The players that exist from the start. When their digits are used up, as many follow.
pub const PLAYERS: usize = 5000;

/// The beginning of the names that only fill a list or a file, beside its one counted score.
pub const FILLER: char = 'f';

/// Scores are below 2^53.
const DIGITS: usize = 26;

#[derive(Clone, Copy, Debug)]
pub struct Write(usize);

impl Write {
    pub fn key(self) -> usize {
        self.0
    }

    pub fn player(self) -> usize {
        self.0 / (PLAYERS * DIGITS) * PLAYERS + self.0 % PLAYERS
    }

    pub fn score(self) -> u64 {
        1 << (2 * (self.0 / PLAYERS % DIGITS))
    }
}

/// What all attempts of a write together have told its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Acknowledged,
    NotApplied,
    Unknown,
}

#[derive(Default)]
pub struct Ledger(Vec<Outcome>);

impl Ledger {
    pub fn new_write(&mut self) -> Write {
        self.0.push(Outcome::NotApplied);
        Write(self.0.len() - 1)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn record(&mut self, write: Write, outcome: Outcome) {
        self.0[write.0] = outcome;
    }

    /// Fails if a write is lost, doubled, or applied in spite of a refusal.
    pub fn check(&self, scores: &HashMap<usize, u64>) -> Result<(), Failure> {
        for (write, outcome) in (0..).map(Write).zip(&self.0) {
            let count = scores.get(&write.player()).map_or(0, |score| score / write.score() % 4);
            let allowed = match outcome {
                Outcome::Acknowledged => 1..=1,
                Outcome::NotApplied => 0..=0,
                Outcome::Unknown => 0..=1,
            };
            if !allowed.contains(&count) {
                return Err(format!("{write:?} is {outcome:?}, but its count is {count}").into());
            }
        }
        Ok(())
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [acknowledged, not_applied, unknown] =
            [Outcome::Acknowledged, Outcome::NotApplied, Outcome::Unknown]
                .map(|outcome| self.0.iter().filter(|it| **it == outcome).count());
        write!(f, "{acknowledged} acknowledged, {not_applied} not applied, {unknown} unknown")
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Acknowledged, NotApplied, Unknown};
    use super::*;

    #[test]
    fn write_among_many_must_count_as_its_outcome_says() {
        let (mut ledger, mut scores) = (Ledger::default(), HashMap::new());
        for _ in 0..PLAYERS * (DIGITS + 2) {
            let write = ledger.new_write();
            ledger.record(write, Acknowledged);
            *scores.entry(write.player()).or_default() += write.score();
        }
        assert!(scores.values().all(|score| *score < 1 << 53));
        let write = Write(3 * PLAYERS + 7);
        let others = scores[&write.player()] - write.score();
        for (outcome, allowed) in [(Acknowledged, 1..=1), (NotApplied, 0..=0), (Unknown, 0..=1)] {
            ledger.record(write, outcome);
            for count in 0..6 {
                scores.insert(write.player(), others + count * write.score());
                let is_right = ledger.check(&scores).is_ok();
                assert_eq!(is_right, allowed.contains(&count), "{outcome:?} {count}");
            }
        }
    }
}
