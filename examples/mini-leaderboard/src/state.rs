//! The replicated state. Every node applies the same commands in the same order.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use raft_grpc::typed::{Context, Replicated};
use serde::{Deserialize, Serialize};

/// A change of the board. **A released command never changes its effect**, because a node applies
/// it again after a restart. New behaviour gets a new variant.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Adds to a player's score.
    Vote {
        /// The player who gets the points.
        player: String,
        /// How many.
        score: u64,
    },
}

/// The player and the new score, or why the vote has not counted.
pub type Answer = Result<(String, u64), String>;

/// A player's place on the board.
#[derive(Serialize)]
pub struct Row {
    rank: usize,
    player: String,
    score: u64,
}

/// The state. Its names and those of the commands are stored, so the upgrade test guards them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Leaderboard {
    scores: BTreeMap<String, u64>,
}

impl Leaderboard {
    /// The best `n` players, with ties by name. A large board would keep a sorted index.
    pub fn top(&self, n: usize) -> Vec<Row> {
        let mut players = Vec::from_iter(&self.scores);
        players.sort_by_key(|&(_, score)| Reverse(score));
        let ranked = (1..).zip(players).take(n);
        ranked.map(|(rank, (player, &score))| Row { rank, player: player.clone(), score }).collect()
    }

    /// The row of a player who has a vote.
    pub fn row(&self, player: &str) -> Option<Row> {
        self.top(usize::MAX).into_iter().find(|row| row.player == player)
    }
}

impl Replicated for Leaderboard {
    type Command = Command;
    type Response = Answer;

    fn apply(&mut self, command: Command, _: Context) -> Answer {
        match command {
            Command::Vote { player, score } => {
                let total = self.scores.entry(player.clone()).or_default();
                // A panic would stop every node, so an overflow is an answer.
                *total = total.checked_add(score).ok_or("the score would be too large")?;
                Ok((player, *total))
            }
        }
    }
}
