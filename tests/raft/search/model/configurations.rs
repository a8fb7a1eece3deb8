//! The configurations to search: each with its subject, its first state and its possible events.

use raft_core::{Alarm, Config, DirectoryId, Membership, NodeId};

use super::action::Action;
use super::bounds::{Bounds, Cost};
use super::effects::Coverage;
use super::model::{Model, Scope};
use super::search::Prologue;

/// A cluster, bounds, and what the search must find within them.
pub struct Configuration {
    pub name: &'static str,
    pub scope: Scope,
    pub prologue: Prologue,
    /// The events that must happen in some state. Otherwise the configuration proves nothing.
    pub sights: &'static [Coverage],
    /// The minimum number of states.
    pub states_min: usize,
}

/// The size of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// For the gate, and in part for the quick suite.
    Small,
    /// For a campaign: `MODEL=large`.
    Large,
}

impl Size {
    fn pick<T>(self, small: T, large: T) -> T {
        match self {
            Self::Small => small,
            Self::Large => large,
        }
    }
}

fn id(number: u64) -> NodeId {
    NodeId::new(number).expect("not zero")
}

fn members(numbers: &[u64]) -> Membership {
    Membership::new(numbers.iter().map(|&number| id(number))).expect("not empty")
}

/// Nodes 1 to `count`, of which at most the first three are members. Seeds identify the boots of a
/// node, so they are far apart.
fn scope(count: u64, slow: &[u64], bounds: Bounds) -> Scope {
    let nodes = (1..=count).map(|number| Config::new(id(number), number << 32)).collect();
    let first: Vec<u64> = (1..=count.min(3)).collect();
    let slow = (1..=count).map(|number| slow.contains(&number)).collect();
    Scope { nodes, members: members(&first), slow, target: None, bounds, tells_origin: true }
}

/// Node 1 leads term 1. All nodes have its first entry and know that it is committed.
fn setup_elected_leader(model: &mut Model) -> Vec<u32> {
    let row = model.initial_state();
    let row = model.force_action(&row, 0, &Action::Ring(Alarm::Election));
    model.run_until_idle(&row, &[])
}

/// The same, with another committed entry that node 3 does not have. Node 1 has it in a snapshot,
/// and its log begins after it.
fn setup_compacted_log(model: &mut Model) -> Vec<u32> {
    let row = setup_elected_leader(model);
    let row = model.force_action(&row, 0, &Action::Propose(b'z'));
    let row = model.run_until_idle(&row, &[2]);
    model.force_action(&row, 0, &Action::Cut)
}

/// Node 1 has led term 1 and stepped down without a quorum, while a heartbeat to node 2 was in the
/// network. It is a candidate in term 2, and the vote of node 2 is in the network, when the late
/// heartbeat arrives.
fn setup_deposed_leader(model: &mut Model) -> Vec<u32> {
    let row = setup_elected_leader(model);
    let row = model.force_action(&row, 0, &Action::Ring(Alarm::Heartbeat));
    let row = model.force_action(&row, 0, &Action::Ring(Alarm::Quorum));
    let row = model.force_action(&row, 0, &Action::Ring(Alarm::Election));
    let row = model.drop_message(&row, "n1@1 → n3 AppendEntries");
    let row = model.drop_message(&row, "n1@1 → n3 PreVote");
    let row = model.force_delivery(&row, "n1@1 → n2 PreVote");
    let row = model.force_delivery(&row, "n2@1 → n1 PreVoteReply");
    let row = model.drop_message(&row, "n1@2 → n3 RequestVote");
    let row = model.force_delivery(&row, "n1@2 → n2 RequestVote");
    model.force_delivery(&row, "n1@1 → n2 AppendEntries")
}

/// Node 1 was alone, the others joined it, and it was removed. A new node will join under its
/// number.
fn setup_reused_node_id(model: &mut Model) -> Vec<u32> {
    let row = model.initial_state();
    let mut row = model.force_action(&row, 0, &Action::Ring(Alarm::Election));
    row = model.run_until_idle(&row, &[]);
    let learning =
        |voters: &[u64], learner| members(voters).with_learner(id(learner)).expect("voters");
    for target in [
        learning(&[1], 2),
        members(&[1, 2]),
        learning(&[1, 2], 3),
        members(&[1, 2, 3]),
        members(&[2, 3]),
    ] {
        row = model.force_action(&row, 0, &Action::Change(target));
        row = model.run_until_idle(&row, &[]);
    }
    row = model.force_action(&row, 1, &Action::Ring(Alarm::Election));
    row = model.run_until_idle(&row, &[]);
    let mut config = model.scope.nodes[0].clone();
    (config.directory, config.joined) = (NEW, true);
    let row = model.replace_node(&row, 0, config, members(&[2, 3]));
    let target = model.scope.target.clone().expect("it is to join");
    model.force_action(&row, 1, &Action::Change(target))
}

