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
            if self.deferred.precedes(&envelope, self.node.last().index)
                || self.state.full_disk.awaits_segment_for(&envelope)
            {
                sim::probe("entries wait for a segment");
                self.deferred.push(origin, envelope);
            } else {
                self.receive_message(now, origin, envelope);
            }
        }
    }

    pub(super) fn receive_deferred(&mut self, now: Moment) {
        while self.deferred.front().is_some_and(|it| !self.state.full_disk.awaits_segment_for(it))
            && let Some((origin, envelope)) = self.deferred.pop()
        {
            self.receive_message(now, origin, envelope);
        }
    }

    fn receive_message(&mut self, now: Moment, origin: Origin, mut envelope: Envelope) {
        if self.bootstrap.admits_message(&envelope)
            && self.group_bootstrap_admits(origin, &envelope)
            && self.catch_up.admit(&self.node, self.apply.queued_bytes(), &mut envelope.message)
            && self.has_room_for(&envelope)
        {
            if self.quiescence.as_mut().is_some_and(|it| it.on_message(now, &envelope)) {
                self.links.request_heartbeat(self.group);
            }
            self.node.receive(now, origin, envelope);
        }
    }

    fn has_room_for(&mut self, envelope: &Envelope) -> bool {
        let is_member = || self.node.membership().contains(envelope.to);
        let conflicts =
            |new: &Entry| self.node.entry(new.index).is_some_and(|own| own.term != new.term);
        let disk = &mut self.state.full_disk;
        disk.try_admit_message(envelope) || disk.needs_to_shrink(envelope, is_member, conflicts)
    }
}
