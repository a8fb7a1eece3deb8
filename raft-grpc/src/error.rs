//! All errors of this crate, and what each means for the caller.

use std::any::Any;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use raft_core::{GroupId, LogPosition, NodeId};
use raft_env::reload::FileError;
use raft_state_machine::{NoRoom, RestoreError};
use raft_wal::WalError;

use crate::only_initial_member::OnlyInitialMember;

/// Why a proposal failed. The two variants differ in whether a retry is safe.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// The command has certainly not been applied and never will be: a retry is safe.
    #[error("not applied: {0}")]
    NotApplied(#[from] NotApplied),
    /// The command may have been applied, or may yet be: retry only if it is idempotent.
    #[error("outcome unknown: {0}")]
    Unknown(#[from] Unknown),
}

impl ProposeError {
    /// Whether the same command can be proposed again without the risk that it is applied twice. A
    /// retry may still be pointless: after [`NotApplied::TooLarge`] the command is still too large.
    #[must_use]
    pub fn is_retry_safe(&self) -> bool {
        matches!(self, Self::NotApplied(_))
    }

    /// Whether a retry may succeed soon, here or at another node. False if the command itself is the
    /// cause. Whether a retry is [safe](Self::is_retry_safe) is another question.
    #[doc(alias = "is_retryable")]
    #[must_use]
    pub fn is_transient(&self) -> bool {
        !matches!(
            self,
            Self::NotApplied(NotApplied::TooLarge { .. } | NotApplied::UnknownCommand)
                | Self::Unknown(Unknown::ResponseTooLarge { .. })
        )
    }
}

/// Why a command was certainly not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotApplied {
    /// The node found no leader before the timeout. A majority of the nodes may be down.
    #[error(
        "no leader was found in time; check that a majority of the nodes is running, and that this node can connect to them"
    )]
    NoLeader,
    /// This node was removed from the cluster.
    #[error("this node is no longer a member of the cluster; stop it, and use another node")]
    NotAMember,
    /// Backpressure: a queue is full, or so long that the proposal would time out in it. Try again
    /// later, with fewer requests at a time.
    #[doc(alias = "backpressure")]
    #[error("the cluster is overloaded; try again later")]
    Busy,
    /// The disk of the leader is full, and no other node could take over: that of its log, or of
    /// its [state machine](crate::NoRoom). Writes resume automatically when there is space.
    #[error("the disk of the leader is full; make room there, then writes go on")]
    DiskFull,
    /// The leader that accepted the command lost its leadership, and the next leader replaced the
    /// command's entry.
    #[error("the leader changed and the command was dropped; try again")]
    Superseded,
    /// The command is larger than [`NodeConfig::command_bytes_max`](crate::NodeConfig).
    #[error("the command has {bytes} bytes, at most {max} are allowed")]
    TooLarge {
        /// The size of the command.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// The state machine of this node, or of the leader, does not [know](crate::StateMachine::knows)
    /// this command: it is of a newer version, or invalid. Or it is a typed command that needs a
    /// later [version](crate::guide::typed#versions) than the cluster has.
    #[error(
        "a node does not know this command yet; upgrade all nodes first, and lift any `version_max`. \
         If that is done, look for a value that only some machines read, such as a time in the local time zone"
    )]
    UnknownCommand,
    /// This node is stopping.
    #[error("the node is shutting down; try another one")]
    ShuttingDown,
    /// The request timed out before the command reached any log.
    #[error("timed out before the command reached a log")]
    Timeout,
    /// This node's log files are [missing](crate::RaftHandle::missing_log).
    #[error("this node's log files were deleted, moved or replaced; use another node")]
    LogMissing,
}

