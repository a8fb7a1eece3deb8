//! The way of a peer's message to the node: it passes, waits for the log, or is dropped.

use raft_core::{Entry, Envelope, Instant as Moment, Origin};
use raft_env::sim;

use super::Driver;
use crate::inbox::MessageBatch;

impl Driver {
    pub(super) fn receive_frame(
        &mut self,
        now: Moment,
        MessageBatch { origin, envelopes }: MessageBatch,
    ) {
        for envelope in envelopes {
            let builds_on_deferred = self.deferred.precedes(&envelope, self.node.last().index);
            if builds_on_deferred || self.state.full_disk.awaits_segment_for(&envelope) {
                sim::probe("entries wait for a segment");
                self.deferred.push(origin, envelope);
            } else {
                self.receive_message(now, origin, envelope);
            }
        }
    }

    pub(super) fn receive_deferred(&mut self, now: Moment) {
        while let Some(oldest) = self.deferred.front()
            && !self.state.full_disk.awaits_segment_for(oldest)
            && let Some((origin, envelope)) = self.deferred.pop()
        {
            self.receive_message(now, origin, envelope);
        }
    }

    fn receive_message(&mut self, now: Moment, origin: Origin, mut envelope: Envelope) {
        // A node with an empty log must not vote or take entries before it knows which cluster it
        // belongs to.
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

        if let Some(quiescence) = &mut self.quiescence {
            let suspects_leader = quiescence.on_message(now, &envelope);
            if suspects_leader {
                self.links.request_heartbeat(self.group);
            }
        }
        self.node.receive(now, origin, envelope);
    }

    fn try_reserve_room_for(&mut self, envelope: &Envelope) -> bool {
        let is_member = || self.node.membership().contains(envelope.to);
        let conflicts =
            |new: &Entry| self.node.entry(new.index).is_some_and(|own| own.term != new.term);
        let disk = &mut self.state.full_disk;
        disk.try_admit_message(envelope) || disk.needs_to_shrink(envelope, is_member, conflicts)
    }
}
