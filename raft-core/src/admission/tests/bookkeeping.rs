//! What admission learns from the events of a log, and tells about its members.

use super::*;

fn initial_member() -> Admission {
    Peer::new(1, &[(0, members(&[1, 2, 3], &[]))]).admission
}

#[test]
fn initial_member_that_joins_or_gets_any_entry_may_not_bootstrap() {
    let events: [fn(&mut Admission); 5] = [
        |it| it.mark_joined(GROUP),
        |it| it.on_first_entry(GROUP),
        |it| it.on_members(GROUP, LogIndex(1), &members(&[1, 2], &[])),
        |it| it.on_snapshot(GROUP, LogIndex(1), &members(&[1, 2], &[])),
        |it| drop(it.on_committed(GROUP, LogIndex(1))),
    ];
    for (number, event) in events.into_iter().enumerate() {
        let mut one = initial_member();
        assert!(one.is_founder());
        event(&mut one);
        assert!(!one.is_founder() && !one.hello(None).groups[0].is_empty, "event {number}");
    }
}

#[test]
fn node_that_no_configuration_lists_may_not_bootstrap() {
    assert!(!Peer::new(1, &[]).admission.is_founder());
    assert!(!Peer::new(1, &[(0, members(&[2, 3], &[]))]).admission.is_founder());
}

#[test]
fn removal_from_before_start_is_not_reported() {
    let log = [(2, members(&[1, 2], &[])), (5, members(&[1], &[])), (6, members(&[1], &[2]))];
    assert!(Peer::new(1, &log).admission.on_committed(GROUP, LogIndex(6)).is_empty());
}

#[test]
fn overwritten_removal_is_not_reported() {
    let mut one = initial_member();
    one.on_members(GROUP, LogIndex(5), &members(&[1, 2], &[]));
    one.on_members(GROUP, LogIndex(5), &members(&[1, 2, 3], &[4]));
    assert!(one.on_committed(GROUP, LogIndex(5)).is_empty());
}

#[test]
fn membership_besides_group_counts_only_other_groups() {
    let mut one = Peer::new(1, &[(2, with_directories(&[1, 2, 3], &[], &[]))]).admission;
    one.on_members(GroupId(5), LogIndex(2), &with_directories(&[1, 2], &[], &[]));
    assert_eq!([2, 3].map(|it| one.is_named_besides(GROUP, id(it))), [true, false]);
}

#[test]
fn only_learner_without_directory_is_newcomer() {
    let members = members(&[1, 2], &[3, 4]).named(None, [(id(3), directory(30))]);
    let one = Peer::new(1, &[(2, members)]).admission;
    assert_eq!([2, 3, 4, 5].map(|it| one.is_joining(id(it))), [false, false, true, false]);
}

#[test]
fn former_member_has_number_of_newcomer_and_log_from_before_addition() {
    let before = with_directories(&[1, 2], &[], &[]);
    let added = before.with_learner(id(3)).unwrap();
    let one = Peer::new(1, &[(6, added.clone())]).admission;
    let is_former = |number, log| one.is_former_member(&Peer::new(number, &[log]).hello());
    assert!(is_former(3, (5, before.clone())));
    assert!(!is_former(2, (5, before)));
    assert!(!is_former(3, (0, members(&[1, 2], &[]))));
    assert!(!is_former(3, (6, added)));
    assert!(!is_former(3, (6, with_directories(&[1, 2], &[3], &[]))));
}

#[test]
fn hello_of_newly_named_node_has_index_of_entry_that_names_it() {
    let log = [(2, members(&[1, 2], &[])), (5, with_directories(&[1, 2], &[], &[]))];
    assert_eq!(Peer::new(1, &log).hello().groups[0].index, LogIndex(5));
}
