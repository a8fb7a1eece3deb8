//! Clients of the HTTP API, and the oracle that checks their history. They know only what the
//! documents promise, and share no code with the service.
//!
//! `workload` retries the operations of `choices`, `api` and `answers` translate them to and from
//! HTTP, and `connection` sends them. `check` compares the history with `model`, by the
//! linearizability checker of `raft-sim`, and `stamps` checks the times of the rows in it.
//! `reads` and `stream` add reads to that history, and `undo` restores. `tally`, `desk`, `leagues`, `browse` and `manual`
//! have oracles of their own, which also judge a `burst`.

mod answers;
mod api;
mod browse;
mod burst;
mod check;
mod choices;
mod connection;
mod desk;
mod inspect;
mod leagues;
mod manual;
mod model;
mod reads;
mod stamps;
mod stream;
mod tally;
#[cfg(test)]
mod tests;
mod undo;
mod workload;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
pub(crate) use browse::run_browser;
pub(crate) use burst::Burst;
pub(crate) use desk::{TagResets, run_desk};
use http::Request;
use http::request::Builder;
pub(crate) use leagues::run_leagues;
use model::{Action, Answer, Operation};
use ring::hmac;
use serde_json::Value;
use stamps::Stamp;
pub(crate) use stream::run_follower;
use tally::Tally;
pub(crate) use tally::{MIDNIGHT, run_tally};
pub(crate) use workload::run_client;

/// The API keys of a protected cluster, and the secret that signs its tokens.
pub(crate) const ADMIN_KEY: &str = "lbk_admin";
pub(crate) const MODERATOR_KEY: &str = "lbk_moderator";
pub(crate) const SUBMITTER_KEY: &str = "lbk_submitter";
pub(crate) const READER_KEY: &str = "lbk_reader";
pub(crate) const TOKEN_SECRET: &str = "only-for-the-simulation-0123456789abcdef";

const YEAR_SECONDS: u64 = 365 * 86_400;

pub(crate) type AddressList = Rc<dyn Fn() -> Vec<String>>;

/// Where a client can send its requests at the moment.
pub(crate) struct Endpoints {
    pub(crate) usual: AddressList,
    /// Whether the usual ones are the balancers.
    pub(crate) are_balancers: bool,
    /// All nodes and balancers.
    pub(crate) all: AddressList,
}

/// Everything that the clients of one cluster saw. Clones share it.
#[derive(Clone, Debug)]
pub struct History {
    prefix: Rc<str>,
    /// The boards of the workload.
    boards: &'static [BoardId],
    shared: Rc<RefCell<HistoryState>>,
}

#[derive(Debug, Default)]
struct HistoryState {
    clock: u64,
    api_key: Option<&'static str>,
    /// The clients should finish their operations.
    is_stopped: bool,
    /// The clients should begin no write for now.
    are_writes_held: bool,
    acknowledged: u64,
    /// For each idempotency key, how many attempts were not answered with `not_applied`.
    open_attempts: BTreeMap<String, u32>,
    /// The last answer to each read that has had an entity tag.
    cache: BTreeMap<(BoardId, Action), Observation>,
    tally: Tally,
    desk: Vec<desk::Write>,
    records: Vec<Record>,
    /// The highest `Raft-Index` of all answers.
    highest: u64,
    /// When `highest` has risen, and to which index.
    highest_at: Vec<(SystemTime, u64)>,
    /// The codes of all errors.
    refusals: BTreeSet<String>,
    has_probe_board: bool,
    /// The first answer that is wrong in any order of the operations.
    violation: Option<String>,
    counts: BTreeMap<&'static str, u64>,
    /// How often each case has happened that a campaign must reach.
    rare_cases: BTreeMap<&'static str, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum BoardId {
    Default,
    Own(u8),
    Probe,
}

/// One operation, with all attempts that may have taken effect.
#[derive(Clone, Debug)]
struct Record {
    board: BoardId,
    operation: Operation,
    call: u64,
    /// The highest index that any client had seen before the call.
    floor: u64,
    /// False for a read at a weaker level.
    is_linearizable: bool,
    outcome: Outcome,
}

#[derive(Clone, Debug)]
enum Outcome {
    Unknown,
    NotApplied,
    Answered(u64, Observation),
}