/// Indeterminate outcome: why it is unknown whether a command was applied.
#[doc(alias = "Indeterminate")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unknown {
    /// The request timed out while the command was being replicated.
    #[error("timed out while the command was being replicated")]
    Timeout,
    /// The connection to the leader broke while the command was on its way.
    #[error("the connection to the leader broke while the command was on its way")]
    ConnectionLost,
    /// The leader lost its leadership while the command was being replicated, and does not know
    /// whether its successors kept it, or does not answer the node that forwarded the command.
    #[error("the leader changed while the command was being replicated")]
    LeadershipLost,
    /// The node stopped while the command was being replicated.
    #[error("the node stopped while the command was being replicated")]
    ShuttingDown,
    /// The command **was** applied, but the state machine broke its contract: its response is
    /// larger than [`RESPONSE_BYTES_MAX`](crate::RESPONSE_BYTES_MAX).
    #[error(
        "the command was applied, but its response has {bytes} bytes, at most {max} are carried"
    )]
    ResponseTooLarge {
        /// The size of the response.
        bytes: u64,
        /// The limit.
        max: u64,
    },
}

/// Why a read was not served. A read has no effect: it is always safe to try again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The node found no leader before the timeout. A majority of the nodes may be down.
    #[error(
        "no leader was found in time; check that a majority of the nodes is running, and that this node can connect to them"
    )]
    NoLeader,
    /// This node was removed from the cluster, so its state no longer gets updates.
    #[error("this node is no longer a member of the cluster; stop it, and use another node")]
    NotAMember,
    /// Backpressure: too many reads wait already. Try again later.
    #[doc(alias = "backpressure")]
    #[error("too many reads are waiting; try again later")]
    Busy,
    /// The request timed out before this node's state was recent enough.
    #[error("timed out before this node's data was recent enough")]
    Timeout,
    /// This node is stopping.
    #[error("the node is shutting down; try another one")]
    ShuttingDown,
    /// This node's log files are [missing](crate::RaftHandle::missing_log).
    #[error("this node's log files were deleted, moved or replaced; use another node")]
    LogMissing,
}

impl ReadError {
    /// The same reason for a command that was not sent, because a read before it has failed.
    #[cfg(feature = "typed")]
    pub(crate) const fn into_refusal(self) -> NotApplied {
        match self {
            Self::NoLeader => NotApplied::NoLeader,
            Self::NotAMember => NotApplied::NotAMember,
            Self::Busy => NotApplied::Busy,
            Self::Timeout => NotApplied::Timeout,
            Self::ShuttingDown => NotApplied::ShuttingDown,
            Self::LogMissing => NotApplied::LogMissing,
        }
    }
}

/// A setting that breaks a rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("config: {field} = {value}: {rule}")]
pub struct ConfigError {
    /// The field of [`NodeConfig`](crate::NodeConfig).
    pub field: &'static str,
    /// The value that was given.
    pub value: String,
    /// The rule that the value breaks.
    pub rule: &'static str,
}

/// Why the files of [`TlsFiles`](crate::TlsFiles) cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
    /// A file has the wrong content, or is not for this node.
    #[error("{}: {why}", file.display())]
    Unusable {
        /// The file.
        file: PathBuf,
        /// The reason.
        why: String,
    },
}

