//! The replicated state machine: the trait that users of `raft-grpc` implement.
//!
//! This is a separate crate so that a state machine can be built and tested without the network.
//! `raft-grpc` re-exports it.
//!
//! A state machine in memory implements `apply`, `snapshot` and `restore`, and should implement
//! `knows`. One that keeps its state on its own disk also uses `end_batch`, `saved`, `sync` and the
//! two methods for the id of the cluster.
//!
//! A *typed* state machine is `raft_grpc::typed::Typed`, which implements this trait for commands
//! and a state that are Rust types. `Fatal`, `NotApplied`, `Unknown` and `StartError` are errors of
//! `raft-grpc`.

mod command_id;
mod exactly_once;
mod node_ref;

use std::io;

use bytes::Bytes;
pub use command_id::{CommandId, ParseCommandIdError};
pub use exactly_once::{ExactlyOnce, IdRefusal};
pub use node_ref::NodeRef;
pub use raft_core::{DirectoryId, LogIndex, LogPosition, Term, Timestamp};

/// The largest response that [`StateMachine::apply`] may return: 1 MiB.
pub const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The replicated state machine: it changes only when it applies commands, in log order.
///
/// **Deterministic by contract**: the same entries lead to the same state and the same responses,
/// on every node and after every restart. So an implementation depends only on its own state and
/// the entry: no clock (use [`AppliedEntry::timestamp`]), no random numbers, no iteration over a
/// map whose order is not stable.
///
/// To keep the log short, a node takes a [snapshot](StateMachine::snapshot) from time to time,
/// keeps it on disk and deletes the log entries before it. It [restores](StateMachine::restore) a
/// snapshot after a restart, and when it lags so far that the other nodes no longer have the log
/// entries it needs.
///
/// **All nodes begin with the same state**, usually the empty one, and so does each node that joins
/// later. Only the log and its snapshots are replicated, and no node notices other data. To begin
/// with existing data, pass a snapshot of that data to `restore_backup` of `raft-grpc`.
///
/// # Threads and overlap
///
/// The *apply thread* applies the commands. It is not part of the async runtime, and need not be
/// the same thread for each call. A *read* is a caller's access to the state by shared reference.
///
/// | call | runs on | can overlap |
/// |---|---|---|
/// | `try_apply`, `end_batch`, `save_cluster` | the apply thread; [quick](StateMachine::is_quick) commands also on the runtime | no other method, and no read |
/// | `snapshot`, `sync`, `restore`, `saved_cluster` | the apply thread | reads, and the `snapshot` of a backup |
/// | those four and `try_saved`, while the node starts | another thread that may block | nothing |
/// | `snapshot` for a backup | a thread of its own | reads, and the methods that take `&self` |
/// | a read | the caller's task | reads, and the methods that take `&self` |
/// | the function of a [`Capture`] or a [`SyncState`] | a snapshot thread, or the thread that starts the node; for a backup, the thread of its caller | everything else here |
/// | `drop` of the state that a `restore` has replaced | a thread of its own | every call of the new state |
///
/// For its own snapshots, a node has either one `Capture` or one `SyncState` at a time. The capture
/// of a backup can overlap both. A `Capture` or a `SyncState` may be dropped without being run,
/// also on the async runtime.
#[diagnostic::on_unimplemented(note = "if it implements `Replicated`, use `Typed<{Self}>`")]
pub trait StateMachine: Send + Sync + Sized + 'static {
    /// Applies one committed command and returns the response for its proposer.
    ///
    /// The response is at most [`RESPONSE_BYTES_MAX`] long; for a longer one the proposer gets
    /// `Unknown::ResponseTooLarge`.
    ///
    /// This method cannot fail: if a command breaks a rule of yours, the response says so. A panic
    /// stops the node (`Fatal::StateMachinePanicked`), and because every node applies the same
    /// command, it stops the cluster.
    ///
    /// **Never skip a command that you cannot read.** It may be an acknowledged write of another
    /// release, and the next snapshot makes its loss final. Refuse it in
    /// [`knows`](StateMachine::knows): only commands that pass there come here.
    ///
    /// **A released command never changes its effect.** After an upgrade, each node replays the log
    /// from its own snapshot with the new code. These snapshots end at different entries, so a
    /// changed effect would make the nodes differ. That holds for the fix of a bug too. Let a new
    /// command switch the new behaviour on.
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes;

    /// [`apply`](StateMachine::apply) for a state machine whose database can fail. The node calls
    /// only this method, so if you implement it, `apply` can unwrap its result.
    ///
    /// # Errors
    /// If this node's database fails, never for an invalid command. No command of the batch is
    /// answered. The node stops (`Fatal::State`), unless the error is [`NoRoom`]; no entry is lost.
    fn try_apply(&mut self, entry: &AppliedEntry) -> io::Result<Bytes> {
        Ok(self.apply(entry))
    }

    /// [`knows`](StateMachine::knows) and [`try_apply`](StateMachine::try_apply) in one step, which
    /// lets `raft_grpc::typed` decode a command once. `None` for an unknown command.
    #[doc(hidden)]
    fn apply_if_known(&mut self, entry: &AppliedEntry) -> io::Result<Option<Bytes>> {
        if Self::knows(&entry.command) { self.try_apply(entry).map(Some) } else { Ok(None) }
    }

    /// Validation and version check: whether this release reads all of the command. Decode it as
    /// `apply` does, and refuse unknown versions, variants and fields. Any client may have sent the
    /// bytes, so this must not panic. Later releases must know every command that this one knows.
    ///
    /// A node never applies an unknown command, because its state would diverge from that of the
    /// others: it refuses the command from callers (`NotApplied::UnknownCommand`), and stops if it
    /// finds the command in the log (`Fatal::UnknownCommand`). No data is lost; a release that
    /// knows the command continues there.
    ///
    /// By default all commands are known, which is right only if any bytes are a command.
    fn knows(command: &[u8]) -> bool {
        let _ = command;
        true
    }

    /// The reason why [`knows`](StateMachine::knows) is false, such as the parser's error. A node
    /// calls this only for such a command in its log. With a reason, it stops with
    /// `Fatal::UnreadableCommand` in place of `Fatal::UnknownCommand`.
    fn why_unknown(command: &[u8]) -> Option<String> {
        let _ = command;
        None
    }

    /// Whether this command may be applied inline: applying it takes only microseconds, and neither
    /// that nor [`end_batch`](StateMachine::end_batch) ever blocks. By default no command is quick.
    ///
    /// A node may apply up to a few hundred quick commands on the async runtime, because waking
    /// the thread of the state machine would take longer than they do. A slow command there delays
    /// heartbeats, and also the other Raft groups if the process runs several.
    #[doc(alias = "apply_inline")]
    fn is_quick(command: &[u8]) -> bool {
        let _ = command;
        false
    }

    /// Captures the whole current state, for [`restore`](StateMachine::restore) to read.
    ///
    /// The node applies nothing until this returns, so it must be quick: clone only what is cheap
    /// to clone (an `Arc`, a persistent map) and do the work in the [`Capture`], which runs on its
    /// own thread while the node applies further commands. Equal states should have equal bytes:
    /// then a node can fetch the snapshot of another node.
    ///
    /// **The capture should check that its bytes read back** as an equal state, and fail otherwise:
    /// the node deletes its log for a snapshot, and reads it only at a later start. After a failure
    /// it keeps the log, and reports the error in `NodeStatus::snapshot_failure`.
    ///
    /// If a database cannot open its read transaction here, let the capture return that error.
    fn snapshot(&self) -> Capture;

    /// Ends a batch of up to a few hundred commands. `applied` is the last entry of the batch,
    /// which may be no command, such as a change of membership. Readers and proposers see the batch
    /// only after this call.
    ///
    /// A state machine in memory needs nothing here. One that keeps its state on disk commits its
    /// transaction, together with `applied`, for [`saved`](StateMachine::saved). Readers wait
    /// meanwhile, so it should not sync the disk each time: the log is durable.
    ///
    /// # Errors
    /// If the state cannot be saved. The node then stops (`Fatal::State`), unless the error is
    /// [`NoRoom`]; no entry is lost.
    fn end_batch(&mut self, applied: LogPosition) -> io::Result<()> {
        let _ = applied;
        Ok(())
    }

    /// Checkpoint: makes the state durable on the state machine's own disk, in place of a copy in a
    /// [snapshot](StateMachine::snapshot). The node then deletes the log up to here without calling
    /// `snapshot`. It still calls `snapshot` when another node needs a copy, or when a checkpoint
    /// reports an earlier position than the node has applied, such as zero.
    ///
    /// Return `None` if the state is only in memory. Otherwise return a function that makes
    /// everything durable that was applied up to now. That function returns the position that
    /// [`saved`](StateMachine::saved) would return after a crash. It runs on its own thread, while
    /// the node applies further commands. If it fails other than with [`NoRoom`], the node stops.
    ///
    /// Once a node has deleted a part of the log in this way, it needs the files of the state
    /// machine to start. A release of your program that does not implement `sync` cannot use its
    /// data directory.
    fn sync(&self) -> Option<SyncState> {
        None
    }

    /// The persisted applied position: the last entry that the state reflects when the node starts.
    /// This is the position of the last [batch](StateMachine::end_batch) on the disk, or zero if
    /// the state is only in memory.
    ///
    /// A starting node restores a snapshot only if the snapshot is newer than this position, and
    /// applies only later entries. So a start takes as long as the state machine needs to open its
    /// files. Those files belong to the node's log: delete them together with its data directory.
    ///
    /// After a [restore](StateMachine::restore), the node calls `end_batch` only when the next
    /// entry comes. Until then, never return the position from before the restore. Return the
    /// position that you have stored in the snapshot, or zero, which makes the next start restore
    /// the snapshot again.
    #[doc(alias = "last_applied")]
    fn saved(&self) -> LogPosition {
        LogPosition::ZERO
    }

    /// [`saved`](StateMachine::saved) for a state machine whose database can fail. The node calls
    /// only this method.
    ///
    /// # Errors
    /// If the files cannot be read. The node then does not start (`StartError::State`).
    fn try_saved(&self) -> io::Result<LogPosition> {
        Ok(self.saved())
    }

    /// Stores the id of the cluster in the state machine's own files, for
    /// [`saved_cluster`](StateMachine::saved_cluster). Positions alone cannot tell the files of two
    /// clusters apart: all logs begin with the same terms and indexes.
    ///
    /// If the files have no id, the node calls this between two batches, as soon as the id of its
    /// cluster is committed and in its log. By default nothing is stored. `cluster.get()` is the id
    /// as a `u128`, and `DirectoryId::new` converts that back.
    ///
    /// Keep the id out of [snapshots](StateMachine::snapshot), because a cluster that starts from a
    /// backup has another id. A restore may leave the stored id in place.
    ///
    /// # Errors
    /// If the id cannot be saved. The node then stops (`Fatal::State`), unless the error is
    /// [`NoRoom`].
    fn save_cluster(&mut self, cluster: DirectoryId) -> io::Result<()> {
        let _ = cluster;
        Ok(())
    }

    /// The id that [`save_cluster`](StateMachine::save_cluster) has stored, if any. A node refuses
    /// to start with the files of another cluster (`StartError::State`).
    ///
    /// # Errors
    /// If the files cannot be read. The node then does not start, or stops.
    fn saved_cluster(&self) -> io::Result<Option<DirectoryId>> {
        Ok(None)
    }

    /// Returns a state machine with the state that a [`Capture`] of this program, or of an older
    /// version of it, has written. `self` is the current state machine: use only its settings.
    /// Reads continue on it until this returns, and then it is dropped.
    ///
    /// # Errors
    /// If these are not the bytes of a snapshot. Checksums detect damage on disk earlier, so the
    /// node assumes a bug or a snapshot of an unknown version, and stops. After [`NoRoom`] it tries
    /// again.
    fn restore(&self, snapshot: &mut dyn io::Read) -> Result<Self, RestoreError>;

    /// An empty state machine, if its [`restore`](StateMachine::restore) needs no files and no
    /// settings. The subcommands `backup verify` and `backup restore` load a backup into it, and so
    /// refuse a backup with which this release could not start. A typed state machine implements
    /// this.
    #[must_use]
    fn empty_in_memory() -> Option<Self> {
        None
    }

    /// Implement this only in a wrapper around another state machine, and forward the call. A node
    /// calls it once, before it applies an entry, and a typed state machine starts its background
    /// tasks here. If a wrapper does not forward the call, those tasks start only with the first
    /// snapshot or [`AppliedEntry`] that the wrapper forwards.
    fn on_node_start(&self, node: &NodeRef) {
        let _ = node;
    }
}

