//! The driver of a node: it delivers messages, polls the node, and carries out the output. On the
//! way messages are lost, duplicated or late, and disks and state machines take their time.

use std::time::Duration;

use raft_core::{
    Consistency, Envelope, Event, Fate, Input, Message, NodeId, Origin, RoleKind, Snapshot,
};

use super::{SimEvent, Simulation};
use crate::cluster::Effects;
use crate::machine::Workload;
use crate::transcript;

impl<W: Workload> Simulation<W> {
    pub(super) fn deliver(&mut self, envelope: Envelope) {
        let (from, to) = (envelope.from, envelope.to);
        if self.is_partitioned(from, to) || !self.cluster.is_up(to) {
            self.report.lost += 1;
            return self.trace_frequent_event(&(0_u8, &envelope), || format!("lost: {envelope}"));
        }
        if !self.admits(from, to) {
            self.report.lost += 1;
            return self
                .trace_frequent_event(&(10_u8, &envelope), || format!("not let in: {envelope}"));
        }
        if self.paused.contains(&to) {
            return self.trouble.held.entry(to).or_default().push(SimEvent::Deliver(envelope));
        }
        self.trace_frequent_event(&(1_u8, &envelope), || &envelope);
        self.heard.insert((to, from), self.cluster.now);
        self.cluster.observe_clock(from, to);
        if !matches!(envelope.message, Message::AppendEntries { .. }) {
            self.trouble.hearing = Some(envelope.clone());
        }
        self.track_message(self.cluster.origin(from), &envelope);
        self.cluster.receive(to, envelope);
        let leader = self.cluster.node(to).contradicted_by();
        assert_eq!(leader, None, "{to} would stop, although no disk was rolled back");
        self.poll_soon(to);
    }

    /// Delivers a message of a node that is gone, if the receiver still has the connection to it.
    pub(super) fn deliver_former(&mut self, envelope: Envelope, origin: Origin) {
        let (from, to) = (envelope.from, envelope.to);
        if !self.is_running(to) || !self.has_caller(to, from, origin.directory) {
            self.report.lost += 1;
            return self.trace_frequent_event(&(0_u8, &envelope), || format!("lost: {envelope}"));
        }
        self.trace_frequent_event(&(1_u8, &envelope), || format!("of the former node: {envelope}"));
        self.heard.insert((to, from), self.cluster.now);
        self.track_message(origin, &envelope);
        self.cluster.receive_from_former(origin, envelope);
        self.poll_soon(to);
    }

    pub(super) fn store_incoming(&mut self, id: NodeId) {
        let now = self.cluster.clock(id);
        self.delays(id).on_stored(now);
        self.cluster.store_incoming(id);
        self.pieces_stored += u64::from(self.chaos || self.good.contains(&id));
        self.poll_soon(id);
    }

    pub(super) fn fire_timer(&mut self, id: NodeId) {
        self.cluster.step(id, Input::Timer);
        // By the poll that shows the campaign, the node may have more entries to apply.
        let node = self.cluster.node(id);
        if matches!(node.role().0, RoleKind::PreCandidate | RoleKind::Candidate)
            && node.status().loaded
        {
            self.campaigned_loaded.insert(id);
        }
    }

    pub(super) fn is_partitioned(&self, from: NodeId, to: NodeId) -> bool {
        self.cut.iter().any(|(a, b, _)| (*a, *b) == (from, to))
    }

    pub(super) fn disk_latency(&mut self) -> Duration {
        let calm = Duration::from_millis(4);
        self.random_delay(if self.chaos { self.options.sync_max } else { calm })
    }

    pub(super) fn schedule_sync(&mut self, id: NodeId) {
        let wait = self.disk_latency();
        let boot = self.cluster.members[&id].boots;
        self.schedule(wait, SimEvent::Sync(id, boot));
    }

    /// Polls a node at once, or lets more input queue up first.
    pub(super) fn poll_soon(&mut self, id: NodeId) {
        if !self.is_running(id) {
            return; // The disk of the node has just failed.
        }
        if self.random.f64() >= self.options.lazy_poll {
            return self.poll(id);
        }
        let now = self.cluster.clock(id);
        self.delays(id).on_input(now);
        if self.unpolled.insert(id) {
            let wait = self.random_delay(Duration::from_millis(2));
            let boot = self.cluster.members[&id].boots;
            self.schedule(wait, SimEvent::Poll(id, boot));
        }
    }

