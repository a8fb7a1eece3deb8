//! Refusals of a connection: a reason for programs, and a text for operators. A refusal travels to
//! the caller as a gRPC status.
//!
//! A *directory* is the random id of a node's data directory. A log records it for each member, so
//! a node that returns with a new disk is not mistaken for that member.

use raft_core::NodeId;
use raft_core::transport::AdmissionError;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::links::convert::Malformed;

/// The prefix of a refusal's text on the wire.
const REFUSED: &str = "refused: ";

/// The metadata key for the name of the reason.
const REASON: &str = "raft-refusal";
/// The metadata keys of two flags, for `aborts_bootstrap` and `is_other_directory`. They let a
/// caller act on a reason whose name its release does not know.
const ABORTS_BOOTSTRAP: &str = "raft-ends-founder";
const OTHER_DIRECTORY: &str = "raft-other-directory";

/// The reasons that a caller acts on, and the name of each on the wire. All others are sent as
/// `other`.
const ON_WIRE: [(RefusalReason, &str); 9] = [
    (RefusalReason::Itself, "itself"),
    (RefusalReason::NotReady, "not-ready"),
    (RefusalReason::NeverMet, "never-met"),
    (RefusalReason::NonMember, "non-member"),
    (RefusalReason::Replaced, "replaced"),
    (RefusalReason::OtherDirectory, "other-directory"),
    (RefusalReason::OtherCluster, "other-cluster"),
    (RefusalReason::OtherInitialMembers, "other-founders"),
    (RefusalReason::MustJoin, "must-join"),
];

/// Why a node refuses its peer, which may be the caller or the callee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalReason {
    /// The handshake is missing or cannot be decoded.
    Malformed,
    /// The caller's certificate is not that of the node that it claims to be.
    Certificate,
    /// The two programs cannot run side by side.
    Version,
    /// The caller is configured with another cluster name.
    ClusterName,
    /// The caller is this very process.
    Itself,
    /// No group runs on the refusing node yet, or that node's log has to catch up.
    NotReady,
    /// The refusing node cannot verify the peer before it has reached the peer at its address.
    NeverMet,
    /// The peer is not a member, or no longer one.
    NonMember,
    /// The peer was a member once, and a newer log has another directory for its node id.
    Replaced,
    /// The member with the peer's node id has another directory than the peer.
    OtherDirectory,
    /// The refusing node itself was replaced: in the peer's log, its id stands for another node.
    Displaced,
    /// The peer belongs to another cluster of the same name.
    OtherCluster,
    /// Both nodes would bootstrap a cluster, but with different initial members.
    OtherInitialMembers,
    /// The peer was started to bootstrap a cluster, but is being added to one that exists.
    MustJoin,
    /// Any other reason. Only an operator acts on it, by reading the text.
    Other,
}

impl RefusalReason {
    pub(crate) fn with(self, text: impl Into<String>) -> HandshakeRefusal {
        HandshakeRefusal { reason: self, text: text.into() }
    }

    /// Whether healthy nodes can refuse each other for this reason for a moment. The caller warns
    /// only if the refusals go on.
    pub(crate) const fn is_transient(self) -> bool {
        matches!(self, Self::NotReady | Self::NeverMet)
    }

    /// Whether the refusing node's log has another directory for the id of the refused node.
    pub(crate) const fn is_other_directory(self) -> bool {
        matches!(self, Self::Replaced | Self::OtherDirectory)
    }

    /// Whether a node with an empty log must not bootstrap a cluster after this refusal.
    pub(crate) const fn aborts_bootstrap(self) -> bool {
        use RefusalReason::{MustJoin, NonMember, OtherCluster, OtherInitialMembers};
        self.is_other_directory()
            || matches!(self, NonMember | OtherCluster | OtherInitialMembers | MustJoin)
    }
}

/// A refusal by this node, or by a callee.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct HandshakeRefusal {
    pub(crate) reason: RefusalReason,
    pub(crate) text: String,
}

impl HandshakeRefusal {
    pub(crate) fn no_hello() -> Self {
        RefusalReason::Malformed.with("it did not say who it is")
    }

