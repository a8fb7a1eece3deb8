//! Offline inspection of a log directory, like a read-only `fsck`: its files, its damage, and a dry
//! run of what [`Log::open`](crate::internal::Log::open) would do with it.
//!
//! An inspection never writes, renames, removes or creates a file: its disk refuses to. The code of
//! a real start decides what a start would do, so the two cannot disagree.
//!
//! ```no_run
//! use raft_wal::inspect::{Inspector, RecoveryOutcome};
//!
//! # fn main() -> Result<(), raft_wal::OpenError> {
//! let inspection = Inspector::open("/var/lib/board/n1")?.inspect()?;
//! for damage in &inspection.damages {
//!     println!("{damage}");
//! }
//! match inspection.start {
//!     RecoveryOutcome::Create => println!("there is no log here"),
//!     RecoveryOutcome::Open(log) if log.report.degraded => println!("lost: up to {}", log.lost),
//!     RecoveryOutcome::Open(log) => println!("the log goes up to {}", log.last),
//!     RecoveryOutcome::Refuse(error) => println!("{error}"),
//!     _ => {}
//! }
//! # Ok(())
//! # }
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::slice;
use std::sync::Arc;

use raft_core::{GroupId, Membership, NodeId, Restored};

use crate::config::WalConfig;
use crate::disk::{Disk, NamedFile};
use crate::error::{DiskError, OpenError};
use crate::file_disk::LOCK_FILE;
use crate::identity::{IDENTITY_FILE, Identity, StoredIdentity, is_temp_file_name};
use crate::marker::is_marker;
use crate::recovery::findings::DirectoryScan;
use crate::recovery::group::StoredLog;
use crate::recovery::plan;
use crate::recovery::{find_identity, is_quarantined};
use crate::report::Damage;
use crate::scan::{Scan, SegmentFile, SupersededSegments, segment_files, take_superseded_segments};
use crate::snapshots::{CheckedSnapshot, SnapshotFiles, SnapshotStore};

mod group;
mod inspection;
mod opened;
mod read_only;
mod salvage;
mod segment;

pub use crate::format::record::Record;
pub use inspection::{
    DescribedSnapshot, FileKind, FileSummary, IdentitySummary, Inspection, RecoveryAction,
    RecoveryForecast, RecoveryOutcome,
};
pub use segment::{LocatedRecord, SegmentContent, SegmentSummary, Segments};

use opened::OpenedFiles;
use read_only::{FileSource, ReadOnlyDisk};
use segment::read_directory_id;

/// The log of a stopped node, as a start would continue it.
#[non_exhaustive]
pub struct Recovered {
    /// The owner of the log.
    pub identity: Identity,
    /// Its snapshot and its entries. The last ones may never have been committed.
    pub restored: Restored,
    /// The content of the snapshots.
    pub snapshots: SnapshotStore,
    /// Whether any number of later entries may be lost.
    #[doc(hidden)]
    pub is_end_unknown: bool,
}

/// A read-only checker of one log directory.
#[doc(alias = "fsck")]
pub struct Inspector {
    pub(crate) dir: PathBuf,
    pub(crate) disk: ReadOnlyDisk,
    pub(crate) accept_data_loss: bool,
    /// Set if the inspector is narrowed to a group whose log is in a shared one.
    pub(crate) shared: Option<Box<(Identity, GroupId, StoredLog)>>,
    /// Set instead if that shared log cannot be read.
    pub(crate) refused: Option<RefusedLog>,
}

/// What is known of a shared log that a start refuses for its damage.
pub(crate) struct RefusedLog {
    pub(crate) damage: Damage,
    /// The cluster and the node, if any segment still tells them.
    pub(crate) owner: Option<(String, NodeId)>,
}

impl Inspector {
    /// Opens a directory of this machine as it is now. It opens all files at once, so a node may
    /// start while they are read. If there is no `LOCK` file, as in a copy, it assumes that no node
    /// is running.
    ///
    /// # Errors
    /// [`OpenError::Locked`] if a node is running on the directory, because its files change while
    /// they are read. [`OpenError::Io`] if the directory does not exist or cannot be read.
    pub fn open(dir: impl AsRef<Path>) -> Result<Self, OpenError> {
        let dir = dir.as_ref();
        Ok(Self::from_source(FileSource::Opened(OpenedFiles::open(dir)?), dir.to_owned()))
    }

    /// Inspects another disk, on which no log may be open; `dir` only serves messages.
    pub fn on(disk: Arc<dyn Disk>, dir: impl Into<PathBuf>) -> Self {
        Self::from_source(FileSource::Disk(disk), dir.into())
    }

