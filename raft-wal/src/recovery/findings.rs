//! What recovery reads: the segments (the files of the log), how they fit together, and the
//! snapshots. `plan.rs` decides from these findings how to open the log.
//!
//! A *run* is a series of segments in which each continues the one before it. An undamaged log is a
//! single run. Damage or a missing segment ends a run, and the next run begins after it.

use std::ops::Range;

use raft_core::Snapshot;

use super::parallel_scan::scan_all;
use crate::config::WalConfig;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::identity::StoredIdentity;
use crate::recovery::replay::{Contradiction, InvalidLog, Replay};
use crate::report::{Damage, RecoveryReport};
use crate::scan::{Scan, segment_files, take_superseded_segments};
use crate::snapshots::{CheckedSnapshot, SNAPSHOTS_KEPT, SnapshotFiles};

/// Everything that recovery read.
pub(crate) struct DirectoryScan<'a> {
    pub(super) config: &'a WalConfig,
    /// The content of each segment, the oldest first.
    pub(super) scans: Vec<Scan>,
    /// The runs in order, as ranges of `scans`. The last run ends with the last segment.
    pub(super) runs: Vec<Range<usize>>,
    /// The damage that ends each run except the last.
    pub(super) breaks: Vec<Damage>,
    /// The log that each run yields; `None` if the run does not begin with a readable header.
    pub(super) replays: Vec<Option<Replay>>,
    /// All snapshot files, the newest first.
    pub(super) checked_snapshots: Vec<CheckedSnapshot>,
    /// The intact snapshots that are kept, the newest first.
    pub(super) snapshots: Vec<Snapshot>,
    /// Whether the newest snapshot file is intact, or there is none.
    pub(super) is_newest_snapshot_intact: bool,
    /// Files to remove.
    pub(super) obsolete: Vec<String>,
    /// Files to quarantine: they are renamed, and stay for inspection.
    pub(super) broken: Vec<String>,
    /// Whether an earlier start was interrupted while it quarantined files.
    pub(super) quarantines_again: bool,
    pub(super) report: RecoveryReport,
}

impl<'a> DirectoryScan<'a> {
    /// Reads everything; `None` if there is no segment.
    ///
    /// # Errors
    /// If a file cannot be read, or another version wrote it. Damage is a finding, not an error.
    pub(crate) fn read(
        disk: &dyn Disk,
        config: &'a WalConfig,
        stored: &StoredIdentity,
        names: &[String],
    ) -> Result<Option<Self>, OpenError> {
        let directory = stored.identity.directory_id;
        let mut files = segment_files(names)?;
        if files.is_empty() {
            return Ok(None);
        }

        // A crash can leave segments beside the newer one that replaces them. They are no part of
        // the log. Either the newer segment has their entries (`copied`), or an operator has
        // accepted their loss, and an earlier start was about to quarantine them (`given_up`).
        let replaced = take_superseded_segments(disk, directory, &mut files)?;
        let mut report = RecoveryReport::default();
        let scans = scan_all(disk, files, directory)?;
        for scan in &scans {
            report.segments += 1;
            report.bytes += scan.bytes;
            report.header_copies_damaged += u64::from(scan.copy_damaged);
        }

        let mut findings = DirectoryScan {
            config,
            scans,
            runs: Vec::new(),
            breaks: Vec::new(),
            replays: Vec::new(),
            checked_snapshots: Vec::new(),
            snapshots: Vec::new(),
            is_newest_snapshot_intact: true,
            obsolete: replaced.copied,
            quarantines_again: !replaced.given_up.is_empty(),
            broken: replaced.given_up,
            report,
        };
        findings.check_snapshots(disk, directory, names)?;
        findings.find_consistent_segment_runs();
        Ok(Some(findings))
    }

    /// The segments that are not replaced, in the order of their numbers. Each has its batches up
    /// to the first damage or contradiction.
    pub(crate) fn segment_scans(&self) -> &[Scan] {
        &self.scans
    }

