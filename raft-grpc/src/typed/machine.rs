//! The state machine around a user's state.

use std::fmt;
use std::io::{self, Read};
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{LogIndex, NodeId, Timestamp};
use raft_state_machine::{AppliedEntry, Capture, CommandId, NodeRef, RestoreError, StateMachine};

use super::codec::{FormatError, ReadBack};
use super::format::{self, Contents, LoggedCommand};
use super::local::Local;
use super::mailbox::StateCopy;
use super::notice::{Announcements, Notice};
use super::replicated::{Context, Replicated};
use super::{deadlines, events, tasks};

/// Far more than a group has members.
const ANNOUNCEMENTS_MAX: usize = 1024;

/// The [`StateMachine`] of a [`Replicated`] state. Start each node with `Typed::<A>::default()`.
/// It dereferences to the state, so reads need nothing new.
///
/// A node takes a snapshot at a graceful stop, if it has applied a command since its last one. It
/// gives up, with a warning, only if the snapshot fails, or if applying and storing its entries
/// outlasts `shutdown_grace`. It keeps its log: the next start drops only what exceeds
/// `snapshot_after_bytes` and `trailing_bytes_max` together.
///
/// A snapshot holds a clone of the state, its bytes, and the state that is read back from them. A
/// comparison may hold another clone meanwhile, and the allocator may keep that memory afterwards.
/// A node warns once if a clone has taken 100 ms of CPU time.
///
/// A node that cannot read a command or a snapshot stops, and logs the type and the field. Its callers
/// see only a shutdown.
///
/// A [wrapper](crate::guide::typed#wrappers) must forward four methods. Without `on_node_start`,
/// the node finds the `Typed` only when it restores a snapshot or applies a command. Until then, as
/// in a new cluster, it refuses no command that is too early for the cluster's version, and only
/// `knows` checks the bytes.
///
/// Without `empty_in_memory`, the subcommands `backup verify` and `backup restore` don't load the state.
///
/// Without `knows` and `why_unknown`, the node refuses every proposal that `Typed` cannot read,
/// also a command of the wrapper's own. At such a command in its log, it stops with a panic in
/// place of `Fatal::UnreadableCommand`.
#[non_exhaustive]
pub struct Typed<A: Replicated> {
    contents: Contents<A>,
    /// What `local` was last told. Most commands do not change it, and then wake no task.
    deadline: Option<Timestamp>,
    local: Arc<Local<A>>,
}

impl<A: Replicated> Default for Typed<A> {
    fn default() -> Self {
        Self::new(Contents::new(A::default()), Arc::default())
    }
}

impl<A: Replicated> Typed<A> {
    fn new(contents: Contents<A>, local: Arc<Local<A>>) -> Self {
        let deadline = contents.state.next_deadline();
        local.deadline.send_replace(deadline);
        local.version.send_replace(contents.version);
        local.announcements.send_replace(Announcements::default());
        Self { contents, deadline, local }
    }

    /// The response that this node has computed or loaded for a call.
    pub(super) fn kept_response(&self, id: CommandId) -> Option<&[u8]> {
        self.contents.responses.get(id)
    }

    fn decode_and_apply(&mut self, entry: &AppliedEntry) -> Result<Bytes, FormatError> {
        if self.local.replay.get().is_none() {
            self.on_node_start(&entry.node); // A wrapper has not passed it on.
        }
        let (index, version) = (entry.position.index, self.contents.version);
        let context = Context { version, ..Context::new(entry.position, entry.timestamp) };
        match format::decode_logged::<A>(&entry.command)? {
            LoggedCommand::Call(id, command) => {
                let read_back = self.read_back();
                let apply = |it: &mut Contents<A>| apply_call(it, id, command, context, read_back);
                return Ok(self.change(context, apply).into());
            }
            LoggedCommand::Mark => self.on_mark(index),
            LoggedCommand::Report(report) => self.local.mailbox.on_report(report),
            LoggedCommand::Notice(from, notice) => self.on_notice(from, notice, context),
            LoggedCommand::Raise(raised) => {
                self.change(context, |it| it.version = raised.max(version));
                self.local.version.send_replace(self.contents.version);
            }
        }
        Ok(Bytes::new())
    }

    /// Fires a deadline that has come, does the work, and tells the node what has followed from both.
    fn change<T>(&mut self, context: Context, work: impl FnOnce(&mut Contents<A>) -> T) -> T {
        let (index, is_due) = (context.position.index, self.is_due(context));
        let (result, events) = events::collect(|| {
            if is_due {
                self.contents.state.on_deadline(context);
                deadlines::warn_if_still_due(&self.local, &self.contents.state, context);
            }
            work(&mut self.contents)
        });
        self.local.journal.push(index, events);
        self.local.mailbox.on_change();
        if let Some(replay) = self.local.replay.get() {
            replay.link.on_change(index);
        }
        let deadline = self.contents.state.next_deadline();
        if std::mem::replace(&mut self.deadline, deadline) != deadline {
            self.local.deadline.send_replace(deadline);
        }
        result
    }

