//! The support desk: two moderators decide about one player, who keeps submitting. Each reads the
//! player, hesitates, and sends the tag that was read. Both send late copies of their requests.
//!
//! Nobody else decides about this player, so the indexes of the answers tell the oracle what came
//! between a read and its change. A decision must be refused if another of its kind came between,
//! and a ban must not be refused otherwise.

use std::time::Duration;

use fastrand::Rng;
use futures_util::future::join3;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::connection::Connection;
use super::{Endpoints, History, MODERATOR_KEY};

const ATTEMPTS_MAX: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    Ban,
    Hiding,
    Name,
    Points,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// It may have been applied, or may still be.
    Unknown,
    Applied(u64),
    ConditionFailed(u64),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Decision {
    subject: Subject,
    /// The index of the state that the moderator has read.
    read_at: u64,
    /// Whether that state had no ban, hiding or name. Only such a state can come back.
    saw_nothing: bool,
    /// Whether it lifts or removes what was seen.
    clears: bool,
    verdict: Verdict,
}

impl Decision {
    const fn is_applied_between(&self, after: u64, before: u64) -> bool {
        matches!(self.verdict, Verdict::Applied(at) if after < at && at < before)
    }

    const fn may_be_applied_between(&self, after: u64, before: u64) -> bool {
        self.is_applied_between(after, before)
            || matches!(self.verdict, Verdict::Unknown) && self.read_at < before
    }
}

/// Checks the promise of conditions against all decisions so far.
pub(super) fn check_decisions(all: &[Decision]) -> Result<(), String> {
    for own in all {
        let rivals = || all.iter().filter(|it| it.subject == own.subject);
        match own.verdict {
            Verdict::Applied(at) => {
                let may_be_back = own.saw_nothing
                    && rivals().any(|it| it.clears && it.may_be_applied_between(own.read_at, at));
                let overtaken = rivals().find(|it| it.is_applied_between(own.read_at, at));
                if let Some(other) = overtaken.filter(|_| !may_be_back) {
                    return Err(format!("desk: {own:?} has overruled {other:?} unseen"));
                }
            }
            // A tag from before the cluster could check it never holds.
            Verdict::ConditionFailed(at)
                if own.saw_nothing
                    && all.iter().any(|it| it.is_applied_between(0, own.read_at))
                    && !rivals().any(|it| it.may_be_applied_between(own.read_at, at)) =>
            {
                return Err(format!("desk: {own:?} is refused, although its facts are the same"));
            }
            _ => {}
        }
    }
    Ok(())
}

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

