//! Each row holds one trouble at the leader of three voters, and gives the first decision with its time.

use raft_core::{
    Config, LogIndex, LogPosition, Membership, Node, PeerStatus, Restored, RoleKind, SnapshotId,
    Term, Timestamp,
};

use super::LeadershipDecision::{HandOverAsIneligible, HandOverByPriority, StepDown};
use super::*;

mod successors;
mod timers;
mod verdicts;

fn n(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn at(ms: u64) -> Moment {
    Moment::from_nanos(ms * 1_000_000)
}

/// The input of one check at node 1. Without trouble, all nodes apply one entry for each check.
struct Check {
    ms: u64,
    seen: LeadershipObservation,
    /// Those of nodes 2 and 3.
    reports: [PeerProgress; 2],
}

impl Check {
    fn healthy(ms: u64) -> Self {
        let restored = Restored::empty(Membership::new([1, 2, 3].map(n)).unwrap());
        let mut status = Node::new(Config::new(n(1), 1), restored, at(0)).unwrap().status();
        status.role = RoleKind::Leader;
        status.last = LogPosition::new(Term(1), LogIndex(2 + ms / 100));
        status.commit = status.last.index;
        status.applied = status.last.index;
        for id in [2, 3] {
            let mut peer = PeerStatus::new(n(id));
            peer.match_index = status.last.index;
            peer.recently_active = true;
            status.peers.push(peer);
        }
        let report = PeerProgress {
            snapshot_window_bytes: 0,
            applied: status.last,
            timestamp: Timestamp(0),
            unfit: None,
            priority: Some(1),
        };
        let seen = LeadershipObservation {
            now: at(ms),
            status,
            election_timeout: Duration::from_millis(300),
            commit_latency: Duration::ZERO,
            is_disk_overtaken: false,
            is_disk_full: false,
            awaits_segment: false,
            is_throttled: false,
            cannot_forward: false,
            links: [2, 3].map(|id| (n(id), Default::default())).into(),
        };
        Self { ms, seen, reports: [report; 2] }
    }

    fn set_applied(&mut self, nodes: &[usize], index: u64) {
        for &node in nodes {
            match node {
                1 => self.seen.status.applied = LogIndex(index),
                _ => self.reports[node - 2].applied.index = LogIndex(index),
            }
        }
    }

    fn stop_commits(&mut self) {
        self.seen.status.commit = LogIndex(1);
        self.set_applied(&[1, 2, 3], 1);
        for peer in &mut self.seen.status.peers {
            peer.match_index = LogIndex(1);
        }
    }

    fn keep_log_still(&mut self) {
        self.stop_commits();
        self.seen.status.last.index = LogIndex(1);
    }

    fn lose_entries(&mut self) {
        self.stop_commits();
        for link in self.seen.links.values_mut() {
            link.is_stalled = true;
        }
    }

    fn silence_node_3(&mut self) {
        self.seen.status.peers[1].recently_active = false;
    }
}

type Trouble = fn(&mut Check);

/// The name, the trouble, and the first decision with its time in milliseconds.
type Row = (&'static str, Trouble, Option<(u64, LeadershipDecision)>);

fn config() -> NodeConfig {
    NodeConfig::new("test", n(1), "data", ([0; 4], 0).into(), Default::default())
}

fn policy() -> Policy {
    Policy::new(&config(), GroupId(0), 0)
}

fn check(policy: &mut Policy, ms: u64, trouble: impl Fn(&mut Check)) -> LeadershipDecision {
    let mut check = Check::healthy(ms);
    trouble(&mut check);
    for (peer, report) in [2, 3].into_iter().zip(check.reports) {
        policy.on_report(n(peer), report, true);
        policy.on_report_to_leader(at(ms), n(peer), report);
    }
    let decision = policy.decide(&check.seen);
    if let HandOverAsIneligible(to, _) | HandOverByPriority(to) = decision {
        policy.on_handover_begun(&check.seen, to);
    }
    decision
}

fn policy_after(end_ms: u64, trouble: impl Fn(&mut Check)) -> Policy {
    let mut policy = policy();
    for ms in (0..=end_ms).step_by(100) {
        check(&mut policy, ms, &trouble);
    }
    policy
}

/// The decisions of 40 seconds. No handover succeeds.
fn decisions(policy: &mut Policy, trouble: Trouble) -> Vec<(u64, LeadershipDecision)> {
    let mut decisions = Vec::new();
    for ms in (0..=40_000).step_by(100) {
        let decision = check(policy, ms, trouble);
        if decision != LeadershipDecision::Stay {
            decisions.push((ms, decision));
        }
    }
    decisions
}

/// The end of the head start, if there has been one, at a node that has never heard another leader.
fn head_start_end(policy: &mut Policy, seen: &LeadershipObservation) -> Option<Moment> {
    let &LeadershipObservation { now, election_timeout, commit_latency, .. } = seen;
    policy.extend_head_start(Timing { now, led_until: at(0), election_timeout, commit_latency });
    Some(policy.earliest_campaign()).filter(|&end| end > at(0))
}

fn assert_rows(rows: &[Row]) {
    for (name, trouble, expected) in rows {
        assert_eq!(decisions(&mut policy(), *trouble).first(), expected.as_ref(), "{name}");
    }
}

#[test]
fn leader_that_commits_nothing_steps_down_only_for_a_majority() {
    assert_rows(&[
        ("no trouble", |_| {}, None),
        ("entries are lost", Check::lose_entries, Some((2000, StepDown(Stall::Replication)))),
        (
            "entries are lost, and a voter is silent",
            |it| {
                it.lose_entries();
                it.silence_node_3();
            },
            Some((6000, StepDown(Stall::Replication))),
        ),
        ("no disk stores them", Check::stop_commits, None),
        (
            "one voter stores them, and the other waits for a snapshot from the hung disk",
            |it| {
                it.stop_commits();
                it.seen.status.durable = LogIndex(1);
                it.seen.status.peers[0].match_index = LogIndex(2);
                it.seen.status.peers[1].replication_state =
                    raft_core::ReplicationState::Snapshot { held: 0 };
            },
            Some((6000, StepDown(Stall::Commit))),
        ),
        (
            "one voter stores them, and the other is silent",
            |it| {
                it.stop_commits();
                it.silence_node_3();
                it.seen.status.peers[0].match_index = LogIndex(2);
            },
            Some((6000, StepDown(Stall::Commit))),
        ),
    ]);
}

#[test]
fn step_down_that_may_be_in_vain_waits_for_end_of_probation() {
    let all = decisions(&mut policy(), |it| {
        it.lose_entries();
        it.silence_node_3();
    });
    assert_eq!(Vec::from_iter(all.iter().map(|it| it.0)), [6000, 36_300]);
}

#[test]
fn unreached_leader_steps_down_only_if_its_own_links_are_bad() {
    for (bad_links, expected) in [(1, LeadershipDecision::Stay), (2, StepDown(Stall::Replication))]
    {
        let (mut policy, mut seen) = (policy(), Check::healthy(0).seen);
        for link in seen.links.values_mut().take(bad_links) {
            link.loses_large_packets = true;
        }
        assert_eq!(policy.decide(&seen), LeadershipDecision::Stay);
        policy.on_unreached(at(0));
        assert_eq!(policy.decide(&seen), expected);
    }
}

#[test]
fn leader_without_room_hands_over_to_best_eligible_voter() {
    let to = |id| Some((0, HandOverAsIneligible(n(id), Unfit::DiskFull)));
    assert_rows(&[
        ("full disk", |it| it.seen.is_disk_full = true, to(2)),
        (
            "a voter is preferred",
            |it| {
                it.seen.is_disk_full = true;
                it.reports[1].priority = Some(2);
            },
            to(3),
        ),
        (
            "a voter cannot forward",
            |it| {
                it.seen.is_disk_full = true;
                it.reports[0].unfit = Some(Unfit::Forwarding);
            },
            to(3),
        ),
        (
            "only that voter answers",
            |it| {
                it.seen.is_disk_full = true;
                it.reports[0].unfit = Some(Unfit::Forwarding);
                it.silence_node_3();
            },
            to(2),
        ),
        (
            "no voter is eligible",
            |it| {
                it.seen.is_disk_full = true;
                it.reports[0].unfit = Some(Unfit::DiskFull);
                it.silence_node_3();
            },
            None,
        ),
        (
            "held back",
            |it| it.seen.is_throttled = true,
            Some((2000, HandOverAsIneligible(n(2), Unfit::LogBudget))),
        ),
        ("short backpressure", |it| it.seen.is_throttled = it.ms % 2000 > 0, None),
    ]);
}

#[test]
fn leader_without_next_segment_hands_over_only_after_long_standstill() {
    fn wait(check: &mut Check) {
        check.keep_log_still();
        check.seen.awaits_segment = true;
    }
    assert_rows(&[
        ("it waits", wait, Some((6000, HandOverAsIneligible(n(2), Unfit::SlowDisk)))),
        ("its log grows meanwhile", |it| it.seen.awaits_segment = true, None),
        (
            "commits are slow",
            |it| {
                wait(it);
                it.seen.commit_latency = Duration::from_millis(2500);
            },
            Some((7500, HandOverAsIneligible(n(2), Unfit::SlowDisk))),
        ),
        (
            "the others wait too",
            |it| {
                wait(it);
                it.reports[0].unfit = Some(Unfit::SlowDisk);
                it.reports[1].unfit = Some(Unfit::SlowDisk);
            },
            None,
        ),
    ]);
}

#[test]
fn failed_handover_is_followed_by_pause_and_other_target() {
    let all = decisions(&mut policy(), |it| it.seen.is_disk_full = true);
    let to = |id| HandOverAsIneligible(n(id), Unfit::DiskFull);
    assert_eq!(all[..3], [(0, to(2)), (2000, to(3)), (4000, to(2))]);
}

#[test]
fn leader_that_applies_late_hands_over_only_to_better_voter() {
    let to = |id, ms| Some((ms, HandOverAsIneligible(n(id), Unfit::StateMachine)));
    assert_rows(&[
        ("it hangs", |it| it.set_applied(&[1], 1), to(2, 2100)),
        ("a voter hangs too", |it| it.set_applied(&[1, 2], 1), to(3, 2100)),
        ("it is slow", |it| it.set_applied(&[1], it.ms / 1000), to(2, 4100)),
        (
            "it restores a snapshot",
            |it| {
                it.set_applied(&[1], 0);
                it.seen.status.snapshot = Some(SnapshotId {
                    position: it.seen.status.last,
                    length: 1,
                    digest: Default::default(),
                });
            },
            to(2, 2100),
        ),
        (
            "all hang for 3 s, and it goes on",
            |it| it.set_applied(if it.ms < 3000 { &[1, 2, 3] } else { &[1] }, 1),
            to(2, 6000),
        ),
        (
            "all hang for 30 s, and it goes on",
            |it| it.set_applied(if it.ms < 30_000 { &[1, 2, 3] } else { &[1] }, 1),
            to(2, 34_000),
        ),
        (
            "a voter is hardly quicker",
            |it| {
                it.set_applied(&[1], it.ms / 1000);
                it.set_applied(&[2], 1 + it.ms / 1000);
            },
            to(3, 4100),
        ),
        ("all hang", |it| it.set_applied(&[1, 2, 3], 1), None),
        ("all are slow", |it| it.set_applied(&[1, 2, 3], it.ms / 1000), None),
        (
            "it is a second behind",
            |it| it.set_applied(&[1], it.ms.saturating_sub(1000) / 100),
            None,
        ),
    ]);
}

#[test]
fn preferred_voter_gets_role_only_when_settled() {
    assert_rows(&[
        (
            "it is eligible",
            |it| it.reports[1].priority = Some(2),
            Some((6000, HandOverByPriority(n(3)))),
        ),
        (
            "the leader's disk stalls often",
            |it| {
                it.reports[1].priority = Some(2);
                it.seen.is_disk_overtaken = it.ms % 1000 >= 700;
            },
            Some((6000, HandOverByPriority(n(3)))),
        ),
        (
            "it is silent now and then",
            |it| {
                it.reports[1].priority = Some(2);
                it.seen.status.peers[1].recently_active = it.ms % 5000 > 0;
            },
            None,
        ),
        (
            "it applies nothing",
            |it| {
                it.reports[1].priority = Some(2);
                it.set_applied(&[3], 1);
            },
            None,
        ),
        (
            "it stores nothing",
            |it| {
                it.reports[1].priority = Some(2);
                it.seen.status.peers[1].match_index = LogIndex(1);
            },
            None,
        ),
        (
            "the members change",
            |it| {
                it.reports[1].priority = Some(2);
                it.seen.status.membership_index = it.seen.status.commit.next();
            },
            None,
        ),
        (
            "the joint phase of a change is committed",
            |it| {
                it.reports[1].priority = Some(2);
                let members = &mut it.seen.status.membership;
                *members = members.toward(&Membership::new([1, 3, 4].map(n)).unwrap());
            },
            None,
        ),
    ]);
}

#[test]
fn preferred_voter_that_does_not_take_over_waits_twice_as_long() {
    let all = decisions(&mut policy(), |it| it.reports[1].priority = Some(2));
    assert_eq!(Vec::from_iter(all.iter().map(|it| it.0)), [6000, 18_000]);
}

#[test]
fn follower_with_obstacle_lets_others_campaign_first() {
    let rows: [(Trouble, u8, Option<u64>); 4] = [
        (|_| {}, 1, None),
        (|_| {}, 0, Some(600)),
        (|it| it.seen.cannot_forward = true, 1, None),
        (|it| it.seen.is_disk_full = true, 1, Some(1200)),
    ];
    for (trouble, priority, expected) in rows {
        let (mut policy, mut check) = (policy(), Check::healthy(0));
        policy.handover.priority = priority;
        check.seen.status.role = RoleKind::Follower;
        trouble(&mut check);
        assert_eq!(policy.decide(&check.seen), LeadershipDecision::Stay);
        let earliest = head_start_end(&mut policy, &check.seen);
        assert_eq!(earliest, expected.map(at));
    }
}

#[test]
fn overtaken_node_is_ineligible_until_it_keeps_up() {
    let rows: [(Trouble, Unfit, [u64; 2]); 2] = [
        (|it| it.set_applied(&[1], it.ms / 400), Unfit::StateMachine, [2900, 30_000]),
        (|it| it.seen.is_disk_overtaken = it.ms % 1000 >= 300, Unfit::SlowDisk, [2300, 31_900]),
    ];
    for (trouble, reason, [begin, end]) in rows {
        let (mut policy, mut changes) = (policy(), Vec::new());
        for ms in (0..40_000).step_by(100) {
            let (mut check, before) = (Check::healthy(ms), policy.unfit());
            check.seen.status.role = RoleKind::Follower;
            if ms < 30_000 {
                trouble(&mut check);
            }
            policy.on_report(n(2), check.reports[0], true);
            policy.decide(&check.seen);
            assert_eq!(policy.stall(), None, "it makes progress");
            if policy.unfit() != before {
                changes.push((ms, policy.unfit()));
            }
        }
        assert_eq!(changes, [(begin, Some(reason)), (end, None)]);
    }
}

#[test]
fn voter_that_is_one_slow_commit_behind_is_eligible() {
    let all = decisions(&mut policy(), |it| {
        it.reports[1].priority = Some(2);
        it.seen.commit_latency = Duration::from_secs(1);
        it.set_applied(&[3], it.ms.saturating_sub(1000) / 100);
    });
    assert_eq!(all.first(), Some(&(6000, HandOverByPriority(n(3)))));
}

#[test]
fn head_start_of_ineligible_node_begins_anew_after_each_election_of_others() {
    let (mut policy, mut check) = (policy(), Check::healthy(9000));
    check.seen.is_disk_full = true;
    check.seen.commit_latency = Duration::from_secs(4);
    check.seen.status.role = RoleKind::Follower;
    check.seen.status.leader = None;
    check.seen.status.term = Term(2);
    policy.decide(&check.seen);
    let earliest = head_start_end(&mut policy, &check.seen);
    assert_eq!(earliest, Some(at(9000 + 2000 + 1200 + 4000)));
}

#[test]
fn head_start_after_step_down_grows_while_others_campaign() {
    let mut policy = policy();
    let mut earliest_campaign = |ms, role, term| {
        let mut check = Check::healthy(ms);
        check.lose_entries();
        check.seen.status.role = role;
        check.seen.status.term = Term(term);
        policy.decide(&check.seen);
        head_start_end(&mut policy, &check.seen)
    };
    assert_eq!(earliest_campaign(0, RoleKind::Leader, 1), None);
    assert_eq!(earliest_campaign(2000, RoleKind::Leader, 1), Some(at(2300 + 1200)));
    assert_eq!(earliest_campaign(3000, RoleKind::Follower, 2), Some(at(3000 + 2400)));
    assert_eq!(earliest_campaign(4000, RoleKind::Follower, 3), Some(at(4000 + 4800)));
    assert_eq!(earliest_campaign(5000, RoleKind::Follower, 4), Some(at(5000 + 4800)));
    assert_eq!(earliest_campaign(33_000, RoleKind::Follower, 5), Some(at(5000 + 4800)));
}

fn lose_entries_beside_silent_voter(check: &mut Check) {
    check.lose_entries();
    check.silence_node_3();
}

fn lose_role(check: &mut Check) {
    check.stop_commits();
    check.seen.status.role = RoleKind::Follower;
}

#[test]
fn leader_that_loses_quorum_after_lost_entries_lets_others_campaign_first() {
    // The trouble after three seconds of lost entries, and the last moment at which the node led in vain.
    let rows: [(&str, Trouble, Option<u64>); 4] = [
        ("the loss", lose_role, Some(3000)),
        ("the links seem to recover", Check::stop_commits, Some(5000)),
        (
            "a short further term",
            |it| if it.ms < 4000 { lose_role(it) } else { it.stop_commits() },
            Some(5000),
        ),
        ("entries commit", |_| {}, None),
    ];
    for (name, then, led_until) in rows {
        let mut policy = policy_after(5100, |it| match it.ms {
            ..=3000 => lose_entries_beside_silent_voter(it),
            3001..=5000 => then(it),
            _ => lose_role(it),
        });
        // The core counts only the time under other leaders.
        let earliest = head_start_end(&mut policy, &Check::healthy(5100).seen);
        assert_eq!(earliest, led_until.map(|ms| at(ms + 300 + 1200)), "{name}");
    }
}

#[test]
fn leader_that_is_elected_again_after_lost_quorum_still_steps_down() {
    let all = decisions(&mut policy(), |it| match it.ms {
        3000..5000 => lose_role(it),
        _ => lose_entries_beside_silent_voter(it),
    });
    assert_eq!(all.first(), Some(&(11_000, StepDown(Stall::Replication))));
}
