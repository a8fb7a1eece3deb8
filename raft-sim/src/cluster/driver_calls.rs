//! Calls by which a driver steers its node. They concern only liveness, so each must be safe at any time.

use std::time::Duration;

use raft_core::{Instant, NodeId};

use super::Cluster;
use crate::machine::StateMachine;
use crate::spec::Cause;
use crate::storage::Storage;

#[derive(Clone, Copy, Debug)]
pub(crate) enum DriverCall {
    StepDown,
    /// Until this long after the node has lost its leader.
    PostponeCampaign(Duration),
    PostponeQuorumCheck(Duration),
    StretchTimeouts(Duration),
    Prefer(NodeId, u16),
    AssumeSnapshotLength(u64),
    /// Compacts the log, as far as no peer needs it.
    Trim,
    /// Stops the timer of an idle node until its next input. Its failure detector sees no failure.
    Sleep,
}

impl<D: Storage, M: StateMachine> Cluster<D, M> {
    /// Makes the call, without polling.
    pub(crate) fn call_as_driver(&mut self, id: NodeId, call: DriverCall) {
        let now = self.clock(id);
        let node = self.node_mut(id);
        match call {
            DriverCall::StepDown => node.step_down(now),
            DriverCall::PostponeCampaign(time) => {
                let until = node.led_until().min(now).after(time);
                self.campaign_from(id, until.max(self.members[&id].campaigns_from));
            }
            DriverCall::StretchTimeouts(slack) => {
                node.stretch_timeouts(slack);
                self.slack.insert(id, slack);
            }
            DriverCall::PostponeQuorumCheck(time) => node.postpone_quorum_check(now.after(time)),
            DriverCall::Prefer(peer, preference) => node.note_preference(peer, preference),
            DriverCall::AssumeSnapshotLength(bytes) => node.assume_snapshot_length(bytes),
            DriverCall::Trim => {
                let lag = node.peer_lag_bytes().map(|(_, bytes)| bytes).max().unwrap_or(0);
                let unapplied = node.unapplied_bytes();
                node.compact_log(lag);
                assert_eq!(node.unapplied_bytes(), unapplied, "{id} drops unapplied entries");
            }
            DriverCall::Sleep => {
                if node.is_idle(Instant::default(), |_| false) {
                    self.asleep.insert(id);
                }
            }
        }
        self.node(id).check_invariants();
        // A driver steps down when a timer of its own has expired.
        let cause = match call {
            DriverCall::StepDown => Cause::Timer,
            _ => Cause::Operator(None),
        };
        self.checker.on_step(&self.members, id, &cause);
    }

    /// Restarts the timers of a node that sleeps.
    pub(super) fn wake(&mut self, id: NodeId) {
        if self.asleep.remove(&id) {
            let now = self.clock(id);
            self.node_mut(id).resume(now, |_| false);
            self.woken_at.insert(id, self.now);
        }
    }
}
