//! Adds to an archive, and deletes what is older than its retention. All of this blocks. After an
//! error, any call can be repeated.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use leaderboard_app_state::backup::Head;
use leaderboard_app_state::board_time::AHEAD_MAX;
use leaderboard_app_state::model::{EntryId, LogBatch};
use leaderboard_app_state::snapshot;
use raft_env::{Disk, sim};

use super::files::{
    Files, Sequential, base_name, parse_base_name, parse_segment_name, segment_name,
};
use super::manifest::{self, Base, Manifest, Span};
use super::point::format_gap;
use super::source::Source;

const SEGMENT_BYTES: usize = 64 << 20;

/// So much log, and more than a base, makes the next base due: that limits the time of a replay.
const LOG_BYTES_PER_BASE: u64 = 1 << 30;

/// How often the manifest records that nothing has happened.
const IDLE_INTERVAL_MS: u64 = 2000;

const INCOMPLETE_BASE: &str = "base.incomplete";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    pub(crate) keep: Duration,
    pub(crate) base_interval: Duration,
}

/// How far an archive has got.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// Its cluster, and its last entry.
    pub(crate) end: Option<(u128, EntryId)>,
    /// Whether the state at its end can be restored.
    pub(crate) has_base: bool,
    pub(crate) is_base_due: bool,
}

pub(crate) struct Writer {
    disk: Arc<dyn Disk>,
    retention: Retention,
    /// Names only what is durable, but may be ahead of its file.
    manifest: Manifest,
    /// When its file was written; `None` if that lacks entries or a base.
    saved_ms: Option<u64>,
    /// The last base that its file lists. Only that one, or an older one, outlasts a crash.
    saved_base: Option<u64>,
    segment: Option<(String, Sequential)>,
    /// The last base, or the log after it, is damaged.
    is_damaged: bool,
    /// The later one of this machine's time and the cluster's.
    now_ms: u64,
}

