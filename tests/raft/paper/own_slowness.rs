//! Slow is not down: elections end, and leaders stay, while syncs and round trips take longer than the
//! election timeout. Unlike the other tests here, these let time pass for a whole cluster.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    Config, Input, Instant, LogIndex, Membership, Node, NodeId, Origin, Output, Restored, RoleKind,
    Term, Timestamp,
};
use raft_tests::builders::{Job, append, at, entries, heartbeat, transfer_vote_request};
use raft_tests::test_node::{ELECTION_TIMEOUT, TestNode};
use test_size::run_seeds;

/// All times are in milliseconds.
const STEP: u64 = 10;
const WRITE_INTERVAL: u64 = 500;

/// The times of a sync, and of a message in one direction.
type Slowness = (RangeInclusive<u64>, RangeInclusive<u64>);

const QUICK: Slowness = (0..=0, 0..=0);
const SLOW: [Slowness; 7] = [
    (380..=420, 0..=0),
    (100..=500, 0..=0),
    (0..=2000, 0..=0),
    (0..=0, 200..=200),
    (0..=0, 1000..=1000),
    (0..=0, 500..=1000),
    (900..=1000, 250..=500),
];

struct TimedCluster {
    now: u64,
    random: fastrand::Rng,
    slowness: Slowness,
    nodes: BTreeMap<NodeId, Node>,
    /// Inputs by the time of their arrival.
    agenda: BTreeMap<u64, Vec<(NodeId, Job)>>,
    /// The last arrival on each link, which keeps its order.
    links: BTreeMap<(NodeId, NodeId), u64>,
    /// The beginning and the end of each node's last sync.
    syncs: BTreeMap<NodeId, (u64, u64)>,
    committed: LogIndex,
    /// No message reaches this node.
    deaf: Option<NodeId>,
}

impl TimedCluster {
    fn new(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let members = Membership::new((1..=5 - 2 * (seed % 2)).filter_map(NodeId::new))
            .expect("there are voters");
        let start = |id| {
            let (config, empty) =
                (Config::new(id, random.u64(..)), Restored::empty(members.clone()));
            (id, Node::new(config, empty, Instant::default()).expect("the defaults are valid"))
        };
        let nodes = members.nodes().map(start).collect();
        let (agenda, links, syncs, committed, deaf) = Default::default();
        let mut cluster =
            Self { now: 0, random, slowness: QUICK, nodes, agenda, links, syncs, committed, deaf };
        cluster.run(2000);
        cluster
    }

    fn clock(&self) -> Instant {
        Instant::from_nanos(self.now * 1_000_000)
    }

    /// Returns the longest time without a commit.
    fn run(&mut self, time: u64) -> u64 {
        let (mut last_commit, mut longest) = (self.now, 0);
        for _ in 0..time / STEP {
            let before = self.committed;
            self.step();
            longest = longest.max(self.now - last_commit);
            if self.committed > before {
                last_commit = self.now;
            }
        }
        longest
    }

    fn step(&mut self) {
        self.now += STEP;
        let now = self.clock();
        for id in Vec::from_iter(self.nodes.keys().copied()) {
            if self.now.is_multiple_of(WRITE_INTERVAL) {
                self.feed(id, |node| drop(node.propose(now, Timestamp(0), vec![Bytes::new()])));
            }
            if self.nodes[&id].deadline() <= now {
                self.feed(id, |node| node.step(now, Input::Timer));
            }
            // Before the next node, or the coarse steps would split votes on quick links.
            self.deliver_due();
        }
    }

    fn deliver_due(&mut self) {
        let now = self.clock();
        while let Some(due) = self.agenda.first_entry().filter(|it| *it.key() <= self.now) {
            for (id, job) in due.remove() {
                self.feed(id, |node| job.feed(node, now));
            }
        }
    }

