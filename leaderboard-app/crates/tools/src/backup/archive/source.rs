//! Where past states come from: an archive, the directory of a stopped node, or a backup file.
//!
//! A *manifest* describes each of them alike, as bases and spans. A *base* is a full state at one
//! index, and a *span* is a part of the log without a gap. A state can be restored if a base at or
//! before it lies in the same span. An archive stores its manifest, and keeps its log in files
//! called *segments*. For a node or a backup file, the manifest is made up when the source is
//! opened.
//!
//! The writer of an archive may be running meanwhile. It deletes the oldest bases and their log
//! when they *expire*.

use std::fmt::{Display, Write as _};
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use indicatif::ProgressBar;
use leaderboard_app_ops::advice;
use leaderboard_app_ops::advice::Argument::{Named, Positional};
use leaderboard_app_state::backup::BackupHead;
use leaderboard_app_state::log::batch::{EntryId, LogBatch};
use leaderboard_app_state::snapshot;
use raft_grpc::{Entry, Inspector, LogPosition, Payload, Timestamp};
use raft_wal::inspect::Recovered;

use super::files::{Files, base_name, parse_base_name, parse_segment_name, segment_name};
use super::manifest::{self, Base, Manifest, RESTORED_INDEX_MIN, Span};
use super::point::{Point, format_gap, format_moment, looks_like_time};
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::progress;

/// Entries of the log with their commands. Raft's own entries have empty commands.
pub(crate) type Entries<'a> = Box<dyn Iterator<Item = Result<(EntryId, Bytes), Failure>> + 'a>;

pub(crate) struct Source {
    pub(crate) path: PathBuf,
    pub(crate) manifest: Manifest,
    store: Store,
    shows_progress: bool,
}

/// Where the data is. A segment is identified by the entry before its first one.
enum Store {
    Archive { files: Files, segments: Vec<EntryId> },
    Node(Box<Recovered>),
    File,
}

impl Source {
    pub(crate) fn open(path: &Path) -> Result<Self, Failure> {
        refuse_pipe(path)?;
        let open = || {
            if path.is_file() {
                return Self::of_file(path);
            }
            let files = Files::at(path);
            let names = files.list()?;
            if names.iter().any(|it| it == manifest::FILE) {
                let (manifest, _) = Manifest::read(&files)?;
                Ok(Self::of_archive(path, files, manifest)?.without_expired(&names))
            } else if names.iter().any(|it| parse_segment_name(it).is_some()) {
                Err(io::Error::other(
                    "the file ARCHIVE is missing. The last good moment is that of the newest file base-….backup, which is an ordinary backup",
                ))
            } else {
                Self::of_node(path)
            }
        };
        open().map(|it| Self { shows_progress: true, ..it }).map_err(|why| failure(path, why))
    }

    /// Opens the archive again, if its oldest part has expired since `self` was opened. A caller
    /// that has missed a file can then retry, instead of reporting damage.
    pub(crate) fn reopen_after_expiry(&self) -> Option<Self> {
        let oldest_base = |it: &Self| it.manifest.bases.first().map(|it| it.index);
        if !self.is_archive() {
            return None;
        }
        let reopened = Self::open(&self.path).ok()?;
        let is_same_cluster = reopened.manifest.cluster == self.manifest.cluster;
        let has_expired = oldest_base(&reopened) > oldest_base(self);
        if is_same_cluster && has_expired { Some(reopened) } else { None }
    }

    fn new(path: &Path, manifest: Manifest, store: Store) -> Self {
        Self { path: path.to_owned(), manifest, store, shows_progress: false }
    }

    /// The caller has read `manifest` before the segments are listed here. A manifest names only
    /// what is already on the disk, so the list lacks no segment that `manifest` needs.
    pub(super) fn of_archive(path: &Path, files: Files, manifest: Manifest) -> io::Result<Self> {
        let segments = files.segments()?;
        Ok(Self::new(path, manifest, Store::Archive { files, segments }))
    }

    /// Drops from the manifest what the writer has deleted as expired. `names` are the files in the
    /// directory.
    ///
    /// On a full disk, the writer deletes the oldest bases and their log before it can save the
    /// manifest. That is assumed only if the oldest bases and the first segment are both gone, and
    /// were due to expire. Any other loss stays in the manifest, and so shows as damage.
    pub(super) fn without_expired(mut self, names: &[String]) -> Self {
        let Store::Archive { segments, .. } = &self.store else { return self };
        let Manifest { bases, spans, .. } = &self.manifest;
        let oldest = names.iter().filter_map(|it| parse_base_name(it)).min();
        // The number of listed bases before the oldest base that is still on the disk.
        let expired = bases.iter().position(|it| Some(it.index) == oldest).unwrap_or(0);
        let lacks_log = spans.first().is_some_and(|it| !segments.contains(&it.start));
        if expired > 0 && lacks_log && self.manifest.may_have_expired_before(&bases[expired]) {
            tracing::warn!(
                "the files before entry {} were deleted, as the backup does on a full disk",
                bases[expired].index
            );
            self.manifest.expire(expired, segments);
        }
        self
    }

