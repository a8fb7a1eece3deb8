//! The [`Promise`] of availability as an oracle: a drill holds random faults under a load, and checks
//! the three sentences meanwhile. It begins with healthy nodes and a leader that has no reason to go.
//!
//! Beside those of the testkit, a drill has these excuses:
//!
//! | excuse | reason |
//! |---|---|
//! | writes at the node that has the fault | the promise is for healthy nodes. A node with a `Trouble` must write, or say why it does not |
//! | pauses while all nodes hang, or while the leader is down beside a laggard | no majority has a *d* of at most 2 s |
//! | beside a follower's trouble, a pause of 3 *d* on top of the second | a write takes that long without the trouble: it may be forwarded, and waits for the sync in progress |
//! | five more syncs in any pause, once a healthy node has begun or deleted a segment | *d* has one sync. A new segment needs those of its header, its name and the old one's seal, and deleting needs two |
//! | otherwise two more, once a healthy node has compacted its log | that can take a sync. Group commit can hold a write back for the leader's, before it meets a follower's |
//! | no lasting slowness at all nodes in the runs of hosts and of priorities, and only one write in two round trips of their leader | their segments, budgets and queues are far below the defaults |

mod callers;
mod catch_up;
mod faults;
mod stalls;

use std::time::Duration;

use raft_grpc::{LogIndex, NodeId, RoleKind, StateMachine, Term};
use raft_testkit::{Promise, Work, World};

use crate::eligibility::{COMMAND, Group};
use callers::Callers;
pub use catch_up::CatchUp;
use faults::{FOR_EVER, Fault, Slowness, pick};

const SECOND: Duration = Duration::from_secs(1);

/// A fault lasts for at least so long, so that a growing backlog reaches the timeout of requests.
const HOLD_MIN: Duration = Duration::from_secs(6);

/// For so long after the settling time, a drill looks for new terms.
const TERM_WATCH: Duration = Duration::from_secs(8);

/// The syncs of a snapshot and of the trim that follows, with those that they wait for.
const SYNCS_PER_TRIM: u32 = 8;

/// Three begin a segment of the log, and two delete an old one.
const SYNCS_PER_ROLL: u32 = 5;

/// One at the leader, and one at a follower.
const SYNCS_PER_COMPACTION: u32 = 2;

pub struct Drill<'a, S: StateMachine> {
    world: &'a World,
    group: &'a Group<'a, S>,
    /// The log budget, if a drill can reach it.
    budget: Option<u64>,
    callers: Callers<'a, S>,
    shared: Slowness,
    /// The node that is not healthy.
    victim: Option<NodeId>,
    /// The faults so far, for the message of a failure.
    story: Vec<String>,
}

impl<'a, S: StateMachine> Drill<'a, S> {
    pub fn new(world: &'a World, group: &'a Group<'a, S>, budget: Option<u64>) -> Self {
        let (callers, (shared, victim, story)) = (Callers::new(world, group), Default::default());
        let mut drill = Self { world, group, budget, callers, shared, victim, story };
        drill.draw_load();
        drill
    }

    /// The shortest drill. It also suits nodes with tiny segments, budgets and queues, because the
    /// majority stays quick.
    pub async fn run_at_one_node(&mut self) {
        let (victim, fault) = self.draw_fault();
        // With one entry in flight, the leader's round trip limits the load that the group can carry.
        if let Fault::Slow(slowness) = fault
            && victim == self.leader()
        {
            self.callers.interval = self.callers.interval.max(2 * slowness.round_trip);
        }
        self.hold_at(victim, fault).await;
    }

    async fn hold_at_any_node(&mut self) {
        let (victim, fault) = self.draw_fault();
        self.hold_at(victim, fault).await;
    }

    fn draw_fault(&self) -> (NodeId, Fault) {
        let fault = Fault::draw(self.world);
        (pick(self.world, &[self.leader(), self.follower()]), fault)
    }

    /// Any drill, for nodes with default settings. Its faults stay.
    pub async fn run(&mut self) {
        let world = self.world;
        match world.random() % 12 {
            0..3 if self.budget.is_some() => {
                self.share(Slowness::of(Work::Snapshot, pick(world, &[1, 2, 3]) * SECOND));
                let (fault, follower) = (Fault::draw_stuck(world), self.follower());
                self.hold_at(pick(world, &[self.leader(), follower, follower, follower]), fault)
                    .await;
            }
            0..3 => self.hold_at_any_node().await,
            3 | 4 => {
                self.share(Slowness::draw(world));
                self.hold_until_terms_settle().await;
                self.hold_at_any_node().await;
            }
            5 | 6 => {
                self.share(Slowness::draw(world));
                self.hold(Duration::from_millis(world.random() % 2000)).await;
                self.inject(self.leader(), pick(world, &[Fault::Killed, Fault::PowerCut])).await;
                self.hold_until_terms_settle().await;
            }
            7 => self.recover_followers_from_shared_hang().await,
            8 | 9 => self.restart_leader_beside_laggard().await,
            10 => self.hold_latency_spikes().await,
            _ => self.hold_rare_slow_syncs().await,
        }
    }