    fn feed(&mut self, id: NodeId, input: impl FnOnce(&mut Node)) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let mut output = Output::default();
        input(node);
        node.poll(&mut output);
        if let Some(write) = output.write {
            // Group commit: a write joins a sync that has not begun.
            let (begin, end) = self.syncs.entry(id).or_default();
            if *begin <= self.now {
                *begin = self.now.max(*end);
                *end = *begin + self.random.u64(self.slowness.0.clone());
            }
            self.agenda
                .entry(*end)
                .or_default()
                .push((id, Job::Input(Input::Written(write.into_receipt()))));
        }
        for envelope in output.messages.into_iter().filter(|it| Some(it.to) != self.deaf) {
            let arrival = self.links.entry((id, envelope.to)).or_default();
            *arrival = (self.now + self.random.u64(self.slowness.1.clone())).max(*arrival);
            self.agenda
                .entry(*arrival)
                .or_default()
                .push((envelope.to, Job::Message(Origin::default(), envelope)));
        }
        for entry in output.committed.drain_entries() {
            self.committed = self.committed.max(entry.index);
        }
    }

    fn leader(&self) -> Option<NodeId> {
        self.nodes.iter().find(|(_, node)| node.role().0 == RoleKind::Leader).map(|(&id, _)| id)
    }

    fn term(&self) -> Option<Term> {
        self.nodes.values().map(|node| node.role().1).max()
    }

    fn kill_leader(&mut self) {
        self.nodes.remove(&self.leader().expect("there is a leader"));
    }

    /// Whether a sync takes more than twice the quickest time, and longer than some node expects of a commit.
    fn has_surprising_sync(&self) -> bool {
        let expected = self.nodes.values().map(Node::commit_latency).min().unwrap_or_default();
        let usual = expected.max(Duration::from_millis(2 * self.slowness.0.start()));
        let mut pending = self.syncs.values().filter(|(_, end)| *end > self.now);
        pending.any(|(begin, end)| Duration::from_millis(end - begin) > usual)
    }

    /// 10 s + 10 d.
    fn bound(&self) -> u64 {
        10_000 + 10 * (self.slowness.0.end() + 2 * self.slowness.1.end())
    }
}

fn with_each_slowness(test: impl Fn(&mut TimedCluster) + Sync) {
    run_seeds(test_size::share(2), |seed| {
        for slowness in SLOW {
            if test_size::replayed_seed().is_some() {
                println!("{slowness:?}");
            }
            test(&mut TimedCluster { slowness, ..TimedCluster::new(seed) });
        }
    });
}

#[test]
fn shared_slowness_elects_leader_that_stays() {
    with_each_slowness(|cluster| {
        let bound = cluster.bound();
        for is_killed in [false, true] {
            if is_killed {
                cluster.kill_leader();
            }
            // A whole write must follow the first commit within the bound.
            assert!(cluster.run(bound) < bound * 3 / 4);
            let term = cluster.term();
            assert!(cluster.run(bound) < bound / 4);
            assert_eq!(cluster.term(), term);
        }
    });
}

#[test]
fn spikes_of_latency_within_quorum_timeout_cost_no_term() {
    run_seeds(4, |seed| {
        let mut cluster = TimedCluster::new(seed);
        let term = cluster.term();
        for _ in 0..3 {
            cluster.slowness = (0..=0, 250..=250);
            cluster.run(2000);
            cluster.slowness = QUICK;
            cluster.run(1010);
        }
        assert_eq!(cluster.term(), term);
    });
}

/// Its heartbeats keep the followers from campaigning until it steps down.
#[test]
fn deaf_leader_is_replaced_within_four_election_timeouts() {
    run_seeds(10, |seed| {
        let mut cluster = TimedCluster::new(seed);
        cluster.deaf = cluster.leader();
        let pause = cluster.run(2000);
        assert!(pause <= 4 * ELECTION_TIMEOUT, "{pause} ms");
    });
}

#[test]
fn sudden_slow_links_cost_one_short_election() {
    run_seeds(20, |seed| {
        let mut cluster = TimedCluster { slowness: (0..=0, 350..=350), ..TimedCluster::new(seed) };
        let (leader, term) = (cluster.leader(), cluster.term());
        let pause = cluster.run(4000);
        // The late answers, the wait for the others, the votes, and a commit.
        assert!(pause <= 3 * 700 + 2 * ELECTION_TIMEOUT, "{pause} ms");
        assert_eq!((cluster.leader(), cluster.term()), (leader, term.map(Term::next)));
    });
}