    fn from_source(files: FileSource, dir: PathBuf) -> Self {
        Self {
            dir,
            disk: ReadOnlyDisk::new(files),
            accept_data_loss: false,
            shared: None,
            refused: None,
        }
    }

    /// Assumes a start that accepts the loss of data ([`WalConfig::accept_data_loss`]).
    #[must_use]
    pub fn accepting_data_loss(mut self) -> Self {
        self.accept_data_loss = true;
        self
    }

    /// Sets a progress callback: calls `watcher` after each read with the number of bytes, on the
    /// thread that reads.
    #[must_use]
    pub fn with_progress(mut self, watcher: impl Fn(u64) + Send + Sync + 'static) -> Self {
        self.disk.set_progress_callback(Arc::new(watcher));
        self
    }

    pub(crate) fn file_names(&self) -> Result<Vec<String>, OpenError> {
        let dir = self.dir.display().to_string();
        let mut names = self.disk.list().map_err(DiskError::context("list", &dir))?;
        names.sort_unstable();
        Ok(names)
    }

    /// The number of bytes to read: those of all segments and snapshots.
    ///
    /// # Errors
    /// [`OpenError::Io`] if the directory cannot be listed.
    pub fn bytes(&self) -> Result<u64, OpenError> {
        let names = self.file_names()?;
        let counts = |name: &&String| {
            ["segment-", "snapshot-", "shared.segment-"].iter().any(|it| name.starts_with(it))
        };
        let bytes = names.iter().filter(counts).filter_map(|name| self.file_len(name));
        Ok(bytes.fold(0, u64::saturating_add))
    }

    fn file_len(&self, name: &str) -> Option<u64> {
        NamedFile::open(&self.disk, name).and_then(|file| file.byte_len()).ok()
    }

    /// The contents of the file `IDENTITY`; `None` if there is no log.
    ///
    /// # Errors
    /// If the file is damaged or missing, or cannot be read.
    pub fn identity(&self) -> Result<Option<IdentitySummary>, OpenError> {
        if let Some(shared) = &self.shared {
            return Ok(Some(group::identity_summary(&shared.0)));
        }
        let owner = self.find_identity(&self.file_names()?)?;
        Ok(owner.map(|(stored, intact)| IdentitySummary::from_stored(&stored, intact)))
    }

    fn find_identity(&self, names: &[String]) -> Result<Option<(StoredIdentity, bool)>, OpenError> {
        match &self.refused {
            Some(refused) => Err(refused.error()),
            None => find_identity(&self.disk, names),
        }
    }

