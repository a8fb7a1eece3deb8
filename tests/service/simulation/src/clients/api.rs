//! The HTTP API: operations as requests, and responses as answers of the model.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use serde_json::{Value, json};

use super::answers::{parse_answer, parse_export, parse_refusal, parse_row, parse_stamps};
use super::connection::{Connection, Failure};
use super::manual::broken_rule;
use super::model::{
    Action, Answer, BOUND, Condition, Extent, Name, Operation, Player, Replacement, Rules, Season,
    View,
};
use super::{
    BoardId, History, MODERATOR_KEY, Observation, Record, TOKEN_SECRET, YEAR_SECONDS, sign_token,
};

/// An operation with everything that stays the same when it is sent again.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) board: BoardId,
    pub(super) operation: Operation,
    pub(super) key: Option<String>,
    /// The `Idempotency-Since` that goes with the key.
    pub(super) since: Option<u64>,
    /// The bytes of metadata with each score, which make the log entry large.
    pub(super) padding: usize,
    pub(super) headers: Vec<(&'static str, String)>,
    /// An earlier answer, whose tag goes into `If-None-Match`.
    pub(super) cached: Option<Observation>,
    pub(super) wants_season_ranks: bool,
}

/// The result of one attempt.
pub(super) enum Attempt {
    /// `is_final`: the answer holds for every request with the same key.
    Answered { seen: Observation, is_final: bool },
    /// `key`: the one that a balancer has added. `code`: that of the refusal, if there was one.
    NotApplied { may_retry: bool, key: Option<String>, code: Option<String> },
    /// The same `key`.
    Unknown { key: Option<String> },
    /// The key may have been dropped. `renewal`: the index for another attempt, if this is the only one.
    Expired { renewal: Option<u64> },
}

impl History {
    pub(super) fn new_call(&self, board: BoardId, operation: Operation) -> Call {
        let key = (!operation.is_read()).then(|| self.new_idempotency_key());
        Call {
            board,
            operation,
            key,
            since: Some(self.shared.borrow().highest),
            padding: 0,
            headers: Vec::new(),
            cached: None,
            wants_season_ranks: false,
        }
    }

    /// Sends the call of the record `number` once. `timeout` is the `Request-Timeout`, and
    /// `client_timeout` the client's own.
    pub(super) async fn send_attempt(
        &self,
        connection: &mut Connection,
        (number, call): (usize, &Call),
        timeout: Option<Duration>,
        client_timeout: Duration,
    ) -> Attempt {
        let open_attempts = |key: &str, change| {
            let mut shared = self.shared.borrow_mut();
            let open = shared.open_attempts.entry(key.to_owned()).or_default();
            *open = open.saturating_add_signed(change);
        };
        call.key.iter().for_each(|key| open_attempts(key, 1));
        let attempt = self.exchange(connection, (number, call), timeout, client_timeout).await;
        match (&attempt, &call.key) {
            (Attempt::NotApplied { .. } | Attempt::Expired { renewal: Some(_) }, Some(key)) => {
                open_attempts(key, -1);
            }
            (Attempt::NotApplied { key: Some(given), .. }, None) => open_attempts(given, 0),
            (Attempt::Unknown { key: Some(given) }, None) => open_attempts(given, 1),
            _ => {}
        }
        attempt
    }

    async fn exchange(
        &self,
        connection: &mut Connection,
        (number, call): (usize, &Call),
        timeout: Option<Duration>,
        client_timeout: Duration,
    ) -> Attempt {
        let request = self.build_request(call, &connection.endpoint, timeout);
        let (method, headers) = (request.method().clone(), request.headers().clone());
        let result = connection.send(request, client_timeout).await;
        let log = |text: &dyn std::fmt::Display| {
            tracing::info!(target: "client", "#{number} {}: {text}", connection.endpoint);
        };
        let response = match result {
            Ok(response) => response,
            Err(Failure::NotSent) => {
                log(&"no connection");
                return Attempt::NotApplied { may_retry: true, key: None, code: None };
            }
            Err(Failure::NoAnswer) => {
                log(&"no answer");
                return Attempt::Unknown { key: None };
            }
        };
        let is_weak = |(name, level): &(&str, String)| {
            *name == "consistency" && ["stale", "session"].contains(&level.as_str())
        };
        if call.headers.iter().any(is_weak)
            && response.headers().get("raft-cluster").is_some_and(|it| it == "unconfirmed")
        {
            log(&"perhaps from another cluster");
            return Attempt::NotApplied { may_retry: true, key: None, code: None };
        }
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        if let Some(rule) = broken_rule((&method, &headers), &response, &body) {
            let (status, told) = (response.status(), response.headers());
            self.record_violation(
                number,
                &format!("{rule}, but {headers:?} got {status} {told:?} {body}"),
            );
        }
        self.shared.borrow_mut().refusals.extend(body["code"].as_str().map(str::to_owned));
        let attempt = classify_response(call, &response, &body).unwrap_or_else(|| {
            self.record_violation(
                number,
                &format!("unexpected answer {} {body}", response.status()),
            );
            Attempt::Unknown { key: None }
        });
        match &attempt {
            Attempt::Answered { seen, .. } => log(seen),
            _ => log(&format_args!("{} {}", body["code"], body["outcome"])),
        }
        if let (Attempt::Answered { seen, .. }, Action::Submit(_, player, _)) =
            (&attempt, &call.operation.action)
        {
            self.record_season_rank(number, *player, seen.index.unwrap_or(0), &body);
        }
        attempt
    }

