//! An operator's requests as data, with one entry point. A program brings the route, and checks the caller.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_state_machine::StateMachine;
use serde::{Deserialize, Serialize};

use crate::api::backup::saved::BackupError;
use crate::api::handle::{Consistency, RaftHandle};
use crate::error::ReadError;
use crate::inbox::admin::OrderError;
use crate::status::NodeStatus;
#[cfg(feature = "typed")]
use crate::typed::Comparison;
#[cfg(feature = "typed")]
use crate::version_rule::holders::HoldReason;

/// What an operator asks of a node, for [`RaftHandle::admin`]. Any member takes a change.
///
/// These are the requests in JSON. Unknown names are refused.
///
/// ```json
/// {"status": {}}
/// {"ready": {}}
/// {"add_voter": {"id": 4, "address": "10.0.0.4:7081"}}
/// {"add_learner": {"id": 4, "address": "10.0.0.4:7081"}}
/// {"promote": {"id": 4}}
/// {"set_voters": {"voters": [1, 4, 5], "remove": [2, 3]}}
/// {"remove_member": {"id": 3}}
/// {"replace_member": {"old": 3, "new": 4, "address": "10.0.0.4:7081"}}
/// {"transfer_leadership": {"to": 2}}
/// {"backup": {"path": "/backups/monday"}}
/// {"snapshot": {}}
/// {"forget": {}}
/// {"accept_replay": {}}
/// ```
///
/// A new node that has not caught up in time stays a learner until you repeat the request. So it
/// does after a wrong address: repeat the request with the right one, or remove the node. A removal
/// that would cost the majority waits for the missing voters until the timeout, and is then
/// refused.
///
/// A backup fails with 503 while the node saves another one, and with 409 while its replay differs.
///
/// On a [`Host`](crate::Host), put the group's number into the path of your route, and call `admin`
/// on that group's handle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum AdminRequest {
    /// Asks for this node's [`AdminStatus`]. Needs no leader.
    Status {},
    /// Succeeds if this node serves a linearizable read.
    Ready {},
    /// See [`RaftHandle::add_voter`].
    AddVoter {
        /// The new member.
        id: NodeId,
        /// Its Raft address.
        address: String,
    },
    /// See [`RaftHandle::add_member`].
    AddLearner {
        /// The new member.
        id: NodeId,
        /// Its Raft address.
        address: String,
    },
    /// See [`RaftHandle::promote`].
    Promote {
        /// The learner.
        id: NodeId,
    },
    /// See [`RaftHandle::set_voters_removing`].
    SetVoters {
        /// All voters after the change.
        voters: Vec<NodeId>,
        /// The voters that may be removed from the cluster. Without it, [all others](RaftHandle::set_voters)
        /// are, so a repeated request removes a voter that was promoted since the first.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        remove: Option<Vec<NodeId>>,
    },
    /// See [`RaftHandle::remove_member`].
    RemoveMember {
        /// The member.
        id: NodeId,
    },
    /// See [`RaftHandle::replace_member`].
    ReplaceMember {
        /// The member that goes.
        old: NodeId,
        /// The member that comes.
        new: NodeId,
        /// The Raft address of `new`.
        address: String,
    },
    /// See [`RaftHandle::transfer_leadership`].
    TransferLeadership {
        /// The next leader; the best other voter unless set.
        to: Option<NodeId>,
    },
    /// See [`RaftHandle::backup_to`]. It takes as long as the state needs, whatever the timeout is.
    Backup {
        /// A file on this node's machine.
        path: PathBuf,
    },
    /// See [`RaftHandle::snapshot`].
    Snapshot {},
    /// See [`RaftHandle::forget`].
    Forget {},
    /// Accepts this node's state although its [replay differs](crate::guide::typed#a-replay-that-differs).
    /// That is final. Does nothing without that alarm.
    AcceptReplay {},
}

/// The answer to an [`AdminRequest`] that has succeeded. In JSON: `{"leader": 2}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AdminResponse {
    /// The request has no other result.
    Done {},
    /// This node's status.
    Status(Box<AdminStatus>),
    /// The leader after a transfer.
    Leader(NodeId),
    /// The backup is saved.
    Backup {
        /// The last entry that it reflects.
        index: LogIndex,
    },
}

/// What a node knows about itself and its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AdminStatus {
    /// See [`RaftHandle::status`].
    #[serde(flatten)]
    pub node: NodeStatus,
    /// The Raft address of each member, as far as this node knows it.
    pub addresses: BTreeMap<NodeId, String>,
    /// The cluster's [version](RaftHandle::version), if the state machine is typed.
    #[cfg(feature = "typed")]
    pub version: Option<u32>,
    /// The [version](crate::typed::Replicated::VERSION) of this node's release.
    #[cfg(feature = "typed")]
    pub release_version: Option<u32>,
    /// The [members](RaftHandle::version_holders) that keep the cluster below that version.
    #[cfg(feature = "typed")]
    pub version_holders: BTreeMap<NodeId, HoldReason>,
    /// The [comparison](RaftHandle::comparison) of states, if the state machine is typed.
    #[cfg(feature = "typed")]
    pub comparison: Option<Comparison>,
}

