//! Slow is not down: elections end, and leaders stay, while syncs and round trips take longer than the
//! election timeout. Unlike the other tests here, these let time pass for a whole cluster.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use raft_core::{Config, Envelope, Input, Instant, NodeId, Restored, RoleKind};
use raft_tests::builders::{append, at, entries, heartbeat, n, transfer_vote_request, voters};
use raft_tests::cluster::{Cluster, Delays};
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

/// Links and disks that draw their times from the seed.
struct RandomDelays {
    random: fastrand::Rng,
    slowness: Slowness,
    /// The last arrival on each link, which keeps its order.
    links: BTreeMap<(NodeId, NodeId), u64>,
    /// The beginning and the end of each node's last sync.
    syncs: BTreeMap<u64, (u64, u64)>,
    /// No message reaches this node.
    deaf: Option<u64>,
}

impl Delays for RandomDelays {
    fn arrival(&mut self, now: u64, envelope: &Envelope) -> Option<u64> {
        if self.deaf == Some(envelope.to.get()) {
            return None;
        }
        let arrival = self.links.entry((envelope.from, envelope.to)).or_default();
        *arrival = (now + self.random.u64(self.slowness.1.clone())).max(*arrival);
        Some(*arrival)
    }

    /// Group commit: a write joins a sync that has not begun.
    fn sync_end(&mut self, now: u64, id: u64) -> Option<u64> {
        let (begin, end) = self.syncs.entry(id).or_default();
        if *begin <= now {
            *begin = now.max(*end);
            *end = *begin + self.random.u64(self.slowness.0.clone());
        }
        Some(*end)
    }
}

/// Three or five nodes that have been quick for two seconds, and are slow from now on.
fn start(seed: u64, slowness: Slowness) -> Cluster<RandomDelays> {
    let mut random = fastrand::Rng::with_seed(seed);
    let ids = Vec::from_iter(1..=5 - 2 * (seed % 2));
    let nodes = Cluster::with_nodes(ids.iter().map(|&id| {
        let (config, disk) = (Config::new(n(id), random.u64(..)), Restored::empty(voters(&ids)));
        let mut node = TestNode::start_at(config, disk, Instant::default());
        node.stall_disk();
        node.lazy = true;
        node
    }));
    let (links, syncs, deaf) = Default::default();
    let mut cluster =
        nodes.with_delays(RandomDelays { random, slowness: QUICK, links, syncs, deaf });
    run(&mut cluster, 2000);
    cluster.delays.slowness = slowness;
    cluster
}

/// Returns the longest time without a commit.
fn run(cluster: &mut Cluster<RandomDelays>, time: u64) -> u64 {
    let (mut last_commit, mut longest) = (cluster.now, 0);
    for _ in 0..time / STEP {
        let before = cluster.committed;
        step(cluster);
        longest = longest.max(cluster.now - last_commit);
        if cluster.committed > before {
            last_commit = cluster.now;
        }
    }
    longest
}

fn step(cluster: &mut Cluster<RandomDelays>) {
    cluster.pause(STEP);
    for id in cluster.ids() {
        if cluster.now.is_multiple_of(WRITE_INTERVAL) {
            let _ = cluster.node(id).propose(&[""]);
            cluster.dispatch(id);
        }
        let node = cluster.node(id);
        if node.node.deadline() <= node.now {
            node.step(Input::Timer);
            cluster.dispatch(id);
        }
        // Before the next node, or the coarse steps would split votes on quick links.
        cluster.deliver_due();
    }
}

fn highest_term(cluster: &Cluster<RandomDelays>) -> Option<u64> {
    cluster.nodes.values().map(TestNode::term).max()
}

fn kill_leader(cluster: &mut Cluster<RandomDelays>) {
    let leader = cluster.leader().expect("there is a leader");
    cluster.nodes.remove(&leader);
}

/// Whether a sync takes more than twice the quickest time, and longer than some node expects of a commit.
fn has_surprising_sync(cluster: &Cluster<RandomDelays>) -> bool {
    let expected = cluster.nodes.values().map(|it| it.node.commit_latency()).min();
    let twice_quickest = Duration::from_millis(2 * cluster.delays.slowness.0.start());
    let usual = expected.unwrap_or_default().max(twice_quickest);
    let mut pending = cluster.delays.syncs.values().filter(|(_, end)| *end > cluster.now);
    pending.any(|(begin, end)| Duration::from_millis(end - begin) > usual)
}

