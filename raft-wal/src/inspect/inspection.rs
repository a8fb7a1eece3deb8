//! The results of an inspection.

use raft_core::{DiskEpoch, Entry, HardState, LogPosition, Membership, Snapshot};

use super::{SegmentSummary, placeholder_membership};
use crate::error::OpenError;
use crate::identity::{Identity, StoredIdentity};
use crate::recovery::plan::RecoveryPlan;
use crate::recovery::{Damage, RecoveryReport, is_quarantined};

/// The result of [`Inspector::inspect`](super::Inspector::inspect).
#[derive(Debug)]
#[non_exhaustive]
pub struct Inspection {
    /// The owner of the directory, if it is readable.
    pub identity: Option<IdentitySummary>,
    /// The members at the end of the log, both halves in a joint phase; `None` if no segment has
    /// them.
    pub members: Option<Membership>,
    /// All files, in the order of their names.
    pub files: Vec<FileSummary>,
    /// All corruption, also in data that is no longer needed. A damaged copy of a header or of the
    /// identity is not listed, because the other copy replaces it.
    pub damages: Vec<Damage>,
    /// The outcome that recovery would have.
    pub start: RecoveryOutcome,
}

/// The contents of the file `IDENTITY`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IdentitySummary {
    /// The owner of the log.
    pub identity: Identity,
    /// Initialized: whether the log was ever opened completely. From then on, a log without
    /// segments has lost them.
    pub is_initialized: bool,
    /// Whether both copies are intact.
    pub intact: bool,
    /// The version of the format.
    pub format_version: u32,
}

/// Snapshot metadata, as read from the header and footer of its file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedSnapshot {
    /// The name of the file.
    pub name: String,
    /// The metadata, or the damage.
    pub content: Result<Snapshot, String>,
}

/// One file of the directory.
#[derive(Debug)]
#[non_exhaustive]
pub struct FileSummary {
    /// Its name.
    pub name: String,
    /// Its length in bytes; `None` for files of other programs and files that could not be read.
    pub bytes: Option<u64>,
    /// The kind of the file.
    pub kind: FileKind,
    /// Planned action: what recovery would do with the file.
    pub action: RecoveryAction,
}

/// The kind of a file, by its name and its content.
#[derive(Debug)]
#[non_exhaustive]
pub enum FileKind {
    /// `LOCK`, which keeps two processes apart.
    Lock,
    /// `IDENTITY`: intact, or what is wrong with one copy or both.
    Identity(Result<(), String>),
    /// A part of the log.
    Segment(SegmentSummary),
    /// A superseded segment: a newer one has a copy of it.
    Superseded,
    /// A snapshot of the state machine: its metadata, or its damage.
    Snapshot(Result<Snapshot, String>),
    /// A temporary file of an interrupted run.
    Temporary,
    /// A quarantined file: an earlier recovery found it unusable, and renamed it.
    Quarantined,
    /// A file that could not be read, or whose kind is unclear.
    Unreadable(String),
    /// A file of another program.
    Foreign,
    /// An empty file that stores why a node must not run on this log.
    Marker,
}

/// Planned action: what recovery would do with a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecoveryAction {
    /// Kept: the file stays as it is.
    Keep,
    /// Rewritten: recovery copies its valid part into a segment that replaces it.
    Rewrite,
    /// The start removes the file, because it is obsolete.
    Removed,
    /// Quarantined: recovery renames the file to end with `.broken`.
    Quarantined,
}

/// Predicted recovery outcome: what a start on this directory would do.
#[derive(Debug)]
#[non_exhaustive]
pub enum RecoveryOutcome {
    /// Create: there is no log, so the start creates one.
    Create,
    /// The start opens the log.
    Open(Box<RecoveryForecast>),
    /// The start refuses with this error. It changes nothing, except that it may remove temporary
    /// files.
    Refuse(OpenError),
}

