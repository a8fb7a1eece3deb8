//! Adds to an archive. Every call may block on the disk. After an error, any call can be repeated.
//!
//! An archive has *bases*, which are full backups, and the log, in files called *segments*. A
//! *span* is a part of that log without a gap. The *manifest* lists the bases and the spans. A file
//! is made durable first, and listed in the manifest afterwards.
//!
//! Two jobs take long, and run outside the writer between two calls: the download of a base
//! (`begin_base`, `add_base`), and a *scrub*, which reads the files to find damage (`begin_scrub`,
//! `end_scrub`). The module `expiry` deletes what is older than the *retention*.
//!
//! The log arrives in *batches*. Only a batch that reaches the end of the cluster's log has
//! `complete_at_ms`, which is the cluster's time at that moment.
//!
//! The calls of `directory.check()` fail if the directory was unmounted or replaced meanwhile.

mod expiry;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use leaderboard_app_ops::health::BackupTrouble;
use leaderboard_app_state::backup::BackupHead;
use leaderboard_app_state::board_time::AHEAD_MAX;
use leaderboard_app_state::log::batch::{EntryId, LogBatch};
use leaderboard_app_state::snapshot;
use raft_env::{Disk, durable, sim};

use super::directory::Directory;
use super::files::{Files, Sequential, base_name, segment_name};
use super::manifest::{Base, Directories, Manifest, Retention, Span};
use super::point::format_gap;
use super::retention::millis;
use super::scrub::{Damage, Scrub};
use super::source::Source;

const SEGMENT_BYTES: usize = 64 << 20;
/// A simulation may lower the size of a segment down to this.
const SEGMENT_BYTES_MIN: usize = 500;

/// A new base is due when the log since the last base is larger than this, and also larger than
/// that base. This limits the time of a replay.
const LOG_BYTES_PER_BASE: u64 = 1 << 30;

/// How often the manifest is saved while no entries arrive, to record that the log is complete.
const IDLE_INTERVAL_MS: u64 = 2000;

/// A base that has been due for this long is reported as overdue.
const BASE_DELAY_MIN: Duration = Duration::from_secs(20);
/// If the archive has a usable base, the report waits one more base interval, but at most this
/// long.
const BASE_DELAY_MAX: Duration = Duration::from_hours(1);

const INCOMPLETE_BASE: &str = "base.incomplete";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    /// `None` keeps the retention that the archive has.
    pub(crate) keep: Option<Duration>,
    /// Trust the wall clocks once, and delete what is older than the retention.
    pub(crate) expires_now: bool,
    pub(crate) base_interval: Duration,
}

/// The clocks of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MachineClocks {
    pub(crate) wall_ms: u64,
    /// Monotonic, since the archive was opened.
    pub(crate) uptime: Duration,
}

/// How far an archive has got.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ArchiveProgress {
    /// The id of its cluster, and its last entry. `None` until the first batch is stored.
    pub(crate) end: Option<(u128, EntryId)>,
    /// Whether the state at its end can be restored.
    pub(crate) has_base: bool,
    pub(crate) is_base_due: bool,
    pub(crate) trouble: Option<BackupTrouble>,
}

pub(crate) struct Writer {
    directory: Directory,
    options: Options,
    /// Everything that this lists is durable. The manifest on the disk may list less.
    manifest: Manifest,
    /// The `now_ms` at which the manifest was saved. `None` if it has a change that must be saved.
    saved_ms: Option<u64>,
    /// The index of the last base in the saved manifest. A crash would forget any later base.
    saved_base: Option<u64>,
    /// The segment that is being appended to, and its name. With `None`, the next batch begins one.
    segment: Option<(String, Sequential)>,
    /// Whether the last base, or the log after it, is damaged. A new base is then due.
    is_damaged: bool,
    /// What the last scrub has found.
    damage: Vec<Damage>,
    /// The index of the last base that an earlier process has written. The bases up to this one may
    /// be damaged, so expiry does not rely on them. The first full scrub clears this.
    unverified_base: Option<u64>,
    /// The expired files that could not be deleted, so that each is logged only once.
    stuck: BTreeSet<String>,
    /// The machine's `uptime` at the last batch.
    uptime: Duration,
    /// The uptime since which a base is due.
    base_due: Option<Duration>,
    /// The current time: the later of this machine's wall clock and the cluster's time. It is 0
    /// until the first batch arrives.
    now_ms: u64,
    /// The earlier of those two times. It gives the age of a base for `--expire-now` and for the
    /// report of an overdue expiry, so that one clock that is ahead does not age the base.
    earlier_now_ms: u64,
}