    /// The segments that a newer one replaces, and files that are not needed or damaged.
    pub(crate) fn superseded_files(&self) -> impl Iterator<Item = &String> {
        self.obsolete.iter().chain(&self.broken)
    }

    /// The snapshot files, the newest first.
    pub(crate) fn checked_snapshots(&self) -> &[CheckedSnapshot] {
        &self.checked_snapshots
    }

    /// Every damaged place in the segments, whether needed or not.
    pub(crate) fn corruptions(&self) -> Vec<Damage> {
        let mut damages: Vec<Damage> =
            self.scans.iter().filter_map(|scan| scan.fault.clone()).collect();
        for damage in &self.breaks {
            if !damages.contains(damage) {
                damages.push(damage.clone());
            }
        }
        damages
    }

    /// Checks all snapshots, from the newest on. Keeps the newest intact ones; the older ones are
    /// obsolete.
    fn check_snapshots(
        &mut self,
        disk: &dyn Disk,
        directory: u128,
        names: &[String],
    ) -> Result<(), OpenError> {
        let mut files = SnapshotFiles::from_names(names);
        while let Some(checked) = files.verify_next(disk, directory)? {
            let is_newest = self.checked_snapshots.is_empty();
            let CheckedSnapshot { name, content } = checked.clone();
            match content {
                Ok(_) if self.snapshots.len() == SNAPSHOTS_KEPT => self.obsolete.push(name),
                Ok(snapshot) => self.snapshots.push(snapshot),
                Err(what) => {
                    tracing::error!(file = name, what, "a snapshot is damaged");
                    if is_newest {
                        self.is_newest_snapshot_intact = false;
                    }
                    self.report.snapshots_damaged += 1;
                    self.broken.push(name);
                }
            }
            self.checked_snapshots.push(checked);
        }
        Ok(())
    }

    /// Splits the segments into runs, and replays them. A header or batch that contradicts the log
    /// before it counts as damage. Damage ends a run, so the split is then repeated.
    fn find_consistent_segment_runs(&mut self) {
        loop {
            self.split_at_segment_gaps();
            let (run_start, contradiction) = match self.replay_segment_runs() {
                Ok(()) => return,
                Err(found) => found,
            };

            let Contradiction { segment, batch, what } = contradiction;
            let scan = &mut self.scans[run_start + segment];
            match batch {
                // The header is at fault, and with it the whole segment.
                None => {
                    scan.mark_corrupt_at(0, what);
                    scan.header = None;
                    scan.batches.clear();
                }
                Some(batch) => {
                    let offset = scan.batches[batch].offset;
                    scan.batches.truncate(batch);
                    scan.mark_corrupt_at(offset, what);
                }
            }
            // `surviving` is the vote and the last entry that were salvaged from the end of the
            // segment. They are not trusted after a contradiction.
            scan.surviving = None;
        }
    }

    /// Replays all runs.
    ///
    /// # Errors
    /// The first contradiction, with the index in `scans` at which its run starts.
    fn replay_segment_runs(&mut self) -> Result<(), (usize, Contradiction)> {
        self.replays.clear();
        for run in &mut self.runs {
            let replay = loop {
                match Replay::from_segments(&self.scans[run.clone()]) {
                    Ok(replay) => break replay,
                    // A later record truncates the log to before the run's first segment. Try again
                    // without that segment.
                    Err(InvalidLog::NoBeginning) => run.start += 1,
                    Err(InvalidLog::Contradiction(found)) => return Err((run.start, found)),
                }
            };
            self.replays.push(replay);
        }
        Ok(())
    }

    /// Begins a new run at each segment that does not continue the one before it.
    fn split_at_segment_gaps(&mut self) {
        self.runs.clear();
        self.breaks.clear();
        let mut start = 0;
        let last = self.scans.len() - 1;
        for here in 1..=last {
            let [previous, scan] = [&self.scans[here - 1], &self.scans[here]];
            let is_last = here == last;
            if let Some(damage) = scan.mismatch_with_previous(previous, is_last) {
                self.runs.push(start..here);
                self.breaks.push(damage);
                start = here;
            }
        }
        self.runs.push(start..last + 1);
    }
}
