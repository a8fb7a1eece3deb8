//! A sequential client: its choice of operations, endpoints and timeouts, and its retries.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::join;
use tokio::time::sleep;

use super::api::{Attempt, Call};
use super::choices::{READS, WEIGHTS, random_actions, random_story};
use super::connection::Connection;
use super::model::{Action, Answer, Condition, Operation, Player, Replacement, Season};
use super::{BoardId, Endpoints, History, Observation, Outcome, Record};

/// A board with this many writes of unknown outcome gets none without a key: each slows the search.
const UNKNOWN_MAX: usize = 3;
/// A write is abandoned after this many attempts that a retry is unlikely to improve on.
const FUTILE_ATTEMPTS_MAX: u32 = 4;
/// The number of answered writes that a client keeps to send them again.
const REPLAYS_MAX: usize = 16;

/// Runs one client until the history is stopped. It waits for `pause` on average between operations.
/// If the future is dropped, or a few more attempts after the stop fail, the outcome of the last
/// operation stays unknown.
pub(crate) async fn run_client(history: History, seed: u64, endpoints: Endpoints, pause: Duration) {
    let mut rng = Rng::with_seed(seed);
    // Swarm testing: each client leaves out some kinds of operations, but never votes and scores.
    let mut kinds = vec![0, 1];
    for (kind, weight) in WEIGHTS.into_iter().enumerate() {
        let weight = if rng.u8(..3) == 0 { 0 } else { rng.usize(1..=weight) };
        kinds.extend(std::iter::repeat_n(kind, weight));
    }
    let (connection, tags, replays) = (Connection::for_endpoint(""), BTreeMap::new(), Vec::new());
    let mut client = Client { history, rng, endpoints, connection, index: 0, tags, replays };
    while !client.history.is_stopped() {
        let kind = kinds[client.rng.usize(..kinds.len())];
        match client.rng.u8(..40) {
            0 => client.tell_story().await,
            _ => client.run_random_actions(kind).await,
        }
        sleep(pause.mul_f64(2.0 * client.rng.f64())).await;
    }
}

/// Changes on all boards have another tag, and votes have none.
const fn takes_board_tag(action: &Action) -> bool {
    use Action::{Batch, Correct, Delete, End, Put, Remove, Reopen, Seal, StartSeason, Submit};
    matches!(action, Submit(..) | Batch(_) | Put(_) | Delete | Correct(..) | Remove(..))
        || matches!(action, StartSeason(_) | End(_) | Seal(_) | Reopen(_))
}

struct Client {
    history: History,
    rng: Rng,
    endpoints: Endpoints,
    connection: Connection,
    /// The highest index that this client has seen.
    index: u64,
    tags: BTreeMap<BoardId, Condition>,
    replays: Vec<(usize, Call, Observation)>,
}

impl Client {
    async fn run_random_actions(&mut self, kind: usize) {
        if self.rng.u8(..16) == 0 && !self.replays.is_empty() {
            return self.resend_answered_write().await;
        }
        let board = self.history.boards[self.rng.usize(..self.history.boards.len())];
        for action in random_actions(&mut self.rng, kind, board == BoardId::Default) {
            if self.history.is_stopped() {
                return;
            }
            if let Action::Correct(season, player, score) = action
                && self.rng.bool()
            {
                return self.correct_if_unchanged(board, (season, player), score).await;
            }
            if let Action::Overwrite(season, rows) = action {
                return self.overwrite_as_reviewed(board, season, rows).await;
            }
            let mut operation = Operation::from(action);
            if operation.is_read() {
                return drop(self.read(board, operation).await);
            }
            if takes_board_tag(&operation.action) && self.rng.u8(..8) == 0 {
                if self.rng.bool() {
                    self.read(board, Action::ReadTop(None).into()).await;
                }
                operation.condition = self.tags.get(&board).cloned();
            }
            let answer = match self.rng.u8(..10) {
                0 => self.write_before_spectators(board, operation).await,
                _ => self.write(board, operation).await,
            };
            if answer == Some(Answer::Refused("unknown_board")) {
                let create = random_actions(&mut self.rng, 7, false).remove(0);
                self.write(board, create.into()).await;
            }
        }
    }

    /// Corrects a row of a review, after a score of `rival`, whose row it may be.
    async fn correct_if_unchanged(
        &mut self,
        board: BoardId,
        (season, rival): (Option<Season>, Player),
        score: i64,
    ) {
        let review = Operation::from(Action::Review(season));
        let rows = self.read(board, review.clone()).await.map(|it| it.stamps);
        let Some(row) = self.rng.choice(rows.unwrap_or_default()) else { return };
        self.write(board, Action::Submit(None, rival, score / 4).into()).await;
        let condition = Some(match row.tag.filter(|_| self.rng.bool()) {
            Some(tag) => Condition::Row(tag, row.score),
            None => Condition::Score(row.score),
        });
        let action = Action::Correct(season, row.player, score);
        if !self.history.is_stopped() {
            self.write(board, Operation { condition, ..action.into() }).await;
            self.read(board, review).await;
        }
    }

