//! Log lines about a node's events, limited in their rate.

use std::time::Duration;

use raft_core::{Event, Ignored, NodeId, RoleKind, Term};
use tokio::time::Instant;

use crate::links::throttle::Throttle;

/// Log filters depend on this name.
const LOG_TARGET: &str = "raft_grpc::driver::tell";

/// How often a node that finds no leader logs this again.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);

/// Logs the events of a node.
#[derive(Debug)]
pub(crate) struct EventLogger {
    nonsense: Throttle,
    search: LeaderSearch,
}

impl EventLogger {
    pub(crate) fn new() -> Self {
        Self { nonsense: Throttle::new(Duration::from_secs(1)), search: LeaderSearch::default() }
    }

    /// `refusal` returns the node that refuses this one, and its reason.
    pub(super) fn log_event(
        &mut self,
        node: NodeId,
        event: &Event,
        refusal: impl FnOnce() -> Option<(NodeId, String)>,
    ) {
        if let Event::Role { role: RoleKind::Leader, .. } | Event::Role { leader: Some(_), .. } =
            event
        {
            self.search = LeaderSearch::default();
        }
        match event {
            Event::Role { role, term, leader } => match (role, leader) {
                (RoleKind::Leader, _) => {
                    tracing::info!(target: LOG_TARGET, %node, "leads term {term}");
                }
                (RoleKind::Follower, Some(leader)) => {
                    tracing::info!(target: LOG_TARGET, %node, "follows {leader} in term {term}");
                }
                (role, _) => self.search.log_leaderless_role(node, *role, *term, refusal),
            },
            Event::GaveWay { applied, commit } => tracing::info!(
                target: LOG_TARGET, %node,
                "does not campaign while another node may: it is loading its state, and has applied the log up to \
                 index {applied} of {commit}"
            ),
            Event::TransferStarted { to } => {
                tracing::info!(target: LOG_TARGET, %node, "hands leadership over to {to}");
            }
            Event::TransferFailed { to } => {
                tracing::warn!(target: LOG_TARGET, %node, "still leads: {to} did not take over");
            }
            Event::Committed { .. } => {}
            Event::QuorumLost { term } => {
                tracing::warn!(target: LOG_TARGET, %node, "steps down in term {term}: no majority answers");
            }
            Event::DiskHangs { term } => {
                tracing::warn!(target: LOG_TARGET, %node, "steps down in term {term}: its disk is much slower than \
                    the others'");
            }
            Event::MembershipChanged { index, membership } => {
                tracing::info!(target: LOG_TARGET, %node, "the members are {membership} as of index {index}");
            }
            Event::PeerLostEntries { peer, acknowledged } => tracing::error!(
                target: LOG_TARGET, %node,
                "{peer} lacks entries up to {acknowledged} that it had acknowledged, and gets them again: its disk loses \
                 what it has synced, or an old copy of its data directory was put back"
            ),
            Event::ElectionBlocked { peer, committed, .. } => {
                if let Some(suppressed) = self.nonsense.allow() {
                    tracing::warn!(
                        target: LOG_TARGET, %node,
                        suppressed,
                        "elects no log without the entry {committed}, which {peer} has applied. If most nodes lack \
                         it, they run on old copies of their disks: let {peer} reach them. To go on without its \
                         writes, stop {peer}, and restart the others"
                    );
                }
            }
            Event::Ignored { from, why } => self.log_ignored(node, *from, *why),
            event => tracing::debug!(target: LOG_TARGET, %node, ?event),
        }
    }

    fn log_ignored(&mut self, node: NodeId, from: Option<NodeId>, why: Ignored) {
        // Late messages from before a disk was repaired, or from a new directory that seems older to
        // this node.
        if let (Some(from), Ignored::StaleIncarnation) = (from, why) {
            if let Some(suppressed) = self.nonsense.allow() {
                tracing::warn!(
                    target: LOG_TARGET, %node,
                    suppressed,
                    "ignored {from}: it speaks for an older disk than it had; if that goes on, its clock was \
                     behind when its data directory was made: make it anew with a right clock"
                );
            }
            return;
        }
        let from = from.map(tracing::field::display);
        if !is_protocol_violation(why) {
            tracing::trace!(target: LOG_TARGET, %node, from, "ignored: {why:?}");
        } else if let Some(suppressed) = self.nonsense.allow() {
            tracing::warn!(target: LOG_TARGET, %node, from, suppressed, "ignored an invalid message: {why:?}");
        }
    }
}

/// The search for a leader. Without a majority the node repeats the same roles, about twice a
/// second.
#[derive(Debug, Default)]
struct LeaderSearch {
    logged_roles: Vec<RoleKind>,
    /// When the search was logged last.
    last: Option<Instant>,
}

/// The log message about the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SearchMessage {
    Role,
    NoEnd,
    Nothing,
}

impl LeaderSearch {
    fn log_leaderless_role(
        &mut self,
        node: NodeId,
        role: RoleKind,
        term: Term,
        refusal: impl FnOnce() -> Option<(NodeId, String)>,
    ) {
        match self.choose_log_message(role, Instant::now()) {
            SearchMessage::Role => {
                tracing::info!(target: LOG_TARGET, %node, "is a {role} in term {term}, without a leader");
            }
            SearchMessage::NoEnd => match refusal() {
                Some((peer, why)) => tracing::warn!(
                    target: LOG_TARGET, %node,
                    "still finds no leader, in term {term}: it is refused by {peer}, which says: {why}"
                ),
                None => tracing::warn!(
                    target: LOG_TARGET, %node,
                    "still finds no leader, in term {term}: a majority of the voters must run and reach each other"
                ),
            },
            SearchMessage::Nothing => {
                tracing::debug!(target: LOG_TARGET, %node, "is a {role} in term {term}, without a leader");
            }
        }
    }

    /// Logs each role once, then from time to time that the search continues.
    fn choose_log_message(&mut self, role: RoleKind, now: Instant) -> SearchMessage {
        let is_quiet = |last| now.saturating_duration_since(last) < SEARCH_INTERVAL;
        let message = if !self.logged_roles.contains(&role) {
            self.logged_roles.push(role);
            SearchMessage::Role
        } else if self.last.is_some_and(is_quiet) {
            return SearchMessage::Nothing;
        } else {
            SearchMessage::NoEnd
        };
        self.last = Some(now);
        message
    }
}

/// Whether only damage, or a node that does not run this code, can cause this.
fn is_protocol_violation(why: Ignored) -> bool {
    matches!(
        why,
        Ignored::Misdirected
            | Ignored::AbsurdTerm
            | Ignored::Malformed
            | Ignored::ContradictsCommit
            | Ignored::SecondLeader
            | Ignored::BeyondLog
            | Ignored::ForeignReceipt
            | Ignored::BadAppliedIndex
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaderless_log_messages_are_rate_limited() {
        use RoleKind::{Candidate, Follower, PreCandidate};
        let start = Instant::now();
        let mut search = LeaderSearch::default();
        let mut messages = Vec::new();
        for half_seconds in 0..600 {
            let now = start + Duration::from_millis(500) * half_seconds;
            let roles = if half_seconds == 9 { [Candidate, Follower] } else { [PreCandidate; 2] };
            messages.extend(roles.map(|role| search.choose_log_message(role, now)));
        }
        messages.retain(|message| *message != SearchMessage::Nothing);
        assert_eq!(messages[..3], [SearchMessage::Role; 3]);
        // Once a minute after the last new role, which comes after 4.5 seconds.
        assert_eq!(messages[3..], [SearchMessage::NoEnd; 4]);
    }
}