impl Writer {
    pub(crate) fn open(path: &Path, disk: Arc<dyn Disk>, retention: Retention) -> io::Result<Self> {
        disk.sync_directory()?; // A killed process may have left names that are not durable.
        let (mut manifest, mut is_damaged, names) = (Manifest::default(), false, disk.list()?);
        if names.iter().any(|it| it == manifest::FILE) {
            let source = Source::of_archive(path, Files::Disk(Arc::clone(&disk)))?;
            if let Some(Err(damage)) =
                source.manifest.bases.last().map(|it| source.verify_from(it.index))
            {
                tracing::error!("{} A new base backup follows.", damage.message);
                is_damaged = true;
            }
            manifest = source.manifest;
        } else if names
            .iter()
            .all(|it| ["LOCK", "lost+found", manifest::TEMPORARY_FILE].contains(&it.as_str()))
        {
            manifest.write(&*disk)?;
        } else {
            let why = "it has files, but not ARCHIVE: choose a new or empty directory";
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, why));
        }
        let writer = Self {
            disk,
            retention,
            saved_base: manifest.bases.last().map(|it| it.index),
            manifest,
            saved_ms: None,
            segment: None,
            is_damaged,
            now_ms: 0,
        };
        let _ = writer.abandon_base(); // There may be none.
        writer.remove_unlisted_files().map(|()| writer)
    }

    pub(crate) fn progress(&self) -> Progress {
        let Manifest { cluster, spans, bases, log_bytes_since_base, .. } = &self.manifest;
        let Some(span) = spans.last() else { return Progress::default() };
        let base = bases.last().filter(|it| it.index >= span.start.index && !self.is_damaged);
        let is_old = |it: &Base| {
            Duration::from_millis(self.now_ms.abs_diff(it.taken_ms)) >= self.retention.base_interval
                || *log_bytes_since_base > LOG_BYTES_PER_BASE.max(it.bytes)
        };
        let is_base_due = self.now_ms > 0 && base.is_none_or(is_old);
        Progress { end: cluster.zip(Some(span.end)), has_base: base.is_some(), is_base_due }
    }

    /// Makes a batch of the archive's own log durable. One that begins after its end leaves a gap.
    pub(crate) fn store(&mut self, batch: &LogBatch, wall_clock_ms: u64) -> io::Result<()> {
        let cluster_ms = batch.complete_at_ms.unwrap_or(batch.last().time_ms);
        self.now_ms = wall_clock_ms.max(cluster_ms);
        self.allow_for_wrong_clocks(batch);
        // First, because it may make room. One clock that is wrong must not delete anything.
        self.expire(wall_clock_ms.min(cluster_ms))?;
        let before = self.manifest.spans.last().copied();
        let continued = before.filter(|it| it.end == batch.previous);
        if continued.is_none() {
            (self.segment, self.saved_ms) = (None, None);
        }
        if !batch.entries.is_empty() {
            self.append(batch)?;
        }
        if continued.is_some() {
            self.manifest.spans.pop();
        } else if let Some(before) = before {
            sim::probe("an archive has a gap");
            let gap = format_gap(before.last_moment(), batch.previous);
            tracing::error!("the backup fell too far behind: {gap}. A new base backup follows");
        }
        let start = continued.map_or(batch.previous, |it| it.start);
        let complete_at_ms = batch.complete_at_ms.map_or(0, |it| it.min(wall_clock_ms));
        self.manifest.spans.push(Span { start, end: batch.last(), complete_at_ms });
        self.manifest.cluster = Some(batch.cluster);
        self.save()
    }

    fn allow_for_wrong_clocks(&mut self, batch: &LogBatch) {
        let Some(now) = batch.complete_at_ms else { return };
        let Manifest { bases, spans, stamped_ahead, .. } = &mut self.manifest;
        // Otherwise a base from the future would never expire.
        for base in bases {
            base.taken_ms = base.taken_ms.min(self.now_ms.max(batch.last().time_ms));
        }
        let stamped = batch.last().time_ms;
        if Duration::from_millis(stamped.saturating_sub(now)) > AHEAD_MAX {
            let known = stamped_ahead.pop_if(|it| now <= *it.end());
            stamped_ahead.push(known.map_or(now, |it| now.min(*it.start()))..=stamped);
        }
        stamped_ahead.retain(|it| spans.first().is_none_or(|span| span.start.time_ms <= *it.end()));
    }

    fn append(&mut self, batch: &LogBatch) -> io::Result<()> {
        let bytes_max = sim::knob("bytes in a segment of an archive", SEGMENT_BYTES, 500) as u64;
        let (name, mut file) = match self.segment.take().filter(|it| it.1.offset < bytes_max) {
            Some(open) => open,
            None => {
                let name = segment_name(batch.previous);
                let file = Sequential::create(&*self.disk, &name)?;
                self.disk.sync_directory()?;
                (name, file)
            }
        };
        let bytes = batch.encode();
        file.write_all(&bytes).and_then(|()| file.flush())?;
        if !self.disk.is_in_place(&name) {
            self.is_damaged = true;
            return Err(io::Error::other(format!("{name} was deleted or replaced")));
        }
        (self.segment, self.saved_ms) = (Some((name, file)), None);
        self.manifest.log_bytes_since_base += bytes.len() as u64;
        Ok(())
    }

    fn save(&mut self) -> io::Result<()> {
        if self.saved_ms.is_none_or(|it| it.abs_diff(self.now_ms) >= IDLE_INTERVAL_MS) {
            let base = self.manifest.bases.last();
            self.is_damaged |= base.is_some_and(|it| !self.disk.is_in_place(&base_name(it.index)));
            self.manifest.write(&*self.disk)?;
            (self.saved_ms, self.saved_base) = (Some(self.now_ms), base.map(|it| it.index));
        }
        Ok(())
    }

    /// The file for a base that is requested next.
    pub(crate) fn begin_base(&mut self) -> io::Result<NewBase> {
        self.segment = None; // The log before the base can then be deleted on its own.
        let file = Sequential::create(&*self.disk, INCOMPLETE_BASE)?;
        Ok(NewBase { file, files: Files::Disk(Arc::clone(&self.disk)) })
    }

    pub(crate) fn add_base(&mut self, base: Base) -> io::Result<()> {
        if self.manifest.bases.last().is_some_and(|it| it.index > base.index) {
            return Err(io::Error::other("it is older than the one before"));
        }
        self.disk.rename(INCOMPLETE_BASE, &base_name(base.index))?;
        self.disk.sync_directory()?;
        self.manifest.bases.push(Base { taken_ms: self.now_ms, ..base });
        (self.manifest.log_bytes_since_base, self.is_damaged, self.saved_ms) = (0, false, None);
        self.save()
    }

    pub(crate) fn abandon_base(&self) -> io::Result<()> {
        self.disk.remove(INCOMPLETE_BASE)
    }

    /// Keeps the newest base that is older than the retention, and all after it.
    fn expire(&mut self, now_ms: u64) -> io::Result<()> {
        let is_old = |it: &&Base| {
            Duration::from_millis(now_ms.saturating_sub(it.taken_ms)) >= self.retention.keep
                && Some(it.index) <= self.saved_base
        };
        let expired = self.manifest.bases.iter().take_while(is_old).count().saturating_sub(1);
        if expired == 0 || self.is_damaged {
            return Ok(());
        }
        sim::probe("an archive deletes an old base");
        let segments = Files::Disk(Arc::clone(&self.disk)).segments()?;
        self.manifest.expire(expired, &segments);
        (self.segment, self.saved_ms) = (None, None);
        // On a full disk, the files must go before the manifest can say so.
        match self.save() {
            Err(error)
                if !matches!(
                    error.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                ) =>
            {
                Err(error)
            }
            _ => self.remove_unlisted_files(),
        }
    }

    fn remove_unlisted_files(&self) -> io::Result<()> {
        let Manifest { spans, bases, .. } = &self.manifest;
        let is_unlisted = |name: &&String| {
            let lacks = |start: EntryId| {
                !spans.iter().any(|it| (it.start.index..it.end.index).contains(&start.index))
            };
            parse_segment_name(name).is_some_and(lacks)
                || parse_base_name(name)
                    .is_some_and(|index| bases.iter().all(|it| it.index != index))
        };
        self.disk.list()?.iter().filter(is_unlisted).try_for_each(|name| self.disk.remove(name))?;
        self.disk.sync_directory()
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
        let (index, digest) =
            (Head::read(&mut file)?.position.index.0, snapshot::check(&mut file)?.digest);
        Ok(Base { index, taken_ms: 0, bytes: self.file.offset, digest: Some(digest.get()) })
    }
}
