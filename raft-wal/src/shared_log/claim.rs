//! The lifecycle of one group's log: creating, importing, opening, repairing and deleting it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task;

use raft_core::{DiskEpoch, Entry, GroupId, HardState, LogPosition, Restored, Term};
use raft_env::sync::{lock, read, write};

use super::SharedLog;
use super::group::{GroupLogState, is_sole_voter};
use super::queue::{OpenGroup, SharedLogState, WriterTask};
use super::start::is_replaced;
use super::writer::write_bytes;
use crate::commit_file::CommitSlot;
use crate::config::{SEGMENT_BYTES_MIN, WalConfig};
use crate::disk::{Disk, random_u128, remove, sync_directory};
use crate::error::{DiskError, IMPORT, OpenError, WalError, is_disk_full};
use crate::format::header::LossRecord;
use crate::identity::{Identity, is_temp_file_name, remove_temporary_files};
use crate::log::Log;
use crate::marker::is_marker;
use crate::recovery::group::{GroupPlan, LogHead, StoredLog};
use crate::recovery::{OpenedLog, is_quarantined, log_recovery, remove_and_quarantine};
use crate::report::RecoveryReport;
use crate::room::PreallocatedRoom;
use crate::set_aside::SetAsideFiles;
use crate::shared_disk::GroupFiles;
use crate::shared_disk::group::{GroupDisk, GroupNames};
use crate::shared_disk::tombstone::{Tombstone, deleted_file_name, is_of_log};
use crate::snapshots::SnapshotStore;
use crate::wal::{Backend, Completion, Opened, Wal, WalStats, WriterJob};

/// The claim on one group of a [`SharedLog`]. Its methods wait for the disk, except
/// [`files`](Self::files).
pub struct GroupLog {
    log: SharedLog,
    group: GroupId,
    /// Its snapshots, and its log while that is not imported.
    disk: Arc<dyn Disk>,
}

/// A log that is durable, and about to be opened.
struct PreparedLog {
    id: u128,
    restored: Restored,
    snapshots: SnapshotStore,
    report: RecoveryReport,
}

impl GroupLog {
    pub(super) fn new(log: SharedLog, group: GroupId, disk: Arc<dyn Disk>) -> Self {
        Self { log, group, disk }
    }

    fn shared(&self) -> &SharedLogState {
        &self.log.0.shared
    }

    /// The stored state of the group.
    #[must_use]
    pub fn files(&self) -> GroupFiles {
        self.log.files_of(self.group)
    }

    /// The tombstone of the group's last deletion. It stays if the group gets a log again.
    ///
    /// # Errors
    /// If it is still in a file of its own, which cannot be read.
    pub fn tombstone(&self) -> Result<Option<Tombstone>, OpenError> {
        self.log.own_tombstone(self.group).map_or_else(|| self.log.0.disk.tombstone(self.group), Ok)
    }

    /// Whether the group has a log that names this node as a member, and has no vote or entry yet.
    /// [`open`](Self::open) with other members would replace that log.
    #[doc(hidden)]
    #[must_use]
    pub fn is_blank_member(&self) -> bool {
        let groups = self.shared().groups();
        let head = groups.by_id.get(&self.group).and_then(|it| it.head.as_ref());
        head.is_some_and(|it| !it.joined && is_blank(it))
    }

