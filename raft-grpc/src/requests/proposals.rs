//! Proposals on the caller's side. A single command is a batch of one.
//!
//! A batch goes to the leader in *rounds*: a round sends some commands together, and waits for all
//! their answers. Most batches need one round. Whatever its length, a round costs one permit of the
//! load shedder, one timer and one wake-up. Each command has its own log entry and its own outcome.
//!
//! A *long* batch is one that is known to need several rounds.
//!
//! A command is *open* until it has its final outcome, and then *closed*. Only open commands are
//! sent. **A command stays open only while it is certainly in no log**, so none is applied twice:
//!
//! | the answer in a round | the command |
//! |---|---|
//! | "I do not lead" | stays open for the next leader |
//! | `Busy` | stays open if the round has closed another command, or if the batch is long |
//! | any other, or none in time | is closed |

use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use raft_env::sim;
use tokio::time::Instant;
use tracing::{Instrument as _, Span};

use super::shedding::{ApplyProgress, Tally};
use super::{PAUSE_MAX, PAUSE_MIN, Requests};
use crate::common::clock::deadline_after;
use crate::error::{NotApplied, ProposeError, Unknown};
use crate::inbox::answers::Answers;
use crate::inbox::pending::{
    Applied, Proposal, ProposalFailure, ProposalResult, Waiter, entry_bytes,
};
use crate::telemetry::node_facts::{self, Fact};
use crate::telemetry::trail;

/// A round ends at these limits, so that it fits into each queue on its way, and the leader can
/// take all of it in one turn of its event loop.
const ROUND_COMMANDS_MAX: usize = 4096;
const ROUND_BYTES_MAX: u64 = 4 << 20;

/// A command of a batch.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) command: Bytes,
    /// The outcome if the batch ended at this moment. For an open command it is a [`NotApplied`].
    pub(crate) outcome: Result<Applied, ProposeError>,
    is_open: bool,
}

impl Submission {
    /// An open submission, for a caller that has itself checked that the command may enter the log.
    /// Other callers use [`Requests::check`].
    pub(crate) fn unchecked(command: Bytes) -> Self {
        Self { command, outcome: Err(NotApplied::Timeout.into()), is_open: true }
    }

    pub(crate) fn close(&mut self, outcome: Result<Applied, ProposeError>) {
        self.outcome = outcome;
        self.is_open = false;
    }
}

fn open_in(batch: &[Submission]) -> impl Iterator<Item = &Bytes> {
    batch.iter().filter(|submission| submission.is_open).map(|submission| &submission.command)
}

/// The sizes of the commands that the next round may have. The first command is always among them,
/// however large it is.
fn next_sizes(batch: &[Submission], commands_max: usize) -> impl Iterator<Item = u64> {
    let mut total = 0;
    open_in(batch).take(commands_max).map(|command| entry_bytes(command)).take_while(move |bytes| {
        let is_first = total == 0;
        total += bytes;
        is_first || total <= ROUND_BYTES_MAX
    })
}

/// The most commands that the next round may have, if the last round has closed `closed` commands
/// in the time `took`.
///
/// The size follows `closed`, because a queue on the way may hold less than a full round. It
/// shrinks after a slow round, because a timeout leaves the outcome of all its commands unknown.
fn next_round_size(closed: usize, took: Duration, timeout: Duration) -> usize {
    let size = if took < timeout / 4 {
        2 * closed
    } else if took < timeout / 2 {
        closed
    } else {
        closed / 2
    };
    size.clamp(1, ROUND_COMMANDS_MAX)
}

/// What the answers of one round mean for the commands that are still open.
#[derive(Default)]
struct Round {
    /// The applied bytes and the timeouts, for the load shedder.
    tally: Tally,
    /// How many commands have got their outcome.
    closed: usize,
    /// Whether any command was refused with `Busy`.
    is_busy: bool,
    /// Whether any answer was "I do not lead".
    is_redirected: bool,
    /// The node that may lead instead.
    hint: Option<NodeId>,
}