    /// The refusal of the peer `id`, which the logs of this node do not admit. `was_member` is
    /// whether the peer's own log records the peer's directory.
    pub(crate) fn not_admitted(why: &AdmissionError, id: NodeId, was_member: bool) -> Self {
        match why {
            AdmissionError::OtherDirectory if was_member => RefusalReason::Replaced.with(format!(
                "the member {id} has another data directory: this one was replaced, or has founded \
                 a cluster of its own; stop its process, and leave the member as it is"
            )),
            AdmissionError::OtherDirectory => RefusalReason::OtherDirectory.with(format!(
                "{id} is a member, and came back with another data directory: check its data_dir. \
                 After a restore, restore the same backup there. If its data is lost, remove it \
                 from the cluster, start it to join, and add it again"
            )),
            // The logs record different directories for the peer, and may be of different clusters.
            AdmissionError::Unrelated => RefusalReason::OtherDirectory.with(format!("{id}: {why}")),
            // The peer's log is newer, so this node must catch up before it can judge the peer.
            AdmissionError::Lagging => RefusalReason::NotReady.with(format!("{id}: {why}")),
            // Here it is this node that was replaced, not the peer.
            AdmissionError::Replaced => RefusalReason::Displaced.with(format!("{id}: {why}")),
            AdmissionError::OtherCluster { theirs, ours } => RefusalReason::OtherCluster.with(format!(
                "it belongs to another cluster of the same name: to {theirs}, this node to {ours}; \
                 they were founded apart, or restored from different backups"
            )),
            AdmissionError::OtherFounders { theirs, ours } => RefusalReason::OtherInitialMembers.with(format!(
                "the lists of peers differ: {id} names the members {theirs}, its peer {ours}; give \
                 all initial members the same list"
            )),
            AdmissionError::MustJoin => RefusalReason::MustJoin.with(format!(
                "{id} is being added to a cluster that exists, and was not started to join it"
            )),
            AdmissionError::Unverified => RefusalReason::NeverMet.with(format!(
                "this node has never met {id}, and lets it in when it has found it where its list \
                 of peers says"
            )),
            _ => RefusalReason::NonMember.with(format!("{id} is not one of the other members")),
        }
    }

    /// Extracts the refusal from a gRPC status, if it is one.
    pub(crate) fn from_status(status: &Status) -> Option<Self> {
        let text = status.message().strip_prefix(REFUSED)?;
        let metadata = status.metadata();
        // Only a release that cannot run beside this one sends a refusal without a reason.
        let Some(sent) = metadata.get(REASON) else {
            return Some(RefusalReason::Version.with(text));
        };

        let known = ON_WIRE.iter().find(|(_, name)| sent == name);
        let named = known.map_or(RefusalReason::Other, |&(reason, _)| reason);
        // A later release may send a name that is unknown here. Its flags then select a known
        // reason that has the same effect on the caller.
        let reason = if metadata.contains_key(OTHER_DIRECTORY) && !named.is_other_directory() {
            RefusalReason::OtherDirectory
        } else if metadata.contains_key(ABORTS_BOOTSTRAP) && !named.aborts_bootstrap() {
            RefusalReason::MustJoin
        } else {
            named
        };
        Some(reason.with(text))
    }
}

impl From<Malformed> for HandshakeRefusal {
    fn from(why: Malformed) -> Self {
        RefusalReason::Malformed.with(format!("its hello is malformed: {why}"))
    }
}

impl From<&HandshakeRefusal> for Status {
    fn from(&HandshakeRefusal { reason, ref text }: &HandshakeRefusal) -> Self {
        let code = match reason {
            RefusalReason::Malformed => Code::InvalidArgument,
            RefusalReason::Version => Code::Unimplemented,
            RefusalReason::Certificate => Code::Unauthenticated,
            RefusalReason::ClusterName | RefusalReason::OtherCluster | RefusalReason::NonMember => {
                Code::PermissionDenied
            }
            _ => Code::FailedPrecondition,
        };
        let mut status = Self::new(code, format!("{REFUSED}{text}"));
        let mut set =
            |key, value| status.metadata_mut().insert(key, MetadataValue::from_static(value));
        let known = ON_WIRE.iter().find(|(listed, _)| *listed == reason);
        set(REASON, known.map_or("other", |&(_, name)| name));
        if reason.aborts_bootstrap() {
            set(ABORTS_BOOTSTRAP, "yes");
        }
        if reason.is_other_directory() {
            set(OTHER_DIRECTORY, "yes");
        }
        status
    }
}