    /// Opens the log of the group as [`Wal::open`] does, or creates it. Of `config`, only `membership`,
    /// `accept_data_loss` and `first_disk_epoch` are the group's own.
    ///
    /// # Errors
    /// See [`OpenError`]. The other groups go on.
    pub fn open(
        &self,
        config: &WalConfig,
        on_completion: impl FnMut(Completion) + Send + 'static,
    ) -> Result<Opened, OpenError> {
        let config = &WalConfig { group: self.group, ..config.clone() };
        let (stored, names) = self.look()?;
        let PreparedLog { id, restored, snapshots, report } = match stored {
            Some(Some(log))
                if is_blank(&log.head) && log.head.base.membership != config.membership =>
            {
                self.create(config, log.head.id)?
            }
            Some(Some(log)) => self.recover(config, log, &names)?,
            None if names.iter().any(|it| is_of_log(it) && !is_temp_file_name(it)) => {
                self.import(config)?
            }
            _ => {
                self.remove_files(false)?;
                self.create(config, random_u128(self.disk.as_ref())?)?
            }
        };
        let open = OpenGroup::new(
            self.group,
            snapshots.clone(),
            report.damage_count(),
            Box::new(on_completion),
        );
        let open = Arc::new(open);
        let mut queue = self.shared().queue();
        if queue.is_closed {
            return Err(self.shared().failure().into());
        }
        queue.open.insert(self.group, Arc::clone(&open));
        drop(queue);
        let wal = Wal {
            backend: Some(Box::new(OpenGroupLog { log: self.log.clone(), open })),
            snapshots,
        };
        let identity =
            Identity { cluster: config.cluster.clone(), node: config.node, directory_id: id };
        Ok(Opened { wal, restored, identity, report })
    }

    /// The log, if the group is in the shared log, and the names of its files.
    fn look(&self) -> Result<(Option<Option<StoredLog>>, Vec<String>), OpenError> {
        let shared = self.shared();
        // The memory may have what never became durable.
        if shared.directory.check_not_failed().is_err() {
            return Err(shared.failure().into());
        }
        if shared.queue().open.contains_key(&self.group) {
            return Err(OpenError::GroupInUse { group: self.group });
        }
        let stored = shared.groups().by_id.get(&self.group).map(GroupLogState::stored_log);
        Ok((stored, self.names()?))
    }

    fn names(&self) -> Result<Vec<String>, DiskError> {
        self.disk.list().map_err(DiskError::context("list", "the directory"))
    }

    fn create(&self, config: &WalConfig, id: u128) -> Result<PreparedLog, OpenError> {
        let restored = Restored {
            disk_epoch: config.first_disk_epoch,
            ..Restored::empty(config.membership.clone())
        };
        let joined = !config.membership.contains(config.node);
        let report = RecoveryReport { created: true, joined, ..RecoveryReport::default() };
        let snapshots = SnapshotStore::of_group(Arc::clone(&self.disk), id, Vec::new());
        let ready = PreparedLog { id, restored, snapshots, report };
        self.store(config, &ready).map(|()| ready)
    }

    fn import(&self, config: &WalConfig) -> Result<PreparedLog, OpenError> {
        let beside_others = read(&self.log.0.imports);
        match self.try_import(config) {
            Err(OpenError::Io { source, .. }) if is_disk_full(&source) && !self.is_imported() => {}
            outcome => return outcome,
        }
        drop(beside_others);
        // The start has checked the room only for one import at a time.
        let _alone = write(&self.log.0.imports);
        self.try_import(config).map_err(|error| match error {
            OpenError::Io { source, .. } if is_disk_full(&source) => {
                let file = format!("the log of group {}", self.group.0);
                OpenError::Io { doing: IMPORT, file, source }
            }
            error => error,
        })
    }

    fn is_imported(&self) -> bool {
        self.shared().groups().by_id.contains_key(&self.group)
    }

    /// Moves a log from files of its own into the shared one. Until that is durable, those files count.
    fn try_import(&self, config: &WalConfig) -> Result<PreparedLog, OpenError> {
        let config = &WalConfig { first_segment_bytes: Some(SEGMENT_BYTES_MIN), ..config.clone() };
        let OpenedLog { log, restored, identity, report } =
            Log::open(Arc::clone(&self.disk), config)?;
        let ready = PreparedLog {
            id: identity.directory_id,
            restored,
            snapshots: SnapshotStore::of_group(
                Arc::clone(&self.disk),
                identity.directory_id,
                log.snapshots().held(),
            ),
            report,
        };
        drop(log);
        self.store(config, &ready)?;
        self.remove_files(true)?;
        tracing::info!(group = self.group.0, "imported a log into the shared one");
        Ok(ready)
    }

