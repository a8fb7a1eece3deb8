//! Faults of the network: partitions of all shapes, flapping and slow links, late messages.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::{Envelope, NodeId};

use super::event::FlappingLinks;
use super::{SimEvent, Simulation};
use crate::kinds::Kind;
use crate::machine::Workload;
use crate::transcript;

impl<W: Workload> Simulation<W> {
    pub(super) fn block_links_briefly(&mut self, links: &[(NodeId, NodeId)]) {
        let number = self.block_links(links);
        let wait = self.random_delay(self.max_election_timeout() * 8);
        self.schedule(wait, SimEvent::Heal(number));
    }

    /// Cuts links until the partition with the returned number is healed.
    pub(super) fn block_links(&mut self, links: &[(NodeId, NodeId)]) -> u64 {
        self.report.partitions += 1;
        self.trouble.cuts += 1;
        let number = self.trouble.cuts;
        self.cut.extend(links.iter().map(|&(a, b)| (a, b, number)));
        self.trace(|| format!("partition {number} cuts {}", transcript::format_links(links)));
        number
    }

    pub(super) fn heal_partition(&mut self, number: u64) {
        self.trace(|| format!("partition {number} heals"));
        let (healed, cut) =
            std::mem::take(&mut self.cut).into_iter().partition(|it| it.2 == number);
        self.cut = cut;
        let healed: BTreeSet<(NodeId, NodeId, u64)> = healed;
        self.disconnect(healed.into_iter().map(|(from, to, _)| (from, to)));
        self.trouble.slow.retain(|_, (slowed_by, _)| *slowed_by != number);
    }

    /// Cuts all links to a node for a while.
    pub(super) fn block_inbound(&mut self, id: NodeId) {
        let others = self.cluster.ids().into_iter().filter(|&from| from != id);
        let links: Vec<_> = others.map(|from| (from, id)).collect();
        if self.chaos {
            self.block_links_briefly(&links);
        }
    }

    /// Cuts the cluster in this shape. The places of the nodes in it are random.
    pub(super) fn partition(&mut self, ids: &[NodeId], shape: Kind) {
        let mut places = ids.to_vec();
        self.random.shuffle(&mut places);
        let (leader, count) = (self.pick_leader(), ids.len());
        // In a small cluster some shapes cut nothing or equal another shape.
        let shape = match shape {
            Kind::Majorities if count < 5 => Kind::Chain,
            Kind::Bridge | Kind::Chain if count < 3 => Kind::OneWay,
            shape => shape,
        };
        if let Some(leader) = leader.filter(|_| shape == Kind::Isolation || self.random.bool())
            && let Some(place) = places.iter().position(|&id| id == leader)
        {
            // The first place is that of the bridge or of the isolated node.
            places.swap(0, place);
        }
        let side: BTreeSet<usize> = (0..count).filter(|_| self.random.bool()).collect();
        let mut links = Vec::new();
        for (a, &from) in places.iter().enumerate() {
            for (b, &to) in places.iter().enumerate() {
                let any = self.random.u8(..4) == 0;
                let cut = partition_blocks_link(shape, a, b, count, &side).unwrap_or(any);
                if a != b && cut {
                    links.push((from, to));
                }
            }
        }
        if !links.is_empty() {
            self.count_fault(shape);
            self.block_links_briefly(&links);
        }
    }

    /// Cuts the leader off with its uncommitted proposals, until the others have compacted their
    /// logs: then it may never learn their fate. If there is no leader yet, it tries again later,
    /// at most `tries` times.
    pub(super) fn isolate_leader_until_compaction(&mut self, tries: u32) {
        let ids = self.cluster.ids();
        let Some(leader) = self.pick_leader().filter(|_| self.chaos && ids.len() > 1) else {
            if self.chaos && tries > 0 {
                let wait = self.random_delay(self.max_election_timeout());
                self.schedule(wait, SimEvent::LeaveBehind(tries - 1));
            }
            return;
        };
        let others: Vec<NodeId> = ids.into_iter().filter(|&id| id != leader).collect();
        self.count_fault(Kind::LeftBehind);
        let links = others.iter().flat_map(|&id| [(leader, id), (id, leader)]);
        let number = self.block_links(&links.collect::<Vec<_>>());
        let timeout = self.max_election_timeout();
        for id in others {
            let wait = timeout * 3 + self.random_delay(timeout);
            self.schedule(wait, SimEvent::Cut(id, self.boot_count(id)));
        }
        let wait = timeout * 4 + self.random_delay(timeout * 2);
        self.schedule(wait, SimEvent::Heal(number));
    }

    /// Stops all writes for a while. Then all logs become equal, so any node can win after the
    /// links are cut.
    pub(super) fn pause_writes(&mut self) {
        self.count_fault(Kind::Lull);
        self.trace(|| "a lull: nobody writes".to_owned());
        let (soon, timeout) =
            (self.random_delay(self.max_election_timeout()), self.max_election_timeout());
        let wait = soon + timeout * 2 + self.random_delay(timeout * 2);
        self.trouble.quiet_until = self.cluster.now.after(wait);
        self.schedule(soon, SimEvent::Partition);
    }