/// Out of disk space: the error of a state machine whose disk is full, and which **has undone**
/// what failed: the whole current batch, or the restore. Return it with `NoRoom::default().into()`.
///
/// The node goes on: it serves reads of the state as it is, refuses proposals
/// (`NotApplied::DiskFull`), offers its leadership to another node, and retries with backoff until
/// there is free space. A plain [`io::ErrorKind::StorageFull`] stops the node, because it does not
/// say that the state is still intact.
#[doc(alias = "ENOSPC")]
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct NoRoom;

impl std::fmt::Display for NoRoom {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("their disk is full")
    }
}

impl std::error::Error for NoRoom {}

impl From<NoRoom> for io::Error {
    fn from(error: NoRoom) -> Self {
        Self::new(io::ErrorKind::StorageFull, error)
    }
}

/// Checkpoint function: what [`StateMachine::sync`] returns.
#[doc(alias = "Checkpoint")]
pub type SyncState = Box<dyn FnOnce() -> io::Result<LogPosition> + Send>;

/// A point-in-time view of the state for a snapshot, as the function that writes it.
pub struct Capture(Box<WriteFn>);

type WriteFn = dyn FnOnce(&mut dyn io::Write) -> io::Result<()> + Send;

impl Capture {
    /// A capture that `write` writes, on its own thread. The writer is buffered, so small pieces
    /// are fine. `write` must return errors of the writer unchanged.
    pub fn new(write: impl FnOnce(&mut dyn io::Write) -> io::Result<()> + Send + 'static) -> Self {
        Self(Box::new(write))
    }