    /// Checks the first sentence for another group on the same hosts, which has been idle.
    pub async fn wake(&mut self, group: &'a Group<'a, S>) {
        self.tell("the callers go to an idle group");
        (self.group, self.callers) = (group, Callers::new(self.world, group));
        self.draw_load();
        self.hold(Duration::ZERO).await;
    }

    async fn hold_at(&mut self, victim: NodeId, fault: Fault) {
        let leader = self.leader();
        // Long enough to fill twice the budget.
        let time = HOLD_MIN.max(self.callers.interval * self.commands_per_budget() * 5 / 2);
        self.inject(victim, fault).await;
        if victim == leader {
            self.hold(time).await;
        } else {
            self.hold_beside_bystander(time).await;
        }
        if let Fault::Ineligible(_) = fault {
            self.await_write_or_reason(victim).await;
        }
    }

    /// A node at which writes fail says why.
    async fn await_write_or_reason(&mut self, victim: NodeId) {
        let (group, begin, limit) = (self.group, self.world.now(), self.promise().pause_max());
        let says_why = || {
            group.status(victim).is_some_and(|it| it.unfit.is_some() || it.raft.leader.is_none())
        };
        self.callers.visit(victim);
        while !says_why() && !self.callers.has_written_since(victim, begin) {
            if self.world.now() > begin + limit {
                self.fail(&format!("{victim} takes no write, and does not say why"));
            }
            self.step(limit).await;
        }
    }

    async fn hold_beside_bystander(&mut self, time: Duration) {
        let term = self.term();
        // A forwarded write has two round trips, and it waits for the sync that is in progress.
        let usual_pause = 3 * self.shared.latency();
        self.hold_within(time, usual_pause + Promise::ADDED_PAUSE_MAX).await;
        if self.term() != term {
            self.fail("a node that neither leads nor is needed costs a term");
        }
    }

    async fn hold_until_terms_settle(&mut self) {
        let (promise, end) = (self.promise(), self.world.now() + self.promise().settling_time());
        while self.world.now() < end {
            self.step(promise.pause_max()).await;
        }
        let term = self.term();
        self.hold(TERM_WATCH).await;
        if self.term() != term {
            self.fail(&format!("shared slowness costs a term after {:?}", promise.settling_time()));
        }
    }

    /// Nothing is promised during the hang.
    async fn recover_followers_from_shared_hang(&mut self) {
        let work = pick(self.world, &[Work::Apply, Work::Apply, Work::Sync]);
        let (leader, time) = (self.leader(), pick(self.world, &[1, 5, 15, 30]) * SECOND);
        self.tell(&format!(
            "{work:?} hangs at all for {time:?}, and at the leader {leader} for ever"
        ));
        for id in self.group.voters() {
            self.group.machine(id).slow_down(work, FOR_EVER..=FOR_EVER);
        }
        self.callers.run_for(time).await;
        self.victim = Some(leader);
        self.healthy().into_iter().for_each(|id| self.group.machine(id).end_slowness());
        self.callers.forget_pauses();
        self.hold(HOLD_MIN).await;
    }

    /// The laggard may win the election. Nothing is promised while the leader is down.
    async fn restart_leader_beside_laggard(&mut self) {
        let slow_apply = Slowness::of(Work::Apply, pick(self.world, &[1, 4, 16]) * SECOND / 4);
        let fault = pick(self.world, &[Fault::Slow(slow_apply), Fault::Loading]);
        self.inject(self.follower(), fault).await;
        self.hold(HOLD_MIN).await;
        let leader = self.leader();
        self.tell(&format!("the leader {leader} is down for a moment"));
        self.group.machine(leader).kill();
        self.callers.run_for(Duration::from_millis(self.world.random() % 2000)).await;
        self.group.restart(leader);
        self.callers.forget_pauses();
        self.hold(HOLD_MIN).await;
    }

    fn share(&mut self, slowness: Slowness) {
        self.tell(&format!("all have {slowness:?}"));
        self.shared = slowness;
        self.group.voters().into_iter().for_each(|id| slowness.inject(self.world, self.group, id));
        self.draw_load();
    }

