//! `leaderboard watch`: shows a board and its changes, from `GET /v1/boards/{board}/stream`, whose
//! events `docs/stream.md` describes.

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use bytes::BytesMut;
use leaderboard_app_http::stream::{self, List, ResyncReason};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::style::ScoreStyle;
use super::submit::{Row, TopArgs, ranking_table};
use crate::client::failover::RetryPolicy;
use crate::client::request_error::RequestError;
use crate::client::{Client, next_frame};
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{Output, console, print_json, print_line, print_progress};

pub(crate) const WATCH_HELP: &str = "\
On a terminal the ranking is redrawn in place; otherwise each change is a line. If
the node stops, the command continues with another one. Stop it with Ctrl-C.

Examples:
  leaderboard watch default
  leaderboard watch race -n 3 --season day
  leaderboard watch default -o json | jq -c 'select(.event == \"delta\")'";

/// The connection counts as lost after this silence: an event comes at least every five seconds.
const SILENCE_MAX: Duration = Duration::from_secs(12);

/// The pause before another address is tried.
const PAUSE: Duration = Duration::from_millis(500);

/// Maximum bytes of an event: 1,000 rows with ids of 64 bytes and display names of 128, of which
/// each may take six in JSON.
const EVENT_BYTES_MAX: usize = 2 << 20;

/// The ranking, as far as it is known.
#[derive(Default)]
struct LiveRanking {
    /// The log index that the list reflects.
    index: Option<u64>,
    list: Option<List<Row>>,
    style: ScoreStyle,
}

impl stream::Row for Row {
    fn player(&self) -> Option<&str> {
        self.player.as_deref()
    }

    fn score(&self) -> i64 {
        self.score
    }
}

pub(crate) async fn watch(args: &TopArgs) -> Result<(), Failure> {
    let client = &args.endpoints.client()?;
    let watched = &RefCell::new(LiveRanking::default());
    let mut interrupted = std::pin::pin!(console::ctrl_c());
    let following = async {
        loop {
            let followed =
                client.try_endpoints(RetryPolicy::UntilAnswered, |endpoint, limit| async move {
                    let before = watched.borrow().index;
                    let followed = subscribe(client, endpoint, args, watched, limit).await;
                    if matches!(followed, Err(RequestError::Broken(_)))
                        && watched.borrow().index != before
                    {
                        print_progress(&format!("{endpoint} stopped answering; trying the next"));
                    }
                    followed
                });
            match followed.await {
                // At the start, the addresses are probably wrong; later, the cluster may come back.
                Err(request_error)
                    if watched.borrow().index.is_some()
                        && RetryPolicy::UntilAnswered.should_retry(&request_error) =>
                {
                    sleep(PAUSE).await;
                }
                ended => {
                    return ended
                        .map_err(|request_error| request_error.into_failure(client.guessing));
                }
            }
        }
    };
    tokio::select! {
        ended = following => ended,
        () = &mut interrupted => Ok(()),
    }
}

/// Shows the events from one address until nothing more will come.
async fn subscribe(
    client: &Client,
    endpoint: &str,
    args: &TopArgs,
    watched: &RefCell<LiveRanking>,
    limit: Duration,
) -> Result<(), RequestError> {
    let path = args.ranking.resource_path(&format!("stream?n={}", args.n));
    let seen = watched.borrow().index.map(|index| index.to_string());
    let mut body = client.open_stream(endpoint, &path, seen.as_deref(), limit).await?.into_body();
    let mut bytes = BytesMut::new();
    while let Some(frame) = next_frame(&mut body, SILENCE_MAX).await? {
        bytes.extend_from_slice(&frame);
        if bytes.len() > EVENT_BYTES_MAX {
            return Err(RequestError::Broken("it sent something other than a ranking".to_owned()));
        }
        while let Some(event) = take_event(&mut bytes) {
            if event.name == "snapshot" && args.ranking.output == Output::Text {
                let style = ScoreStyle::fetch(client, &args.ranking.board).await;
                watched.borrow_mut().style = style;
            }
            let end = args
                .handle_event(&mut watched.borrow_mut(), &event)
                .map_err(RequestError::Failed)?;
            if let Some(why) = end {
                print_progress(&why);
                return Ok(());
            }
            if event.reports_no_leader() {
                let why = "it has no leader, so the list may be old";
                print_progress(&format!("{endpoint}: {why}; trying the next"));
                return Err(RequestError::NotSent(why.to_owned()));
            }
        }
    }
    Err(RequestError::Broken("the stream ended".to_owned()))
}

