//! Load shedding: a proposal that would time out in the queue is refused before it enters.
//!
//! Replicating such a proposal would serve nobody, leave its outcome unknown, and make the next
//! proposals late too. The *queue* is all proposals of this node that wait for an answer, wherever
//! they wait. It is judged by how fast proposals leave it. That covers a slow link, disk or state
//! machine alike, at the leader and at a follower that forwards.
//!
//! - The *budget* of a proposal is the time that is left until its deadline.
//! - A *sample* is the latency of a proposal, with the bytes that were applied meanwhile. The last
//!   sample gives the rate from which the wait of a new proposal is predicted.
//! - A delay is *standing* if it exceeds a quarter of the budget. It indicates a standing queue,
//!   which unlike a burst does not drain by itself.
//! - A *batch* is so few bytes that one round trip and one sync serve them all.
//! - An *epoch* is the time during which proposals go to the same leader without an outage.
//! - An *outage* is a time without a leader. It says nothing about the capacity after it.
//!
//! A standing delay alone does not start shedding, because a slow sync or round trip causes one
//! too, and yet serves all waiting proposals at once. Only a timeout or a lagging state machine
//! starts shedding. Even then one batch may wait, unless the state machine lags.
//!
//! A timeout also starts *pacing*, which limits the proposals that one caller enters together. The
//! callers of several nodes share the leader's capacity, and each node knows only its own queue. If
//! all nodes filled their queues at one stroke, the proposals of all would time out. Pacing refuses
//! nothing: the caller sends the rest after the answers.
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

/// The lower bound of the bytes in a sample that is inherited from an earlier epoch. A sample is
/// inherited because overload can cause elections. It has this bound because the old leader may
/// itself have been the cause of the delay.
const INHERITED_BYTES_MIN: u64 = 64 << 10;

/// The largest batch. So many bytes take hardly longer to send and to sync than one proposal does.
const BATCH_BYTES: u64 = 64 << 10;

/// How long a delay is remembered. Shedding shortens the queue. If the short queue ended the
/// shedding, all callers that were refused would be admitted at once.
const HYSTERESIS: Duration = Duration::from_secs(10);

/// Admits or refuses the proposals of one node.
#[derive(Debug, Default)]
pub(crate) struct LoadShedder(Mutex<ProposalQueue>);

#[derive(Debug, Default)]
struct ProposalQueue {
    /// The bytes of the proposals that wait for answers from the present leader.
    waiting: u64,
    /// The bytes of all proposals that were applied so far.
    applied: u64,
    /// Where the last proposal went, unless there has been no leader since.
    leader: Option<NodeId>,
    /// The number of the present epoch.
    epoch: u64,
    /// Whether a proposal has succeeded in this epoch.
    has_succeeded: bool,
    /// The latest sample. Without a sample, every proposal is admitted.
    last: Option<LatencySample>,
    /// The bytes that were applied while the last applied proposal waited, if that proposal was
    /// late. A leader that hangs applies nothing, and so leaves no such measurement.
    capacity_bytes: Option<u64>,
    /// The latencies of the samples that have shown overload to some caller.
    congestion: RecentDelays,
    /// How long committed entries have waited for the state machine.
    apply_lag: RecentDelays,
    /// A commit index that the state machine has not reached, and when it was seen.
    unapplied: Option<(LogIndex, Instant)>,
    /// The present size of a batch. A narrow link or another node's state machine may be too slow
    /// for [`BATCH_BYTES`]. So this works like a congestion window: each timeout halves it, and
    /// timely answers restore it.
    batch_bytes: u64,
    /// The end of pacing: [`HYSTERESIS`] after the last timeout, or after the last slow answer
    /// during pacing.
    paces_until: Option<Instant>,
}

/// How far this node's state machine is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApplyProgress {
    pub(crate) commit: LogIndex,
    pub(crate) applied: LogIndex,
}

/// The longest delay of the last `HYSTERESIS`, as a sliding-window maximum. Each delay is shorter
/// than the delay before it, and expires later.
///
/// Each delay expires separately, because budgets differ. The short delays that shed impatient
/// callers must neither replace nor prolong a long delay that sheds patient callers.
#[derive(Debug, Default)]
struct RecentDelays {
    delays: VecDeque<Delay>,
}

#[derive(Debug)]
struct Delay {
    length: Duration,
    expires: Instant,
}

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
    /// The number of proposals, which is at least one.
    commands: usize,
    bytes: u64,
    begun: Instant,
    budget: Duration,
    /// The queue's `applied` at admission.
    applied_before: u64,
    /// Whether an outage has taken much of the caller's time.
    is_from_outage: bool,
}