/// The directory of a node that joins under an old number.
const NEW: Option<DirectoryId> = DirectoryId::new(9);

/// Node 3 was replaced by the node at place 3, which has then elected node 2 and committed an entry
/// with it. Node 1 lacks that entry, and has restarted. The old node 3 has heard nothing of all this.
fn setup_replaced_node(model: &mut Model) -> Vec<u32> {
    let directories = |places: [usize; 3]| {
        places.map(|at| &model.scope.nodes[at]).map(|it| (it.id, it.directory.expect("it has one")))
    };
    let (before, after) = (directories([0, 1, 2]), directories([0, 1, 3]));
    let row = model.initial_state();
    let row = model.force_action(&row, 0, &Action::Ring(Alarm::Election));
    let row = model.run_until_idle(&row, &[3]);
    let row = model.force_action(
        &row,
        0,
        &Action::Change(members(&[1, 2, 3]).named(Some(before[0].1), before)),
    );
    let row = model.run_until_idle(&row, &[3]);
    let row = model.force_action(&row, 0, &Action::Change(members(&[1, 2])));
    let mut row = model.run_until_idle(&row, &[2, 3]);
    let learning = members(&[1, 2]).with_learner(id(3)).expect("voters").named(None, after);
    for target in [learning, members(&[1, 2, 3])] {
        row = model.force_action(&row, 0, &Action::Change(target));
        row = model.run_until_idle(&row, &[2]);
    }
    let row = model.force_action(&row, 0, &Action::Crash(0));
    let row = model.force_action(&row, 1, &Action::Ring(Alarm::Election));
    let row = model.run_until_idle(&row, &[0, 2]);
    assert!(model.node_state_at(&row, 1).is_leader(), "the new node 3 votes");
    row
}

pub fn elections_scenario(size: Size) -> Configuration {
    let bounds =
        Bounds::new(1, size.pick(3, 4)).with_limit(Cost::Election, 2).with_limit(Cost::Crash, 1);
    Configuration {
        name: "E1 elections, crashes that lose what is not synced",
        scope: scope(3, &[1, 2], bounds),
        prologue: Model::initial_state,
        sights: &[Coverage::Elected, Coverage::WriteTorn, Coverage::EntryLostInCrash],
        states_min: 1_200_000,
    }
}

pub fn replication_scenario(size: Size) -> Configuration {
    let bounds = Bounds::new(2, 2)
        .with_limit(Cost::Election, 1)
        .with_limit(Cost::Proposal, size.pick(1, 2))
        .with_limit(Cost::Duplicate, 1)
        .with_limit(Cost::Crash, 1);
    Configuration {
        name: "E2 replication, messages dropped and duplicated, a torn write",
        scope: scope(3, &[1, 2], bounds),
        prologue: setup_elected_leader,
        sights: &[
            Coverage::Elected,
            Coverage::EntryOverwritten,
            Coverage::WriteTorn,
            Coverage::EntryLostInCrash,
            Coverage::Superseded,
            Coverage::CommittedOldTerm,
            Coverage::VoteRefusedForLog,
            Coverage::TwoLeaders,
            Coverage::Duplicated,
        ],
        states_min: 1_800_000,
    }
}

pub fn joint_consensus_scenario(size: Size) -> Configuration {
    let bounds = Bounds::new(2, 2)
        .with_limit(Cost::Election, 1)
        .with_limit(Cost::Proposal, size.pick(0, 1))
        .with_limit(Cost::Change, 1);
    let mut scope = scope(4, &[], bounds);
    scope.target = Some(members(&[1, 2, 4]));
    Configuration {
        name: "E3 one member replaced by another, in two steps",
        scope,
        prologue: setup_elected_leader,
        sights: &[
            Coverage::ElectedInJoint,
            Coverage::JointCommitted,
            Coverage::ChangeCommitted,
            Coverage::EntryOverwritten,
        ],
        states_min: 220_000,
    }
}

pub fn snapshot_scenario(size: Size) -> Configuration {
    let bounds = Bounds::new(2, size.pick(2, 3))
        .with_limit(Cost::Election, size.pick(0, 1))
        .with_limit(Cost::Heartbeat, 1)
        .with_limit(Cost::Proposal, 1)
        .with_limit(Cost::Cut, size.pick(1, 0))
        .with_limit(Cost::Crash, 1);
    let mut scope = scope(3, &[3], bounds);
    scope.nodes.iter_mut().for_each(|config| config.trailing_bytes_max = 0);
    Configuration {
        name: "E4 a snapshot against the log itself",
        scope,
        prologue: setup_compacted_log,
        sights: &[Coverage::SnapshotInstalled, Coverage::SnapshotPassedOver, Coverage::WriteTorn],
        states_min: 400_000,
    }
}

