//! Request tracing: log lines that follow a command from the node that received it into the
//! leader's log, to the disks, and to the state machines.
//!
//! While the trace is off, it costs one check of a static for each *batch*, and one for each
//! proposal; so it has level trace and its own target, [`TARGET`]. Each proposal has a span
//! at the node that received it, within the caller's span. All later steps handle many commands at
//! once, and log the first and last position of each batch. The span records the command's position
//! when the command is answered, so the lines of all nodes can be matched.

use raft_core::{Entry, LogIndex, LogPosition, Node, NodeId, Proposed, Write};
use tracing::{Level, Span, field, trace, trace_span};

use crate::error::ProposeError;

/// The target to filter by: `RUST_LOG=info,raft_grpc::trail=trace`.
const TARGET: &str = "raft_grpc::trail";

/// The span of a proposal, from the call to the answer. That of a batch also has its length.
pub(crate) fn proposal_span(node: NodeId, commands: usize, bytes: usize) -> Span {
    let commands = (commands != 1).then_some(commands);
    trace_span!(target: TARGET, "proposal", %node, commands, bytes, entry = field::Empty)
}

/// The command is sent to this node, which should lead.
pub(crate) fn log_sent_to(leader: NodeId) {
    trace!(target: TARGET, "asks {leader}");
}

/// The caller gets its answers: logs the position of the last applied command, and the first error.
pub(crate) fn log_answered<'a>(
    proposal: &Span,
    mut outcomes: impl Iterator<Item = Result<LogPosition, &'a ProposeError>> + Clone,
) {
    if proposal.is_disabled() {
        return;
    }
    if let Some(position) = outcomes.clone().flatten().max() {
        proposal.record("entry", field::display(position));
    }
    match outcomes.find_map(Result::err) {
        None => trace!(target: TARGET, parent: proposal, "answered: it is applied"),
        Some(why) => trace!(target: TARGET, parent: proposal, "answered: {why}"),
    }
}

/// The commands are in the log of this leader, but not yet durable or replicated.
pub(crate) fn log_proposed(node: NodeId, Proposed { first, last }: &Proposed) {
    trace!(target: TARGET, %node, %first, %last, "proposed");
}

/// Entries are on their way to this node's disk.
pub(crate) fn log_writing(node: NodeId, write: &Write) {
    log_entry_range(node, write.entries(), "writing");
}

/// The disk has completed writes.
pub(crate) fn log_durable(node: &Node) {
    if tracing::enabled!(target: TARGET, Level::TRACE) {
        let status = node.status();
        trace!(target: TARGET, node = %status.id, last = %status.durable, "durable here");
    }
}

/// Entries are on their way to this node's state machine.
pub(crate) fn log_committed(node: NodeId, entries: &[Entry]) {
    log_entry_range(node, entries, "committed");
}

/// This node's state machine reflects the log up to here.
pub(crate) fn log_applied(node: NodeId, last: LogIndex) {
    trace!(target: TARGET, %node, %last, "applied here");
}

fn log_entry_range(node: NodeId, entries: &[Entry], what: &'static str) {
    let ends = (entries.first().map(Entry::position), entries.last().map(Entry::position));
    if let (Some(first), Some(last)) = ends {
        trace!(target: TARGET, %node, %first, %last, "{what}");
    }
}
