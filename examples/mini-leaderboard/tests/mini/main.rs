//! Each vote counts once while leaders die: in the simulator, and with real processes.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod processes;
mod simulation;
mod support;
mod upgrade;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use mini_leaderboard::http;

use support::{ask, vote};

const PROGRAM: &str = env!("CARGO_BIN_EXE_mini-leaderboard");

/// Gives a new player one point. Returns whether that was acknowledged.
async fn vote_for(balancer: SocketAddr, player: &str) -> bool {
    ask(balancer, vote(&format!("player={player}&score=1"))).await.0 == 200
}

/// Each player had one vote, so a lost one is a missing row, and a doubled one a score of 2.
async fn assert_counted_once(at: SocketAddr, mut acknowledged: BTreeSet<String>) {
    assert!(!acknowledged.is_empty());
    let (_, rows) = ask(at, http::get("/player_rankings")).await;
    for row in rows.as_array().unwrap() {
        assert_eq!(row["score"], 1, "{row}");
        acknowledged.remove(row["player"].as_str().unwrap());
    }
    assert!(acknowledged.is_empty(), "lost: {acknowledged:?}");
}
