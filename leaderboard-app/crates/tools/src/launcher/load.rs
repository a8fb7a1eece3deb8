//! A load that checks itself: many clients write scores through the balancer, on a separate board, without
//! waiting for each other. It reads the board again and again, and accounts for every score.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, sleep, timeout};

mod tally;

use tally::{POINTS, Tally};

use crate::client::keyed_write::KeyedWrite;
use crate::client::request_error::RequestError;
use crate::client::{Client, parse_response};
use crate::load::LoadGenerator;
use crate::scores::requests::new_idempotency_key;

const BOARD: &str = "/v1/boards/load";

/// The number of players: as many as one request can look up.
const PLAYERS: usize = 1000;

/// Enough to show a short gap, and few enough for a laptop.
const WRITES_PER_SECOND: u64 = 200;

/// The maximum number of scores without an answer, which is reached while the cluster stands still.
const WAITING_MAX: usize = 200;

/// How often the board is read.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The time limit of the balancer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two attempts with the same key.
const PAUSE: Duration = Duration::from_millis(50);

/// The counts that the page shows.
#[derive(Debug, Serialize)]
pub(crate) struct LoadStats {
    pub(crate) is_on: bool,
    pub(crate) acknowledged: u64,
    pub(crate) lost: u64,
    pub(crate) doubled: u64,
    /// Whether each acknowledged score has been found on the board.
    is_compared: bool,
    /// The time since the last acknowledgement.
    gap_ms: u128,
    pub(crate) longest_gap_ms: u128,
    per_second: u32,
    /// Acknowledgements in each half second, the newest last.
    bars: Vec<u32>,
    /// Why it stopped on its own.
    problem: Option<String>,
}

/// Writes scores and counts them.
#[derive(Debug)]
pub(crate) struct CheckedLoad {
    work: Arc<Workload>,
    _tasks: JoinSet<()>,
}

