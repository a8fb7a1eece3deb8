//! The attempts of typed calls: one id for all attempts that may count, and an error that speaks of
//! all of them. A single call is a batch of one.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::LogIndex;
use raft_state_machine::CommandId;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::call::{CallError, Called};
use super::codec::ReadBack;
use super::format::{AttemptOutcome, CALL_HEAD_BYTES, decode_outcome, encode_command, join_call};
use super::local::NodeLocal;
use super::machine::Typed;
use super::replicated::Replicated;
use super::versions::announced_version;
use crate::api::handle::{Consistency, RaftHandle, deadline_in};
use crate::error::{NotApplied, ProposeError, ReadError};
use crate::inbox::pending::Applied;
use crate::requests::Submission;

/// A call lasts for so many request timeouts, because one attempt may wait at a leader that has died.
const TIMEOUTS_PER_CALL: u32 = 3;

/// The bounds of the exponential backoff between two attempts.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long the first call of a new cluster waits for the version of its release.
const FIRST_RAISE_WAIT: Duration = Duration::from_secs(2);

/// So many calls of a batch end before the next ones get their ids. Later ids make earlier ones too
/// old, so a long batch could otherwise displace those that it has yet to retry.
const PART_CALLS_MAX: usize = 1024;

/// One command, through all its attempts.
struct Call<R> {
    /// Its CBOR.
    command: Vec<u8>,
    version_needed: u32,
    /// The id of the latest attempt.
    id: CommandId,
    /// Whether an attempt with that id may have counted. Until then each attempt gets a new id,
    /// which is not too old. From then on all attempts keep it.
    is_in_doubt: bool,
    /// Whether another attempt may succeed.
    is_open: bool,
    /// What the caller gets if no further attempt is made.
    result: Result<Called<R>, CallError>,
}

impl<R> Call<R> {
    fn close(&mut self, result: Result<Called<R>, CallError>) {
        self.result = result;
        self.is_open = false;
    }

    /// The bytes of the next attempt. A new id has this index.
    fn next_attempt(&mut self, index: LogIndex) -> Submission {
        if !self.is_in_doubt {
            self.id = CommandId::new(index, raft_env::random());
        }
        // The call has checked the size and the version, and the encoder has read the command back.
        Submission::unchecked(join_call(self.id, &self.command))
    }

    fn on_failed_attempt(&mut self, last: ProposeError) {
        self.is_in_doubt |= !last.is_retry_safe();
        self.is_open = is_transient_here(&last);
        self.result = Err(match last {
            ProposeError::NotApplied(why) if !self.is_in_doubt => CallError::NotApplied(why),
            last => CallError::Unknown { id: self.id, last },
        });
    }
}

fn open_in<R>(calls: &mut [Call<R>]) -> impl Iterator<Item = &mut Call<R>> {
    calls.iter_mut().filter(|call| call.is_open)
}

impl<A: Replicated> RaftHandle<Typed<A>> {
    /// `id` is that of an earlier call, which may have counted.
    pub(super) async fn call_one(
        &self,
        command: &A::Command,
        id: Option<CommandId>,
        timeout: Option<Duration>,
    ) -> Result<Called<A::Response>, CallError> {
        let mut calls = [self.prepare(command, id)];
        self.call_with_retries(&mut calls, timeout).await;
        let [call] = calls;
        call.result
    }

    pub(super) async fn call_in_parts(
        &self,
        commands: &[A::Command],
    ) -> Vec<Result<A::Response, CallError>> {
        let mut results = Vec::with_capacity(commands.len());
        let mut has_given_up = false;
        for part in commands.chunks(PART_CALLS_MAX) {
            let mut calls = Vec::from_iter(part.iter().map(|command| self.prepare(command, None)));
            if !has_given_up {
                self.call_with_retries(&mut calls, None).await;
                has_given_up = calls.iter().any(|call| call.is_open);
            }
            results.extend(calls.into_iter().map(|call| Ok(call.result?.response)));
        }
        results
    }

    /// Returns a call, which is closed already if the command may not be sent.
    fn prepare(&self, command: &A::Command, id: Option<CommandId>) -> Call<A::Response> {
        let mut call = Call {
            command: Vec::new(),
            version_needed: A::version_needed(command),
            id: id.unwrap_or(CommandId::new(LogIndex(0), 0)),
            is_in_doubt: id.is_some(),
            is_open: true,
            result: Err(CallError::NotApplied(NotApplied::Timeout)),
        };
        match self.encode_and_check(command, call.version_needed) {
            Ok(encoded) => call.command = encoded,
            Err(why) => call.close(Err(why)),
        }
        call
    }

    fn encode_and_check(&self, command: &A::Command, needed: u32) -> Result<Vec<u8>, CallError> {
        if needed > A::VERSION.max(1) {
            return Err(CallError::UnreleasedVersion { needed, release: A::VERSION });
        }
        let requests = &self.shared().requests;
        let read_back = ReadBack::of::<A>(requests.link.is_test());
        let command = encode_command::<A>(command, read_back).map_err(CallError::Unencodable)?;
        let size = requests.accepts.check_size(CALL_HEAD_BYTES + command.len());
        size.map_err(CallError::NotApplied)?;
        Ok(command)
    }

