//! The check of the random runs while a fault lasts: each healthy node answers the sessions' writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_grpc::{
    Applied, NodeConfig, NodeId, NodeStatus, NotApplied, ProposeError, Unfit, Unknown,
};

use crate::Promise;

/// A caller that makes no attempt for so long has stopped retrying.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The sync and the round trip of healthy machines.
const HEALTHY: Promise = Promise { latency: Duration::from_millis(10) };

/// The proposals at each node of one group, since a fault began.
#[derive(Debug, Default)]
pub(crate) struct ProposalAttempts {
    /// The moments of the first attempt and of the last one.
    spans: BTreeMap<NodeId, (Duration, Duration)>,
    answered: BTreeSet<NodeId>,
}

impl ProposalAttempts {
    pub(crate) fn record_attempt(&mut self, id: NodeId, now: Duration) {
        let (first, last) = self.spans.entry(id).or_insert((now, now));
        if now > *last + RETRY_INTERVAL_MAX {
            *first = now;
        }
        *last = now;
    }

    /// An error that the command itself has caused counts as an answer.
    pub(crate) fn record_outcome(&mut self, id: NodeId, outcome: &Result<Applied, ProposeError>) {
        if let Ok(_)
        | Err(
            ProposeError::NotApplied(NotApplied::TooLarge { .. } | NotApplied::UnknownCommand)
            | ProposeError::Unknown(Unknown::ResponseTooLarge { .. }),
        ) = outcome
        {
            self.answered.insert(id);
        }
    }

    /// Whether callers still retry at this node without an answer. The error is a pause that breaks
    /// the promise.
    pub(crate) fn is_waiting(&self, id: NodeId, now: Duration) -> Result<bool, Duration> {
        match self.spans.get(&id).filter(|_| !self.answered.contains(&id)) {
            Some(&(first, last)) if last > first + HEALTHY.pause_max() => Err(last - first),
            Some(&(_, last)) => Ok(now <= last + RETRY_INTERVAL_MAX),
            None => Ok(false),
        }
    }
}

/// The settings on which the times of the promise rest.
pub(crate) fn timeouts(config: &NodeConfig) -> [Duration; 3] {
    [config.election_timeout, config.heartbeat_interval, config.request_timeout]
}

/// Whether the user's own `apply` or snapshots, or a fault that the test has given the disk, may be the
/// reason for a pause.
pub(crate) fn has_own_trouble(status: &NodeStatus) -> bool {
    status.raft.applied < status.raft.commit
        || status.raft.durable < status.raft.last.index
        || matches!(status.unfit, Some(Unfit::LogBudget | Unfit::DiskFull))
}
