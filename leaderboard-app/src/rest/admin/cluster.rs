//! `GET /v1/cluster`, `/livez` and `/readyz`: the state of this node, and its view of the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::build_info::Build;
use leaderboard_app_http::headers::RAFT_INDEX;
use leaderboard_app_http::health::Finding;
use leaderboard_app_http::health::view::{ClusterView, TroubleView};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::agreement::Difference;
use leaderboard_app_state::model::Version;
use raft_env::sync::lock;
use raft_grpc::{
    Consistency, Joining, LogIndex, LogPosition, LogStatus, MissingLog, NodeId, NodeStatus,
    QueueDepths, RoleKind, Space, Stall,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use super::events;
use super::operations::refuse_if_stopping;
use crate::member_metadata;
use crate::rest::support::api::{Api, format_id};
use crate::rest::support::memory::Usage;
use crate::rest::support::params::Params;
use crate::rest::support::problem::{Code, Problem};
use crate::rest::support::request::Deadline;
use crate::rest::support::response::json;
use crate::tasks::disk_space::DiskSpace;
use crate::tasks::summary::Summary;

/// How long `/readyz` waits for a leader to confirm a read, unless the request says less.
const READY_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Serialize, JsonSchema)]
struct Cluster {
    cluster: String,
    /// Distinguishes clusters, also those with one name; `null` until this node belongs to one.
    cluster_id: Option<String>,
    /// The log does not name the data directories of all voters yet.
    bootstrapping: bool,
    /// Set while this node is empty and waits to be added: `new_member`, or `replacement` if the
    /// member with its number must be removed first.
    joining: Option<&'static str>,
    /// Set while this node makes no progress: `apply` if its state machine hangs; as a leader,
    /// `replication` if its entries reach no majority, or `commit` if no majority stores them.
    stall: Option<&'static str>,
    build: Build,
    /// The version of commands that the cluster writes. It rises when no member runs an older program.
    command_version: u8,
    /// The newest version of commands that this node knows.
    command_version_max: u8,
    /// The members that have announced an older version of commands than this node knows.
    outdated_members: Vec<u64>,
    node: u64,
    role: String,
    leader: Option<u64>,
    term: u64,
    members: Vec<Member>,
    last_index: u64,
    commit_index: u64,
    applied_index: u64,
    snapshot_index: u64,
    /// The digest of the state after the entry `applied_index`.
    digest: String,
    /// The difference from the leader's state at the last comparison: a bug, or faulty hardware.
    diverged: Option<Diverged>,
    incarnation: String,
    links: Vec<Link>,
    /// By how much the time of the boards is ahead of the clocks, because a leader's clock was.
    /// Until the clocks reach it, days, weeks and months stand still.
    boards_ahead_seconds: u64,
    /// How long ago a continuous backup last told this node that it is up to date; `null` if none has
    /// since the node's start. It tells only one node at a time.
    backup_age_seconds: Option<u64>,
    /// Set if its last report to this node was that it is not healthy.
    backup_trouble: Option<TroubleView>,
    /// The problems that `leaderboard status` finds in this view alone. A balancer's `/lb/cluster` has those of all nodes.
    findings: Vec<Finding>,
    log: Log,
    /// The disk with the data directory, if the system reports it.
    disk: Option<Disk>,
    memory: Usage,
    queues: Queues,
    /// The most recent events, the newest last.
    #[schemars(with = "Vec<serde_json::Map<String, Value>>")]
    events: Vec<Value>,
}

/// The digests of two states that should be equal.
#[derive(Serialize, JsonSchema)]
struct Diverged {
    /// The index of the entry after which the states were compared.
    index: u64,
    digest: String,
    leader_digest: String,
}

impl From<Difference> for Diverged {
    fn from(Difference { here, leader }: Difference) -> Self {
        Self {
            index: here.index.0,
            digest: here.digest.to_string(),
            leader_digest: leader.to_string(),
        }
    }
}

/// The lengths of this node's queues. Each has a limit: see `raft_grpc::QueueDepths`.
#[derive(Serialize, JsonSchema)]
struct Queues {
    proposals: usize,
    proposals_in_log: usize,
    reads: usize,
    reads_waiting: usize,
    frames: usize,
    receipts: usize,
}

impl Queues {
    const fn from_depths(depths: &QueueDepths) -> Self {
        Self {
            proposals: depths.proposals,
            proposals_in_log: depths.proposals_in_log,
            reads: depths.reads,
            reads_waiting: depths.reads_waiting,
            frames: depths.frames,
            receipts: depths.receipts,
        }
    }
}

