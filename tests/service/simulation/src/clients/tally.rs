//! The tally: a board with calendar seasons on which each player gets one point, once. So its oracle
//! needs no search, and can judge what is not atomic: imports in parts, and the rollover of a day.
//! Its client also uses the weaker credentials, and tries what they must not allow.

mod check;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use fastrand::Rng;
use http::Response;
use http::request::Builder;
use raft_testkit::Machine;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::connection::{Connection, Failure};
use super::{
    AddressList, Endpoints, History, MODERATOR_KEY, READER_KEY, SUBMITTER_KEY, TOKEN_SECRET,
    YEAR_SECONDS, sign_token,
};

/// The midnight that falls into a run, since 1970: a day, a week and a month end.
pub(crate) const MIDNIGHT: Duration = Duration::from_secs(1_780_272_000);

const SEAL_AFTER_SECONDS_MAX: u64 = 40;
const ATTEMPTS_MAX: u32 = 8;
const LONG_TIMEOUT: Duration = Duration::from_secs(6);

/// A balancer sends a longer body over a separate connection.
const MULTIPLEXED_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct Tally {
    has_board: bool,
    /// A wrong clock excuses that.
    has_accepted_expired_token: bool,
    players: BTreeMap<String, Point>,
    /// All that each season has been seen as since it was sealed.
    seals: BTreeMap<String, BTreeSet<String>>,
}

/// The request for a player's point.
#[derive(Clone, Copy, Debug)]
struct Point {
    sent: Duration,
    outcome: WriteOutcome,
    /// The tick of the history at which the outcome was known.
    settled: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteOutcome {
    Unknown,
    NotApplied,
    Acknowledged(Duration),
}

/// Adds points until the history is stopped.
pub(crate) async fn run_tally(history: History, seed: u64, endpoints: Endpoints) {
    let mut rng = Rng::with_seed(seed);
    let seal_after = rng.u64(1..=SEAL_AFTER_SECONDS_MAX);
    let mut client = Client {
        history: &history,
        rng,
        endpoints,
        seal_after,
        attempts_max: ATTEMPTS_MAX,
        answered: Vec::new(),
    };
    while !history.is_stopped() {
        history.wait_while_writes_are_held().await;
        match client.rng.u8(..11) {
            _ if !history.shared.borrow().tally.has_board => client.create_board().await,
            0..3 => client.submit(0).await,
            3..6 => client.import().await,
            6 => client.trespass().await,
            7..9 => client.send_late_copy().await,
            9 => client.use_new_board().await,
            _ => client.read_seals().await,
        }
        sleep(Duration::from_millis(client.rng.u64(..2000))).await;
    }
}

/// Adds one point at this balancer, with at most one retry.
pub(super) async fn submit_in_burst(history: &History, endpoint: String, mut rng: Rng) {
    let padding = if rng.u8(..4) == 0 { MULTIPLEXED_BYTES_MAX } else { 0 };
    let all: AddressList = Rc::new(move || vec![endpoint.clone()]);
    let endpoints = Endpoints { usual: Rc::clone(&all), are_balancers: true, all };
    let mut client =
        Client { history, rng, endpoints, seal_after: 0, attempts_max: 2, answered: Vec::new() };
    if history.shared.borrow().tally.has_board {
        client.submit(padding).await;
    }
}

pub(super) fn now() -> Duration {
    raft_env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn score_file(players: &[String]) -> String {
    format!("player,score\n{},1\n", players.join(",1\n"))
}

struct Client<'a> {
    history: &'a History,
    rng: Rng,
    endpoints: Endpoints,
    seal_after: u64,
    attempts_max: u32,
    /// The writes that it may send again, as late copies.
    answered: Vec<Write>,
}

/// A write with all that stays the same when it is sent again.
#[derive(Clone)]
struct Write {
    method: &'static str,
    path: String,
    bearer: Option<String>,
    key: String,
    since: u64,
    body: String,
}

impl Client<'_> {
    fn connect(&mut self) -> Connection {
        Connection::for_endpoint(&self.rng.choice((self.endpoints.usual)()).unwrap_or_default())
    }

