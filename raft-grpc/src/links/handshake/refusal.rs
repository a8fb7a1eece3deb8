//! The reasons for refusing a connection, with their texts for both sides.

use std::fmt;

use raft_core::{DirectoryId, Membership, NodeId, NotAdmitted};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::PROTOCOL_VERSION;
use crate::links::convert::Malformed;
use crate::security::CertificateNames;

/// The prefix of a refusal on the wire.
const REFUSED: &str = "refused: ";

/// The metadata key that tells an empty node that it must not bootstrap a cluster.
const ENDS_FOUNDER: &str = "raft-ends-founder";

/// The metadata key that tells a node that the member with its number has another directory.
const OTHER_DIRECTORY: &str = "raft-other-directory";

/// Parts of texts: older programs send nothing else that tells these refusals apart.
const WIPED: &str = "is a member, and came back with another data directory";
const OTHER_CLUSTER: &str = "it belongs to another cluster of the same name";
const OTHER_FOUNDERS: &str = "its list of peers names the members";

/// Why a caller or a callee is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The stream did not begin with a handshake in time.
    NoGreeting,
    Malformed(Malformed),
    /// The caller's certificate does not name the node that it claims to be.
    Certificate {
        names: CertificateNames,
        needed: String,
    },
    /// Both nodes support no common version. These are the other node's.
    Version {
        oldest: u32,
        newest: u32,
    },
    Cluster {
        theirs: String,
        ours: String,
    },
    /// The caller expects another node at this address.
    Target {
        meant: NodeId,
        this: NodeId,
    },
    /// The caller is not a member, or no longer, or claims to be this very node.
    NonMember(NodeId),
    /// The caller is a member that has lost its data directory, and with it its votes and its log.
    Wiped(NodeId),
    /// The caller's own log has its directory id, but this cluster has another one for that member.
    Replaced(NodeId),
    /// The caller's log has another directory under the number of this node.
    Displaced(NodeId),
    /// The caller is a member of another cluster with the same name.
    OtherCluster {
        theirs: DirectoryId,
        ours: DirectoryId,
        /// Whether this cluster has another directory under the caller's number.
        other_directory: bool,
    },
    /// Neither node has a log, and their lists of initial members differ.
    OtherFounders {
        theirs: Membership,
        ours: Membership,
    },
    /// The caller was added to an existing cluster, but was started to bootstrap one.
    MustJoin(NodeId),
    /// The log does not name the caller's directory, and this node has not reached it at its
    /// address.
    NeverMet(NodeId),
    /// It may have been removed, and no operator has told this node that it is the new learner.
    FormerMember(NodeId),
    /// Another process with the same node id is connected.
    SecondProcess(NodeId),
    /// This node joins, and the caller's program is too old to record its directory in the log, so
    /// it could never vote.
    Older(NodeId),
    /// The caller is this very process.
    Itself,
    /// No group runs on this host, so no log can judge the caller.
    NoGroup,
}

