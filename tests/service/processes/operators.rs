//! Boards of every kind, with several scores in each request, while the leader is killed. Each
//! score counts once, every receipt is correct at its log index, and all nodes have the expected
//! scores.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use http::StatusCode;
use serde_json::{Value, json};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use super::chaos::{leader_of, wait_until};
use crate::real::Result;
use crate::real::client::Client;
use crate::real::cluster::Cluster;
use crate::real::polling::{POLL_TIMEOUT, Polling};

const CLIENTS: u64 = 16;
const REQUESTS: u64 = 1_600;
const PLAYERS: u64 = 40;
/// Boards, each named after its operator.
const OPERATORS: [&str; 6] = ["best", "latest", "sum", "min", "max", "first"];

/// The acknowledged requests, by board and log index: the scores and their receipts.
type Ledger = BTreeMap<(&'static str, u64), (Vec<Value>, Vec<Value>)>;

pub(crate) async fn scores_count_once_on_every_board_kind(cluster: &mut Cluster) -> Result<()> {
    let address = cluster.balancer_address();
    for operator in OPERATORS {
        // On some boards low scores are the best, which affects only `best`.
        let order = if operator == "best" { "asc" } else { "desc" };
        let rules = json!({ "operator": operator, "order": order });
        let path = format!("/v1/boards/{operator}");
        write_with_retry(&Client::new(), address, "PUT", &path, operator, &rules).await?;
    }
    let ledger = Rc::new(RefCell::new(Ledger::new()));
    let acknowledged = Rc::new(Cell::new(0));
    let clients = LocalSet::new();
    let submit =
        |client| submit_many(address, client, Rc::clone(&ledger), Rc::clone(&acknowledged));
    let tasks: Vec<_> = (0..CLIENTS).map(|client| clients.spawn_local(submit(client))).collect();
    let kill = async {
        for turn in 1..=3 {
            wait_until(|| acknowledged.get() >= turn * REQUESTS / 5).await?;
            let leader = leader_of(cluster).await?;
            cluster.kill(leader).await?;
            let done = acknowledged.get();
            wait_until(|| acknowledged.get() >= done + REQUESTS / 50).await?;
            cluster.restart(leader)?;
        }
        for task in tasks {
            task.await??;
        }
        Ok::<_, Box<dyn std::error::Error + Send + Sync>>(())
    };
    clients.run_until(kill).await?;
    let expected = expected_scores(&ledger.borrow())?;
    for id in cluster.ids() {
        for operator in OPERATORS {
            let path = format!("/v1/boards/{operator}/top?n=1000");
            let top = get_with_retry(cluster.address_of(id), &path).await?;
            let rows = top.as_array().or_else(|| top["rows"].as_array()).ok_or("no rows")?;
            let scores: BTreeMap<&str, i64> = rows
                .iter()
                .filter_map(|row| Some((row["player"].as_str()?, row["score"].as_i64()?)))
                .collect();
            let right = expected[operator].iter().map(|(name, score)| (name.as_str(), *score));
            if scores != right.clone().collect() {
                let right: BTreeMap<_, _> = right.collect();
                return Err(format!("n{id}, {operator}: {scores:?}, not {right:?}").into());
            }
        }
    }
    Ok(())
}

/// Reads a path, and waits if the node has only just restarted.
async fn get_with_retry(address: SocketAddr, path: &str) -> Result<Value> {
    let (client, deadline) = (Client::new(), Instant::now() + POLL_TIMEOUT);
    loop {
        match client.get(address, path).await {
            Err(error) if Instant::now() > deadline => return Err(error),
            Err(_) => sleep(Duration::from_millis(50)).await,
            answer => return answer,
        }
    }
}

async fn submit_many(
    address: SocketAddr,
    number: u64,
    ledger: Rc<RefCell<Ledger>>,
    acknowledged: Rc<Cell<u64>>,
) -> Result<()> {
    let client = Client::new();
    let mut random = fastrand::Rng::with_seed(number);
    for request in 0..REQUESTS / CLIENTS {
        let board = OPERATORS[random.usize(..OPERATORS.len())];
        let score = |random: &mut fastrand::Rng| {
            let player = format!("player {}", random.u64(..PLAYERS));
            json!({ "player": player, "score": random.i64(-1_000..=1_000) })
        };
        let scores: Vec<Value> = (0..random.u8(1..=20)).map(|_| score(&mut random)).collect();
        let key = format!("{number}-{request}");
        let path = format!("/v1/boards/{board}/scores");
        let body = json!({ "scores": scores });
        let answer = write_with_retry(&client, address, "POST", &path, &key, &body).await?;
        let results = answer["results"].as_array().ok_or("no results")?;
        let index = results[0]["index"].as_u64().ok_or_else(|| format!("no index: {answer}"))?;
        let entry = (scores, results.clone());
        if ledger.borrow_mut().insert((board, index), entry).is_some() {
            return Err(format!("two requests were decided by entry {index}").into());
        }
        acknowledged.set(acknowledged.get() + 1);
    }
    Ok(())
}

/// Repeats a request with the same key until it is answered.
async fn write_with_retry(
    client: &Client,
    address: SocketAddr,
    method: &str,
    path: &str,
    key: &str,
    body: &Value,
) -> Result<Value> {
    let polling = Polling::start();
    loop {
        match client.write(address, method, path, key, body).await {
            Ok((StatusCode::OK | StatusCode::CREATED, answer)) => return Ok(answer),
            Ok((status, answer)) => {
                let failure = format!("{status} to {method} {path}: {answer}");
                if !status.is_server_error() {
                    return Err(failure.into());
                }
                polling.sleep_or_fail(failure).await?;
            }
            Err(error) => polling.sleep_or_fail(error).await?,
        }
    }
}

/// Computes all scores in the order of the log, and checks each receipt.
fn expected_scores(ledger: &Ledger) -> Result<BTreeMap<&'static str, BTreeMap<String, i64>>> {
    let mut boards: BTreeMap<&str, BTreeMap<String, i64>> =
        OPERATORS.iter().map(|operator| (*operator, BTreeMap::new())).collect();
    for ((board, index), (scores, results)) in ledger {
        let players = boards.get_mut(board).ok_or("an unknown board")?;
        if results.len() != scores.len() {
            return Err(format!("{} results for {} scores", results.len(), scores.len()).into());
        }
        for (sent, told) in scores.iter().zip(results) {
            let player = sent["player"].as_str().ok_or("no player")?;
            let score = sent["score"].as_i64().ok_or("no score")?;
            let before = players.get(player).copied();
            let now = match (*board, before) {
                (_, None) | ("latest", _) => score,
                ("first", Some(before)) => before,
                ("sum", Some(before)) => before + score,
                ("max", Some(before)) => before.max(score),
                // This is `min`, or `best` with low scores as the best.
                (_, Some(before)) => before.min(score),
            };
            players.insert(player.to_owned(), now);
            if told["score"].as_i64() != Some(now) || told["previous"].as_i64() != before {
                let true_one = format!("{before:?} and then {now}");
                return Err(format!("{board} at {index}: {told}, but {true_one}").into());
            }
        }
    }
    Ok(boards)
}
