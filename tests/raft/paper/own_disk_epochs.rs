//! A node ignores messages from a disk that a peer has lost. The number of a disk, its disk epoch,
//! means nothing for another directory, or for another member with the same id.

use raft_core::{Config, DirectoryId, DiskEpoch, Ignored, Message, Origin, Restored};
use raft_tests::builders::{
    append, append_accepted, at, config_entry, n, snapshot, ticket, voters, with_learners,
};
use raft_tests::test_node::{ELECTION_TIMEOUT, TestNode};

use crate::s7_install::fetch_snapshot;
use crate::s7_snapshots::follower;

const UNNAMED: Origin = Origin::new(None, None);
const FIRST: Origin = Origin::new(DirectoryId::new(30), None);
const SECOND: Origin = Origin::new(DirectoryId::new(33), None);

/// Delivers a message without other effects, and returns whether its disk counts as current.
fn accepts(stand: &mut TestNode, from: u64, origin: Origin, disk_epoch: u64) -> bool {
    let message = Message::ReadIndexReply { ticket: ticket(1), index: None };
    let mut envelope = stand.envelope(from, stand.term(), message);
    envelope.disk_epoch = DiskEpoch(disk_epoch);
    stand.node.receive(stand.now, origin, envelope);
    stand.poll_until_idle();
    !stand.has_ignored_input(Ignored::StaleDiskEpoch)
}

#[test]
fn disk_epoch_binds_only_its_peer_and_directory() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    assert!(accepts(&mut stand, 3, UNNAMED, 5));
    assert!(accepts(&mut stand, 3, FIRST, 5));
    assert!(!accepts(&mut stand, 3, FIRST, 4));
    assert!(accepts(&mut stand, 2, UNNAMED, 0));
    assert!(accepts(&mut stand, 3, SECOND, 0));
}

#[test]
fn other_directory_does_not_erase_disk_epoch_of_named_member() {
    let members = voters(&[1, 2, 3]).named(None, FIRST.directory.map(|it| (n(3), it)));
    let mut stand = TestNode::start(Config::new(n(1), 1), Restored::empty(members));
    assert!(accepts(&mut stand, 3, FIRST, 5));
    assert!(accepts(&mut stand, 3, SECOND, 0));
    assert!(!accepts(&mut stand, 3, FIRST, 4));
}

#[test]
fn leader_tracks_disk_epoch_of_departing_peer_until_it_is_added_again() {
    let mut stand = TestNode::newly_elected(&[1, 2, 3]);
    stand.receive_ack(2, 1);
    stand.change_members(&voters(&[1, 2])).unwrap();
    assert!(accepts(&mut stand, 3, UNNAMED, 5));
    assert!(!accepts(&mut stand, 3, UNNAMED, 4));
    stand.lead_for(2 * ELECTION_TIMEOUT, &[2]);
    stand.change_members(&with_learners(&[1, 2], &[3])).unwrap();
    assert!(accepts(&mut stand, 3, UNNAMED, 0));
}

#[test]
fn answer_counts_as_since_addition_only_from_later_round() {
    let mut stand = TestNode::newly_elected(&[1, 2, 3]);
    stand.receive_ack(2, 1);
    assert_eq!([2, 3].map(|id| stand.node.has_answered_since_added(n(id))), [true, false]);
    stand.change_members(&with_learners(&[1, 2, 3], &[4])).unwrap();
    // The second disk resets the learner's progress.
    for disk_epoch in [0, 1] {
        assert!(accepts(&mut stand, 4, UNNAMED, disk_epoch));
        let mut late = stand.envelope(4, stand.term(), append_accepted(1, 1, stand.round));
        late.disk_epoch = DiskEpoch(disk_epoch);
        stand.node.receive(stand.now, UNNAMED, late);
        assert!(!stand.node.has_answered_since_added(n(4)));
    }
    stand.fire_timer();
    let mut answer = stand.envelope(4, stand.term(), append_accepted(1, 1, stand.round));
    answer.disk_epoch = DiskEpoch(1);
    stand.node.receive(stand.now, UNNAMED, answer);
    assert!(stand.node.has_answered_since_added(n(4)));
}

#[test]
fn follower_forgets_disk_epoch_of_removed_member() {
    let mut stand = follower(&[]);
    assert!(accepts(&mut stand, 3, UNNAMED, 5));
    let removal = config_entry(1, 3, voters(&[1, 2]));
    let addition = config_entry(2, 3, with_learners(&[1, 2], &[3]));
    stand.receive(2, 3, append(at(0, 0), vec![removal, addition], 2));
    assert!(accepts(&mut stand, 3, UNNAMED, 0));
}

/// A snapshot does not show which members were replaced.
#[test]
fn follower_forgets_disk_epochs_at_install() {
    let mut stand = follower(&[]);
    assert!(accepts(&mut stand, 3, UNNAMED, 5));
    fetch_snapshot(&mut stand, 2, 3, &snapshot(at(9, 2), 10, voters(&[1, 2, 3])));
    assert!(accepts(&mut stand, 3, UNNAMED, 0));
}