    pub(super) fn poll(&mut self, id: NodeId) {
        let Effects {
            messages,
            restore,
            committed,
            reads,
            proposals,
            changes: _,
            snapshot_due,
            events,
            wrote,
            chunks,
            incoming,
            compacted,
        } = self.take_output(id);
        if self.is_running(id) {
            events.iter().for_each(|event| self.update_admission(id, event));
            events.iter().for_each(|event| self.check_campaign_deferral(id, event));
        }
        self.campaigned_loaded.remove(&id);
        let silent = self.inject_faults_on_output(id, &events, &messages);
        events.iter().for_each(|event| self.record_node_event(id, event));
        let boot = self.cluster.members[&id].boots;
        for _ in 0..chunks {
            let wait = self.disk_latency();
            self.schedule(wait, SimEvent::ReadChunk(id, boot));
        }
        for _ in 0..incoming {
            let wait = self.disk_latency();
            self.schedule(wait, SimEvent::Store(id, boot));
        }
        if snapshot_due && self.random.u8(..8) > 0 {
            let wait = self.random_delay(self.options.sync_max * 4);
            self.schedule(wait, SimEvent::Cut(id, boot));
        }
        for outcome in &proposals {
            self.report.superseded += u64::from(outcome.fate == Fate::Superseded);
        }
        if wrote || compacted.is_some() {
            self.schedule_sync(id);
        }
        if let Some(snapshot) = restore.as_ref().map(Snapshot::id) {
            self.trace_frequent_event(&(9_u8, id), || {
                format!("{id} is to restore snapshot {snapshot}")
            });
        }
        let restored = restore.map(|snapshot| snapshot.index());
        if let Some(applied) = committed.last().map(|entry| entry.index).or(restored) {
            // In the second phase state machines are fast, because their delays are not part of the
            // test for progress.
            let calm = Duration::from_micros(30);
            let wait =
                self.random_delay(if self.chaos { self.options.clients.apply_max } else { calm });
            self.schedule(wait, SimEvent::Applied(id, boot, applied));
        }
        if self.is_running(id) {
            self.resolve_requests(id, &proposals, &committed, reads);
        }
        for envelope in messages {
            if silent {
                self.report.lost += 1;
                self.trace_frequent_event(&(0_u8, &envelope), || format!("lost: {envelope}"));
            } else {
                self.transmit(envelope);
            }
        }
        if !committed.is_empty() {
            self.read_from_stale_leaders(id);
        }
    }

    fn take_output(&mut self, id: NodeId) -> Effects {
        self.unpolled.remove(&id);
        let effects = self.cluster.poll(id);
        if self.cluster.is_up(id) {
            self.track_delays(id, &effects);
        }
        effects
    }

    /// Records and counts an event of a node.
    fn record_node_event(&mut self, id: NodeId, event: &Event) {
        let kind = std::mem::discriminant(event);
        if transcript::shows_in_trace(event) {
            self.trace_frequent_event(&(id, kind), || transcript::event(id, event));
        } else {
            self.trace.add_to_digest(&(id, kind));
        }
        self.report.count(event);
        if let Event::Promoting { learner } = *event
            && self.cluster.is_up(id)
        {
            self.note_promotion(id, learner);
        }
        if matches!(event, Event::Role { role: RoleKind::Leader, .. }) {
            self.maybe_crash_new_leader(id);
        }
    }

    /// A node that has not loaded its state lets others campaign first.
    fn check_campaign_deferral(&mut self, id: NodeId, event: &Event) {
        match event {
            // A node need not give way if it knows that it may be needed: the other candidate lacks
            // entries that it has.
            Event::CampaignDeferred { .. } | Event::VoteRefused { .. } => {
                self.gave_way.insert(id);
            }
            Event::Role { leader: Some(_), .. } => drop(self.gave_way.remove(&id)),
            Event::Role { role: RoleKind::PreCandidate, .. } => {
                let gives_way = self.campaigned_loaded.contains(&id) || self.gave_way.contains(&id);
                assert!(gives_way, "{id} campaigns at once, and has not loaded its state");
            }
            _ => {}
        }
    }

    /// After an entry has become visible, no other node that believes it leads may answer with an
    /// older state.
    pub(super) fn read_from_stale_leaders(&mut self, than: NodeId) {
        for id in self.cluster.ids() {
            if id != than
                && self.is_running(id)
                && self.cluster.node(id).role().0 == RoleKind::Leader
                && self.cluster.read(id, Consistency::Lease).is_ok()
            {
                self.report.asked_old_leaders += 1;
                self.poll(id);
            }
        }
    }

    pub(super) fn transmit(&mut self, envelope: Envelope) {
        // The number of draws is always the same, so that leaving out one of these faults changes
        // nothing else.
        let (loss, duplication) = (self.random.f64(), self.random.f64());
        let (seed, wait) = (self.random.u64(..), self.random_delay(self.options.delay_max * 3));
        let (late, held) = (self.random.f64(), self.random_delay(self.max_election_timeout() * 20));
        self.record_for_replay(&envelope, self.seed ^ seed);
        if self.chaos && loss < self.options.loss && self.may_inject_fault_with_seed(seed) {
            self.report.lost += 1;
            return self.trace_frequent_event(&(0_u8, &envelope), || format!("lost: {envelope}"));
        }
        if self.chaos
            && duplication < self.options.duplication
            && self.may_inject_fault_with_seed(seed.wrapping_add(1))
        {
            self.report.duplicated += 1;
            self.schedule(wait, SimEvent::Deliver(envelope.clone()));
        }
        if self.chaos
            && late < self.options.late
            && self.may_inject_fault_with_seed(seed.wrapping_add(2))
        {
            return self.delay_message(envelope, held);
        }
        let calm = Duration::from_millis(5);
        let longest = if self.chaos { self.options.delay_max } else { calm };
        let wait = self.random_delay(longest)
            + self.link_delay(&envelope)
            + self.transmission_delay(&envelope);
        self.schedule(wait, SimEvent::Deliver(envelope));
    }
}
