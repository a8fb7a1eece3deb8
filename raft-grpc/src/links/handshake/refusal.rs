//! Refusals of a connection: a reason for programs, and a text for operators.

use raft_core::NodeId;
use raft_core::transport::AdmissionError;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::links::convert::Malformed;

/// The prefix of a refusal's text on the wire.
const REFUSED: &str = "refused: ";

/// The metadata keys of a refusal. The last two also serve a node that does not know the reason.
const REASON: &str = "raft-refusal";
const ABORTS_BOOTSTRAP: &str = "raft-ends-founder";
const OTHER_DIRECTORY: &str = "raft-other-directory";

/// The reasons that a caller acts on, and the name of each on the wire.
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

/// Why a caller or a callee is refused. [`AdmissionError`] explains those that follow from the logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalReason {
    Malformed,
    Certificate,
    /// The two programs cannot run side by side.
    Version,
    ClusterName,
    /// The caller is this very process.
    Itself,
    /// No group runs here yet, or its log has to catch up.
    NotReady,
    NeverMet,
    NonMember,
    /// The peer was a member once, and a newer log has another directory under its number.
    Replaced,
    OtherDirectory,
    Displaced,
    OtherCluster,
    OtherInitialMembers,
    MustJoin,
    /// Only an operator acts on it.
    Other,
}

impl RefusalReason {
    pub(crate) fn with(self, text: impl Into<String>) -> HandshakeRefusal {
        HandshakeRefusal { reason: self, text: text.into() }
    }

    /// Whether healthy nodes refuse each other so for a moment. If it lasts, the caller warns.
    pub(crate) const fn is_transient(self) -> bool {
        matches!(self, Self::NotReady | Self::NeverMet)
    }

    /// Whether the refusing log has another directory under the number of the refused node.
    pub(crate) const fn is_other_directory(self) -> bool {
        matches!(self, Self::Replaced | Self::OtherDirectory)
    }

    /// Whether an empty node that is refused so must not bootstrap a cluster.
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

    /// Words why the logs do not admit the peer `id`. `was_member` is whether its own log names
    /// its directory.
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
            AdmissionError::Unrelated => RefusalReason::OtherDirectory.with(format!("{id}: {why}")),
            AdmissionError::Lagging => RefusalReason::NotReady.with(format!("{id}: {why}")),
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
        // A release that names no reason is not supported beside this one, and may have a cluster.
        let Some(sent) = metadata.get(REASON) else {
            return Some(RefusalReason::Version.with(text));
        };
        let known = ON_WIRE.iter().find(|(_, name)| sent == name);
        let named = known.map_or(RefusalReason::Other, |&(reason, _)| reason);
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
