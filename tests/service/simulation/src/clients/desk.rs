//! The support desk: two moderators decide about one player, who keeps submitting. Each reads the
//! player, hesitates, and sends the tag that was read. Both send late copies of their requests.
//! Meanwhile an importer overwrites the player's board, and brings names from the game.
//!
//! Nobody else writes about this player or board, so [`check`] knows all that came between a read and
//! its change.

mod check;

use std::time::Duration;

use fastrand::Rng;
use futures_util::future::join4;
use serde_json::{Value, json};
use tokio::time::sleep;

pub(crate) use self::check::TagResets;
pub(super) use self::check::Write;
use self::check::{Kind, Verdict};
use super::connection::Connection;
use super::{Endpoints, History, MODERATOR_KEY};

const ATTEMPTS_MAX: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(6);

/// Each submission has it, and no write of the desk may drop it.
const METADATA: &str = "lap";

/// A request with all that stays the same when it is sent again.
#[derive(Clone)]
struct Request {
    method: &'static str,
    path: String,
    headers: Vec<(&'static str, String)>,
    body: Value,
}

impl Request {
    const fn new(method: &'static str, path: String, body: Value) -> Self {
        Self { method, path, headers: Vec::new(), body }
    }
}

struct Answer {
    status: u16,
    index: Option<u64>,
    body: Value,
}

struct Client<'a> {
    history: &'a History,
    endpoints: &'a Endpoints,
    rng: Rng,
    board: String,
    player: String,
}

/// Runs the player, the importer and the moderators until the history is stopped.
pub(crate) async fn run_desk(history: History, seed: u64, endpoints: Endpoints) {
    let mut rng = Rng::with_seed(seed);
    let mut client = || Client {
        history: &history,
        endpoints: &endpoints,
        rng: rng.fork(),
        board: format!("/v1/boards/{}desk", history.prefix),
        player: format!("{}suspect", history.prefix),
    };
    join4(client().play(), client().import(), client().moderate(), client().moderate()).await;
}