    async fn inject(&mut self, victim: NodeId, fault: Fault) {
        let role = if victim == self.leader() { "leader" } else { "follower" };
        self.tell(&format!("the {role} {victim} has {fault:?}"));
        self.victim = Some(victim);
        // Some faults are harder to notice for a node without callers of its own.
        if pick(self.world, &[true, false]) {
            self.callers.leave(victim);
        }
        fault.inject(self.world, self.group, victim, self.shared);
        if fault == Fault::Loading {
            // So that it needs a snapshot, if the others take any.
            self.callers.run_for(HOLD_MIN).await;
            self.world.heal();
        }
    }

    /// At most half of what the state machines can apply, and of what snapshots can trim.
    fn draw_load(&mut self) {
        let Slowness { sync, apply, snapshot, .. } = self.shared;
        // No trim takes an entry before a follower has learnt of its commit, and applied it.
        let trim = 2 * self.shared.latency() + snapshot + SYNCS_PER_TRIM * sync + SECOND / 10;
        let per_command =
            apply.max(trim.checked_div(self.commands_per_budget()).unwrap_or_default());
        let drawn = Duration::from_millis(pick(self.world, &[50, 100, 200, 500]));
        self.callers.interval = drawn.max(2 * per_command);
        self.callers.timeout_min = 3 * self.shared.latency();
    }

    fn commands_per_budget(&self) -> u32 {
        self.budget.map_or(0, |bytes| (bytes / COMMAND.len() as u64) as u32)
    }

    async fn hold(&mut self, time: Duration) {
        self.hold_within(time, self.promise().pause_max()).await;
    }

    /// Goes on for this time, and then until each healthy node has acknowledged a new write.
    async fn hold_within(&mut self, time: Duration, pause_max: Duration) {
        let (segments, bases, end) = (self.segments(), self.bases(), self.world.now() + time);
        while !self.healthy().into_iter().all(|id| self.callers.has_written_since(id, end)) {
            // The promise counts one sync for a write, and the log's own work comes on top.
            let syncs = if self.shared.sync.is_zero() {
                0
            } else if self.segments() != segments {
                SYNCS_PER_ROLL
            } else if self.bases() != bases {
                SYNCS_PER_COMPACTION
            } else {
                0
            };
            self.step(pause_max + syncs * self.shared.sync).await;
        }
    }

    /// The files of the healthy nodes' logs.
    fn segments(&self) -> Vec<String> {
        let files = self.healthy().into_iter().flat_map(|id| self.group.machine(id).disk().names());
        files.filter(|name| name.contains("segment-")).collect()
    }

    /// Where the healthy nodes' logs begin.
    fn bases(&self) -> Vec<LogIndex> {
        let statuses = self.healthy().into_iter().filter_map(|id| self.group.status(id));
        statuses.map(|it| it.raft.base.index).collect()
    }

    async fn step(&mut self, pause_max: Duration) {
        self.callers.step().await;
        for id in self.healthy() {
            if self.callers.pause_at(id) > pause_max {
                let error = self.callers.last_error(id);
                self.fail(&format!("writes at {id} pause for over {pause_max:?}, with {error:?}"));
            }
        }
    }

    fn promise(&self) -> Promise {
        Promise::for_latency(self.shared.latency()).expect("shared slowness is drawn within it")
    }

    fn healthy(&self) -> Vec<NodeId> {
        self.group.voters().into_iter().filter(|&id| Some(id) != self.victim).collect()
    }

    fn term(&self) -> Option<Term> {
        self.healthy().into_iter().filter_map(|id| Some(self.group.status(id)?.raft.term)).max()
    }

    /// During an election, any voter.
    fn leader(&self) -> NodeId {
        let rank = |&id: &NodeId| {
            self.group.status(id).map(|it| (it.raft.role == RoleKind::Leader, it.raft.term))
        };
        self.group.voters().into_iter().max_by_key(rank).expect("a group has voters")
    }

    fn follower(&self) -> NodeId {
        let (mut voters, leader) = (self.group.voters(), self.leader());
        voters.retain(|&id| id != leader);
        pick(self.world, &voters)
    }

    fn tell(&mut self, event: &str) {
        tracing::info!("drill: {event}");
        self.story.push(format!("at {:?}, {event}", self.world.now()));
    }

    fn fail(&self, symptom: &str) -> ! {
        let view = |id| {
            let raft_grpc::NodeStatus { raft, unfit, stall, .. } = self.group.status(id)?;
            let raft_grpc::Status { role, term, last, commit, applied, .. } = raft;
            Some(format!(
                "\n{id}: {role} in {term}, log to {last}, committed {commit}, applied {applied}, \
                 unfit {unfit:?}, stall {stall:?}"
            ))
        };
        let views: String = self.group.voters().into_iter().filter_map(view).collect();
        let (interval, story) = (self.callers.interval, self.story.join("; "));
        panic!("broken promise: {symptom}; a write every {interval:?}; {story}{views}")
    }
}
