//! Load shedding: a proposal that would time out in the queue is refused before it enters.
//!
//! Replicating it would serve nobody, leave its outcome unknown, and make the next ones late too.
//! The queue is judged from outside, by how fast this node's proposals leave it. That covers a slow
//! link, disk or state machine alike, at the leader and at a follower that forwards.
//!
//! A slow sync or round trip looks like such a queue, but serves all waiting proposals at once. So
//! only a timeout or a lagging state machine starts shedding. Even then one batch may wait, unless
//! the state machine lags. An outage says nothing about the capacity after it.
//!
//! | situation | the caller sees |
//! |---|---|
//! | commands are slow, but end well within their timeout | late responses, and no shedding |
//! | a command has used nearly all of its timeout | `Busy`, but one batch may still wait |
//! | committed entries have waited a quarter of the timeout to be applied | `Busy` |
//! | commands have timed out for lack of a leader | no shedding for that alone |

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_env::sync::lock;
use tokio::time::Instant;

use crate::error::NotApplied;

/// Overload can cause elections, so what it has shown outlasts the leader. But the leader may have
/// been the cause, so a sample from an earlier one counts as at least this many bytes, unless
/// late answers have measured the capacity.
const INHERITED_BYTES_MIN: u64 = 64 << 10;

/// So many bytes take hardly longer to send and to sync than one proposal does.
const BATCH_BYTES: u64 = 64 << 10;

/// For this long after a standing queue, a short one counts as the effect of shedding. Otherwise all
/// who were refused would be admitted at once.
const HYSTERESIS: Duration = Duration::from_secs(10);

/// Admits or refuses the proposals of one node.
#[derive(Debug, Default)]
pub(crate) struct LoadShedder(Mutex<ProposalQueue>);

#[derive(Debug, Default)]
struct ProposalQueue {
    /// The bytes of the proposals that wait for answers from the present leader.
    waiting: u64,
    /// The bytes of all that were applied.
    applied: u64,
    /// Where the last proposal went, unless there has been no leader since.
    leader: Option<NodeId>,
    /// Counts the changes of `leader`.
    epoch: u64,
    /// Whether a proposal to that leader has succeeded.
    has_succeeded: bool,
    last: Option<LatencySample>,
    /// The bytes that were applied while the last applied proposal waited, if it was late. A
    /// leader that hangs leaves no such measure.
    capacity_bytes: Option<u64>,
    /// The latencies of queues that were too long for some budget.
    congestion: RecentDelays,
    /// How long committed entries have waited for the state machine.
    apply_lag: RecentDelays,
    /// A commit index that the state machine has not reached, and when it was seen.
    unapplied: Option<(LogIndex, Instant)>,
    /// What passes as one batch. It is a congestion window, because a narrow link or another node's
    /// state machine may be too slow for [`BATCH_BYTES`]: timeouts halve it, timely answers restore it.
    batch_bytes: u64,
}

/// How far this node's state machine is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApplyProgress {
    pub(crate) commit: LogIndex,
    pub(crate) applied: LogIndex,
}

/// A sliding-window maximum: each delay is shorter than the one before it, and expires later. So
/// impatient callers neither end nor prolong what protects the others.
#[derive(Debug, Default)]
struct RecentDelays(VecDeque<(Duration, Instant)>);

/// The latency of a proposal, and the bytes that were applied meanwhile.
#[derive(Clone, Copy, Debug)]
struct LatencySample {
    latency: Duration,
    bytes: u64,
    taken: Instant,
}

/// What has become of the proposals of one permit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) applied_bytes: u64,
    /// How many may be in a log, and have got no answer in time.
    pub(crate) timeouts: u32,
}

/// Proposals that have entered the queue together.
pub(crate) struct Permit<'a> {
    shedder: &'a LoadShedder,
    epoch: u64,
    /// At least one.
    commands: usize,
    bytes: u64,
    begun: Instant,
    budget: Duration,
    applied_before: u64,
    /// Whether an outage has taken much of the caller's time.
    is_from_outage: bool,
}