    fn recover(
        &self,
        config: &WalConfig,
        log: StoredLog,
        names: &[String],
    ) -> Result<PreparedLog, OpenError> {
        let before = log.head.clone();
        remove_temporary_files(self.disk.as_ref(), names)?;
        let GroupPlan { restored, snapshots: files, report } =
            log.plan(self.disk.as_ref(), names, config)?;
        let snapshots = SnapshotStore::of_group(Arc::clone(&self.disk), before.id, files.held);
        let ready = PreparedLog { id: before.id, restored, snapshots, report };
        let is_changed = ready.report.damage.is_some() || ready.restored.base != before.base;
        // The name of a snapshot from an earlier run may exist only in the memory of the system.
        let relies_on_snapshot =
            is_changed || !files.obsolete.is_empty() || !files.broken.is_empty();
        if relies_on_snapshot
            && !ready.snapshots.ensure_snapshot_durable(ready.restored.base.position.index)?
        {
            return Err(DiskError::context("read again", "a snapshot")(
                std::io::ErrorKind::InvalidData.into(),
            )
            .into());
        }
        if is_changed {
            self.store(config, &ready)?;
        }
        let earlier = names.iter().filter(|name| is_quarantined(name));
        remove_and_quarantine(self.disk.as_ref(), earlier, &files.obsolete, &files.broken)?;
        log_recovery(config, &ready.restored, &ready.report);
        Ok(ready)
    }

    fn store(
        &self,
        config: &WalConfig,
        PreparedLog { id, restored, report, .. }: &PreparedLog,
    ) -> Result<(), OpenError> {
        let Restored { hard_state, disk_epoch, lost, base, entries, .. } = restored.clone();
        let members = restored
            .configurations()
            .pop()
            .map_or_else(|| base.membership.clone(), |(_, members)| members);
        let head = LogHead {
            id: *id,
            joined: report.joined,
            // A log that knows of lost entries may have lost the other voters with them.
            is_sole_voter: is_sole_voter(&members, config.node) && lost == LogPosition::ZERO,
            hard_state,
            repairs: LossRecord { disk_epoch, lost },
            last: entries.last().map_or(base.position, Entry::position),
            base,
        };
        self.replace(Some(StoredLog { head, entries }), self.tombstone()?)
    }

    fn replace(
        &self,
        log: Option<StoredLog>,
        tombstone: Option<Tombstone>,
    ) -> Result<(), OpenError> {
        self.shared()
            .request(|reply| WriterTask::Replace(self.group, Box::new((log, tombstone)), reply))?;
        if self.log.0.disk.was_deleted(self.group) {
            let directory =
                GroupDisk::unclaimed(&self.shared().directory, GroupNames::whole_directory());
            remove(&directory, &deleted_file_name(self.group))?;
        }
        Ok(())
    }

    /// Removes the files that the shared log replaces.
    fn remove_files(&self, has_log: bool) -> Result<(), DiskError> {
        let mut names = self.names()?;
        names.retain(|name| is_replaced(name, has_log) || !has_log && is_marker(name));
        for name in &names {
            remove(self.disk.as_ref(), name)?;
        }
        if names.is_empty() { Ok(()) } else { sync_directory(self.disk.as_ref()) }
    }

    /// Deletes the log and the snapshots, and leaves a [`Tombstone`], also if there were none. It needs no
    /// free space. If the power fails, the next start has either the whole log or the tombstone. The entries
    /// leave the disk with their segments, at the latest by a [rewrite](Wal::rewrite) of any group, unless
    /// a damaged segment is kept.
    ///
    /// # Errors
    /// [`OpenError::GroupInUse`] while the log is open, or if the disk fails.
    pub fn delete(&self) -> Result<(), OpenError> {
        let earlier = self.tombstone()?.unwrap_or_default();
        let tombstone = match self.look()?.0 {
            Some(log) => log.map_or(earlier, |log| earlier.with_log(&log.into_promises())),
            None => earlier.with_files(Arc::clone(&self.disk), self.group)?,
        };
        self.replace(None, Some(tombstone))?;
        Ok(self.remove_files(false)?)
    }

