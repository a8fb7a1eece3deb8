use std::fmt::Display;
use std::io::{self, Read as _, Seek as _};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header::CONTENT_LENGTH};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post, put};
use raft_grpc::{Consistency, NodeId, NodeStatus, OrderError, RaftHandle, StateMachine};
use serde_json::json;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

/// For each step of a change.
const TIMEOUT: Duration = Duration::from_secs(30);
const CHUNK_BYTES: u64 = 256 << 10;

type Node<S> = State<RaftHandle<S>>;
type Failure = (StatusCode, String);
type Answer = Result<String, Failure>;

pub fn admin<S: StateMachine>(node: RaftHandle<S>) -> Router {
    let backups = Arc::new(Mutex::new(()));
    Router::new()
        .route("/status", get(status))
        .route("/ready", get(ready))
        .route("/members", get(members))
        .route("/members/{id}", put(add_voter).delete(remove_member))
        .route("/transfer", post(|node| transfer(node, None)))
        .route("/transfer/{id}", post(|node, Path(id)| transfer(node, Some(id))))
        .route("/backup", get(|node| backup(node, backups)))
        .with_state(node)
}

async fn status<S: StateMachine>(State(node): Node<S>) -> String {
    let NodeStatus { raft, unfit, stall, joining, peers, .. } = node.status();
    let unreachable = Vec::from_iter(peers.iter().filter(|it| !it.connected).map(|it| it.id));
    let status = json!({
        "id": raft.id, "role": raft.role, "term": raft.term, "leader": raft.leader,
        "commit": raft.commit, "applied": raft.applied,
        "unfit": unfit, "stall": stall, "joining": joining, "unreachable": unreachable,
    });
    format!("{status}\n")
}

async fn ready<S: StateMachine>(State(node): Node<S>) -> Answer {
    node.query(Consistency::Linearizable, |_| "ready\n".to_owned()).await.map_err(unavailable)
}

async fn members<S: StateMachine>(State(node): Node<S>) -> String {
    let NodeStatus { raft, peers, .. } = node.status();
    let describe = |id| {
        let address = peers.iter().find(|it| it.id == id).map(|it| &it.address);
        json!({ "id": id, "voter": raft.membership.is_voter(id), "address": address })
    };
    format!("{}\n", json!(Vec::from_iter(raft.membership.nodes().map(describe))))
}

async fn add_voter<S: StateMachine>(
    node: Node<S>,
    Path(id): Path<NodeId>,
    address: String,
) -> Answer {
    node.add_member(id, address.trim(), TIMEOUT).await.map_err(change_failure)?;
    // The node is a member by now, so no error may say that nothing has changed.
    node.promote(id, TIMEOUT).await.map_err(in_doubt)?;
    Ok(format!("{id} is a voter\n"))
}

async fn remove_member<S: StateMachine>(node: Node<S>, Path(id): Path<NodeId>) -> Answer {
    node.remove_member(id, TIMEOUT).await.map_err(change_failure)?;
    Ok(format!("{id} is not a member\n"))
}

async fn transfer<S: StateMachine>(node: Node<S>, to: Option<NodeId>) -> Answer {
    let leader = node.transfer_leadership(to, TIMEOUT).await.map_err(change_failure)?;
    Ok(format!("{leader} leads\n"))
}

async fn backup<S: StateMachine>(
    node: Node<S>,
    backups: Arc<Mutex<()>>,
) -> Result<Response, Failure> {
    // One at a time, because each takes the room of the whole state.
    let turn = tokio::time::timeout(TIMEOUT, backups.lock_owned()).await;
    let turn = turn.map_err(|_| unavailable("another backup is running; try again later"))?;
    let backup = node.backup().await.map_err(unavailable)?;
    // Through a file, so that a slow client keeps no transaction of the database open.
    let write = move || {
        let mut file = tempfile::tempfile()?;
        backup.write_to(&mut file)?;
        file.rewind()?;
        io::Result::Ok((file.metadata()?.len(), file, turn))
    };
    let (length, file, turn) =
        spawn_blocking(write).await.map_err(unavailable)?.map_err(unavailable)?;
    let chunks = futures_util::stream::try_unfold((file, turn), |(file, turn)| async {
        let read = move || {
            let mut chunk = Vec::new();
            (&file).take(CHUNK_BYTES).read_to_end(&mut chunk)?;
            io::Result::Ok((!chunk.is_empty()).then_some((chunk, (file, turn))))
        };
        spawn_blocking(read).await?
    });
    Ok(([(CONTENT_LENGTH, length)], Body::from_stream(chunks)).into_response())
}

fn change_failure(why: OrderError) -> Failure {
    match why {
        _ if why.may_have_effect() => in_doubt(why),
        OrderError::NotLeader { .. } | OrderError::Busy | OrderError::ShuttingDown => {
            unavailable(why)
        }
        OrderError::BadAddress(_) => (StatusCode::BAD_REQUEST, format!("{why}\n")),
        _ => (StatusCode::CONFLICT, format!("{why}\n")),
    }
}

fn in_doubt(why: impl Display) -> Failure {
    (StatusCode::GATEWAY_TIMEOUT, format!("{why}\n"))
}

fn unavailable(why: impl Display) -> Failure {
    (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"))
}