impl Writer {
    /// Opens or begins an archive, and cleans up what a crash may have left.
    pub(crate) fn open(path: &Path, disk: Arc<dyn Disk>, options: Options) -> io::Result<Self> {
        let (directory, manifest) = Directory::open(path, disk)?;
        // On a full disk, the last process may have deleted expired files that are still listed.
        let source = Source::of_archive(path, directory.files(), manifest)?;
        let mut manifest = source.without_expired(&directory.disk.list()?).manifest;
        manifest.set_keep(options.keep);
        tracing::info!("the archive keeps each moment for {}", manifest.describe_keep());
        if let Some(warning) = manifest.describe_shortening()
            && !options.expires_now
        {
            tracing::warn!("{warning}");
        }

        let mut writer = Self {
            directory,
            options,
            saved_base: manifest.bases.last().map(|it| it.index),
            manifest,
            saved_ms: None,
            segment: None,
            is_damaged: false,
            damage: Vec::new(),
            unverified_base: None,
            stuck: BTreeSet::new(),
            uptime: Duration::ZERO,
            base_due: None,
            now_ms: 0,
            earlier_now_ms: 0,
        };

        // Check only what a restore of the latest state needs: the last base, and the log after it.
        if let Some(last) = writer.saved_base {
            let scrub = writer.begin_scrub()?;
            writer.end_scrub(&scrub, scrub.find_damage(last)?);
            writer.unverified_base = Some(last);
        }
        let _ = writer.abandon_base(); // There may be none.
        writer.set_aside_later_segments()?;
        writer.adopt_unlisted_files()?;
        Ok(writer)
    }

    fn disk(&self) -> &dyn Disk {
        &*self.directory.disk
    }

    /// The ids of the cluster's data directories, which tell two restores of one backup apart.
    pub(crate) const fn directories(&self) -> &Directories {
        &self.manifest.directories
    }

    pub(crate) fn progress(&self) -> ArchiveProgress {
        let Manifest { cluster, spans, bases, log_bytes_since_base, .. } = &self.manifest;
        let Some(span) = spans.last() else { return ArchiveProgress::default() };
        // A base from before a gap, or before damage, cannot restore the end of the log.
        let base = bases.last().filter(|it| it.index >= span.start.index && !self.is_damaged);
        let is_old = |it: &Base| {
            self.now_ms.abs_diff(it.taken_ms) >= millis(self.options.base_interval)
                || *log_bytes_since_base > LOG_BYTES_PER_BASE.max(it.bytes)
        };
        let has_base = base.is_some();
        let has_read_clocks = self.now_ms > 0;
        let is_base_due = has_read_clocks && base.is_none_or(is_old);
        let end = cluster.map(|id| (id, span.end));
        ArchiveProgress { end, has_base, is_base_due, trouble: self.trouble(has_base) }
    }

    fn trouble(&self, has_base: bool) -> Option<BackupTrouble> {
        let interval = self.options.base_interval;
        let delay = if has_base { interval.min(BASE_DELAY_MAX) } else { Duration::ZERO };
        if self.is_damaged || self.damage.iter().any(|it| it.concerns(&self.manifest)) {
            Some(BackupTrouble::Damaged)
        } else if self.base_due.is_some_and(|since| self.uptime > since + BASE_DELAY_MIN + delay) {
            Some(BackupTrouble::BaseOverdue)
        } else if self.manifest.is_expiry_overdue(self.earlier_now_ms, interval) {
            Some(BackupTrouble::ExpiryOverdue)
        } else {
            None
        }
    }

    /// Makes a batch durable. The caller has checked that it comes from the archive's cluster,
    /// whose data directories have the ids `directories`. If the batch does not follow the
    /// archive's last entry, it begins a new span after a gap.
    pub(crate) fn store(
        &mut self,
        batch: &LogBatch,
        directories: Directories,
        clocks: MachineClocks,
    ) -> io::Result<()> {
        self.read_clocks(batch, clocks);
        self.directory.check()?;
        self.expire()?; // First, because it may make room.

        let before = self.manifest.spans.last().copied();
        let continued = before.filter(|it| it.end == batch.previous);
        if continued.is_none() {
            // A new span begins with a new segment.
            self.segment = None;
            self.mark_unsaved();
        }
        if !batch.entries.is_empty() {
            self.append(batch)?;
        }

        // A continued span is replaced by a longer one with the same start.
        if continued.is_some() {
            self.manifest.spans.pop();
        } else if let Some(before) = before {
            sim::probe("an archive has a gap");
            let gap = format_gap(before.last_moment(), batch.previous);
            tracing::error!("the backup fell too far behind: {gap}. A new base backup follows");
        }
        let start = continued.map_or(batch.previous, |it| it.start);
        // The time up to which the span is known to be complete. It is 0 while more entries wait.
        let complete_at_ms = batch.complete_at_ms.map_or(0, |it| it.min(clocks.wall_ms));
        self.manifest.spans.push(Span { start, end: batch.last(), complete_at_ms });
        self.manifest.cluster = Some(batch.cluster);
        self.manifest.directories = directories;
        self.save()
    }