    /// Replaces the tombstone of a deleted log, if it [is unknown](Tombstone::is_unknown). `term` and `last`
    /// must bound all that the node has promised in this group, and `disk_epoch` that of the deleted log.
    ///
    /// # Errors
    /// If the disk fails.
    #[doc(hidden)]
    pub fn repair_tombstone(
        &self,
        (term, last): (Term, LogPosition),
        disk_epoch: DiskEpoch,
    ) -> Result<(), OpenError> {
        if self.files() == GroupFiles::Deleted && self.tombstone()?.is_some_and(|it| it.is_unknown)
        {
            self.replace(None, Some(Tombstone::from_bounds(term, last, disk_epoch)))?;
        }
        Ok(())
    }
}

/// Whether the log has never had a vote or an entry, so that its node has promised nothing.
fn is_blank(head: &LogHead) -> bool {
    head.hard_state == HardState::default() && head.last.max(head.repairs.lost) == LogPosition::ZERO
}

/// The side of an open group that its [`Wal`] has.
struct OpenGroupLog {
    log: SharedLog,
    open: Arc<OpenGroup>,
}

impl Backend for OpenGroupLog {
    fn enqueue(&self, job: WriterJob) {
        if let WriterJob::Write(write) = &job {
            self.open.backlog.fetch_add(write_bytes(write), Ordering::AcqRel);
        }
        self.log.0.shared.push(WriterTask::Job(Arc::clone(&self.open), job));
    }

    fn room(&self) -> &PreallocatedRoom {
        &self.log.0.shared.room
    }

    fn wake_on_room(&self, waker: task::Waker) {
        self.room().register(self.open.id, waker);
    }

    fn backlog_bytes(&self) -> u64 {
        self.open.backlog.load(Ordering::Acquire)
    }

    fn is_throttled(&self) -> bool {
        self.open.is_throttled.load(Ordering::Relaxed)
    }

    fn exempt_from_budget(&self, bytes: u64) {
        self.open.exempt_bytes.store(bytes, Ordering::Relaxed);
    }

    fn stats(&self) -> WalStats {
        *lock(&self.open.stats)
    }

    fn commit_slot(&self, log: u128) -> Result<CommitSlot, OpenError> {
        self.log.0.commits.slot(self.open.id, log)
    }

    fn set_aside_files(&self, own: Arc<dyn Disk>) -> SetAsideFiles {
        let (names, kept) = (GroupNames::of(self.open.id), self.log.0.kept_files.clone());
        SetAsideFiles { own, names, directory: Arc::clone(&self.log.0.disk.shared.disk), kept }
    }

    fn close(self: Box<Self>) -> Result<(), WalError> {
        let shared = &self.log.0.shared;
        let id = self.open.id;
        let closed = shared.request(|reply| WriterTask::Close(id, reply));
        shared.room.unregister(id);
        shared.queue().open.remove(&id);
        let was_running = self.open.end(None);
        // Queued work finds the group gone, and so cannot keep it from being opened again.
        let work = Arc::clone(&self.open.snapshot_work);
        let working = lock(&work);
        self.open.snapshots.remove_obsolete();
        let is_held = Arc::into_inner(self.open).is_none();
        drop(working);
        // The writer may be looking at the group, and lets go of it before it answers again.
        if is_held {
            let _ = shared.request(|reply| WriterTask::Close(id, reply));
            drop(lock(&work));
        }
        if was_running { closed } else { Err(WalError::Poisoned) }
    }

    fn trim_request(&self) -> Option<u64> {
        Some(self.open.trim_to.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    fn trim(&self, base: LogPosition) {
        // Commands need not wait for the next check of the budget, unless the log stays as it is.
        if self.log.0.shared.has_entries_up_to(self.open.id, base.index) {
            self.open.is_throttled.store(false, Ordering::Relaxed);
        }
        self.open.trim_to.store(0, Ordering::Relaxed);
        self.log.0.shared.push(WriterTask::Trim(Arc::clone(&self.open), base));
    }
}