/// Why an [`AdminRequest`] has failed. In JSON: `{"refused": "n9 is not a member; add it first"}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AdminFailure {
    /// The request can never succeed. Nothing has changed.
    #[error("{0}")]
    Invalid(String),
    /// The cluster or the disk does not allow it now. The members and the leader are as before.
    #[error("{0}")]
    Refused(String),
    /// This node cannot do it now. Nothing has changed: try again, here or at another node.
    #[error("{0}")]
    Unavailable(String),
    /// It may have taken effect, wholly or in part. Look at the status, or repeat the request.
    #[error("{0}")]
    InDoubt(String),
}

impl AdminFailure {
    /// The status for an answer over HTTP: 400, 409, 503 or 504, in the order of the variants.
    #[must_use]
    pub const fn http_status(&self) -> u16 {
        match self {
            Self::Invalid(_) => 400,
            Self::Refused(_) => 409,
            Self::Unavailable(_) => 503,
            Self::InDoubt(_) => 504,
        }
    }
}

impl From<OrderError> for AdminFailure {
    fn from(error: OrderError) -> Self {
        let text = error.to_string();
        match error {
            _ if error.may_have_effect() => Self::InDoubt(text),
            OrderError::BadAddress(_) | OrderError::ReplacesItself(_) => Self::Invalid(text),
            OrderError::NotLeader { .. } | OrderError::Busy | OrderError::ShuttingDown => {
                Self::Unavailable(text)
            }
            _ => Self::Refused(text),
        }
    }
}

impl From<ReadError> for AdminFailure {
    fn from(error: ReadError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl From<BackupError> for AdminFailure {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Read(_) | BackupError::Busy => Self::Unavailable(error.to_string()),
            BackupError::ReplayDiffers(_) | BackupError::Save(_) => {
                Self::Refused(error.to_string())
            }
        }
    }
}

impl<S: StateMachine> RaftHandle<S> {
    /// Carries out an operator's request. Needs the feature `serde`. Choose a timeout in which a new
    /// member can fetch the state.
    ///
    /// **Check the caller first.** Whoever gets here can take over the cluster, read all its data, and
    /// create files as this process. [`AdminRequest`] lists the requests, and
    /// [the guide](crate::guide::operations#admin-routes) explains the failures.
    ///
    /// # Errors
    /// See [`AdminFailure`].
    pub async fn admin(
        &self,
        request: AdminRequest,
        timeout: Duration,
    ) -> Result<AdminResponse, AdminFailure> {
        match request {
            AdminRequest::Status {} => {
                return Ok(AdminResponse::Status(self.admin_status().into()));
            }
            AdminRequest::TransferLeadership { to } => {
                return Ok(AdminResponse::Leader(self.transfer_leadership(to, timeout).await?));
            }
            AdminRequest::Backup { path } => {
                return Ok(AdminResponse::Backup { index: self.backup_to(path).await?.index });
            }
            AdminRequest::Ready {} => {
                // A probe must get its answer long before a new member has fetched the state.
                let timeout = timeout.min(self.shared().request_timeout);
                drop(self.read_within(Consistency::Linearizable, timeout).await?);
            }
            AdminRequest::AddVoter { id, address } => self.add_voter(id, &address, timeout).await?,
            AdminRequest::AddLearner { id, address } => {
                self.add_member(id, &address, timeout).await?;
            }
            AdminRequest::Promote { id } => self.promote(id, timeout).await?,
            AdminRequest::SetVoters { voters, remove } => match remove {
                Some(remove) => self.set_voters_removing(&voters, &remove, timeout).await?,
                None => self.set_voters(&voters, timeout).await?,
            },
            AdminRequest::RemoveMember { id } => self.remove_member(id, timeout).await?,
            AdminRequest::ReplaceMember { old, new, address } => {
                self.replace_member(old, new, &address, timeout).await?;
            }
            AdminRequest::Snapshot {} => _ = self.snapshot(timeout).await?,
            AdminRequest::Forget {} => self.forget(timeout).await?,
            AdminRequest::AcceptReplay {} => {
                #[cfg(feature = "typed")]
                self.accept_replay_if_typed(timeout).await?;
            }
        }
        Ok(AdminResponse::Done {})
    }

    pub(crate) fn admin_status(&self) -> AdminStatus {
        let node = self.status();
        let members = self.addresses().into_iter().filter(|it| node.raft.membership.contains(it.0));
        AdminStatus {
            addresses: members.map(|(id, (address, _metadata))| (id, address)).collect(),
            node,
            #[cfg(feature = "typed")]
            version: self.version_if_typed(),
            #[cfg(feature = "typed")]
            release_version: self.release_version_if_typed(),
            #[cfg(feature = "typed")]
            version_holders: self.version_holders_if_typed(),
            #[cfg(feature = "typed")]
            comparison: self.comparison_if_typed(),
        }
    }
}