    /// The segments, the oldest first. The iterator reads each one on demand, so it needs only as
    /// much memory as the largest. It skips files with misspelled segment names.
    ///
    /// # Errors
    /// If the directory or the header of a segment cannot be read.
    pub fn segments(&self) -> Result<Segments<'_>, OpenError> {
        let mut names = self.file_names()?;
        let directory = self.directory_id(&names);
        names.retain(|name| parse_segment_name(name).is_some());
        let mut files = segment_files(&names)?;
        let SupersededSegments { mut copied, given_up } =
            take_superseded_segments(&self.disk, directory, &mut files)?;
        copied.extend(given_up);
        Ok(Segments { disk: &self.disk, directory, files: files.into_iter(), replaced: copied })
    }

    /// The snapshots, the newest first: the description in each file, or its damage. Does not read
    /// their content.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn snapshots(&self) -> Result<Vec<DescribedSnapshot>, OpenError> {
        let names = self.file_names()?;
        let directory = self.directory_id(&names);
        let mut files = SnapshotFiles::from_names(&names);
        let mut snapshots = Vec::new();
        while let Some(judged) = files.read_next_metadata(&self.disk, directory)? {
            let CheckedSnapshot { name, content } = judged;
            snapshots.push(DescribedSnapshot { name, content });
        }
        Ok(snapshots)
    }

    /// The directory id that the files should have: from the identity, otherwise from a segment.
    fn directory_id(&self, names: &[String]) -> u128 {
        if let Some(shared) = &self.shared {
            return shared.0.directory_id;
        }
        if self.refused.is_some() {
            let newest = SnapshotFiles::from_names(names).newest_whole(&self.disk);
            return newest.map_or(0, |(directory, _)| directory);
        }
        let stored = StoredIdentity::load(&self.disk).ok();
        let told = stored.map(|(stored, _)| stored.identity.directory_id).or_else(|| {
            let files = names.iter().filter_map(parse_segment_name);
            files.map(|file| file.name).find_map(|name| read_directory_id(&self.disk, &name))
        });
        told.unwrap_or_default()
    }

    /// Dry run of recovery: reads everything as a start would, and needs as much memory.
    ///
    /// # Errors
    /// [`OpenError::Io`] if the directory cannot be listed. The result reports all other problems,
    /// even a file that cannot be read.
    pub fn inspect(&self) -> Result<Inspection, OpenError> {
        let names = self.file_names()?;
        if let Some(shared) = &self.shared {
            return Ok(self.inspect_shared(shared, &names));
        }
        let (stored, intact) = match self.find_identity(&names) {
            Ok(Some(owner)) => owner,
            Ok(None) => {
                let mut inspection = self.inspect_each_file(&names, RecoveryOutcome::Create);
                inspection.mark_temporary_files_removed();
                return Ok(inspection);
            }
            Err(error) => return Ok(self.inspect_each_file(&names, RecoveryOutcome::Refuse(error))),
        };
        let config = self.inferred_config(&stored.identity);
        let findings = DirectoryScan::read(&self.disk, &config, &stored, &names);
        let mut inspection = match findings {
            Ok(Some(findings)) => self.dry_run_recovery(&names, findings, &stored, intact),
            // There is no segment: all are missing, or the log is new.
            Ok(None) => {
                let start = match plan::plan_new_log(&config, &stored, &names) {
                    Ok(plan) => {
                        RecoveryOutcome::Open(Box::new(RecoveryForecast::from_plan(&plan, intact)))
                    }
                    Err(error) => RecoveryOutcome::Refuse(error),
                };
                self.inspect_each_file(&names, start)
            }
            Err(error) => self.inspect_each_file(&names, RecoveryOutcome::Refuse(error)),
        };
        inspection.mark_temporary_files_removed();
        Ok(inspection)
    }

    /// Reads the snapshot and the entries from which a start would continue, to save them when too few
    /// nodes are left for a cluster. `None` if there is no log.
    ///
    /// # Errors
    /// The reason why a start would be refused.
    pub fn recover(self) -> Result<Option<Recovered>, OpenError> {
        let names = self.file_names()?;
        if let Some(shared) = &self.shared {
            let (plan, identity) = (self.plan_shared(shared, &names)?, shared.0.clone());
            let snapshots =
                SnapshotStore::new(Arc::new(self.disk), identity.directory_id, plan.snapshots.held);
            return Ok(Some(Recovered {
                identity,
                restored: plan.restored,
                snapshots,
                is_end_unknown: false,
            }));
        }
        let Some((stored, _)) = self.find_identity(&names)? else { return Ok(None) };
        let plan = plan::plan_recovery(
            &self.disk,
            &self.inferred_config(&stored.identity),
            &stored,
            &names,
        )?;
        let identity = stored.identity;
        let snapshots = SnapshotStore::new(Arc::new(self.disk), identity.directory_id, plan.held);
        Ok(Some(Recovered { identity, restored: plan.restored, snapshots, is_end_unknown: false }))
    }

    /// Inspects the files as a start would, and adds what it would do.
    fn dry_run_recovery(
        &self,
        names: &[String],
        findings: DirectoryScan<'_>,
        stored: &StoredIdentity,
        intact: bool,
    ) -> Inspection {
        let mut kinds = BTreeMap::new();
        for name in findings.superseded_files() {
            kinds.insert(name.clone(), FileKind::Superseded);
        }
        for scan in findings.segment_scans() {
            kinds
                .insert(scan.file.name.clone(), FileKind::Segment(SegmentSummary::from_scan(scan)));
        }
        for judged in findings.checked_snapshots() {
            kinds.insert(judged.name.clone(), FileKind::Snapshot(judged.content.clone()));
        }
        kinds
            .insert(IDENTITY_FILE.to_owned(), FileKind::Identity(check_both_copies_intact(intact)));
        let mut damages = findings.corruptions();
        let members = findings.segment_scans().iter().rev().find_map(|scan| scan.header.as_ref());
        let members = members.map(|header| header.base.membership.clone());
        let mut inspection = Inspection {
            identity: Some(IdentitySummary::from_stored(stored, intact)),
            members,
            files: self.summarize_files(names, kinds),
            damages: Vec::new(),
            start: RecoveryOutcome::Create,
        };
        inspection.start = match findings.into_recovery_plan() {
            Ok(plan) => {
                inspection.annotate_with_recovery_plan(&plan);
                damages.extend(plan.report.damage.clone().filter(|it| !damages.contains(it)));
                RecoveryOutcome::Open(Box::new(RecoveryForecast::from_plan(&plan, intact)))
            }
            Err(error) => RecoveryOutcome::Refuse(error),
        };
        damages.extend(inspection.unusable_file_errors(&damages));
        inspection.damages = damages;
        inspection
    }

    /// Checks every file alone, because a start fails before it combines them.
    fn inspect_each_file(&self, names: &[String], start: RecoveryOutcome) -> Inspection {
        let directory = self.directory_id(names);
        let mut kinds = BTreeMap::new();
        let (mut damages, mut members) = (Vec::new(), None);
        let mut segments: Vec<_> = names.iter().filter_map(parse_segment_name).collect();
        segments.sort_unstable_by_key(|file| file.id);
        for file in segments {
            let name = file.name.clone();
            let kind = match Scan::read(&self.disk, file, directory) {
                Ok(scan) => {
                    damages.extend(scan.fault.clone());
                    let header = scan.header.as_ref();
                    members = header.map(|header| header.base.membership.clone()).or(members);
                    FileKind::Segment(SegmentSummary::from_scan(&scan))
                }
                Err(error) => FileKind::Unreadable(error.to_string()),
            };
            kinds.insert(name, kind);
        }
        for name in names {
            let mut alone = SnapshotFiles::from_names(slice::from_ref(name));
            let kind = match alone.verify_next(&self.disk, directory) {
                Ok(None) => continue,
                Ok(Some(judged)) => FileKind::Snapshot(judged.content),
                Err(error) => FileKind::Unreadable(error.to_string()),
            };
            kinds.insert(name.clone(), kind);
        }
        let mut identity = None;
        if names.iter().any(|name| name == IDENTITY_FILE) {
            let state = match StoredIdentity::load(&self.disk) {
                Ok((stored, intact)) => {
                    identity = Some(IdentitySummary::from_stored(&stored, intact));
                    check_both_copies_intact(intact)
                }
                Err(OpenError::Corrupt { what, .. }) => Err(what),
                Err(error) => Err(error.to_string()),
            };
            kinds.insert(IDENTITY_FILE.to_owned(), FileKind::Identity(state));
        }
        let files = self.summarize_files(names, kinds);
        let mut inspection = Inspection { identity, members, files, damages: Vec::new(), start };
        damages.extend(inspection.unusable_file_errors(&damages));
        inspection.damages = damages;
        inspection
    }

    /// The configuration of a start, as far as the directory shows it.
    fn inferred_config(&self, Identity { cluster, node, .. }: &Identity) -> WalConfig {
        WalConfig {
            accept_data_loss: self.accept_data_loss,
            ..WalConfig::new(&self.dir, cluster, *node, placeholder_membership())
        }
    }

    fn summarize_files(
        &self,
        names: &[String],
        mut kinds: BTreeMap<String, FileKind>,
    ) -> Vec<FileSummary> {
        let file = |name: &String| {
            let kind = kinds.remove(name).unwrap_or_else(|| file_kind_from_name(name));
            // Do not open files of other programs: they may be anything.
            let foreign = matches!(kind, FileKind::Foreign);
            let bytes = if foreign { None } else { self.file_len(name) };
            FileSummary { name: name.clone(), bytes, kind, action: RecoveryAction::Keep }
        };
        names.iter().map(file).collect()
    }
}