    async fn create_board(&mut self) {
        let rules = json!({
            "operator": "sum", "windows": ["day", "week", "month"], "seal_after_seconds": self.seal_after,
            // Only its summer time gives this zone the midnight of UTC.
            "time_zone": self.seal_after.is_multiple_of(2).then_some("Atlantic/Azores"),
        });
        let outcome = self.write("PUT", &self.history.tally_board(), None, rules.to_string()).await;
        self.history.shared.borrow_mut().tally.has_board =
            matches!(outcome, WriteOutcome::Acknowledged(_));
    }

    async fn submit(&mut self, padding: usize) {
        let players = self.history.new_players(1, WriteOutcome::Unknown);
        let claims = json!({ "sub": players[0], "boards": [self.history.tally_board()] });
        let token = sign_token(claims, TOKEN_SECRET);
        let bearer = Some(if self.rng.bool() { &token } else { SUBMITTER_KEY });
        let body = json!({ "player": players[0], "score": 1 }).to_string() + &" ".repeat(padding);
        let path = format!("{}/scores", self.history.tally_board());
        let outcome =
            self.write("POST", &path, bearer.filter(|_| self.history.is_protected()), body).await;
        self.history.settle(&players, outcome, "tally_score");
    }

    async fn import(&mut self) {
        let count = self.rng.usize(2..30);
        let players = self.history.new_players(count, WriteOutcome::Unknown);
        let path = format!("{}/import?add=true", self.history.tally_board());
        let outcome = self.write("POST", &path, None, score_file(&players)).await;
        self.history.settle(&players, outcome, "import");
    }

    /// Imports a file that only the rules of a new board make valid, at whichever node lags.
    async fn use_new_board(&mut self) {
        let board = format!("{}new{}", self.history.prefix, self.history.tick());
        let (answered, usual) = (self.answered.len(), Rc::clone(&self.endpoints.usual));
        if let WriteOutcome::Acknowledged(_) =
            self.write("PUT", &board, None, json!({ "decimals": 2 }).to_string()).await
        {
            self.endpoints.usual = Rc::clone(&self.endpoints.all);
            let (path, file) = (format!("{board}/import"), "player,score\np,1.25\n".to_owned());
            let outcome = self.write("POST", &path, None, file).await;
            self.endpoints.usual = usual;
            self.history.increment_stat("new_board");
            // A late copy of the import would meet no board.
            if outcome != WriteOutcome::Unknown {
                self.write("DELETE", &board, None, String::new()).await;
            }
        }
        self.answered.truncate(answered);
    }

    async fn send_late_copy(&mut self) {
        if let Some(write) = self.rng.choice(&self.answered).cloned() {
            let _ = self.attempt(&write).await;
        }
    }

    async fn attempt(&mut self, write: &Write) -> Result<Response<Bytes>, Failure> {
        let Write { method, path, bearer, key, since, body } = write;
        let media = if path.contains("/import") { "text/csv" } else { "application/json" };
        let mut connection = self.connect();
        let request = (self.history.request(method, &connection.endpoint, path, bearer.as_deref()))
            .header("content-type", media)
            .header("idempotency-key", key)
            .header("idempotency-since", *since)
            .header("request-timeout", ["10ms", "50ms", "1s", "5s"][self.rng.usize(..4)]);
        let response = send(&mut connection, request, body.clone()).await?;
        let (status, code) = (response.status(), &parse_json(&response)["code"]);
        tracing::info!(target: "client", "{key} {}{path}: {status} {code}", connection.endpoint);
        Ok(response)
    }