    fn of_file(path: &Path) -> io::Result<Self> {
        let BackupHead { position, taken, .. } = BackupHead::read(&mut File::open(path)?)?;
        let base = Base {
            index: position.index.0,
            taken_ms: taken.0,
            bytes: path.metadata()?.len(),
            ..Base::default()
        };
        let manifest = Manifest { bases: vec![base], ..Manifest::default() };
        Ok(Self::new(path, manifest, Store::File))
    }

    fn of_node(path: &Path) -> io::Result<Self> {
        let node = Inspector::open(path).and_then(Inspector::recover).map_err(io::Error::other)?;
        let node = node.ok_or_else(|| {
            io::Error::other("it is neither an archive nor the data directory of a node")
        })?;
        // `log` is the node's recovered log, and `log.base` the entry before its first one.
        let log = &node.restored;
        let start = EntryId::new(log.base.position, log.base.timestamp);
        let end = log.entries.last().map_or(start, |it| EntryId::new(it.position(), it.timestamp));
        // A log that was never compacted can be replayed from the empty state.
        let initial_state = match log.entries.first() {
            Some(first) if start.index == 0 => {
                Some(Base { index: 0, taken_ms: first.timestamp.0, ..Base::default() })
            }
            _ => None,
        };
        let snapshots = node.snapshots.held().into_iter().map(|it| Base {
            index: it.index().0,
            taken_ms: it.base.timestamp.0,
            bytes: it.length,
            ..Base::default()
        });
        let manifest = Manifest {
            cluster: log
                .configurations()
                .pop()
                .and_then(|(_, configuration)| configuration.cluster())
                .map(raft_grpc::DirectoryId::get),
            spans: vec![Span { start, end, complete_at_ms: end.time_ms }],
            bases: initial_state.into_iter().chain(snapshots).collect(),
            ..Manifest::default()
        };
        Ok(Self::new(path, manifest, Store::Node(Box::new(node))))
    }

    pub(crate) const fn is_archive(&self) -> bool {
        matches!(self.store, Store::Archive { .. })
    }

    pub(crate) fn failure(&self, why: impl Display) -> Failure {
        failure(&self.path, why)
    }

    /// The failure for a state that is not there.
    pub(crate) fn lacks(&self, point: impl Display) -> Failure {
        self.failure(format!("it does not have the state at {point}\n{}", self.describe()))
    }

    pub(crate) fn last_index(&self) -> Result<u64, Failure> {
        self.manifest.last_index().ok_or_else(|| self.failure("it has no base backup yet"))
    }

    /// A line for each period that can be restored, and for each gap between two periods.
    pub(crate) fn describe(&self) -> String {
        // `covered` is the end of the period that was described last.
        let (mut text, mut covered) = (String::new(), None::<EntryId>);
        for base in &self.manifest.bases {
            // The text shows no term, so any term will do.
            let first = EntryId { index: base.index, term: 0, time_ms: base.taken_ms };
            match covered {
                Some(last) if last.index >= base.index => continue,
                Some(last) => text += &format!("\n{}\n", format_gap(last, first)),
                None => {}
            }
            let last = self.manifest.span_with(base.index).map_or(first, Span::last_moment);
            let first = EntryId { time_ms: first.time_ms.min(last.time_ms), ..first };
            let _ =
                write!(text, "it reaches from {} to {}", format_moment(first), format_moment(last));
            covered = Some(last);
        }
        text
    }

    /// The head of a base, and its snapshot.
    pub(super) fn open_base(&self, base: &Base) -> io::Result<(BackupHead, impl Read + use<>)> {
        let with_head =
            |mut file: Box<dyn Read>| BackupHead::read(&mut file).map(|head| (head, file));
        let (head, snapshot) = match &self.store {
            Store::Archive { files, .. } => with_head(files.open(&base_name(base.index))?)?,
            Store::File => with_head(Box::new(BufReader::new(File::open(&self.path)?)))?,
            Store::Node(node) => open_snapshot(node, base)?,
        };
        if head.position.index.0 != base.index {
            return Err(io::Error::other(OTHER_BASE));
        }
        let bar = match self.shows_progress {
            true => progress::byte_progress_bar("reading", Some(base.bytes)),
            false => ProgressBar::hidden(),
        };
        Ok((head, bar.wrap_read(snapshot)))
    }