impl Refusal {
    /// Converts the reason why the logs do not admit a node.
    pub(super) fn from_not_admitted(
        id: NodeId,
        this: NodeId,
        why: NotAdmitted,
        other_directory: bool,
    ) -> Self {
        match why {
            NotAdmitted::OtherDirectory => Self::Wiped(id),
            NotAdmitted::OtherCluster { theirs, ours } => {
                Self::OtherCluster { theirs, ours, other_directory }
            }
            NotAdmitted::Displaced => Self::Displaced(this),
            NotAdmitted::OtherFounders { theirs, ours } => Self::OtherFounders { theirs, ours },
            NotAdmitted::MustJoin => Self::MustJoin(id),
            NotAdmitted::NeverMet => Self::NeverMet(id),
            _ => Self::NonMember(id),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoGreeting => write!(f, "it did not say who it is"),
            Self::Malformed(why) => write!(f, "its greeting is malformed: {why}"),
            Self::Certificate { names, needed } => {
                write!(f, "its certificate names {names}, not {needed}, which it claims to be")
            }
            Self::Version { oldest, newest } => write!(
                f,
                "it speaks the protocol versions {oldest} to {newest}, this node \
                 {PROTOCOL_VERSION} to {PROTOCOL_VERSION}; upgrade one version at a time"
            ),
            // A hostile name is shortened and escaped, so that it stays on one log line.
            Self::Cluster { theirs, ours } => {
                let theirs: String = theirs.chars().take(64).collect();
                write!(f, "it belongs to the cluster {theirs:?}, this node to {ours:?}")
            }
            Self::Target { meant, this } => {
                write!(f, "it looks for {meant}, this node is {this}; check its list of peers")
            }
            Self::NonMember(id) => write!(f, "{id} is not one of the other members"),
            Self::Wiped(id) => write!(
                f,
                "{id} {WIPED}: what it promised is lost; \
                 remove it from the cluster, start it to join, and add it again"
            ),
            Self::Displaced(id) => {
                write!(f, "it knows {id} by another data directory than this node's")
            }
            Self::Replaced(id) => write!(
                f,
                "the member {id} has another data directory: this one was replaced, or has founded a cluster of its own; \
                 stop its process, and leave the member as it is"
            ),
            Self::Itself => write!(f, "it has called itself"),
            Self::NoGroup => write!(f, "no group runs on this node yet"),
            Self::OtherCluster { theirs, ours, .. } => write!(
                f,
                "{OTHER_CLUSTER}: to {theirs}, this node to {ours}; they were founded apart, or restored from different backups"
            ),
            Self::OtherFounders { theirs, ours } => write!(
                f,
                "{OTHER_FOUNDERS} {theirs}, that of this node {ours}; a cluster is founded with the same \
                 list on all nodes"
            ),
            Self::MustJoin(id) => write!(
                f,
                "{id} is being added to a cluster that exists, and was not started to join it"
            ),
            Self::FormerMember(id) => write!(
                f,
                "{id} is being added, and this one has an older log: stop it if it was removed; if it is the new node, add it again"
            ),
            Self::NeverMet(id) => write!(
                f,
                "this node has never met {id}, and lets it in when it has found it where its list of peers says"
            ),
            Self::Older(id) => write!(
                f,
                "this node joins the cluster, and {id} runs an older program, which cannot make it a member for good; upgrade \
                 all members first"
            ),
            Self::SecondProcess(id) => write!(
                f,
                "another process is connected as {id}; two must never run as the same node, nor on copies of a data \
                 directory"
            ),
        }
    }
}

impl From<Malformed> for Refusal {
    fn from(why: Malformed) -> Self {
        Self::Malformed(why)
    }
}

impl From<&Refusal> for Status {
    fn from(refusal: &Refusal) -> Self {
        use Code::{FailedPrecondition, PermissionDenied};
        let (code, keys): (_, &[_]) = match refusal {
            Refusal::NoGreeting | Refusal::Malformed(_) => (Code::InvalidArgument, &[]),
            Refusal::Version { .. } => (Code::Unimplemented, &[]),
            Refusal::Certificate { .. } => (Code::Unauthenticated, &[]),
            Refusal::Cluster { .. } => (PermissionDenied, &[]),
            Refusal::OtherCluster { other_directory: true, .. } => {
                (PermissionDenied, &[ENDS_FOUNDER, OTHER_DIRECTORY])
            }
            Refusal::OtherCluster { .. } | Refusal::NonMember(_) => {
                (PermissionDenied, &[ENDS_FOUNDER])
            }
            Refusal::Wiped(_) | Refusal::OtherFounders { .. } | Refusal::MustJoin(_) => {
                (FailedPrecondition, &[ENDS_FOUNDER])
            }
            Refusal::Replaced(_) => (FailedPrecondition, &[OTHER_DIRECTORY]),
            _ => (FailedPrecondition, &[]),
        };
        let mut status = Self::new(code, format!("{REFUSED}{refusal}"));
        for key in keys {
            status.metadata_mut().insert(*key, MetadataValue::from_static("yes"));
        }
        status
    }
}

/// A callee's reason for refusing this node.
#[derive(Clone, Debug)]
pub(crate) struct Refused {
    pub(crate) why: String,
    pub(crate) ends_founder: bool,
    /// Whether the callee's log has another directory under this node's number.
    pub(crate) other_directory: bool,
}

impl Refused {
    pub(crate) fn matches(&self, refusal: &Refusal) -> bool {
        self.why == refusal.to_string()
    }

    pub(crate) fn is_other_cluster(&self) -> bool {
        self.why.starts_with(OTHER_CLUSTER)
    }

    pub(crate) fn is_bootstrap_mismatch(&self) -> bool {
        self.why.starts_with(OTHER_FOUNDERS)
    }
}

/// Extracts the refusal from a gRPC status, if it is one.
pub(crate) fn refusal_from_status(status: &Status) -> Option<Refused> {
    let why = status.message().strip_prefix(REFUSED)?.to_owned();
    let other_directory = why.split_once(' ').is_some_and(|(_, rest)| rest.starts_with(WIPED))
        || status.metadata().contains_key(OTHER_DIRECTORY);
    let ends_founder = other_directory || status.metadata().contains_key(ENDS_FOUNDER);
    Some(Refused { why, ends_founder, other_directory })
}
