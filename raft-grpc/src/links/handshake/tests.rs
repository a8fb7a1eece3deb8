//! Which nodes the handshake accepts.

use futures_util::FutureExt as _;
use raft_core::{LogIndex, Membership};
use tonic::Status;

use super::*;
use crate::fuzz::test_identity;

fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

fn identity(cluster: &str, this: u64) -> LocalNode {
    test_identity(cluster, this, &[1, 2, 3], 0)
}

const GROUP: GroupId = GroupId(0);

fn members(voters: &[u64]) -> Membership {
    Membership::new(voters.iter().copied().map(id)).unwrap()
}

/// These nodes as voters, with their directories, in the cluster that node 1 has named.
fn membership_with_ids(nodes: &[&LocalNode]) -> Membership {
    let voters = Membership::new(nodes.iter().map(|it| it.id)).unwrap();
    voters.named(
        DirectoryId::new(1 << 90),
        nodes.iter().map(|it| (it.id, it.directory_id().unwrap())),
    )
}

/// An empty node with this number, and another directory than the usual one.
fn wiped_node_identity(number: u64) -> LocalNode {
    let LocalNode { cluster, id, book, security, .. } = identity("c", number);
    let other = LocalNode::new(cluster, id, 99, book, security);
    other.update_admission(|admission| {
        admission.register(GROUP, vec![(LogIndex(0), members(&[1, 2, 3]))], true);
    });
    other
}

fn commit_membership(node: &LocalNode, index: u64, members: &Membership) {
    node.on_membership(GROUP, members, LogIndex(index));
    node.on_committed(GROUP, LogIndex(index));
}

fn open_session(here: &LocalNode, caller: &LocalNode) -> Result<PeerSession, HandshakeRefusal> {
    here.check_hello(&caller.hello_message(here.id))
}

fn try_handshake(here: &LocalNode, caller: &LocalNode) -> Result<(), RefusalReason> {
    open_session(here, caller).map(drop).map_err(|why| why.reason)
}

#[track_caller]
fn assert_second_process(refusal: Option<HandshakeRefusal>) {
    let text = refusal.unwrap().text;
    assert!(text.starts_with("another process is connected"), "{text}");
}

#[test]
fn handshake_between_members_succeeds() {
    let (one, two) = (identity("c", 1), identity("c", 2));
    let caller = two.check_hello(&one.hello_message(id(2))).unwrap().peer.process;
    assert_eq!(
        (caller.id, caller.directory, caller.boot_id),
        (id(1), one.directory_id(), one.boot_id)
    );
    one.check_welcome(Some(two.welcome_message(id(2), NEWEST_VERSION)), id(2)).unwrap();
    assert_eq!(try_handshake(&one, &one), Err(RefusalReason::Itself));
}

#[test]
fn invalid_hello_is_refused_with_specific_reason() {
    let here = identity("c", 2);
    let from = |cluster, this| identity(cluster, this).hello_message(id(2));
    let refusal = |hello| here.check_hello(&hello).unwrap_err().reason;

    assert_eq!(refusal(from("other", 1)), RefusalReason::ClusterName);
    assert_eq!(refusal(from("c", 9)), RefusalReason::NonMember);
    assert_eq!(refusal(from("c", 2)), RefusalReason::NonMember);
    let lost = here.check_hello(&identity("c", 1).hello_message(id(3))).unwrap_err();
    assert!(lost.text.starts_with("the address is that of n2, not of n3"), "{lost}");
    let nobody = wire::Hello { protocol_version: 2, cluster: "c".into(), ..Default::default() };
    assert_eq!(refusal(nobody), RefusalReason::Malformed);
    let mut short = from("c", 1);
    short.incarnation = vec![1; 15].into();
    assert_eq!(refusal(short), RefusalReason::Malformed);
    let mut newer = from("other", 9);
    newer.protocol_version = NEWEST_VERSION + 1;
    newer.oldest_protocol_version = 0;
    assert_eq!(refusal(newer.clone()), RefusalReason::Version);
    newer.oldest_protocol_version = NEWEST_VERSION + 1;
    assert_eq!(refusal(newer), RefusalReason::Version);
    let mut nonsense = from("c", 1);
    (nonsense.oldest_protocol_version, nonsense.protocol_version) = (3, 1);
    assert_eq!(refusal(nonsense), RefusalReason::Version);
}

