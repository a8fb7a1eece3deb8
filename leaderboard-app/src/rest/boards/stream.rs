//! `GET /v1/boards/{board}/stream`: the first rows of a ranking, and their changes, as server-sent
//! events. `docs/stream.md` describes the events, and how clients use them.

use std::sync::Arc;
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue};
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::headers::{RAFT_INDEX, RAFT_TERM};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::types::BoardId;
use raft_grpc::{Consistency, LogIndex, LogPosition, RaftHandle};
use serde_json::json;
use tokio::time::timeout;

use super::describe_season;
use crate::feeds::feed::Resume;
use crate::feeds::list::{Missing, Subscription};
use crate::rest::admin::events::{EVENTS, Listener};
use crate::rest::support::api::Api;
use crate::rest::support::consistency::Level;
use crate::rest::support::params::Params;
use crate::rest::support::path;
use crate::rest::support::problem::{Code, Problem};
use crate::rest::support::read::least_index;
use crate::rest::support::request::Deadline;

mod subscriber;
#[cfg(test)]
mod tests;

use subscriber::Follower;

/// Maximum and default number of rows in a stream.
const ROWS_MAX: i64 = 1000;
const ROWS: i64 = 100;

/// How long a client may have to wait until this node is fresh enough.
const PATIENCE: Duration = Duration::from_secs(2);

/// The name of a header, and of a parameter for clients that cannot set headers.
const LAST_EVENT_ID: &str = "last-event-id";

/// Keeps proxies from buffering the stream.
const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The parsed request.
struct StreamRequest {
    wanted: Subscription,
    /// The index of the client's list.
    seen: Option<LogIndex>,
    /// The index that another response to the client reflected.
    least: Option<LogIndex>,
    deadline: Deadline,
}

/// Sends the list, or the changes since the client's list, and then each change, until either side
/// ends.
pub(crate) async fn stream(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let StreamRequest { wanted, seen, least, deadline } =
        read(board, &request, api.request_timeout)?;
    if api.is_stopping() {
        let detail = "This node is stopping; use another one.";
        return Err(Problem::try_again(Code::ShuttingDown, detail));
    }
    let streams = &api.streams;
    let Some(place) = streams.place() else {
        let max = streams.places_max;
        let detail = format!("{max} clients already follow boards at this node; use another one.");
        return Err(Problem::try_again(Code::Overloaded, detail));
    };
    let (position, level, had) = as_fresh_as(&api.raft, seen, least, deadline).await?;
    let missing = |missing| unknown(&wanted, missing).seen_at(position, level);
    let (feed, steps) = {
        let state = api.raft.read_within(Consistency::Stale, deadline.left()).await;
        streams.follow(wanted.clone(), &state.map_err(Problem::of_read)?).map_err(missing)?
    };
    if had == Resume::Nothing {
        // After this time, the rest arrives as a change.
        let _ = timeout(deadline.left().min(PATIENCE), feed.reflects(position.index)).await;
    }
    let follower = Follower::new(feed, steps, had, Listener::new(place));
    let mut response = Response::new(follower.into_body());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, EVENTS);
    headers.insert(X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    headers.insert(RAFT_INDEX, position.index.0.into());
    headers.insert(RAFT_TERM, position.term.0.into());
    Ok(response)
}

fn read(
    board: BoardId,
    request: &Request,
    request_timeout: Duration,
) -> Result<StreamRequest, Problem> {
    let deadline = Deadline::of(request.headers(), request_timeout)?;
    let mut params = Params::of_query(request.uri().query(), &["n", "season", "last_event_id"])?;
    let rows = params.integer("n", 1..=ROWS_MAX)?.unwrap_or(ROWS);
    let rows = usize::try_from(rows).expect("it was checked against 1 to 1000");
    let season = params.text("season")?.filter(|season| season != "all");
    let given = params.integer("last_event_id", 0..=i64::MAX)?;
    // The header is from a browser that reconnects, and newer than its URL.
    let seen = last_event_id(request.headers())?.or(given.map(i64::cast_unsigned)).map(LogIndex);
    let least = least_index(request.headers())?;
    Ok(StreamRequest { wanted: Subscription { board, season, rows }, seen, least, deadline })
}

fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let Some(id) = headers.get(LAST_EVENT_ID) else { return Ok(None) };
    let id = id.to_str().ok().and_then(|id| id.parse().ok());
    let detail = "Last-Event-ID must be the id of the last event, which is a number.";
    id.map(Some).ok_or_else(|| Problem::refused(Code::InvalidHeader, detail))
}

/// Waits until this node has applied the entries that the client's list and its other responses
/// reflect. For a client without a list, waits for all acknowledged writes. Returns this node's
/// position, and where the client resumes.
async fn as_fresh_as(
    raft: &RaftHandle<Leaderboard>,
    seen: Option<LogIndex>,
    least: Option<LogIndex>,
    deadline: Deadline,
) -> Result<(LogPosition, Level, Resume), Problem> {
    let limit = || deadline.left().min(PATIENCE);
    let here =
        raft.read_within(Consistency::Stale, limit()).await.map_err(Problem::of_read)?.applied();
    if let Some(seen) = seen
        && seen.max(least.unwrap_or_default()) <= here.index
    {
        return Ok((here, Level::Stale, Resume::Elsewhere(seen)));
    }
    let fresh = raft.read_within(Consistency::Linearizable, limit()).await;
    let here = fresh.map_err(Problem::of_read)?.applied();
    let had = match seen {
        None => Resume::Nothing,
        Some(seen) if seen <= here.index => Resume::Elsewhere(seen),
        // No node knows this index: it is from before the log began anew.
        Some(_) => Resume::Impossible,
    };
    Ok((here, Level::Linearizable, had))
}

fn unknown(wanted: &Subscription, missing: Missing) -> Problem {
    let board = &wanted.board;
    match (missing, &wanted.season) {
        (Missing::Season, Some(season)) => {
            let detail = format!("The board {board} has no season {season}.");
            Problem::refused(Code::UnknownSeason, detail)
        }
        _ => Problem::refused(Code::UnknownBoard, format!("There is no board {board}.")),
    }
}

pub(crate) fn describe(document: &mut Document) {
    let stream =
        document.operation(&routes::FOLLOW_BOARD, "followBoard", "Stream a board's changes");
    let rows = json!({ "type": "integer", "minimum": 1, "maximum": ROWS_MAX });
    let index = json!({ "type": "integer", "minimum": 0 });
    describe_season(stream)
        .about(
            "An endless stream of server-sent events: `snapshot`, `delta`, `bookmark` and \
             `resync` ([details](/docs/stream.md)). A client that reconnects with its last `id`, at any node, continues from there.",
        )
        .query("n", "Number of players; default 100.", &rows)
        .query("last_event_id", "For clients that can't set the header `Last-Event-ID`.", &index)
        .header("Last-Event-ID", "The last `id` that the client has seen; overrides the query.", &index)
        .keeps_to_session()
        .follows()
        .streams("Events, each with a JSON object as data")
        .end();
}
