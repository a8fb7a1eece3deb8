//! A black-box model of the leaderboard, without logs and indexes: each player has a register to
//! which votes add, each at most once.
//!
//! Ranks depend on all players and are left to the checker that knows the order of the log. This
//! model trusts only the clients' own clock and the answers that they got.

use leaderboard_app_state::types::Score;
use raft_sim::linearizability::{self, Model, Operation, by_key};

/// One operation of a client and its final answer. A vote that is repeated under one key is one
/// operation, from its first call to its last answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The client, for error messages only.
    pub client: u64,
    /// The player whose score it concerns.
    pub player: String,
    /// The time of the first call. All clients share one clock, in any unit.
    pub call: u64,
    /// The request.
    pub asked: Asked,
    /// The time and content of the answer. `None` if the client cannot know whether the operation
    /// happened or may still happen: there was no answer, or `Unknown`.
    pub answered: Option<(u64, Answer)>,
}

/// A request to one player's register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    /// Adds this much, at most once.
    Add(i64),
    /// Reads the score.
    Read,
}

/// An answer of a player's register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The score right after the vote.
    Added(i64),
    /// The unchanged score, because the sum would exceed the bounds.
    OutOfBounds(i64),
    /// The vote or read did not happen, and never will.
    NotApplied,
    /// The score that was read, or `None` if the player does not exist.
    Score(Option<i64>),
}

/// The maximum number of steps of the search for one player.
const BUDGET: u64 = 20_000_000;

/// Checks that for each player one order of votes and reads explains all answers.
///
/// # Errors
/// If there is no such order, or the search found none within its budget. The text shows the
/// answers that contradict each other.
pub fn check_linearizable(history: &[Observed]) -> Result<(), String> {
    for (player, observed) in by_key(history, |one| one.player.as_str()) {
        // Operations that did not happen say nothing about the others.
        let happened = observed
            .into_iter()
            .filter(|one| !matches!(one.answered, Some((_, Answer::NotApplied))));
        let operations: Vec<_> = happened.map(to_operation).collect();
        linearizability::check(&Register, &operations, BUDGET)
            .into_result()
            .map_err(|why| format!("player {player:?}: {why}"))?;
    }
    Ok(())
}

fn to_operation(observed: &Observed) -> Operation<Asked, Answer> {
    let &Observed { client, call, asked, answered, .. } = observed;
    Operation { client, call, input: asked, returned: answered }
}

/// One player's score; `None` before the first vote.
struct Register;

impl Model for Register {
    type State = Option<i64>;
    type Input = Asked;
    type Output = Answer;

    fn initial(&self) -> Option<i64> {
        None
    }

    fn step(
        &self,
        score: &Option<i64>,
        asked: &Asked,
        answer: Option<&Answer>,
    ) -> Option<Option<i64>> {
        if answer == Some(&Answer::NotApplied) {
            return Some(*score);
        }
        let (right, after) = match *asked {
            Asked::Read => (Answer::Score(*score), *score),
            Asked::Add(delta) => {
                let before = score.unwrap_or(0);
                // The bounds of scores are far within those of `i64`.
                match Score::new(before + delta) {
                    Some(_) => (Answer::Added(before + delta), Some(before + delta)),
                    None => (Answer::OutOfBounds(before), *score),
                }
            }
        };
        answer.is_none_or(|answer| *answer == right).then_some(after)
    }

    fn changes_nothing(&self, asked: &Asked, answer: Option<&Answer>) -> bool {
        let refused = matches!(answer, Some(Answer::OutOfBounds(_) | Answer::NotApplied));
        refused || *asked == Asked::Read
    }
}
