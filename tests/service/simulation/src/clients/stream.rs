//! A client that follows rankings as docs/stream.md says, and resumes at any endpoint. The list
//! after each event enters the history as a weak read at the event's index.

use std::cell::Cell;
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::{join, join_all};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::answers::{parse_list, parse_row, parse_stamps};
use super::api::method_path_and_body;
use super::connection::{Connection, OpenConnection};
use super::model::{Action, Answer, SEASONS, View};
use super::{BoardId, Endpoints, History, Observation};

/// An idle stream has a bookmark at least every five seconds.
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// Follows one list after the other, until the history is stopped.
pub(crate) async fn run_follower(history: History, seed: u64, endpoints: Endpoints) {
    let mut rng = Rng::with_seed(seed);
    while !history.is_stopped() {
        let board = history.boards[rng.usize(..history.boards.len())];
        let season = (board != BoardId::Default && rng.u8(..4) == 0).then(|| rng.u8(..SEASONS));
        let action = Action::ReadView(season, View::Stream(rng.usize(1..=6)));
        let mut follower = Follower { history: &history, board, action, list: None };
        for _ in 0..rng.u8(1..8) {
            if let Some(endpoint) = rng.choice((endpoints.all)()).filter(|_| !history.is_stopped())
            {
                let (twin, twins) = (follower.clone(), rng.u32(..4));
                let time = Duration::from_millis(rng.u64(100..8000));
                // Others resume from the same event, later. At a balancer, they share the stream.
                let late = (1..=twins).map(async |nth| {
                    sleep(time * nth / 4).await;
                    if (endpoints.all)().contains(&endpoint) {
                        twin.clone().follow(&endpoint, time / 8).await;
                    }
                });
                join(follower.follow(&endpoint, time), join_all(late)).await;
                sleep(Duration::from_millis(rng.u64(50..3000))).await;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

#[derive(Clone)]
struct Follower<'a> {
    history: &'a History,
    board: BoardId,
    action: Action,
    /// The index of the last event, and the last snapshot with the deltas since.
    list: Option<(u64, Value)>,
}

impl Follower<'_> {
    async fn follow(&mut self, endpoint: &str, time: Duration) {
        let Self { history, board, .. } = *self;
        let call = history.new_call(board, self.action.clone().into());
        let path = method_path_and_body(&call, &history.board_name(board), &history.prefix).1;
        let resume = self.list.as_ref().map(|(index, _)| *index);
        let Some(mut events) = history.open_stream(endpoint, &path, None, resume).await else {
            return;
        };
        history.increment_stat(if resume.is_some() { "stream_resumed" } else { "stream_opened" });
        let (end, mut is_first) = (Instant::now() + time, true);
        while Instant::now() < end
            && !history.is_stopped()
            && let Some((name, data)) = events.next().await
        {
            tracing::info!(target: "client", "{endpoint}{path}: {name} {data}");
            let case = if is_first {
                "a stream resumes with a new name"
            } else {
                "a stream sends a new name"
            };
            history.count_rare_case(case, self.has_other_name(&data));
            is_first = false;
            if self.apply(&name, &data).is_none() {
                let list = self.list.take();
                return history.fail(format!("{path}: {name} {data} does not follow {list:?}"));
            }
        }
    }

    /// Whether the event changes the display name of a player in the list.
    fn has_other_name(&self, event: &Value) -> bool {
        let rows = |it: &Value| parse_list::<_, Vec<_>>(&it["rows"], parse_row).unwrap_or_default();
        let before = self.list.as_ref().map_or_default(|(_, it)| rows(it));
        rows(event).iter().any(|new| before.iter().any(|old| old.0 == new.0 && old.2 != new.2))
    }

    /// `None` if the event cannot follow the list.
    fn apply(&mut self, name: &str, data: &Value) -> Option<()> {
        if name == "resync" {
            self.list = None;
            return Some(());
        }
        let index = data["index"].as_u64()?;
        if self.list.as_ref().is_some_and(|(before, _)| index < *before) {
            return None;
        }
        let list = match name {
            "snapshot" => data.clone(),
            "delta" => apply_delta(self.list.as_ref()?.1.clone(), data)?,
            "bookmark" => self.list.as_ref()?.1.clone(),
            _ => return None,
        };
        let number = self.history.record_call(self.board, &self.action.clone().into(), false);
        let (answer, stamps) =
            (Answer::rows(1, parse_list(&list["rows"], parse_row)?), parse_stamps(&list));
        self.history
            .record_answer(number, Observation { answer, index: Some(index), tag: None, stamps });
        self.list = Some((index, list));
        Some(())
    }
}

fn apply_delta(mut snapshot: Value, delta: &Value) -> Option<Value> {
    let (list, rows) = (snapshot["rows"].as_array_mut()?, delta["rows"].as_array()?);
    for name in delta["gone"].as_array()?.iter().chain(rows.iter().map(|row| &row["player"])) {
        list.retain(|row| row["player"] != *name);
    }
    for row in rows {
        let at = usize::try_from(row["at"].as_u64()?).ok().filter(|at| *at <= list.len())?;
        list.insert(at, row.clone());
    }
    Some(snapshot)
}

/// Server-sent events.
struct Events {
    body: Incoming,
    unread: Vec<u8>,
    _connection: OpenConnection,
}

impl Events {
    /// The name and the data of the next event; `None` if the stream ends, or falls silent.
    async fn next(&mut self) -> Option<(String, Value)> {
        loop {
            let Some(end) = self.unread.windows(2).position(|it| it == b"\n\n") else {
                let frame = timeout(SILENCE_MAX, self.body.frame()).await.ok()??.ok()?;
                self.unread.extend(frame.into_data().unwrap_or_default());
                continue;
            };
            let block: Vec<u8> = self.unread.drain(..end + 2).collect();
            let block = String::from_utf8_lossy(&block);
            let field = |name| block.lines().find_map(|line| line.strip_prefix(name));
            if let (Some(name), Some(data)) = (field("event: "), field("data: ")) {
                return Some((name.to_owned(), serde_json::from_str(data).unwrap_or_default()));
            }
        }
    }
}

impl History {
    async fn open_stream(
        &self,
        endpoint: &str,
        path: &str,
        api_key: Option<&str>,
        resume: Option<u64>,
    ) -> Option<Events> {
        let mut request = self.request("GET", endpoint, path, api_key);
        if let Some(index) = resume {
            request = request.header("last-event-id", index);
        }
        let request = request.header("accept", "text/event-stream").body("".into()).ok()?;
        let mut connection = Connection::for_endpoint(endpoint);
        let (response, open) = connection.send_head(request, SILENCE_MAX).await.ok()?;
        let is_foreign =
            response.headers().get("raft-cluster").is_some_and(|it| it == "unconfirmed");
        (response.status().is_success() && !is_foreign).then(|| Events {
            body: response.into_body(),
            unread: Vec::new(),
            _connection: open,
        })
    }

    /// Follows the first rows of a ranking over one connection, until `is_over` and the stream looks
    /// live. Sets `is_open` at its first event. False if the stream ends, or goes back in time.
    pub(crate) async fn follow_through_outage(
        &self,
        endpoint: &str,
        rows: usize,
        [is_open, is_over]: &[Cell<bool>; 2],
    ) -> bool {
        let path = format!("/v1/boards/default/stream?n={rows}");
        let Some(mut events) = self.open_stream(endpoint, &path, None, None).await else {
            return false;
        };
        let mut index = None;
        while let Some((name, data)) = events.next().await
            && data["index"].as_u64() >= index
        {
            index = data["index"].as_u64();
            is_open.set(true);
            if is_over.get() && !(name == "bookmark" && data["leader"].is_null()) {
                return true;
            }
        }
        false
    }

    /// Returns when a stream is refused, ends, or says that its node has no leader. Sets `is_open`
    /// at its first event.
    pub(crate) async fn follow_while_live(
        &self,
        endpoint: &str,
        api_key: Option<&str>,
        is_open: &Cell<bool>,
    ) {
        let stream = self.open_stream(endpoint, "/v1/boards/default/stream", api_key, None).await;
        let Some(mut events) = stream else { return };
        while let Some((name, data)) = events.next().await
            && !(name == "bookmark" && data["leader"].is_null())
        {
            is_open.set(true);
        }
    }
}