impl Client<'_> {
    async fn pause(&mut self) {
        sleep(Duration::from_millis(self.rng.u64(..3000))).await;
        self.history.wait_while_writes_are_held().await;
    }

    async fn play(mut self) {
        let mut has_board = false;
        while !self.history.is_stopped() {
            if has_board {
                let score = json!({ "player": self.player, "score": 100, "metadata": METADATA });
                let mut request = Request::new("POST", format!("{}/scores", self.board), score);
                self.history.begin_desk_write(
                    Kind::Submission,
                    self.history.highest(),
                    &mut request,
                );
                self.send(&request, None).await;
            } else {
                let rules = json!({ "operator": "sum", "metadata_bytes_max": 16 });
                let request = Request::new("PUT", self.board.clone(), rules);
                has_board = self.send(&request, None).await.is_some_and(|it| it.status < 300);
            }
            self.pause().await;
        }
    }

    async fn import(mut self) {
        while !self.history.is_stopped() {
            if let Some((kind, read_at, mut request)) = self.read_and_list().await {
                self.history.begin_desk_write(kind, read_at, &mut request);
                self.send(&request, None).await;
            }
            self.pause().await;
            self.pause().await;
        }
    }

    /// A list with a row for the player, and one for a neighbour. Also the index of its read.
    async fn read_and_list(&mut self) -> Option<(Kind, u64, Request)> {
        let players = json!({ "players": [self.player, format!("{}-neighbour", self.player)] });
        let read = Request::new("POST", format!("{}/review:batchGet", self.board), players);
        let Answer { index, body, .. } = self.send(&read, None).await?;
        let seen = body["players"].as_array().filter(|rows| rows[0]["score"].is_i64())?.iter();

        if self.rng.bool() {
            let name = |row: &Value| json!({ "player": row["player"], "display_name": "Imported" });
            let names = json!({ "names": Vec::from_iter(seen.map(name)) });
            let request = Request::new("POST", "/v1/players:setNames".to_owned(), names);
            return Some((Kind::NameFromGame, index?, request));
        }
        let replacement = |row: &Value| match row["score"].as_i64() {
            Some(score) => {
                json!({ "player": row["player"], "score": score / 2, "if_score": score })
            }
            None => json!({ "player": row["player"], "score": 1000 }),
        };
        let scores = json!({ "scores": Vec::from_iter(seen.map(replacement)) });
        let request = Request::new("POST", format!("{}/scores:overwrite", self.board), scores);
        Some((Kind::Overwrite, index?, request))
    }

    async fn moderate(mut self) {
        let mut sent: Vec<(usize, Request)> = Vec::new();
        loop {
            let decision = self.read_and_decide().await;
            self.pause().await;
            if self.history.is_stopped() {
                return;
            }
            if let Some((kind, read_at, mut request)) = decision {
                let number = self.history.begin_desk_write(kind, read_at, &mut request);
                for _ in 0..self.rng.u32(1..=ATTEMPTS_MAX) {
                    if self.attempt(number, &request).await {
                        break;
                    }
                }
                sent.push((number, request));
            }
            if let Some((number, request)) =
                self.rng.choice(&sent).filter(|_| self.rng.u8(..3) == 0)
            {
                self.attempt(*number, request).await;
            }
        }
    }

    /// A change with the player's tag, and the index of the state that the moderator has read.
    async fn read_and_decide(&mut self) -> Option<(Kind, u64, Request)> {
        let read = Request::new("GET", format!("/v1/players/{}", self.player), Value::Null);
        let Answer { index, body: seen, .. } =
            self.send(&read, None).await.filter(|it| it.status == 200)?;
        let row = &seen["scores"][0];
        if row["metadata"] != METADATA {
            self.history.fail(format!("desk: the row has lost its metadata: {seen}"));
        }

        let (kind, mut request) = match self.rng.u8(..5) {
            0 => (Kind::Subtraction, self.subtraction(None)),
            1 => (Kind::SubtractionFromRow, self.subtraction(Some(&row["etag"]))),
            _ => (Kind::OfPlayer, self.change_of_player(&seen)?),
        };
        request.headers.push(("if-match", seen["etag"].as_str()?.to_owned()));
        Some((kind, index?, request))
    }

    fn subtraction(&self, row_tag: Option<&Value>) -> Request {
        let mut row = json!({ "season": "all", "subtract": 1 });
        if let Some(tag) = row_tag {
            row["etag"] = tag.clone();
        }
        let path = format!("{}/players/{}/corrections", self.board, self.player);
        Request::new("POST", path, json!({ "rankings": [row] }))
    }

    /// Sets or removes a ban, a hiding or a name.
    fn change_of_player(&mut self, seen: &Value) -> Option<Request> {
        let player = &self.player;
        let (path, fact, field) = self.rng.choice([
            (format!("/v1/bans/{player}"), "ban", "reason"),
            (format!("/v1/hidden/{player}"), "hidden", "reason"),
            (format!("/v1/players/{player}/name"), "display_name", "display_name"),
        ])?;
        if !seen[fact].is_null() && self.rng.u8(..4) > 0 {
            return Some(Request::new("DELETE", path, Value::Null));
        }
        Some(Request::new("PUT", path, json!({ field: format!("case {}", self.history.tick()) })))
    }

    /// Sends one copy of a decision. Returns whether its verdict is known now.
    async fn attempt(&mut self, number: usize, request: &Request) -> bool {
        let bearer = self.history.is_protected().then_some(MODERATOR_KEY);
        let Some(Answer { status, index, body }) = self.send(request, bearer).await else {
            return false;
        };
        let verdict = match (status, index) {
            (200, Some(index)) => Verdict::Applied(index),
            (412, Some(index)) => Verdict::ConditionFailed(index),
            _ => {
                if body["code"] == "nodes_differ" {
                    self.history.shared.borrow_mut().desk[number].has_met_old_version = true;
                }
                return false;
            }
        };
        let row = &body["rankings"][0];
        if row["previous"].as_i64().map(|it| it - 1) != row["score"].as_i64() {
            self.history.fail(format!("desk: the subtraction of one point gives {row}"));
        }
        self.history.settle_decision(number, verdict);
        true
    }

    async fn send(&mut self, request: &Request, bearer: Option<&str>) -> Option<Answer> {
        let Request { method, path, headers, body } = request;
        let endpoint = self.rng.choice((self.endpoints.usual)())?;
        let mut head = (self.history.request(method, &endpoint, path, bearer))
            .header("content-type", "application/json")
            .header("request-timeout", ["10ms", "1s", "5s"][self.rng.usize(..3)]);
        for (name, value) in headers {
            head = head.header(*name, value);
        }
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = head.body(body.into()).expect("names need no escaping");
        let response = Connection::for_endpoint(&endpoint).send(request, TIMEOUT).await.ok()?;
        let index =
            response.headers().get("raft-index").and_then(|it| it.to_str().ok()?.parse().ok());
        let status = response.status().as_u16();
        tracing::info!(target: "client", "{method} {endpoint}{path} {headers:?}: {status} at {index:?}");
        Some(Answer {
            status,
            index,
            body: serde_json::from_slice(response.body()).unwrap_or_default(),
        })
    }
}

impl History {
    /// Gives the request its idempotency key, records it, and returns its number.
    fn begin_desk_write(&self, kind: Kind, read_at: u64, request: &mut Request) -> usize {
        let key = self.new_idempotency_key();
        request.headers.push(("idempotency-key", key.clone()));
        request.headers.push(("idempotency-since", read_at.to_string()));

        let writes = &mut self.shared.borrow_mut().desk;
        writes.push(Write { kind, key, read_at, verdict: None, has_met_old_version: false });
        writes.len() - 1
    }

    fn settle_decision(&self, number: usize, verdict: Verdict) {
        let first = self.shared.borrow_mut().desk[number].verdict.replace(verdict);
        if first.is_some_and(|first| first != verdict) {
            self.fail(format!("desk: a late copy gets {verdict:?} after {first:?}"));
        }
        let has_failed = matches!(verdict, Verdict::ConditionFailed(_));
        self.increment_stat(if has_failed { "decision_overtaken" } else { "decision" });
        self.count_rare_case("a moderator's late copy gets its first result", first.is_some());
    }
}
