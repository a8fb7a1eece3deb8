//! A client that follows a board as `docs/stream.md` describes.

use std::net::SocketAddr;
use std::time::Duration;

use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use serde_json::Value;
use service_tests::client::Client;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::response::without_times;
use tokio::time::timeout;

/// One event. An event that only sets the retry delay has no name and no data.
#[derive(Clone, Debug, Default)]
pub(crate) struct Event {
    pub(crate) name: String,
    pub(crate) id: Option<u64>,
    pub(crate) data: Value,
    pub(crate) data_with_times: Value,
    pub(crate) retry: Option<u64>,
}

/// A connection, and the list that its events have built: names and scores.
pub(crate) struct Subscriber {
    body: Incoming,
    text: String,
    pub(crate) headers: HeaderMap,
    pub(crate) list: Vec<(String, i64)>,
    /// The id of the last event.
    pub(crate) seen: Option<u64>,
}

impl Subscriber {
    /// Requests a stream. Returns the status if the node refuses it.
    pub(crate) async fn start(
        address: SocketAddr,
        target: &str,
        seen: Option<u64>,
    ) -> Result<Self, (StatusCode, HeaderMap)> {
        let mut request = Request::get(target);
        if let Some(seen) = seen {
            request = request.header("last-event-id", seen.to_string());
        }
        let answer =
            Client::new().open(address, request.body(Full::default()).unwrap()).await.unwrap();
        let (head, body) = answer.into_parts();
        if head.status != StatusCode::OK {
            return Err((head.status, head.headers));
        }
        assert_eq!(head.headers["content-type"], "text/event-stream");
        let (text, list) = (String::new(), Vec::new());
        Ok(Self { body, text, headers: head.headers, list, seen })
    }

    /// Returns the next event after applying it to the list. `None` when the stream has ended or
    /// broken.
    pub(crate) async fn next_event(&mut self) -> Option<Event> {
        loop {
            if let Some((message, rest)) = self.text.split_once("\n\n") {
                let event = parse_event(message);
                self.text = rest.to_owned();
                if event.retry.is_none() {
                    self.apply_event(&event);
                    return Some(event);
                }
                assert!((250..=1000).contains(&event.retry.unwrap()));
                continue;
            }
            let frame = timeout(TEST_TIMEOUT, self.body.frame()).await.expect("something comes");
            let data = frame?.ok()?.into_data().unwrap();
            self.text += std::str::from_utf8(&data).unwrap();
        }
    }

    /// Reads events until the list is at this index or a later one.
    pub(crate) async fn read_until_index(&mut self, index: u64) {
        while self.seen.is_none_or(|seen| seen < index) {
            self.next_event().await.expect("the stream goes on");
        }
    }

    fn apply_event(&mut self, event: &Event) {
        let row = |row: &Value| {
            (row["player"].as_str().unwrap_or_default().to_owned(), row["score"].as_i64().unwrap())
        };
        let rows = event.data["rows"].as_array();
        match &*event.name {
            "snapshot" => self.list = rows.unwrap().iter().map(row).collect(),
            "delta" => {
                let named = event.data["gone"].as_array().unwrap().iter();
                let named = named.chain(rows.unwrap().iter().map(|row| &row["player"]));
                let named: Vec<&Value> = named.collect();
                self.list.retain(|(player, _)| !named.iter().any(|name| *name == player));
                for arrival in rows.unwrap() {
                    let at = usize::try_from(arrival["at"].as_u64().unwrap()).unwrap();
                    self.list.insert(at, row(arrival));
                }
            }
            "bookmark" | "resync" => {}
            other => panic!("{other} is no event"),
        }
        if let Some(id) = event.id {
            assert!(self.seen.is_none_or(|seen| seen <= id), "it never goes back");
            assert_eq!(event.data["index"], id);
            self.seen = Some(id);
        }
    }
}

fn parse_event(message: &str) -> Event {
    let mut event = Event::default();
    for line in message.lines() {
        let (field, value) = line.split_once(": ").unwrap();
        match field {
            "event" => event.name = value.to_owned(),
            "id" => event.id = Some(value.parse().unwrap()),
            "data" => {
                event.data = serde_json::from_str(&without_times(value)).unwrap();
                event.data_with_times = serde_json::from_str(value).unwrap();
            }
            "retry" => event.retry = Some(value.parse().unwrap()),
            other => panic!("{other} is no field"),
        }
    }
    event
}

/// The pause between two attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(20);