/// An event of a stream: its name and its data.
#[derive(Debug, PartialEq, Eq)]
struct Event {
    name: String,
    data: String,
}

impl Event {
    /// Whether the node may be removed or cut off, while the others go on.
    fn reports_no_leader(&self) -> bool {
        self.name == "bookmark"
            && serde_json::from_str::<Value>(&self.data).is_ok_and(|data| data["leader"].is_null())
    }
}

/// Removes the next complete event from the buffer, if there is one.
fn take_event(bytes: &mut BytesMut) -> Option<Event> {
    loop {
        let end = bytes.windows(2).position(|two| two == b"\n\n")?;
        let block = bytes.split_to(end + 2);
        let block = String::from_utf8_lossy(&block);
        let field = |name: &str| {
            let lines = block.lines().filter_map(|line| line.strip_prefix(name));
            lines.map(|line| line.trim_prefix(' ')).collect::<String>()
        };
        let (name, data) = (field("event:"), field("data:"));
        // A block without data is a comment, or sets the retry interval.
        if !data.is_empty() {
            return Some(Event { name, data });
        }
    }
}

impl TopArgs {
    /// Shows what has changed. Returns a reason if nothing more will come.
    fn handle_event(
        &self,
        watched: &mut LiveRanking,
        event: &Event,
    ) -> Result<Option<String>, Failure> {
        let unreadable = || Failure {
            exit_code: FAILED,
            message: "the stream is not from a leaderboard of this version".to_owned(),
        };
        let data: Value = serde_json::from_str(&event.data).map_err(|_| unreadable())?;
        let index = data["index"].as_u64();
        watched.index = index.or(watched.index);
        if self.ranking.output == Output::Json {
            print_json(&json!({ "event": event.name, "data": data }));
        }
        let changed = match &*event.name {
            "snapshot" => List::<Row>::from_snapshot(&event.data).map(|(index, list)| {
                let all = (0..list.rows.len()).collect();
                (index, list, all)
            }),
            "delta" => watched.list.as_ref().and_then(|list| list.after_delta(&event.data)),
            "resync" => {
                return Ok(match ResyncReason::decode(&event.data) {
                    Some(ResyncReason::BoardDeleted) => Some("board deleted".to_owned()),
                    Some(ResyncReason::SeasonDeleted) => Some("season deleted".to_owned()),
                    _ => None,
                });
            }
            _ => return Ok(None),
        };
        let (_, mut list, changed) = changed.ok_or_else(unreadable)?;
        let ranks: Vec<_> = list.ranks().collect();
        list.rows.iter_mut().zip(ranks).for_each(|(row, rank)| row.rank = rank);
        if self.ranking.output == Output::Text {
            self.print_ranking(watched, &list.rows, &changed);
        }
        watched.list = Some(list);
        Ok(None)
    }

    fn print_ranking(&self, watched: &LiveRanking, rows: &[Row], changed: &[usize]) {
        if console::is_terminal(&io::stdout()) {
            let season = self.ranking.season.as_deref().unwrap_or("all time");
            let head =
                format!("{}, {season}, entry {}", self.ranking.board, watched.index.unwrap_or(0));
            let list = match rows {
                [] => "nobody has a score yet".to_owned(),
                list => ranking_table(list, None, watched.style),
            };
            // One write, so that the screen does not flicker.
            return print_line(&format!("\u{1b}[H\u{1b}[2J{}\n\n{list}", sanitize(&head)));
        }
        for row in changed.iter().map(|at| &rows[*at]) {
            let name = row.display_name.as_deref().map(|name| format!("\t{}", sanitize(name)));
            print_line(&format!(
                "{}\t{}\t{}{}",
                row.rank,
                watched.style.format(row.score),
                row.name(),
                name.unwrap_or_default()
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_parser_yields_only_complete_events() {
        let mut bytes =
            BytesMut::from("retry: 347\n\nevent: delta\nid: 9\ndata: {}\n\n: alive\n\nevent: b");
        let event = Event { name: "delta".to_owned(), data: "{}".to_owned() };
        assert_eq!((take_event(&mut bytes), take_event(&mut bytes)), (Some(event), None));
        bytes.extend_from_slice(b"ookmark\ndata:1\n\n");
        assert_eq!(take_event(&mut bytes).map(|event| event.name).as_deref(), Some("bookmark"));
    }
}