impl CheckedLoad {
    /// Creates the load, which is off. Must run inside a runtime.
    pub(crate) fn new(balancer: SocketAddr, client: Client) -> Self {
        let work = Arc::new(Workload {
            client,
            balancer,
            is_on: watch::Sender::new(false),
            tally: Mutex::new(Tally::new(PLAYERS, Instant::now())),
            problem: Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(run(Arc::clone(&work)));
        Self { work, _tasks: tasks }
    }

    pub(crate) fn is_on(&self) -> bool {
        *self.work.is_on.borrow()
    }

    /// Turns it on or off. It counts from zero each time it is turned on.
    pub(crate) fn set_enabled(&mut self, is_on: bool) {
        if is_on == self.is_on() {
            return;
        }
        if self.work.lock_error_message().is_some() {
            *self = Self::new(self.work.balancer, self.work.client.clone());
        }
        let now = Instant::now();
        if is_on {
            self.work.lock_tally().reset_counts(now);
        } else {
            self.work.lock_tally().pause(now);
        }
        self.work.is_on.send_replace(is_on);
    }

    /// Turns it off and waits until each score was looked up, within the time limit.
    pub(crate) async fn finish(&mut self, limit: Duration) {
        self.set_enabled(false);
        let looked_up = async {
            while !self.work.lock_tally().are_acks_verified() {
                sleep(PAUSE).await;
            }
        };
        let _ = timeout(limit, looked_up).await;
    }

    pub(crate) fn stats(&self) -> LoadStats {
        let (mut tally, now) = (self.work.lock_tally(), Instant::now());
        LoadStats {
            is_on: self.is_on(),
            acknowledged: tally.acknowledged,
            lost: tally.lost,
            doubled: tally.doubled,
            is_compared: tally.are_acks_verified(),
            gap_ms: tally.time_since_last_ack(now).as_millis(),
            longest_gap_ms: tally.longest_ack_gap(now).as_millis(),
            per_second: tally.acks_per_second(now),
            bars: tally.ack_histogram(now),
            problem: self.work.lock_error_message().clone(),
        }
    }
}

#[derive(Debug)]
struct Workload {
    client: Client,
    balancer: SocketAddr,
    is_on: watch::Sender<bool>,
    tally: Mutex<Tally>,
    problem: Mutex<Option<String>>,
}

/// The relevant fields of the board.
#[derive(Debug, Deserialize)]
struct Board {
    players: Vec<PlayerScore>,
}

#[derive(Debug, Deserialize)]
struct PlayerScore {
    player: String,
    score: i64,
}

async fn run(work: Arc<Workload>) {
    let mut is_on = work.is_on.subscribe();
    if is_on.wait_for(|is_on| *is_on).await.is_err() {
        return;
    }
    if work.retry_until_success(Method::PUT, "", &json!({ "operator": "sum" })).await {
        tokio::join!(write_scores(&work), verify_scores(&work));
    }
}

/// Writes scores while it is on, without waiting for earlier ones.
async fn write_scores(work: &Arc<Workload>) {
    let mut is_on = work.is_on.subscribe();
    let mut load =
        LoadGenerator::new(WAITING_MAX, Some(WRITES_PER_SECOND), MissedTickBehavior::Delay);
    loop {
        load.next_due(drop).await;
        if is_on.wait_for(|is_on| *is_on).await.is_err() {
            return;
        }
        let Some(player) = work.lock_tally().take_idle_player() else { continue };
        let work = Arc::clone(work);
        load.send(async move {
            let score = json!({ "player": player_name(player), "score": POINTS });
            if work.retry_until_success(Method::POST, "/scores", &score).await {
                work.lock_tally().record_ack(player, Instant::now());
            }
        });
    }
}

/// Compares the board with the acknowledged scores, until all of them were found there.
async fn verify_scores(work: &Workload) {
    let names: Vec<String> = (0..PLAYERS).map(player_name).collect();
    let body = json!({ "players": names });
    let mut is_on = work.is_on.subscribe();
    loop {
        let has_ended = work.lock_error_message().is_some();
        let before = work.lock_tally().snapshot_before_read();
        let answer = work.request(&Method::POST, "/players:batchGet", &body, None).await;
        let board = match answer {
            Ok(body) => parse_response::<Board>(&body).ok(),
            // The board existed before, so all its scores are lost.
            Err(RequestError::Refused(refusal)) if refusal.status == StatusCode::NOT_FOUND => {
                Some(Board { players: Vec::new() })
            }
            Err(_) => None,
        };
        if let Some(board) = board {
            let mut scores = vec![0; PLAYERS];
            for PlayerScore { player, score } in board.players {
                if let Ok(at) = names.binary_search(&player) {
                    scores[at] = score;
                }
            }
            work.lock_tally().verify_against_board(&before, &scores);
            if has_ended {
                return;
            }
        }
        sleep(CHECK_INTERVAL).await;
        let is_settled = work.lock_tally().is_fully_verified();
        if is_settled && is_on.wait_for(|is_on| *is_on).await.is_err() {
            return;
        }
    }
}

/// The name of a player. Names sort in the order of the numbers.
fn player_name(player: usize) -> String {
    format!("player {player:03}")
}

impl Workload {
    fn lock_tally(&self) -> MutexGuard<'_, Tally> {
        // The value is consistent after every call, so a panic elsewhere does no harm.
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_error_message(&self) -> MutexGuard<'_, Option<String>> {
        self.problem.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Repeats a request with the same key until it succeeds. Returns `false` if it never will;
    /// then the load stops.
    async fn retry_until_success(&self, method: Method, path: &str, body: &Value) -> bool {
        let key = new_idempotency_key();
        let write = KeyedWrite::new(&key);
        loop {
            match self.request(&method, path, body, Some(&write)).await {
                Ok(_) => return true,
                Err(RequestError::Refused(refusal)) if refusal.is_final => {
                    *self.lock_error_message() = Some(refusal.title);
                    self.lock_tally().pause(Instant::now());
                    self.is_on.send_replace(false);
                    return false;
                }
                Err(_) => {}
            }
            sleep(PAUSE).await;
        }
    }

    /// Sends a request about the board.
    async fn request(
        &self,
        method: &Method,
        path: &str,
        body: &Value,
        write: Option<&KeyedWrite<'_>>,
    ) -> Result<Bytes, RequestError> {
        let (balancer, path) = (self.balancer.to_string(), format!("{BOARD}{path}"));
        let body = Some(body.to_string().into());
        self.client.request_raw(&balancer, method, &path, body, write, REQUEST_TIMEOUT).await
    }
}
