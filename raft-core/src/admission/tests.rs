//! Tests with nodes that exchange hellos, each with its own log.

mod bookkeeping;
mod row_conditions;

use core::assert_matches;

use super::*;

const GROUP: GroupId = GroupId(0);

fn id(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn directory(number: u128) -> DirectoryId {
    DirectoryId::new(number).unwrap()
}

fn members(voters: &[u64], learners: &[u64]) -> Membership {
    let ids = |ids: &[u64]| ids.iter().copied().map(id).collect::<Vec<_>>();
    Membership::from_parts(ids(voters), [], ids(learners)).unwrap()
}

/// Members whose directories have ten times their numbers, except for `others`.
fn with_directories(voters: &[u64], learners: &[u64], others: &[(u64, u128)]) -> Membership {
    let members = members(voters, learners);
    let others = others.iter().map(|&(number, it)| (id(number), directory(it)));
    let usual = members.nodes().map(|id| (id, directory(u128::from(id.get()) * 10)));
    let members = members.named(Some(directory(10)), others);
    members.named(None, usual.collect::<Vec<_>>())
}

struct Peer {
    admission: Admission,
    directory: DirectoryId,
}

impl Peer {
    /// A node whose log names these members; if the index is 0, the log is empty.
    fn new(number: u64, log: &[(u64, Membership)]) -> Self {
        let mut admission = Admission::new(id(number));
        let stack = log.iter().map(|(index, members)| (LogIndex(*index), members.clone()));
        admission.register(GROUP, stack.collect(), log.len() == 1 && log[0].0 == 0);
        Self { admission, directory: directory(u128::from(number) * 10) }
    }

    fn with_directory_id(self, number: u128) -> Self {
        Self { directory: directory(number), ..self }
    }

    fn knowing_own_directory(mut self) -> Self {
        self.admission.directory = Some(self.directory);
        self
    }

    fn hello(&self) -> Hello {
        self.admission.hello(Some(self.directory))
    }

    fn admits(&self, other: &Self) -> Result<(), AdmissionError> {
        self.admission.admit_inbound(&other.hello(), None)
    }
}

#[test]
fn member_with_wiped_directory_is_refused() {
    let log = [(2, with_directories(&[1, 2, 3], &[], &[]))];
    let (one, two) = (Peer::new(1, &log), Peer::new(2, &log));
    assert_eq!(one.admits(&two), Ok(()));
    let wiped = Peer::new(2, &[(0, members(&[1, 2, 3], &[]))]).with_directory_id(99);
    assert_eq!(one.admits(&wiped), Err(AdmissionError::OtherDirectory));
    // A directory that was met before counts where the log names none.
    let log = [(2, members(&[1, 2, 3], &[]))];
    let hello = wiped.admission.hello(Some(wiped.directory));
    let unnamed = Peer::new(1, &log).admission;
    assert_eq!(unnamed.admit_inbound(&hello, None), Ok(()), "nobody knows better");
    let refused = unnamed.admit_inbound(&hello, Some(directory(20)));
    assert_eq!(refused, Err(AdmissionError::OtherDirectory));
}

#[test]
fn lagging_node_admits_members_added_meanwhile() {
    let away = Peer::new(2, &[(2, with_directories(&[1, 2, 3], &[], &[]))]);
    let later = [(9, with_directories(&[1, 2, 3, 4], &[], &[(3, 33)]))];
    let newcomer = Peer::new(4, &later);
    let replaced = Peer::new(3, &later).with_directory_id(33);
    assert_eq!((away.admits(&newcomer), away.admits(&replaced)), (Ok(()), Ok(())));
    // A node that has just been added cannot prove it yet.
    let fresh = Peer::new(4, &[(0, members(&[1, 2, 3], &[]))]);
    assert_eq!(away.admits(&fresh), Err(AdmissionError::NonMember));
    // The node that was replaced is refused by the members that know of it, and by its replacement.
    let before = Peer::new(3, &[(2, with_directories(&[1, 2, 3], &[], &[]))]);
    assert_eq!(newcomer.admits(&before), Err(AdmissionError::OtherDirectory));
    assert_eq!(away.admits(&before), Ok(()));
}

/// After a start, a node knows only that the base of its log is committed.
#[test]
fn restarted_node_admits_members_added_during_downtime() {
    let grown = with_directories(&[1, 2, 3], &[], &[]);
    let log = [(0, members(&[1], &[])), (3, with_directories(&[1], &[2], &[])), (9, grown)];
    let away = Peer::new(1, &log);
    let newcomer = Peer::new(4, &[(50, with_directories(&[1, 2, 3, 4], &[], &[]))]);
    assert_eq!(away.admits(&newcomer), Ok(()));
}

#[test]
fn removal_is_reported_even_if_member_was_added_again() {
    let (all, rest) = (members(&[1, 2, 3], &[]), members(&[1, 2], &[]));
    let mut one = Peer::new(1, &[(2, all)]).admission;
    one.on_members(GROUP, LogIndex(5), &rest);
    one.on_members(GROUP, LogIndex(6), &members(&[1, 2], &[3]));
    assert_eq!(one.on_committed(GROUP, LogIndex(6)), [id(3)].into());
}

#[test]
fn peer_must_match_directory_id_once_log_records_it() {
    let mut one = Peer::new(1, &[(2, members(&[1, 2, 3], &[]))]);
    let again = |number| Some(directory(number));
    assert!(one.admission.matches_identity(id(3), again(33)));
    one.admission.on_members(GROUP, LogIndex(5), &with_directories(&[1, 2, 3], &[], &[]));
    assert!(
        one.admission.matches_identity(id(3), again(30))
            && !one.admission.matches_identity(id(3), again(33))
    );
    // The former member may be needed until its removal is committed, which a later change implies.
    one.admission.on_members(GROUP, LogIndex(6), &with_directories(&[1, 2], &[], &[]));
    assert!(one.admission.matches_identity(id(3), again(30)));
    one.admission.on_members(GROUP, LogIndex(7), &with_directories(&[1, 2], &[3], &[(3, 33)]));
    assert!(
        !one.admission.matches_identity(id(3), again(30))
            && one.admission.matches_identity(id(3), again(33))
    );
}

#[test]
fn member_is_admitted_until_its_removal_commits() {
    let mut one = Peer::new(1, &[(2, with_directories(&[1, 2, 3], &[], &[]))]);
    let three = Peer::new(3, &[(2, with_directories(&[1, 2, 3], &[], &[]))]);
    one.admission.on_members(GROUP, LogIndex(5), &with_directories(&[1, 2], &[], &[]));
    assert_eq!(one.admits(&three), Ok(()), "that may never come to be");
    // The log of a member that lags does not show that it belongs to the cluster.
    let lags = Peer::new(3, &[(1, members(&[1, 2, 3], &[]))]);
    assert_eq!(one.admits(&lags), Ok(()));
    assert!(one.admission.on_committed(GROUP, LogIndex(4)).is_empty());
    assert_eq!(one.admission.on_committed(GROUP, LogIndex(5)), [id(3)].into());
    assert_eq!(one.admits(&three), Err(AdmissionError::NonMember));
    // A change at a high index that was truncated does not keep out members that the others have
    // added since.
    one.admission.on_members(GROUP, LogIndex(3000), &with_directories(&[1, 2], &[9], &[]));
    let newcomer = Peer::new(4, &[(7, with_directories(&[1, 2, 4], &[], &[]))]);
    assert_eq!(one.admits(&newcomer), Ok(()));
    one.admission.on_members(GROUP, LogIndex(5), &with_directories(&[1, 2], &[], &[]));
    assert!(!one.admission.is_member(id(9)));
    // A name that a cut-off leader gave the cluster does not keep them out either.
    let unnamed = members(&[1, 2], &[]);
    let [mut cut_off, mut other] = [1, 2].map(|number| Peer::new(number, &[(1, unnamed.clone())]));
    for (peer, name) in [(&mut cut_off, 7), (&mut other, 8)] {
        let members = unnamed.named(Some(directory(name)), []);
        peer.admission.on_members(GROUP, LogIndex(3), &members);
    }
    other.admission.on_committed(GROUP, LogIndex(3));
    let hello = cut_off.admission.hello(Some(cut_off.directory));
    let let_in = other.admission.admit_inbound(&hello, Some(cut_off.directory));
    assert_eq!((let_in, cut_off.admits(&other)), (Ok(()), Ok(())));
}

/// Two of three nodes have lost their directories, and bootstrap a new cluster with the third in their
/// list.
#[test]
fn old_member_rejects_peers_of_rebootstrapped_cluster() {
    let survivor = [(0, members(&[1, 2, 3], &[])), (2, with_directories(&[1, 2, 3], &[], &[]))];
    let survivor = Peer::new(1, &survivor);
    let anew = members(&[1, 2, 3], &[]);
    let anew = anew.named(Some(directory(22)), [(id(2), directory(22)), (id(3), directory(33))]);
    let initial_member = Peer::new(2, &[(2, anew)]).with_directory_id(22);
    assert_eq!(survivor.admits(&initial_member), Err(AdmissionError::Unrelated));
}

/// The removal is only in the leader's own log, and needs the others to be committed.
#[test]
fn leader_with_uncommitted_self_removal_is_admitted() {
    let (before, after) =
        (with_directories(&[1, 2, 3], &[], &[]), with_directories(&[2, 3], &[], &[]));
    let leader = Peer::new(1, &[(2, before.clone()), (9, after)]);
    let away = Peer::new(2, &[(2, before)]);
    assert_eq!(away.admits(&leader), Ok(()));
}

#[test]
fn node_of_other_cluster_is_refused() {
    let ours = Peer::new(1, &[(2, with_directories(&[1, 2], &[], &[]))]);
    let (theirs, cluster) = (directory(77), directory(10));
    let other = members(&[1, 2, 3], &[]).named(Some(theirs), []);
    let other = Peer::new(3, &[(4, other)]);
    assert_eq!(ours.admits(&other), Err(AdmissionError::OtherCluster { theirs, ours: cluster }));
    // A node that waits to join admits only nodes of the cluster that it knows.
    let joined = Peer::new(5, &[(2, with_directories(&[1, 2], &[], &[]))]);
    assert!(joined.admits(&other).is_err() && joined.admits(&ours).is_ok());
}

#[test]
fn bootstrap_requires_matching_initial_members() {
    let initial_member = |number, voters: &[u64]| Peer::new(number, &[(0, members(voters, &[]))]);
    let (one, two) = (initial_member(1, &[1, 2, 3]), initial_member(2, &[1, 2, 3]));
    assert_eq!((one.admits(&two), two.admits(&one)), (Ok(()), Ok(())));
    let refused = one.admits(&initial_member(3, &[1, 3]));
    let (theirs, ours) = (members(&[1, 3], &[]), members(&[1, 2, 3], &[]));
    assert_eq!(refused, Err(AdmissionError::OtherFounders { theirs, ours }));
    // An initial member that comes late is admitted, whatever members it is configured with.
    let late = Peer::new(1, &[(2, with_directories(&[1, 2], &[], &[]).with_voter(id(3)))]);
    let three = initial_member(3, &[1, 2, 3]);
    assert_eq!(late.admits(&three), Err(AdmissionError::Unverified), "it may belong to others");
    let hello = three.admission.hello(Some(three.directory));
    let found = late.admission.admit_inbound(&hello, Some(three.directory));
    assert_eq!(found, Ok(()), "it is where this node looks for it");
    // A cluster of one node does not admit an initial member that merely lists it as a member.
    let alone = Peer::new(1, &[(2, members(&[1], &[]))]);
    assert_eq!(alone.admits(&two), Err(AdmissionError::NonMember));
    let bootstrapped_without_it =
        Peer::new(2, &[(9, with_directories(&[1, 2, 3], &[], &[(1, 11)]))]);
    assert_eq!(alone.admits(&bootstrapped_without_it), Err(AdmissionError::NonMember));
    assert!(two.admission.is_founder() && !alone.admission.is_founder());
}

#[test]
fn learner_bootstrapping_as_voter_is_rejected() {
    let one = Peer::new(1, &[(9, members(&[1, 2], &[3]))]);
    let believes = |voters: &[u64]| Peer::new(3, &[(0, members(voters, &[]))]);
    assert_eq!(one.admits(&believes(&[1, 2, 3])), Err(AdmissionError::MustJoin));
    assert_eq!(one.admits(&believes(&[1, 2])), Ok(()));
}

#[test]
fn directory_mismatch_in_any_group_refuses_peer() {
    let log = (2, with_directories(&[1, 2, 3], &[], &[]));
    let mut one = Peer::new(1, core::slice::from_ref(&log));
    let again = with_directories(&[1, 2, 3], &[], &[(3, 33)]);
    one.admission.register(GroupId(5), vec![(LogIndex(8), again.clone())], false);
    let mut three = Peer::new(3, &[(8, again.clone())]).with_directory_id(33);
    three.admission.unregister(GROUP);
    three.admission.register(GroupId(5), vec![(LogIndex(8), again)], false);
    assert_eq!(
        one.admits(&three),
        Err(AdmissionError::OtherDirectory),
        "the first group needs the old one"
    );
    one.admission.unregister(GROUP);
    assert_eq!(one.admits(&three), Ok(()));
}

#[test]
fn replaced_node_is_refused_despite_longer_log() {
    let (before, after) =
        (with_directories(&[1, 2, 3], &[], &[]), with_directories(&[1, 2, 3], &[], &[(3, 33)]));
    let restarted =
        Peer::new(1, &[(2, before.clone()), (8, with_directories(&[1, 2], &[], &[])), (9, after)]);
    let never_committed = before.with_learner(id(4)).unwrap();
    let cut_off = Peer::new(3, &[(2, before.clone()), (3000, never_committed)]);
    for former in [Peer::new(3, &[(2, before)]), cut_off] {
        assert_eq!(restarted.admits(&former), Err(AdmissionError::OtherDirectory));
    }
}

#[test]
fn uncommitted_cluster_id_mismatch_is_tolerated() {
    let cut_off =
        Peer::new(1, &[(0, members(&[1, 2, 3], &[])), (2, with_directories(&[1, 2, 3], &[], &[]))]);
    let others = [2, 3, 4].map(|number| (id(number), directory(u128::from(number) * 10)));
    let later = members(&[1, 2, 3, 4], &[]).named(Some(directory(20)), others);
    assert_eq!(cut_off.admits(&Peer::new(4, &[(9, later)])), Ok(()));
}

/// The log of the node that began alone is damaged before the entry that added the others.
#[test]
fn node_with_lost_log_recognizes_cluster_by_directory_id() {
    let mut damaged = Admission::with_directory(id(1), Some(directory(10)));
    damaged.register(GROUP, vec![(LogIndex(0), members(&[1], &[]))], false);
    let hello = |members| Peer::new(2, &[(9, members)]).admission.hello(Some(directory(20)));
    assert_eq!(damaged.admit_inbound(&hello(with_directories(&[1, 2, 3], &[], &[])), None), Ok(()));
    let replaced = hello(with_directories(&[1, 2, 3], &[], &[(1, 11)]));
    assert_eq!(damaged.admit_inbound(&replaced, None), Err(AdmissionError::Replaced));
}

#[test]
fn restored_node_admits_only_voters_from_same_backup() {
    let restored = |number, digest: u128| {
        let cluster = DirectoryId::of_restored_cluster(digest << 64);
        Peer::new(number, &[(77, members(&[1, 2, 3], &[]).named(Some(cluster), []))])
    };
    let one = restored(1, 5);
    assert_eq!(one.admits(&restored(2, 5)), Ok(()));
    assert_matches!(one.admits(&restored(2, 6)), Err(AdmissionError::OtherCluster { .. }));
    let empty = Peer::new(2, &[(0, members(&[1, 2, 3], &[]))]);
    assert_eq!(one.admits(&empty), Err(AdmissionError::OtherDirectory));
    let bootstrapping = Peer::new(2, &[(1, members(&[1, 2, 3], &[]))]);
    assert_eq!(one.admits(&bootstrapping), Err(AdmissionError::NonMember));
}

/// Node 4 was removed, and then the disks of all others were replaced.
#[test]
fn same_cluster_id_admits_members_without_common_directory() {
    let kept = with_directories(&[1, 2, 3, 4], &[], &[]);
    let replaced = with_directories(&[1, 2, 3], &[], &[(1, 11), (2, 22), (3, 33)]);
    let leader = Peer::new(1, &[(30, replaced.with_learner(id(4)).unwrap())]).with_directory_id(11);
    assert_eq!(Peer::new(4, &[(2, kept.clone())]).admits(&leader), Ok(()));
    let uncommitted = [(0, members(&[1, 2, 3, 4], &[])), (2, kept)];
    assert_eq!(Peer::new(4, &uncommitted).admits(&leader), Ok(()));
}

#[test]
fn lagging_node_defers_learner_that_replaces_member() {
    let away = Peer::new(2, &[(2, with_directories(&[1, 2, 3], &[], &[]))]);
    let learner = Peer::new(3, &[(9, with_directories(&[1, 2], &[3], &[(3, 33)]))]);
    assert_eq!(away.admits(&learner.with_directory_id(33)), Err(AdmissionError::Lagging));
}

#[test]
fn clusters_restored_from_same_backup_stay_apart() {
    let restored = |number: u64, index, first_directory: u128| {
        let of = |number: u64| directory(first_directory + u128::from(number));
        let cluster = Some(DirectoryId::of_restored_cluster(5 << 64));
        let members = members(&[1, 2], &[]).named(cluster, [1, 2].map(|it| (id(it), of(it))));
        Peer::new(number, &[(index, members)]).with_directory_id(of(number).get())
    };
    let one = restored(1, 80, 100);
    assert_eq!(one.admits(&restored(2, 90, 100)), Ok(()));
    assert_eq!(one.admits(&restored(2, 90, 200)), Err(AdmissionError::Unrelated));
    let mut fresh = Admission::with_directory(id(1), Some(directory(301)));
    let unnamed = members(&[1, 2], &[]).named(one.admission.cluster_id(GROUP), []);
    fresh.register(GROUP, vec![(LogIndex(77), unnamed)], false);
    let earlier = restored(2, 90, 100);
    let hello = earlier.admission.hello(Some(earlier.directory));
    assert_eq!(fresh.admit_inbound(&hello, None), Err(AdmissionError::Replaced));
}

/// A follower that catches up gets several configurations before it learns of any commit.
#[test]
fn catching_up_follower_recognizes_former_member() {
    let first = (2, with_directories(&[1, 2, 3], &[], &[]));
    let former = Peer::new(3, core::slice::from_ref(&first));
    let mut one = Peer::new(1, &[first]).admission;
    let known = [1, 2].map(|number| (id(number), directory(u128::from(number) * 10)));
    one.on_members(GROUP, LogIndex(5), &with_directories(&[1, 2], &[], &[]));
    one.on_members(GROUP, LogIndex(6), &members(&[1, 2], &[3]).named(Some(directory(10)), known));
    assert!(one.is_former_member(&former.admission.hello(Some(former.directory))));
    assert_eq!(one.on_committed(GROUP, LogIndex(2)), [id(3)].into());
}

#[test]
fn snapshot_discards_uncommitted_cluster_id() {
    let mut one = Peer::new(1, &[(1, members(&[1, 2, 3], &[]))]).admission;
    one.on_members(GROUP, LogIndex(2), &with_directories(&[1, 2, 3], &[], &[]));
    one.on_members(GROUP, LogIndex(9), &members(&[1, 2, 3], &[4]));
    one.on_snapshot(GROUP, LogIndex(9), &members(&[1, 2, 3], &[4]));
    assert_eq!(one.cluster_id(GROUP), None);
}

#[test]
fn peer_with_own_number_is_refused() {
    let one = Peer::new(1, &[(2, with_directories(&[1, 2], &[], &[]))]);
    assert_eq!(one.admits(&one), Err(AdmissionError::NonMember));
    let verdict = one.admission.admit_to_group(GROUP, &one.hello(), None, None);
    assert_eq!(verdict, Err(AdmissionError::NonMember));
}

#[test]
fn peer_of_other_cluster_is_admitted_only_by_group_with_entries() {
    for (index, is_admitted) in [(0, false), (2, true)] {
        let [one, two] = [(1, 10), (2, 77)].map(|(number, cluster)| {
            let mut peer = Peer::new(number, &[(index, members(&[1, 2], &[]))]);
            let named = members(&[1, 2], &[]).named(Some(directory(cluster)), []);
            peer.admission.register(GroupId(5), vec![(LogIndex(2), named)], false);
            peer
        });
        assert_eq!(one.admission.admit_to_any_group(&two.hello(), None).is_ok(), is_admitted);
    }
}

#[test]
fn committed_cluster_id_missing_from_snapshot_still_admits_members() {
    let mut away = Peer::new(2, &[(2, with_directories(&[1, 2], &[], &[]))]);
    let without_id = members(&[1, 2], &[]).named(None, [(id(2), directory(20))]);
    away.admission.on_snapshot(GROUP, LogIndex(5), &without_id);
    let newcomer = Peer::new(4, &[(9, with_directories(&[3, 4], &[], &[]))]);
    assert_eq!(away.admits(&newcomer), Ok(()));
}
