//! The metrics of a node. Without a recorder they cost next to nothing. Nodes in one process share
//! the metrics of the process.

use std::sync::Once;
use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, Label, Unit};
use raft_core::{GroupId, NodeId, RoleKind, Status, Term};

use crate::error::ProposeError;
use crate::unfit::Unfit;

/// The causes of a stall. A leader steps down for the first two.
const STALL_CAUSES: [&str; 3] = ["apply", "replication", "commit"];

/// The label `group` in the metrics of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupLabel {
    /// The only group of its node.
    None,
    Own(GroupId),
    /// The groups beyond the limit share their counters and histograms, and have no gauges.
    Other,
}

impl GroupLabel {
    fn value(self) -> Option<String> {
        match self {
            Self::None => None,
            Self::Own(group) => Some(group.0.to_string()),
            Self::Other => Some("other".to_owned()),
        }
    }

    pub(crate) fn labels(self) -> Vec<Label> {
        self.value().map(|value| Label::new("group", value)).into_iter().collect()
    }

    fn labels_with(self, key: &'static str, value: impl std::fmt::Display) -> Vec<Label> {
        self.labels().into_iter().chain([Label::new(key, value.to_string())]).collect()
    }

    pub(crate) fn gauge(self, register: impl FnOnce() -> Gauge) -> Gauge {
        if self == Self::Other { Gauge::noop() } else { register() }
    }
}

/// The metrics of a node's role and log.
pub(crate) struct StatusGauges {
    group: GroupLabel,
    term: Gauge,
    is_leader: Gauge,
    leader_changes: Counter,
    commit_index: Gauge,
    applied_index: Gauge,
    snapshots_failed: Counter,
    snapshot_failing: Gauge,
    /// The newest leader that this node knows.
    leader: Option<(Term, NodeId)>,
    /// The peers whose lag was reported last.
    lagging: Vec<NodeId>,
}

impl std::fmt::Debug for StatusGauges {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StatusGauges").field("leader", &self.leader).finish_non_exhaustive()
    }
}

impl StatusGauges {
    pub(crate) fn new(group: GroupLabel, priority: u8) -> Self {
        describe_metrics();
        group.gauge(|| metrics::gauge!("raft_leader_priority", group.labels())).set(priority);
        let leader_changes = metrics::counter!("raft_leader_changes_total", group.labels());
        // Creates the metrics before the first event.
        leader_changes.increment(0);
        missing_logs_counter().increment(0);
        drop(snapshot_time_histogram(group));
        let gauges = Self {
            term: group.gauge(|| metrics::gauge!("raft_term", group.labels())),
            is_leader: group.gauge(|| metrics::gauge!("raft_is_leader", group.labels())),
            leader_changes,
            commit_index: group.gauge(|| metrics::gauge!("raft_commit_index", group.labels())),
            applied_index: group.gauge(|| metrics::gauge!("raft_applied_index", group.labels())),
            snapshots_failed: metrics::counter!("raft_snapshots_failed_total", group.labels()),
            snapshot_failing: group
                .gauge(|| metrics::gauge!("raft_snapshot_failing", group.labels())),
            leader: None,
            lagging: Vec::new(),
            group,
        };
        gauges.set_stall(None);
        gauges.set_unfit(None);
        gauges.record_snapshot(false);
        for cause in STALL_CAUSES {
            gauges.step_down_counter(cause).increment(0);
        }
        gauges
    }

    pub(crate) fn set_stall(&self, now: Option<&str>) {
        for cause in STALL_CAUSES {
            let gauge = || metrics::gauge!("raft_stalled", self.group.labels_with("cause", cause));
            self.group.gauge(gauge).set(u8::from(now == Some(cause)));
        }
    }

    pub(crate) fn set_unfit(&self, now: Option<Unfit>) {
        for reason in Unfit::OWN {
            let labels = || self.group.labels_with("reason", reason.name());
            let gauge = self.group.gauge(|| metrics::gauge!("raft_unfit", labels()));
            gauge.set(u8::from(now == Some(reason)));
        }
    }

    /// The gauge keeps an alert on between two attempts, which can be hours apart.
    pub(crate) fn record_snapshot(&self, has_failed: bool) {
        self.snapshots_failed.increment(u64::from(has_failed));
        self.snapshot_failing.set(u8::from(has_failed));
    }

    pub(crate) fn count_step_down(&self, cause: &str) {
        self.step_down_counter(cause).increment(1);
    }

    fn step_down_counter(&self, cause: &str) -> Counter {
        metrics::counter!("raft_stall_step_downs_total", self.group.labels_with("cause", cause))
    }