#[test]
fn late_answers_to_former_leader_replace_pre_vote_only_from_majority() {
    for (answers, role) in
        [([2, 2], (RoleKind::PreCandidate, 1)), ([2, 3], (RoleKind::Candidate, 2))]
    {
        let mut node = TestNode::leader(&[1, 2, 3, 4, 5]);
        node.advance(2 * ELECTION_TIMEOUT);
        for from in answers {
            node.receive_ack(from, 1);
        }
        assert!(node.millis_until_timer() >= ELECTION_TIMEOUT, "the others come first");
        node.fire_timer();
        assert_eq!(node.role_and_term(), role);
    }
}

#[test]
fn failover_after_end_of_slowness_takes_configured_time() {
    with_each_slowness(|cluster| {
        cluster.run(cluster.bound());
        cluster.slowness = QUICK;
        cluster.run(5000);
        cluster.kill_leader();
        assert!(cluster.run(2000) <= 600);
    });
}

/// Nodes give a transfer time by the commits that they have measured. Only where syncs vary widely can a
/// later sync be longer than those. The transfer may then time out, or end at another voter.
#[test]
fn transfer_under_shared_slowness_reaches_its_target_unless_sync_surprises() {
    with_each_slowness(|cluster| {
        cluster.run(cluster.bound());
        let (now, leader, mut target) = (cluster.clock(), cluster.leader().unwrap(), None);
        cluster.feed(leader, |node| target = node.transfer_leadership(now, None).ok());
        let (end, mut has_surprise) = (cluster.now + cluster.bound() / 2, false);
        while cluster.now < end && cluster.leader() != target {
            has_surprise |= cluster.has_surprising_sync();
            cluster.step();
        }
        let is_reached = cluster.leader() == target;
        assert!(target.is_some() && (is_reached || has_surprise));
        cluster.run(end - cluster.now);
        assert!(!is_reached || cluster.leader() == target, "the target does not stay");
        if !is_reached {
            assert!(cluster.run(cluster.bound()) < cluster.bound() / 2, "writes do not go on");
        }
    });
}

/// When a leader steps down whose syncs take these times, while its followers store an entry at each step.
fn step_down_time(syncs: &[u64]) -> Option<u64> {
    let (mut node, mut now) = (TestNode::leader(&[1, 2, 3]), 0);
    let commit = |node: &mut TestNode| {
        node.propose(&["a"]).expect("it leads");
        node.receive_all_acks();
    };
    node.stall_disk();
    commit(&mut node);
    let mut batch = 1;
    for sync in syncs {
        for _ in 0..sync / STEP {
            node.advance(STEP);
            now += STEP;
            if !node.is_leader() {
                return Some(now);
            }
            commit(&mut node);
        }
        (0..batch).for_each(|_| node.sync_oldest_write());
        batch = sync / STEP;
    }
    None
}

#[test]
fn leader_steps_down_for_hung_or_steadily_slow_disk_but_not_for_single_stalls() {
    assert_eq!(step_down_time(&[5000]), Some(2300));
    assert_eq!(step_down_time(&[800; 5]), Some(2300));
    assert_eq!(step_down_time(&[2100, 1000]), Some(2400));
    assert_eq!(step_down_time(&[1990, 200, 1990, 200, 200]), None);
}

/// A leader whose commit latency is 1.2 s, until its disk hangs and the others commit so many entries at once.
fn leader_after_quick_commits(count: usize) -> TestNode {
    let mut node = TestNode::leader(&[1, 2, 3]);
    node.propose(&["slow"]).expect("it leads");
    node.pause(1200);
    node.receive_all_acks();
    node.stall_disk();
    for _ in 0..count {
        node.propose(&["quick"]).expect("it leads");
        node.receive_all_acks();
    }
    node
}