/// The log on this node's disk. The counters begin at the start of the process.
#[derive(Serialize, JsonSchema)]
struct Log {
    /// `ample`, or `low` if entries wait for disk space.
    space: &'static str,
    /// Whether the log has lost entries that the node may have acknowledged, and waits for the
    /// leader to send them again.
    limping: bool,
    /// Set if a file of the log was deleted, moved or replaced. The node then takes no part in the
    /// cluster, and only keeps its data for a backup.
    missing: Option<Missing>,
    backlog_bytes: u64,
    syncs: u64,
    longest_sync_ms: u64,
    scrubbed_bytes: u64,
    damages: u64,
    repairs: u64,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "MissingLog")]
struct Missing {
    file: String,
    /// The last entry that a stale backup of this node contains.
    last_term: u64,
    last_index: u64,
}

impl Log {
    fn from_status(status: &LogStatus, missing: Option<&MissingLog>, applied: LogPosition) -> Self {
        let LogStatus { space, limping_until, stats, backlog_bytes, .. } = status;
        Self {
            space: match space {
                Space::Ample => "ample",
                Space::Low => "low",
            },
            limping: limping_until.is_some(),
            missing: missing.map(|missing| {
                let LogPosition { term, index } = missing.last.max(applied);
                Missing { file: missing.file.clone(), last_term: term.0, last_index: index.0 }
            }),
            backlog_bytes: *backlog_bytes,
            syncs: stats.batches,
            longest_sync_ms: u64::try_from(stats.longest_sync.as_millis()).unwrap_or(u64::MAX),
            scrubbed_bytes: stats.scrubbed_bytes,
            damages: stats.damages,
            repairs: stats.repairs,
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct Disk {
    free_bytes: u64,
    total_bytes: u64,
}

impl From<DiskSpace> for Disk {
    fn from(DiskSpace { free_bytes, total_bytes }: DiskSpace) -> Self {
        Self { free_bytes, total_bytes }
    }
}

#[derive(Serialize, JsonSchema)]
struct Member {
    id: u64,
    raft: Option<String>,
    http: Option<String>,
    kind: &'static str,
    /// Only the leader reports this for all members; another node reports its own.
    match_index: Option<u64>,
    /// Only the leader reports this.
    lag_entries: Option<u64>,
    healthy: bool,
}

#[derive(Serialize, JsonSchema)]
struct Link {
    id: u64,
    address: String,
    connected: bool,
    /// Why there is no connection, once an attempt has failed.
    error: Option<String>,
    /// Whether entries do not get through, although small messages do.
    stalled: bool,
    dropped: u64,
    /// By how much the other node's clock is ahead of this node's; negative if it is behind. The
    /// leader reports it for all nodes, a follower for the leader.
    clock_ahead_seconds: Option<i64>,
}

/// This node's view of the cluster. It answers immediately from local state, with or without a
/// leader.
pub(crate) async fn get_cluster(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    Params::from_query(request.uri().query(), &[])?;
    let mut cluster = describe_cluster(&api, api.summaries.current_or_cached().await);
    let view =
        serde_json::from_value::<ClusterView>(json!(cluster)).expect("a view is a part of it");
    cluster.findings = lock(&api.health).next_round(vec![view], Vec::new());
    Ok(json(&cluster))
}

fn describe_cluster(api: &Api, summary: Summary) -> Cluster {
    let Summary { applied, digest, difference, ahead, commands } = summary;
    let status = api.raft.status();
    let raft = &status.raft;
    // The published status may be a moment older than the state machine.
    let commit = raft.commit.max(applied.index);
    let addresses = api.raft.addresses();
    let members =
        raft.membership.nodes().map(|id| member_status(api, &status, &addresses, id)).collect();
    let is_outdated = |id: &NodeId| {
        let announced = addresses.get(id).and_then(|it| member_metadata::command_version(&it.1));
        announced.is_some_and(|version| version < Version::NEWEST)
    };
    let links = status.peers.iter().map(|link| Link {
        id: link.id.get(),
        address: link.address.clone(),
        connected: link.connected,
        error: link.error.clone(),
        stalled: link.stalled,
        dropped: link.dropped,
        clock_ahead_seconds: link.clock_ahead_seconds,
    });
    Cluster {
        node: raft.id.get(),
        role: raft.role.to_string(),
        leader: raft.leader.map(NodeId::get),
        term: raft.term.0,
        members,
        last_index: raft.last.index.max(commit).0,
        commit_index: commit.0,
        applied_index: applied.index.0,
        snapshot_index: raft.snapshot.map_or(0, |snapshot| snapshot.position.index.0),
        digest: digest.to_string(),
        diverged: difference.map(Diverged::from),
        incarnation: format_id(status.incarnation),
        cluster_id: status.cluster_id.map(|id| format_id(id.get())),
        bootstrapping: is_bootstrapping(&status),
        joining: status.joining.map(|why| match why {
            Joining::Replacement => "replacement",
            _ => "new_member",
        }),
        stall: status.stall.map(|stall| match stall {
            Stall::Apply => "apply",
            Stall::Replication => "replication",
            _ => "commit",
        }),
        build: Build::current(),
        command_version: commands.get(),
        command_version_max: Version::NEWEST.get(),
        outdated_members: raft.membership.nodes().filter(is_outdated).map(NodeId::get).collect(),
        links: links.collect(),
        boards_ahead_seconds: ahead.as_secs(),
        backup_age_seconds: api.backup_monitor.age().map(|it| it.as_secs()),
        backup_trouble: api.backup_monitor.trouble(),
        findings: Vec::new(),
        log: Log::from_status(&status.log, api.raft.missing_log(), applied),
        disk: api.disk.latest().map(Disk::from),
        memory: api.memory.usage(),
        queues: Queues::from_depths(&status.queues),
        events: events::recent_events(api),
        cluster: status.cluster,
    }
}

/// A single node records no names.
fn is_bootstrapping(status: &NodeStatus) -> bool {
    let members = &status.raft.membership;
    members.nodes().nth(1).is_some()
        && members.voters().iter().any(|id| members.directory(*id).is_none())
}

fn member_status(
    api: &Api,
    status: &NodeStatus,
    addresses: &BTreeMap<NodeId, (String, String)>,
    id: NodeId,
) -> Member {
    let (raft_address, http) = match addresses.get(&id) {
        Some((address, told)) => {
            (Some(address.clone()), member_metadata::http_address(told).map(str::to_owned))
        }
        None => (None, None),
    };
    let raft = &status.raft;
    let is_self = id == raft.id;
    let as_leader = raft.peers.iter().find(|peer| peer.id == id);
    let link = status.peers.iter().find(|link| link.id == id);
    let match_index = if is_self { Some(raft.durable) } else { as_leader.map(|p| p.match_index) };
    let lag = |durable: LogIndex| raft.last.index.0.saturating_sub(durable.0);
    let leads = raft.role == RoleKind::Leader;
    Member {
        id: id.get(),
        raft: raft_address,
        // The address that the member reports is newer than this node's configuration.
        http: http.or_else(|| api.http_peers.get(&id).cloned()),
        kind: if raft.membership.is_voter(id) { "voter" } else { "learner" },
        match_index: match_index.map(|index| index.0),
        lag_entries: match_index.filter(|_| leads).map(lag),
        // A healthy member gets this node's messages. If this node leads, the member has also
        // answered recently and has loaded its state.
        healthy: if is_self {
            raft.loaded && status.stall.is_none()
        } else {
            link.is_some_and(|link| link.connected && !link.stalled)
                && as_leader.is_none_or(|peer| peer.recently_active && peer.loading.is_none())
        },
    }
}

#[derive(Serialize, JsonSchema)]
struct Alive {
    status: &'static str,
    node: u64,
}

/// Reports that the process runs and answers, but nothing about the cluster.
pub(crate) async fn livez(api: Arc<Api>, _: Request) -> Result<Response, Problem> {
    Ok(liveness_response(api.node))
}

pub(crate) fn liveness_response(node: NodeId) -> Response {
    json(&Alive { status: "alive", node: node.get() })
}

#[derive(Serialize, JsonSchema)]
struct Ready {
    status: &'static str,
    node: u64,
    level: &'static str,
}

/// Reports whether this node can serve now: linearizable reads, and so writes too, or with
/// `level=stale` reads of its own state.
pub(crate) async fn readyz(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let deadline = Deadline::from_headers(request.headers(), READY_TIMEOUT)?;
    let mut params = Params::from_query(request.uri().query(), &["level"])?;
    let level = match params.text("level")?.as_deref() {
        None | Some("linearizable") => "linearizable",
        Some("stale") => "stale",
        Some(_) => {
            let detail = "`level` must be `linearizable` or `stale`.";
            return Err(Problem::client_error(Code::OutOfRange, detail));
        }
    };
    refuse_if_stopping(&api)?;
    let NodeStatus { raft, stall, .. } = api.raft.status();
    if !raft.membership.contains(api.node) {
        // Its state gets older and older, or is still empty.
        let detail = "This node was removed from the cluster, or has not been added to it yet; use another one.";
        return Err(Problem::retryable(Code::NotAMember, detail));
    }
    // A leader that cannot commit still has a state to read.
    if let Some(stall) = stall.filter(|stall| *stall == Stall::Apply || level != "stale") {
        let detail = format!("This node makes no progress: {stall}.");
        return Err(Problem::retryable(Code::Stalled, detail));
    }
    if !raft.loaded {
        let (applied, commit) = (raft.applied, raft.commit);
        let detail = format!(
            "This node is loading its state, and has applied the log up to index {applied} of {commit}; use another one."
        );
        return Err(Problem::retryable(Code::Loading, detail));
    }
    if level == "linearizable" {
        let read = api.raft.read_within(Consistency::Linearizable, deadline.remaining()).await;
        drop(read.map_err(Problem::from_read_error)?);
        api.command_version.wait_for_first_raise(deadline.remaining()).await;
    }
    let mut response = json(&Ready { status: "ready", node: api.node.get(), level });
    // For the `Idempotency-Since` of balancers, and of clients that were idle.
    response.headers_mut().insert(RAFT_INDEX, raft.applied.0.into());
    Ok(response)
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    document
        .operation(&routes::CLUSTER, "cluster", "State of the cluster")
        .with_description("Answers at once, with or without a leader.")
        .json_response(StatusCode::OK, "The cluster as this node sees it", &Cluster::example())
        .finish();
    document
        .operation(&routes::LIVEZ, "alive", "Is the process alive?")
        .json_response(StatusCode::OK, "The node runs", &Alive { status: "alive", node: 1 })
        .finish();
    let level = json!({ "type": "string", "enum": ["linearizable", "stale"] });
    document
        .operation(&routes::READYZ, "ready", "Is the node ready?")
        .with_cluster_header()
        .with_index_header()
        .query(
            "level",
            "`linearizable`: all reads and writes. `stale`: only reads of this node's own state.",
            &level,
        )
        .problem_codes(&[
            Code::InvalidHeader,
            Code::NoLeader,
            Code::Overloaded,
            Code::LogMissing,
            Code::ShuttingDown,
            Code::NotAMember,
            Code::Loading,
            Code::Stalled,
            Code::DeadlinePassed,
        ])
        .json_response(
            StatusCode::OK,
            "The node can serve",
            &Ready { status: "ready", node: 1, level: "linearizable" },
        )
        .finish();
}

impl Cluster {
    fn example() -> Self {
        let member = |id: u16, lag_entries| Member {
            id: id.into(),
            raft: Some(format!("127.0.0.1:{}", 7080 + id)),
            http: Some(format!("127.0.0.1:{}", 8080 + id)),
            kind: "voter",
            match_index: Some(411),
            lag_entries: Some(lag_entries),
            healthy: true,
        };
        let link = |id: u16| Link {
            id: id.into(),
            address: format!("127.0.0.1:{}", 7080 + id),
            connected: true,
            error: None,
            stalled: false,
            dropped: 0,
            clock_ahead_seconds: Some(0),
        };
        Self {
            cluster: "leaderboard".to_owned(),
            cluster_id: Some("5d0c8e7b41f29a36c07e1b84d93f62a5".to_owned()),
            bootstrapping: false,
            joining: None,
            stall: None,
            build: Build { version: "0.1.0".to_owned(), commit: "d5fe6a05".to_owned() },
            node: 1,
            role: "leader".to_owned(),
            leader: Some(1),
            term: 3,
            members: vec![member(1, 0), member(2, 0), member(3, 0)],
            last_index: 411,
            commit_index: 411,
            applied_index: 411,
            snapshot_index: 342,
            command_version: Version::NEWEST.get(),
            command_version_max: Version::NEWEST.get(),
            outdated_members: Vec::new(),
            digest: "caf1000b47cd0fd1a1d7fcd4b1d9ca11".to_owned(),
            diverged: None,
            incarnation: "0000000000000000000000006943f5a1".to_owned(),
            links: vec![link(2), link(3)],
            boards_ahead_seconds: 0,
            backup_age_seconds: Some(0),
            backup_trouble: None,
            findings: Vec::new(),
            log: Log {
                space: "ample",
                limping: false,
                missing: None,
                backlog_bytes: 0,
                syncs: 400,
                longest_sync_ms: 3,
                scrubbed_bytes: 0,
                damages: 0,
                repairs: 0,
            },
            disk: Some(Disk { free_bytes: 80 << 30, total_bytes: 100 << 30 }),
            memory: Usage {
                used_bytes: 300 << 20,
                max_bytes: 4 << 30,
                limiting_node: 1,
                full: false,
            },
            queues: Queues::from_depths(&QueueDepths::default()),
            events: Vec::new(),
        }
    }
}