    /// Sets whether the link to a peer works; `None` if there is none any more.
    pub(crate) fn set_link_up(&self, peer: NodeId, is_up: Option<bool>) {
        let gauge = || metrics::gauge!("raft_peer_up", self.group.labels_with("peer", peer.get()));
        self.group.gauge(gauge).set(is_up.map_or(f64::NAN, f64::from));
    }

    /// Counts a change of the leader.
    pub(crate) fn record_leader(&mut self, term: Term, leader: NodeId) {
        let newest = Some((term, leader));
        let known = std::mem::replace(&mut self.leader, newest);
        self.leader_changes.increment(u64::from(known != newest));
    }

    /// Sets all gauges.
    pub(crate) fn update(&mut self, status: &Status) {
        // `f64` is exact up to 2^53.
        self.term.set(status.term.0 as f64);
        self.is_leader.set(f64::from(u8::from(status.role == RoleKind::Leader)));
        self.commit_index.set(status.commit.0 as f64);
        self.applied_index.set(status.applied.0 as f64);
        for peer in &status.peers {
            let lag = status.last.index.0.saturating_sub(peer.match_index.0);
            self.lag_gauge(peer.id).set(lag as f64);
        }
        // Only a leader knows the lag of its peers, so older values are cleared.
        let gone = |id: &&NodeId| !status.peers.iter().any(|peer| peer.id == **id);
        self.lagging.iter().filter(gone).for_each(|id| self.lag_gauge(*id).set(f64::NAN));
        self.lagging.clear();
        self.lagging.extend(status.peers.iter().map(|peer| peer.id));
    }

    fn lag_gauge(&self, peer: NodeId) -> Gauge {
        let labels = || self.group.labels_with("peer", peer.get());
        self.group.gauge(|| metrics::gauge!("raft_follower_lag_entries", labels()))
    }
}

impl Drop for StatusGauges {
    /// Otherwise a node that has ended would seem to lead for ever.
    fn drop(&mut self) {
        self.is_leader.set(0.0);
        self.snapshot_failing.set(0.0);
        self.set_stall(None);
        self.set_unfit(None);
        self.lagging.iter().for_each(|id| self.lag_gauge(*id).set(f64::NAN));
    }
}

/// The metrics of proposals and reads in this process.
pub(crate) struct RequestMeters {
    proposal: Histogram,
    read_index: Histogram,
    not_applied: Counter,
    unknown: Counter,
}

impl std::fmt::Debug for RequestMeters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RequestMeters").finish_non_exhaustive()
    }
}

impl RequestMeters {
    pub(crate) fn new(group: GroupLabel) -> Self {
        describe_metrics();
        let failed = |outcome: &'static str| {
            let labels = group.labels_with("outcome", outcome);
            let counter = metrics::counter!("raft_proposals_failed_total", labels);
            counter.increment(0);
            counter
        };
        Self {
            proposal: metrics::histogram!("raft_proposal_seconds", group.labels()),
            read_index: metrics::histogram!("raft_read_index_seconds", group.labels()),
            not_applied: failed("not_applied"),
            unknown: failed("unknown"),
        }
    }

    /// Records the result of a proposal.
    pub(crate) fn record_proposal<T>(&self, took: Duration, outcome: &Result<T, ProposeError>) {
        match outcome {
            Ok(_) => self.proposal.record(took),
            Err(ProposeError::NotApplied(_)) => self.not_applied.increment(1),
            Err(ProposeError::Unknown(_)) => self.unknown.increment(1),
        }
    }

    /// Records how long a linearizable read waited before it could start.
    pub(crate) fn record_read(&self, took: Duration) {
        self.read_index.record(took);
    }
}

/// The time to apply the entries that were committed together.
pub(crate) fn apply_time_histogram(group: GroupLabel) -> Histogram {
    describe_metrics();
    metrics::histogram!("apply_seconds", group.labels())
}

/// The time to write a snapshot.
pub(crate) fn snapshot_time_histogram(group: GroupLabel) -> Histogram {
    describe_metrics();
    metrics::histogram!("snapshot_seconds", group.labels())
}

/// Messages to a member that were dropped.
pub(crate) fn dropped_messages_counter(peer: NodeId) -> Counter {
    metrics::counter!("raft_messages_dropped_total", "peer" => peer.get().to_string())
}

/// How many seconds the clock of a peer is ahead of this node's clock.
pub(crate) fn clock_skew_gauge(peer: NodeId) -> Gauge {
    describe_metrics();
    metrics::gauge!("raft_peer_clock_ahead_seconds", "peer" => peer.get().to_string())
}

