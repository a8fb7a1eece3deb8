//! The address book: the newest version counts, and an overruled address is still tried.

use raft_core::DirectoryId;
use raft_core::transport::{Contact, Contacts};
use raft_tests::builders::n;

fn contact(address: &str, version: u64) -> Contact {
    Contact { address: address.into(), version, ..Contact::default() }
}

/// The book of node 1, which remembers node 2, and has node 3 in its configuration.
fn book() -> Contacts {
    let configured = [(n(3), "configured".into())].into();
    Contacts::new(n(1), contact("own", 0), configured, [(n(2), contact("old", 5))].into(), Some(5))
}

/// The address of the first call, and the other one that is tried after failures.
fn addresses(book: &Contacts, id: u64) -> [&str; 2] {
    [0, 3].map(|failures| book.address(n(id), failures).expect("a known node"))
}

#[test]
fn merge_takes_newer_version_and_keeps_tie_as_alternative() {
    for (id, version, expected) in [
        (2, 4, ["old", "old"]),
        (2, 5, ["old", "told"]),
        (2, 6, ["told", "told"]),
        (3, 0, ["configured", "configured"]),
        (4, 0, ["told", "told"]),
    ] {
        let mut book = book();
        let has_changed = book.merge(vec![(n(id), contact("told", version))]);
        assert_eq!((addresses(&book, id), has_changed), (expected, expected[0] == "told"));
    }
}

#[test]
fn own_address_outbids_newer_version_of_peer() {
    let mut book = book();
    assert!(book.merge(vec![(n(1), contact("former", 9))]));
    assert_eq!(book.all()[&n(1)], contact("own", 10));
}

#[test]
fn full_book_takes_updates_but_no_new_nodes() {
    let mut book = book();
    book.merge((4..).take(Contacts::MAX).map(|id| (n(id), contact("", 1))).collect());
    assert_eq!(book.all().len(), Contacts::MAX);
    assert!(book.merge(vec![(n(2), contact("new", 6))]));
}

#[test]
fn announced_address_is_alternative_until_node_answers_there() {
    let mut book = book();
    book.record_address(n(2), "new");
    assert!(!book.merge(vec![(n(2), contact("old", 5))]));
    assert_eq!(addresses(&book, 2), ["old", "new"]);
    assert!(book.update_address(n(2), "old", "new"));
    assert_eq!(addresses(&book, 2), ["new", "old"]);
}

#[test]
fn operator_sets_peer_with_new_version_for_each_change() {
    let mut book = book();
    assert!(!book.set(n(1), "new", ""));
    assert!(book.set(n(2), "old", "note"));
    assert!(book.set(n(2), "new", ""));
    assert!(!book.set(n(2), "new", "note"));
    assert_eq!(book.all()[&n(2)], Contact { metadata: "note".into(), ..contact("new", 7) });
}

#[test]
fn note_of_peer_changes_without_new_version() {
    let mut book = book();
    assert_eq!([1, 2, 2].map(|id| book.record_metadata(n(id), "note")), [false, true, false]);
    assert_eq!(book.all()[&n(2)], Contact { metadata: "note".into(), ..contact("old", 5) });
}

#[test]
fn directory_is_forgotten_only_for_chosen_nodes() {
    let mut book = book();
    book.record_directory(n(2), DirectoryId::new(20));
    assert_eq!([3, 2, 2].map(|id| book.forget_directories(|it| it == n(id))), [false, true, false]);
}

#[test]
fn own_version_rises_at_start_despite_clock_that_is_behind() {
    let remembered = [(n(1), contact("old", 9))].into();
    let book = Contacts::new(n(1), contact("own", 0), [].into(), remembered, Some(5));
    assert_eq!(book.all()[&n(1)].version, 10);
}

#[test]
fn answer_at_known_address_or_to_outdated_call_changes_nothing() {
    for (before, there) in [("old", "old"), ("older", "new")] {
        let mut book = book();
        assert!(!book.update_address(n(2), before, there));
        assert_eq!(addresses(&book, 2), ["old", "old"]);
    }
}