impl From<FileError> for TlsError {
    fn from(error: FileError) -> Self {
        match error {
            FileError::Read { file, source } => Self::Read { file, source },
            FileError::Unusable { file, why } => Self::Unusable { file, why },
        }
    }
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A setting breaks a rule.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The files for TLS cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] raft_wal::OpenError),
    /// Invalid log: it was read, but its content is not that of a Raft node: it is damaged in a way
    /// that its checksums do not detect.
    #[error("{0}; do not delete the data directory, find out what changed it")]
    InvalidLog(raft_core::StartError),
    /// The snapshot in the data directory cannot be restored.
    #[error("{0}; run the version of this program that wrote it, or a newer one")]
    Snapshot(Fatal),
    /// The files of a state machine that [saves](crate::StateMachine::saved) its state are missing,
    /// too old, or from another log or [cluster](crate::StateMachine::saved_cluster).
    #[error("the state machine's own files: {0}")]
    State(#[source] std::io::Error),
    /// This node would bootstrap alone, but its log has other voters.
    #[error(transparent)]
    OnlyInitialMember(#[from] OnlyInitialMember),
    /// The Raft port cannot be bound.
    #[error("cannot listen on {address}: {source}; is another node running there?")]
    Listen {
        /// The address that the node was to listen on.
        address: SocketAddr,
        /// The system's error.
        source: std::io::Error,
    },
    /// The data directory cannot be made from a [backup](crate::restore_backup).
    #[error("cannot make a data directory from the backup: {0}")]
    Backup(#[source] std::io::Error),
    /// Already running: this group runs on the [`Host`](crate::Host).
    #[error("the group {} runs here already", .0.0)]
    GroupRuns(GroupId),
    /// The group was [deleted](crate::Host::delete_group) on this host.
    #[error(
        "the group {} was deleted here, so it cannot be founded again, nor restored if it has run here from this or \
         a later backup; join it if it exists elsewhere, or choose another number; if its restore was interrupted, \
         repeat the restore", .0.0
    )]
    GroupDeleted(GroupId),
    /// A group cannot be [restored](crate::Host::restore_group) under this number: both groups
    /// would take writes.
    #[error(
        "the host {host} has another group with the number {}, or another backup of it; choose another number, or \
         first delete that group on all its hosts", .group.0
    )]
    #[non_exhaustive]
    GroupNumberTaken {
        /// The number.
        group: GroupId,
        /// A host that has the other group, running or not.
        host: NodeId,
    },
    /// The log of the group was damaged when it was [deleted](crate::Host::delete_group), so this
    /// host does not know what it has promised in that group.
    #[error("this host has lost its votes in the group {}; call `remove_member` for it on another member, also if it is a learner, and then join again while a majority of the others runs", .0.0)]
    GroupVotesLost(GroupId),
    /// The [`Host`](crate::Host) was shut down.
    #[error("the host was shut down")]
    HostClosed,
    /// The system cannot start a thread.
    #[error("cannot start a thread: {0}")]
    Thread(#[source] std::io::Error),
    /// The state machine [panicked](Fatal::Panicked).
    #[error(transparent)]
    Panicked(Fatal),
}

impl From<raft_core::StartError> for StartError {
    fn from(error: raft_core::StartError) -> Self {
        match error {
            raft_core::StartError::Config(error) => Self::Config(error.into()),
            error => Self::InvalidLog(error),
        }
    }
}

impl StartError {
    /// The error for a failure of the state machine during a start.
    pub(crate) fn from_state_machine(fatal: Fatal) -> Self {
        match fatal {
            Fatal::State(error) => Self::State(error),
            Fatal::Panicked { .. } => Self::Panicked(fatal),
            other => Self::Snapshot(other),
        }
    }

    /// Whether the start was refused to protect data: the directory belongs to another node or
    /// cluster, the directory is in use, the log is damaged, or the node could begin a second
    /// cluster. The log is unchanged. A program should exit with code 3.
    #[must_use]
    pub fn is_safety_refusal(&self) -> bool {
        match self {
            Self::Log(error) => error.is_safety_refusal(),
            Self::InvalidLog(_)
            | Self::State(_)
            | Self::OnlyInitialMember(_)
            | Self::GroupDeleted(_)
            | Self::GroupNumberTaken { .. }
            | Self::GroupVotesLost(_) => true,
            Self::Snapshot(why) => matches!(why, Fatal::Restore { .. }),
            Self::Config(_)
            | Self::Tls(_)
            | Self::Listen { .. }
            | Self::Backup(_)
            | Self::GroupRuns(_)
            | Self::HostClosed
            | Self::Panicked(_)
            | Self::Thread(_) => false,
        }
    }

    /// Whether the disk failed. A program should exit with code 4.
    #[must_use]
    pub fn is_disk_failure(&self) -> bool {
        match self {
            Self::Log(error) => error.is_disk_failure(),
            Self::Snapshot(Fatal::Disk(why)) => !matches!(why, WalError::TooManyOpenFiles { .. }),
            Self::Snapshot(_)
            | Self::Config(_)
            | Self::Tls(_)
            | Self::InvalidLog(_)
            | Self::State(_)
            | Self::OnlyInitialMember(_)
            | Self::GroupDeleted(_)
            | Self::GroupNumberTaken { .. }
            | Self::GroupVotesLost(_)
            | Self::Listen { .. }
            | Self::Backup(_)
            | Self::GroupRuns(_)
            | Self::HostClosed
            | Self::Panicked(_)
            | Self::Thread(_) => false,
        }
    }
}

