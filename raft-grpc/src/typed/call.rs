//! Typed calls, their options and their errors.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{LogPosition, NodeId};
use raft_state_machine::{CommandId, IdRefusal};
use tokio::sync::watch;

use super::codec::FormatError;
use super::comparison::Comparison;
use super::local::NodeLocal;
use super::machine::Typed;
use super::replicated::Replicated;
use super::versions::warn_of_endless_wait;
#[cfg(doc)]
use crate::api::handle::Consistency;
use crate::api::handle::RaftHandle;
#[cfg(doc)]
use crate::config::NodeConfig;
use crate::error::{NotApplied, ProposeError, ReadError};
use crate::inbox::admin::OrderError;
use crate::version_rule::holders::HoldReason;

/// Why a [call](RaftHandle::call) has no response. [`may_have_effect`](Self::may_have_effect) tells
/// whether its command may have counted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The command would not read back equal, so it was not sent.
    #[error("the command has no effect: {0}")]
    Unencodable(FormatError),
    /// [`Replicated::version_needed`] is above [`Replicated::VERSION`], so no upgrade to this release
    /// lets the command pass. It was not sent.
    #[error(
        "the command has no effect: `version_needed` gives {needed}, but this release has only the \
         version {release}; raise `Replicated::VERSION`"
    )]
    #[non_exhaustive]
    UnreleasedVersion {
        /// The version that the command needs.
        needed: u32,
        /// The version of this release.
        release: u32,
    },
    /// No attempt was applied, and none will be.
    #[error("the command has no effect: {0}")]
    NotApplied(NotApplied),
    /// The command may have taken effect, or may yet. [`call_with_id`](RaftHandle::call_with_id)
    /// repeats it safely, at any node.
    #[error("the command may have counted; a retry is safe with its id {id}. Last attempt: {last}")]
    #[non_exhaustive]
    Unknown {
        /// The id of its attempts.
        id: CommandId,
        /// The error of the last attempt.
        last: ProposeError,
    },
    /// The id is too old, or not from this group. An earlier attempt may have taken effect, and only
    /// the state can tell.
    #[error("the command may have counted, and only the state can tell: {0}")]
    IdRefused(IdRefusal),
    /// The command has taken effect, once. Its response is too large, does not read back, or is no
    /// longer kept. After `RaftHandle::forget`, the retry of any earlier call gets this error.
    #[error("the command has counted, but its response is lost: {0}")]
    ResponseLost(String),
    /// The state machine has panicked at this command, which has stopped the node. The command is
    /// committed, and a [fixed release](crate::guide::typed#a-panic-in-apply) will apply it.
    #[error(
        "the state machine panicked at this command, in entry {position}, and the node has stopped. Don't \
         repeat the call: a fixed release will apply the command, and its id {id} then gets the response"
    )]
    #[non_exhaustive]
    Panicked {
        /// The id of its attempts.
        id: CommandId,
        /// The entry of the command.
        position: LogPosition,
    },
}

impl CallError {
    /// Whether the command may have counted, or may still. If not, a new call is safe.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        !matches!(self, Self::Unencodable(_) | Self::UnreleasedVersion { .. } | Self::NotApplied(_))
    }

    /// Whether a retry may succeed soon, here or at another node. If the command
    /// [may have an effect](Self::may_have_effect), the retry needs the same id.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match self {
            Self::NotApplied(why) => ProposeError::from(why.clone()).is_transient(),
            Self::Unknown { last, .. } => last.is_transient(),
            Self::Unencodable(_)
            | Self::UnreleasedVersion { .. }
            | Self::IdRefused(_)
            | Self::ResponseLost(_)
            | Self::Panicked { .. } => false,
        }
    }
}

/// The options of [`call_with`](RaftHandle::call_with). The default is what [`call`](RaftHandle::call) does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallOptions {
    id: Option<CommandId>,
    timeout: Option<Duration>,
}

impl CallOptions {
    /// The id for all attempts, as in [`call_with_id`](RaftHandle::call_with_id). `None` leaves it to the call.
    #[must_use]
    pub fn id(self, id: impl Into<Option<CommandId>>) -> Self {
        Self { id: id.into(), ..self }
    }

    /// How long all attempts together may take; three times [`NodeConfig::request_timeout`] unless set.
    #[must_use]
    pub const fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }
}

/// The result of [`call_with`](RaftHandle::call_with).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Called<R> {
    /// What [`Replicated::apply`] has returned.
    pub response: R,
    /// The entry that gave the response. A read [`AtLeast`](Consistency::AtLeast) its index sees the
    /// command. After a retry, it may be later than the [`Context::position`](super::Context::position)
    /// that `apply` saw.
    pub position: LogPosition,
}