/// An answer that depends on the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Observation {
    answer: Answer,
    /// `None` if the answer comes from a restored cluster, which has another log, or has no index.
    index: Option<u64>,
    tag: Option<String>,
    stamps: Vec<Stamp>,
}

impl History {
    /// An empty history. The names of its boards, players and keys begin with `prefix`, which must
    /// need no escaping in a path.
    #[must_use]
    pub fn new(prefix: &str) -> Self {
        let boards = &[BoardId::Default, BoardId::Own(0), BoardId::Own(1), BoardId::Own(2)];
        Self { prefix: prefix.into(), boards, shared: Rc::default() }
    }

    /// Leaves the board `default` alone: in a restored cluster, it does not begin empty.
    #[must_use]
    pub fn without_default_board(self) -> Self {
        Self { boards: self.boards.trim_prefix(&[BoardId::Default]), ..self }
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Sends this key with all requests from now on.
    pub(crate) fn use_api_key(&self, key: &'static str) {
        self.shared.borrow_mut().api_key = Some(key);
    }

    /// Lets the clients end after their current operations.
    pub(crate) fn stop(&self) {
        self.shared.borrow_mut().is_stopped = true;
    }

    /// Keeps the clients from beginning writes, or no longer. Probes still write.
    pub(crate) fn hold_writes(&self, are_held: bool) {
        self.shared.borrow_mut().are_writes_held = are_held;
    }

    async fn wait_while_writes_are_held(&self) {
        while self.shared.borrow().are_writes_held {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    fn is_stopped(&self) -> bool {
        self.shared.borrow().is_stopped
    }

    /// How many writes were answered so far.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.shared.borrow().acknowledged
    }

    /// The highest index that an answer had before this time.
    pub(crate) fn highest_before(&self, time: SystemTime) -> u64 {
        let rises = &self.shared.borrow().highest_at;
        rises.iter().rfind(|(at, _)| *at < time).map_or(0, |(_, index)| *index)
    }

    pub(crate) fn highest(&self) -> u64 {
        self.shared.borrow().highest
    }

    pub(crate) fn has_met_refusal(&self, code: &str) -> bool {
        self.shared.borrow().refusals.contains(code)
    }

    /// The idempotency keys of which each attempt was answered with `not_applied`.
    pub(crate) fn keys_never_applied(&self) -> Vec<String> {
        let attempts = &self.shared.borrow().open_attempts;
        attempts.iter().filter(|(_, open)| **open == 0).map(|(key, _)| key.clone()).collect()
    }

    /// The beginning of a request, with the API key of this history unless `bearer` is given.
    fn request(&self, method: &str, endpoint: &str, path: &str, bearer: Option<&str>) -> Builder {
        let request = Request::builder().method(method).uri(path).header("host", endpoint);
        match bearer.or(self.shared.borrow().api_key) {
            None | Some("") => request,
            Some(bearer) => request.header("authorization", format!("Bearer {bearer}")),
        }
    }

    /// Advances the logical clock that orders calls and answers.
    pub fn tick(&self) -> u64 {
        let mut shared = self.shared.borrow_mut();
        shared.clock += 1;
        shared.clock
    }

    /// Counts the operations by kind and by outcome. `undecided` counts the searches of the last
    /// [`History::check`] that ran out of budget.
    #[must_use]
    pub fn stats(&self) -> BTreeMap<&'static str, u64> {
        let shared = self.shared.borrow();
        let mut counts = shared.counts.clone();
        for Record { board, operation, is_linearizable, outcome, .. } in &shared.records {
            let outcome = match outcome {
                Outcome::Unknown if operation.is_read() => "unanswered_read",
                Outcome::Unknown => "unknown",
                Outcome::NotApplied => "not_applied",
                Outcome::Answered(_, Observation { answer: Answer::Refused(code), .. }) => code,
                Outcome::Answered(..) if !is_linearizable => "weak_read",
                Outcome::Answered(..) if operation.is_read() => "linearizable_read",
                Outcome::Answered(..) if operation.condition.is_some() => "condition_held",
                Outcome::Answered(..) => "acknowledged",
            };
            let names = match (board, outcome) {
                (BoardId::Probe, "acknowledged") => ["probe", "probe_acknowledged"],
                (BoardId::Probe, _) => ["probe", "probe_other"],
                _ => [operation.action.kind(), outcome],
            };
            for name in names {
                *counts.entry(name).or_default() += 1;
            }
        }
        counts
    }

    pub(crate) fn rare_cases(&self) -> BTreeMap<&'static str, u64> {
        self.shared.borrow().rare_cases.clone()
    }