    /// Makes the next `save` write the manifest, however recently it was written.
    const fn mark_unsaved(&mut self) {
        self.saved_ms = None;
    }

    /// Updates all that depends on the time: the clocks, `--expire-now`, and whether a base is due.
    fn read_clocks(&mut self, batch: &LogBatch, MachineClocks { wall_ms, uptime }: MachineClocks) {
        let cluster_ms = batch.complete_at_ms.unwrap_or(batch.last().time_ms);
        self.now_ms = wall_ms.max(cluster_ms);
        self.earlier_now_ms = wall_ms.min(cluster_ms);
        self.manifest.advance_clock(uptime.saturating_sub(self.uptime));
        self.uptime = uptime;
        self.allow_for_wrong_clocks(batch);
        // Only a batch that reaches the end of the log has the cluster's current time.
        if self.options.expires_now && batch.complete_at_ms.is_some() {
            self.manifest.expire_now(self.earlier_now_ms);
            self.options.expires_now = false;
            self.mark_unsaved();
        }
        if !self.progress().is_base_due {
            self.base_due = None;
        } else if self.base_due.is_none() {
            self.base_due = Some(uptime);
        }
    }

    /// Deals with times from a clock that was ahead. If a base's time is in the future, it is moved
    /// back to the present, or to the last entry's time if that is later. The entries' timestamps
    /// are noted in `stamped_ahead`, so that a restore refuses those times.
    ///
    /// A note can also be a false alarm: a node that resumes after a pause of over ten seconds
    /// briefly takes the others' clocks for slow. The archive then distrusts the times of the
    /// pause, and of the seconds after it.
    fn allow_for_wrong_clocks(&mut self, batch: &LogBatch) {
        let Some(cluster_ms) = batch.complete_at_ms else { return };
        let Manifest { bases, spans, stamped_ahead, .. } = &mut self.manifest;
        // A base with a time in the future would misstate how far back the archive reaches.
        for base in bases {
            base.taken_ms = base.taken_ms.min(self.now_ms.max(batch.last().time_ms));
        }

        // Clocks are never quite equal, so a lead of up to `AHEAD_MAX` is no fault.
        let stamped = batch.last().time_ms;
        let lead = Duration::from_millis(stamped.saturating_sub(cluster_ms));
        if lead > AHEAD_MAX {
            // The new range absorbs the last one, if the two overlap.
            let overlapping = stamped_ahead.pop_if(|it| cluster_ms <= *it.end());
            let start = match overlapping {
                Some(range) => cluster_ms.min(*range.start()),
                None => cluster_ms,
            };
            stamped_ahead.push(start..=stamped);
        }
        // Forget the ranges that end before the oldest entry of the archive.
        if let Some(oldest) = spans.first() {
            stamped_ahead.retain(|range| oldest.start.time_ms <= *range.end());
        }
    }

    fn append(&mut self, batch: &LogBatch) -> io::Result<()> {
        let bytes_max =
            sim::knob("bytes in a segment of an archive", SEGMENT_BYTES, SEGMENT_BYTES_MIN) as u64;
        // The segment is put back only after a successful write. After an error, its tail may be
        // torn, and the next attempt begins a new segment.
        let with_room = self.segment.take().filter(|(_, file)| file.offset < bytes_max);
        let (name, mut file) = match with_room {
            Some(open) => open,
            None => {
                let name = segment_name(batch.previous);
                let file = Sequential::create(self.disk(), &name)?;
                self.disk().sync_directory()?;
                (name, file)
            }
        };

        let bytes = batch.encode();
        file.write_all(&bytes)?;
        file.flush()?;
        // A deleted file takes writes and syncs without an error.
        if !self.disk().is_in_place(&name) {
            self.note_lost_file(&name)?;
            return Err(io::Error::other(format!("{name} was deleted or replaced")));
        }
        self.segment = Some((name, file));
        self.mark_unsaved();
        self.manifest.log_bytes_since_base += bytes.len() as u64;
        Ok(())
    }

    /// Notes a lost file as damage, which makes a new base due. If the whole directory is away, the
    /// file may not be lost, and this fails instead.
    fn note_lost_file(&mut self, name: &str) -> io::Result<()> {
        self.directory.check()?;
        if !self.is_damaged {
            self.is_damaged = true;
            tracing::error!(
                "{name} of the archive was deleted or replaced. A new base backup follows."
            );
        }
        Ok(())
    }

