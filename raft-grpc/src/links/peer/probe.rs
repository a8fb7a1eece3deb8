//! Path MTU probes, which find out whether a leader's links lose large packets.
//!
//! A link is *stalled* when its small messages get through and its large ones do not. A leader
//! usually notices that by the entries that it sends. But if all writes come from followers, and
//! are lost on their way to the leader, then the leader has no entries to send. So the nodes test
//! their links with *padding*, which is filler bytes:
//!
//! 1. The follower sends the leader a small *report*: the groups whose proposals were lost, and the
//!    length of the lost request.
//! 2. The leader sends each voter a *request* for padding of that length.
//! 3. A node that gets a request sends the padding on its connection for entries. It also sends a
//!    request back, so that both directions are tested.
//! 4. If the padding is lost, the sender's link stalls, and the sender tells its peer so.
//!
//! All four are a `Probe` in a frame. All but the padding use the connection for urgent messages.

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

/// The longest padding. It exceeds a jumbo Ethernet frame, so more bytes would make no larger
/// packets.
const PADDING_BYTES_MAX: u32 = 9 << 10;

/// The shortest time between two paddings on a link. It is also how long a link counts as stalled
/// after the peer has said so.
const INTERVAL: Duration = Duration::from_secs(4);

/// The most groups in one report, so that its frame stays small. Further groups wait for the next
/// frame.
const GROUPS_MAX: usize = 16;

fn is_recent(at: Option<Instant>) -> bool {
    at.is_some_and(|at| at.elapsed() < INTERVAL)
}

impl Probes {
    /// Sets the length to test to `bytes`, applies `change`, and marks the link as probed.
    fn update(&self, bytes: u32, change: impl FnOnce(&mut ProbeState)) {
        let state = &mut lock(&self.state);
        state.bytes = bytes.min(PADDING_BYTES_MAX);
        change(state);
        self.is_used.store(true, Ordering::Relaxed);
    }

    /// Waits until padding is due, and returns it for the connection for entries to send.
    pub(super) async fn padding(&self) -> Probe {
        self.is_padding_due.notified().await;
        Probe { padding: vec![0; lock(&self.state).bytes as usize].into(), ..Probe::default() }
    }
}

impl LinkState {
    /// The probe for the next frame of urgent messages: a report if one is due, or else a request,
    /// or else only the news that this link is stalled. A report and a request carry that news too.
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
    /// Reports to a leader that proposals for these groups were lost. `bytes` is the length of the
    /// longest request that may have been lost.
    pub(crate) fn report_unreached(&self, leader: NodeId, groups: BTreeSet<GroupId>, bytes: usize) {
        // Wake these groups on this node: an idle group would never notice that it cannot forward.
        for &group in &groups {
            self.groups.notify(group, Notice::Wake);
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.with_connected_link(leader, |link| {
            link.probes.update(bytes, |it| it.unreached_groups.extend(groups));
        });
    }

    /// Requests `bytes` of padding from a peer. The peer then requests padding from this node too.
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

    /// Handles a probe from `peer`.
    pub(crate) fn on_probe(&self, peer: NodeId, probe: &Probe) {
        // A report goes to its groups. Each group that this node leads then requests padding from
        // its voters.
        for &group in probe.unreached_groups.iter().take(GROUPS_MAX) {
            self.groups.notify(GroupId(group), Notice::Unreached(probe.bytes));
        }
        self.with_connected_link(peer, |LinkState { probes, .. }| {
            if probe.is_stalled {
                lock(&probes.state).peer_stalled_at = Some(Instant::now());
            }
            // A length without groups is a request. Each request causes a request back, and the
            // limit of one padding per `INTERVAL` ends that exchange.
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