    /// The `seasons` of a receipt are a read of their own, after the write at `index`.
    fn record_season_rank(&self, write: usize, player: Player, index: u64, receipt: &Value) {
        let action = Action::ReadSeasonRank(player);
        let Some(answer) = parse_answer(&action, receipt) else { return };
        let Record { board, call, .. } = self.shared.borrow().records[write];
        let number = self.record_call(board, &action.into(), true);
        self.record_answer(
            number,
            Observation { answer, index: None, tag: None, stamps: Vec::new() },
        );
        let record = &mut self.shared.borrow_mut().records[number];
        (record.call, record.floor) = (call, index);
    }

    /// A weaker credential than the administrator's, if the call has one.
    fn bearer(&self, call: &Call, body: &Value) -> Option<String> {
        use Action as A;
        let board = self.board_name(call.board);
        match call.operation.action {
            A::Claim(.., name) => {
                let (player, name) = (&body["player"], display_name(&board, Some(name)));
                let claims = json!({ "sub": player, "board_prefixes": [*self.prefix], "display_name": name });
                Some(sign_token(claims, TOKEN_SECRET))
            }
            _ if !self.is_protected() || call.board == BoardId::Own(0) => None,
            A::Ban(_)
            | A::Unban(_)
            | A::Correct(..)
            | A::Overwrite(..)
            | A::SetName(..)
            | A::Hide(..)
            | A::Unhide(..)
            | A::ReadProfile(_)
            | A::Review(_)
            | A::Search(_)
            | A::SearchRanking(..)
            | A::ReadSeasons => Some(MODERATOR_KEY.to_owned()),
            _ => None,
        }
    }

    fn build_request(
        &self,
        call: &Call,
        endpoint: &str,
        timeout: Option<Duration>,
    ) -> Request<Full<Bytes>> {
        let (method, path, body) =
            method_path_and_body(call, &self.board_name(call.board), &self.prefix);
        let Operation { action, condition, .. } = &call.operation;
        let if_match = match condition {
            Some(Condition::Board(tag, _) | Condition::Row(tag, _)) => Some(tag.clone()),
            Some(Condition::Score(_)) | None => None,
        };
        let optional = [
            ("idempotency-key", call.key.clone()),
            ("idempotency-since", call.key.as_ref().and(call.since).map(|it| it.to_string())),
            ("x-request-id", Some(format!("{}r{}", self.prefix, self.tick()))),
            ("if-match", if_match),
            ("if-none-match", matches!(action, Action::Create(_)).then(|| "*".to_owned())),
            ("if-none-match", call.cached.as_ref().and_then(|it| it.tag.clone())),
            ("request-timeout", timeout.map(|it| format!("{}ms", it.as_millis().clamp(1, 60_000)))),
            ("content-type", (!body.is_null()).then(|| "application/json".to_owned())),
        ];
        let optional = optional.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let mut request =
            self.request(method, endpoint, &path, self.bearer(call, &body).as_deref());
        for (name, value) in optional.chain(call.headers.iter().cloned()) {
            request = request.header(name, value);
        }
        let body = if body.is_null() { String::new() } else { body.to_string() };
        request.body(body.into()).expect("names need no escaping")
    }
}

