//! Reads with random parameters and headers, alone and in crowds.

use std::time::Duration;

use fastrand::Rng;
use futures_util::future::{join, join_all};
use tokio::time::sleep;

use super::api::{Attempt, Call, method_path_and_body};
use super::connection::Connection;
use super::model::{Action, Operation, Player, View};
use super::{AddressList, BoardId, History, Observation};

const LEVELS: [&str; 6] =
    ["linearizable", "linearizable", "linearizable", "leader", "session", "stale"];

/// A read that is recorded, and not answered yet.
pub(super) struct Read {
    pub(super) number: usize,
    pub(super) call: Call,
    /// Its `Raft-Min-Index`.
    least: u64,
}

pub(super) fn random_view(rng: &mut Rng, player: Player) -> View {
    let from = rng.usize(1..=4);
    match rng.u8(..4) {
        0 => View::First(from),
        1 => View::Ranks(from, from + rng.usize(..3)),
        2 => View::Around(player, rng.usize(..3), rng.usize(..3)),
        _ => View::Export,
    }
}

impl History {
    /// Draws the headers of a read by a client that has seen `own_index`.
    pub(super) fn begin_read(
        &self,
        board: BoardId,
        operation: Operation,
        own_index: u64,
        rng: &mut Rng,
    ) -> Read {
        let (level, mut least) = (LEVELS[rng.usize(..LEVELS.len())], 0);
        let mut call = self.new_call(board, operation);
        if level != "linearizable" || rng.bool() {
            call.headers.push(("consistency", level.to_owned()));
        }
        if level == "session" || rng.u8(..4) == 0 {
            least = if rng.bool() { own_index } else { self.shared.borrow().highest };
            let suffix = if rng.u8(..4) == 0 { ";seen" } else { "" };
            call.headers.push(("raft-min-index", format!("{least}{suffix}")));
        }
        if rng.u8(..3) == 0 {
            call.cached =
                self.shared.borrow().cache.get(&(board, call.operation.action.clone())).cloned();
        }
        let number = self.record_call(board, &call.operation, level == "linearizable");
        Read { number, call, least }
    }

    pub(super) fn finish_read(&self, Read { number, call, least }: &Read, seen: Observation) {
        if seen.tag.is_some() {
            let read = (call.board, call.operation.action.clone());
            self.shared.borrow_mut().cache.insert(read, seen.clone());
        }
        let is_too_old = seen.index < Some(*least);
        self.record_answer(*number, seen);
        if is_too_old {
            self.record_violation(*number, &format!("the read ignored Raft-Min-Index {least}"));
        }
    }

    /// Sends a dozen reads to each endpoint within this time, and lets them wait, with writes between
    /// them. Any board will do: the index of an answer shows whether it is stale.
    pub(crate) async fn poll_everywhere(&self, all: AddressList, time: Duration, seed: u64) {
        let mut rng = Rng::with_seed(seed);
        let is_session = rng.u8(..3) == 0;
        let read = async |endpoint: &String, delay: Duration| {
            sleep(delay).await;
            if !all().contains(endpoint) {
                return; // Another cluster may have the address by now.
            }
            let (mut call, mut least) =
                (self.new_call(self.boards[0], Action::ReadTop(None).into()), 0);
            if is_session {
                // Some wait for a write that is still under way, as if every node lagged.
                least = self.shared.borrow().highest + u64::from(delay.subsec_micros() % 3);
                call.headers.push(("consistency", "session".to_owned()));
                call.headers.push(("raft-min-index", least.to_string()));
            }
            let number = self.record_call(call.board, &call.operation, !is_session);
            let (mut connection, client_timeout) = (Connection::for_endpoint(endpoint), 2 * time);
            let sent = self.send_attempt(
                &mut connection,
                (number, &call),
                Some(client_timeout),
                client_timeout,
            );
            if let Attempt::Answered { seen, .. } = sent.await {
                self.finish_read(&Read { number, call, least }, seen);
            }
        };
        let endpoints = all();
        let reads = endpoints.iter().flat_map(|endpoint| [endpoint; 12]);
        // Most come early, so that they overlap even if answers take only a moment.
        let mut delay = || time.mul_f64(rng.f64().powi(2));
        let reads = join_all(reads.map(|endpoint| read(endpoint, delay())));
        let write = async |endpoint: &String, delay| {
            sleep(delay).await;
            all().contains(endpoint) && self.probe_write(endpoint, time).await
        };
        let writes = endpoints.iter().flat_map(|endpoint| [endpoint; 3]);
        join(reads, join_all(writes.map(|endpoint| write(endpoint, delay())))).await;
    }

    /// Sends the same read to each of these endpoints within a few milliseconds. Where requests
    /// need a key, some come without one.
    pub(super) async fn read_in_crowd(
        &self,
        board: BoardId,
        action: &Action,
        endpoints: Vec<String>,
        seed: u64,
    ) {
        let (mut rng, client_timeout) = (Rng::with_seed(seed), Duration::from_secs(2));
        // A balancer lets only reads with equal headers share an answer.
        let header_seeds = [rng.u64(..), rng.u64(..)];
        let read = async |endpoint: String, mut rng: Rng| {
            sleep(Duration::from_millis(rng.u64(..3))).await;
            let mut connection = Connection::for_endpoint(&endpoint);
            if self.is_protected() && rng.u8(..8) == 0 {
                let call = self.new_call(board, action.clone().into());
                let path = method_path_and_body(&call, &self.board_name(board), &self.prefix).1;
                let request = self.request("GET", &endpoint, &path, Some(""));
                return self.expect_denial(&mut connection, request, String::new()).await;
            }
            let mut headers = Rng::with_seed(header_seeds[usize::from(rng.u8(..3) == 0)]);
            let read = self.begin_read(board, action.clone().into(), 0, &mut headers);
            let timeout = Some(Duration::from_secs(1));
            let sent = self.send_attempt(
                &mut connection,
                (read.number, &read.call),
                timeout,
                client_timeout,
            );
            if let Attempt::Answered { seen, .. } = sent.await {
                self.finish_read(&read, seen);
            }
        };
        join_all(endpoints.into_iter().map(|endpoint| read(endpoint, rng.fork()))).await;
    }
}