/// The calls of a [typed state machine](crate::typed).
impl<A: Replicated> RaftHandle<Typed<A>> {
    /// Replicates a command, and returns its response. Works on any node. Retries by itself, for up
    /// to three times [`NodeConfig::request_timeout`], and **the command takes effect at most once**.
    ///
    /// The first call after a start waits until the node has applied the whole log. Later calls cost
    /// no more messages than [`propose`](Self::propose). The command may take effect even if the
    /// future is dropped.
    ///
    /// To send the command again after an error, derive `Clone` for it, or build it again.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call(&self, command: A::Command) -> Result<A::Response, CallError> {
        Ok(self.call_one(&command, None, None).await?.response)
    }

    /// Replicates several commands as one request, and returns the result of each, in the same
    /// order. That takes less CPU time than as many calls of [`call`](Self::call).
    ///
    /// **Each command takes effect at most once**, and has its own id and its own result. A batch is no
    /// transaction: other commands may come in between, and a retried command may follow later ones.
    ///
    /// A batch may have any length. It gives up when no command has got a response for three times
    /// [`NodeConfig::request_timeout`]. If the future is dropped, any of the commands may take effect.
    pub async fn call_all(
        &self,
        commands: impl IntoIterator<Item = A::Command>,
    ) -> Vec<Result<A::Response, CallError>> {
        let commands = Vec::from_iter(commands);
        self.call_in_parts(&commands).await
    }

    /// [`call`](Self::call) for a caller that retries by itself, such as a client in another process.
    /// It takes one id from [`new_command_id`](Self::new_command_id) for all attempts of one command.
    /// A repeated id has no effect, and gets the first response, whatever the command is.
    ///
    /// Only later calls make an id too old, not time. A node that replays its log computes the
    /// responses again, so after an upgrade a retry may get the response of either release.
    ///
    /// # Errors
    /// [`CallError::NotApplied`] only for a command that is too large, or too early for the cluster's
    /// version. After any other refusal, an earlier call with this id may have counted.
    pub async fn call_with_id(
        &self,
        id: CommandId,
        command: A::Command,
    ) -> Result<A::Response, CallError> {
        Ok(self.call_one(&command, Some(id), None).await?.response)
    }

    /// [`call`](Self::call) with a timeout or an id, which also tells the position in the log.
    ///
    /// # Errors
    /// Those of [`call`](Self::call), or with an id those of [`call_with_id`](Self::call_with_id).
    pub async fn call_with(
        &self,
        command: A::Command,
        options: CallOptions,
    ) -> Result<Called<A::Response>, CallError> {
        self.call_one(&command, options.id, options.timeout).await
    }

    /// How this node's state compares with those of the other members, and whether it reads back.
    #[must_use]
    pub fn comparison(&self) -> Comparison {
        self.watch_comparison().borrow().clone()
    }

    /// A receiver that gets the [comparison](Self::comparison) whenever it changes. It closes when
    /// the node stops.
    #[must_use]
    pub fn watch_comparison(&self) -> watch::Receiver<Comparison> {
        NodeLocal::of(self.shared()).comparison.clone()
    }

    /// Accepts this node's state although its [replay differs](Comparison::replay_differs): takes a
    /// snapshot, which ends the alarm. The previous release then no longer brings the previous state
    /// back. Does nothing without that alarm.
    ///
    /// # Errors
    /// Those of [`snapshot`](Self::snapshot). After [`OrderError::Timeout`], or if the future is
    /// dropped, the snapshot goes on, and may yet accept the state. Otherwise the alarm stays.
    pub async fn accept_replay(&self, timeout: Duration) -> Result<(), OrderError> {
        self.accept_replay_if_typed(timeout).await
    }

    /// The cluster's [version](Replicated::VERSION), as far as this node has applied the log.
    #[must_use]
    pub fn version(&self) -> u32 {
        *NodeLocal::of(self.shared()).version.borrow()
    }

    /// The members that keep the cluster below the version of this node's release, and why. Empty
    /// once the cluster has that version, so ask a node with the newest release.
    ///
    /// | `HoldReason` | the member | what to do |
    /// |---|---|---|
    /// | `OlderRelease` | runs an older release, or its replay differs | upgrade it, or end its alarm |
    /// | `Setting` | has `version_max` | restart it without that setting |
    /// | `Unreachable` | is down or cut off; a learner counts for only 30 s | bring it back, or remove it |
    #[must_use]
    pub fn version_holders(&self) -> BTreeMap<NodeId, HoldReason> {
        self.version_holders_if_typed()
    }

    /// Waits until the cluster has at least this version, however long the upgrade takes. A version
    /// above this node's release, or above its [`NodeConfig::version_max`], logs a warning.
    ///
    /// # Errors
    /// [`ReadError::ShuttingDown`] if the node stops first.
    pub async fn wait_for_version(&self, version: u32) -> Result<(), ReadError> {
        warn_of_endless_wait::<A>(self.shared(), version);
        let mut current = NodeLocal::of(self.shared()).version.clone();
        tokio::select! {
            biased;
            true = async { current.wait_for(|it| *it >= version).await.is_ok() } => Ok(()),
            () = self.shared().stopped.cancelled() => Err(ReadError::ShuttingDown),
        }
    }
}
