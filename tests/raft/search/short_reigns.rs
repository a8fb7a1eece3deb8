//! Short reigns: one leader after the other, each for a few hops of messages, with bursts of
//! proposals. No node crashes, so a node carries open proposals through several of its terms, and
//! then installs a snapshot. The checker and the specification of raft-sim judge every step.

use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::{Config, Consistency, Envelope, Input, Instant, NodeId, RoleKind, Snapshot};
use raft_sim::harness::Cluster;

const REIGNS: usize = 60;
/// A pre-vote and a vote take so many hops.
const ELECTION_HOPS: usize = 4;

#[test]
fn outcomes_after_short_reigns_are_true() {
    test_size::run_seeds(test_size::quick_or_full(16, 2_000), |seed| {
        let mut run = Run::new(seed);
        (0..REIGNS).for_each(|_| run.reign());
    });
}

struct Run {
    cluster: Cluster,
    rng: Rng,
    changes_members: bool,
    network: Vec<Envelope>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let size = if rng.u8(..4) == 0 { 5 } else { 3 };
        let (changes_members, window) = (rng.u8(..4) == 0, rng.u64(..2) << 10);
        let cluster = Cluster::in_memory(size, move |id, _| {
            let mut config = Config::new(id, seed.wrapping_mul(8) + id.get());
            (config.trailing_bytes_max, config.snapshot_window_bytes) = (0, window);
            config.lease_clock_drift_ppm = Some(1000);
            config
        });
        Self { cluster, rng, changes_members, network: Vec::new() }
    }

    /// One node campaigns among a bare majority. At the end, the nodes that it reaches take snapshots.
    fn reign(&mut self) {
        let mut side = self.cluster.ids();
        self.rng.shuffle(&mut side);
        side.truncate(side.len() / 2 + 1);
        let candidate = side[0];
        let pause = Duration::from_millis(if self.rng.u8(..4) == 0 { 60 } else { 700 });
        self.cluster.now = self.cluster.now.after(pause);
        // Former leaders notice their isolation first.
        let leaders: Vec<NodeId> = side.iter().copied().filter(|&id| self.leads(id)).collect();
        leaders.into_iter().chain([candidate]).for_each(|id| self.fire_timer(id));
        for hop in 0..ELECTION_HOPS + [0, 1, 1, 3, 3, 10][self.rng.usize(..6)] {
            // The winner reaches other nodes than those that have elected it.
            if hop == ELECTION_HOPS {
                side = self.cluster.ids();
                side.retain(|&id| id == candidate || self.rng.u8(..3) > 0);
            }
            let sent = std::mem::take(&mut self.network);
            sent.into_iter().filter(|it| side.contains(&it.to)).for_each(|it| self.deliver(it));
        }
        for id in side {
            self.cluster.take_snapshot(id);
            self.settle(id);
        }
        self.network.clear();
    }

    fn leads(&self, id: NodeId) -> bool {
        self.cluster.node(id).role().0 == RoleKind::Leader
    }

    fn fire_timer(&mut self, id: NodeId) {
        let deadline = self.cluster.deadline(id);
        if !self.leads(id) && deadline < Instant::FAR_FUTURE {
            self.cluster.now = self.cluster.now.max(deadline);
        }
        self.cluster.step(id, Input::Timer);
        self.settle(id);
    }

    /// The receiver proposes if it has just won, and may get a request besides.
    fn deliver(&mut self, envelope: Envelope) {
        let (id, has_led) = (envelope.to, self.leads(envelope.to));
        self.cluster.receive(id, envelope);
        if self.leads(id) && !has_led {
            let burst = [0, 1, 1, 12][self.rng.usize(..4)];
            _ = self.cluster.propose(id, vec![Bytes::from_static(b"x"); burst]);
        }
        let Self { cluster, rng, changes_members, .. } = self;
        let (members, ids) = (cluster.node(id).membership().target(), cluster.ids());
        let other = ids[rng.usize(..ids.len())];
        match rng.u8(..8) {
            0 if rng.bool() => _ = cluster.read(id, Consistency::Lease),
            0 => _ = cluster.read(id, Consistency::Linearizable),
            1 if *changes_members => _ = cluster.change(id, &members.with_voter(other), None),
            2 if *changes_members => {
                _ = members.with_learner(other).map(|target| cluster.change(id, &target, None));
            }
            _ => {}
        }
        self.settle(id);
    }

    /// Disks and state machines finish at once.
    fn settle(&mut self, id: NodeId) {
        let Self { cluster, network, .. } = self;
        let mut has_moved = true;
        while has_moved {
            let effects = cluster.poll(id);
            let restored = effects.restore.as_ref().map(Snapshot::index);
            let applied = effects.committed.last().map(|entry| entry.index).or(restored);
            network.extend(effects.messages);
            has_moved = applied.is_some();
            while cluster.complete(id, 0) || cluster.read_chunk(id) || cluster.store_incoming(id) {
                has_moved = true;
            }
            if let Some(index) = applied {
                cluster.apply(id, index);
            }
        }
    }
}
