//! How a cluster begins: which log is new, when its id is certain, and what a joining node may do.

use raft_core::{Config, DirectoryId, LogBase, LogIndex, Origin, Restored, RoleKind};
use raft_tests::builders::{
    append, at, config_entry, entries, joint_membership, n, snapshot, vote_request, voters,
};
use raft_tests::test_node::TestNode;

const DIRECTORY: Option<DirectoryId> = DirectoryId::new(10);

fn start(disk: Restored, joined: bool) -> TestNode {
    let mut config = Config::new(n(1), 1);
    (config.directory, config.joined) = (DIRECTORY, joined);
    TestNode::start(config, disk)
}

#[test]
fn log_with_entries_snapshot_or_loss_is_not_new() {
    let empty = || Restored::empty(voters(&[1]));
    assert!(empty().is_new());
    assert!(!Restored { entries: entries(1, &[1]), ..empty() }.is_new());
    assert!(!Restored { snapshot: Some(snapshot(at(1, 1), 1, voters(&[1]))), ..empty() }.is_new());
    assert!(!Restored { lost: at(1, 1), ..empty() }.is_new());
}

#[test]
fn cluster_id_is_known_from_its_commit() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a"]).unwrap();
    stand.change_members(&voters(&[1, 2, 3]).named(DIRECTORY, [])).unwrap();
    for (commit, id) in [(2, None), (3, DIRECTORY)] {
        stand.receive_ack(2, commit);
        assert_eq!(stand.node.cluster_id(), id);
    }
}

#[test]
fn only_voter_names_cluster_unless_another_node_may_have() {
    let alone = || TestNode::with_log(&[1], 1, &[1]).disk;
    let id = |disk| start(disk, false).node.cluster_id();
    assert_eq!(id(alone()), DIRECTORY);
    assert_eq!(id(Restored { lost: at(1, 1), ..alone() }), DIRECTORY);
    assert_eq!(id(Restored { lost: at(2, 1), ..alone() }), None);
    assert_eq!(id(Restored { entries: Vec::new(), ..alone() }), None);
    let base = LogBase::initial(joint_membership(&[1], &[1, 2, 3]));
    assert_eq!(id(Restored { base, ..alone() }), None);
    assert_eq!(start(alone(), true).node.cluster_id(), None);
}

#[test]
fn only_voter_by_entry_that_is_not_durable_takes_no_cluster_id() {
    for name in [None, DirectoryId::new(20)] {
        let mut stand = start(TestNode::with_log(&[1, 2], 1, &[1]).disk, false);
        stand.stall_disk();
        let alone = config_entry(2, 1, voters(&[1]).named(name, []));
        stand.receive(2, 1, append(at(1, 1), vec![alone], 1));
        assert_eq!((stand.commit_index(), stand.node.membership().voters()), (1, &[n(1)][..]));
        assert_eq!(stand.node.cluster_id(), None, "a crash would bring the other voter back");
    }
}

#[test]
fn only_voter_by_last_durable_entry_takes_cluster_id() {
    let mut disk = TestNode::with_log(&[1, 2], 1, &[1]).disk;
    disk.entries.push(config_entry(2, 1, voters(&[1])));
    assert_eq!(start(disk, false).node.cluster_id(), DIRECTORY);
}

#[test]
fn joined_node_knows_first_members_only_from_snapshot_that_records_them_as_first() {
    let (first, others) = (voters(&[2, 3]), voters(&[2, 4]));
    for (members, index, is_known) in [(&first, 0, true), (&others, 0, false), (&first, 2, false)] {
        let mut disk = TestNode::with_log(&[2, 3], 1, &[1, 1]).disk;
        if index > 0 {
            disk.entries[1] = config_entry(index, 1, members.clone());
        }
        let mut held = snapshot(at(2, 1), 10, members.clone());
        held.base.membership_index = LogIndex(index);
        disk.snapshot = Some(held);
        let node = start(disk, true).node;
        assert_eq!(node.knows_members_at(LogIndex(1)), is_known, "{members} as of {index}");
    }
}

#[test]
fn empty_joining_node_does_not_vote() {
    let mut stand = start(Restored::empty(voters(&[2, 3])), true);
    let candidate = Origin::new(DirectoryId::new(20), DirectoryId::new(20));
    stand.node.receive(stand.now, candidate, stand.envelope(2, 5, vote_request(at(9, 4))));
    assert_eq!(stand.voted_for(), None);
}

#[test]
fn candidate_that_turns_out_to_join_cannot_win() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.become_candidate();
    stand.node.mark_joined();
    stand.receive_vote(2, true);
    assert_eq!(stand.role_and_term().0, RoleKind::Follower);
}

#[test]
fn only_voter_whose_last_configuration_has_no_cluster_id_keeps_committed_one() {
    let cluster = DirectoryId::new(77);
    let named = config_entry(1, 1, voters(&[1]).named(cluster, []));
    let entries = vec![named, config_entry(2, 1, voters(&[1]))];
    let disk = Restored { entries, ..TestNode::with_log(&[1], 1, &[]).disk };
    assert_eq!(start(disk, false).node.cluster_id(), cluster);
}