    /// Writes the captured state to `to`.
    ///
    /// # Errors
    /// The errors of `to`, and that of a state which cannot be written.
    pub fn write(self, to: &mut dyn io::Write) -> io::Result<()> {
        (self.0)(to)
    }
}

/// Captures bytes that exist already.
impl From<Bytes> for Capture {
    fn from(bytes: Bytes) -> Self {
        Self::new(move |to| to.write_all(&bytes))
    }
}

/// Captures bytes that exist already.
impl From<Vec<u8>> for Capture {
    fn from(bytes: Vec<u8>) -> Self {
        Bytes::from(bytes).into()
    }
}

impl std::fmt::Debug for Capture {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Capture").finish_non_exhaustive()
    }
}

/// Why a snapshot cannot be restored.
pub type RestoreError = Box<dyn std::error::Error + Send + Sync>;

/// A committed command, as the state machine receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppliedEntry {
    /// Its position in the log. Indexes rise, but not always by one: the log also holds entries
    /// that are not for the state machine.
    pub position: LogPosition,
    /// When the leader accepted the command, in milliseconds since the Unix epoch: by the leader's
    /// clock, or by the median of all nodes' clocks if the leader's is far from it. It never
    /// decreases from one entry to the next, and is the same on all nodes.
    pub timestamp: Timestamp,
    /// The proposed bytes.
    pub command: Bytes,
    /// The node that applies it.
    #[doc(hidden)]
    pub node: NodeRef,
}

impl AppliedEntry {
    /// Creates an entry. The library calls this; so can the tests of a state machine.
    #[must_use]
    pub const fn new(position: LogPosition, timestamp: Timestamp, command: Bytes) -> Self {
        Self { position, timestamp, command, node: NodeRef::NONE }
    }
}
