//! The writes to a board.
//!
//! Each write adds 1 to a digit of its own in a player's score, in base 4. So the scores show how
//! often each write has counted, although few players get many writes.

use std::collections::BTreeMap;
use std::fmt;

use crate::account::{Account, Discrepancy, Outcome};

/// Scores are below 2^53.
const DIGITS: usize = 26;

/// A score that a client is to add.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    number: usize,
    players: usize,
}

impl Write {
    /// A number that no other write of its ledger has.
    pub fn key(self) -> usize {
        self.number
    }

    /// The number of the player.
    pub fn player(self) -> usize {
        self.number / (self.players * DIGITS) * self.players + self.number % self.players
    }

    /// The points to add.
    pub fn score(self) -> i64 {
        1 << (2 * (self.number / self.players % DIGITS))
    }
}

/// The outcomes of all writes to a board whose players begin at zero.
#[derive(Debug)]
pub struct Ledger {
    players: usize,
    outcomes: Vec<Outcome>,
}

impl Ledger {
    /// The number of players of [`Ledger::default`].
    pub const PLAYERS: usize = 5000;

    /// Spreads the writes over this many players. When their digits are used up, as many follow.
    pub fn new(players: usize) -> Self {
        Self { players, outcomes: Vec::new() }
    }

    /// The next write. It must not count until another outcome is recorded.
    pub fn new_write(&mut self) -> Write {
        self.outcomes.push(Outcome::NotApplied);
        Write { number: self.outcomes.len() - 1, players: self.players }
    }

    /// Replaces the outcome of a write.
    pub fn record(&mut self, write: Write, outcome: Outcome) {
        self.outcomes[write.number] = outcome;
    }

    /// Whether it has no writes.
    pub fn is_empty(&self) -> bool {
        self.outcomes.is_empty()
    }

    /// The number of writes with this outcome.
    pub fn count(&self, outcome: Outcome) -> usize {
        self.outcomes.iter().filter(|it| **it == outcome).count()
    }

    /// Checks the scores of the whole board, by player. Fails if a write is lost, doubled, or applied
    /// in spite of a refusal, or if a player has points that no write explains.
    pub fn check(&self, scores: &BTreeMap<usize, i64>) -> Result<(), WrongScore> {
        let mut accounts: BTreeMap<usize, Account> =
            scores.keys().map(|&player| (player, Account::default())).collect();
        for (number, &outcome) in self.outcomes.iter().enumerate() {
            let write = Write { number, players: self.players };
            accounts.entry(write.player()).or_default().record(write.score(), outcome);
        }
        accounts.into_iter().try_for_each(|(player, account)| {
            let score = scores.get(&player).copied().unwrap_or_default();
            account.check(score).map_err(|discrepancy| WrongScore { player, score, discrepancy })
        })
    }
}

impl Default for Ledger {
    fn default() -> Self {
        Self::new(Self::PLAYERS)
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [acknowledged, not_applied, unknown] =
            [Outcome::Acknowledged, Outcome::NotApplied, Outcome::Unknown].map(|it| self.count(it));
        write!(f, "{acknowledged} acknowledged, {not_applied} not applied, {unknown} unknown")
    }
}

/// A score that the writes do not explain.
#[derive(Debug, PartialEq, Eq)]
pub struct WrongScore {
    player: usize,
    score: i64,
    discrepancy: Discrepancy,
}

impl fmt::Display for WrongScore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "player {} has {}: {}", self.player, self.score, self.discrepancy)
    }
}

impl std::error::Error for WrongScore {}

#[cfg(test)]
mod tests {
    use super::Outcome::{Acknowledged, NotApplied, Unknown};
    use super::*;

    const PLAYERS: usize = 10;

    /// Acknowledged writes beyond the digits of the first players, and the right scores.
    fn long_ledger() -> (Ledger, Vec<Write>, BTreeMap<usize, i64>) {
        let (mut ledger, mut scores) = (Ledger::new(PLAYERS), BTreeMap::new());
        let writes = Vec::from_iter((0..PLAYERS * (DIGITS + 2)).map(|_| ledger.new_write()));
        for &write in &writes {
            ledger.record(write, Acknowledged);
            *scores.entry(write.player()).or_default() += write.score();
        }
        (ledger, writes, scores)
    }

    #[test]
    fn write_among_many_must_count_as_its_outcome_says() {
        let (mut ledger, writes, mut scores) = long_ledger();
        assert!(scores.values().all(|score| *score < 1 << 53));
        let write = writes[3 * PLAYERS + 7];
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

    #[test]
    fn lost_write_beside_doubled_write_of_same_player_is_found() {
        let (ledger, writes, mut scores) = long_ledger();
        let (lost, doubled) = (writes[0], writes[PLAYERS]);
        scores.insert(0, scores[&0] - lost.score() + doubled.score());
        assert_eq!(ledger.check(&scores).map_err(|it| it.player), Err(0));
    }

    #[test]
    fn board_with_missing_or_extra_player_is_wrong() {
        let (ledger, _, mut scores) = long_ledger();
        scores.insert(999, 1);
        assert_eq!(ledger.check(&scores).map_err(|it| it.player), Err(999));
        scores.remove(&3);
        assert_eq!(ledger.check(&scores).map_err(|it| it.player), Err(3));
    }
}