/// Why a node stopped without being asked to.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Fatal {
    /// The log could not be written. Acknowledged entries are safe, but this process must not
    /// continue: a program should exit with code 4.
    #[error(transparent)]
    Disk(#[from] WalError),
    /// I/O timeout: the log's disk or the state machine no longer responds, so the node could not
    /// close its log while it stopped. Acknowledged entries are safe. A program should exit with
    /// code 4, by [`std::process::exit`], because a thread may hang in a system call for ever.
    #[error(
        "the disk of the log does not answer, or the state machine hangs; the log could not be closed"
    )]
    DiskHangs,
    /// The state machine panicked while it applied an entry. A
    /// [fixed release](crate::guide::typed#a-panic-in-apply) continues there.
    #[error(
        "the state machine panicked at entry {position}: {message}. So will every node that applies it, at each \
         start. Nothing is lost: keep the data directory, and start a release that applies or refuses the command"
    )]
    #[non_exhaustive]
    StateMachinePanicked {
        /// The entry, which stays in the log.
        position: LogPosition,
        /// The message of the panic, cut to 1 KiB.
        message: String,
    },
    /// The state machine panicked, but not in [`apply`](crate::StateMachine::apply), so other nodes
    /// need not.
    #[error("the state machine panicked in {during}: {message}")]
    #[non_exhaustive]
    Panicked {
        /// The name of the operation that panicked, for messages.
        during: &'static str,
        /// The message of the panic.
        message: String,
    },
    /// Directory id mismatch: this node has bootstrapped a cluster, or was restored, but its peers
    /// have a cluster in which its node id belongs to another data directory. A program should exit
    /// with code 3. Later starts end the same way, unless `by` may be a stranger that has only answered
    /// at a member's address.
    #[error(
        "{by} knows this node with another data directory, so this one is not part of the cluster. Put that directory \
         back; or keep a copy of this one, empty it, start the node again, and remove and add it. If {by} is \
         of another cluster, stop it, remove any file `superseded-*` from this data directory, and start the node again"
    )]
    LostDirectory {
        /// The node that reports it.
        by: NodeId,
    },
    /// Bootstrap conflict: this node cannot form a cluster with its peers. They have begun without
    /// it, or with another backup. A program should exit with code 3.
    #[error(
        "this node cannot found a cluster: {by} says that {why}. Start all first members with the same list of peers, and \
         either all empty or all restored from the same backup. To add this node to a cluster that exists, empty its data directory"
    )]
    NoFounder {
        /// The node that reports it.
        by: NodeId,
        /// The reason that it gives.
        why: String,
    },
    /// This node would bootstrap alone, but the leader of a larger cluster has sent it the log. A
    /// program should exit with code 3.
    #[error(transparent)]
    OnlyInitialMember(#[from] OnlyInitialMember),
    /// A host was to [bootstrap](crate::GroupConfig::found) a group alone, which exists already. Its
    /// empty log has the id of a new group, so it cannot wait to be added, as one of several
    /// initial members would. The host [remembers](crate::guide::groups#repair-a-second-founding) that.
    /// Only group 0 does not end, and waits to be added.
    #[error("the group exists already on other hosts; start it here with `GroupConfig::join`")]
    GroupExists,
    /// This host has bootstrapped a group that had existed before, with an earlier disk of this
    /// host. The older lineage counts; the writes that the younger one has taken are not in it.
    /// Every later start of this log
    /// [ends the same way](crate::guide::groups#repair-a-second-founding).
    ///
    /// The host stores a marker file before it reports this, so a supervisor may restart it. If a
    /// full disk has no room even for the marker, the group takes no more writes, and ends once
    /// there is room. Stopping the group before that gives [`Disk`](Self::Disk), and stores
    /// nothing.
    ///
    /// # Limits of the detection
    ///
    /// - A sole initial member waits 2.5 s for hosts that have the group, which covers one call. A
    ///   host that knows several addresses for it, as after a move, tries them in turn, so its call
    ///   may come too late.
    /// - A restart forgets what the host has heard about a group that was not running, and a
    ///   verdict that was not reported yet. The younger lineage then runs until the next report.
    /// - Group 0 ends with [`LostDirectory`](Self::LostDirectory) instead, and only if it has never
    ///   had several members.
    /// - A host that is left over from an earlier cluster of the same name causes this error too,
    ///   in each group other than 0 whose number is used again.
    /// - If a node of another cluster answers at an initial member's address before the log names
    ///   that member's directory, group 0 may stop on the other hosts. Remove its marker before you
    ///   restart them.
    #[error(
        "{by} has an older history of this group, from before this host's disk. If {by} is left over from \
         an earlier cluster, stop it and this host, remove the file `group-<number>.superseded-*` from this \
         data directory, and start this host again; otherwise rescue what was written here, \
         delete the group here, start it with `GroupConfig::join`, and only then remove this host \
         from the older group and add it again"
    )]
    OlderHistory {
        /// The host that has it.
        by: NodeId,
    },
    /// The leader lacks entries that this node has committed, because other disks were
    /// [rolled back](crate::guide::operations#disks-that-were-rolled-back). This node may have the only copy. It
    /// refuses all reads but [`read_stale`](crate::RaftHandle::read_stale), and every later start of this
    /// log ends the same way. A program should exit with code 3, and **must not delete the log**.
    ///
    /// Save its writes with [`rescue_backup`](crate::rescue_backup). Then choose one history:
    ///
    /// | to keep | do this |
    /// |---|---|
    /// | the cluster's writes since the rollback | Remove the node from the members, start it with an empty directory and an empty state machine, and add it again. On a `Host`, delete the group and join it. |
    /// | the stopped node's writes | Restore the rescued backup into a new cluster. |
    ///
    /// # What a rollback can cost
    ///
    /// Say that some nodes were started from old copies, and that a *survivor* still has the later
    /// writes. If the copies are no majority, and no voter beside them lacks those writes, the
    /// leader sends them again, and logs an error.
    ///
    /// If the copies are a majority, they could elect each other. But a copy that has heard from
    /// the survivor votes for no log that lacks the survivor's applied writes. So the writes are
    /// safe if the survivor has run all the time, and the copies that have not heard from it during
    /// the election are no majority. Of three voters, it must reach one of the two copies. The
    /// survivor then leads. If it fails at that moment, the others elect no leader until it returns
    /// or you restart them, and their logs say so.
    ///
    /// **The cluster goes on without the later writes** if:
    ///
    /// - the survivor is down, cut off, or answers only after the copies have elected each other;
    /// - the survivor has not applied the writes;
    /// - the survivor is a learner, which takes no part in elections;
    /// - the old copy is the only voter. The same happens if an only voter starts with
    ///   `accept_data_loss`, so rescue its learners first.
    ///
    /// There are then two histories. When they meet, each follower compares the leader's log with
    /// its own committed entries, and stops if they differ. That is usually the survivor. If the
    /// survivor's log has the later term, it usually wins the election, and the others stop. Until
    /// a node stops, it answers stale reads from its own history.
    ///
    /// A node cannot see the difference in these cases:
    ///
    /// - It has crashed before it had stored that the entries are committed, which takes about a
    ///   second, or that record is damaged. The leader's entries then replace them.
    /// - The leader has restarted, or installed a snapshot, since it compacted its log beyond those
    ///   entries. The leader's snapshot then replaces them.
    /// - Both histories have used the same term for different entries, so that only their
    ///   timestamps tell them apart, and that comparison fails. It fails
    ///   if the node or the leader has compacted the entries, if the timestamps are equal, or if
    ///   the leader's message about them is lost. The node then goes on with a state that differs
    ///   from the others', or the leader's snapshot replaces it.
    #[doc(alias("rollback", "divergence"))]
    #[error(
        "the leader {by} lacks entries that this node has committed: nodes were started from old copies of their \
         disks, or an only voter has accepted a loss of data. This node may have the only copy of acknowledged writes, so it stays stopped. Save them with \
         `rescue_backup`. To go on with them, and without the leader's later writes, restore that backup into a new \
         cluster. To rejoin without them, remove this node from the members, start it with an empty log, and add it again"
    )]
    #[non_exhaustive]
    Contradicted {
        /// The leader.
        by: NodeId,
    },
    /// The log has a command that the state machine of this program does not
    /// [know](crate::StateMachine::knows): a newer release has written it, or an older one whose
    /// format has changed since, or it is invalid. This node has applied all entries before it, and
    /// a release that knows the command continues there.
    #[error(
        "this program does not know the command in entry {position}: it is of a newer version, of an older \
         format, or invalid. Nothing is lost: keep the data directory, and start a version that knows it"
    )]
    UnknownCommand {
        /// The entry, which was not applied.
        position: LogPosition,
    },
    /// The same as [`UnknownCommand`](Self::UnknownCommand), if the state machine
    /// [gives a reason](crate::StateMachine::why_unknown).
    #[error(
        "this program cannot read the command in entry {position}: {reason}. Nothing is lost: keep the data \
         directory, and start the version that wrote the command, or another one that reads it"
    )]
    #[non_exhaustive]
    UnreadableCommand {
        /// The entry, which was not applied.
        position: LogPosition,
        /// The state machine's reason, cut to 1 KiB.
        reason: String,
    },
    /// The state machine cannot restore a snapshot whose checksums are right: either the state
    /// machine has a bug, or a version that this program does not know wrote the snapshot.
    #[error("the state machine cannot restore the snapshot as of {position}: {error}")]
    Restore {
        /// The last entry that the snapshot contains.
        position: LogPosition,
        /// The error of the state machine.
        #[source]
        error: RestoreError,
    },
    /// The state machine cannot [save](crate::StateMachine::end_batch) its state, or its files are
    /// missing, too old, or from another log.
    #[error("the state machine's own files: {0}")]
    State(#[source] std::io::Error),
    /// The system cannot start a thread.
    #[error("cannot start a thread: {0}")]
    Thread(#[source] std::io::Error),
    /// The task that owns the node panicked: a bug in this library.
    #[error("the task that owns the node panicked: a bug, please report it")]
    Bug,
}

impl Fatal {
    /// Whether the state machine has only found its disk full, and may be asked again.
    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self, Self::State(error) if is_disk_full_error(error))
    }
}

/// Whether this error is [`NoRoom`], or wraps it.
pub(crate) fn is_disk_full_error(error: &(dyn std::error::Error + 'static)) -> bool {
    // The `source` of an `io::Error` skips the error that it wraps.
    let wrapped = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
    error.is::<NoRoom>()
        || wrapped.is_some_and(|wrapped| is_disk_full_error(wrapped))
        || error.source().is_some_and(is_disk_full_error)
}

/// The text of a state machine's error, for a status or a message. It may quote any amount of data.
pub(crate) fn bounded_text(error: impl std::fmt::Display) -> String {
    const BYTES_MAX: usize = 1 << 10;
    let text = error.to_string();
    text.char_indices()
        .take_while(|(at, it)| at + it.len_utf8() <= BYTES_MAX)
        .map(|it| it.1)
        .collect()
}

/// Runs code of the state machine, and turns its panic into an error that says where it was.
pub(crate) fn catch_panic<T>(during: &'static str, work: impl FnOnce() -> T) -> Result<T, Fatal> {
    catch_unwind(AssertUnwindSafe(work))
        .map_err(|panic| Fatal::Panicked { during, message: panic_message(&*panic).to_owned() })
}

pub(crate) fn panic_message(panic: &dyn Any) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or(panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}