#[test]
fn hello_with_overlapping_versions_gets_highest_common_one() {
    let here = identity("c", 2);
    let mut hello = identity("c", 1).hello_message(id(2));
    assert_eq!((hello.oldest_protocol_version, hello.protocol_version), (2, 3));
    for (range, common) in [((0, 2), 2), ((1, 2), 2), ((2, 3), 3), ((2, 4), 3), ((3, 4), 3)] {
        (hello.oldest_protocol_version, hello.protocol_version) = range;
        let version = here.check_hello(&hello).unwrap().peer.version;
        assert_eq!(here.welcome_message(id(1), version).protocol_version, common, "{range:?}");
    }
}

#[test]
fn welcome_is_accepted_only_with_announced_version() {
    let (here, there) = (identity("c", 2), identity("c", 1));
    let version = |sent| {
        let peer = here.check_welcome(Some(there.welcome_message(id(2), sent)), id(1));
        peer.map(|it| it.version).map_err(|it| it.reason)
    };
    let refused = Err(RefusalReason::Version);
    assert_eq!([0, 1, 2, 3, 4].map(version), [refused, refused, Ok(2), Ok(3), refused]);
}

#[test]
fn new_member_is_admitted_from_addition_until_removal() {
    let (newcomer, two) = (identity("c", 4), identity("c", 2));
    assert_eq!(try_handshake(&newcomer, &test_identity("c", 1, &[1, 2, 3, 4], 7)), Ok(()));
    assert_eq!(newcomer.book.get(id(1)).unwrap().address, "own:1");
    assert_eq!(
        try_handshake(&two, &newcomer),
        Err(RefusalReason::NonMember),
        "it cannot say so itself"
    );
    newcomer.on_membership(GROUP, &members(&[1, 2, 3, 4]), LogIndex(7));
    assert_eq!(try_handshake(&two, &newcomer), Ok(()));
    assert_eq!(two.book.get(id(4)).unwrap().address, "own:4");
    commit_membership(&two, 9, &members(&[1, 2, 3]));
    assert_eq!(try_handshake(&two, &newcomer), Err(RefusalReason::NonMember));
}

#[test]
fn peer_disk_identity_is_not_pinned_while_log_is_empty() {
    let (two, first, second) = (identity("c", 2), identity("c", 1), wiped_node_identity(1));
    assert_eq!((try_handshake(&two, &first), try_handshake(&two, &second)), (Ok(()), Ok(())));
    two.on_committed(GROUP, LogIndex(1));
    assert_eq!(
        try_handshake(&two, &first),
        Err(RefusalReason::OtherDirectory),
        "the second may have voted"
    );
}

#[test]
fn wiped_member_rejoins_after_remove_and_add() {
    let [one, two, three] = [1, 2, 3].map(|number| identity("c", number));
    let wiped = wiped_node_identity(1);
    commit_membership(&two, 2, &membership_with_ids(&[&one, &two, &three]));
    assert_eq!(try_handshake(&two, &wiped), Err(RefusalReason::OtherDirectory));
    assert_eq!(try_handshake(&wiped, &two), Err(RefusalReason::Displaced));
    let rest = membership_with_ids(&[&two, &three]);
    two.on_membership(GROUP, &rest, LogIndex(5));
    assert_eq!(
        try_handshake(&two, &wiped),
        Err(RefusalReason::OtherDirectory),
        "that may not be committed"
    );
    two.on_committed(GROUP, LogIndex(5));
    assert_eq!(try_handshake(&two, &wiped), Err(RefusalReason::NonMember));
    commit_membership(&two, 6, &rest.with_learner(id(1)).unwrap());
    assert_eq!(try_handshake(&two, &wiped), Err(RefusalReason::MustJoin));
    assert_eq!(
        (try_handshake(&wiped, &two), wiped.lock_joining_groups().remove(&GROUP)),
        (Ok(()), Some(id(2)))
    );
    two.check_welcome(Some(wiped.welcome_message(id(2), NEWEST_VERSION)), id(1)).unwrap();
    assert_eq!(try_handshake(&two, &wiped), Ok(()));
}

