//! The errors of the log, each with advice on what to do.

use std::io;
use std::path::PathBuf;

use raft_core::{GroupId, NodeId};

use crate::format::FORMAT_VERSION;

/// A failed operation on a file.
#[derive(Debug, thiserror::Error)]
#[error("cannot {doing} {file}: {source}")]
pub(crate) struct DiskError {
    doing: &'static str,
    file: String,
    source: io::Error,
}

impl DiskError {
    pub(crate) fn is_not_found(&self) -> bool {
        self.source.kind() == io::ErrorKind::NotFound
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        is_disk_full(&self.source)
    }

    pub(crate) fn is_out_of_descriptors(&self) -> bool {
        is_out_of_descriptors(&self.source)
    }

    /// Makes a full-disk error fatal, for steps after which the log cannot wait for space and go
    /// on.
    pub(crate) fn into_fatal(self) -> Self {
        if self.is_disk_full() {
            Self { source: io::Error::other(self.source), ..self }
        } else {
            self
        }
    }

    /// The kind of the operating system's error.
    pub(crate) fn kind(&self) -> io::ErrorKind {
        self.source.kind()
    }

    /// Adds the operation and the file to an error of the operating system.
    pub(crate) fn context(
        doing: &'static str,
        file: &str,
    ) -> impl FnOnce(io::Error) -> Self + use<> {
        let file = file.to_owned();
        move |source| Self { doing, file, source }
    }
}

/// Why a log takes no more writes. Writes that were not acknowledged before may be on disk or not.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WalError {
    /// The disk failed. The log does not retry: after a failed sync the system forgets the data
    /// that it could not write and reports success the next time. End the process; recovery reads
    /// what is on disk.
    #[error(
        "the log's disk failed, end this process and check the disk: cannot {doing} {file}: \
         {source}"
    )]
    Disk {
        /// The operation that failed.
        doing: &'static str,
        /// The file in the directory.
        file: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Out of file descriptors, in the process or the system. It can occur wherever
    /// [`Disk`](Self::Disk) can. The disk is intact. A [`SharedLog`](crate::SharedLog) waits as
    /// for space; a single log does not retry.
    #[doc(alias = "EMFILE")]
    #[error("cannot {doing} {file}: {source}; {RAISE_LIMIT}")]
    #[non_exhaustive]
    TooManyOpenFiles {
        /// The operation that failed.
        doing: &'static str,
        /// The file in the directory.
        file: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Disk full: no space for the next segment, for a snapshot, or, on a copy-on-write file
    /// system, for a batch. Nothing is lost: the log continues when there is free space again.
    #[doc(alias = "ENOSPC")]
    #[error("the log's disk is full: make room, then it goes on by itself: cannot {doing} {file}")]
    NoSpace {
        /// The operation that failed.
        doing: &'static str,
        /// The file in the directory.
        file: String,
    },
    /// A file that the next start needs, or its directory, was deleted, moved or replaced while the
    /// log was open. That start would lack acknowledged writes, so the log acknowledges no more.
    #[error(
        "the log's file {file} is missing: it, or its directory, was deleted, moved or replaced"
    )]
    Missing {
        /// The file in the directory. In a directory of several groups, `JOURNAL` may be missing instead.
        file: String,
    },
    /// Invalid write: it does not continue the log. This is a bug in the caller, not a fault of the
    /// disk. The log wrote nothing of it.
    #[error("a write was refused, this is a bug in its producer: {reason}")]
    Refused {
        /// The rule that it breaks.
        reason: String,
    },
    /// The log failed before, and reported the reason then.
    #[error("the log failed earlier and takes no more writes; restart the process")]
    Poisoned,
    /// The writer thread panicked; its panic message says why.
    #[error("the log's writer thread panicked; restart the process")]
    WriterPanicked,
}

impl From<DiskError> for WalError {
    fn from(error: DiskError) -> Self {
        let DiskError { doing, file, source } = error;
        if is_out_of_descriptors(&source) {
            return Self::TooManyOpenFiles { doing, file, source };
        }
        Self::Disk { doing, file, source }
    }
}

