//! The reasons why a node refuses a request. A refusal changes nothing.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::types::{LogIndex, NodeId};

/// A refused proposal. Its commands are in no log, and are handed back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProposeRefused {
    /// The reason.
    pub reason: ProposeRefusal,
    /// The commands, unchanged.
    pub commands: Vec<Bytes>,
}

/// The reasons of [`ProposeRefused`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProposeRefusal {
    /// This node does not lead; `hint` does, as far as it knows.
    NotLeader {
        /// The leader of the current term, if known.
        hint: Option<NodeId>,
    },
    /// Backpressure: too many entries are waiting to be committed.
    Busy {
        /// By how many bytes the uncommitted entries would exceed
        /// [`Config::uncommitted_bytes_max`](crate::Config) with this proposal.
        bytes_over: u64,
    },
    /// A leadership transfer is in progress (thesis §3.10).
    Transferring {
        /// The target.
        to: NodeId,
    },
    /// A command is larger than the transport can carry.
    TooLarge {
        /// Its size in bytes.
        bytes: u64,
        /// The limit, [`Config::command_bytes_max`](crate::Config::command_bytes_max).
        bytes_max: u64,
    },
}

impl fmt::Display for ProposeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { hint: Some(leader) } => write!(f, "not the leader: {leader} is"),
            Self::NotLeader { hint: None } => write!(f, "no leader is known"),
            Self::Busy { bytes_over } => {
                write!(f, "too much waits to be committed: {bytes_over} bytes over the limit")
            }
            Self::Transferring { to } => write!(f, "leadership is on its way to {to}"),
            Self::TooLarge { bytes, bytes_max } => {
                write!(f, "a command has {bytes} bytes, at most {bytes_max} can be carried")
            }
        }
    }
}

impl core::error::Error for ProposeRefusal {}

impl fmt::Display for ProposeRefused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reason.fmt(f)
    }
}

impl core::error::Error for ProposeRefused {}

/// The reason why a read was refused or failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ReadRefused {
    /// No leader is known.
    NoLeader,
    /// The leader lost its leadership before the read was confirmed; it may have been this node.
    LeadershipLost,
    /// Backpressure: [`Config::waiting_reads_max`](crate::Config) reads wait already.
    Busy,
    /// The read asked to see [at least](crate::Consistency::AtLeast) a certain index, and after an
    /// election timeout this node still does not know that index to be committed.
    NotReached {
        /// The commit index of this node.
        commit: LogIndex,
    },
}

impl fmt::Display for ReadRefused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => write!(f, "no leader is known"),
            Self::LeadershipLost => write!(f, "the leader that was asked leads no longer"),
            Self::Busy => write!(f, "too many reads are waiting"),
            Self::NotReached { commit } => {
                write!(f, "only index {commit} is known to be committed here")
            }
        }
    }
}

impl core::error::Error for ReadRefused {}

/// The reason why a membership change was refused. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeRefusal {
    /// This node does not lead; `hint` does, as far as it knows.
    NotLeader {
        /// The leader of the current term, if known.
        hint: Option<NodeId>,
    },
    /// A leadership transfer is in progress.
    Transferring {
        /// The target.
        to: NodeId,
    },
    /// The last change is not complete: its entry is not committed, or its joint phase has not
    /// ended.
    InFlight {
        /// The index of the configuration in effect.
        index: LogIndex,
    },
    /// The leader has not committed an entry of its own term yet. Until then, a change that an
    /// earlier leader has begun may still be committed, and could conflict with this change
    /// (Ongaro, 2015). This lasts only a moment.
    NoCommitInTermYet,
    /// The request names the index of the configuration that it wants to change, but another
    /// configuration is in effect by now.
    Stale {
        /// The index of the configuration in effect.
        actual: LogIndex,
    },
    /// The requested configuration is a joint configuration. Request the final members instead: the
    /// leader adds a joint phase by itself if the change needs one.
    JointTarget,
    /// The requested configuration is in effect already.
    NoChange,
    /// Too few of the new voters are *ready* to form a majority, so after the change the cluster
    /// could commit nothing. Add the new nodes as learners first, and let them catch up.
    ///
    /// A voter is ready if all of this holds:
    ///
    /// - It answers the leader.
    /// - Its log has the configuration that is in effect.
    /// - It needs no snapshot.
    /// - It lacks at most [`Config::inflight_bytes_max`](crate::Config) bytes of the committed log.
    WouldLoseQuorum {
        /// How many of the new voters are ready.
        ready: usize,
        /// How many are needed.
        needed: usize,
    },
}