impl LoadShedder {
    /// Admits proposals of these sizes, up to the first that is expected to miss its deadline. So a
    /// batch gets as far as its commands would one by one.
    pub(crate) fn admit(
        &self,
        leader: NodeId,
        sizes: impl IntoIterator<Item = u64>,
        deadline: Instant,
        progress: ApplyProgress,
    ) -> Result<Permit<'_>, NotApplied> {
        let begun = Instant::now();
        let mut queue = lock(&self.0);
        queue.observe_state_machine(progress, begun);
        queue.congestion.expire(begun);
        let is_congested = queue.is_congested();
        if queue.leader != Some(leader) {
            queue.begin_epoch(leader);
        }
        let is_sample_stale = queue.last.is_some_and(|last| begun > last.taken + last.latency);
        if is_sample_stale && queue.waiting == 0 && !is_congested {
            queue.last = None;
        }
        let budget = deadline.saturating_duration_since(begun);

        let (mut commands, mut bytes) = (0, 0);
        for size in sizes {
            if queue.is_too_long(budget) && !queue.is_one_batch_with(size, budget) {
                break;
            }
            queue.waiting += size;
            bytes += size;
            commands += 1;
        }
        if commands == 0 {
            return Err(NotApplied::Busy);
        }

        let (epoch, applied_before) = (queue.epoch, queue.applied);
        Ok(Permit {
            shedder: self,
            epoch,
            commands,
            bytes,
            begun,
            budget,
            applied_before,
            is_from_outage: false,
        })
    }

    /// The next leader counts as a new one, even if the same node wins.
    pub(crate) fn on_leader_lost(&self) {
        lock(&self.0).leader = None;
    }
}

impl ProposalQueue {
    fn begin_epoch(&mut self, leader: NodeId) {
        self.leader = Some(leader);
        self.epoch += 1;
        self.waiting = 0;
        self.has_succeeded = false;
        if self.is_congested() {
            self.last = self.last.map(|sample| self.inherited(sample));
        } else {
            self.last = None;
            self.batch_bytes = BATCH_BYTES;
        }
    }

    /// Every commit leaves the state machine behind for a moment, so only the time counts.
    fn observe_state_machine(&mut self, progress: ApplyProgress, now: Instant) {
        let ApplyProgress { commit, applied } = progress;
        self.apply_lag.expire(now);
        match self.unapplied {
            Some((index, since)) if applied < index => {
                self.apply_lag.record(now.saturating_duration_since(since), now);
            }
            _ if applied < commit => self.unapplied = Some((commit, now)),
            _ => self.unapplied = None,
        }
    }

    /// More than the capacity would flood a narrow link, and cost the new leader its role too.
    fn inherited(&self, sample: LatencySample) -> LatencySample {
        let bytes_min = match self.capacity_bytes {
            Some(capacity) => capacity.min(INHERITED_BYTES_MIN),
            None => INHERITED_BYTES_MIN,
        };
        LatencySample { bytes: sample.bytes.max(bytes_min), ..sample }
    }

    fn is_congested(&self) -> bool {
        !self.congestion.longest().is_zero()
    }

    fn is_one_batch_with(&self, bytes: u64, budget: Duration) -> bool {
        self.waiting + bytes <= self.batch_bytes && !is_standing(self.apply_lag.longest(), budget)
    }

    /// Whether the queue is too long for this budget. An empty one never is, so there are always
    /// new samples.
    fn is_too_long(&mut self, budget: Duration) -> bool {
        let Some(LatencySample { latency, bytes, taken }) = self.last else { return false };
        // The wait is `waiting` over the rate of the sample. A third of the budget is a reserve.
        let needed = latency.as_micros() * u128::from(self.waiting);
        if 3 * needed <= 2 * budget.as_micros() * u128::from(bytes) {
            return false;
        }
        // Only a standing queue shows the capacity. Without one, a sample shows the demand.
        let shows_capacity =
            is_standing(self.congestion.longest().max(self.apply_lag.longest()), budget);
        // Equal timeouts leave slightly different budgets at admission.
        let would_time_out = latency >= budget / 20 * 19;
        if (shows_capacity || would_time_out) && is_standing(latency, budget) {
            self.congestion.record(latency, taken);
        }
        is_standing(self.congestion.longest(), budget)
    }
}

