//! Votes and their outcomes, for clients that keep count while nodes fail.

use std::net::SocketAddr;

use http::{Request, StatusCode};
use http_body_util::Full;
pub use leaderboard_app_ledger::Outcome;
use leaderboard_app_ledger::Write;

use crate::Result;
use crate::client::Client;
use crate::polling::Polling;

/// A score to be added.
#[derive(Clone, Debug)]
pub struct Vote {
    pub player: String,
    pub score: i64,
    /// Sent as `Idempotency-Key`.
    pub key: Option<String>,
}

impl Vote {
    /// A write of a ledger, with a key of its own.
    pub fn of(write: Write) -> Self {
        let (player, key) = (format!("player-{}", write.player()), format!("vote-{}", write.key()));
        Self { player, score: write.score(), key: Some(key) }
    }
}

impl Client {
    /// Adds a score at a node or balancer.
    pub async fn add_score(&self, to: SocketAddr, vote: &Vote) -> Result<Outcome> {
        Ok(self.add_score_within(to, vote, "30s").await?.0)
    }

    /// Repeats a vote, which must have a key, at these addresses in turn until it is acknowledged.
    pub async fn add_until_acknowledged(&self, to: &[SocketAddr], vote: &Vote) -> Result<()> {
        let polling = Polling::start();
        for &address in to.iter().cycle() {
            if self.add_score(address, vote).await? == Outcome::Acknowledged {
                break;
            }
            polling.sleep_or_fail(format!("never acknowledged: {vote:?}")).await?;
        }
        Ok(())
    }

    /// Like [`Client::add_score`] with a timeout. Also returns the player's score if the vote is
    /// acknowledged.
    pub async fn add_score_within(
        &self,
        to: SocketAddr,
        vote: &Vote,
        time: &str,
    ) -> Result<(Outcome, Option<i64>)> {
        let body = serde_json::json!({ "player": vote.player, "score": vote.score }).to_string();
        let mut request = Request::post("/add_vote")
            .header("Content-Type", "application/json")
            .header("Request-Timeout", time);
        if let Some(key) = &vote.key {
            request = request.header("Idempotency-Key", key);
        }
        let Ok((status, body)) = self.json(to, request.body(Full::from(body))?).await else {
            return Ok((Outcome::Unknown, None));
        };
        if status == StatusCode::OK {
            return Ok((Outcome::Acknowledged, body["score"].as_i64()));
        }
        match body["outcome"].as_str() {
            Some("not_applied") => Ok((Outcome::NotApplied, None)),
            Some("unknown") => Ok((Outcome::Unknown, None)),
            _ => Err(format!("{status} to {vote:?}: {body}").into()),
        }
    }

    /// The score of a player with the default consistency, or `None` if the player does not exist.
    pub async fn score(&self, from: SocketAddr, player: &str, time: &str) -> Result<Option<i64>> {
        let request = Request::get(format!("/player_rankings?player={player}"))
            .header("Request-Timeout", time);
        match self.json(from, request.body(Full::default())?).await? {
            (StatusCode::OK, body) => Ok(Some(body["score"].as_i64().ok_or("no score")?)),
            (StatusCode::NOT_FOUND, _) => Ok(None),
            (status, body) => Err(format!("{status} to a read of {player}: {body}").into()),
        }
    }
}