impl fmt::Display for ChangeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { hint: Some(leader) } => write!(f, "not the leader: {leader} is"),
            Self::NotLeader { hint: None } => write!(f, "no leader is known"),
            Self::Transferring { to } => write!(f, "leadership is on its way to {to}"),
            Self::InFlight { index } => {
                write!(f, "the change at index {index} is not complete yet")
            }
            Self::NoCommitInTermYet => write!(f, "the leader has not committed in its term yet"),
            Self::Stale { actual } => {
                write!(f, "the members have changed meanwhile, at index {actual}")
            }
            Self::JointTarget => {
                write!(f, "the target of a change cannot be a joint configuration")
            }
            Self::NoChange => write!(f, "these are the members already"),
            Self::WouldLoseQuorum { ready, needed } => write!(
                f,
                "only {ready} of the voters after this change answer and have most of the log, \
                 {needed} are needed: start those that are down, and let any new ones catch up as \
                 learners first"
            ),
        }
    }
}

impl core::error::Error for ChangeRefusal {}

/// The reason why a leadership transfer was refused. Nothing has changed.
///
/// The *target* is the node that is to lead. If the request names none, the leader chooses one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransferRefusal {
    /// This node does not lead; `hint` does, as far as it knows.
    NotLeader {
        /// The leader of the current term, if known.
        hint: Option<NodeId>,
    },
    /// Another transfer is already in progress.
    InFlight {
        /// The target.
        to: NodeId,
    },
    /// The target leads already.
    AlreadyLeads,
    /// The target is not a voter.
    NotAVoter,
    /// The target has not answered the leader for an election timeout. If the request names no
    /// target, none of the other voters has answered.
    NotAlive,
    /// The target is still *loading*: its state machine is far behind the commit index, so as a
    /// leader it would keep every client waiting. If the request names no target, all voters that
    /// answer are loading.
    Loading {
        /// The target or, if the request names none, the voter that has most of the log.
        to: NodeId,
        /// The index up to which the node `to` has applied the log.
        applied: LogIndex,
        /// The commit index.
        commit: LogIndex,
    },
}

impl fmt::Display for TransferRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { hint: Some(leader) } => write!(f, "not the leader: {leader} is"),
            Self::NotLeader { hint: None } => write!(f, "no leader is known"),
            Self::InFlight { to } => write!(f, "leadership is on its way to {to}"),
            Self::AlreadyLeads => write!(f, "the target leads already"),
            Self::NotAVoter => write!(f, "the target is no voter: make it one first"),
            Self::NotAlive => write!(f, "no voter that could take over answers"),
            Self::Loading { to, applied, commit } => write!(
                f,
                "{to} is still loading its state, and has applied {applied} of {commit} entries"
            ),
        }
    }
}

impl core::error::Error for TransferRefusal {}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::{String, ToString};
    use alloc::vec;

    /// A client reads this when it gets no answer.
    #[test]
    fn refusal_messages_state_their_reason() {
        let leader = NodeId::new(2);
        let commit = LogIndex(7);
        let refused =
            ProposeRefused { reason: ProposeRefusal::NotLeader { hint: leader }, commands: vec![] };
        let said: [(String, &str); 7] = [
            (refused.to_string(), "not the leader: n2 is"),
            (ReadRefused::NoLeader.to_string(), "no leader is known"),
            (ReadRefused::LeadershipLost.to_string(), "the leader that was asked leads no longer"),
            (ReadRefused::Busy.to_string(), "too many reads are waiting"),
            (
                ReadRefused::NotReached { commit }.to_string(),
                "only index 7 is known to be committed here",
            ),
            (TransferRefusal::NotAVoter.to_string(), "the target is no voter: make it one first"),
            (TransferRefusal::NotAlive.to_string(), "no voter that could take over answers"),
        ];
        for (words, expected) in said {
            assert_eq!(words, expected);
        }
    }
}
