//! Rules for leaders that the texts leave to the implementation: a disk that hangs, and what a
//! leader forgets between its leaderships and between the disks of a peer.

use raft_core::{Config, Envelope, GroupId, Incarnation, LogIndex, ProposeRefusal, Term};

use crate::builders::{append, append_rejected, at, entries, n, voters, with_learners};
use crate::test_node::TestNode;

/// A leader steps down if its disk hangs for an election timeout, 300 ms, while the other nodes
/// have the entries on theirs. Otherwise it would slow down the whole cluster. If the other disks
/// are no faster, it stays.
#[test]
fn leader_with_stalled_disk_steps_down() {
    for (others_have, leads_on) in [(2, false), (1, true)] {
        let mut stand = TestNode::leader(&[1, 2, 3]);
        stand.stall_disk();
        stand.propose(&["a"]).expect("it leads");
        for waited in (0..400).step_by(50) {
            if stand.is_leader() {
                stand.receive_ack(2, others_have);
                stand.receive_ack(3, others_have);
            }
            assert!(stand.is_leader() || waited >= 300, "gave up after {waited} ms");
            stand.advance(50);
        }
        assert_eq!(stand.is_leader(), leads_on, "the others have written up to {others_have}");
    }
}

/// Uncommitted entries of an earlier leadership no longer count against the limit, whether they
/// were overwritten or committed. The next leadership takes as much as the last one.
#[test]
fn uncommitted_limit_resets_with_new_leadership() {
    for overwritten in [true, false] {
        let mut config = Config::new(n(1), 1);
        (config.append_bytes_max, config.uncommitted_bytes_max) = (1, 1);
        let mut stand = TestNode::leader_with_config(config, voters(&[1, 2, 3]));
        stand.propose(&["a command of some length"]).expect("nothing waits");
        let busy = stand.propose(&["b"]);
        assert!(matches!(busy, Err(ProposeRefusal::Busy { .. })), "{busy:?}");
        let prev = if overwritten { at(1, 1) } else { at(2, 1) };
        stand.receive(2, 2, append(prev, entries(prev.index.0 + 1, &[2]), prev.index.0 + 1));
        assert!(!stand.is_leader(), "node 2 does");
        stand.win_election();
        stand.receive_all_acks();
        stand.propose(&["b"]).expect("nothing waits any more");
    }
}

/// A leader still hears a member that is being removed, and may add it again before forgetting it.
/// So it must know the member's disk, or entries on the old disk would count for a new one.
#[test]
fn leader_tracks_incarnation_of_departing_peer() {
    let mut stand = TestNode::newly_elected(&[1, 2, 3]);
    stand.receive_ack(2, 1);
    stand.change_members(&voters(&[1, 2])).expect("it leads, and node 2 answers");
    stand.receive_ack(3, 2); // This is the first message from node 3.
    stand.receive_ack(2, 2);
    stand.change_members(&with_learners(&[1, 2], &[3])).expect("nothing else is under way");
    let (group, incarnation, message) =
        (GroupId(0), Incarnation(1), append_rejected(2, at(0, 0), stand.round));
    stand.deliver(Envelope { group, from: n(3), to: n(1), term: Term(1), incarnation, message });
    let peers = stand.node.status().peers;
    let peer = peers.iter().find(|peer| peer.id == n(3)).expect("a member again");
    assert_eq!(peer.match_index, LogIndex(0), "this disk has nothing");
}