#[test]
fn directory_mismatch_in_any_group_refuses_peer() {
    let [one, two, three] = [1, 2, 3].map(|number| identity("c", number));
    let log = vec![(LogIndex(2), membership_with_ids(&[&one, &two, &three]))];
    two.update_admission(|admission| admission.register(GroupId(1), log, false));
    assert_eq!(try_handshake(&two, &wiped_node_identity(1)), Err(RefusalReason::OtherDirectory));
    two.update_admission(|admission| admission.unregister(GroupId(1)));
    assert_eq!(try_handshake(&two, &wiped_node_identity(1)), Ok(()));
    two.update_admission(|admission| admission.unregister(GROUP));
    assert_eq!(try_handshake(&two, &one), Err(RefusalReason::NotReady));
}

#[tokio::test(start_paused = true)]
async fn stream_of_removed_node_ends_after_grace_period() {
    let [one, two, three] = [1, 2, 3].map(|number| identity("c", number));
    let stream = open_session(&two, &three).unwrap();
    let mut refused = std::pin::pin!(two.wait_for_revocation(stream.peer.clone()));
    commit_membership(&two, 2, &membership_with_ids(&[&one, &two, &three]));
    two.on_membership(GROUP, &membership_with_ids(&[&one, &two]), LogIndex(5));
    assert!(tokio::time::timeout(10 * REMOVAL_GRACE, &mut refused).await.is_err(), "not committed");
    two.on_committed(GROUP, LogIndex(5));
    let again = two.add_directory_ids(
        GroupId(0),
        &membership_with_ids(&[&one, &two]).with_learner(id(3)).unwrap(),
        None,
    );
    assert_eq!(again.directory(id(3)), None, "a new member with its number is another node");
    commit_membership(&three, 2, &membership_with_ids(&[&one, &two, &three]));
    assert_eq!(
        (try_handshake(&two, &three), two.peer_reports.has_predecessor(GROUP)),
        (Err(RefusalReason::NonMember), false)
    );
    let begin = tokio::time::Instant::now();
    assert_eq!((refused.await.reason, begin.elapsed()), (RefusalReason::NonMember, REMOVAL_GRACE));
}

/// Node 2 was away while node 3 was replaced, and the old machine has connected first.
#[test]
fn replacement_node_evicts_session_of_predecessor() {
    let [one, two, old] = [1, 2, 3].map(|number| identity("c", number));
    let new = wiped_node_identity(3);
    for node in [&two, &old] {
        commit_membership(node, 2, &membership_with_ids(&[&one, &two, &old]));
    }
    commit_membership(&new, 9, &membership_with_ids(&[&one, &two, &new]));
    let first = open_session(&two, &old).unwrap();
    let second = open_session(&two, &new).unwrap();
    assert_second_process(two.wait_for_revocation(first.peer.clone()).now_or_never());
    drop(first);
    assert_second_process(open_session(&two, &old).err());
    assert_eq!(two.wait_for_revocation(second.peer.clone()).now_or_never(), None);
}

/// The same, but node 2 has called the old machine, which has not called back.
#[test]
fn replacement_node_ends_outgoing_stream_to_predecessor() {
    let [one, two, old] = [1, 2, 3].map(|number| identity("c", number));
    let new = wiped_node_identity(3);
    for node in [&two, &old] {
        commit_membership(node, 2, &membership_with_ids(&[&one, &two, &old]));
    }
    commit_membership(&new, 9, &membership_with_ids(&[&one, &two, &new]));
    let called =
        two.check_welcome(Some(old.welcome_message(id(2), NEWEST_VERSION)), id(3)).unwrap();
    let _stream = open_session(&two, &new).unwrap();
    assert_second_process(two.wait_for_revocation(called).now_or_never());
}

#[test]
fn refusal_escapes_and_truncates_cluster_name() {
    let refusal = open_session(&identity("c", 2), &identity(&"\n".repeat(100_000), 1)).unwrap_err();
    assert!(!refusal.to_string().contains('\n') && refusal.to_string().len() < 300);
}

#[test]
fn handshake_reply_from_wrong_node_is_refused() {
    let one = identity("c", 1);
    let welcome = identity("c", 3).welcome_message(id(2), NEWEST_VERSION);
    let wrong = one.check_welcome(Some(welcome), id(2)).unwrap_err();
    assert!(wrong.text.starts_with("the address is that of n3, not of n2"), "{wrong}");
    assert_eq!(one.check_welcome(None, id(2)).map(drop), Err(HandshakeRefusal::no_hello()));
}