    /// Gives each row the score of a review as its condition. A player who is listed twice fails it.
    async fn overwrite_as_reviewed(
        &mut self,
        board: BoardId,
        season: Option<Season>,
        mut rows: Vec<Replacement>,
    ) {
        let Some(review) = self.read(board, Action::Review(season).into()).await else { return };
        for row in &mut rows {
            let seen = review.stamps.iter().find(|stamp| stamp.player == row.player);
            row.previous = seen.map(|stamp| stamp.score);
        }
        if !self.history.is_stopped() {
            self.write(board, Action::Overwrite(season, rows).into()).await;
        }
    }

    async fn tell_story(&mut self) {
        let boards = self.history.boards.iter().filter(|it| **it != BoardId::Default);
        let Some(&board) = self.rng.choice(Vec::from_iter(boards)) else { return };
        self.history.increment_stat("story");
        for operation in random_story(&mut self.rng).into_iter().map(Operation::from) {
            match operation.is_read() {
                _ if self.history.is_stopped() => return,
                true => drop(self.read(board, operation).await),
                false => drop(self.write(board, operation).await),
            }
        }
    }

    /// Writes while others ask for the same thing: at one endpoint before, and at all right after.
    async fn write_before_spectators(
        &mut self,
        board: BoardId,
        operation: Operation,
    ) -> Option<Answer> {
        let kind = self.rng.usize(READS);
        let mut read = random_actions(&mut self.rng, kind, false).remove(0);
        if board == BoardId::Default || self.rng.bool() {
            read = Action::ReadTop(None);
        }
        let (history, all) = (self.history.clone(), Rc::clone(&self.endpoints.all));
        let favourite = self.rng.choice([all(), (self.endpoints.usual)()].concat())?;
        let crowd = |endpoints, seed| history.read_in_crowd(board, &read, endpoints, seed);
        let before = crowd(vec![favourite.clone(); 5], self.rng.u64(..));
        let writer = async {
            sleep(Duration::from_millis(self.rng.u64(..8))).await;
            let answer = self.write(board, operation).await;
            let mut endpoints = all();
            if endpoints.contains(&favourite) {
                endpoints.extend([favourite.clone(), favourite]);
            }
            crowd(endpoints, self.rng.u64(..)).await;
            answer
        };
        join(writer, before).await.0
    }

    async fn read(&mut self, board: BoardId, operation: Operation) -> Option<Observation> {
        let read = self.history.begin_read(board, operation, self.index, &mut self.rng);
        let Attempt::Answered { seen, .. } = self.attempt(read.number, &read.call).await else {
            self.back_off().await;
            return None;
        };
        if let (Action::ReadTop(None), Answer::Top(ranking), Some(tag)) =
            (&read.call.operation.action, &seen.answer, &seen.tag)
        {
            self.tags.insert(board, Condition::Board(tag.clone(), ranking.clone()));
        }
        self.history.finish_read(&read, seen.clone());
        Some(seen)
    }