    /// Makes attempts until no call is open, or none has got a response for the time of `timeout`.
    async fn call_with_retries(&self, calls: &mut [Call<A::Response>], timeout: Option<Duration>) {
        let usual = self.shared().request_timeout.saturating_mul(TIMEOUTS_PER_CALL);
        let timeout = timeout.unwrap_or(usual);
        let mut deadline = deadline_in(timeout);
        let mut pause = PAUSE_MIN;
        let mut refused_at = LogIndex(0);

        while let Some(needed) = open_in(calls).map(|call| call.version_needed).max() {
            let attempts = self.attempt(calls, needed, refused_at, deadline).await;
            // The attempt of a long batch can outlast the deadline, and a response may need a local read.
            if attempts.len() > 1 && attempts.iter().any(|attempt| attempt.outcome.is_ok()) {
                deadline = deadline_in(timeout);
            }
            let mut has_response = false;
            for (call, attempt) in open_in(calls).zip(attempts) {
                match attempt.outcome {
                    Ok(applied) => self.on_applied(call, applied, &mut refused_at, deadline).await,
                    Err(error) => self.on_error(call, &attempt.command, error),
                }
                has_response |= call.result.is_ok();
            }
            if open_in(calls).next().is_none() {
                return;
            }

            if has_response {
                deadline = deadline_in(timeout);
                pause = PAUSE_MIN;
            }
            let retry_at = Instant::now() + with_jitter(pause);
            if retry_at >= deadline {
                return;
            }
            sleep_until(retry_at).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Closes the calls that are too early for the cluster's version, and returns one attempt for
    /// each call that is still open. `needed` is the highest version among them.
    async fn attempt(
        &self,
        calls: &mut [Call<A::Response>],
        needed: u32,
        refused_at: LogIndex,
        deadline: Instant,
    ) -> Vec<Submission> {
        let caught_up = self.catch_up(needed, deadline).await;
        if let Ok(version) = caught_up {
            // The version only rises, so no earlier attempt of these has been proposed either.
            for call in open_in(calls).filter(|call| version < call.version_needed) {
                call.close(Err(CallError::NotApplied(NotApplied::UnknownCommand)));
            }
        }

        let index = self.index_for_ids().max(refused_at);
        let mut attempts = Vec::with_capacity(calls.len());
        attempts.extend(open_in(calls).map(|call| call.next_attempt(index)));
        if let Err(why) = caught_up {
            attempts.iter_mut().for_each(|attempt| attempt.close(Err(why.clone().into())));
        } else if !attempts.is_empty() {
            self.shared().requests.propose_all(&mut attempts, self.attempt_timeout(deadline)).await;
        }
        attempts
    }

    /// Raises `refused_at` if the log has refused a new id.
    async fn on_applied(
        &self,
        call: &mut Call<A::Response>,
        Applied { position, response }: Applied,
        refused_at: &mut LogIndex,
        deadline: Instant,
    ) {
        let response = match decode_outcome::<A>(&response) {
            AttemptOutcome::Response(response) => Ok(response),
            AttemptOutcome::Lost(why) => Err(CallError::ResponseLost(why)),
            AttemptOutcome::Unreadable(why) => {
                // Boxed, so that the future of every call stays small.
                let own = Box::pin(self.own_response(call.id, position.index, deadline)).await;
                own.ok_or(CallError::ResponseLost(why))
            }
            AttemptOutcome::Refused(why) if call.is_in_doubt => Err(CallError::IdRefused(why)),
            // This node lags far. The only copy with this id has had no effect.
            AttemptOutcome::Refused(_) => {
                *refused_at = position.index.max(*refused_at);
                return call.on_failed_attempt(NotApplied::Busy.into());
            }
        };
        call.close(response.map(|response| Called { response, position }));
    }

    fn on_error(&self, call: &mut Call<A::Response>, sent: &[u8], error: ProposeError) {
        match self.shared().requests.link.panicked.get() {
            Some((position, fatal)) if fatal == sent => {
                call.close(Err(CallError::Panicked { id: call.id, position: *position }));
            }
            _ => call.on_failed_attempt(error),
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

    /// An index for new ids that costs no message.
    fn index_for_ids(&self) -> LogIndex {
        // The applied index is 0 after a start, and the status may be a second old.
        let commit = self.shared().status.borrow().raft.commit;
        commit.max(*self.shared().applied.borrow())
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
        // Boxed, so that the future of every call stays small.
        Box::pin(self.read_latest_version(deadline)).await
    }

    async fn read_latest_version(&self, deadline: Instant) -> Result<u32, NotApplied> {
        let read = self.read_within(Consistency::Linearizable, self.attempt_timeout(deadline));
        read.await.map(drop).map_err(ReadError::into_refusal)?;
        let link = &self.shared().requests.link;
        let is_new_cluster = link.changed_at().max(link.restored_at()) == LogIndex(0);
        if is_new_cluster {
            let until = deadline.min(Instant::now() + FIRST_RAISE_WAIT);
            let version = announced_version::<A>(self.shared());
            let _ = timeout_at(until, self.wait_for_version(version)).await;
        }
        NodeLocal::of(self.shared()).has_caught_up.store(true, Ordering::Relaxed);
        Ok(self.version())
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
