//! The HTTP API: operations as requests, and responses as answers of the model.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use serde_json::{Value, json};

use super::connection::{Connection, Failure};
use super::model::{
    Action, Answer, BOUND, ERASED, OPERATORS, Operation, Player, Rules, Season, View,
};
use super::{BoardId, History, Observation};

/// The codes of refusals that depend on the replicated state.
const REFUSALS: [&str; 12] = [
    "board_exists",
    "board_not_empty",
    "condition_failed",
    "player_banned",
    "player_exists",
    "score_out_of_bounds",
    "season_over",
    "season_sealed",
    "season_state",
    "unknown_board",
    "unknown_player",
    "unknown_season",
];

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
    /// The tag for `If-None-Match`, and the answer that came with it.
    pub(super) cached: Option<(String, Answer)>,
}

/// The result of one attempt.
pub(super) enum Attempt {
    /// `is_final`: the answer holds for every request with the same key.
    Answered { seen: Observation, is_final: bool },
    /// `key`: the one that a balancer has added.
    NotApplied { may_retry: bool, key: Option<String> },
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
        }
    }

    /// Sends the call of the record `number` once. `timeout` is the `Request-Timeout`, and
    /// `patience` the client's own.
    pub(super) async fn send_attempt(
        &self,
        connection: &mut Connection,
        (number, call): (usize, &Call),
        timeout: Option<Duration>,
        patience: Duration,
    ) -> Attempt {
        let open_attempts = |key: &str, change| {
            let mut shared = self.shared.borrow_mut();
            let open = shared.open_attempts.entry(key.to_owned()).or_default();
            *open = open.saturating_add_signed(change);
        };
        call.key.iter().for_each(|key| open_attempts(key, 1));
        let attempt = self.exchange(connection, (number, call), timeout, patience).await;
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
        patience: Duration,
    ) -> Attempt {
        let request = self.build_request(call, &connection.endpoint, timeout);
        let result = connection.send(request, patience).await;
        let log = |text: &dyn std::fmt::Display| {
            tracing::info!(target: "client", "#{number} {}: {text}", connection.endpoint);
        };
        let response = match result {
            Ok(response) => response,
            Err(Failure::NotSent) => {
                log(&"no connection");
                return Attempt::NotApplied { may_retry: true, key: None };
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
            return Attempt::NotApplied { may_retry: true, key: None };
        }
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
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
        attempt
    }

    fn build_request(
        &self,
        call: &Call,
        endpoint: &str,
        timeout: Option<Duration>,
    ) -> Request<Full<Bytes>> {
        let (method, path, body) =
            method_path_and_body(call, &self.board_name(call.board), &self.prefix);
        let Operation { action, if_match } = &call.operation;
        let optional = [
            ("idempotency-key", call.key.clone()),
            ("idempotency-since", call.key.as_ref().and(call.since).map(|it| it.to_string())),
            ("if-match", if_match.as_ref().map(|(tag, _)| tag.clone())),
            ("if-none-match", matches!(action, Action::Create(_)).then(|| "*".to_owned())),
            ("if-none-match", call.cached.as_ref().map(|(tag, _)| tag.clone())),
            ("request-timeout", timeout.map(|it| format!("{}ms", it.as_millis().clamp(1, 60_000)))),
            ("content-type", (!body.is_null()).then(|| "application/json".to_owned())),
        ];
        let optional = optional.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let mut request = self.request(method, endpoint, &path, None);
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
    let query = |it| season(it).map(|name| format!("?season={name}")).unwrap_or_default();
    let row = |it, number| format!("{board}/players/{}{}", player(number), query(it));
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
            ("POST", scores, body)
        }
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
        Action::Ban(it) => ("PUT", format!("/v1/bans/{}", player(it)), none),
        Action::Unban(it) => ("DELETE", format!("/v1/bans/{}", player(it)), none),
        Action::Correct(it, number, value) => ("PUT", row(it, number), json!({ "score": value })),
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
    }
}