pub(super) fn method_path_and_body(
    call: &Call,
    name: &str,
    prefix: &str,
) -> (&'static str, String, Value) {
    let is_legacy = call.board == BoardId::Default;
    let board = format!("/v1/boards/{name}");
    let player = |number| format!("{}{name}-{number}", if is_legacy { prefix } else { "" });
    let season = |season: Option<Season>| season.map(|number| format!("s-{number}"));
    let query = |it| season(it).map_or_default(|name| format!("?season={name}"));
    let row = |it, number| format!("{board}/players/{}{}", player(number), query(it));
    let ban = |number| format!("/v1/bans/{}", player(number));
    let score = |number, score: i64| {
        let mut body = json!({ "player": player(number), "score": score });
        if call.padding > 0 {
            body["metadata"] = "x".repeat(call.padding).into();
        }
        body
    };
    let (scores, none) = (format!("{board}/scores"), Value::Null);
    match call.operation.action {
        Action::Vote(number, delta) => ("POST", "/add_vote".to_owned(), score(number, delta)),
        Action::Submit(it, number, value) => {
            let mut body = score(number, value);
            if let Some(name) = season(it) {
                body["season"] = name.into();
            }
            if call.wants_season_ranks {
                body["season_ranks"] = true.into();
            }
            ("POST", scores, body)
        }
        Action::Claim(number, value, _) => ("POST", scores, score(number, value)),
        Action::Batch(ref rows) => {
            let rows: Vec<_> = rows.iter().map(|&(number, value)| score(number, value)).collect();
            ("POST", scores, json!({ "scores": rows }))
        }
        Action::Create(rules) | Action::Put(rules) => ("PUT", board, rules_body(rules, call.board)),
        Action::Delete => ("DELETE", board, none),
        Action::StartSeason(it) => ("PATCH", board, json!({ "season": season(it) })),
        Action::End(it) => ("POST", format!("{board}/seasons/s-{it}:end"), none),
        Action::Seal(it) => ("POST", format!("{board}/seasons/s-{it}:seal"), none),
        Action::Reopen(it) => ("POST", format!("{board}/seasons/s-{it}:reopen"), none),
        Action::Ban(it) => ("PUT", ban(it), json!({ "keep_scores": false })),
        Action::Unban(it) => ("DELETE", ban(it), none),
        Action::Correct(it, number, value) => ("PUT", row(it, number), correction(call, value)),
        Action::Remove(it, number) => ("DELETE", row(it, number), none),
        Action::RemoveEverywhere(it) => ("DELETE", format!("/v1/players/{}", player(it)), none),
        Action::Rename(from, to) => {
            ("PATCH", format!("/v1/players/{}", player(from)), json!({ "player": player(to) }))
        }
        Action::ReadTop(_) if is_legacy => ("GET", "/top_n_scores".to_owned(), none),
        Action::ReadTop(it) => ("GET", format!("{board}/top{}", query(it)), none),
        Action::ReadPlayer(_, number) if is_legacy => {
            ("GET", format!("/player_rankings?player={}", player(number)), none)
        }
        Action::ReadPlayer(it, number) => ("GET", row(it, number), none),
        Action::ReadView(_, View::First(n)) if is_legacy => {
            ("GET", format!("/top_n_scores?n={n}"), none)
        }
        Action::ReadView(it, view) => {
            let season = query(it).replace('?', "&");
            ("GET", format!("{board}/{}{season}", view_path(view, player)), none)
        }
        Action::ReadRules => ("GET", board, none),
        Action::ReadSeasons => ("GET", format!("{board}/seasons"), none),
        ref action => support_request(action, name, player),
    }
}

fn support_request(
    action: &Action,
    board: &str,
    player: impl Fn(Player) -> String,
) -> (&'static str, String, Value) {
    let season = |it: Option<Season>| it.map_or_else(|| "all".to_owned(), |it| format!("s-{it}"));
    let hidden = |extent, number| match extent {
        Extent::Player => format!("/v1/hidden/{}", player(number)),
        Extent::Board => format!("/v1/boards/{board}/hidden/-?player={}", player(number)),
        Extent::Ranking(it) => {
            format!("/v1/boards/{board}/hidden/{}?season={}", player(number), season(it))
        }
    };
    let name_path = |number| format!("/v1/players/{}/name", player(number));
    let search = |name| format!("players?name={}", display_name(board, name).to_uppercase());
    let get = |path| ("GET", path, Value::Null);
    match *action {
        Action::SetName(it, None) => ("DELETE", name_path(it), Value::Null),
        Action::SetName(it, name) => {
            ("PUT", name_path(it), json!({ "display_name": display_name(board, name) }))
        }
        Action::Hide(extent, it) => ("PUT", hidden(extent, it), json!({ "reason": "too fast" })),
        Action::Unhide(extent, it) => ("DELETE", hidden(extent, it), Value::Null),
        Action::Overwrite(it, ref rows) => {
            let rows =
                Vec::from_iter(rows.iter().map(|row| replacement(*row, &player(row.player))));
            let path = format!("/v1/boards/{board}/scores:overwrite?season={}", season(it));
            ("POST", path, json!({ "scores": rows }))
        }
        Action::ReadStanding(it, number) => {
            let query = format!("season={}&player={}&n=10", season(it), player(number));
            get(format!("/v1/standings?board={board}&{query}"))
        }
        Action::ReadProfile(it) => get(format!("/v1/players/{}", player(it))),
        Action::Review(it) => get(format!("/v1/boards/{board}/review?season={}", season(it))),
        Action::Search(name) => get(format!("/v1/{}", search(name))),
        Action::SearchRanking(it, name) => {
            get(format!("/v1/boards/{board}/{}&season={}", search(name), season(it)))
        }
        _ => unreachable!("{action:?} has no request here"),
    }
}

