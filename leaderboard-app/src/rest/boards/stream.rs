//! `GET /v1/boards/{board}/stream`: the first rows of a ranking, and their changes, as server-sent
//! events. `docs/stream.md` describes the events, and how clients use them.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::consistency::Level;
use leaderboard_app_http::headers::{JOIN, RAFT_INDEX, RAFT_TERM, SHARED_STREAM};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::queue::Priority;
use leaderboard_app_http::routes;
use leaderboard_app_http::weight::ROWS_PER_WEIGHT;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::types::BoardId;
use raft_grpc::{Consistency, LogIndex, LogPosition, RaftHandle};
use serde_json::json;
use tokio::time::timeout;

use super::with_season_param;
use crate::feeds::feed::{Feed, ResumePoint};
use crate::feeds::list::{NotFound, Subscription};
use crate::feeds::streams::FollowRefusal;
use crate::rest::admin::events::{SubscriberGuard, event_stream};
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::parse_min_index;
use crate::rest::common::request::Deadline;
use crate::time_slice::Work;

mod subscriber;
#[cfg(test)]
mod tests;

use subscriber::Subscriber;

/// Maximum and default number of rows in a stream.
const ROWS_MAX: i64 = 1000;
const ROWS: i64 = 100;
/// Keeps a list with metadata, of up to 4 KiB in each row, about as small as one without.
const ROWS_WITH_METADATA_MAX: i64 = 100;

/// How long a client may have to wait until this node is fresh enough.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

const NO_ROOM_FOR_LIST: &str = "The lists that clients follow fill their share of this node's memory; \
    follow fewer rows, or use another node.";

/// The name of a header, and of a parameter for clients that cannot set headers.
const LAST_EVENT_ID: &str = "last-event-id";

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
pub(crate) async fn stream_ranking(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let StreamRequest { wanted, seen, least, deadline } =
        parse_request(board, &request, api.request_timeout)?;
    if api.is_stopping() {
        let detail = "This node is stopping; use another one.";
        return Err(Problem::retryable(Code::ShuttingDown, detail));
    }
    let (streams, sharing) = (&api.streams, request.headers().get(SHARED_STREAM).cloned());
    let full = || {
        let max = streams.capacity;
        let detail = format!("{max} clients already follow boards at this node; use another one.");
        Problem::retryable(Code::Overloaded, detail)
    };
    let permit = (sharing != Some(JOIN))
        .then(|| streams.try_subscriber_permit().ok_or_else(full))
        .transpose()?;
    let (position, level, had) = wait_for_applied(&api.raft, seen, least, deadline).await?;
    let missing = |missing| not_found(&wanted, missing).with_read_position(position, level);
    let is_heavy = wanted.weight() > ROWS_PER_WEIGHT;
    let work = if is_heavy { Work::HeavyRead } else { Work::LightRead };
    let in_slice = async {
        let taken =
            api.slicer.enter_with_state(work, Priority::New, &api.raft, deadline.remaining()).await;
        taken.map_err(Problem::from_read_error)
    };
    let body = if let Some(permit) = permit {
        let subscribed =
            in_slice.await.map(|(state, _slice)| streams.subscribe(wanted.clone(), &state));
        let (feed, steps) = subscribed?.map_err(|refusal| match refusal {
            FollowRefusal::NotFound(what) => missing(what),
            FollowRefusal::NoRoom => Problem::retryable(Code::Overloaded, NO_ROOM_FOR_LIST),
        })?;
        if had == ResumePoint::Nothing {
            // After this time, the rest arrives as a change.
            let limit = deadline.remaining().min(CATCH_UP_TIMEOUT);
            let _ = timeout(limit, feed.wait_for_index(position.index)).await;
        }
        Subscriber::new(feed, steps, had, SubscriberGuard::new(permit)).into_body()
    } else {
        let (feed, _slice) = {
            let (state, slice) = in_slice.await?;
            (Feed::new(wanted.clone(), api.raft.clone(), &state).map_err(missing)?, slice)
        };
        subscriber::join_body(&feed, had).await
    };
    let mut response = event_stream(body);
    let headers = response.headers_mut();
    headers.insert(RAFT_INDEX, position.index.0.into());
    headers.insert(RAFT_TERM, position.term.0.into());
    headers.extend(sharing.map(|it| (SHARED_STREAM, it)));
    Ok(response)
}

