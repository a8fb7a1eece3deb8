//! `GET /v1/cluster`, `/livez` and `/readyz`: the state of this node, and its view of the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::headers::RAFT_INDEX;
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_ops::build_info::Build;
use leaderboard_app_ops::health::view::{
    ClusterView, DiskView, DivergedView, LinkView, LogView, MemberView, MemoryView, MissingView,
    QueuesView, VoterView,
};
use leaderboard_app_ops::health::{Credential, CredentialTrouble};
use leaderboard_app_state::agreement::Difference;
use leaderboard_app_state::version::Version;
use raft_env::sync::lock;
use raft_grpc::{
    Consistency, Joining, LogIndex, LogPosition, LogStatus, MissingLog, NodeId, NodeStatus,
    PeerLink, QueueDepths, RoleKind, Space, Stall, Unfit, VoterFitness,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::events;
use super::operations::refuse_if_stopping;
use crate::member_metadata;
use crate::rest::common::api::{Api, format_id};
use crate::rest::common::memory::MemoryUsage;
use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::request::Deadline;
use crate::rest::common::response::json;
use crate::tasks::disk_space::DiskSpace;
use crate::tasks::summary::StateSummary;

/// How long `/readyz` waits for a leader to confirm a read, unless the request says less.
const READY_TIMEOUT: Duration = Duration::from_secs(1);

fn describe_difference(Difference { here, leader }: Difference) -> DivergedView {
    DivergedView {
        index: here.index.0,
        digest: here.digest.to_string(),
        leader_digest: leader.to_string(),
    }
}

const fn describe_queues(depths: &QueueDepths) -> QueuesView {
    let QueueDepths { proposals, proposals_in_log, reads, reads_waiting, frames, receipts, .. } =
        *depths;
    QueuesView { proposals, proposals_in_log, reads, reads_waiting, frames, receipts }
}

fn describe_missing_log(
    missing: &MissingLog,
    status: &NodeStatus,
    applied: LogPosition,
) -> MissingView {
    let LogPosition { term, index } = missing.last.max(applied);
    let members = &status.raft.membership;
    let directory = |id: NodeId| match members.directory(id) {
        Some(named) => Some(named.get()),
        // A single node records no names.
        None => members.nodes().eq([status.raft.id]).then_some(status.directory_id),
    };
    let voters = members.nodes().filter(|&id| members.is_voter(id));
    MissingView {
        file: missing.file.clone(),
        last_term: term.0,
        last_index: index.0,
        voter_directories: voters.filter_map(directory).map(format_id).collect(),
        joint: members.is_joint(),
    }
}

fn describe_log(status: &LogStatus, missing: Option<MissingView>) -> LogView {
    let LogStatus { space, degraded_until, stats, backlog_bytes, .. } = status;
    LogView {
        space: match space {
            Space::Ample => "ample".to_owned(),
            Space::Low => "low".to_owned(),
        },
        degraded: degraded_until.is_some(),
        missing,
        backlog_bytes: *backlog_bytes,
        syncs: stats.batches,
        longest_sync_ms: u64::try_from(stats.longest_sync.as_millis()).unwrap_or(u64::MAX),
        recent_sync_ms: u64::try_from(status.recent_sync.as_millis()).unwrap_or(u64::MAX),
        pending_sync_seconds: status.pending_sync.as_secs(),
        scrubbed_bytes: stats.scrubbed_bytes,
        damages: stats.damages,
        repairs: stats.repairs,
    }
}

fn describe_link(link: &PeerLink) -> LinkView {
    LinkView {
        id: link.id.get(),
        address: link.address.clone(),
        connected: link.connected,
        error: link.error.clone(),
        new_connection_error: link.new_connection_error.clone(),
        stalled: link.stalled,
        dropped: link.dropped,
        clock_ahead_seconds: link.clock_ahead_seconds,
    }
}

fn describe_voter(voter: &VoterFitness) -> VoterView {
    VoterView {
        id: voter.id.get(),
        leader_priority: voter.leader_priority,
        unfit: voter.unfit.map(|it| it.name().to_owned()),
        unfit_detail: voter.unfit.map(|it| it.to_string()),
    }
}

fn credential_troubles(api: &Api) -> Vec<CredentialTrouble> {
    let mut troubles = api.guard.credential_troubles();
    if let Some(status) = api.raft.certificates() {
        troubles.extend(Credential::NodeCertificate.check_files(status.files_refused));
        troubles.extend(Credential::NodeCertificate.check_validity(Some(status.validity)));
        troubles.extend(Credential::NodeAuthority.check_validity(status.authority_validity));
    }
    troubles
}

/// This node's view of the cluster. It answers immediately from local state, with or without a
/// leader.
pub(crate) async fn get_cluster(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    Params::from_query(request.uri().query(), &[])?;
    let mut cluster = describe_cluster(&api, api.summaries.current_or_cached().await);
    cluster.findings = lock(&api.health).next_round(vec![cluster.clone()], Vec::new());
    Ok(json(&cluster))
}

pub(super) fn describe_cluster(api: &Api, summary: StateSummary) -> ClusterView {
    let StateSummary { applied, digest, difference, ahead, commands } = summary;
    let status = api.raft.status();
    let raft = &status.raft;
    // The published status may be a moment older than the state machine.
    let commit = raft.commit.max(applied.index);
    let addresses = api.raft.addresses();
    let members =
        raft.membership.nodes().map(|id| member_status(api, &status, &addresses, id)).collect();
    let (outdated_members, held_members) = version_holders(api, &status, &addresses);
    let MemoryUsage { used_bytes, max_bytes, limiting_node, full } = api.memory.usage();
    let missing = api.raft.missing_log().map(|it| describe_missing_log(it, &status, applied));
    ClusterView {
        node: raft.id.get(),
        role: raft.role.to_string(),
        leader: raft.leader.map(NodeId::get),
        term: raft.term.0,
        members,
        voters: status.voters.iter().map(describe_voter).collect(),
        last_index: raft.last.index.max(commit).0,
        commit_index: commit.0,
        applied_index: applied.index.0,
        snapshot_index: raft.snapshot.map_or(0, |snapshot| snapshot.position.index.0),
        digest: digest.to_string(),
        diverged: difference.map(describe_difference),
        directory_id: format_id(status.directory_id),
        cluster_id: status.cluster_id.map(|id| format_id(id.get())),
        bootstrapping: is_bootstrapping(&status),
        missing_members: status.missing_members.iter().map(|id| id.get()).collect(),
        only_initial_member: api.raft.is_only_initial_member(),
        joining: status.joining.map(|why| match why {
            Joining::Replacement => "replacement".to_owned(),
            _ => "new_member".to_owned(),
        }),
        stall: status.stall.map(|stall| match stall {
            Stall::Apply => "apply".to_owned(),
            Stall::Replication => "replication".to_owned(),
            _ => "commit".to_owned(),
        }),
        unfit: status.unfit.map(|it| it.name().to_owned()),
        unfit_detail: status.unfit.map(|it| it.to_string()),
        leader_priority: Some(status.leader_priority),
        credential_troubles: credential_troubles(api),
        build: Some(Build::current()),
        command_version: commands.get(),
        command_version_max: Version::NEWEST.get(),
        outdated_members,
        held_members,
        links: status.peers.iter().map(describe_link).collect(),
        boards_ahead_seconds: ahead.as_secs(),
        backup_age_seconds: api.backup_monitor.age().map(|it| it.as_secs()),
        backup_trouble: api.backup_monitor.trouble(),
        findings: Vec::new(),
        log: describe_log(&status.log, missing),
        disk: api.disk.latest().map(|DiskSpace { free_bytes, total_bytes, free_inodes }| {
            DiskView { free_bytes, total_bytes, free_inodes }
        }),
        memory: MemoryView { used_bytes, max_bytes, limiting_node, full },
        queues: describe_queues(&status.queues),
        events: events::recent_events(api),
        cluster: status.cluster,
        is_unconfirmed: false,
    }
}

/// The members that run an older program, and those with a hold.
fn version_holders(
    api: &Api,
    status: &NodeStatus,
    addresses: &BTreeMap<NodeId, (String, String)>,
) -> (Vec<u64>, Vec<u64>) {
    let metadata = |id: &NodeId| addresses.get(id).map_or("", |it| it.1.as_str());
    let is_outdated = |id: &NodeId| {
        member_metadata::command_version(metadata(id)).is_some_and(|it| it < Version::NEWEST)
    };
    let is_held = |id: &NodeId| match *id == api.node {
        true => api.command_version.is_held(),
        false => member_metadata::is_held(metadata(id)),
    };
    let members = || status.raft.membership.nodes();
    (
        members().filter(is_outdated).map(NodeId::get).collect(),
        members().filter(is_held).map(NodeId::get).collect(),
    )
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
) -> MemberView {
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
    MemberView {
        id: id.get(),
        raft: raft_address,
        // The address that the member reports is newer than this node's configuration.
        http: http.or_else(|| api.http_peers.get(&id).cloned()),
        kind: if raft.membership.is_voter(id) { "voter" } else { "learner" }.to_owned(),
        match_index: match_index.map(|index| index.0),
        lag_entries: if leads { match_index.map(lag) } else { None },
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
    let status = api.raft.status();
    let raft = &status.raft;
    if !raft.membership.contains(api.node) {
        // Its state gets older and older, or is still empty.
        let detail = "This node was removed from the cluster, or has not been added to it yet; use another one.";
        return Err(Problem::retryable(Code::NotAMember, detail));
    }
    if let Some(why) = obstacle(&status, level == "stale") {
        let detail = format!("This node makes no progress: {why}.");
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
        drop(read.map_err(|error| with_unfit_reason(Problem::from_read_error(error), &api))?);
        api.command_version.wait_for_first_raise(deadline.remaining()).await;
    }
    let mut response = json(&Ready { status: "ready", node: api.node.get(), level });
    // For the `Idempotency-Since` of balancers, and of clients that were idle.
    response.headers_mut().insert(RAFT_INDEX, raft.applied.0.into());
    Ok(response)
}

/// A follower with a full disk shows only as a read that times out, so the answer adds the cause.
fn with_unfit_reason(problem: Problem, api: &Api) -> Problem {
    match api.raft.status().unfit {
        Some(reason) => problem.append_detail(&format!("This node is not fit: {reason}.")),
        None => problem,
    }
}

/// What keeps the node from serving, by the library's verdict.
fn obstacle(status: &NodeStatus, is_for_stale_reads: bool) -> Option<String> {
    match (status.stall, status.unfit) {
        // In any other trouble, it still has a state to read.
        (stall, _) if is_for_stale_reads && stall != Some(Stall::Apply) => None,
        // An eligible leader stalls too, if no majority stores its entries.
        (Some(stall), _) => Some(stall.to_string()),
        // If all disks are full, the cluster must still get reads. A slow disk delays no request:
        // the others commit without it.
        (None, Some(Unfit::DiskFull | Unfit::SlowDisk) | None) => None,
        (None, Some(unfit)) => Some(unfit.to_string()),
    }
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    document
        .operation(&routes::CLUSTER, "cluster", "State of the cluster")
        .with_description("Answers at once, with or without a leader.")
        .json_response(StatusCode::OK, "The cluster as this node sees it", &example())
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

fn example() -> ClusterView {
    let member = |id: u16| MemberView {
        id: id.into(),
        raft: Some(format!("127.0.0.1:{}", 7080 + id)),
        http: Some(format!("127.0.0.1:{}", 8080 + id)),
        kind: "voter".to_owned(),
        match_index: Some(411),
        lag_entries: Some(0),
        healthy: true,
    };
    let voter = |id| VoterView { id, leader_priority: Some(1), ..VoterView::default() };
    let link = |id: u16| LinkView {
        id: id.into(),
        address: format!("127.0.0.1:{}", 7080 + id),
        connected: true,
        clock_ahead_seconds: Some(0),
        ..LinkView::default()
    };
    ClusterView {
        cluster: "leaderboard".to_owned(),
        cluster_id: Some("5d0c8e7b41f29a36c07e1b84d93f62a5".to_owned()),
        build: Some(Build { version: "0.1.0".to_owned(), commit: "d5fe6a05".to_owned() }),
        node: 1,
        role: "leader".to_owned(),
        leader: Some(1),
        term: 3,
        leader_priority: Some(1),
        members: vec![member(1), member(2), member(3)],
        voters: vec![voter(2), voter(3)],
        last_index: 411,
        commit_index: 411,
        applied_index: 411,
        snapshot_index: 342,
        command_version: Version::NEWEST.get(),
        command_version_max: Version::NEWEST.get(),
        digest: "caf1000b47cd0fd1a1d7fcd4b1d9ca11".to_owned(),
        directory_id: "0000000000000000000000006943f5a1".to_owned(),
        links: vec![link(2), link(3)],
        backup_age_seconds: Some(0),
        log: LogView {
            space: "ample".to_owned(),
            syncs: 400,
            longest_sync_ms: 3,
            recent_sync_ms: 1,
            ..LogView::default()
        },
        disk: Some(DiskView {
            free_bytes: 80 << 30,
            total_bytes: 100 << 30,
            free_inodes: Some(6_000_000),
        }),
        memory: MemoryView {
            used_bytes: 300 << 20,
            max_bytes: 4 << 30,
            limiting_node: 1,
            full: false,
        },
        ..ClusterView::default()
    }
}