    /// Cuts links in a random shape.
    pub(super) fn random_partition(&mut self) {
        const SHAPES: [Kind; 6] =
            [Kind::Halves, Kind::Isolation, Kind::OneWay, Kind::Bridge, Kind::Chain, Kind::Links];
        let (ids, shape) = (self.cluster.ids(), SHAPES[self.random.usize(..SHAPES.len())]);
        if self.chaos {
            self.partition(&ids, shape);
        }
    }

    /// Makes a link, in one or both directions, or all links of a node, go up and down for a while.
    pub(super) fn start_flapping(&mut self, ids: &[NodeId], one: NodeId) {
        let links = self.random_links(ids, one);
        let left = Some(self.random.u32(4..=20));
        if links.is_empty() {
            return;
        }
        self.count_fault(Kind::Flap);
        self.trace(|| format!("flapping from here on: {}", transcript::format_links(&links)));
        self.toggle_links(FlappingLinks { links, left, down: None });
    }

    fn random_links(&mut self, ids: &[NodeId], one: NodeId) -> Vec<(NodeId, NodeId)> {
        let (place, all, way) =
            (self.random.usize(..), self.random.u8(..3) == 0, self.random.u8(..4));
        let others: Vec<NodeId> = ids.iter().copied().filter(|&it| it != one).collect();
        let other = others.get(place % others.len().max(1)).copied();
        let others = others.into_iter().filter(|&it| all || Some(it) == other);
        let both = others.flat_map(|it| [(it, one), (one, it)]);
        both.filter(|&(from, _)| way > 1 || (from == one) == (way == 0)).collect()
    }

    /// Switches the links: from up to down, or from down to up.
    pub(super) fn toggle_links(&mut self, flapping: FlappingLinks) {
        let FlappingLinks { links, left, down } = flapping;
        let was_down = down.inspect(|&number| self.heal_partition(number)).is_some();
        if left == Some(0) {
            return;
        }
        let down = (!was_down).then(|| self.block_links(&links));
        let wait = Duration::from_millis(50) + self.random_delay(Duration::from_millis(450));
        let left = left.map(|left| left - 1);
        self.schedule(wait, SimEvent::Flap(FlappingLinks { links, left, down }));
    }

    /// Slows some links down for a while.
    pub(super) fn slow_down_links(&mut self, ids: &[NodeId], one: NodeId) {
        let links = self.random_links(ids, one);
        let by = self.random_delay(self.max_election_timeout() * 2);
        if links.is_empty() {
            return;
        }
        self.trouble.cuts += 1;
        let number = self.trouble.cuts;
        self.count_fault(Kind::SlowLink);
        self.trace(|| {
            format!("slow link {number}, by {by:?}: {}", transcript::format_links(&links))
        });
        self.trouble.slow.extend(links.into_iter().map(|link| (link, (number, by))));
        let wait = self.random_delay(self.max_election_timeout() * 8);
        self.schedule(wait, SimEvent::Heal(number));
    }

    /// The additional delay of this message.
    pub(super) fn link_delay(&self, envelope: &Envelope) -> Duration {
        let slow = self.trouble.slow.get(&(envelope.from, envelope.to));
        slow.map_or(Duration::ZERO, |&(_, by)| by)
    }

    /// Holds a message back for seconds, like an old connection that was never closed.
    pub(super) fn delay_message(&mut self, envelope: Envelope, wait: Duration) {
        self.count_fault(Kind::Late);
        let boots = (self.boot_count(envelope.from), self.boot_count(envelope.to));
        self.trace_frequent_event(&(2_u8, &envelope), || format!("held back: {envelope}"));
        self.schedule(wait, SimEvent::Late(envelope, boots));
    }

    /// Delivers a message that was held back.
    pub(super) fn deliver_late(&mut self, envelope: Envelope, boots: (u64, u64)) {
        let (from, to) = (envelope.from, envelope.to);
        let others = (self.boot_count(from), self.boot_count(to)) != boots;
        if others && self.is_running(to) && !self.is_partitioned(from, to) {
            self.count_fault(Kind::LateAcrossRestart);
        }
        self.deliver(envelope);
    }

    /// How many boots this node has had; 0 if it is gone for good.
    pub(super) fn boot_count(&self, id: NodeId) -> u64 {
        self.cluster.members.get(&id).map_or(0, |member| member.boots)
    }
}

/// Whether this shape cuts the link from place `a` to place `b`, of `count` places. `None` if the
/// shape does not decide it.
fn partition_blocks_link(
    shape: Kind,
    a: usize,
    b: usize,
    count: usize,
    side: &BTreeSet<usize>,
) -> Option<bool> {
    let (near, far) = (a.abs_diff(b), count - a.abs_diff(b));
    Some(match shape {
        Kind::Halves => side.contains(&a) != side.contains(&b),
        Kind::Isolation => a == 0 || b == 0,
        Kind::OneWay => side.contains(&a) && !side.contains(&b),
        // Two sides of nearly equal size.
        Kind::Bridge => a > 0 && b > 0 && a % 2 != b % 2,
        Kind::Chain => near > 1,
        Kind::Majorities => near.min(far) > (count / 2).div_ceil(2),
        _ => return None,
    })
}