impl Round {
    fn record(&mut self, submission: &mut Submission, answer: ProposalResult) {
        match answer {
            Ok(applied) => {
                self.closed += 1;
                self.tally.applied_bytes += entry_bytes(&submission.command);
                submission.close(Ok(applied));
            }
            Err(ProposalFailure::NotLeader { hint }) => {
                self.is_redirected = true;
                self.hint = hint.or(self.hint);
            }
            Err(ProposalFailure::Final(ProposeError::NotApplied(NotApplied::Busy))) => {
                self.is_busy = true;
            }
            Err(ProposalFailure::Final(error)) => {
                self.closed += 1;
                if error == Unknown::Timeout.into() {
                    self.tally.timeouts += 1;
                }
                submission.close(Err(error));
            }
        }
    }
}

impl Requests {
    /// Sends a command to the leader and waits until it is committed and applied.
    pub(crate) fn propose(
        &self,
        command: Bytes,
        deadline: Instant,
    ) -> impl Future<Output = Result<Applied, ProposeError>> {
        self.propose_within(command, deadline.saturating_duration_since(Instant::now()))
    }

    pub(crate) async fn propose_within(
        &self,
        command: Bytes,
        timeout: Duration,
    ) -> Result<Applied, ProposeError> {
        let mut batch = [self.check(command)];
        self.propose_all(&mut batch, timeout).await;
        let [submission] = batch;
        submission.outcome
    }

    /// Returns a submission, which is closed already if the command may not enter the log.
    pub(crate) fn check(&self, command: Bytes) -> Submission {
        let mut submission = Submission::unchecked(command);
        let command = &submission.command;
        if let Err(why) = self.accepts.check(command) {
            submission.close(Err(why.into()));
        } else if self.is_refused_by_typed_layer(command) {
            submission.close(Err(NotApplied::UnknownCommand.into()));
        }
        submission
    }

    /// A typed state machine installs a *layer* on its node, with its own test for commands.
    fn is_refused_by_typed_layer(&self, command: &Bytes) -> bool {
        let Some(layer) = self.link.layer.get() else { return false };
        (layer.refuses)(command)
    }

