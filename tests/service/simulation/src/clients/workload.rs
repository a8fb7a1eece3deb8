//! A sequential client: its choice of operations, endpoints and timeouts, and its retries.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::join;
use tokio::time::sleep;

use super::api::{Attempt, Call};
use super::connection::Connection;
use super::model::{Action, Answer, OPERATORS, Operation, Ranking, Rules, SEASONS};
use super::reads::random_view;
use super::{BoardId, Endpoints, History, Observation, Outcome, Record};

const PLAYERS: u8 = 5;
/// The highest weight of each arm of [`random_actions`].
const WEIGHTS: [usize; 19] = [12, 12, 5, 2, 1, 1, 2, 1, 3, 3, 2, 1, 3, 3, 2, 8, 5, 8, 3];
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

/// A few operations of one kind. Those for the board `default` use the legacy routes.
pub(super) fn random_actions(rng: &mut Rng, kind: usize, is_legacy: bool) -> Vec<Action> {
    let row = |rng: &mut Rng| (rng.u8(..PLAYERS), rng.i64(-9..=20));
    let batch =
        |rng: &mut Rng, sizes| Action::Batch((0..rng.usize(sizes)).map(|_| row(rng)).collect());
    let (player, score) = row(rng);
    let season = (rng.u8(..4) == 0 && !is_legacy).then(|| rng.u8(..SEASONS));
    // Sums show every lost or doubled write.
    let operator = OPERATORS[if rng.bool() { 0 } else { rng.usize(..OPERATORS.len()) }];
    let rules = Rules { operator, ascending: rng.bool(), bounded: rng.u8(..4) == 0 };
    vec![match kind {
        0..15 if is_legacy => Action::Vote(player, score),
        0 | 1 => Action::Submit(season, player, score),
        2 => batch(rng, 1..6),
        3 => batch(rng, 14..80),
        4 => return vec![Action::Delete, Action::Create(rules), batch(rng, 2..6)],
        5 => Action::Delete,
        6 => Action::Put(rules),
        7 => Action::Create(rules),
        8 => Action::StartSeason(rng.u8(..=SEASONS).checked_sub(1)),
        9 => Action::Correct(season, player, score * 4),
        10 => Action::Remove(season, player),
        11 => Action::RemoveEverywhere(player),
        12 => Action::Rename(player, rng.u8(..PLAYERS)),
        13 => [Action::End, Action::Seal, Action::Seal, Action::Reopen][rng.usize(..4)](
            rng.u8(..SEASONS),
        ),
        // Most bans are lifted, so that most scores count.
        14 if rng.u8(..4) == 0 => Action::Ban(player),
        14 => Action::Unban(player),
        15 => Action::ReadTop(season),
        16 => Action::ReadPlayer(season, player),
        17 => Action::ReadView(season, random_view(rng, player)),
        _ if rng.bool() => Action::ReadRules,
        _ => Action::ReadSeasons,
    }]
}

struct Client {
    history: History,
    rng: Rng,
    endpoints: Endpoints,
    connection: Connection,
    /// The highest index that this client has seen.
    index: u64,
    tags: BTreeMap<BoardId, (String, Ranking)>,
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
            let mut operation = Operation::from(action);
            if operation.is_read() {
                return self.read(board, operation).await;
            }
            // Changes on all boards have another tag, and votes have none.
            use Action::{Ban, Create, RemoveEverywhere, Rename, Unban, Vote};
            if !matches!(
                operation.action,
                Create(_) | RemoveEverywhere(_) | Rename(..) | Vote(..) | Ban(_) | Unban(_)
            ) && self.rng.u8(..8) == 0
            {
                if self.rng.bool() {
                    self.read(board, Action::ReadTop(None).into()).await;
                }
                operation.if_match = self.tags.get(&board).cloned();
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

    /// Takes one player through the life of one season, with random changes of that player on the
    /// way, and a look at the season after each. Independent draws seldom meet like that.
    async fn tell_story(&mut self) {
        let boards = self.history.boards.iter().filter(|it| **it != BoardId::Default);
        let Some(&board) = self.rng.choice(Vec::from_iter(boards)) else { return };
        let (player, other, it) =
            (self.rng.u8(..PLAYERS), self.rng.u8(..PLAYERS), self.rng.u8(..SEASONS));
        let start = [Action::Unban(player), Action::StartSeason(Some(it))];
        let mut actions = [random_actions(&mut self.rng, 4, false), start.into()].concat();
        actions.push(Action::Submit(None, player, 1));
        let last = if self.rng.u8(..3) == 0 { Action::Seal(it) } else { Action::Reopen(it) };
        for step in [Action::End(it), last] {
            let changes = [
                Action::Ban(player),
                Action::Ban(player),
                Action::Unban(player),
                Action::Rename(player, other),
                Action::Rename(other, player),
                Action::RemoveEverywhere(player),
                Action::Remove(Some(it), player),
                Action::Correct(Some(it), player, 7),
                Action::Submit(None, player, 2),
            ];
            actions.extend([step, Action::ReadTop(Some(it))]);
            actions.extend(self.rng.choice(changes));
        }
        actions.extend([Action::ReadTop(Some(it)), Action::Unban(player)]);
        self.history.increment_stat("story");
        for operation in actions.into_iter().map(Operation::from) {
            match operation.is_read() {
                _ if self.history.is_stopped() => return,
                true => self.read(board, operation).await,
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
        let kind = self.rng.usize(15..WEIGHTS.len());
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

    async fn read(&mut self, board: BoardId, operation: Operation) {
        let read = self.history.begin_read(board, operation, self.index, &mut self.rng);
        let Attempt::Answered { seen, .. } = self.attempt(read.number, &read.call).await else {
            return self.back_off().await;
        };
        if let (Action::ReadTop(None), Answer::Top(ranking), Some(tag)) =
            (&read.call.operation.action, &seen.answer, &seen.tag)
        {
            self.tags.insert(board, (tag.clone(), ranking.clone()));
        }
        self.history.finish_read(&read, seen);
    }

    /// Sends a write until its outcome is certain. After an attempt with an unknown outcome, only a
    /// success or a recorded refusal settles it (`docs/errors.md`).
    async fn write(&mut self, board: BoardId, operation: Operation) -> Option<Answer> {
        let mut call = self.history.new_call(board, operation);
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
                return Attempt::NotApplied { may_retry: true, key: None };
            };
            self.connection = Connection::for_endpoint(endpoint);
        }
        let timeouts = [None, Some(5), Some(100), Some(500), Some(1000), Some(1000), Some(3000)];
        let timeout = timeouts[self.rng.usize(..timeouts.len())].map(Duration::from_millis);
        // An impatient client leaves its request behind, to race with the retry.
        let patience = match self.rng.u8(..8) {
            0 => Duration::from_millis(self.rng.u64(1..300)),
            _ => timeout.unwrap_or(Duration::from_secs(10)) + Duration::from_secs(1),
        };
        let sent =
            self.history.send_attempt(&mut self.connection, (number, call), timeout, patience);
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