    /// Sends a write to a path below `/v1/boards` under one key, until its outcome is certain, or it gives up.
    async fn write(
        &mut self,
        method: &'static str,
        path: &str,
        bearer: Option<&str>,
        body: String,
    ) -> WriteOutcome {
        let history = self.history;
        let path = format!("/v1/boards/{path}");
        let key = history.new_idempotency_key();
        let since = history.shared.borrow().highest;
        let mut write = Write { method, path, bearer: bearer.map(str::to_owned), key, since, body };
        let mut outcome = WriteOutcome::NotApplied;
        for _ in 0..self.rng.u32(1..=self.attempts_max) {
            let response = match self.attempt(&write).await {
                Ok(response) => response,
                Err(Failure::NotSent) => continue,
                Err(Failure::NoAnswer) => {
                    outcome = WriteOutcome::Unknown;
                    continue;
                }
            };
            let (status, answer) = (response.status(), parse_json(&response));
            let renewal = response.headers().get("idempotency-since");
            match renewal.and_then(|it| it.to_str().ok()?.parse().ok()) {
                _ if status.is_success() => {
                    self.answered.push(write);
                    return WriteOutcome::Acknowledged(now());
                }
                Some(index) if outcome == WriteOutcome::NotApplied => write.since = index,
                _ if answer["outcome"] != "not_applied" => outcome = WriteOutcome::Unknown,
                _ if answer["retry"] == "never" && status.is_client_error() => {
                    history.fail(format!("tally: {} gets {answer}", write.path));
                }
                _ => {}
            }
            sleep(Duration::from_millis(self.rng.u64(..300))).await;
        }
        outcome
    }

    /// Submits a score with credentials that do not allow it.
    async fn trespass(&mut self) {
        if !self.history.is_protected() {
            return;
        }
        if self.rng.u8(..3) == 0 {
            return self.read_with_expired_token().await;
        }
        let (player, board) = (
            &self.history.new_players(1, WriteOutcome::NotApplied)[0],
            &self.history.tally_board(),
        );
        let (sign, earlier) =
            (|it| sign_token(it, TOKEN_SECRET), MIDNIGHT.as_secs() - YEAR_SECONDS);
        let bearer = match self.rng.u8(..10) {
            0 => String::new(),
            1 => "lbk_unknown".to_owned(),
            2 => READER_KEY.to_owned(),
            3 => MODERATOR_KEY.to_owned(),
            4 => sign(json!({ "sub": "another", "boards": [board] })),
            5 => sign(json!({ "sub": player, "boards": ["another"] })),
            6 => sign(json!({ "sub": player, "board_prefixes": ["another"] })),
            7 => sign(json!({ "sub": player, "boards": [board], "exp": earlier })),
            8 => sign(json!({ "sub": player, "boards": [board], "read_only": true })),
            _ => sign_token(json!({ "sub": player, "boards": [board] }), "another secret"),
        };
        let (mut connection, path) = (self.connect(), format!("/v1/boards/{board}/scores"));
        let request = self.history.request("POST", &connection.endpoint, &path, Some(&bearer));
        let request = request.header("content-type", "application/json");
        let body = json!({ "player": player, "score": 1 }).to_string();
        self.history.expect_denial(&mut connection, request, body).await;
    }

    async fn read_with_expired_token(&mut self) {
        let (board, mut connection) = (self.history.tally_board(), self.connect());
        let expired = now().as_secs() - self.rng.u64(2..10);
        let token =
            sign_token(json!({ "sub": "late", "boards": [board], "exp": expired }), TOKEN_SECRET);
        let path = format!("/v1/boards/{board}/top");
        let request = self.history.request("GET", &connection.endpoint, &path, Some(&token));
        let response = send(&mut connection, request, String::new()).await;
        if response.is_ok_and(|it| it.status().is_success()) {
            self.history.shared.borrow_mut().tally.has_accepted_expired_token = true;
        }
    }

    async fn read_seals(&mut self) {
        let mut connection = self.connect();
        if let Ok(response) = self.history.get_tally(&mut connection, "seasons").await {
            self.history.record_seals(&parse_json(&response));
        }
    }
}

async fn send(
    connection: &mut Connection,
    request: Builder,
    body: String,
) -> Result<Response<Bytes>, Failure> {
    connection.send(request.body(body.into()).map_err(|_| Failure::NotSent)?, LONG_TIMEOUT).await
}

fn parse_json(response: &Response<Bytes>) -> Value {
    serde_json::from_slice(response.body()).unwrap_or_default()
}

impl History {
    pub(super) fn tally_board(&self) -> String {
        format!("{}tally", self.prefix)
    }

    fn new_players(&self, count: usize, outcome: WriteOutcome) -> Vec<String> {
        let players = &mut self.shared.borrow_mut().tally.players;
        let names: Vec<_> = (players.len()..).take(count).map(|it| format!("t{it}")).collect();
        players.extend(
            names.iter().map(|name| (name.clone(), Point { sent: now(), outcome, settled: 0 })),
        );
        names
    }