    /// Gives each open command its outcome. The timeout begins again after each round that has
    /// applied a command in time, so a batch may have any length.
    pub(crate) async fn propose_all(&self, batch: &mut [Submission], timeout: Duration) {
        // `send_in_rounds` moves this moment whenever the timeout begins again. So the latency that
        // is recorded for a long batch is that of its last part.
        let mut begin = Instant::now();
        let bytes = batch.iter().map(|submission| submission.command.len()).sum();
        let span = trail::proposal_span(self.id, batch.len(), bytes);
        // Facts are for the invariants of a simulation. Outside one, reporting them does nothing.
        for submission in &*batch {
            node_facts::report(|| Fact::Proposed(submission.command.clone()));
        }

        let sent = self.send_in_rounds(batch, &mut begin, timeout).instrument(span.clone()).await;
        if let Err(why) = sent {
            for submission in batch.iter_mut().filter(|submission| submission.is_open) {
                submission.close(Err(why.clone()));
            }
        }

        self.report_outcomes(batch, &span, begin.elapsed());
        if batch.iter().all(|submission| submission.outcome.is_err()) {
            // A refusal may come without any wait. A caller that retries at once would then never
            // yield its thread to the tasks that could end the overload.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Reports the outcomes to the metrics and to the tracing span. Also replaces `ShuttingDown` by
    /// the more exact `LogMissing`, if that is why the node has stopped.
    fn report_outcomes(&self, batch: &mut [Submission], span: &Span, took: Duration) {
        for Submission { command, outcome, .. } in &mut *batch {
            if let Err(ProposeError::NotApplied(why)) = outcome {
                if *why == NotApplied::ShuttingDown && self.missing_log.get().is_some() {
                    *why = NotApplied::LogMissing;
                }
                node_facts::report(|| Fact::NotApplied(command.clone()));
            }
            self.meters.record_proposal(took, outcome);
        }
        let outcomes = batch.iter().map(|submission| submission.outcome.as_ref());
        trail::log_answered(span, outcomes.map(|outcome| outcome.map(|applied| applied.position)));
    }

    /// Sends rounds until no command is open. An error is the outcome of all commands that are
    /// still open. `begin` is the start of the timeout, and moves when the timeout begins again.
    async fn send_in_rounds(
        &self,
        mut rest: &mut [Submission],
        begin: &mut Instant,
        timeout: Duration,
    ) -> Result<(), ProposeError> {
        let _in_flight = self.begin_request()?;
        let mut deadline = deadline_after(*begin, timeout);
        let mut is_long = rest.len() > ROUND_COMMANDS_MAX;
        let mut commands_max = ROUND_COMMANDS_MAX;
        let mut pause = PAUSE_MIN;
        // The node that the last round has named as the leader, if it is to be asked next.
        let mut redirected = None;

        while let Some(first_open) = rest.iter().position(|submission| submission.is_open) {
            rest = &mut rest[first_open..];
            let leader = match redirected {
                Some(leader) => leader,
                None => self.wait_for_leader(deadline).await?,
            };
            let round = match self.send_round(leader, rest, commands_max, *begin, deadline).await {
                // This node's load shedder has refused the round.
                Err(NotApplied::Busy) if is_long => Round { is_busy: true, ..Round::default() },
                round => round?,
            };
            if open_in(rest).next().is_none() {
                break;
            }

            let now = Instant::now();
            let has_applied_in_time = round.tally.applied_bytes > 0 && now < deadline;
            if has_applied_in_time {
                // A node that stops waits for its requests, so a long batch must not go on.
                self.refuse_if_stopping()?;
                commands_max = next_round_size(round.closed, now - *begin, timeout);
                // Progress restarts the timeout.
                *begin = now;
                deadline = deadline_after(now, timeout);
                is_long = true;
            }

            // At the deadline, the error tells what has used up the time. If the round has closed
            // nothing, a redirect ends in `NoLeader` (from `back_off`), and a refusal in `Busy`.
            if now >= deadline && round.closed > 0 {
                return Err(NotApplied::Timeout.into());
            } else if round.is_redirected {
                sim::probe("a proposal meets a node that does not lead");
                // A hint is followed at once. A second hint in a row is not: if two nodes name each
                // other as the leader, both are out of date.
                let may_follow =
                    redirected.is_none() && now < deadline && round.hint != Some(leader);
                redirected = if may_follow { round.hint } else { None };
                if redirected.is_none() {
                    // Boxed, so that the future of every proposal stays small.
                    Box::pin(self.back_off(&mut pause, deadline)).await?;
                }
            } else if round.is_busy && round.closed == 0 {
                // A long batch waits for room, because a single round of another long batch may
                // have filled a queue. A short batch fails at once, to shed load.
                if !is_long || now + pause >= deadline {
                    return Err(NotApplied::Busy.into());
                }
                Box::pin(tokio::time::sleep(pause)).await;
                pause = (pause * 2).min(PAUSE_MAX);
                self.refuse_if_stopping()?;
                redirected = None;
            } else if now >= deadline {
                return Err(NotApplied::Timeout.into());
            } else {
                // The round has closed some commands, and the next round takes the rest.
                redirected = None;
            }
        }
        Ok(())
    }

    /// Sends the first open commands, as many as the load allows, and waits for all their answers.
    /// `begin` tells the load shedder how long the commands have already waited for a leader.
    async fn send_round(
        &self,
        leader: NodeId,
        batch: &mut [Submission],
        commands_max: usize,
        begin: Instant,
        deadline: Instant,
    ) -> Result<Round, NotApplied> {
        trail::log_sent_to(leader);
        let sizes = next_sizes(batch, commands_max);
        let permit = self.shedder.admit(leader, sizes, deadline, self.apply_progress())?;
        let permit = permit.waiting_since(begin);

        let answers = Answers::new(permit.commands());
        let proposals =
            open_in(batch).take(permit.commands()).enumerate().map(|(place, command)| Proposal {
                command: command.clone(),
                waiter: Waiter::Local(answers.sender(place)),
            });
        // The error for the commands that may be in a log, and get no answer.
        let unanswered = if leader == self.id {
            self.inbox.push_proposals(proposals);
            answers.wait_until(deadline).await;
            Unknown::Timeout
        } else {
            self.forwarders.forward(self.group, leader, proposals);
            self.await_forwarded(leader, &answers, deadline).await
        };

        let mut round = Round::default();
        let sent = batch.iter_mut().filter(|submission| submission.is_open);
        for (answer, submission) in answers.take(unanswered).zip(sent) {
            round.record(submission, answer);
        }
        permit.finish(round.tally);
        if round.tally.timeouts > 0 {
            self.suspect_leader();
        }
        Ok(round)
    }

    fn apply_progress(&self) -> ApplyProgress {
        let commit = self.status.borrow().raft.commit;
        ApplyProgress { commit, applied: *self.applied.borrow() }
    }
}