pub fn leadership_transfer_scenario(size: Size) -> Configuration {
    let bounds = Bounds::new(3, size.pick(2, 3))
        .with_limit(Cost::Election, 1)
        .with_limit(Cost::Proposal, 1)
        .with_limit(Cost::Transfer, 1)
        .with_limit(Cost::QuorumLoss, 1);
    Configuration {
        name: "E5 pre-votes, check-quorum and transfer of leadership",
        scope: scope(3, &[], bounds),
        prologue: setup_elected_leader,
        sights: &[
            Coverage::Elected,
            Coverage::ElectedByTransfer,
            Coverage::QuorumLost,
            Coverage::TransferGivenUp,
        ],
        states_min: 4_300_000,
    }
}

pub fn reads_scenario(size: Size) -> Configuration {
    let bounds = Bounds::new(2, size.pick(2, 3))
        .with_limit(Cost::Election, 1)
        .with_limit(Cost::Proposal, 1)
        .with_limit(Cost::Read, 1);
    Configuration {
        name: "E6 reads, while the leader sleeps and is replaced",
        scope: scope(3, &[], bounds),
        prologue: setup_elected_leader,
        sights: &[
            Coverage::Elected,
            Coverage::TwoLeaders,
            Coverage::ReadServed,
            Coverage::ReadServedToFollower,
            Coverage::ReadFailed,
        ],
        states_min: 900_000,
    }
}

/// The same without a round for the reads of followers.
pub fn reads_without_heartbeat_scenario(size: Size) -> Configuration {
    let mut reads = reads_scenario(size);
    reads.scope.nodes.iter_mut().for_each(|node| node.read_requests_confirm = true);
    Configuration {
        name: "E6 reads whose requests confirm the leader",
        states_min: 400_000,
        ..reads
    }
}

pub fn reordered_writes_scenario(size: Size) -> Configuration {
    let bounds = Bounds::new(2, size.pick(2, 3))
        .with_limit(Cost::Election, 1)
        .with_limit(Cost::Proposal, size.pick(1, 2))
        .with_limit(Cost::DiskHang, size.pick(1, 0));
    Configuration {
        name: "E7 receipts in any order, of a log that is overwritten meanwhile",
        scope: scope(3, &[1], bounds),
        prologue: setup_elected_leader,
        sights: &[
            Coverage::Elected,
            Coverage::EntryOverwritten,
            Coverage::ReceiptOutOfOrder,
            Coverage::StaleReceipt,
            Coverage::TwoLeaders,
        ],
        states_min: 1_000_000,
    }
}

pub fn reelected_leader_scenario(size: Size) -> Configuration {
    let bounds =
        Bounds::new(3, size.pick(2, 4)).with_limit(Cost::Election, 1).with_limit(Cost::Read, 1);
    Configuration {
        name: "E8 a former leader leads again, while an answer to its former leadership is on its way",
        scope: scope(3, &[], bounds),
        prologue: setup_deposed_leader,
        sights: &[
            Coverage::Elected,
            Coverage::TwoLeaders,
            Coverage::ReadServed,
            Coverage::ReadFailed,
        ],
        states_min: 270_000,
    }
}

pub fn node_id_reuse_scenario(size: Size) -> Configuration {
    let bounds = Bounds::new(3, size.pick(2, 3))
        .with_limit(Cost::Election, 1)
        .with_limit(Cost::Proposal, size.pick(0, 1))
        .with_limit(Cost::QuorumLoss, 1);
    let mut scope = scope(3, &[], bounds);
    scope.members = members(&[1]);
    // The new node gets one entry at a time, so it passes through every earlier configuration.
    scope.nodes.iter_mut().for_each(|config| config.append_bytes_max = 1);
    let target = members(&[2, 3]).with_learner(id(1)).expect("voters");
    scope.target = Some(target.named(None, NEW.map(|directory| (id(1), directory))));
    Configuration {
        name: "E9 a new node under the number of one that was alone once",
        scope,
        prologue: setup_reused_node_id,
        sights: &[Coverage::Elected, Coverage::QuorumLost],
        states_min: 1_000,
    }
}

pub fn replaced_node_returns_scenario(size: Size) -> Configuration {
    let bounds = Bounds::new(3, size.pick(2, 3))
        .with_limit(Cost::Election, size.pick(1, 2))
        .with_limit(Cost::Proposal, 1)
        .with_limit(Cost::Read, 1);
    let mut scope = scope(4, &[], bounds);
    for (number, config) in (1..).zip(&mut scope.nodes) {
        (config.directory, config.read_requests_confirm) = (DirectoryId::new(number), true);
    }
    (scope.nodes[3].id, scope.nodes[3].joined) = (id(3), true);
    Configuration {
        name: "E10 a replaced node returns, and gets the messages for its number",
        scope,
        prologue: setup_replaced_node,
        sights: &[Coverage::Elected, Coverage::ReadServed, Coverage::ReadServedToFollower],
        states_min: 10_000,
    }
}
