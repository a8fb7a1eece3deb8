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
        let (is_stalled, state) = (self.was_recently_stalled(), &mut *lock(&self.probes.state));
        let groups = std::iter::from_fn(|| state.unreached_groups.pop_first());
        let unreached_groups = Vec::from_iter(groups.take(GROUPS_MAX).map(|it| it.0));
        let has_length = !unreached_groups.is_empty() || std::mem::take(&mut state.is_request_due);
        let bytes = if has_length { state.bytes } else { 0 };
        let probe = Probe { unreached_groups, bytes, is_stalled, ..Probe::default() };
        (has_length || is_stalled).then_some(probe)
    }
}

impl Links {
    pub(super) fn with_state<T>(
        &self,
        peer: NodeId,
        act: impl FnOnce(&LinkState) -> T,
    ) -> Option<T> {
        self.read_links().get(&peer).filter(|it| it.state.is_connected()).map(|it| act(&it.state))
    }

    /// Tells a leader that proposals for these groups were lost, in frames of up to so many bytes.
    pub(crate) fn report_unreached(&self, leader: NodeId, groups: BTreeSet<GroupId>, bytes: usize) {
        // A group that sleeps between its turns would never find out that it cannot forward.
        for &group in &groups {
            self.groups.notify(group, Notice::Wake);
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.with_state(leader, |link| {
            link.probes.update(bytes, |it| it.unreached_groups.extend(groups));
        });
    }

    /// Asks a peer for padding, and so for a request for padding.
    pub(crate) fn probe(&self, peer: NodeId, bytes: u32) {
        self.with_state(peer, |link| link.probes.update(bytes, |it| it.is_request_due = true));
    }

    /// Whether large packets are lost on the way to this peer, or from it.
    pub(crate) fn loses_large_packets(&self, peer: NodeId) -> bool {
        let is_reported = |link: &LinkState| is_recent(lock(&link.probes.state).peer_stalled_at);
        self.was_recently_stalled(peer) || self.with_state(peer, is_reported) == Some(true)
    }

    pub(crate) fn on_probe(&self, peer: NodeId, probe: &Probe) {
        for &group in probe.unreached_groups.iter().take(GROUPS_MAX) {
            self.groups.notify(GroupId(group), Notice::Unreached(probe.bytes));
        }
        self.with_state(peer, |LinkState { probes, .. }| {
            if probe.is_stalled {
                lock(&probes.state).peer_stalled_at = Some(Instant::now());
            }
            let is_request = probe.bytes > 0 && probe.unreached_groups.is_empty();
            if is_request && !is_recent(lock(&probes.state).padded_at) {
                probes.update(probe.bytes, |it| {
                    (it.padded_at, it.is_request_due) = (Some(Instant::now()), true);
                });
                probes.is_padding_due.notify_one();
            }
        });
    }
}