fn parse_request(
    board: BoardId,
    request: &Request,
    request_timeout: Duration,
) -> Result<StreamRequest, Problem> {
    let deadline = Deadline::from_headers(request.headers(), request_timeout)?;
    let allowed = &["n", "season", "metadata", "last_event_id"];
    let mut params = Params::from_query(request.uri().query(), allowed)?;
    let rows = params.integer("n", 1..=ROWS_MAX)?.unwrap_or(ROWS);
    let with_metadata = match params.text("metadata")?.as_deref() {
        None | Some("false") => false,
        Some("true") if rows <= ROWS_WITH_METADATA_MAX => true,
        Some(_) => {
            let detail = format!(
                "`metadata` must be false, or true with `n` up to {ROWS_WITH_METADATA_MAX}."
            );
            return Err(Problem::client_error(Code::OutOfRange, detail));
        }
    };
    let rows = usize::try_from(rows).expect("it was checked against 1 to 1000");
    let season = params.text("season")?.filter(|season| season != "all");
    let given = params.integer("last_event_id", 0..=i64::MAX)?;
    // The header is from a browser that reconnects, and newer than its URL.
    let seen = last_event_id(request.headers())?.or(given.map(i64::cast_unsigned)).map(LogIndex);
    let least = parse_min_index(request.headers())?;
    Ok(StreamRequest {
        wanted: Subscription { board, season, rows, with_metadata },
        seen,
        least,
        deadline,
    })
}

fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let Some(id) = headers.get(LAST_EVENT_ID) else { return Ok(None) };
    let id = id.to_str().ok().and_then(|id| id.parse().ok());
    let detail = "Last-Event-ID must be the id of the last event, which is a number.";
    id.map(Some).ok_or_else(|| Problem::client_error(Code::InvalidHeader, detail))
}

/// Waits until this node has applied the entries that the client's list and its other responses
/// reflect. For a client without a list, waits for all acknowledged writes. Returns this node's
/// position, and where the client resumes.
async fn wait_for_applied(
    raft: &RaftHandle<Leaderboard>,
    seen: Option<LogIndex>,
    least: Option<LogIndex>,
    deadline: Deadline,
) -> Result<(LogPosition, Level, ResumePoint), Problem> {
    let limit = || deadline.remaining().min(CATCH_UP_TIMEOUT);
    let here = raft
        .read_within(Consistency::Stale, limit())
        .await
        .map_err(Problem::from_read_error)?
        .applied();
    if let Some(seen) = seen
        && seen.max(least.unwrap_or_default()) <= here.index
    {
        return Ok((here, Level::Stale, ResumePoint::Elsewhere(seen)));
    }
    let fresh = raft.read_within(Consistency::Linearizable, limit()).await;
    let here = fresh.map_err(Problem::from_read_error)?.applied();
    let had = match seen {
        None => ResumePoint::Nothing,
        Some(seen) if seen <= here.index => ResumePoint::Elsewhere(seen),
        // No node knows this index: it is from before the log began anew.
        Some(_) => ResumePoint::Impossible,
    };
    Ok((here, Level::Linearizable, had))
}

fn not_found(wanted: &Subscription, missing: NotFound) -> Problem {
    let board = &wanted.board;
    match (missing, &wanted.season) {
        (NotFound::Season, Some(season)) => {
            let detail = format!("The board {board} has no season {season}.");
            Problem::client_error(Code::UnknownSeason, detail)
        }
        _ => Problem::client_error(Code::UnknownBoard, format!("There is no board {board}.")),
    }
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    let stream =
        document.operation(&routes::FOLLOW_BOARD, "followBoard", "Stream a board's changes");
    let rows = json!({ "type": "integer", "minimum": 1, "maximum": ROWS_MAX });
    let index = json!({ "type": "integer", "minimum": 0 });
    with_season_param(stream)
        .with_description(
            "An endless stream of server-sent events: `snapshot`, `delta`, `bookmark` and \
             `resync` ([details](/docs/stream.md)). A client that reconnects with its last `id`, at any node, continues from there.",
        )
        .query("n", "Number of players; default 100.", &rows)
        .query("metadata", "Whether rows have their metadata; then `n` is at most 100.", &json!({ "type": "boolean" }))
        // The query is no parameter of its own, because generated clients would give both one name.
        .header(
            "Last-Event-ID",
            "The last `id` that the client has seen. If you can't set headers, put it into the query as `last_event_id`.",
            &index,
        )
        .with_min_index()
        .streaming_read()
        .sse_response("Events, each with a JSON object as data")
        .finish();
}
