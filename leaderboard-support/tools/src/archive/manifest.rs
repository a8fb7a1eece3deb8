//! The file `ARCHIVE`: what an archive has. It is replaced atomically, and has the same line twice:
//! the XXH3 of the rest in 16 hexadecimal digits, the version 1, and JSON, with spaces between.

use std::io::{self, Read as _, Write as _};
use std::ops::RangeInclusive;

use leaderboard_app_state::model::EntryId;
use raft_env::Disk;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::files::{Files, Sequential};

pub(super) const FILE: &str = "ARCHIVE";
pub(super) const TEMPORARY_FILE: &str = "ARCHIVE.tmp";
const VERSION: &str = "1 ";
const BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The id of the cluster.
    pub(crate) cluster: Option<u128>,
    /// In order, with a gap between any two.
    pub(crate) spans: Vec<Span>,
    /// In order.
    pub(crate) bases: Vec<Base>,
    pub(super) log_bytes_since_base: u64,
    /// The timestamps that entries had before the cluster's time had reached them.
    pub(super) stamped_ahead: Vec<RangeInclusive<u64>>,
}

/// A part of the log without a gap.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Span {
    /// The entry before its first one.
    pub(crate) start: EntryId,
    pub(crate) end: EntryId,
    /// No later entry was acknowledged by this time.
    pub(crate) complete_at_ms: u64,
}

impl Span {
    pub(crate) fn has(&self, index: u64) -> bool {
        (self.start.index..=self.end.index).contains(&index)
    }

    /// Its last entry, with the last time for which that is the right one.
    pub(crate) fn last_moment(&self) -> EntryId {
        EntryId { time_ms: self.end.time_ms.max(self.complete_at_ms), ..self.end }
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Base {
    pub(crate) index: u64,
    pub(crate) taken_ms: u64,
    pub(super) bytes: u64,
    /// The digest of its state, so that no other backup passes for it.
    pub(super) digest: Option<u128>,
}

impl Manifest {
    pub(super) fn read(files: &Files) -> io::Result<Self> {
        let mut bytes = Vec::new();
        files.open(FILE)?.take(BYTES_MAX).read_to_end(&mut bytes)?;
        let text = String::from_utf8_lossy(&bytes);
        let mut copies = text.lines().filter_map(|line| line.split_once(' '));
        let (_, line) = copies.find(|(sum, line)| *sum == checksum(line)).ok_or_else(|| {
            io::Error::other("the file ARCHIVE is damaged. The last good moment is that of the newest file base-….backup, which is an ordinary backup")
        })?;
        let newer =
            || io::Error::other("a later release has written this archive: upgrade this program");
        Ok(serde_json::from_str(line.strip_prefix(VERSION).ok_or_else(newer)?)?)
    }

    pub(super) fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        let line = format!("{VERSION}{}", serde_json::to_string(self)?);
        let mut file = Sequential::create(disk, TEMPORARY_FILE)?;
        // With two line ends, no damaged byte joins the copies.
        file.write_all(format!("{} {line}\n\n", checksum(&line)).repeat(2).as_bytes())?;
        file.flush()?;
        disk.rename(TEMPORARY_FILE, FILE)?;
        disk.sync_directory()
    }

    /// Drops the oldest bases, which must not be all, and the log that only they need.
    pub(super) fn expire(&mut self, expired: usize, segments: &[EntryId]) {
        let Self { spans, bases, .. } = self;
        bases.drain(..expired);
        let oldest = bases[0].index;
        // The last span stays, because the next batch must continue it.
        spans.drain(
            ..spans.partition_point(|it| it.end.index < oldest).min(spans.len().saturating_sub(1)),
        );
        if let Some(span) = spans.first_mut() {
            let starts = segments.iter().copied().chain([span.end]);
            span.start = starts
                .rev()
                .find(|it| span.has(it.index) && it.index <= oldest)
                .unwrap_or(span.start);
        }
    }

    pub(crate) fn span_with(&self, index: u64) -> Option<&Span> {
        self.spans.iter().find(|it| it.has(index))
    }

    /// The first base from which this span can be replayed.
    pub(crate) fn first_base_in(&self, span: &Span) -> Option<&Base> {
        self.bases.iter().find(|it| span.has(it.index))
    }

    /// The last index whose state is there.
    pub(crate) fn last_index(&self) -> Option<u64> {
        let base = self.bases.last()?.index;
        Some(self.span_with(base).map_or(base, |span| span.end.index))
    }
}

fn checksum(line: &str) -> String {
    format!("{:016x}", xxh3_64(line.as_bytes()))
}
