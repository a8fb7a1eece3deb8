//! Typed calls: one id for all attempts, and an error that speaks of all of them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{LogIndex, LogPosition, NodeId};
use raft_state_machine::{CommandId, IdRefusal};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::codec::{FormatError, ReadBack};
use super::comparison::Comparison;
use super::format::{AttemptOutcome, CALL_HEAD_BYTES, decode_outcome, encode_command, join_call};
use super::local::NodeLocal;
use super::machine::Typed;
use super::replicated::Replicated;
use super::versions::{announced_version, warn_of_endless_wait};
use crate::api::handle::{Consistency, RaftHandle, deadline_in};
#[cfg(doc)]
use crate::config::NodeConfig;
use crate::error::{NotApplied, ProposeError, ReadError};
use crate::inbox::admin::OrderError;
use crate::inbox::pending::Applied;
use crate::version_rule::holders::HoldReason;

/// A call lasts for so many request timeouts, because one attempt may wait at a leader that has died.
const TIMEOUTS_PER_CALL: u32 = 3;

/// The bounds of the exponential backoff between two attempts.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long the first call of a new cluster waits for the version of its release.
const FIRST_RAISE_WAIT: Duration = Duration::from_secs(2);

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
        Ok(self.call_with_retries(CallOptions::default(), &command).await?.response)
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
        Ok(self.call_with_retries(CallOptions::default().id(id), &command).await?.response)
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
        self.call_with_retries(options, &command).await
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

    /// `in_doubt` is the id of an earlier attempt that may have counted. While there is none, each
    /// attempt gets a new id, which is then not too old. Once there is one, all attempts keep it.
    async fn call_with_retries(
        &self,
        CallOptions { id: mut in_doubt, timeout }: CallOptions,
        command: &A::Command,
    ) -> Result<Called<A::Response>, CallError> {
        let needed = A::version_needed(command);
        if needed > A::VERSION.max(1) {
            return Err(CallError::UnreleasedVersion { needed, release: A::VERSION });
        }
        let read_back = ReadBack::of::<A>(self.shared().requests.link.is_test());
        let command = encode_command::<A>(command, read_back).map_err(CallError::Unencodable)?;
        let accepts = self.shared().requests.accepts;
        accepts.check_size(CALL_HEAD_BYTES + command.len()).map_err(CallError::NotApplied)?;
        let usual = self.shared().request_timeout.saturating_mul(TIMEOUTS_PER_CALL);
        let deadline = deadline_in(timeout.unwrap_or(usual));
        let (mut pause, mut refused_at) = (PAUSE_MIN, LogIndex(0));
        loop {
            let caught_up = self.catch_up(needed, deadline).await;
            let id = in_doubt.unwrap_or_else(|| self.local_id(refused_at));
            let attempt = match caught_up {
                // The version only rises, so no earlier attempt has been proposed either.
                Ok(version) if version < needed => {
                    return Err(CallError::NotApplied(NotApplied::UnknownCommand));
                }
                Ok(_) => self.attempt(join_call(id, &command), deadline).await,
                Err(why) => Err(why.into()),
            };
            let last = match attempt {
                Ok(Applied { position, response }) => match decode_outcome::<A>(&response) {
                    AttemptOutcome::Response(response) => return Ok(Called { response, position }),
                    AttemptOutcome::Lost(why) => return Err(CallError::ResponseLost(why)),
                    AttemptOutcome::Unreadable(why) => {
                        let own = self.own_response(id, position.index, deadline).await;
                        let response = own.ok_or(CallError::ResponseLost(why))?;
                        return Ok(Called { response, position });
                    }
                    AttemptOutcome::Refused(why) if in_doubt.is_some() => {
                        return Err(CallError::IdRefused(why));
                    }
                    // This node lags far. The only copy with this id has had no effect.
                    AttemptOutcome::Refused(_) => {
                        refused_at = position.index;
                        NotApplied::Busy.into()
                    }
                },
                Err(error) => error,
            };
            if let Some((position, fatal)) = self.shared().requests.link.panicked.get()
                && *fatal == join_call(id, &command)
            {
                return Err(CallError::Panicked { id, position: *position });
            }
            if !last.is_retry_safe() {
                in_doubt = Some(id);
            }
            let retry_at = Instant::now() + with_jitter(pause);
            if !is_transient_here(&last) || retry_at >= deadline {
                return Err(match (in_doubt, last) {
                    (None, ProposeError::NotApplied(why)) => CallError::NotApplied(why),
                    (_, last) => CallError::Unknown { id, last },
                });
            }
            sleep_until(retry_at).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// A leader of another release may give a response that this one cannot read whole. But this
    /// node applies the command too.
    async fn own_response(
        &self,
        id: CommandId,
        index: LogIndex,
        deadline: Instant,
    ) -> Option<A::Response> {
        let read = self.read_within(Consistency::AtLeast(index), self.attempt_timeout(deadline));
        match decode_outcome::<A>(read.await.ok()?.kept_response(id)?) {
            AttemptOutcome::Response(response) => Some(response),
            _ => None,
        }
    }

    /// An id that costs no message.
    fn local_id(&self, at_least: LogIndex) -> CommandId {
        // The applied index is 0 after a start, and the status may be a second old.
        let commit = self.shared().status.borrow().raft.commit;
        let applied = *self.shared().applied.borrow();
        CommandId::new(commit.max(applied).max(at_least), raft_env::random())
    }

    /// Keeps a release that cannot read the log from adding to it. The earlier release could not
    /// read those commands, so neither would start any more.
    ///
    /// Returns a version that the cluster has reached. If that is less than `needed`, it is the latest.
    async fn catch_up(&self, needed: u32, deadline: Instant) -> Result<u32, NotApplied> {
        let has_caught_up = &NodeLocal::of(self.shared()).has_caught_up;
        if has_caught_up.load(Ordering::Relaxed) && (needed <= 1 || needed <= self.version()) {
            return Ok(needed);
        }
        let read = self.read_within(Consistency::Linearizable, self.attempt_timeout(deadline));
        read.await.map(drop).map_err(|error| match error {
            ReadError::NoLeader => NotApplied::NoLeader,
            ReadError::NotAMember => NotApplied::NotAMember,
            ReadError::Busy => NotApplied::Busy,
            ReadError::Timeout => NotApplied::Timeout,
            ReadError::ShuttingDown => NotApplied::ShuttingDown,
            ReadError::LogMissing => NotApplied::LogMissing,
        })?;
        let link = &self.shared().requests.link;
        let is_new_cluster = link.changed_at().max(link.restored_at()) == LogIndex(0);
        if is_new_cluster {
            let until = deadline.min(Instant::now() + FIRST_RAISE_WAIT);
            let version = announced_version::<A>(self.shared());
            let _ = timeout_at(until, self.wait_for_version(version)).await;
        }
        has_caught_up.store(true, Ordering::Relaxed);
        Ok(self.version())
    }

    async fn attempt(&self, call: Bytes, deadline: Instant) -> Result<Applied, ProposeError> {
        // The call has checked the size and the version, and the encoder has read the command back.
        let deadline = deadline_in(self.attempt_timeout(deadline));
        self.shared().requests.propose_with_check(call, |_, _| Ok(()), deadline).await
    }

    fn attempt_timeout(&self, deadline: Instant) -> Duration {
        deadline.saturating_duration_since(Instant::now()).min(self.shared().request_timeout)
    }
}

/// Whether a retry at this same node may succeed.
fn is_transient_here(error: &ProposeError) -> bool {
    use NotApplied::{LogMissing, NotAMember, ShuttingDown};
    error.is_transient()
        && !matches!(error, ProposeError::NotApplied(ShuttingDown | NotAMember | LogMissing))
}

/// Between half of the pause and all of it, so that callers who failed together do not return together.
fn with_jitter(pause: Duration) -> Duration {
    pause / 2 + pause * (raft_env::random() % 512) as u32 / 1024
}