/// Why a directory could not be opened. Nothing in it changed, except that temporary files of an
/// earlier run may be gone.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Another process, or another part of this one, has the directory open.
    #[error(
        "the log directory {} is in use: stop the node that has it open, or give this one a directory of its own",
        dir.display()
    )]
    Locked {
        /// The directory.
        dir: PathBuf,
    },
    /// The log of this group is open already, in the same directory.
    #[error("the log of group {} is in use: end whatever has it open, and drop what it wrote with", .group.0)]
    GroupInUse {
        /// The group.
        group: GroupId,
    },
    /// Owner mismatch: the directory belongs to another node, or to a node of another cluster.
    #[error(
        "the log directory {} belongs to {found_node} of the cluster {found_cluster:?}, not to \
         {node} of {cluster:?}: correct the configuration, or choose another directory",
        dir.display()
    )]
    ForeignDirectory {
        /// The directory.
        dir: PathBuf,
        /// The cluster in its identity.
        found_cluster: String,
        /// The node in its identity.
        found_node: NodeId,
        /// The cluster in the configuration.
        cluster: String,
        /// The node in the configuration.
        node: NodeId,
    },
    /// Corruption: data that was durable is damaged or missing. The node refuses to start, because
    /// without it the node could vote twice or lose entries that it acknowledged.
    #[error("the log is corrupt: {file} at offset {offset}: {what}; {advice}")]
    Corrupt {
        /// The file in the directory.
        file: String,
        /// The offset in the file, in bytes.
        offset: u64,
        /// The description of the damage.
        what: String,
        /// The advice for the operator.
        advice: &'static str,
    },
    /// The directory holds the logs of several groups, and must be opened as a whole.
    #[error(
        "the log directory holds the logs of several groups (there is a {file}): start the program that runs them \
         all, see SharedLog"
    )]
    Shared {
        /// The file that shows it.
        file: &'static str,
    },
    /// A restore from a backup has begun in the directory, and has not finished. A node would start
    /// without the data of the backup.
    #[error(
        "a restore from a backup was interrupted in the log directory (there is a {file}): repeat the \
         restore, and then start again"
    )]
    #[non_exhaustive]
    InterruptedRestore {
        /// The name that shows it.
        file: &'static str,
    },
    /// Another version of this library wrote the directory.
    #[error(
        "{file} has the format version {found}, this program reads version {FORMAT_VERSION}: start \
         the program version that wrote it, or see the upgrade notes"
    )]
    UnsupportedVersion {
        /// The file in the directory.
        file: String,
        /// The version in the file.
        found: u32,
    },
    /// The disk failed, or the directory cannot be used (permissions, space, no directory).
    #[error("cannot {doing} {file}: {source}; {}", operator_advice(doing, source))]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The file.
        file: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The configuration is invalid. Nothing was changed.
    #[error("log configuration: {reason}")]
    BadConfig {
        /// The advice: what to change.
        reason: String,
    },
}

/// How an operator should treat an [`OpenError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenErrorKind {
    /// Refused for safety: an operator must look at it. Starting again changes nothing.
    SafetyRefusal,
    /// The disk or the system failed.
    DiskFailure,
    /// The configuration must be corrected.
    Misconfigured,
}

impl OpenError {
    /// Whether this is a refusal for safety, a disk failure or a wrong configuration.
    #[must_use]
    pub fn kind(&self) -> OpenErrorKind {
        match self {
            Self::Locked { .. }
            | Self::GroupInUse { .. }
            | Self::ForeignDirectory { .. }
            | Self::Corrupt { .. }
            | Self::Shared { .. }
            | Self::InterruptedRestore { .. }
            | Self::UnsupportedVersion { .. } => OpenErrorKind::SafetyRefusal,
            Self::Io { source, .. } if is_out_of_descriptors(source) => {
                OpenErrorKind::Misconfigured
            }
            Self::Io { .. } => OpenErrorKind::DiskFailure,
            Self::BadConfig { .. } => OpenErrorKind::Misconfigured,
        }
    }

    /// Whether this is a refusal for safety, not a failure or a wrong configuration.
    #[must_use]
    pub fn is_safety_refusal(&self) -> bool {
        self.kind() == OpenErrorKind::SafetyRefusal
    }

    /// Whether the disk or the system failed.
    #[must_use]
    pub fn is_disk_failure(&self) -> bool {
        self.kind() == OpenErrorKind::DiskFailure
    }

    pub(crate) fn corrupt(file: &str, offset: u64, what: impl Into<String>) -> Self {
        Self::Corrupt { file: file.to_owned(), offset, what: what.into(), advice: REJOIN }
    }

    /// A file that looks like a segment, but whose name is not valid for one.
    pub(crate) fn invalid_segment_name(file: &str) -> Self {
        let what = "no segment has such a name".to_owned();
        Self::Corrupt { file: file.to_owned(), offset: 0, what, advice: RENAME }
    }

    pub(crate) fn sole_voter_data_loss(file: &str, offset: u64, what: impl Into<String>) -> Self {
        Self::Corrupt { file: file.to_owned(), offset, what: what.into(), advice: ACCEPT_LOSS }
    }
}

impl WalError {
    /// The error of an operation that needs new space. If there is none, the log is unchanged.
    pub(crate) fn from_allocation_error(error: DiskError) -> Self {
        if error.is_disk_full() {
            let DiskError { doing, file, source: _ } = error;
            return Self::NoSpace { doing, file };
        }
        error.into()
    }

