//! The *manifest*, the file `ARCHIVE`, which lists what an archive has: its *bases*, which are full
//! backups, and the spans of its log. The log is stored in *segments*, files that are named after
//! the entry before their first one. A *moment* is a past state that can be restored from these.
//!
//! The file is replaced atomically. It has the same line twice, so that one copy may be damaged.
//! The line is `<checksum> 1 <JSON>`: the XXH3 of the rest in 16 hexadecimal digits, the version of
//! the format, and the manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::ops::RangeInclusive;

use leaderboard_app_state::log::batch::EntryId;
use raft_env::Disk;
use raft_env::durable::Draft;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::files::{Files, parse_base_name, parse_segment_name};

pub(super) const FILE: &str = "ARCHIVE";
pub(super) const TEMPORARY_FILE: &str = "ARCHIVE.tmp";
const VERSION: &str = "1 ";
const BYTES_MAX: u64 = 64 << 20;

/// The restore of a whole cluster skips this many indexes. So a cluster with a lower index was
/// never restored.
pub(crate) const RESTORED_INDEX_MIN: u64 = 1 << 32;

/// The fields with `serde(default)` may be absent: release 0.1.2 does not know them, and drops them
/// when it rewrites the file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The id of the cluster.
    pub(crate) cluster: Option<u128>,
    /// In order, with a gap between any two.
    pub(crate) spans: Vec<Span>,
    /// In order.
    pub(crate) bases: Vec<Base>,
    pub(super) log_bytes_since_base: u64,
    /// The ranges of timestamps that entries got from a clock that was ahead of the cluster's time.
    pub(super) stamped_ahead: Vec<RangeInclusive<u64>>,
    #[serde(default)]
    pub(crate) directories: Directories,
    #[serde(default)]
    pub(super) retention: Retention,
    /// The files that nothing needs, each with the time on the archive's clock at which it is
    /// deleted.
    #[serde(default)]
    pub(super) leftovers: BTreeMap<String, u64>,
}

/// The ids of the data directories of a restored cluster's members. Two clusters that were restored
/// from one file differ in nothing else.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Directories(pub(crate) BTreeSet<u128>);

impl Directories {
    /// Whether the two sets show different clusters: both are known, and have no member in common.
    pub(crate) fn excludes(&self, other: &Self) -> bool {
        !self.0.is_empty() && !other.0.is_empty() && self.0.is_disjoint(&other.0)
    }
}

/// For how long an archive keeps a moment.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Retention {
    /// The retention, as `--keep` gives it. 0 if it was never recorded.
    pub(super) keep_ms: u64,
    /// The archive's clock, which only advances by time that a backup has seen pass.
    pub(super) clock_ms: u64,
    /// The archive has promised to keep its latest moment until this time on its clock.
    pub(super) until_ms: u64,
}

/// A part of the log without a gap.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Span {
    /// The entry before its first one.
    pub(crate) start: EntryId,
    pub(crate) end: EntryId,
    /// By this time, the cluster had acknowledged no entry after `end`. 0 if no such time is known.
    pub(crate) complete_at_ms: u64,
}

impl Span {
    pub(crate) fn has(&self, index: u64) -> bool {
        (self.start.index..=self.end.index).contains(&index)
    }

    /// The span's last entry, with the latest time at which it is known to have been the last one.
    pub(crate) fn last_moment(&self) -> EntryId {
        EntryId { time_ms: self.end.time_ms.max(self.complete_at_ms), ..self.end }
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Base {
    pub(crate) index: u64,
    /// The wall time at which it was taken.
    pub(crate) taken_ms: u64,
    pub(super) bytes: u64,
    /// The digest of its state, so that no other backup passes for it.
    pub(super) digest: Option<u128>,
    /// The archive's clock when it was added.
    #[serde(default)]
    pub(super) added_ms: u64,
    /// Until this time on that clock, the archive keeps the moments *before* this base.
    #[serde(default)]
    pub(super) until_ms: u64,
}

impl Manifest {
    /// The manifest, and its line in the file.
    pub(super) fn read(files: &Files) -> io::Result<(Self, String)> {
        let line = read_line(files)?.ok_or_else(|| {
            io::Error::other("the file ARCHIVE is damaged. The last good moment is that of the newest file base-….backup, which is an ordinary backup")
        })?;
        let newer =
            || io::Error::other("a later release has written this archive: upgrade this program");
        let json = line.strip_prefix(VERSION).ok_or_else(newer)?;
        let manifest = serde_json::from_str(json)?;
        Ok((manifest, line))
    }

    pub(super) fn encode(&self) -> String {
        format!("{VERSION}{}", serde_json::to_string(self).expect("all keys are text"))
    }

    /// Drops the `expired` oldest bases, and the log that only they need. At least one base must
    /// stay. `segments` are the entries after which the segments begin, in order.
    pub(super) fn expire(&mut self, expired: usize, segments: &[EntryId]) {
        let Self { spans, bases, .. } = self;
        bases.drain(..expired);
        let oldest = bases[0].index;
        let unneeded = spans.partition_point(|it| it.end.index < oldest);
        // The last span stays, because the next batch must continue it.
        let all_but_last = spans.len().saturating_sub(1);
        spans.drain(..unneeded.min(all_but_last));
        // Segments are deleted whole. So the first span begins with its last segment that starts at
        // or before the oldest base. If the base is not before the span's end, the span is emptied.
        if let Some(span) = spans.first_mut() {
            let starts = segments.iter().copied().chain([span.end]);
            let new_start = starts.rev().find(|it| span.has(it.index) && it.index <= oldest);
            span.start = new_start.unwrap_or(span.start);
        }
    }

    /// Whether `name` is that of a base that is not listed, or of a segment that begins in no span.
    /// It is false for any other kind of file.
    pub(super) fn lacks_file(&self, name: &str) -> bool {
        if let Some(start) = parse_segment_name(name) {
            // A segment that starts after a span's last entry has no entry of that span.
            let begins_in = |span: &Span| (span.start.index..span.end.index).contains(&start.index);
            !self.spans.iter().any(begins_in)
        } else if let Some(index) = parse_base_name(name) {
            self.bases.iter().all(|it| it.index != index)
        } else {
            false
        }
    }

    pub(crate) fn span_with(&self, index: u64) -> Option<&Span> {
        self.spans.iter().find(|it| it.has(index))
    }

    /// The first base from which this span can be replayed.
    pub(crate) fn first_base_in(&self, span: &Span) -> Option<&Base> {
        self.bases.iter().find(|it| span.has(it.index))
    }

    /// The last index whose state can be restored. `None` if there is no base.
    pub(crate) fn last_index(&self) -> Option<u64> {
        let base = self.bases.last()?.index;
        Some(self.span_with(base).map_or(base, |span| span.end.index))
    }
}

/// The line in the file, without its checksum; `None` if both copies are damaged.
pub(super) fn read_line(files: &Files) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    files.open(FILE)?.take(BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let mut copies = text.lines().filter_map(|line| line.split_once(' '));
    Ok(copies.find(|(sum, line)| *sum == checksum(line)).map(|(_, line)| line.to_owned()))
}

pub(super) fn write_line(disk: &dyn Disk, line: &str) -> io::Result<()> {
    // Each copy ends with two newlines, so that one damaged byte cannot join the copies.
    let copies = format!("{} {line}\n\n", checksum(line)).repeat(2);
    Draft::create_on(disk, TEMPORARY_FILE, FILE)?.publish_with(copies.as_bytes())
}

fn checksum(line: &str) -> String {
    format!("{:016x}", xxh3_64(line.as_bytes()))
}