/// A placeholder that no cluster has, for the configured membership, which is unknown here.
/// Recovery uses it only if no segment with a membership remains.
fn placeholder_membership() -> Membership {
    let nobody = Membership::new(NodeId::new(u64::MAX));
    nobody.unwrap_or_else(|_| unreachable!("one member makes a membership"))
}

fn parse_segment_name(name: &String) -> Option<SegmentFile> {
    segment_files(slice::from_ref(name)).ok()?.pop()
}

fn file_kind_from_name(name: &str) -> FileKind {
    match name {
        LOCK_FILE => FileKind::Lock,
        _ if is_temp_file_name(name) => FileKind::Temporary,
        _ if is_quarantined(name) => FileKind::Quarantined,
        _ if is_marker(name) => FileKind::Marker,
        _ if segment_files(&[name.to_owned()]).is_err() => {
            FileKind::Unreadable("no segment has such a name".to_owned())
        }
        _ => FileKind::Foreign,
    }
}

fn check_both_copies_intact(intact: bool) -> Result<(), String> {
    intact.ok_or_else(|| "one of its two copies is damaged".to_owned())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn file_kind_is_derived_from_name() {
        assert_matches!(file_kind_from_name(LOCK_FILE), FileKind::Lock);
        assert_matches!(file_kind_from_name("notes.txt"), FileKind::Foreign);
        assert_matches!(file_kind_from_name("spare-3.tmp"), FileKind::Temporary);
        let segment = format!("segment-{:020}-{:020}", 1, 2);
        assert_matches!(file_kind_from_name(&format!("{segment}.broken")), FileKind::Quarantined);
        assert_matches!(file_kind_from_name("segment-of-nothing"), FileKind::Unreadable(_));
        assert_matches!(file_kind_from_name("notes.broken"), FileKind::Foreign);
    }
}
