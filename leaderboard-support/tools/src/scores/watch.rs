//! `leaderboard watch`: shows a board and its changes, from `GET /v1/boards/{board}/stream`, whose
//! events `docs/stream.md` describes.

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use bytes::BytesMut;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::requests::from_json;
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
    ranking: String,
    rows: Vec<Row>,
    style: ScoreStyle,
}

#[derive(Deserialize)]
struct SnapshotEvent {
    ranking: String,
    rows: Vec<Row>,
}

#[derive(Deserialize)]
struct Delta {
    gone: Vec<Option<String>>,
    rows: Vec<MovedRow>,
}

/// A player who now ranks after `at` others.
#[derive(Deserialize)]
struct MovedRow {
    at: usize,
    player: Option<String>,
    display_name: Option<String>,
    score: i64,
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
            lines.map(|line| line.strip_prefix(' ').unwrap_or(line)).collect::<String>()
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
        let unreadable = |_| Failure {
            exit_code: FAILED,
            message: "the stream is not from a leaderboard of this version".to_owned(),
        };
        let data: Value = serde_json::from_str(&event.data).map_err(unreadable)?;
        let index = data["index"].as_u64();
        watched.index = index.or(watched.index);
        if self.ranking.output == Output::Json {
            print_json(&json!({ "event": event.name, "data": data }));
        }
        let changed = match &*event.name {
            "snapshot" => watched.apply_snapshot(from_json(data)?),
            "delta" => watched.apply_delta(from_json(data)?),
            "resync" => {
                return Ok(match data["why"].as_str() {
                    Some(why @ ("board_deleted" | "season_deleted")) => Some(why.replace('_', " ")),
                    _ => None,
                });
            }
            _ => return Ok(None),
        };
        if self.ranking.output == Output::Text {
            self.print_ranking(watched, &changed);
        }
        Ok(None)
    }

    fn print_ranking(&self, watched: &LiveRanking, changed: &[Option<String>]) {
        if console::is_terminal(&io::stdout()) {
            let season = self.ranking.season.as_deref().unwrap_or("all time");
            let head =
                format!("{}, {season}, entry {}", self.ranking.board, watched.index.unwrap_or(0));
            let list = match &*watched.rows {
                [] => "nobody has a score yet".to_owned(),
                list => ranking_table(list, None, watched.style),
            };
            // One write, so that the screen does not flicker.
            return print_line(&format!("\u{1b}[H\u{1b}[2J{}\n\n{list}", sanitize(&head)));
        }
        for row in watched.rows.iter().filter(|row| changed.contains(&row.player)) {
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

impl LiveRanking {
    fn apply_snapshot(
        &mut self,
        SnapshotEvent { ranking, rows }: SnapshotEvent,
    ) -> Vec<Option<String>> {
        (self.ranking, self.rows) = (ranking, rows);
        self.rows.iter().map(|row| row.player.clone()).collect()
    }

    fn apply_delta(&mut self, Delta { gone, rows }: Delta) -> Vec<Option<String>> {
        let moved: Vec<_> = rows.iter().map(|row| row.player.clone()).collect();
        self.rows.retain(|row| !gone.contains(&row.player) && !moved.contains(&row.player));
        for MovedRow { at, player, display_name, score } in rows {
            self.rows.insert(at.min(self.rows.len()), Row { rank: 0, player, display_name, score });
        }
        let (mut rank, mut above) = (0, None);
        for (place, row) in (1..).zip(&mut self.rows) {
            if self.ranking == "ordinal" || above != Some(row.score) {
                rank = if self.ranking == "dense" { rank + 1 } else { place };
            }
            (row.rank, above) = (rank, Some(row.score));
        }
        moved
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

    #[test]
    fn ranks_are_recomputed_after_delta() {
        let row = |player: &str, score| Row {
            rank: 0,
            player: Some(player.to_owned()),
            display_name: None,
            score,
        };
        let moved = |at, player: &str, score| MovedRow {
            at,
            player: Some(player.to_owned()),
            display_name: None,
            score,
        };
        for (ranking, ranks) in
            [("ordinal", [1, 2, 3, 4]), ("competition", [1, 2, 2, 4]), ("dense", [1, 2, 2, 3])]
        {
            let rows = vec![row("a", 9), row("b", 7), row("c", 3), row("d", 1)];
            let mut watched =
                LiveRanking { ranking: ranking.to_owned(), rows, ..LiveRanking::default() };
            let delta = Delta {
                gone: vec![Some("d".into())],
                rows: vec![moved(2, "c", 7), moved(3, "e", 5)],
            };
            assert_eq!(watched.apply_delta(delta), [Some("c".into()), Some("e".into())]);
            let now: Vec<_> =
                watched.rows.iter().map(|row| (row.player.as_deref().unwrap(), row.rank)).collect();
            let names = ["a", "b", "c", "e"];
            assert_eq!(now, names.into_iter().zip(ranks).collect::<Vec<_>>(), "{ranking}");
        }
    }
}