impl LoadShedder {
    /// Admits proposals of these sizes, up to the first that is expected to miss its deadline. So
    /// as many get in as if they had come one by one, or fewer during pacing. Fails with `Busy` if
    /// none gets in.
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
        // A sample is stale when its age exceeds its latency. It is dropped once the queue has
        // drained and no congestion is remembered.
        let is_sample_stale = queue.last.is_some_and(|last| begun > last.taken + last.latency);
        if is_sample_stale && queue.waiting == 0 && !is_congested {
            queue.last = None;
        }
        let budget = deadline.saturating_duration_since(begun);
        let is_pacing = queue.is_pacing(begun);

        let (mut commands, mut bytes) = (0, 0);
        for size in sizes {
            let is_too_long = queue.judge_length(budget);
            if is_too_long && !queue.is_one_batch_with(size, budget) {
                break;
            }
            if is_pacing && commands > 0 && queue.would_stand(bytes + size, budget) {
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
    /// Starts to count for a new leader. What was measured under the old leader is kept only during
    /// congestion.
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

    /// Measures how long a commit index waits to be applied. Every commit leaves the state machine
    /// behind for a moment, so the number of unapplied entries would say nothing.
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

    /// Adapts a sample of an earlier leader for the present one. Its bytes are raised to
    /// `INHERITED_BYTES_MIN`, but not beyond the measured capacity: that would flood a narrow link,
    /// and depose the new leader too.
    fn inherited(&self, sample: LatencySample) -> LatencySample {
        let bytes_min = match self.capacity_bytes {
            Some(capacity) => capacity.min(INHERITED_BYTES_MIN),
            None => INHERITED_BYTES_MIN,
        };
        LatencySample { bytes: sample.bytes.max(bytes_min), ..sample }
    }

    /// Counts the applied `bytes` of a permit of this epoch. `applied_before` is the value of
    /// `applied` at the permit's admission.
    fn record_applied(&mut self, bytes: u64, applied_before: u64, is_late: bool) {
        self.applied += bytes;
        self.has_succeeded = true;
        if is_late {
            self.capacity_bytes = Some(self.applied - applied_before);
        } else {
            self.capacity_bytes = None;
            // Only timely answers grow the batch. If it grew until the next timeout, it would fill
            // a narrow link with entries whose callers have given up.
            self.batch_bytes = (self.batch_bytes + bytes).min(BATCH_BYTES);
        }
    }

    fn is_pacing(&self, now: Instant) -> bool {
        self.paces_until.is_some_and(|until| now <= until)
    }

    fn is_congested(&self) -> bool {
        !self.congestion.longest().is_zero()
    }

    /// Whether the waiting proposals and `bytes` more fit into one batch. That exempts a proposal
    /// from shedding, except while the state machine lags.
    fn is_one_batch_with(&self, bytes: u64, budget: Duration) -> bool {
        self.waiting + bytes <= self.batch_bytes && !is_standing(self.apply_lag.longest(), budget)
    }

    /// Whether `bytes` alone would cause a standing delay, at the last sample's rate.
    fn would_stand(&self, bytes: u64, budget: Duration) -> bool {
        let Some(sample) = self.last else { return false };
        // The delay is `latency * bytes / sample.bytes`. Both sides of its comparison with a
        // quarter of the budget are multiplied by `4 * sample.bytes`.
        let scaled_delay = 4 * sample.latency.as_micros() * u128::from(bytes);
        scaled_delay > budget.as_micros() * u128::from(sample.bytes)
    }

    /// Returns whether the queue is too long for this budget. An empty queue never is, so there are
    /// always new samples. If the last sample shows overload, this records it in `congestion`.
    fn judge_length(&mut self, budget: Duration) -> bool {
        let Some(LatencySample { latency, bytes, taken }) = self.last else { return false };
        // At the sample's rate, the expected wait is `latency * waiting / bytes`. It may take two
        // thirds of the budget. Both sides of that comparison are multiplied by `3 * bytes`.
        let scaled_wait = 3 * (latency.as_micros() * u128::from(self.waiting));
        let scaled_limit = 2 * budget.as_micros() * u128::from(bytes);
        if scaled_wait <= scaled_limit {
            return false;
        }

        // The sample's rate is the capacity only if a queue was standing. Otherwise the rate may be
        // low merely because callers have sent little.
        let shows_capacity =
            is_standing(self.congestion.longest().max(self.apply_lag.longest()), budget);
        // 95% of the budget counts as a timeout, because callers with equal timeouts have slightly
        // different budgets left at admission.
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
    fn record(&mut self, length: Duration, seen: Instant) {
        while self.delays.back().is_some_and(|shortest| shortest.length <= length) {
            self.delays.pop_back();
        }
        self.delays.push_back(Delay { length, expires: seen + HYSTERESIS });
    }

    fn expire(&mut self, now: Instant) {
        while self.delays.front().is_some_and(|oldest| now > oldest.expires) {
            self.delays.pop_front();
        }
    }

    fn longest(&self) -> Duration {
        self.delays.front().map_or(Duration::ZERO, |delay| delay.length)
    }
}

impl Permit<'_> {
    /// How many proposals it admits.
    pub(crate) const fn commands(&self) -> usize {
        self.commands
    }

    /// Notes that the proposals have looked for a leader since `begin`. If that delay is standing,
    /// they count as coming from an outage. A shorter search does not count, because overload may
    /// cause one election after the other, and must still be noticed.
    pub(crate) fn waiting_since(mut self, begin: Instant) -> Self {
        self.is_from_outage = is_standing(self.begun.saturating_duration_since(begin), self.budget);
        self
    }

    /// Takes a sample from the answers.
    pub(crate) fn finish(self, Tally { applied_bytes, timeouts }: Tally) {
        let latency = self.begun.elapsed();
        let mut queue = lock(&self.shedder.0);
        let is_current = queue.epoch == self.epoch;
        // A proposal to an earlier leader may have been slow because of an outage. So it counts
        // only to confirm known congestion, and only until a proposal to the new leader succeeds.
        let confirms_congestion = queue.is_congested() && !queue.has_succeeded;
        if !is_current && !confirms_congestion {
            return;
        }

        let has_applied = is_current && applied_bytes > 0;
        if has_applied {
            let is_late = latency > self.budget / 2;
            queue.record_applied(applied_bytes, self.applied_before, is_late);
        }

        // A timeout shows that the queue is at least that slow, with two exceptions. First,
        // proposals that have waited through an outage arrive all at once, with little time left.
        let is_outage_to_blame = self.is_from_outage && !queue.is_congested();
        // Second, an impatient caller may give up so early that the last sample says more.
        let is_far_below_sample = queue.last.is_some_and(|last| latency <= last.latency / 2);
        let shows_slowness = timeouts > 0 && !is_outage_to_blame && !is_far_below_sample;
        if shows_slowness && is_current {
            // Each timeout halves the batch.
            queue.batch_bytes = queue.batch_bytes.unbounded_shr(timeouts);
        }
        // Pacing prevents the timeouts that would renew it. It keeps the latency near a quarter of
        // the budget, so half of that shows that it is still needed.
        let now = self.begun + latency;
        let is_pacing_needed = queue.is_pacing(now) && latency > self.budget / 8;
        if shows_slowness || is_pacing_needed {
            queue.paces_until = Some(now + HYSTERESIS);
        }
        if !has_applied && !shows_slowness {
            return;
        }

        // A timeout shows that one proposal takes longer than this, not that the rate is zero. So
        // the sample counts at least the bytes of one proposal. Those are capped, because the
        // timeout of a large proposal is no evidence of a high rate.
        let one_proposal = (self.bytes / self.commands as u64).min(INHERITED_BYTES_MIN);
        let bytes = (queue.applied - self.applied_before).max(one_proposal);
        let sample = LatencySample { latency, bytes, taken: now };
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
    async fn proposals_under_paced_permits_get_as_far_as_single_ones() {
        let shedder = LoadShedder::default();
        let leader = NodeId::new(1).unwrap();
        let together = || shedder.admit(leader, [1000; 100], Instant::now() + BUDGET, STUCK).ok();
        let first = together().unwrap();
        assert_eq!(first.commands(), 100);
        advance(BUDGET).await;
        first.finish(Tally { applied_bytes: 30_000, timeouts: 70 });

        assert_eq!(burst(&shedder, 1).len(), 21, "two thirds of the measured rate");
        let _single = admit(&shedder, 1).unwrap();
        let permits: Vec<_> = std::iter::from_fn(together).collect();
        assert_eq!(Vec::from_iter(permits.iter().map(Permit::commands)), [7, 7, 6]);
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

    /// The permit for a caller with 100 proposals, at a node that takes 80 ms for one.
    async fn admit_many(shedder: &LoadShedder) -> Permit<'_> {
        let (leader, idle) =
            (NodeId::new(1).unwrap(), ApplyProgress { applied: LogIndex(1), ..STUCK });
        apply(shedder.admit(leader, [1000], Instant::now() + BUDGET, idle).unwrap()).await;
        shedder.admit(leader, [1000; 100], Instant::now() + BUDGET, idle).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn pacing_begins_with_timeout_and_lasts_while_answers_are_slow() {
        let shedder = LoadShedder::default();
        assert_eq!(admit_many(&shedder).await.commands(), 100);

        time_out(admit(&shedder, 1).unwrap()).await;
        for _ in 0..3 {
            advance(HYSTERESIS / 2).await;
            let permit = admit_many(&shedder).await;
            assert_eq!(permit.commands(), 6);
            advance(Duration::from_millis(5 * 80)).await;
            apply(permit).await;
        }

        advance(HYSTERESIS).await;
        assert_eq!(admit_many(&shedder).await.commands(), 100);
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
