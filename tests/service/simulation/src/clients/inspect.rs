//! Requests of the simulation itself: probes of liveness, and reads of the whole state.

use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::api::{Attempt, Call};
use super::connection::Connection;
use super::model::{Action, Answer, PLAYERS, Rules, SEASONS};
use super::{BoardId, History, Observation, Outcome};

const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// For so long, other clients' reads may fill a queue that a knob has made short.
const OVERLOAD_MAX: Duration = Duration::from_millis(100);
/// More than an Ethernet frame holds.
const LARGE_PROBE_BYTES: usize = 3000;

impl History {
    /// Reads all boards linearizably, and records the answers. With `during`, the endpoint belongs
    /// to a cluster that was restored from a backup, and the reads count as made between these
    /// ticks.
    ///
    /// # Errors
    /// If a read gets no answer. Only [`History::check`] judges the answers.
    pub async fn read_all(&self, endpoint: &str, during: Option<(u64, u64)>) -> Result<(), String> {
        let mut reads = vec![(BoardId::Probe, Action::ReadPlayer(None, 0))];
        for &board in self.boards {
            reads.extend([(board, Action::ReadRules), (board, Action::ReadTop(None))]);
            reads.extend((0..PLAYERS).map(|player| (board, Action::ReadProfile(player))));
            if board != BoardId::Default {
                reads.push((board, Action::ReadSeasons));
                reads.extend((0..SEASONS).map(|season| (board, Action::ReadTop(Some(season)))));
            }
        }
        let mut connection = Connection::for_endpoint(endpoint);
        for (board, action) in reads {
            let call = self.new_call(board, action.into());
            let number = self.record_call(board, &call.operation, true);
            let deadline = Instant::now() + OVERLOAD_MAX;
            let attempt = loop {
                match self.send_attempt(&mut connection, (number, &call), None, READ_TIMEOUT).await
                {
                    Attempt::NotApplied { may_retry: true, .. } if Instant::now() < deadline => {
                        tokio::time::sleep(OVERLOAD_MAX / 5).await;
                    }
                    attempt => break attempt,
                }
            };
            let Attempt::Answered { seen, .. } = attempt else {
                return Err(format!("{endpoint} did not answer the read #{number}"));
            };
            if let Some((from, to)) = during {
                let record = &mut self.shared.borrow_mut().records[number];
                record.call = from;
                record.outcome =
                    Outcome::Answered(to, Observation { index: None, tag: None, ..seen });
            } else {
                self.record_answer(number, seen);
            }
        }
        Ok(())
    }

    /// The state of one node as a canonical text, by stale reads that are not recorded.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn dump_node_state(&self, endpoint: &str) -> Result<String, String> {
        let (mut connection, mut lines) = (Connection::for_endpoint(endpoint), Vec::new());
        let mut get = async |path: &str, list: &str| {
            let request = self.request("GET", endpoint, path, None).header("consistency", "stale");
            let request = request.body("".into()).map_err(|error| error.to_string())?;
            let response = connection.send(request, READ_TIMEOUT).await;
            let response = response.map_err(|_| format!("{endpoint}{path}: no answer"))?;
            let mut body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
            let Some(items) = body.get_mut(list).and_then(Value::as_array_mut) else {
                return Err(format!("{endpoint}{path}: {} {}", response.status(), body["code"]));
            };
            lines.push(format!("{path} {:?}", response.headers().get("etag")));
            for item in &mut *items {
                // The entity tag covers the padding.
                item.as_object_mut().map(|fields| fields.remove("metadata"));
                lines.push(format!("  {item}"));
            }
            Ok(std::mem::take(items))
        };
        for board in get("/v1/boards", "boards").await? {
            let board = format!("/v1/boards/{}", board["board"].as_str().unwrap_or_default());
            let seasons = get(&format!("{board}/seasons"), "seasons").await?;
            for season in seasons.iter().filter_map(|it| it["season"].as_str()).chain(["all"]) {
                get(&format!("{board}/top?n=1000&season={season}"), "rows").await?;
            }
        }
        Ok(lines.join("\n"))
    }

    /// Whether a request succeeds at the first attempt. It is not recorded.
    pub(crate) async fn try_request(
        &self,
        method: &str,
        endpoint: &str,
        path: &str,
        body: String,
    ) -> bool {
        let request =
            self.request(method, endpoint, path, None).header("content-type", "application/json");
        let request = request.body(body.into()).expect("names need no escaping");
        let answer = Connection::for_endpoint(endpoint).send(request, Duration::from_secs(2)).await;
        answer.is_ok_and(|it| it.status().is_success())
    }

    /// Whether a write is acknowledged in time, without a retry. The first probes also create their
    /// board.
    pub async fn probe_write(&self, endpoint: &str, timeout: Duration) -> bool {
        self.probe_padded_write(endpoint, timeout, 0, true, || true).await
    }

    /// The same with a log entry that does not fit into one packet.
    pub async fn probe_large_write(&self, endpoint: &str, timeout: Duration) -> bool {
        self.probe_padded_write(endpoint, timeout, LARGE_PROBE_BYTES, true, || true).await
    }

    /// A large write that outlasts elections. A balancer has to add `Idempotency-Since` itself.
    /// Each attempt needs `is_queryable`, because a stranger can take the address between two.
    pub(crate) async fn probe_with_long_timeout(
        &self,
        endpoint: &str,
        is_balancer: bool,
        is_queryable: impl Fn() -> bool,
    ) -> bool {
        let timeout = Duration::from_secs(15);
        self.probe_padded_write(endpoint, timeout, LARGE_PROBE_BYTES, !is_balancer, is_queryable)
            .await
    }

    async fn probe_padded_write(
        &self,
        endpoint: &str,
        timeout: Duration,
        padding: usize,
        has_since: bool,
        is_queryable: impl Fn() -> bool,
    ) -> bool {
        let (mut connection, start) = (Connection::for_endpoint(endpoint), Instant::now());
        let mut write = async |action: Action| {
            let mut call = Call { padding, ..self.new_call(BoardId::Probe, action.into()) };
            call.since = call.since.filter(|_| has_since);
            loop {
                if !is_queryable() {
                    return false;
                }
                let number = self.record_call(call.board, &call.operation, true);
                let left = timeout.saturating_sub(start.elapsed());
                match self.send_attempt(&mut connection, (number, &call), Some(left), left).await {
                    Attempt::Answered { seen, .. } => {
                        let is_acknowledged = !matches!(seen.answer, Answer::Refused(_));
                        self.record_answer(number, seen);
                        return is_acknowledged;
                    }
                    // Writes whose answers were lost have moved the watermark past every index
                    // that a client has seen.
                    Attempt::Expired { renewal: Some(index) } => {
                        self.record_not_applied(number);
                        call.since = Some(index);
                        continue;
                    }
                    // After a small probe, the padding is longer metadata, which needs memory.
                    Attempt::NotApplied { code: Some(code), .. }
                        if call.padding > 0 && code == "memory_full" =>
                    {
                        self.record_not_applied(number);
                        (call.padding, call.key) = (0, Some(self.new_idempotency_key()));
                        continue;
                    }
                    Attempt::NotApplied { .. } => self.record_not_applied(number),
                    Attempt::Unknown { .. } | Attempt::Expired { .. } => {}
                }
                return false;
            }
        };
        let has_board = self.shared.borrow().has_probe_board;
        if !has_board && !write(Action::Put(Rules::SUM)).await {
            return false;
        }
        self.shared.borrow_mut().has_probe_board = true;
        write(Action::Submit(None, 0, 1)).await
    }
}
