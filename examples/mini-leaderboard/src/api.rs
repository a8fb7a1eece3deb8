//! The REST API of a node. Any node answers any request: the library finds the leader.

use std::fmt::Display;

use hyper::{Method, StatusCode};
use raft_grpc::Consistency::Linearizable;
use raft_grpc::typed::{CallError, Typed};
use raft_grpc::{IdRefusal, RaftHandle, net::Listener};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::http::{self, IDEMPOTENCY_KEY, Request};
use crate::state::{Command, Leaderboard};

const NAME_BYTES_MAX: usize = 64;
const TOO_OLD: &str = "the id is too old, and the vote may have counted; check the score";

type Node = RaftHandle<Typed<Leaderboard>>;
type Failure = (StatusCode, String);

#[derive(Deserialize)]
struct VoteForm {
    player: String,
    score: u64,
}

#[derive(Deserialize)]
struct Query {
    n: Option<usize>,
    player: Option<String>,
}

/// Answers requests for ever.
pub async fn serve(listener: Listener, node: Node) {
    http::serve(listener, node, |node, request| async move {
        match route(&node, &request).await {
            Ok(body) => http::json(StatusCode::OK, &body),
            Err((status, why)) => http::error(status, why),
        }
    })
    .await;
}

async fn route(node: &Node, request: &Request) -> Result<Value, Failure> {
    let query = request.uri().query().unwrap_or_default();
    let Query { n, player } = serde_urlencoded::from_str(query).map_err(bad_request)?;
    match (request.method(), request.uri().path()) {
        (&Method::POST, "/add_vote") => add_vote(node, request).await,
        (&Method::GET, "/top_n_scores") => top(node, n.unwrap_or(10)).await,
        (&Method::GET, "/player_rankings") => player_rankings(node, player).await,
        (&Method::GET, "/vote_id") => Ok(json!(node.new_command_id().await.map_err(unavailable)?)),
        _ => Err(not_found("use POST /add_vote, GET /top_n_scores or GET /player_rankings")),
    }
}

async fn add_vote(node: &Node, request: &Request) -> Result<Value, Failure> {
    let VoteForm { player, score } = serde_urlencoded::from_bytes(request.body())
        .map_err(|why| bad_request(format!("send player=NAME&score=POINTS: {why}")))?;
    if !(1..=NAME_BYTES_MAX).contains(&player.len()) {
        return Err(bad_request(format!("a player's name has 1 to {NAME_BYTES_MAX} bytes")));
    }
    // The id comes from whoever retries. One that was made here would die with this node.
    let id = request.headers().get(IDEMPOTENCY_KEY).and_then(|id| id.to_str().ok());
    let id = id.and_then(|id| id.trim_matches('"').parse().ok());
    let id = id.ok_or_else(|| bad_request("Idempotency-Key must be an id from GET /vote_id"))?;

    let answer = node.call_with_id(id, Command::Vote { player, score }).await.map_err(no_answer)?;
    let (player, score) = answer.map_err(conflict)?;
    Ok(json!({ "player": player, "score": score }))
}

async fn top(node: &Node, n: usize) -> Result<Value, Failure> {
    Ok(json!(node.query(Linearizable, |board| board.top(n)).await.map_err(unavailable)?))
}

async fn player_rankings(node: &Node, player: Option<String>) -> Result<Value, Failure> {
    let Some(player) = player else { return top(node, usize::MAX).await };
    let row = node.query(Linearizable, |board| board.row(&player)).await.map_err(unavailable)?;
    Ok(json!(row.ok_or_else(|| not_found("this player has no vote"))?))
}

fn bad_request(why: impl Display) -> Failure {
    (StatusCode::BAD_REQUEST, why.to_string())
}

fn not_found(why: &str) -> Failure {
    (StatusCode::NOT_FOUND, why.to_owned())
}

fn unavailable(why: impl Display) -> Failure {
    (StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

fn conflict(why: impl Display) -> Failure {
    (StatusCode::CONFLICT, why.to_string())
}

fn no_answer(error: CallError) -> Failure {
    match error {
        CallError::Unencodable(_) => bad_request(error),
        // The client cannot know how often the balancer has sent the vote.
        CallError::IdRefused(IdRefusal::TooOld) => conflict(TOO_OLD),
        CallError::IdRefused(why) => conflict(why),
        CallError::ResponseLost(_) => conflict(error),
        // This copy of the vote, or an earlier one, may have counted. Its id makes a retry safe.
        _ => (StatusCode::GATEWAY_TIMEOUT, error.to_string()),
    }
}