/// Where syncs vary widely, those of the followers can all be quick by chance.
#[test]
fn allowance_of_disk_after_slow_commits_is_capped_and_halves_with_further_quick_ones() {
    for (commits, allowance) in [(1, 2000), (2, 1800), (3, 900), (5, ELECTION_TIMEOUT)] {
        let mut node = leader_after_quick_commits(commits);
        assert_eq!(node.node.commit_latency(), Duration::ZERO);
        let mut waited = 0;
        while node.is_leader() {
            node.receive_all_acks();
            node.advance(STEP);
            waited += STEP;
        }
        assert_eq!(waited, 2000 + allowance, "{commits} quick commits");
    }
}

#[test]
fn leader_after_one_quick_commit_keeps_role_through_two_syncs_of_under_two_seconds() {
    let mut node = leader_after_quick_commits(1);
    node.lead_for(3950, &[2, 3]);
    node.sync_oldest_write();
    node.lead_for(5000, &[2, 3]);
    assert!(node.is_leader());
}

#[test]
fn former_commit_latency_without_further_commits_is_forgotten() {
    let mut node = leader_after_quick_commits(1);
    node.sync_oldest_write();
    node.lead_for(30_000, &[2, 3]);
    node.propose(&["a"]).expect("it leads");
    node.receive_all_acks();
    assert!(node.node.is_disk_overtaken(node.now.after(Duration::from_millis(ELECTION_TIMEOUT))));
}

fn cluster_after_slow_commits() -> TimedCluster {
    let mut cluster = TimedCluster { slowness: (1000..=1000, 0..=0), ..TimedCluster::new(1) };
    cluster.run(5000);
    assert!(cluster.nodes.values().all(|node| node.commit_latency().as_secs() >= 1));
    cluster
}

#[test]
fn commit_latency_is_reset_only_by_far_quicker_commit() {
    for (sync, expected) in [(20, 20..=20), (200, 500..=2000)] {
        let mut cluster = cluster_after_slow_commits();
        cluster.slowness = (sync..=sync, 0..=0);
        cluster.run(3000);
        for node in cluster.nodes.values() {
            let latency = node.commit_latency().as_millis();
            assert!(expected.contains(&latency), "{latency} ms with syncs of {sync} ms");
        }
    }
}

#[test]
fn commit_latency_without_further_commits_is_forgotten() {
    let cluster = cluster_after_slow_commits();
    let now = cluster.clock();
    for mut node in cluster.nodes.into_values() {
        for (seconds, is_forgotten) in [(25, false), (30, true)] {
            node.step(now.after(Duration::from_secs(seconds)), Input::Timer);
            assert_eq!(node.commit_latency().is_zero(), is_forgotten);
        }
    }
}

#[test]
fn commit_latency_omits_election_that_began_before_write() {
    let mut node = TestNode::new(&[1, 2, 3]);
    node.receive_without_poll(2, 1, append(at(0, 0), entries(1, &[1]), 0));
    node.receive(3, 2, transfer_vote_request(at(1, 1)));
    node.pause(100);
    node.receive(3, 2, append(at(1, 1), entries(2, &[2]), 2));
    assert_eq!((node.commit_index(), node.node.commit_latency()), (2, Duration::ZERO));
}

#[test]
fn single_slow_round_trip_does_not_prolong_wait_for_quorum() {
    let mut node = TestNode::leader(&[1, 2, 3]);
    node.advance(2 * ELECTION_TIMEOUT - STEP);
    node.receive_all_acks();
    node.advance(2 * ELECTION_TIMEOUT);
    assert!(!node.is_leader());
}

#[test]
fn commit_latency_omits_entries_of_earlier_write() {
    let mut node = TestNode::with_log(&[1, 2, 3], 1, &[1]);
    node.receive(2, 2, heartbeat(at(1, 1), 0));
    node.pause(100);
    node.receive(2, 2, heartbeat(at(1, 1), 1));
    assert_eq!((node.commit_index(), node.node.commit_latency()), (1, Duration::ZERO));
}
