//! When the policy wants a check, and when an idle group may sleep.

use super::*;

#[test]
fn check_is_due_at_intervals_and_at_once_after_news() {
    let mut policy = policy_after(0, |_| {});
    assert!(!policy.is_due(at(99), false) && policy.is_due(at(100), false));
    assert!(policy.is_due(at(1), true), "the disk has filled");

    let mut report = Check::healthy(0).reports[0];
    policy.on_report_to_leader(at(1), n(2), report);
    assert!(!policy.is_due(at(1), false), "the report is the same");
    report.unfit = Some(Unfit::DiskFull);
    policy.on_report_to_leader(at(1), n(2), report);
    assert!(policy.is_due(at(1), false));
}

#[test]
fn released_group_sleeps_only_once_its_throttling_is_forgotten() {
    let throttled_at_first: Trouble = |it| {
        it.keep_log_still();
        it.seen.is_throttled = it.ms <= 1000;
    };
    assert!(policy_after(2900, throttled_at_first).needs_timer());
    let mut policy = policy_after(3000, throttled_at_first);
    assert!(!policy.needs_timer());
    policy.on_wake(at(9000));
    check(&mut policy, 9100, |it| {
        it.keep_log_still();
        it.seen.is_throttled = true;
    });
    assert_eq!(policy.unfit(), None);
}

#[test]
fn idle_group_needs_timer_only_while_time_can_change_its_verdict() {
    let rows: [(&str, Trouble, bool); 5] = [
        ("no trouble", |_| {}, false),
        ("full disk", |it| it.seen.is_disk_full = true, false),
        ("held back", |it| it.seen.is_throttled = true, true),
        ("the disk begins to lag", |it| it.seen.is_disk_overtaken = it.ms == 6000, true),
        ("nothing commits", Check::stop_commits, true),
    ];
    for (name, trouble, expected) in rows {
        assert_eq!(policy_after(6000, trouble).needs_timer(), expected, "{name}");
    }
}

#[test]
fn unreached_leader_probes_for_a_limited_time() {
    let mut policy = policy();
    policy.on_unreached(at(0));
    for (ms, is_probing) in [(8000, true), (8100, false)] {
        check(&mut policy, ms, |_| {});
        assert_eq!(policy.needs_timer(), is_probing, "at {ms} ms");
    }
}

#[test]
fn idle_leader_needs_heartbeats_only_if_nothing_else_would_tell_it_of_a_change() {
    // With node 3 up, and down, for the failure detector.
    let rows: [(&str, Trouble, [bool; 2]); 6] = [
        ("no trouble", |_| {}, [false, true]),
        ("a voter is silent", Check::silence_node_3, [true, false]),
        (
            "a voter reports trouble",
            |it| it.reports[1].unfit = Some(Unfit::DiskFull),
            [false, true],
        ),
        ("a voter lags", |it| it.set_applied(&[3], 1), [true, true]),
        ("a preferred voter waits", |it| it.reports[1].priority = Some(2), [true, true]),
        ("a voter could relieve it", |it| it.seen.is_disk_full = true, [true, true]),
    ];
    for (name, trouble, expected) in rows {
        let policy = policy_after(1000, trouble);
        let needs =
            [false, true].map(|is_down| policy.needs_heartbeats(|id| is_down && id == n(3)));
        assert_eq!(needs, expected, "{name}");
    }
}