/// Refused connections: from non-members, and from nodes that claim a wrong identity.
pub(crate) fn refused_peers_counter() -> Counter {
    metrics::counter!("raft_peers_refused_total")
}

/// Messages to a group that does not run here, or that lags too far.
pub(crate) fn undelivered_messages_counter() -> Counter {
    metrics::counter!("raft_messages_undelivered_total")
}

/// Cases in which a member's disk lost entries that it had acknowledged.
pub(crate) fn peer_data_loss_counter() -> Counter {
    metrics::counter!("raft_peers_lost_entries_total")
}

/// Logs whose files went missing while they were open.
pub(crate) fn missing_logs_counter() -> Counter {
    metrics::describe_counter!(
        "raft_logs_missing_total",
        "Logs of this node whose files were deleted, moved or replaced while it ran"
    );
    metrics::counter!("raft_logs_missing_total")
}

/// The end of the validity period of this node's certificate, in seconds since 1970.
pub(crate) fn set_certificate_expiry(timestamp: u64) {
    describe_metrics();
    // `f64` is exact up to 2^53.
    metrics::gauge!("raft_certificate_expires_timestamp_seconds").set(timestamp as f64);
}

/// Logs if no recorder is installed: metrics that are created without one never record anything.
fn log_missing_recorder() {
    // The recorder that does nothing has no size.
    if metrics::with_recorder(|recorder| size_of_val(recorder)) == 0 && !raft_env::is_simulated() {
        tracing::info!(
            "no metrics: to have them, install a recorder before the node starts, for the version \
             of the crate `metrics` that \"Monitoring\" in the guide names"
        );
    }
}

fn describe_metrics() {
    use metrics::{describe_counter, describe_gauge};
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        log_missing_recorder();
        describe_gauge!("raft_term", "The term of this node");
        describe_gauge!("raft_is_leader", "1 while this node leads");
        describe_counter!(
            "raft_leader_changes_total",
            "Changes of leader that this node has seen"
        );
        describe_gauge!("raft_unfit", "1 while this node is not fit to lead for this reason");
        describe_gauge!("raft_leader_priority", "Of the fit voters, the one with the highest leads");
        describe_gauge!("raft_stalled", "1 while this node makes no progress for this cause");
        describe_counter!(
            "raft_stall_step_downs_total",
            "Times that this node has given up or offered its leadership because of a stall"
        );
        describe_gauge!("raft_peer_up", "1 while small and large messages, and new connections, get through to a peer");
        describe_gauge!("raft_commit_index", "The last log index known to be committed");
        describe_gauge!("raft_applied_index", "The last log index in the state machine");
        describe_gauge!(
            "raft_follower_lag_entries",
            "Entries of this leader's log that a member is not known to have; NaN when no longer known"
        );
        describe_counter!(
            "raft_messages_dropped_total",
            "Messages to a member that were dropped: no connection, or its queue was full"
        );
        describe_gauge!(
            "raft_peer_clock_ahead_seconds",
            "How far the wall clock of a member is ahead of this node's; NaN when no longer known"
        );
        describe_counter!(
            "raft_peers_refused_total",
            "Connections from peers that were refused"
        );
        refused_peers_counter().increment(0);
        describe_counter!(
            "raft_messages_undelivered_total",
            "Messages dropped because their group does not run here or is too far behind"
        );
        undelivered_messages_counter().increment(0);
        describe_counter!(
            "raft_peers_lost_entries_total",
            "Times that this leader found a member without entries that it had acknowledged"
        );
        peer_data_loss_counter().increment(0);
        describe_gauge!(
            "raft_certificate_expires_timestamp_seconds",
            "When the certificate of this node expires, in seconds since 1970; only there with TLS"
        );
        describe_request_metrics();
    });
}

/// Describes the metrics of requests and of the state machine.
fn describe_request_metrics() {
    use metrics::{describe_counter, describe_gauge, describe_histogram};
    describe_histogram!(
        "raft_proposal_seconds",
        Unit::Seconds,
        "Time from a proposal until it was applied, including forwarding"
    );
    describe_counter!("raft_proposals_failed_total", "Failed proposals, by outcome");
    describe_histogram!(
        "raft_read_index_seconds",
        Unit::Seconds,
        "Time that linearizable reads waited before they could start"
    );
    describe_histogram!(
        "apply_seconds",
        Unit::Seconds,
        "Time to apply entries that were committed together"
    );
    describe_histogram!("snapshot_seconds", Unit::Seconds, "Time to write a snapshot");
    describe_counter!("raft_snapshots_failed_total", "Snapshots that this node could not write");
    describe_gauge!("raft_snapshot_failing", "1 from a failed snapshot until one succeeds");
}
