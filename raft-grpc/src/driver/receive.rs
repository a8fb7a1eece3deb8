//! Passes the messages of the peers to the node.
//!
//! A message whose entries lack room only until the log has prepared its next segment file is
//! *deferred*: it waits in a queue. A message that the node must not take is dropped, which the
//! sender treats like a loss on the network.

use raft_core::{Entry, Envelope, Instant as Moment, Origin};
use raft_env::sim;

use super::Driver;
use crate::inbox::MessageBatch;

impl Driver {
    /// Receives or defers each message of one frame from the network.
    pub(super) fn receive_frame(
        &mut self,
        now: Moment,
        MessageBatch { origin, envelopes }: MessageBatch,
    ) {
        for envelope in envelopes {
            // The node would refuse a message that overtakes the deferred entries before it.
            let builds_on_deferred = self.deferred.precedes(&envelope, self.node.last().index);
            if builds_on_deferred || self.state.full_disk.awaits_segment_for(&envelope) {
                sim::probe("entries wait for a segment");
                self.deferred.push(origin, envelope);
            } else {
                self.receive_message(now, origin, envelope);
            }
        }
    }

    /// Receives the deferred messages in order, up to the first one that must still wait.
    pub(super) fn receive_deferred(&mut self, now: Moment) {
        while let Some(oldest) = self.deferred.front()
            && !self.state.full_disk.awaits_segment_for(oldest)
            && let Some((origin, envelope)) = self.deferred.pop()
        {
            self.receive_message(now, origin, envelope);
        }
    }

    fn receive_message(&mut self, now: Moment, origin: Origin, mut envelope: Envelope) {
        // While the log is empty, the bootstrap decides which votes and entries the node may
        // handle, so that the nodes do not form a second cluster by mistake.
        if !self.bootstrap.admits_message(&envelope)
            || !self.group_bootstrap_admits(origin, &envelope)
        {
            return;
        }
        // If too many entries wait for the state machine, this refuses a snapshot, or shortens the
        // message to the entries before its first command.
        if !self.catch_up.admit(&self.node, self.apply.queued_bytes(), &mut envelope.message) {
            return;
        }
        if !self.try_reserve_room_for(&envelope) {
            return;
        }

        // On a host with many groups, an idle group sends no heartbeats. If this message casts
        // doubt on the leader, the leader is asked for one.
        if let Some(quiescence) = &mut self.quiescence {
            let suspects_leader = quiescence.on_message(now, &envelope);
            if suspects_leader {
                self.links.request_heartbeat(self.group);
            }
        }
        self.node.receive(now, origin, envelope);
    }

    /// Returns whether the log can take the entries of this message, and reserves their room. A log
    /// that is over its size budget also takes, without room, the entries that it needs to shrink.
    fn try_reserve_room_for(&mut self, envelope: &Envelope) -> bool {
        let is_member = || self.node.membership().contains(envelope.to);
        let conflicts =
            |new: &Entry| self.node.entry(new.index).is_some_and(|old| old.term != new.term);
        let disk = &mut self.state.full_disk;
        let is_reserved = disk.try_admit_message(envelope);
        is_reserved || disk.needs_to_shrink(envelope, is_member, conflicts)
    }
}