    /// Replaces a disk error by its cause, if `check` finds that a file of the log is missing. The
    /// system's error cannot show that: it is the same for a temporary file, whose loss does no
    /// harm.
    pub(crate) fn diagnose_missing_file(self, check: impl FnOnce() -> Result<(), Self>) -> Self {
        match self {
            Self::Disk { .. } => check().err().unwrap_or(self),
            other => other,
        }
    }

    /// Whether the only problem was lack of space. Then the log is unchanged, and the caller may
    /// retry.
    #[must_use]
    pub fn is_no_space(&self) -> bool {
        matches!(self, Self::NoSpace { .. })
    }

    /// Whether only space or a file descriptor was lacking, so that a later attempt may succeed.
    #[must_use]
    pub fn is_shortage(&self) -> bool {
        matches!(self, Self::NoSpace { .. } | Self::TooManyOpenFiles { .. })
    }
}

/// Ignores a full disk, for operations that can be done later.
pub(crate) fn ignore_no_space(outcome: Result<(), WalError>) -> Result<(), WalError> {
    match outcome {
        Err(error) if error.is_no_space() => Ok(()),
        outcome => outcome,
    }
}

/// Operations that have their own advice on a full disk.
pub(crate) const IMPORT: &str = "import";
pub(crate) const EXTEND: &str = "extend";

fn operator_advice(doing: &str, error: &io::Error) -> &'static str {
    if is_disk_full(error) {
        match doing {
            IMPORT => "make room: a log is copied into the shared one before its files are removed",
            EXTEND => "make room, and try again",
            _ => "make room: a start writes the last segment again, and needs room for one more",
        }
    } else if is_out_of_descriptors(error) {
        RAISE_LIMIT
    } else {
        "check the disk and the permissions"
    }
}

pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// `ENFILE` or `EMFILE`, which have these numbers on every Unix, and no [`io::ErrorKind`].
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    cfg!(unix) && matches!(error.raw_os_error(), Some(23 | 24))
}

pub(crate) fn is_not_found(error: &io::Error) -> bool {
    use io::ErrorKind::{NotADirectory, NotFound, StaleNetworkFileHandle};
    matches!(error.kind(), NotFound | NotADirectory | StaleNetworkFileHandle)
}

const RAISE_LIMIT: &str = "raise the limit of open files (`ulimit -n`), and start again";

const REJOIN: &str = "do not edit or delete files here, and keep a copy of the directory; if a file \
                      was moved or renamed, put it back; else leave this node stopped, the others \
                      go on as long as they are a majority, until it is removed from the cluster \
                      and added again with an empty directory";

const RENAME: &str = "if it is a segment that was renamed, give it back its name; if it was never part of \
                      the log, move it out of the directory";

const ACCEPT_LOSS: &str = "this node is the only voter, so nobody else has what is lost: restore the \
                           directory from a backup, or start once with --accept-data-loss to go on \
                           with what is before the damage (the damaged files, and what is whole behind \
                           them, are kept aside). But if the cluster has got other nodes since, which \
                           the damage may hide, replace this one";

impl From<DiskError> for OpenError {
    fn from(error: DiskError) -> Self {
        let DiskError { doing, file, source } = error;
        Self::Io { doing, file, source }
    }
}

impl From<WalError> for OpenError {
    fn from(error: WalError) -> Self {
        match error {
            WalError::Disk { doing, file, source }
            | WalError::TooManyOpenFiles { doing, file, source } => {
                Self::Io { doing, file, source }
            }
            WalError::NoSpace { doing, file } => {
                Self::Io { doing, file, source: io::ErrorKind::StorageFull.into() }
            }
            other => Self::Io {
                doing: "write",
                file: "the log".to_owned(),
                source: io::Error::other(other),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_disk_and_permission_errors_give_different_advice() {
        let told = |kind: io::ErrorKind| {
            OpenError::from(DiskError::context("write", "spare-0.tmp")(kind.into())).to_string()
        };
        let full = told(io::ErrorKind::StorageFull);
        assert!(full.contains("make room") && !full.contains("permissions"), "{full}");
        let denied = told(io::ErrorKind::PermissionDenied);
        assert!(denied.contains("permissions") && !denied.contains("make room"), "{denied}");
    }

    #[cfg(unix)]
    #[test]
    fn descriptor_exhaustion_is_not_disk_failure() {
        for code in [23, 24] {
            let source = || io::Error::from_raw_os_error(code);
            let error = WalError::from(DiskError::context("create", "f")(source()).into_fatal());
            assert!(error.to_string().ends_with(RAISE_LIMIT), "{error}");
            let error = OpenError::Io { doing: "open", file: "f".to_owned(), source: source() };
            assert!(!error.is_disk_failure() && error.to_string().ends_with(RAISE_LIMIT));
        }
    }
}