#[test]
fn duplicate_process_is_refused_until_first_disconnects() {
    let (two, first, on_a_copy) = (identity("c", 2), identity("c", 1), identity("c", 1));
    let streams = [(); 2].map(|()| open_session(&two, &first).unwrap());
    for second in [&wiped_node_identity(1), &on_a_copy] {
        assert_second_process(open_session(&two, second).err());
        assert_second_process(
            two.check_welcome(Some(second.welcome_message(id(2), NEWEST_VERSION)), id(1)).err(),
        );
    }
    drop(streams);
    assert_eq!(try_handshake(&two, &on_a_copy), Ok(()));
}

/// Node 2 was away while node 3 was replaced. The new node is still a learner.
#[test]
fn only_newer_log_tells_peer_to_stop() {
    let [one, two, old] = [1, 2, 3].map(|number| identity("c", number));
    let new = wiped_node_identity(3);
    for node in [&two, &old] {
        commit_membership(node, 2, &membership_with_ids(&[&one, &two, &old]));
    }
    let later = membership_with_ids(&[&one, &two, &new]).with_learner(id(3)).unwrap();
    [&one, &new].into_iter().for_each(|node| commit_membership(node, 9, &later));
    assert_eq!(try_handshake(&two, &new), Err(RefusalReason::NotReady));
    assert_eq!(try_handshake(&one, &old), Err(RefusalReason::Replaced));
}

/// In a log that names no directories, only the address book tells the absent node 3 from a wiped one.
#[test]
fn first_naming_records_directory_of_absent_voter() {
    let [one, three] = [1, 3].map(|number| test_identity("c", number, &[1, 2, 3], 1));
    assert_eq!(try_handshake(&one, &three), Ok(()));
    commit_membership(&one, 5, &one.add_directory_ids(GroupId(0), &members(&[1, 2, 3]), None));
    let called = one
        .check_welcome(Some(wiped_node_identity(3).welcome_message(id(2), NEWEST_VERSION)), id(3));
    assert_eq!(called.unwrap_err().reason, RefusalReason::OtherDirectory);
}

#[test]
fn reason_on_wire_does_not_depend_on_text() {
    use RefusalReason::*;
    let acted_on = [Itself, NotReady, NeverMet, NonMember, Replaced, OtherDirectory];
    for reason in acted_on.into_iter().chain([OtherCluster, OtherInitialMembers, MustJoin, Other]) {
        let refusal = reason.with("n2 is not one of the other members");
        assert_eq!(HandshakeRefusal::from_status(&Status::from(&refusal)), Some(refusal));
    }
    let mut future = Status::from(&NonMember.with("why"));
    future.metadata_mut().insert("raft-refusal", "unheard-of".parse().unwrap());
    assert!(HandshakeRefusal::from_status(&future).unwrap().reason.aborts_bootstrap());
}

#[test]
fn refusal_without_reason_is_from_an_outdated_release() {
    let status = Status::failed_precondition("refused: n2 is not one of the other members");
    assert_eq!(HandshakeRefusal::from_status(&status).unwrap().reason, RefusalReason::Version);
}

#[test]
fn peer_with_incompatible_metadata_is_refused_in_both_directions() {
    let here = identity("c", 1).with_incompatible_metadata(vec!["v=1".into()]);
    let peer = identity("c", 2);
    for (node, metadata, verdict) in [
        (2, "http=a v=1", Err(RefusalReason::Version)),
        (2, "http=a v=10", Ok(())),
        (3, "v=1", Ok(())),
    ] {
        let address = "there:1".to_owned();
        let members = vec![wire::Member { node, address, note: metadata.into(), version: 1 }];
        let hello = wire::Hello { members: members.clone(), ..peer.hello_message(here.id) };
        assert_eq!(here.check_hello(&hello).map(drop).map_err(|it| it.reason), verdict);
        let welcome =
            Some(wire::Welcome { members, ..peer.welcome_message(here.id, NEWEST_VERSION) });
        assert_eq!(here.check_welcome(welcome, peer.id).map(drop).map_err(|it| it.reason), verdict);
    }
}