    fn is_due(&self, context: Context) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= context.timestamp)
    }

    fn read_back(&self) -> ReadBack {
        ReadBack::of::<A>(self.local.replay.get().is_some_and(|it| it.link.is_test()))
    }

    fn on_mark(&self, index: LogIndex) {
        if let Some(replay) = self.local.replay.get() {
            replay.on_mark(index, &self.contents.state);
        }
        self.local.mailbox.on_mark(index, &self.contents.state);
    }

    fn on_notice(&mut self, from: NodeId, notice: Notice, context: Context) {
        match notice {
            Notice::Tick if self.is_due(context) => self.change(context, |_| ()),
            Notice::Tick => {
                if let Some(replay) = self.local.replay.get() {
                    replay.on_needless_tick();
                }
            }
            Notice::Distrust { .. } => {}
            Notice::DropResponses => self.contents.responses.drop_kept(),
            Notice::Poll => {
                let poll = Some(context.position.index);
                self.local.announcements.send_replace(Announcements { poll, ..Default::default() });
            }
            Notice::Announce { poll, version, is_held } => {
                self.local.announcements.send_modify(|seen| {
                    if seen.poll == Some(poll) && seen.versions.len() < ANNOUNCEMENTS_MAX {
                        seen.versions.insert(from, version);
                        seen.held.extend(is_held.then_some(from));
                    }
                });
            }
        }
    }
}

fn apply_call<A: Replicated>(
    Contents { state, responses, .. }: &mut Contents<A>,
    id: CommandId,
    command: A::Command,
    context: Context,
    read_back: ReadBack,
) -> Vec<u8> {
    let act = || format::encode_response::<A>(&state.apply(command, context), read_back);
    match responses.apply(id, context.position.index, act) {
        Ok(Some(response)) => response,
        Ok(None) => format::encode_loss("newer responses have displaced it"),
        Err(refusal) => format::encode_refusal(refusal),
    }
}

impl<A: Replicated> StateMachine for Typed<A> {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.try_apply(entry).expect("a node applies only the commands that it knows")
    }

    fn try_apply(&mut self, entry: &AppliedEntry) -> io::Result<Bytes> {
        self.decode_and_apply(entry).map_err(io::Error::other)
    }

    fn apply_if_known(&mut self, entry: &AppliedEntry) -> io::Result<Option<Bytes>> {
        Ok(self.decode_and_apply(entry).ok())
    }

    fn knows(command: &[u8]) -> bool {
        format::decode_logged::<A>(command).is_ok()
    }

    fn why_unknown(command: &[u8]) -> Option<String> {
        format::decode_logged::<A>(command).err().map(|error| error.to_string())
    }

    fn snapshot(&self) -> Capture {
        let mailbox = Arc::clone(&self.local.mailbox);
        let StateCopy { number, state, .. } = mailbox.copy(&self.contents.state);
        let (responses, version) = (self.contents.responses.clone(), self.contents.version);
        let on_checked = move |failure| mailbox.on_read_back(number, failure);
        capture(Contents { state, responses, version }, self.read_back(), on_checked)
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let contents = format::decode_snapshot(&bytes)?;
        // This release may read it differently from the release that wrote it.
        self.local.mailbox.on_change();
        tasks::offer(&self.local);
        Ok(Self::new(contents, Arc::clone(&self.local)))
    }

    fn empty_in_memory() -> Option<Self> {
        Some(Self::default())
    }

    fn on_node_start(&self, node: &NodeRef) {
        tasks::attach(node, &self.local);
    }
}

/// A capture that writes nothing unless it reads back. After its error, the node keeps its log.
pub(super) fn capture<A: Replicated>(
    contents: Contents<A>,
    read_back: ReadBack,
    on_checked: impl FnOnce(Option<FormatError>) + Send + 'static,
) -> Capture {
    Capture::new(move |to| {
        let encoded = format::encode_snapshot(&contents, read_back);
        drop(contents);
        on_checked(encoded.as_ref().err().cloned());
        let bytes = encoded.map_err(io::Error::other)?;
        // In pieces, because the node can pause or cancel a snapshot only between two writes.
        bytes.chunks(64 << 10).try_for_each(|piece| to.write_all(piece))
    })
}

impl<A: Replicated> Deref for Typed<A> {
    type Target = A;

    fn deref(&self) -> &A {
        &self.contents.state
    }
}

impl<A: Replicated> fmt::Debug for Typed<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.contents.state.fmt(f)
    }
}