/// Recovery plan: the state with which a start would open the log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryForecast {
    /// The recovery report, which includes whether the node would be
    /// [degraded](RecoveryReport::degraded).
    pub report: RecoveryReport,
    /// The vote.
    pub hard_state: HardState,
    /// Disk epoch that the node would report.
    pub disk_epoch: DiskEpoch,
    /// The last entry that may have been acknowledged and was lost, now or in an earlier repair;
    /// `0@0` if none was.
    pub lost: LogPosition,
    /// The base of the log.
    pub base: LogPosition,
    /// The last entry, or the base if there is none.
    pub last: LogPosition,
    /// The snapshot from which the state machine would be restored.
    pub snapshot: Option<Snapshot>,
    /// Reset to the snapshot: whether the log would begin again after it, because it replaces all
    /// segments.
    pub begins_behind_snapshot: bool,
}

impl IdentitySummary {
    pub(super) fn from_stored(stored: &StoredIdentity, intact: bool) -> Self {
        Self {
            identity: stored.identity.clone(),
            is_initialized: stored.established,
            intact,
            format_version: stored.version,
        }
    }
}

impl Inspection {
    /// Adds what a start would do.
    pub(super) fn annotate_with_recovery_plan(&mut self, plan: &RecoveryPlan) {
        let at_end = plan.log.state.next_segment_base().membership;
        if at_end != placeholder_membership() {
            self.members = Some(at_end);
        }
        for file in &mut self.files {
            file.action = planned_file_action(plan, &file.name);
        }
    }

    /// Marks temporary files as removed: a start removes them as soon as it knows the owner of the
    /// directory.
    pub(super) fn mark_temporary_files_removed(&mut self) {
        for file in self.files.iter_mut().filter(|file| matches!(file.kind, FileKind::Temporary)) {
            file.action = RecoveryAction::Removed;
        }
    }

    /// Damage that makes a whole file unusable, except what `known` has already.
    pub(super) fn unusable_file_errors(&self, known: &[Damage]) -> Vec<Damage> {
        let damage = |file: &FileSummary| {
            let what = match &file.kind {
                FileKind::Snapshot(Err(what)) | FileKind::Unreadable(what) => what.clone(),
                FileKind::Identity(Err(what)) if self.identity.is_none() => what.clone(),
                _ => return None,
            };
            Some(Damage { file: file.name.clone(), offset: 0, what })
        };
        self.files.iter().filter_map(damage).filter(|damage| !known.contains(damage)).collect()
    }

    /// Intact: whether nothing is missing or damaged. A torn tail counts as intact: it is the
    /// result of a power cut, and nothing in it was acknowledged.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let copies_damaged = self.files.iter().any(|file| match &file.kind {
            FileKind::Identity(identity) => identity.is_err(),
            FileKind::Segment(segment) => segment.header_copies == 1,
            _ => false,
        });
        self.damages.is_empty()
            && !copies_damaged
            && !matches!(self.start, RecoveryOutcome::Refuse(_))
    }
}

impl RecoveryForecast {
    pub(super) fn from_plan(plan: &RecoveryPlan, identity_intact: bool) -> Self {
        let RecoveryPlan { restored, rewritten, report, .. } = plan;
        let mut report = report.clone();
        report.finalize(restored, identity_intact);
        let base = restored.base.position;
        Self {
            report,
            hard_state: restored.hard_state,
            disk_epoch: restored.disk_epoch,
            lost: restored.lost,
            base,
            last: restored.entries.last().map_or(base, Entry::position),
            snapshot: restored.snapshot.clone(),
            begins_behind_snapshot: rewritten.is_none() && restored.snapshot.is_some(),
        }
    }
}

fn planned_file_action(plan: &RecoveryPlan, name: &String) -> RecoveryAction {
    if plan.rewritten.as_ref() == Some(name) && !plan.broken.contains(name) {
        RecoveryAction::Rewrite
    } else if plan.obsolete.contains(name) {
        RecoveryAction::Removed
    } else if plan.broken.contains(name) {
        RecoveryAction::Quarantined
    } else if !plan.broken.is_empty() && !plan.quarantines_again && is_quarantined(name) {
        RecoveryAction::Removed
    } else {
        RecoveryAction::Keep
    }
}
