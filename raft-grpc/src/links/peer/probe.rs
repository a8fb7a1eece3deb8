//! Path MTU probes. A leader whose links lose large packets notices that by its own entries. But if
//! all writes come from followers, and are lost on the way, it has no entries. So the follower tells
//! it in a small frame, and it exchanges padding with all voters.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::{GroupId, NodeId};
use raft_env::sync::lock;
use tokio::time::Instant;

use super::Links;
use super::state::{LinkState, ProbeState, Probes};
use crate::inbox::Notice;
use crate::links::wire::frame::Probe;

/// More than a jumbo frame.
const PADDING_BYTES_MAX: u32 = 9 << 10;

/// The time between two paddings on a link, and for which a peer's report of a stall counts.
const INTERVAL: Duration = Duration::from_secs(4);

/// So many groups in a report keep its frame small. The next report has others.
const GROUPS_MAX: usize = 16;

fn is_recent(at: Option<Instant>) -> bool {
    at.is_some_and(|at| at.elapsed() < INTERVAL)
}

impl Probes {
    fn update(&self, bytes: u32, change: impl FnOnce(&mut ProbeState)) {
        let state = &mut lock(&self.state);
        state.bytes = bytes.min(PADDING_BYTES_MAX);
        change(state);
        self.is_used.store(true, Ordering::Relaxed);
    }

    /// Returns when the connection for entries is to send padding.
    pub(super) async fn padding(&self) -> Probe {
        self.is_padding_due.notified().await;
        Probe { padding: vec![0; lock(&self.state).bytes as usize].into(), ..Probe::default() }
    }
}

impl LinkState {
    /// The probe for the next frame of urgent messages.
    pub(super) fn next_probe(&self) -> Option<Probe> {
        if !self.probes.is_used.load(Ordering::Relaxed) {
            return None;
        }
        let is_stalled = self.was_recently_stalled();
        let mut state = lock(&self.probes.state);
        let mut unreached_groups: Vec<u64> = Vec::new();
        while unreached_groups.len() < GROUPS_MAX
            && let Some(group) = state.unreached_groups.pop_first()
        {
            unreached_groups.push(group.0);
        }
        if !unreached_groups.is_empty() {
            Some(Probe { unreached_groups, bytes: state.bytes, is_stalled, ..Probe::default() })
        } else if state.is_request_due {
            state.is_request_due = false;
            Some(Probe { bytes: state.bytes, is_stalled, ..Probe::default() })
        } else if is_stalled {
            Some(Probe { is_stalled, ..Probe::default() })
        } else {
            None
        }
    }
}

impl Links {
    /// Tells a leader that proposals for these groups were lost, in frames of up to so many bytes.
    pub(crate) fn report_unreached(&self, leader: NodeId, groups: BTreeSet<GroupId>, bytes: usize) {
        // A group that sleeps between its turns would never find out that it cannot forward.
        for &group in &groups {
            self.groups.notify(group, Notice::Wake);
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.with_connected_link(leader, |link| {
            link.probes.update(bytes, |it| it.unreached_groups.extend(groups));
        });
    }

    /// Asks a peer for padding, and so for a request for padding.
    pub(crate) fn probe(&self, peer: NodeId, bytes: u32) {
        self.with_connected_link(peer, |link| {
            link.probes.update(bytes, |it| it.is_request_due = true);
        });
    }

    /// Whether large packets are lost on the way to this peer, or from it.
    pub(crate) fn loses_large_packets(&self, peer: NodeId) -> bool {
        let is_reported = |link: &LinkState| is_recent(lock(&link.probes.state).peer_stalled_at);
        self.was_recently_stalled(peer) || self.with_connected_link(peer, is_reported) == Some(true)
    }

    pub(crate) fn on_probe(&self, peer: NodeId, probe: &Probe) {
        for &group in probe.unreached_groups.iter().take(GROUPS_MAX) {
            self.groups.notify(GroupId(group), Notice::Unreached(probe.bytes));
        }
        self.with_connected_link(peer, |LinkState { probes, .. }| {
            if probe.is_stalled {
                lock(&probes.state).peer_stalled_at = Some(Instant::now());
            }
            let is_request = probe.bytes > 0 && probe.unreached_groups.is_empty();
            if is_request && !is_recent(lock(&probes.state).padded_at) {
                probes.update(probe.bytes, |it| {
                    it.padded_at = Some(Instant::now());
                    it.is_request_due = true;
                });
                probes.is_padding_due.notify_one();
            }
        });
    }
}
