//! Load shedding: a proposal that would time out in the queue is refused before it enters.
//!
//! Replicating it would serve nobody, leave its outcome unknown, and make the next ones late too.
//! The queue is judged from outside, by how fast this node's proposals leave it. That covers a slow
//! link, disk or state machine alike, at the leader and at a follower that forwards.

use std::sync::Mutex;
use std::time::Duration;

use raft_core::NodeId;
use raft_env::sync::lock;
use tokio::time::Instant;

use crate::error::{NotApplied, ProposeError, Unknown};
use crate::inbox::pending::{Answer, Failure};

/// Admits or refuses the proposals of one node.
#[derive(Debug, Default)]
pub(crate) struct LoadShedder(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    /// The bytes of the proposals that wait for their answers.
    waiting: u64,
    /// The bytes of all that were applied.
    applied: u64,
    /// The leader with which the following were measured.
    leader: Option<NodeId>,
    /// The shortest latency, which has the least queueing in it.
    base_latency: Option<Duration>,
    last: Option<Sample>,
}

/// The latency of a proposal, and the bytes that were applied meanwhile.
#[derive(Clone, Copy, Debug)]
struct Sample {
    latency: Duration,
    bytes: u64,
    taken: Instant,
}

/// A proposal in the queue.
pub(crate) struct Permit<'a> {
    shedder: &'a LoadShedder,
    leader: NodeId,
    bytes: u64,
    begun: Instant,
    applied_before: u64,
}

impl LoadShedder {
    /// Admits a proposal of this size, unless it is expected to miss its deadline.
    pub(crate) fn admit(
        &self,
        leader: NodeId,
        bytes: u64,
        deadline: Instant,
    ) -> Result<Permit<'_>, NotApplied> {
        let begun = Instant::now();
        let mut queue = lock(&self.0);
        if queue.leader.replace(leader) != Some(leader) {
            (queue.base_latency, queue.last) = (None, None);
        }
        if queue.waiting == 0 {
            queue.last.take_if(|last| begun > last.taken + last.latency);
        }
        if queue.is_too_long_for(deadline.saturating_duration_since(begun)) {
            return Err(NotApplied::Busy);
        }
        queue.waiting += bytes;
        Ok(Permit { shedder: self, leader, bytes, begun, applied_before: queue.applied })
    }
}

impl Queue {
    /// An empty queue never is, so there are always new samples.
    fn is_too_long_for(&self, budget: Duration) -> bool {
        let Some(Sample { latency, bytes, .. }) = self.last else { return false };
        // Only a standing queue shows the capacity. Without one, a sample shows the demand.
        let is_standing =
            latency.saturating_sub(self.base_latency.unwrap_or_default()) > budget / 4;
        // The wait is `waiting` over the rate of the sample. A third of the budget is a reserve.
        let needed = latency.as_micros() * u128::from(self.waiting);
        is_standing && 3 * needed > 2 * budget.as_micros() * u128::from(bytes)
    }
}

impl Permit<'_> {
    /// Takes a sample from the proposal's answer.
    pub(crate) fn finish(self, answer: &Answer) {
        let latency = self.begun.elapsed();
        let mut queue = lock(&self.shedder.0);
        if queue.leader != Some(self.leader) {
            return;
        }
        match answer {
            Ok(_) => {
                queue.applied += self.bytes;
                queue.base_latency = Some(queue.base_latency.map_or(latency, |it| it.min(latency)));
            }
            // The queue is at least that slow. A shorter timeout than the last sample says nothing.
            Err(Failure::Final(ProposeError::Unknown(Unknown::Timeout)))
                if queue.last.is_none_or(|last| last.latency < latency) => {}
            Err(_) => return,
        }
        let (bytes, taken) = (queue.applied - self.applied_before, self.begun + latency);
        queue.last = Some(Sample { latency, bytes, taken });
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        lock(&self.shedder.0).waiting -= self.bytes;
    }
}