    fn count_rare_case(&self, case: &'static str, is_met: bool) {
        *self.shared.borrow_mut().rare_cases.entry(case).or_default() += u64::from(is_met);
    }

    fn is_protected(&self) -> bool {
        self.shared.borrow().api_key.is_some()
    }

    fn board_name(&self, board: BoardId) -> String {
        match board {
            BoardId::Default => "default".to_owned(),
            BoardId::Own(number) => format!("{}b{number}", self.prefix),
            BoardId::Probe => format!("{}probe", self.prefix),
        }
    }

    fn new_idempotency_key(&self) -> String {
        format!("{}k{}", self.prefix, self.tick())
    }

    /// Records a call, and returns its number. The outcome is unknown until it is settled.
    fn record_call(&self, board: BoardId, operation: &Operation, is_linearizable: bool) -> usize {
        let (call, operation, outcome) = (self.tick(), operation.clone(), Outcome::Unknown);
        let mut shared = self.shared.borrow_mut();
        let (number, floor) = (shared.records.len(), shared.highest);
        tracing::info!(target: "client", "#{number} {} {}", self.board_name(board), truncated_debug(&operation));
        shared.records.push(Record { board, operation, call, floor, is_linearizable, outcome });
        number
    }

    fn record_answer(&self, number: usize, seen: Observation) {
        let now = self.tick();
        let mut shared = self.shared.borrow_mut();
        if let Some(index) = seen.index.filter(|index| *index > shared.highest) {
            shared.highest = index;
            shared.highest_at.push((raft_env::wall_clock(), index));
        }
        shared.acknowledged += u64::from(!shared.records[number].operation.is_read());
        shared.records[number].outcome = Outcome::Answered(now, seen);
    }

    fn record_not_applied(&self, number: usize) {
        self.shared.borrow_mut().records[number].outcome = Outcome::NotApplied;
    }

    fn record_violation(&self, number: usize, why: &str) {
        let mut shared = self.shared.borrow_mut();
        let record = &shared.records[number];
        let text = format!("board {}: {why}\n  #{number} {record}", self.board_name(record.board));
        shared.violation.get_or_insert(text);
    }

    /// Records a wrong answer to a request that has no record.
    pub(crate) fn fail(&self, why: String) {
        self.shared.borrow_mut().violation.get_or_insert(why);
    }

    fn increment_stat(&self, name: &'static str) {
        *self.shared.borrow_mut().counts.entry(name).or_default() += 1;
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (call, operation) = (self.call, truncated_debug(&self.operation));
        let level = if self.is_linearizable { "" } else { " (weak)" };
        match &self.outcome {
            Outcome::Unknown => write!(f, "[{call}, …] {operation} -> unknown"),
            Outcome::NotApplied => write!(f, "[{call}] {operation} -> not applied"),
            Outcome::Answered(at, seen) => write!(f, "[{call}, {at}] {operation}{level} -> {seen}"),
        }
    }
}

impl fmt::Display for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.index {
            Some(index) => write!(f, "{} at index {index}", truncated_debug(&self.answer)),
            None => write!(f, "{} without an index", truncated_debug(&self.answer)),
        }
    }
}

/// Unless the claims say otherwise, the token outlasts every wrong clock.
fn sign_token(mut claims: Value, secret: &str) -> String {
    if claims["exp"].is_null() {
        claims["exp"] = (MIDNIGHT.as_secs() + YEAR_SECONDS).into();
    }
    let parts = [r#"{"alg":"HS256"}"#, &claims.to_string()].map(|it| URL_SAFE_NO_PAD.encode(it));
    let (key, signed) = (hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), parts.join("."));
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes())))
}

/// Formats a value, and cuts off what a large batch would add to a line.
fn truncated_debug(value: &impl fmt::Debug) -> String {
    let mut text = format!("{value:?}");
    if let Some((at, _)) = text.char_indices().nth(160) {
        text.replace_range(at.., "…");
    }
    text
}