/// Each board has names of its own, so a search concerns only one. `None` gives their prefix.
fn display_name(board: &str, name: Option<Name>) -> String {
    format!("Name-{board}-{}", name.map_or_default(|it| it.to_string()))
}

fn correction(call: &Call, score: i64) -> Value {
    match call.operation.condition {
        Some(Condition::Score(before)) => json!({ "score": score, "if_score": before }),
        _ => json!({ "score": score }),
    }
}

fn replacement(row: Replacement, player: &str) -> Value {
    let mut body = json!({ "player": player, "score": row.score });
    if let Some(previous) = row.previous {
        body["if_score"] = previous.into();
    }
    body
}

fn rules_body(rules: Rules, board: BoardId) -> Value {
    let mut body = json!({
        "operator": rules.operator,
        "order": if rules.ascending { "asc" } else { "desc" },
        "bounds": rules.bounded.then(|| json!({ "min": -BOUND, "max": BOUND })),
        "metadata_bytes_max": 4096,
        "capacity": rules.capacity,
    });
    if board != BoardId::Probe {
        // Needs version 5. With an older one, the board would forget its empty seasons.
        body["decimals"] = 0.into();
        body["seal_after_seconds"] = rules.seals_later.then_some(YEAR_SECONDS).into();
    }
    body
}

fn view_path(view: View, player: impl Fn(Player) -> String) -> String {
    match view {
        View::First(n) => format!("top?n={n}"),
        View::Stream(n) => format!("stream?n={n}"),
        View::Ranks(from, to) => format!("ranks?from={from}&to={to}"),
        View::Around(number, above, below) => {
            format!("players/-/around?player={}&above={above}&below={below}", player(number))
        }
        View::Export => "export?format=jsonl".to_owned(),
    }
}

/// `None` for a response that a correct request must never get.
fn classify_response(call: &Call, response: &Response<Bytes>, body: &Value) -> Option<Attempt> {
    let header = |name| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
    let (status, may_retry) = (response.status(), body["retry"] != "never");
    let action = &call.operation.action;
    let mut stamps = parse_stamps(body);
    let (answer, is_final) = if status == StatusCode::NOT_MODIFIED {
        let cached = call.cached.clone()?;
        stamps = cached.stamps;
        (cached.answer, true)
    } else if status.is_success() && matches!(action, Action::ReadView(_, View::Export)) {
        let rows = parse_export(response)?;
        let rows = rows.iter().map(parse_row).collect::<Option<_>>()?;
        (Answer::rows(1, rows), true)
    } else if status.is_success() {
        (parse_answer(action, body)?, true)
    } else if body["code"] == "idempotency_key_expired" {
        let renewal = header("idempotency-since").and_then(|it| it.parse().ok());
        return Some(Attempt::Expired { renewal });
    } else if body["code"] == "nodes_differ" && matches!(action, Action::Overwrite(..)) {
        // A new cluster has the newest commands only once all its members have spoken.
        return Some(Attempt::NotApplied { may_retry, key: header("idempotency-key"), code: None });
    } else if body["code"] == "nodes_differ" || body["code"] == "internal" {
        return None; // All nodes run the same program.
    } else if body["outcome"] == "unknown" {
        return Some(Attempt::Unknown { key: header("idempotency-key") });
    } else if let Some(refusal) = parse_refusal(body) {
        (refusal, header("idempotency-recorded").is_some_and(|it| it == "true"))
    } else {
        let is_expected =
            body["outcome"] == "not_applied" && (may_retry || status.is_server_error());
        let (key, code) = (header("idempotency-key"), body["code"].as_str().map(str::to_owned));
        return is_expected.then_some(Attempt::NotApplied { may_retry, key, code });
    };
    let index = Some(header("raft-index")?.parse().ok()?);
    Some(Attempt::Answered {
        seen: Observation { answer, index, tag: header("etag"), stamps },
        is_final,
    })
}
