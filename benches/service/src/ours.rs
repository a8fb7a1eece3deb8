//! The leaderboard's requests for each kind of work.

use crate::Failure;
use crate::client::answer::Reading;
use crate::client::connection::{Connection, Proxy, Request};
use crate::client::credentials::Sender;
use crate::load::{BATCH_PLAYERS, BATCH_SCORES, Client, LIFT, TOP_ROWS, Work};

/// A client of one server.
pub struct Caller {
    proxy: Proxy,
    connection: Connection,
}

impl Caller {
    pub async fn open(proxy: &Proxy) -> Result<Self, Failure> {
        Ok(Self { proxy: proxy.clone(), connection: Connection::open(proxy).await? })
    }

    /// Adds to the score of a player.
    pub async fn vote(&mut self, name: &str, score: u64) -> Result<(), Failure> {
        let answer = self.connection.send(&self.proxy, vote(name, score)).await?;
        answer.into_body().map(drop)
    }
}

impl Client for Caller {
    async fn run_load(&mut self, work: Work, name: &str) -> Result<(), Failure> {
        let get = |target| Request::get(Sender::Game, target);
        let request = match work {
            Work::Write => vote(name, 1),
            Work::Lift => vote(name, LIFT),
            Work::Batch => post("/v1/boards/default/scores", batch()),
            Work::Read => get(format!("/player_rankings?player={name}")),
            Work::Top => {
                get(format!("/v1/boards/default/top?n={TOP_ROWS}")).with_reading(Reading::Whole)
            }
        };
        let answer = self.connection.send(&self.proxy, request).await?;
        if work == Work::Read && answer.status == 404 {
            return Ok(());
        }
        let body = answer.into_body()?;
        // The search from the end is cheap.
        if work == Work::Top && body.rfind(&format!(r#""rank":{TOP_ROWS},"#)).is_none() {
            return Err("the top list is too short".into());
        }
        Ok(())
    }
}

fn post(target: &str, json: String) -> Request {
    Request::get(Sender::Game, target.into()).with_method("POST").with_json(json)
}

fn vote(name: &str, score: u64) -> Request {
    post("/add_vote", format!(r#"{{"player":"{name}","score":{score}}}"#))
}

fn batch() -> String {
    let score = |_| {
        let (player, score) = (fastrand::u64(..BATCH_PLAYERS), fastrand::u32(1..100));
        format!("{{\"player\":\"player-{player:09}\",\"score\":{score}}}")
    };
    format!("{{\"scores\":[{}]}}", (0..BATCH_SCORES).map(score).collect::<Vec<_>>().join(","))
}
