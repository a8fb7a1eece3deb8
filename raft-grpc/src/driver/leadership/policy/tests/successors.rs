//! Which voter leads next, and when.

use super::*;

#[test]
fn successor_among_equals_has_longest_log() {
    let mut seen = Check::healthy(0).seen;
    seen.status.peers[0].match_index = LogIndex(1);
    assert_eq!(policy_after(0, |_| {}).choose_successor(&seen, None), Some((n(3), None)));
}

#[test]
fn eligible_voter_of_any_priority_is_wanted_before_ineligible_one() {
    for (priority, preference) in [(0, 1), (255, 256)] {
        let policy = policy_after(0, |it| {
            it.reports[0].priority = Some(priority);
            it.reports[1].unfit = Some(Unfit::DiskFull);
        });
        assert_eq!(Vec::from_iter(policy.preferences()), [(n(2), preference), (n(3), 0)]);
    }
}

#[test]
fn leader_among_equals_hands_over_only_to_spread_groups() {
    for (spreads, group, to) in
        [(false, 1, None), (true, 0, None), (true, 1, Some(2)), (true, 3, Some(3))]
    {
        let mut config = config();
        config.spread_leaders = spreads;
        let all = decisions(&mut Policy::new(&config, GroupId(group), 0), |_| {});
        assert_eq!(all.first().map(|it| it.1), to.map(n).map(HandOverByPriority), "group {group}");
    }
}

#[test]
fn preferred_voter_waits_longer_only_after_short_tenure_that_failed() {
    let prefer = |it: &mut Check| {
        it.reports[1].priority = Some(2);
        it.seen.status.membership_index = it.seen.status.commit; // That change has ended.
    };
    for (tenure, last_report, wait) in
        [(1000, None, 12_000), (1000, Some(Unfit::Stopping), 6000), (600_000, None, 6000)]
    {
        let mut policy = policy_after(6000, prefer);
        policy.on_role(at(6000), Some(n(3)), 0);
        let end = 6000 + tenure;
        policy.on_report(
            n(3),
            PeerProgress { unfit: last_report, ..Check::healthy(end).reports[1] },
            true,
        );
        policy.on_role(at(end), Some(n(1)), 0);
        let mut waits = (0..20_000).step_by(1000);
        let waited =
            waits.find(|ms| check(&mut policy, end + ms, prefer) != LeadershipDecision::Stay);
        assert_eq!(waited, Some(wait), "after {tenure} ms, with {last_report:?}");
    }
}

#[test]
fn ineligible_follower_without_new_election_campaigns_after_head_start_and_jitter() {
    let mut policy = policy_after(1000, |it| {
        it.seen.is_disk_full = true;
        it.seen.status.role = RoleKind::Follower;
    });
    policy.on_role(at(1000), None, 128);
    let earliest = head_start_end(&mut policy, &Check::healthy(1000).seen);
    assert_eq!(earliest, Some(at(1200 + 150)));
}
