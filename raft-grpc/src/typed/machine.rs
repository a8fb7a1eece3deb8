//! The state machine around a user's state.

use std::any::Any;
use std::fmt;
use std::io::{self, Read};
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use raft_state_machine::{AppliedEntry, Capture, CommandId, RestoreError, StateMachine};

use super::format::{self, LoggedCommand};
use super::mailbox::Mailbox;
use super::replicated::{Context, Replicated};
use super::responses::Responses;
use super::rounds;

/// The [`StateMachine`] of a [`Replicated`] state. Start each node with `Typed::<A>::default()`.
/// It dereferences to the state, so reads need nothing new.
#[derive(Default)]
#[non_exhaustive]
pub struct Typed<A: Replicated> {
    state: A,
    responses: Responses,
    /// Not replicated: it belongs to this node, and outlives a restore.
    mailbox: Arc<Mailbox<A>>,
}

impl<A: Replicated> Typed<A> {
    fn apply_call(&mut self, id: CommandId, command: A::Command, context: Context) -> Vec<u8> {
        self.mailbox.on_change();
        let act = || format::encode_response::<A>(&self.state.apply(command, context));
        match self.responses.apply(id, context.position.index, act) {
            Ok(Some(response)) => response,
            Ok(None) => format::encode_loss("newer responses have displaced it"),
            Err(refusal) => format::encode_refusal(refusal),
        }
    }
}

impl<A: Replicated> StateMachine for Typed<A> {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.try_apply(entry).expect("a node applies only the commands that it knows")
    }

    fn try_apply(&mut self, entry: &AppliedEntry) -> io::Result<Bytes> {
        let context = Context::new(entry.position, entry.timestamp);
        match format::decode_logged::<A>(&entry.command).map_err(io::Error::other)? {
            LoggedCommand::Call(id, command) => {
                return Ok(self.apply_call(id, command, context).into());
            }
            LoggedCommand::Mark => self.mailbox.on_mark(entry.position.index, &self.state),
            LoggedCommand::Report(report) => self.mailbox.on_report(report),
        }
        Ok(Bytes::new())
    }

    fn knows(command: &[u8]) -> bool {
        format::decode_logged::<A>(command).is_ok()
    }

    fn why_unknown(command: &[u8]) -> Option<String> {
        format::decode_logged::<A>(command).err().map(|error| error.to_string())
    }

    fn snapshot(&self) -> Capture {
        capture(self.state.clone(), self.responses.clone())
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let (state, responses) = format::decode_snapshot(&bytes)?;
        // This release may read it differently from the release that wrote it.
        self.mailbox.on_change();
        Ok(Self { state, responses, mailbox: Arc::clone(&self.mailbox) })
    }

    fn on_node_start(&self, node: &dyn Any) {
        if let Some(node) = node.downcast_ref() {
            rounds::spawn(node, Arc::clone(&self.mailbox));
        }
    }
}

/// A capture that writes nothing unless it reads back. After its error, the node keeps its log.
pub(super) fn capture<A: Replicated>(state: A, responses: Responses) -> Capture {
    Capture::new(move |to| {
        let bytes = format::encode_snapshot(&state, &responses).map_err(io::Error::other)?;
        drop((state, responses));
        // In pieces, because the node can pause or cancel a snapshot only between two writes.
        bytes.chunks(64 << 10).try_for_each(|piece| to.write_all(piece))
    })
}

impl<A: Replicated> Deref for Typed<A> {
    type Target = A;

    fn deref(&self) -> &A {
        &self.state
    }
}

impl<A: Replicated> fmt::Debug for Typed<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.state.fmt(f)
    }
}