/// Runs the player and the moderators until the history is stopped.
pub(crate) async fn run_desk(history: History, seed: u64, endpoints: Endpoints) {
    let mut rng = Rng::with_seed(seed);
    let mut client = || Client {
        history: &history,
        endpoints: &endpoints,
        rng: rng.fork(),
        board: format!("/v1/boards/{}desk", history.prefix),
        player: format!("{}suspect", history.prefix),
    };
    join3(client().play(), client().moderate(), client().moderate()).await;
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
                let score = json!({ "player": self.player, "score": 100 });
                self.send(&Request::new("POST", format!("{}/scores", self.board), score), None)
                    .await;
            } else {
                let rules = Request::new("PUT", self.board.clone(), json!({ "operator": "sum" }));
                has_board = self.send(&rules, None).await.is_some_and(|it| it.status < 300);
            }
            self.pause().await;
        }
    }

    async fn moderate(mut self) {
        let mut sent: Vec<(usize, Request)> = Vec::new();
        loop {
            let decision = self.read_and_decide().await;
            self.pause().await;
            if self.history.is_stopped() {
                return;
            }
            if let Some((decision, request)) = decision {
                let number = self.history.add_decision(decision);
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

    async fn read_and_decide(&mut self) -> Option<(Decision, Request)> {
        let (player, history) = (self.player.clone(), self.history);
        let read = Request::new("GET", format!("/v1/players/{player}"), Value::Null);
        let Answer { index, body: seen, .. } =
            self.send(&read, None).await.filter(|it| it.status == 200)?;
        // No two decisions have the same text, so what one has replaced never comes back.
        let key = history.new_idempotency_key();
        let subject =
            self.rng.choice([Subject::Ban, Subject::Hiding, Subject::Name, Subject::Points])?;
        let (path, body, fact, tag) = match subject {
            Subject::Ban => {
                (format!("/v1/bans/{player}"), json!({ "reason": key }), "ban", "ban_etag")
            }
            Subject::Hiding => {
                (format!("/v1/hidden/{player}"), json!({ "reason": key }), "hidden", "hiding_etag")
            }
            Subject::Name => {
                let name = json!({ "display_name": key });
                (format!("/v1/players/{player}/name"), name, "display_name", "name_etag")
            }
            Subject::Points => {
                let etag = seen["scores"][0]["subtraction_etag"].as_str()?;
                let rows =
                    json!({ "rankings": [{ "season": "all", "subtract": 1, "etag": etag }] });
                (format!("{}/players/{player}/corrections", self.board), rows, "scores", "")
            }
        };
        let saw_nothing = seen[fact].is_null();
        let clears = subject != Subject::Points && !saw_nothing && self.rng.u8(..3) > 0;
        let mut request = match subject {
            Subject::Points => Request::new("POST", path, body),
            _ if clears => Request::new("DELETE", path, Value::Null),
            _ => Request::new("PUT", path, body),
        };
        let read_at = index?;
        request.headers =
            vec![("idempotency-key", key), ("idempotency-since", read_at.to_string())];
        request.headers.extend(seen[tag].as_str().map(|tag| ("if-match", tag.to_owned())));
        Some((
            Decision { subject, read_at, saw_nothing, clears, verdict: Verdict::Unknown },
            request,
        ))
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
            _ => return false,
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
    fn add_decision(&self, decision: Decision) -> usize {
        let decisions = &mut self.shared.borrow_mut().decisions;
        decisions.push(decision);
        decisions.len() - 1
    }

    fn settle_decision(&self, number: usize, verdict: Verdict) {
        let first =
            std::mem::replace(&mut self.shared.borrow_mut().decisions[number].verdict, verdict);
        if ![Verdict::Unknown, verdict].contains(&first) {
            self.fail(format!("desk: a late copy gets {verdict:?} after {first:?}"));
        }
        let has_failed = matches!(verdict, Verdict::ConditionFailed(_));
        self.increment_stat(if has_failed { "decision_overtaken" } else { "decision" });
        self.count_rare_case("a moderator's facts change before the decision", has_failed);
        self.count_rare_case("a moderator's late copy gets its first result", first == verdict);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oracle_refuses_overruled_and_needlessly_refused_decisions() {
        let decision = |read_at, saw_nothing, clears, verdict| Decision {
            subject: Subject::Ban,
            read_at,
            saw_nothing,
            clears,
            verdict,
        };
        let ban = |read_at, verdict| decision(read_at, true, false, verdict);
        let lift = |read_at, verdict| decision(read_at, false, true, verdict);
        let (applied, failed) = (Verdict::Applied, Verdict::ConditionFailed);
        let (first, lifted) = (ban(1, applied(2)), lift(2, applied(3)));
        for (later, is_right) in [
            (vec![ban(1, failed(5))], true),
            (vec![ban(1, applied(5))], false),
            (vec![lifted, ban(1, applied(5))], true),
            (vec![lift(2, Verdict::Unknown), ban(1, applied(5))], true),
            (vec![lifted, ban(3, applied(4)), lift(2, applied(5))], false),
            (vec![lifted, ban(3, failed(5))], false),
        ] {
            let all = [vec![first], later].concat();
            assert_eq!(check_decisions(&all).is_ok(), is_right, "{all:?}");
        }
    }
}
