//! Operators' requests about the cluster: its members, leadership and snapshots. Any node accepts
//! them, and forwards to the leader what only the leader can do.
//!
//! A request states the wanted result, so repeating it is harmless as long as that is still wanted.
//! Only the operator knows that: when the outcome is unknown, `retry` is `never`, and no program
//! repeats the request automatically.

use std::sync::Arc;
use std::time::Duration;

use http::header::HOST;
use http::{HeaderMap, Method, StatusCode};
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::{protection, routes};
use raft_grpc::{ChangeRefusal, LogIndex, NodeId, NotApplied, OrderError, TransferRefusal};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use crate::member_metadata;
use crate::rest::support::api::Api;
use crate::rest::support::params::Params;
use crate::rest::support::problem::{Code, Problem, sentence};
use crate::rest::support::request::{Deadline, Media};
use crate::rest::support::response::json;
use crate::rest::support::{path, request};

/// Maximum bytes of an HTTP address, which is part of a note.
const HTTP_BYTES_MAX: usize = 200;

const FORWARDED_HOST: &str = "x-forwarded-host";

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "AddedMember")]
struct Added {
    id: u64,
    kind: &'static str,
}

/// A node to add.
pub(crate) struct Addition {
    pub(crate) id: NodeId,
    raft: String,
    /// The node's HTTP address, if it was given, for the other nodes.
    pub(crate) note: String,
    stays_learner: bool,
}

/// `POST /v1/cluster/members`: adds a node as a learner. Makes it a voter once it has caught up,
/// unless it is to stay a learner.
pub(crate) async fn add_member(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let (addition, deadline) = read_addition(request, api.request_timeout).await?;
    refuse_if_stopping(&api)?;
    let Addition { id, raft, note, stays_learner } = addition;
    let added = api.raft.add_member_with_note(id, &raft, &note, deadline.left()).await;
    added.map_err(|error| problem_of(&error))?;
    let kind = if stays_learner {
        let votes = api.raft.status().raft.membership.is_voter(id);
        if votes { "voter" } else { "learner" }
    } else {
        api.raft.promote(id, deadline.left()).await.map_err(|error| {
            let done = format!("Node {} is a member, but not a voter yet.", id.get());
            problem_of(&error).half_way(&done)
        })?;
        "voter"
    };
    Ok(json(&Added { id: id.get(), kind }))
}

/// The node to add, and the deadline; `timeout` is for requests that set none.
pub(crate) async fn read_addition(
    request: Request,
    timeout: Duration,
) -> Result<(Addition, Deadline), Problem> {
    let (mut params, deadline) = read(timeout, request, &["id", "raft", "http", "learner"]).await?;
    let missing = |name| Problem::refused(Code::MissingParameter, format!("`{name}` is missing."));
    let id = id_of(&mut params, "id")?.ok_or_else(|| missing("id"))?;
    let raft = params.text("raft")?.ok_or_else(|| missing("raft"))?;
    let http = params.text("http")?.map(|http| http_address(&http)).transpose()?;
    let stays_learner = params.boolean("learner")?.unwrap_or(false);
    let note = http.map(|http| member_metadata::of_http(&http)).unwrap_or_default();
    Ok((Addition { id, raft, note, stays_learner }, deadline))
}

/// `POST /v1/cluster/members/{id}:promote`: makes a learner a voter, once it has caught up.
pub(crate) async fn promote(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let member = path::member(&request)?;
    let id = member.strip_suffix(":promote").and_then(id_in_path).ok_or_else(no_such_path)?;
    let (_, deadline) = read(api.request_timeout, request, &[]).await?;
    refuse_if_stopping(&api)?;
    api.raft.promote(id, deadline.left()).await.map_err(|error| problem_of(&error))?;
    Ok(json(&Added { id: id.get(), kind: "voter" }))
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "RemovedMember")]
struct Removed {
    id: u64,
    removed: bool,
}

/// `DELETE /v1/cluster/members/{id}`: the node is no longer a member, if it was one.
pub(crate) async fn remove_member(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let member = path::member(&request)?;
    let id = id_in_path(&member).ok_or_else(no_such_path)?;
    let (mut params, deadline) = read(api.request_timeout, request, &["as_of"]).await?;
    let as_of = params.integer("as_of", 0..=i64::MAX)?.map(|index| LogIndex(index.unsigned_abs()));
    refuse_if_stopping(&api)?;
    let removed = match as_of {
        Some(index) => api.raft.remove_member_as_of(id, index, deadline.left()).await,
        None => api.raft.remove_member(id, deadline.left()).await,
    };
    removed.map_err(|error| problem_of(&error))?;
    Ok(json(&Removed { id: id.get(), removed: true }))
}

#[derive(Serialize, JsonSchema)]
struct Leads {
    leader: u64,
}

