//! The reasons why a node should not lead. `driver/leadership/eligibility.rs` decides which one holds.

use std::fmt;

use raft_core::NodeId;

/// Why a node is ineligible to lead. No leader hands over to it, unless that leader cannot stay and has
/// no better choice. It votes as ever, and is still elected if no other node can be.
///
/// An ineligible node lets the others campaign first. If it is the leader, it acts as follows:
///
/// | reason | the leader |
/// |---|---|
/// | `DiskFull` | hands over, or refuses commands with `DiskFull` |
/// | `LogBudget`, or `SlowDisk` without a next segment | hands over, or refuses them with `Busy` |
/// | `StateMachine` | hands over, if an eligible voter has applied the entries |
/// | `SlowDisk` otherwise | steps down, but not for one short stall |
/// | `LargePackets` | steps down, if the others are a majority |
#[doc(alias = "readiness")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Unfit {
    /// The disk of its log or of its state machine is full.
    DiskFull,
    /// The [log budget](crate::guide::groups#the-log-budget) of its host has held it back for seconds.
    LogBudget,
    /// Its state machine does not apply the committed entries, or stays seconds behind another voter's.
    /// That also holds while it restores a snapshot.
    StateMachine,
    /// Its links lose large packets.
    LargePackets,
    /// It follows a leader, to which it cannot forward commands. It still takes over on request, or
    /// from an ineligible leader, because that may be the cure.
    Forwarding,
    /// Its leader cannot open a new connection to it, so nodes that restart could not reach it.
    /// Only its leader knows this. It takes over in the same cases as with `Forwarding`.
    NewConnections,
    /// It is more than an election timeout behind, and more than slow commits explain. Only its leader knows this.
    Lagging,
    /// It does not answer. Only its leader knows this.
    Unreachable,
    /// It is shutting down or hands over on request, as it tells its peers.
    Stopping,
    /// Its disk hangs, stays far behind those of a majority, or takes seconds to prepare the next
    /// segment of the log. Its leader calls that `Lagging`.
    SlowDisk,
}

impl Unfit {
    /// What a node can find out about itself.
    pub(crate) const OWN: [Self; 6] = [
        Self::DiskFull,
        Self::LogBudget,
        Self::StateMachine,
        Self::LargePackets,
        Self::Forwarding,
        Self::SlowDisk,
    ];

    /// Its name in metrics and with serde, such as `disk_full`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::DiskFull => "disk_full",
            Self::LogBudget => "log_budget",
            Self::StateMachine => "state_machine",
            Self::LargePackets => "large_packets",
            Self::Forwarding => "forwarding",
            Self::NewConnections => "new_connections",
            Self::Lagging => "lagging",
            Self::Unreachable => "unreachable",
            Self::Stopping => "stopping",
            Self::SlowDisk => "slow_disk",
        }
    }
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DiskFull => "its disk is full",
            Self::LogBudget => "its log is over the budget, and waits for a snapshot",
            Self::StateMachine => "its state machine hangs, or is far behind",
            Self::LargePackets => "its links delay or lose large packets",
            Self::Forwarding => "it cannot forward commands to its leader",
            Self::NewConnections => "new connections to it fail",
            Self::Lagging => "it does not keep up with the leader",
            Self::Unreachable => "it does not answer",
            Self::Stopping => "it is shutting down",
            Self::SlowDisk => "its disk is much slower than the others'",
        })
    }
}

/// Another voter, as its leader judges it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct VoterFitness {
    /// Its id.
    pub id: NodeId,
    /// Its [priority](crate::NodeConfig::leader_priority). `None` if it has not answered in this
    /// term, or has reported no priority.
    pub leader_priority: Option<u8>,
    /// Why it could not take over.
    pub unfit: Option<Unfit>,
}