    /// Sends a write until its outcome is certain. After an attempt with an unknown outcome, only a
    /// success or a recorded refusal settles it (`docs/errors.md`).
    async fn write(&mut self, board: BoardId, mut operation: Operation) -> Option<Answer> {
        self.history.wait_while_writes_are_held().await;
        if let Action::Claim(player, score, _) = operation.action
            && !self.history.is_protected()
        {
            operation.action = Action::Submit(None, player, score);
        }
        let mut call = self.history.new_call(board, operation);
        call.wants_season_ranks = self.rng.u8(..3) == 0;
        if matches!(&call.operation.action, Action::Batch(scores) if scores.len() > 10) {
            call.padding = 200;
            self.history.increment_stat("large_batch");
        }
        if self.rng.u8(..8) == 0 {
            call.since = call.since.map(|it| self.rng.u64(..=it)); // As after an idle time.
        }
        if self.rng.u8(..4) == 0 && self.count_unresolved_writes(board) < UNKNOWN_MAX {
            if self.endpoints.are_balancers && self.rng.bool() {
                // Only the balancer's own copies are safe then, so there is one attempt.
                call.since = None;
                self.history.increment_stat("without_since");
            } else {
                call.key = None;
                self.history.increment_stat("without_key");
            }
        }
        let mut number = self.history.record_call(board, &call.operation, true);
        let (mut is_in_doubt, mut futile) = (false, 0);
        while futile < FUTILE_ATTEMPTS_MAX {
            match self.attempt(number, &call).await {
                Attempt::Answered { seen, is_final } if is_final || !is_in_doubt => {
                    self.history.record_answer(number, seen.clone());
                    if is_final && call.key.is_some() && call.since.is_some() {
                        self.keep_for_replay(number, call, seen.clone());
                    }
                    return Some(seen.answer);
                }
                Attempt::NotApplied { may_retry, .. } if !is_in_doubt => {
                    self.history.record_not_applied(number);
                    self.back_off().await;
                    // Only a write that is not sent again shows whether `not_applied` is final.
                    if !may_retry || self.history.is_stopped() || self.rng.bool() {
                        return None;
                    }
                    number = self.history.record_call(board, &call.operation, true);
                    continue;
                }
                Attempt::Expired { renewal: Some(index) } if !is_in_doubt => {
                    self.history.increment_stat("renewed");
                    self.history.record_not_applied(number);
                    number = self.history.record_call(board, &call.operation, true);
                    call.since = Some(index);
                    continue;
                }
                Attempt::Expired { .. } => return None,
                Attempt::Unknown { key } => {
                    is_in_doubt = true;
                    call.key = call.key.or(key);
                }
                Attempt::NotApplied { may_retry: true, .. } => {}
                Attempt::NotApplied { .. } | Attempt::Answered { .. } => futile += 1,
            }
            self.back_off().await;
            call.key.as_ref().and(call.since)?;
            futile += u32::from(self.history.is_stopped());
            self.history.increment_stat("retry_in_doubt");
        }
        None
    }

    fn count_unresolved_writes(&self, board: BoardId) -> usize {
        let is_open = |it: &&Record| matches!(it.outcome, Outcome::Unknown) && it.board == board;
        let shared = self.history.shared.borrow();
        shared.records.iter().filter(is_open).filter(|it| !it.operation.is_read()).count()
    }

    /// Replaces a random one, so that some keys outlive snapshots and restarts.
    fn keep_for_replay(&mut self, number: usize, call: Call, seen: Observation) {
        if self.replays.len() == REPLAYS_MAX {
            self.replays.swap_remove(self.rng.usize(..REPLAYS_MAX));
        }
        self.replays.push((number, call, seen));
    }

    /// Sends an answered write again. It is not recorded, so any effect of it is a violation.
    async fn resend_answered_write(&mut self) {
        self.history.wait_while_writes_are_held().await;
        let (number, call, first) = self.replays[self.rng.usize(..self.replays.len())].clone();
        tracing::info!(target: "client", "#{number} again");
        match self.attempt(number, &call).await {
            Attempt::Answered { seen, .. } if seen != first => {
                self.history.record_violation(number, &format!("the same key then got {seen}"));
            }
            Attempt::Answered { .. } => self.history.increment_stat("replayed"),
            Attempt::Expired { .. } => self.history.increment_stat("late_copy_refused"),
            Attempt::NotApplied { .. } | Attempt::Unknown { .. } => {}
        }
    }

    async fn attempt(&mut self, number: usize, call: &Call) -> Attempt {
        let endpoints = (self.endpoints.usual)();
        if !endpoints.contains(&self.connection.endpoint) || self.rng.u8(..16) == 0 {
            let Some(endpoint) = self.rng.choice(&endpoints) else {
                return Attempt::NotApplied { may_retry: true, key: None, code: None };
            };
            self.connection = Connection::for_endpoint(endpoint);
        }
        let timeouts = [None, Some(5), Some(100), Some(500), Some(1000), Some(1000), Some(3000)];
        let timeout = timeouts[self.rng.usize(..timeouts.len())].map(Duration::from_millis);
        // A client with a short timeout leaves its request behind, to race with the retry.
        let client_timeout = match self.rng.u8(..8) {
            0 => Duration::from_millis(self.rng.u64(1..300)),
            _ => timeout.unwrap_or(Duration::from_secs(10)) + Duration::from_secs(1),
        };
        let sent = self.history.send_attempt(
            &mut self.connection,
            (number, call),
            timeout,
            client_timeout,
        );
        let attempt = sent.await;
        match &attempt {
            Attempt::Answered { seen, .. } => self.index = self.index.max(seen.index.unwrap_or(0)),
            _ if self.rng.u8(..4) > 0 => self.connection = Connection::for_endpoint(""),
            _ => {}
        }
        attempt
    }

    async fn back_off(&mut self) {
        sleep(Duration::from_millis(self.rng.u64(1..200))).await;
    }
}