/// `POST /v1/cluster/leader:transfer`: transfers leadership to another node.
pub(crate) async fn transfer(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let (mut params, deadline) = read(api.request_timeout, request, &["to"]).await?;
    refuse_if_stopping(&api)?;
    let to = id_of(&mut params, "to")?;
    let leader = api.raft.transfer_leadership(to, deadline.left()).await;
    let leader = leader.map_err(|error| problem_of(&error))?;
    Ok(json(&Leads { leader: leader.get() }))
}

#[derive(Serialize, JsonSchema)]
struct Snapshot {
    node: u64,
    index: u64,
    term: u64,
    bytes: u64,
    /// False if removed players are still in the log on this node's disk: the node tries again
    /// within a day.
    erased: bool,
}

/// `POST /v1/snapshots`: takes a snapshot on this node, and erases removed players from its log.
pub(crate) async fn snapshot(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let (_, deadline) = read(api.request_timeout, request, &[]).await?;
    refuse_if_stopping(&api)?;
    let removal = api.erasure.due(deadline.left()).await.map_err(Problem::of_read)?;
    let mut snapshot =
        api.raft.snapshot(deadline.left()).await.map_err(|error| problem_of(&error))?;
    let mut erased = true;
    if let Some(removal) = removal {
        match api.erasure.erase(removal, deadline.left()).await {
            Some(newer) => snapshot = newer,
            None => erased = false,
        }
    }
    Ok(json(&Snapshot {
        node: api.node.get(),
        index: snapshot.position.index.0,
        term: snapshot.position.term.0,
        bytes: snapshot.length,
        erased,
    }))
}

/// The JSON parameters and the deadline. A request without parameters needs no body either.
pub(crate) async fn read(
    timeout: Duration,
    request: Request,
    allowed: &'static [&'static str],
) -> Result<(Params, Deadline), Problem> {
    let (head, body) = request.into_parts();
    let deadline = Deadline::of(&head.headers, timeout)?;
    Params::of_query(head.uri.query(), &[])?;
    let media = Media::of(&head.headers)?;
    let body = request::read_body(&head.headers, body, deadline).await?;
    let mut params = Params::new(allowed);
    match media {
        Media::Json if body.is_empty() && (allowed.is_empty() || head.method == Method::DELETE) => {
        }
        Media::Json => params.add_json(&body)?,
        Media::Undeclared | Media::Form if body.is_empty() => {}
        Media::Undeclared | Media::Form => {
            return Err(Problem::refused(
                Code::UnsupportedMediaType,
                "Send a JSON object, with `Content-Type: application/json`.",
            ));
        }
    }
    Ok((params, deadline))
}

pub(crate) fn refuse_if_stopping(api: &Api) -> Result<(), Problem> {
    if api.is_stopping() {
        let detail = "This node is stopping; use another one.";
        return Err(Problem::try_again(Code::ShuttingDown, detail));
    }
    if api.raft.missing_log().is_some() {
        let detail = format!("{}.", sentence(&NotApplied::LogMissing));
        return Err(Problem::try_again(Code::LogMissing, detail));
    }
    Ok(())
}

/// Refuses requests that a page of another site has sent from a browser.
pub(crate) fn check_origin(headers: &HeaderMap, is_open: bool) -> Result<(), Problem> {
    let host = headers.get(FORWARDED_HOST).or_else(|| headers.get(HOST));
    protection::check_origin(headers, host, is_open)
        .map_err(|detail| Problem::refused(Code::CrossOrigin, detail))
}

fn id_of(params: &mut Params, name: &str) -> Result<Option<NodeId>, Problem> {
    let number = params.integer(name, 1..=i64::MAX)?;
    Ok(number.and_then(|number| u64::try_from(number).ok()).and_then(NodeId::new))
}

fn id_in_path(text: &str) -> Option<NodeId> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_plain).and_then(NodeId::new)
}

fn no_such_path() -> Problem {
    Problem::refused(
        Code::UnknownPath,
        "This path does not exist; a member's is /v1/cluster/members/ID, and to promote it \
         POST /v1/cluster/members/ID:promote.",
    )
}

fn http_address(text: &str) -> Result<String, Problem> {
    let address = text.parse().ok().map(|address: NodeAddress| address.to_string());
    address.filter(|address| address.len() <= HTTP_BYTES_MAX).ok_or_else(|| {
        let detail = "`http` must be HOST:PORT, as in 127.0.0.1:8084, and at most 200 bytes.";
        Problem::refused(Code::InvalidAddress, detail)
    })
}