    pub(super) fn verify_base(&self, base: &Base) -> Result<(), Failure> {
        let checked = self.open_base(base).and_then(|(_, mut it)| snapshot::check(&mut it));
        checked
            .and_then(|it| check_digest(base, it.digest.get()))
            .map_err(|why| self.damaged_base(base, &why))
    }

    pub(super) fn damaged_base(&self, base: &Base, why: &io::Error) -> Failure {
        let file =
            if self.is_archive() { format!(", {}", base_name(base.index)) } else { String::new() };
        let later = self.describe_next_base(base.index);
        self.failure(format!("the base backup of entry {}{file}: {why}{later}", base.index))
    }

    /// A line for an error about damage at this index: from the next base on, the damage does not
    /// matter. Empty if there is no later base.
    fn describe_next_base(&self, index: u64) -> String {
        let next = self.manifest.bases.iter().find(|it| it.index > index);
        next.map_or_default(|it| {
            format!("\nFrom entry {} on, no restore needs this part.", it.index)
        })
    }

    /// Refuses an index that was probably meant as a time: it looks like a time, and is far from
    /// the indexes of this source.
    pub(crate) fn check_point(&self, point: Point) -> Result<(), Failure> {
        const FAR: u64 = 1_000_000;
        let (Point::Index(number), Some(last)) = (point, self.manifest.last_index()) else {
            return Ok(());
        };
        let is_far_above = number.saturating_sub(last) > FAR;
        // The indexes of a restored cluster are at least `RESTORED_INDEX_MIN`.
        let is_far_below = last >= RESTORED_INDEX_MIN && number < RESTORED_INDEX_MIN - FAR;
        let is_far = is_far_above || is_far_below;
        if !(is_far && looks_like_time(number)) {
            return Ok(());
        }
        let why = format!(
            "a bare number is an index, and this one is far from all that it has. Write a time as \
             2026-12-29T14:02:00Z, or seconds since 1970 with an @ before them\n{}",
            self.describe()
        );
        Err(Failure { exit_code: BAD_USAGE, ..self.failure(why) })
    }

    /// The index of the last entry that the state at `point` has. Without a point, it is the last
    /// index that can be restored.
    pub(crate) fn resolve(&self, point: Option<Point>) -> Result<u64, Failure> {
        let (point, time) = match point {
            None => return self.last_index(),
            Some(point @ Point::Index(index)) => return self.check_point(point).map(|()| index),
            Some(point @ Point::Time(time)) => (point, time),
        };

        // A span covers a time only if no entry beyond its end can belong to that time: either the
        // span has a later entry, or it is known to have been complete then.
        let covers_time = |span: &&Span| {
            point.includes(span.start) && (time < span.end.time_ms || time <= span.complete_at_ms)
        };
        let Some(span) = self.manifest.spans.iter().find(covers_time) else {
            let ends_at_that_time = self.manifest.spans.iter().find(|it| it.end.time_ms == time);
            return Err(match ends_at_that_time {
                Some(span) => self.failure(format!(
                    "it may lack later entries of the millisecond {point}: for its last one, give \
                     the index {}",
                    span.end.index
                )),
                None => self.lacks(point),
            });
        };

        self.last_index_by(span, point)
    }

    /// The index of the last entry of `span` that is not later than the time `point`.
    fn last_index_by(&self, span: &Span, point: Point) -> Result<u64, Failure> {
        // Read from the last segment that begins by that time, up to the first later entry.
        let mut index = span.start.index;
        if let Store::Archive { segments, .. } = &self.store
            && let Some(segment) =
                segments.iter().rfind(|it| span.has(it.index) && point.includes(**it))
        {
            index = segment.index;
        }
        for entry in self.entries(span, index) {
            let (id, _) = entry?;
            if !point.includes(id) {
                // This entry only seems later if a clock that was ahead has stamped it.
                if self.manifest.stamped_ahead.iter().any(|times| times.contains(&id.time_ms)) {
                    return Err(self.failure(format!("a clock was ahead, so the times after entry {index} are wrong: give an index from `backup history`")));
                }
                break;
            }
            index = id.index;
        }
        Ok(index)
    }

    /// The entries of a span after the index `after`. The caller must stop at the first error.
    pub(crate) fn entries(&self, span: &Span, after: u64) -> Entries<'_> {
        let all: Entries<'_> = match &self.store {
            Store::File => Box::new(std::iter::empty()),
            Store::Node(node) => Box::new(node.restored.entries.iter().map(id_and_command).map(Ok)),
            Store::Archive { .. } if after >= span.end.index => Box::new(std::iter::empty()),
            Store::Archive { files, segments } => {
                // Begin with the segment that has the entry right after `after`.
                let first =
                    segments.iter().rfind(|it| (span.start.index..=after).contains(&it.index));
                let (last, batch) = (first.copied().unwrap_or(span.start), Vec::new().into_iter());
                Box::new(SegmentReader {
                    source: self,
                    files,
                    segments,
                    file: None,
                    last,
                    end: span.end,
                    batch,
                })
            }
        };
        Box::new(all.skip_while(move |entry| matches!(entry, Ok((id, _)) if id.index <= after)))
    }
}

