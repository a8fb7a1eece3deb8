//! Proposals on the caller's side. A single command is a batch of one.
//!
//! A batch goes to the leader in rounds, of which most batches need one. A round has one permit, one
//! timer and one wake-up, whatever its length. Each command has its own entry and its own outcome.
//!
//! **A command is open only while it is certainly in no log**, and only open commands are sent:
//!
//! | the answer in a round | the command |
//! |---|---|
//! | "I do not lead" | stays open for the next leader |
//! | `Busy` | stays open if another command of the round has got in, or if the batch takes several rounds |
//! | any other, or none in time | has its outcome |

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

/// A round ends at these limits, so that it fits into each queue on its way, and into one turn.
const ROUND_COMMANDS_MAX: usize = 4096;
const ROUND_BYTES_MAX: u64 = 4 << 20;

/// A command of a batch.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) command: Bytes,
    /// True at any time: while the command is open, this is a [`NotApplied`].
    pub(crate) outcome: Result<Applied, ProposeError>,
    is_open: bool,
}

impl Submission {
    /// For a caller that has checked the command. Others use [`Requests::check`].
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

/// The sizes of the commands that the next round may have.
fn next_sizes(batch: &[Submission], commands_max: usize) -> impl Iterator<Item = u64> {
    let mut total = 0;
    open_in(batch).take(commands_max).map(|command| entry_bytes(command)).take_while(move |bytes| {
        let is_first = total == 0;
        total += bytes;
        is_first || total <= ROUND_BYTES_MAX
    })
}

/// The most commands of a round, after one that has closed so many in that time. A queue on the way may
/// be shorter than a round, and a round that runs out of time leaves its commands in doubt.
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
    tally: Tally,
    /// How many commands have got their outcome.
    closed: usize,
    is_busy: bool,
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
        } else if self.link.layer.get().is_some_and(|layer| (layer.refuses)(command)) {
            submission.close(Err(NotApplied::UnknownCommand.into()));
        }
        submission
    }

    /// Gives each open command its outcome. The timeout begins again after each round that has
    /// applied a command in time, so a batch may have any length.
    pub(crate) async fn propose_all(&self, batch: &mut [Submission], timeout: Duration) {
        // The beginning of the batch's last part, so that the latency of a long batch is that of a part.
        let mut begin = Instant::now();
        let bytes = batch.iter().map(|submission| submission.command.len()).sum();
        let trail = trail::proposal_span(self.id, batch.len(), bytes);
        for submission in &*batch {
            node_facts::report(|| Fact::Proposed(submission.command.clone()));
        }

        let sent = self.send_in_rounds(batch, &mut begin, timeout).instrument(trail.clone()).await;
        if let Err(why) = sent {
            for submission in batch.iter_mut().filter(|submission| submission.is_open) {
                submission.close(Err(why.clone()));
            }
        }

        self.report_outcomes(batch, &trail, begin.elapsed());
        if batch.iter().all(|submission| submission.outcome.is_err()) {
            // A refusal may come without any wait. A caller that retries at once would then keep
            // its thread for ever from the tasks that could end the overload.
            tokio::task::coop::consume_budget().await;
        }
    }

    fn report_outcomes(&self, batch: &mut [Submission], trail: &Span, took: Duration) {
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
        trail::log_answered(trail, outcomes.map(|outcome| outcome.map(|applied| applied.position)));
    }

    /// Ends when no command is open, or with the error of all that still are.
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
        let mut redirected = None;

        while let Some(first_open) = rest.iter().position(|submission| submission.is_open) {
            rest = &mut rest[first_open..];
            let leader = match redirected {
                Some(leader) => leader,
                None => self.wait_for_leader(deadline).await?,
            };
            let round = match self.send_round(leader, rest, commands_max, *begin, deadline).await {
                Err(NotApplied::Busy) if is_long => Round { is_busy: true, ..Round::default() },
                round => round?,
            };
            if open_in(rest).next().is_none() {
                break;
            }

            let now = Instant::now();
            if round.tally.applied_bytes > 0 && now < deadline {
                // A node that stops waits for its requests, so a long batch must not go on.
                self.refuse_if_stopping()?;
                commands_max = next_round_size(round.closed, now - *begin, timeout);
                *begin = now;
                deadline = deadline_after(now, timeout);
                is_long = true;
            }

            if now >= deadline && round.closed > 0 {
                return Err(NotApplied::Timeout.into());
            } else if round.is_redirected {
                sim::probe("a proposal meets a node that does not lead");
                // Follows one hint at once, but no second one: if two nodes name each other, both lag.
                let may_follow =
                    redirected.is_none() && now < deadline && round.hint != Some(leader);
                redirected = if may_follow { round.hint } else { None };
                if redirected.is_none() {
                    // Boxed, so that the future of every proposal stays small.
                    Box::pin(self.back_off(&mut pause, deadline)).await?;
                }
            } else if round.is_busy && round.closed == 0 {
                // Another long batch may fill a queue with one round. A short request is shed at once.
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
                redirected = None;
            }
        }
        Ok(())
    }

    /// Sends the first open commands, as many as the load allows, and waits for all their answers.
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