/// Why an operator's request failed.
fn problem_of(error: &OrderError) -> Problem {
    use ChangeRefusal as C;
    use OrderError as E;
    use TransferRefusal as T;
    let detail = format!("{}.", sentence(error));
    match error {
        E::Unknown => Problem::order_unknown(Code::Interrupted, detail),
        E::Timeout => Problem::order_unknown(Code::DeadlinePassed, detail),
        E::BadAddress(_) => Problem::refused(Code::InvalidAddress, detail),
        E::NotAMember(_) => Problem::refused(Code::UnknownMember, detail),
        E::LastVoter(_) => Problem::refused(Code::LastVoter, detail),
        E::LostDirectory(_) => Problem::refused(Code::LostDirectory, detail),
        E::Transfer(T::NotAVoter) => Problem::refused(Code::NotAVoter, detail),
        E::NotCaughtUp { .. } => Problem::try_again(Code::NotCaughtUp, detail),
        E::Change(C::WouldLoseQuorum { .. }) => Problem::try_again(Code::WouldLoseQuorum, detail),
        E::Change(_) | E::Leaving(_) | E::OlderMember { .. } | E::Transfer(T::InFlight { .. }) => {
            Problem::try_again(Code::ChangeInProgress, detail)
        }
        E::DidNotTakeOver(_) => Problem::order_unknown(Code::NoSuccessor, detail),
        E::Transfer(_) => Problem::try_again(Code::NoSuccessor, detail),
        E::NoSnapshot(_) => Problem::try_again(Code::NoSnapshot, detail),
        E::NotLeader { .. } => Problem::try_again(Code::NoLeader, detail),
        // The leader runs another version of this program.
        E::Other(_) => Problem::refused(Code::Internal, detail),
        E::Superseded => Problem::try_again(Code::LeaderChanged, detail),
        E::ShuttingDown => Problem::try_again(Code::ShuttingDown, detail),
        // `Busy`, and any future reason to refuse a request immediately.
        _ => Problem::try_again(Code::Overloaded, detail),
    }
}

pub(crate) fn describe(document: &mut Document) {
    let id = json!({ "type": "integer", "minimum": 1 });
    let address = json!({ "type": "string", "examples": ["127.0.0.1:7084"] });
    let addition = json!({
        "type": "object",
        "properties": {
            "id": id, "raft": address, "http": address,
            "learner": { "type": "boolean", "description": "Keep the node a learner." },
        },
        "required": ["id", "raft"],
        "additionalProperties": false,
    });
    let example = json!({ "node": { "value": { "id": 4, "raft": "127.0.0.1:7084" } } });
    let refusals = &[Code::ChangeInProgress, Code::NotCaughtUp, Code::WouldLoseQuorum];
    document
        .operation(&routes::ADD_MEMBER, "addMember", "Add a node")
        .about(
            "The node starts as a learner, and becomes a voter when it has caught up, unless \
            `learner` is true.",
        )
        .takes(true, &addition, &example)
        .operates()
        .refuses(refusals)
        .refuses(&[Code::InvalidAddress, Code::LostDirectory])
        .answers(StatusCode::OK, "The node is a member", &Added { id: 4, kind: "voter" })
        .end();
    document
        .operation(&routes::PROMOTE_MEMBER, "promoteMember", "Make a learner a voter")
        .named(":promote")
        .operates()
        .refuses(refusals)
        .refuses(&[Code::UnknownPath, Code::UnknownMember, Code::LostDirectory])
        .answers(StatusCode::OK, "The node is a voter", &Added { id: 4, kind: "voter" })
        .end();
    describe_removal(document, refusals);
    describe_others(document, &id);
}

fn describe_removal(document: &mut Document, refusals: &[Code]) {
    let about = "Refuse if the members have changed after this `last_index` of `/v1/cluster`. \
        Then a request that arrives late cannot remove a replacement with the same number.";
    let removal = json!({
        "type": "object",
        "properties": { "as_of": { "type": "integer", "minimum": 0, "maximum": i64::MAX, "description": about } },
        "additionalProperties": false,
    });
    document
        .operation(&routes::REMOVE_MEMBER, "removeMember", "Remove a node")
        .takes(false, &removal, &json!({ "seen": { "value": { "as_of": 412 } } }))
        .operates()
        .refuses(refusals)
        .refuses(&[Code::UnknownPath, Code::LastVoter])
        .answers(StatusCode::OK, "The node is not a member", &Removed { id: 4, removed: true })
        .end();
}

fn describe_others(document: &mut Document, id: &Value) {
    let to = json!({
        "type": "object",
        "properties": { "to": id },
        "additionalProperties": false,
    });
    document
        .operation(&routes::TRANSFER_LEADERSHIP, "transferLeadership", "Transfer leadership")
        .takes(false, &to, &json!({ "node": { "value": { "to": 2 } } }))
        .operates()
        .refuses(&[Code::ChangeInProgress, Code::NotAVoter, Code::UnknownMember])
        .refuses(&[Code::NoSuccessor, Code::NotCaughtUp])
        .answers(StatusCode::OK, "The node leads", &Leads { leader: 2 })
        .end();
    document
        .operation(&routes::CUT_SNAPSHOT, "cutSnapshot", "Take a snapshot")
        .about("On the node that gets the request.")
        .operates()
        .refuses(&[Code::NoSnapshot])
        .answers(
            StatusCode::OK,
            "The snapshot is on disk",
            &Snapshot { node: 1, index: 342, term: 2, bytes: 750, erased: true },
        )
        .end();
}