fn is_standing(delay: Duration, budget: Duration) -> bool {
    delay > budget / 4
}

impl RecentDelays {
    fn record(&mut self, delay: Duration, seen: Instant) {
        while self.0.back().is_some_and(|&(shortest, _)| shortest <= delay) {
            self.0.pop_back();
        }
        self.0.push_back((delay, seen + HYSTERESIS));
    }

    fn expire(&mut self, now: Instant) {
        while self.0.front().is_some_and(|&(_, expires)| now > expires) {
            self.0.pop_front();
        }
    }

    fn longest(&self) -> Duration {
        self.0.front().map_or(Duration::ZERO, |&(delay, _)| delay)
    }
}

impl Permit<'_> {
    /// How many proposals it admits.
    pub(crate) const fn commands(&self) -> usize {
        self.commands
    }

    /// Notes since when the proposals have looked for a leader. A short wait does not count, because
    /// overload may cause one election after the other, and must still be noticed.
    pub(crate) fn waiting_since(mut self, begin: Instant) -> Self {
        self.is_from_outage = is_standing(self.begun.saturating_duration_since(begin), self.budget);
        self
    }

    /// Takes a sample from the answers.
    pub(crate) fn finish(self, Tally { applied_bytes, timeouts }: Tally) {
        let latency = self.begun.elapsed();
        let mut queue = lock(&self.shedder.0);
        let is_current = queue.epoch == self.epoch;
        // A proposal to an earlier leader may have met an outage, so it only confirms known congestion.
        if !is_current && (queue.has_succeeded || !queue.is_congested()) {
            return;
        }

        let has_applied = is_current && applied_bytes > 0;
        if has_applied {
            queue.applied += applied_bytes;
            queue.has_succeeded = true;
            let is_late = latency > self.budget / 2;
            if is_late {
                queue.capacity_bytes = Some(queue.applied - self.applied_before);
            } else {
                queue.capacity_bytes = None;
                queue.batch_bytes = (queue.batch_bytes + applied_bytes).min(BATCH_BYTES);
            }
        }

        // A timeout shows that the queue is at least that slow. But all that have waited through an
        // outage arrive at once, and with little time left. One far below the last sample says nothing.
        let is_outage_to_blame = self.is_from_outage && !queue.is_congested();
        let is_far_below_sample = queue.last.is_some_and(|last| latency <= last.latency / 2);
        let shows_slowness = timeouts > 0 && !is_outage_to_blame && !is_far_below_sample;
        if shows_slowness && is_current {
            queue.batch_bytes = queue.batch_bytes.unbounded_shr(timeouts);
        }
        if !has_applied && !shows_slowness {
            return;
        }

        // A timeout shows only that one proposal takes longer, not that nothing moves. For a large
        // one, it shows no high rate either.
        let one_proposal = (self.bytes / self.commands as u64).min(INHERITED_BYTES_MIN);
        let bytes = (queue.applied - self.applied_before).max(one_proposal);
        let sample = LatencySample { latency, bytes, taken: self.begun + latency };
        queue.last = Some(if is_current { sample } else { queue.inherited(sample) });
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut queue = lock(&self.shedder.0);
        if queue.epoch == self.epoch {
            queue.waiting -= self.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const BUDGET: Duration = Duration::from_secs(2);
    const TIMED_OUT: Tally = Tally { applied_bytes: 0, timeouts: 1 };

    /// With this state machine no batch is exempt, so the measured rate alone decides.
    const STUCK: ApplyProgress = ApplyProgress { commit: LogIndex(1), applied: LogIndex(0) };

    fn admit(shedder: &LoadShedder, leader: u64) -> Option<Permit<'_>> {
        shedder.admit(NodeId::new(leader).unwrap(), [1000], Instant::now() + BUDGET, STUCK).ok()
    }

    /// Those of 100 proposals that are admitted.
    fn burst(shedder: &LoadShedder, leader: u64) -> Vec<Permit<'_>> {
        (0..100).filter_map(|_| admit(shedder, leader)).collect()
    }

    async fn time_out(permit: Permit<'_>) {
        advance(BUDGET).await;
        permit.finish(TIMED_OUT);
    }

    async fn apply(permit: Permit<'_>) {
        advance(Duration::from_millis(80)).await;
        let applied_bytes = permit.bytes;
        permit.finish(Tally { applied_bytes, timeouts: 0 });
    }

    /// A burst while the state machine is one entry behind this commit index.
    fn burst_at(shedder: &LoadShedder, commit: u64) -> Vec<Permit<'_>> {
        let (leader, deadline) = (NodeId::new(1).unwrap(), Instant::now() + BUDGET);
        let progress = ApplyProgress { commit: LogIndex(commit), applied: LogIndex(commit - 1) };
        (0..100).filter_map(|_| shedder.admit(leader, [1024], deadline, progress).ok()).collect()
    }

    async fn apply_late(permit: Permit<'_>) {
        advance(BUDGET * 4 / 5).await;
        apply(permit).await;
    }

    #[tokio::test(start_paused = true)]
    async fn late_answer_starts_shedding_only_if_state_machine_lags() {
        for (commit, admitted) in [(3, 1), (4, 100)] {
            let shedder = LoadShedder::default();
            apply(burst_at(&shedder, 2).remove(0)).await;
            apply_late(burst_at(&shedder, 3).remove(0)).await;
            assert_eq!(burst_at(&shedder, commit).len(), admitted);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_starts_shedding_although_no_answer_was_ever_quick() {
        let shedder = LoadShedder::default();
        apply_late(burst_at(&shedder, 2).remove(0)).await;
        time_out(burst_at(&shedder, 3).remove(0)).await;
        assert_eq!(burst_at(&shedder, 4).len(), 32);
    }

    #[tokio::test(start_paused = true)]
    async fn one_batch_is_admitted_unless_state_machine_has_lagged_for_long() {
        let shedder = LoadShedder::default();
        time_out(admit(&shedder, 1).unwrap()).await;
        assert_eq!([2, 2, 3].map(|commit| burst_at(&shedder, commit).len()), [32; 3]);
        advance(BUDGET / 2).await;
        assert_eq!([3, 4].map(|commit| burst_at(&shedder, commit).len()), [1; 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn proposals_under_one_permit_get_as_far_as_single_ones() {
        let shedder = LoadShedder::default();
        let leader = NodeId::new(1).unwrap();
        let together =
            || shedder.admit(leader, [1000; 100], Instant::now() + BUDGET, STUCK).unwrap();
        let first = together();
        assert_eq!(first.commands(), 100);
        advance(BUDGET).await;
        first.finish(Tally { applied_bytes: 30_000, timeouts: 70 });

        let singles = burst(&shedder, 1).len();
        assert_eq!((singles, together().commands()), (21, 21), "two thirds of the measured rate");
    }

    #[tokio::test(start_paused = true)]
    async fn batch_halves_with_each_timeout() {
        let shedder = LoadShedder::default();
        time_out(admit(&shedder, 1).unwrap()).await;
        for (commit, admitted) in [(2, 32), (3, 16), (4, 8)] {
            let mut batch = burst_at(&shedder, commit);
            assert_eq!(batch.len(), admitted);
            time_out(batch.pop().unwrap()).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn batch_grows_only_with_timely_answers() {
        for (wait, admitted) in [(Duration::ZERO, 34), (BUDGET * 3 / 4, 33)] {
            let shedder = LoadShedder::default();
            time_out(admit(&shedder, 1).unwrap()).await;
            let mut batch = burst_at(&shedder, 2);
            apply(batch.pop().unwrap()).await;
            advance(wait).await;
            apply(batch.pop().unwrap()).await;
            drop(batch);
            assert_eq!(burst_at(&shedder, 3).len(), admitted);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_from_before_outage_sheds_nothing_after_it() {
        let shedder = LoadShedder::default();
        let stranded = admit(&shedder, 1).unwrap();
        shedder.on_leader_lost();
        drop(burst_at(&shedder, 2));
        time_out(stranded).await;
        assert_eq!(burst_at(&shedder, 3).len(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_after_long_wait_for_leader_sheds_nothing() {
        for (wait, admitted) in [(BUDGET / 4, 32), (BUDGET / 2, 100)] {
            let shedder = LoadShedder::default();
            let begin = Instant::now();
            advance(wait).await;
            time_out(admit(&shedder, 1).unwrap().waiting_since(begin)).await;
            assert_eq!(burst_at(&shedder, 2).len(), admitted);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn shedding_after_stall_ends_although_bursts_continue() {
        let shedder = LoadShedder::default();
        time_out(admit(&shedder, 1).unwrap()).await;
        assert_eq!(burst(&shedder, 1).len(), 1);
        let ends = Instant::now() + HYSTERESIS;
        while Instant::now() <= ends {
            burst(&shedder, 1);
            apply(admit(&shedder, 1).unwrap()).await;
        }
        assert_eq!(burst(&shedder, 1).len(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn delay_that_sheds_impatient_caller_spares_others() {
        let shedder = LoadShedder::default();
        shed_impatient_caller(&shedder, 100).await;
        assert_eq!(burst(&shedder, 1).len(), 100);
    }

    /// A caller with this budget times out, and then is refused.
    async fn shed_impatient_caller(shedder: &LoadShedder, budget_ms: u64) {
        let budget = Duration::from_millis(budget_ms);
        let hurry =
            || shedder.admit(NodeId::new(1).unwrap(), [1000], Instant::now() + budget, STUCK);
        let (first, _second) = (hurry().unwrap(), hurry());
        advance(budget).await;
        first.finish(TIMED_OUT);
        let _third = hurry();
        assert!(hurry().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn impatient_callers_neither_end_nor_prolong_hysteresis_of_others() {
        let shedder = LoadShedder::default();
        for budget_ms in [1100, 600] {
            shed_impatient_caller(&shedder, budget_ms).await;
        }
        let ends = Instant::now() + HYSTERESIS;
        shed_impatient_caller(&shedder, 320).await;
        while Instant::now() <= ends {
            assert_eq!(burst(&shedder, 1).len(), 5);
            shed_impatient_caller(&shedder, 320).await;
        }
        assert_eq!(burst(&shedder, 1).len(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn hasty_timeout_after_stall_does_not_shed_patient_callers() {
        let shedder = LoadShedder::default();
        shed_impatient_caller(&shedder, 1100).await;
        apply(admit(&shedder, 1).unwrap()).await;
        let hasty = admit(&shedder, 1).unwrap();
        advance(Duration::from_millis(50)).await;
        hasty.finish(TIMED_OUT);
        assert!(burst(&shedder, 1).len() > 20);
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_of_large_proposal_keeps_shedding() {
        let shedder = LoadShedder::default();
        let large =
            shedder.admit(NodeId::new(1).unwrap(), [1 << 20], Instant::now() + BUDGET, STUCK);
        time_out(large.unwrap()).await;
        assert!(burst(&shedder, 1).len() < 50);
    }

    #[tokio::test(start_paused = true)]
    async fn refusals_by_old_sample_do_not_prolong_hysteresis() {
        let shedder = LoadShedder::default();
        time_out(admit(&shedder, 1).unwrap()).await;
        for _ in 0..10 {
            shed_impatient_caller(&shedder, 100).await;
        }
        advance(HYSTERESIS - Duration::from_millis(500)).await;
        assert_eq!(burst(&shedder, 1).len(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn proposals_at_hung_leader_do_not_block_its_successor() {
        let shedder = LoadShedder::default();
        let mut hung = burst(&shedder, 1);
        time_out(hung.remove(0)).await;
        assert!(admit(&shedder, 1).is_none());
        apply(admit(&shedder, 2).unwrap()).await;
        let measured = burst(&shedder, 2).len();
        hung.remove(0).finish(TIMED_OUT);
        drop(hung);
        assert_eq!(burst(&shedder, 2).len(), measured);
    }
}