/// The test also gets the bound for an election and a write: 10 s + 10 d.
fn with_each_slowness(test: impl Fn(&mut Cluster<RandomDelays>, u64) + Sync) {
    run_seeds(test_size::share(2), |seed| {
        for slowness in SLOW {
            if test_size::replayed_seed().is_some() {
                println!("{slowness:?}");
            }
            let bound = 10_000 + 10 * (slowness.0.end() + 2 * slowness.1.end());
            test(&mut start(seed, slowness), bound);
        }
    });
}

#[test]
fn shared_slowness_elects_leader_that_stays() {
    with_each_slowness(|cluster, bound| {
        for is_killed in [false, true] {
            if is_killed {
                kill_leader(cluster);
            }
            // A whole write must follow the first commit within the bound.
            assert!(run(cluster, bound) < bound * 3 / 4);
            let term = highest_term(cluster);
            assert!(run(cluster, bound) < bound / 4);
            assert_eq!(highest_term(cluster), term);
        }
    });
}

#[test]
fn spikes_of_latency_within_quorum_timeout_cost_no_term() {
    run_seeds(4, |seed| {
        let mut cluster = start(seed, QUICK);
        let term = highest_term(&cluster);
        for _ in 0..3 {
            cluster.delays.slowness = (0..=0, 250..=250);
            run(&mut cluster, 2000);
            cluster.delays.slowness = QUICK;
            run(&mut cluster, 1010);
        }
        assert_eq!(highest_term(&cluster), term);
    });
}

/// Its heartbeats keep the followers from campaigning until it steps down.
#[test]
fn deaf_leader_is_replaced_within_four_election_timeouts() {
    run_seeds(10, |seed| {
        let mut cluster = start(seed, QUICK);
        cluster.delays.deaf = cluster.leader();
        let pause = run(&mut cluster, 2000);
        assert!(pause <= 4 * ELECTION_TIMEOUT, "{pause} ms");
    });
}

#[test]
fn sudden_slow_links_cost_one_short_election() {
    run_seeds(20, |seed| {
        let mut cluster = start(seed, (0..=0, 350..=350));
        let (leader, term) = (cluster.leader(), highest_term(&cluster));
        let pause = run(&mut cluster, 4000);
        // The late answers, the wait for the others, the votes, and a commit.
        assert!(pause <= 3 * 700 + 2 * ELECTION_TIMEOUT, "{pause} ms");
        assert_eq!((cluster.leader(), highest_term(&cluster)), (leader, term.map(|term| term + 1)));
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
    with_each_slowness(|cluster, bound| {
        run(cluster, bound);
        cluster.delays.slowness = QUICK;
        run(cluster, 5000);
        kill_leader(cluster);
        assert!(run(cluster, 2000) <= 600);
    });
}

/// Nodes give a transfer time by the commits that they have measured. Only where syncs vary widely can a
/// later sync be longer than those. The transfer may then time out, or end at another voter.
#[test]
fn transfer_under_shared_slowness_reaches_its_target_unless_sync_surprises() {
    with_each_slowness(|cluster, bound| {
        run(cluster, bound);
        let leader = cluster.leader().unwrap();
        let target = cluster.node(leader).transfer(None).ok();
        cluster.dispatch(leader);
        let (end, mut has_surprise) = (cluster.now + bound / 2, false);
        while cluster.now < end && cluster.leader() != target {
            has_surprise |= has_surprising_sync(cluster);
            step(cluster);
        }
        let is_reached = cluster.leader() == target;
        assert!(target.is_some() && (is_reached || has_surprise));
        let rest = end - cluster.now;
        run(cluster, rest);
        assert!(!is_reached || cluster.leader() == target, "the target does not stay");
        if !is_reached {
            assert!(run(cluster, bound) < bound / 2, "writes do not go on");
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

fn cluster_after_slow_commits() -> Cluster<RandomDelays> {
    let mut cluster = start(1, (1000..=1000, 0..=0));
    run(&mut cluster, 5000);
    assert!(cluster.nodes.values().all(|it| it.node.commit_latency().as_secs() >= 1));
    cluster
}

#[test]
fn commit_latency_is_reset_only_by_far_quicker_commit() {
    for (sync, expected) in [(20, 20..=20), (200, 500..=2000)] {
        let mut cluster = cluster_after_slow_commits();
        cluster.delays.slowness = (sync..=sync, 0..=0);
        run(&mut cluster, 3000);
        for node in cluster.nodes.values() {
            let latency = node.node.commit_latency().as_millis();
            assert!(expected.contains(&latency), "{latency} ms with syncs of {sync} ms");
        }
    }
}

#[test]
fn commit_latency_without_further_commits_is_forgotten() {
    for TestNode { mut node, now, .. } in cluster_after_slow_commits().nodes.into_values() {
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
