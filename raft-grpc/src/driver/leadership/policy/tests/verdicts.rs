//! The policy's verdicts on this node and on the other voters.

use raft_env::sync::lock;

use super::*;

#[test]
fn voter_with_several_troubles_is_ineligible_for_the_gravest() {
    use Unfit::{DiskFull, Forwarding, LargePackets, NewConnections};
    for (reported, loses_large_packets, expected) in [
        (Some(DiskFull), true, DiskFull),
        (Some(Forwarding), true, LargePackets),
        (Some(Forwarding), false, Forwarding),
        (None, false, NewConnections),
    ] {
        let policy = policy_after(0, |it| {
            it.reports[0].unfit = reported;
            let link = it.seen.links.get_mut(&n(2)).unwrap();
            link.loses_large_packets = loses_large_packets;
            link.fails_to_connect_anew = true;
        });
        assert_eq!(Vec::from_iter(policy.voters().map(|it| it.unfit)), [Some(expected), None]);
    }
}

#[test]
fn voter_that_is_not_known_to_be_behind_is_eligible() {
    let rows: [(&str, Trouble); 4] = [
        ("it has acknowledged nothing yet", |it| it.seen.status.peers[0].match_index = LogIndex(0)),
        ("nothing commits", Check::stop_commits),
        ("all apply one entry late", |it| it.set_applied(&[1, 2, 3], 1 + it.ms / 100)),
        ("it has just the entry at which the leader hangs", |it| {
            it.set_applied(&[1], 1);
            it.set_applied(&[2], 2);
        }),
    ];
    for (name, trouble) in rows {
        assert!(policy_after(3000, trouble).voters().all(|it| it.unfit.is_none()), "{name}");
    }
}

#[test]
fn standstill_that_all_share_is_stall_only_if_long_and_unusual() {
    let hang = |it: &mut Check| it.set_applied(&[1, 2, 3], 1);
    assert_eq!(policy_after(5900, hang).stall(), None);
    for (snapshot_index, expected) in [(1, Some(Stall::Apply)), (2, None)] {
        let policy = policy_after(6000, |it| {
            hang(it);
            let position = LogPosition::new(Term(1), LogIndex(snapshot_index));
            it.seen.status.snapshot =
                Some(SnapshotId { position, length: 1, digest: Default::default() });
        });
        assert_eq!(policy.stall(), expected, "with a snapshot at {snapshot_index}");
    }
    for (latency, expected) in [(2, Some(Stall::Commit)), (3, None)] {
        let policy = policy_after(6000, |it| {
            it.stop_commits();
            it.seen.commit_latency = Duration::from_secs(latency);
        });
        assert_eq!(policy.stall(), expected, "commits take {latency} s");
    }
}

#[test]
fn stopping_node_says_so_unless_it_has_an_obstacle() {
    for (is_full, stopping, afterwards) in
        [(false, Unfit::Stopping, None), (true, Unfit::DiskFull, Some(Unfit::DiskFull))]
    {
        let policy = policy_after(0, |it| it.seen.is_disk_full = is_full);
        policy.on_stopping();
        assert_eq!(*lock(&policy.shared_verdict()), Some(stopping));
        policy.on_transfer_failed();
        assert_eq!(*lock(&policy.shared_verdict()), afterwards);
    }
}

#[test]
fn new_role_voids_reports_and_needs_check() {
    let mut policy = policy_after(0, |_| {});
    policy.on_role(at(1), None, 0);
    assert_eq!((policy.voters().count(), policy.needs_timer()), (0, true));
}

#[test]
fn short_release_by_budget_counts_only_if_log_moves() {
    // The budget releases the group at each full second.
    let rows: [(&str, Trouble, bool); 6] = [
        ("nothing moves", |_| {}, true),
        ("it grows", |it| it.seen.status.last.index = LogIndex(1 + it.ms / 1000), false),
        ("it shrinks", |it| it.seen.status.base.index = LogIndex(it.ms / 1000), false),
        ("it shrinks earlier", |it| it.seen.status.base.index = LogIndex(it.ms / 1500), false),
        (
            "it grows just before it is held back again",
            |it| it.seen.status.last.index = LogIndex(1 + (it.ms + 900) / 1000),
            false,
        ),
        (
            "it takes only a new leader's entry",
            |it| it.seen.status.last.index = LogIndex(1 + it.ms / 2500),
            true,
        ),
    ];
    for (name, change, is_ineligible) in rows {
        for end_ms in [2900, 3000] {
            let policy = policy_after(end_ms, |it| {
                it.keep_log_still();
                it.seen.is_throttled = it.ms % 1000 > 0;
                change(it);
            });
            assert_eq!(
                policy.unfit() == Some(Unfit::LogBudget),
                is_ineligible,
                "{name}, at {end_ms}"
            );
        }
    }
}
