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

/// Overload can cause elections, so what it has shown outlasts the leader. But the leader may have
/// been the cause, so a sample from an earlier one counts as at least this many bytes.
const INHERITED_BYTES_MIN: u64 = 64 << 10;

/// Admits or refuses the proposals of one node.
#[derive(Debug, Default)]
pub(crate) struct LoadShedder(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    /// The bytes of the proposals that wait for their answers.
    waiting: u64,
    /// The bytes of all that were applied.
    applied: u64,
    /// Where the last proposal went.
    leader: Option<NodeId>,
    /// The shortest latency with that leader, which has the least queueing in it.
    base_latency: Option<Duration>,
    last: Option<Sample>,
    /// Until then, a short queue is the effect of shedding, and no sign that the overload has ended.
    shedding_until: Option<Instant>,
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
        queue.shedding_until.take_if(|until| begun > *until);
        if queue.leader.replace(leader) != Some(leader) {
            queue.base_latency = None;
            queue.last = queue.shedding_until.and(queue.last).map(Sample::inherited);
        }
        if queue.waiting == 0 && queue.shedding_until.is_none() {
            queue.last.take_if(|last| begun > last.taken + last.latency);
        }
        if queue.is_too_long_for(deadline.saturating_duration_since(begun)) {
            queue.shedding_until = queue.shedding_until.max(Some(deadline));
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
        (is_standing || self.shedding_until.is_some())
            && 3 * needed > 2 * budget.as_micros() * u128::from(bytes)
    }
}

impl Sample {
    fn inherited(self) -> Self {
        Self { bytes: self.bytes.max(INHERITED_BYTES_MIN), ..self }
    }
}

impl Permit<'_> {
    /// Takes a sample from the proposal's answer.
    pub(crate) fn finish(self, answer: &Answer) {
        let latency = self.begun.elapsed();
        let mut queue = lock(&self.shedder.0);
        let is_current = queue.leader == Some(self.leader);
        match answer {
            Ok(_) if is_current => {
                queue.applied += self.bytes;
                queue.base_latency = Some(queue.base_latency.map_or(latency, |it| it.min(latency)));
            }
            // The queue is at least that slow. A timeout far below the last sample says nothing.
            Err(Failure::Final(ProposeError::Unknown(Unknown::Timeout)))
                if queue.last.is_none_or(|last| last.latency / 2 < latency) => {}
            _ => return,
        }
        let (bytes, taken) = (queue.applied - self.applied_before, self.begun + latency);
        let sample = Sample { latency, bytes, taken };
        queue.last = Some(if is_current { sample } else { sample.inherited() });
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        lock(&self.shedder.0).waiting -= self.bytes;
    }
}
