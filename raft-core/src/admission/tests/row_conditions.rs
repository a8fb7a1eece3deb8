//! Peers that meet all conditions of a row in the table of verdicts, except one.

use core::assert_matches;

use super::*;

/// Row 1.
#[test]
fn single_group_refuses_other_cluster() {
    let of_cluster = |it| [(2, members(&[1, 2], &[]).named(Some(directory(it)), []))];
    let one = Peer::new(1, &of_cluster(10)).admission;
    let admit = |it| one.admit_to_any_group(&Peer::new(2, &of_cluster(it)).hello(), None);
    assert_eq!(admit(10), Ok(()));
    assert_matches!(admit(77), Err(AdmissionError::OtherCluster { .. }));
}

/// Row 2.
#[test]
fn restored_cluster_admits_learner_and_named_voter_without_its_id() {
    let cluster = Some(DirectoryId::of_restored_cluster(5 << 64));
    let restored = members(&[1, 2], &[3]).named(cluster, [(id(2), directory(20))]);
    let one = Peer::new(1, &[(77, restored)]);
    for number in [2, 3] {
        assert_eq!(one.admits(&Peer::new(number, &[(0, members(&[1], &[]))])), Ok(()));
    }
}

/// Row 4.
#[test]
fn initial_learner_need_not_join() {
    let log = [(0, members(&[1, 2], &[3]))];
    assert_eq!(Peer::new(1, &log).admits(&Peer::new(3, &log)), Ok(()));
}

/// Row 4.
#[test]
fn learner_with_entries_need_not_join() {
    let log = [(9, members(&[1, 2], &[3]))];
    assert_eq!(Peer::new(1, &log).admits(&Peer::new(3, &log)), Ok(()));
}

/// Row 5.
#[test]
fn only_voter_is_displaced_only_with_own_lineage_and_if_listed() {
    let alone = |index| Peer::new(1, &[(index, members(&[1], &[]))]);
    let cluster = with_directories(&[2, 3], &[], &[]);
    let adding = Peer::new(2, &[(9, cluster.with_learner(id(1)).unwrap())]);
    assert_eq!(alone(2).admits(&adding), Err(AdmissionError::Replaced));
    assert_eq!(alone(2).admits(&Peer::new(2, &[(9, cluster)])), Err(AdmissionError::NonMember));
    assert_eq!(alone(0).admits(&adding), Ok(()));
    let mut joined = alone(2);
    joined.admission.mark_joined(GROUP);
    assert_eq!(joined.admits(&adding), Ok(()));
}

/// Row 5.
#[test]
fn named_node_is_not_displaced_by_peer_that_knows_its_predecessor() {
    let one = Peer::new(1, &[(9, with_directories(&[1, 2], &[], &[]))]).knowing_own_directory();
    let lagging = Peer::new(2, &[(2, with_directories(&[1, 2], &[], &[(1, 11)]))]);
    assert_eq!(one.admits(&lagging), Ok(()));
}

/// Row 6.
#[test]
fn unknown_peer_of_unnamed_cluster_needs_log_that_lists_both_nodes() {
    let log = [(0, members(&[1, 2], &[]))];
    for one in [Peer::new(1, &log), Peer::new(1, &log).knowing_own_directory()] {
        let admit = |members| one.admits(&Peer::new(4, &[(1, members)]));
        assert_eq!(admit(members(&[1, 2], &[4])), Ok(()));
        assert_eq!(admit(members(&[2, 4], &[])), Err(AdmissionError::NonMember));
        assert_eq!(admit(members(&[1, 2], &[])), Err(AdmissionError::NonMember));
    }
}

/// Row 6.
#[test]
fn log_of_unknown_voter_is_newer_from_index_of_committed_configuration() {
    let one = Peer::new(1, &[(9, with_directories(&[1, 2], &[], &[]))]);
    for (index, verdict) in [(8, Err(AdmissionError::NonMember)), (9, Ok(()))] {
        let four = Peer::new(4, &[(index, with_directories(&[1, 2, 4], &[], &[]))]);
        assert_eq!(one.admits(&four), verdict);
    }
}

/// Rows 6 and 10.
#[test]
fn voter_whose_newer_log_names_another_directory_for_it_is_refused() {
    let named = with_directories(&[1, 2], &[], &[]);
    let one = Peer::new(1, &[(2, named.clone())]);
    let copy = Peer::new(2, &[(9, named)]).with_directory_id(99);
    assert_eq!(one.admits(&copy), Err(AdmissionError::OtherDirectory));
}

/// Row 10.
#[test]
fn empty_log_binds_peer_to_its_directory_from_first_election() {
    let log = [(0, members(&[1, 2, 3], &[]))];
    let (mut one, wiped) = (Peer::new(1, &log).admission, Peer::new(2, &log).with_directory_id(99));
    for (term, verdict) in [(0, Ok(())), (1, Err(AdmissionError::OtherDirectory))] {
        one.on_term(GROUP, Term(term));
        assert_eq!(one.admit_inbound(&wiped.hello(), Some(directory(20))), verdict);
    }
}

/// Rows 10 and 11.
#[test]
fn named_log_lets_unnamed_peer_return_with_another_directory() {
    let one = Peer::new(1, &[(2, with_directories(&[1, 2], &[], &[]).with_voter(id(3)))]).admission;
    let wiped = Peer::new(3, &[(0, members(&[1, 2, 3], &[]))]).with_directory_id(99);
    assert_eq!(one.admit_outbound(&wiped.hello(), Some(directory(30))), Ok(()));
}