fn rules_body(rules: Rules, board: BoardId) -> Value {
    let mut body = json!({
        "operator": rules.operator,
        "order": if rules.ascending { "asc" } else { "desc" },
        "bounds": rules.bounded.then(|| json!({ "min": -BOUND, "max": BOUND })),
        "metadata_bytes_max": 4096,
    });
    if board != BoardId::Probe {
        // Needs version 5. With an older one, the board would forget its empty seasons.
        body["decimals"] = 0.into();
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
    let (answer, is_final) = if status == StatusCode::NOT_MODIFIED {
        (call.cached.clone()?.1, true)
    } else if status.is_success() && matches!(action, Action::ReadView(_, View::Export)) {
        let rows = parse_export(response)?;
        let rows = rows.iter().map(parse_row).collect::<Option<_>>()?;
        (Answer::rows(1, rows), true)
    } else if status.is_success() {
        (parse_answer(action, body)?, true)
    } else if body["code"] == "idempotency_key_expired" {
        let renewal = header("idempotency-since").and_then(|it| it.parse().ok());
        return Some(Attempt::Expired { renewal });
    } else if body["code"] == "nodes_differ" {
        return None; // All nodes run the same program.
    } else if body["outcome"] == "unknown" {
        return Some(Attempt::Unknown { key: header("idempotency-key") });
    } else if let Some(refusal) = parse_refusal(body) {
        (refusal, header("idempotency-recorded").is_some_and(|it| it == "true"))
    } else {
        let is_expected =
            body["outcome"] == "not_applied" && (may_retry || status.is_server_error());
        return is_expected
            .then_some(Attempt::NotApplied { may_retry, key: header("idempotency-key") });
    };
    let index = Some(header("raft-index")?.parse().ok()?);
    Some(Attempt::Answered { seen: Observation { answer, index, tag: header("etag") }, is_final })
}

/// The number of a player or a season.
fn parse_number(name: &Value) -> Option<u8> {
    name.as_str()?.rsplit_once('-')?.1.parse().ok()
}

pub(super) fn parse_player(name: &Value) -> Option<Player> {
    // An export has an empty name.
    if name.is_null() || name == "" { Some(ERASED) } else { parse_number(name) }
}

pub(super) fn parse_row(row: &Value) -> Option<(Player, i64)> {
    Some((parse_player(&row["player"])?, row["score"].as_i64()?))
}

/// The rows of an export in JSON Lines; `None` unless they are as many as it has announced.
pub(super) fn parse_export(response: &Response<Bytes>) -> Option<Vec<Value>> {
    let lines = str::from_utf8(response.body()).ok()?.lines();
    let rows: Vec<_> = lines.map(|line| serde_json::from_str(line).ok()).collect::<Option<_>>()?;
    (*response.headers().get("export-rows")? == rows.len().to_string()).then_some(rows)
}

fn parse_refusal(problem: &Value) -> Option<Answer> {
    REFUSALS.into_iter().find(|code| problem["code"] == *code).map(Answer::Refused)
}

fn parse_answer(action: &Action, body: &Value) -> Option<Answer> {
    let size = |value: &Value| usize::try_from(value.as_u64()?).ok();
    let place = |row: &Value| {
        let (previous, score) = (row["previous"].as_i64(), row["score"].as_i64()?);
        Some(Answer::Place { previous, score, rank: size(&row["rank"])?, of: size(&row["of"])? })
    };
    Some(match action {
        Action::Vote(..) => {
            Answer::Voted { score: body["score"].as_i64()?, rank: size(&body["rank"])? }
        }
        Action::Submit(..) | Action::Correct(..) | Action::ReadPlayer(..) => place(body)?,
        Action::Batch(_) => {
            let rows = body["results"].as_array()?.iter();
            let rows = rows.map(|row| place(row).or_else(|| parse_refusal(&row["error"])));
            Answer::Each(rows.collect::<Option<_>>()?)
        }
        Action::Create(_) | Action::Put(_) if body["created"] == true => Answer::Created,
        Action::ReadTop(_) | Action::ReadView(..) => {
            let rows = body.get("rows").unwrap_or(body).as_array()?;
            let first = rows.first().map_or(Some(1), |row| size(&row["rank"]))?;
            let rows = rows
                .iter()
                .zip(first..)
                .map(|(row, rank)| parse_row(row).filter(|_| row["rank"] == rank));
            let rows = rows.collect::<Option<_>>()?;
            match action {
                Action::ReadTop(_) => (first == 1).then_some(Answer::Top(rows))?,
                _ => Answer::rows(first, rows),
            }
        }
        Action::ReadRules => {
            let operator = OPERATORS.into_iter().find(|it| body["operator"] == *it)?;
            let (ascending, bounded) = (body["order"] == "asc", body["bounds"]["max"] == BOUND);
            let rules = Rules { operator, ascending, bounded };
            Answer::Rules(rules, parse_number(&body["season"]), size(&body["players"])?)
        }
        Action::ReadSeasons => {
            let seasons = body["seasons"].as_array()?.iter();
            let seasons = seasons.map(|it| {
                Some((
                    parse_number(&it["season"])?,
                    (size(&it["players"])?, it["seal"].is_object()),
                ))
            });
            Answer::Seasons(seasons.collect::<Option<_>>()?)
        }
        _ => Answer::Done,
    })
}