const OTHER_BASE: &str = "another backup has taken its place";

/// Fails if the manifest has recorded another digest for this base.
pub(super) fn check_digest(base: &Base, digest: u128) -> io::Result<()> {
    if base.digest.is_none_or(|it| it == digest) {
        Ok(())
    } else {
        Err(io::Error::other(OTHER_BASE))
    }
}

/// Refuses a pipe as a source. The commands read a backup twice, and the second pass over a pipe
/// would find nothing, and call a good backup damaged.
pub(crate) fn refuse_pipe(path: &Path) -> Result<(), Failure> {
    if path == Path::new("-") || path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir()) {
        let why = "this command reads the backup twice, so it must be a file. Write the output of \
                   a pipe to a file first";
        return Err(Failure { exit_code: BAD_USAGE, ..failure(path, why) });
    }
    Ok(())
}

fn failure(path: &Path, why: impl Display) -> Failure {
    Failure { exit_code: FAILED, message: format!("{}: {why}", path.display()) }
}

fn id_and_command(entry: &Entry) -> (EntryId, Bytes) {
    let command = if let Payload::Command(it) = &entry.payload { it.clone() } else { Bytes::new() };
    (EntryId::new(entry.position(), entry.timestamp), command)
}

/// Opens the node's snapshot for this base. The base at index 0 has none: it is the empty state.
fn open_snapshot(node: &Recovered, base: &Base) -> io::Result<(BackupHead, Box<dyn Read>)> {
    let head = |position| BackupHead {
        cluster: node.identity.cluster.clone(),
        position,
        taken: Timestamp(base.taken_ms),
    };
    let Some(held) = node.snapshots.held().into_iter().find(|it| it.index().0 == base.index) else {
        let initial = leaderboard_app_state::leaderboard::Leaderboard::default().to_snapshot();
        return Ok((head(LogPosition::ZERO), Box::new(io::Cursor::new(initial))));
    };
    let reader = node.snapshots.open(held.id()).map_err(io::Error::other)?;
    Ok((head(held.base.position), Box::new(reader.ok_or(io::ErrorKind::NotFound)?)))
}

/// Reads a span, and checks that each batch continues the one before.
struct SegmentReader<'a> {
    source: &'a Source,
    files: &'a Files,
    segments: &'a [EntryId],
    /// The open segment, and its name.
    file: Option<(String, Box<dyn Read>)>,
    /// The entry that was returned last. At first, the entry before the first segment.
    last: EntryId,
    end: EntryId,
    /// The rest of the current batch.
    batch: std::vec::IntoIter<(EntryId, Bytes)>,
}

impl SegmentReader<'_> {
    fn read_batch(&mut self) -> Result<(), String> {
        // If a segment begins after `last`, the log continues there, whatever else the open segment
        // has: its tail may be a torn write.
        let begins_segment =
            self.segments.binary_search_by_key(&self.last.index, |it| it.index).is_ok();
        let (name, file) = match &mut self.file {
            Some(open) if !begins_segment => open,
            slot => {
                let name = segment_name(self.last);
                let file = self.files.open(&name).map_err(|why| format!("{name}: {why}"))?;
                slot.insert((name, file))
            }
        };
        let batch = LogBatch::read(file).map_err(|why| {
            // Unless this is the segment's first batch, the log may go on in a lost segment.
            let next = segment_name(self.last);
            if next == *name {
                format!("{name} is damaged: {why}")
            } else {
                format!("{name} is damaged, or {next} is missing: {why}")
            }
        })?;
        if Some(batch.cluster) != self.source.manifest.cluster
            || batch.previous != self.last
            || batch.entries.is_empty()
        {
            return Err(format!("{name} does not continue this log"));
        }
        self.batch = batch.entries.into_iter();
        Ok(())
    }
}

impl Iterator for SegmentReader<'_> {
    type Item = Result<(EntryId, Bytes), Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.last.index >= self.end.index {
            return None;
        }
        if self.batch.len() == 0
            && let Err(why) = self.read_batch()
        {
            let last = format_moment(self.last);
            let why = why + &self.source.describe_next_base(self.last.index);
            let save = advice::command(
                "leaderboard backup save",
                &[
                    Named("--archive", &self.source.path.display()),
                    Named("--at", &self.last.index),
                    Positional(&"FILE"),
                ],
            );
            let why = format!("{why}\n`{save}` can save the last good moment before that, {last}.");
            return Some(Err(self.source.failure(why)));
        }
        let (id, command) = self.batch.next()?;
        self.last = id;
        Some(Ok((id, command)))
    }
}