    fn settle(&self, players: &[String], outcome: WriteOutcome, stat: &'static str) {
        self.increment_stat(stat);
        let settled = self.tick();
        let points = &mut self.shared.borrow_mut().tally.players;
        for player in players {
            points
                .entry(player.clone())
                .and_modify(|point| *point = Point { outcome, settled, ..*point });
        }
    }

    /// Lets `import` bring a file of so many new players to a board. It returns whether it has
    /// succeeded, and so does this.
    pub(crate) async fn import_with(
        &self,
        machine: &Machine,
        count: usize,
        import: impl AsyncFnOnce(&str, String) -> bool,
    ) -> bool {
        if !self.shared.borrow().tally.has_board {
            return false;
        }
        // Only a machine has a clock.
        let history = self.clone();
        let players =
            machine.spawn(async move { history.new_players(count, WriteOutcome::Unknown) }).await;
        let players = players.unwrap_or_default();
        let has_counted = import(&self.tally_board(), score_file(&players)).await;
        let end = machine.spawn(async { now() }).await.filter(|_| has_counted);
        let outcome = end.map_or(WriteOutcome::Unknown, WriteOutcome::Acknowledged);
        self.settle(&players, outcome, "import_command");
        has_counted
    }

    /// The request may fail in any way, but must not succeed.
    pub(super) async fn expect_denial(
        &self,
        connection: &mut Connection,
        request: Builder,
        body: String,
    ) {
        let what = format!("{:?} with {:?}", request.uri_ref(), request.headers_ref());
        match send(connection, request, body).await.map(|response| response.status().as_u16()) {
            Ok(200..=399) => self.fail(format!("access: {what} is allowed")),
            Ok(401 | 403) => self.increment_stat("denied"),
            _ => {}
        }
    }

    async fn get_tally(
        &self,
        connection: &mut Connection,
        path: &str,
    ) -> Result<Response<Bytes>, String> {
        let path = format!("/v1/boards/{}/{path}", self.tally_board());
        let request = self.request("GET", &connection.endpoint, &path, None);
        let response = send(connection, request, String::new()).await;
        let response = response.map_err(|_| format!("{path} gets no answer"))?;
        match response.status().is_success() {
            true => Ok(response),
            false => Err(format!("{path} gets {}", parse_json(&response))),
        }
    }

    /// Returns the sealed seasons of this list.
    fn record_seals(&self, answer: &Value) -> BTreeSet<String> {
        let (seasons, mut sealed) = (answer["seasons"].as_array(), BTreeSet::new());
        for season in seasons.into_iter().flatten().filter(|it| it["seal"].is_object()) {
            let name = season["season"].as_str().unwrap_or_default().to_owned();
            let seals = &mut self.shared.borrow_mut().tally.seals;
            seals.entry(name.clone()).or_default().insert(season.to_string());
            sealed.insert(name);
        }
        sealed
    }

    /// Adds so many large players to a board of their own, or deletes that board for 0. Returns
    /// whether all have found room.
    pub(crate) async fn add_ballast(&self, endpoint: &str, count: u32) -> bool {
        let (mut connection, board) = (Connection::for_endpoint(endpoint), "/v1/boards/ballast");
        let mut succeeds = async |method, path: &str, body: Value| {
            let body = if body.is_null() { String::new() } else { body.to_string() };
            // A lowered queue can be full at any time, which says nothing about memory.
            for _ in 0..20 {
                let request = self
                    .request(method, endpoint, path, None)
                    .header("content-type", "application/json");
                let Ok(answer) = send(&mut connection, request, body.clone()).await else { break };
                if !String::from_utf8_lossy(answer.body()).contains("\"overloaded\"") {
                    return answer.status().is_success();
                }
                sleep(Duration::from_millis(100)).await;
            }
            false
        };
        if count == 0 {
            return succeeds("DELETE", board, Value::Null).await;
        }
        let mut has_room = succeeds("PUT", board, json!({ "metadata_bytes_max": 4096 })).await;
        for _ in 0..count {
            let score = json!({ "player": format!("p{}", self.tick()), "score": 1, "metadata": "x".repeat(4000) });
            has_room = has_room && succeeds("POST", &format!("{board}/scores"), score).await;
        }
        has_room
    }
}