    /// Writes the manifest if it is marked as unsaved, or `IDLE_INTERVAL_MS` has passed. It first
    /// checks that the last base is still there.
    fn save(&mut self) -> io::Result<()> {
        let is_due = self.saved_ms.is_none_or(|it| it.abs_diff(self.now_ms) >= IDLE_INTERVAL_MS);
        if !is_due {
            return Ok(());
        }
        let last_base = self.manifest.bases.last().map(|it| it.index);
        if let Some(index) = last_base {
            self.note_if_base_is_lost(index)?;
        }
        self.directory.save(&self.manifest)?;
        self.saved_ms = Some(self.now_ms);
        self.saved_base = last_base;
        Ok(())
    }

    fn note_if_base_is_lost(&mut self, index: u64) -> io::Result<()> {
        let name = base_name(index);
        if self.disk().is_in_place(&name) {
            return Ok(());
        }
        self.directory.check()?;
        // `is_in_place` compares inode numbers, and some network shares give a closed file a new
        // one. So the base counts as lost only if its name is gone.
        if self.disk().open(&name).is_err_and(|it| it.kind() == io::ErrorKind::NotFound) {
            self.note_lost_file(&name)?;
        }
        Ok(())
    }

    /// Creates the temporary file into which the caller downloads the next base.
    pub(crate) fn begin_base(&mut self) -> io::Result<NewBase> {
        self.directory.check()?;
        self.segment = None; // The log before the base can then be deleted on its own.
        let file = Sequential::create(self.disk(), INCOMPLETE_BASE)?;
        Ok(NewBase { file, files: self.directory.files() })
    }

    /// Gives the finished download its name, and lists it. `base` comes from `NewBase::finish`.
    pub(crate) fn add_base(&mut self, base: Base) -> io::Result<()> {
        if self.manifest.bases.last().is_some_and(|it| it.index > base.index) {
            return Err(io::Error::other("it is older than the one before"));
        }
        self.directory.check()?;
        durable::rename_on(self.disk(), INCOMPLETE_BASE, &base_name(base.index))?;
        // The new base records until when the archive has promised to keep all states before it.
        let Retention { clock_ms, until_ms, .. } = self.manifest.retention;
        self.manifest.bases.push(Base {
            taken_ms: self.now_ms,
            added_ms: clock_ms,
            until_ms,
            ..base
        });
        self.base_due = None;
        self.manifest.log_bytes_since_base = 0;
        self.is_damaged = false;
        self.mark_unsaved();
        self.save()
    }

    pub(crate) fn abandon_base(&mut self) -> io::Result<()> {
        self.directory.check()?;
        self.disk().remove(INCOMPLETE_BASE)
    }

    pub(crate) fn begin_scrub(&mut self) -> io::Result<Scrub> {
        self.directory.check()?;
        let (path, files) = (self.directory.path.clone(), self.directory.files());
        Ok(Scrub { path, files, manifest: self.manifest.clone() })
    }

    /// Takes the result of a scrub, and logs the damage that was not known before.
    pub(crate) fn end_scrub(&mut self, scrub: &Scrub, mut damage: Vec<Damage>) {
        damage.retain(|it| it.concerns(&self.manifest));
        // Damage in or after the last base makes a new base due. That does not hold if a base was
        // added during the scrub: it may have replaced the damaged one, even at the same index.
        if let Some(last) = self.manifest.bases.last()
            && let Some(scrubbed) = scrub.manifest.bases.last()
            && (last.index, last.added_ms) == (scrubbed.index, scrubbed.added_ms)
            && damage.iter().any(|it| it.index >= last.index)
        {
            self.is_damaged = true;
        }

        let known = BTreeSet::from_iter(self.damage.iter().map(|it| (it.index, it.is_base)));
        for new in damage.iter().filter(|it| !known.contains(&(it.index, it.is_base))) {
            let then = if self.is_damaged { " A new base backup follows." } else { "" };
            tracing::error!("{}{then}", new.message);
        }
        self.damage = damage;
        self.unverified_base = None;
    }
}

/// A base that is being downloaded, while the [`Writer`] goes on with the log.
pub(crate) struct NewBase {
    file: Sequential,
    files: Files,
}

impl NewBase {
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    /// Makes the file durable, and checks all of it.
    pub(crate) fn finish(mut self) -> io::Result<Base> {
        self.file.flush()?;
        let mut file = self.files.open(INCOMPLETE_BASE)?;
        let index = BackupHead::read(&mut file)?.position.index.0;
        let digest = snapshot::check(&mut file)?.digest;
        Ok(Base { index, bytes: self.file.offset, digest: Some(digest.get()), ..Base::default() })
    }
}
