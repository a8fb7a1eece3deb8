//! Scrubbing: checks old data for corruption, so that the log finds it while other nodes or the
//! memory of this one can still repair it.

use std::sync::Arc;

use raft_core::Snapshot;

use crate::disk::Disk;
use crate::format::header::SegmentLink;
use crate::report::Damage;
use crate::scan::{Scan, segment_files};
use crate::snapshots::SnapshotStore;

/// A scrub: a job that checks one file for corruption. [Run](ScrubJob::run) it on any thread.
pub struct ScrubJob {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: u128,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) target: ScrubTarget,
}

/// The file to check.
#[derive(Clone, Debug)]
pub(crate) enum ScrubTarget {
    /// A sealed segment, and where its successor says that its data end.
    Segment {
        name: String,
        id: u64,
        link: SegmentLink,
    },
    Snapshot(Snapshot),
}

/// The result of a scrub. Pass it to [`Log::on_scrub_result`](crate::internal::Log::on_scrub_result).
#[derive(Debug)]
pub struct ScrubResult {
    pub(crate) target: ScrubTarget,
    pub(crate) damage: Option<Damage>,
    bytes: u64,
}

impl ScrubResult {
    /// The damage, if any.
    #[must_use]
    pub fn damage(&self) -> Option<&Damage> {
        self.damage.as_ref()
    }

    /// The number of bytes read.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl ScrubJob {
    /// Reads the file, and passes the size of each piece to `throttle`, which can sleep to throttle the
    /// scrub. If `throttle` returns false, the job stops and returns `None`.
    #[must_use]
    pub fn run(self, mut throttle: impl FnMut(u64) -> bool) -> Option<ScrubResult> {
        let Self { disk, directory, snapshots, target } = self;
        let (mut bytes, mut wanted) = (0, true);
        let mut count = |piece| {
            bytes += piece;
            wanted = wanted && throttle(piece);
            wanted
        };
        let damage = match &target {
            ScrubTarget::Segment { name, id: _, link } => {
                scrub_segment(disk.as_ref(), directory, name, *link, &mut count)
            }
            ScrubTarget::Snapshot(snapshot) => {
                let what = snapshots.verify(snapshot, &mut count);
                what.map(|what| Damage { file: snapshot.id().to_string(), offset: 0, what })
            }
        };
        wanted.then_some(ScrubResult { target, damage, bytes })
    }
}

fn scrub_segment(
    disk: &dyn Disk,
    directory: u128,
    name: &str,
    link: SegmentLink,
    throttle: &mut dyn FnMut(u64) -> bool,
) -> Option<Damage> {
    let damage =
        |offset, what: &str| Some(Damage { file: name.to_owned(), offset, what: what.to_owned() });
    let file = segment_files(&[name.to_owned()]).ok().and_then(|mut files| files.pop());
    let scan = match file.map(|file| Scan::read(disk, file, directory)) {
        Some(Ok(scan)) => scan,
        // An unreadable sector counts as damage. So does a missing file, unless nothing needs it,
        // which the log knows.
        Some(Err(error)) => return damage(0, &error.to_string()),
        None => return damage(0, "no segment has such a name"),
    };
    throttle(scan.bytes);
    if scan.fault.is_some() {
        return scan.fault;
    }
    if scan.copy_damaged {
        return damage(0, "one copy of its header is damaged");
    }
    if scan.link != link || scan.sealed_for.is_none() {
        return damage(scan.link.end, "its end is gone");
    }
    None
}
