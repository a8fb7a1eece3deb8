//! Decides how to open a directory, before anything in it changes.
//!
//! The segments form *runs*, in which each continues the one before it without damage. If the last
//! run reaches the end of the log, and also the beginning or a snapshot, the log is complete,
//! whatever happened to earlier segments. Otherwise durable data is lost, and the node can only
//! start *degraded*: with the vote, with the undamaged entries, and with a record of
//! how far its log may have gone.

use std::ops::Range;

use raft_core::{
    DiskEpoch, GroupId, HardState, LogBase, LogIndex, LogPosition, Membership, Restored, Snapshot,
};

use crate::config::WalConfig;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::format::FORMAT_VERSION;
use crate::format::batch::EndState;
use crate::format::header::{LossRecord, SegmentHeader};
use crate::format::record::Record;
use crate::identity::StoredIdentity;
use crate::log::recovered::{RecoveredLog, RecoveredTail, SealedSegment, TailBatch};
use crate::recovery::findings::DirectoryScan;
use crate::recovery::replay::Replay;
use crate::report::{Damage, RecoveryReport};
use crate::scan::{Scan, ScannedBatch, segment_files};
use crate::snapshots::{SnapshotFiles, is_snapshot, snapshot_name};

/// The plan for opening a directory.
pub(crate) struct RecoveryPlan {
    pub(crate) restored: Restored,
    pub(crate) log: RecoveredLog,
    /// Intact snapshots, the newest last.
    pub(crate) held: Vec<Snapshot>,
    /// A snapshot that replaces files that are about to be renamed or removed. Its name may not be
    /// durable, after a failed sync of the directory.
    pub(crate) snapshot_to_rewrite: Option<Snapshot>,
    /// Files that may stay if the disk has no room to write that snapshot again; the next start
    /// then decides the same. `None` if the log cannot be opened without it.
    pub(crate) may_stay: Option<Vec<String>>,
    /// Obsolete files, to be removed.
    pub(crate) obsolete: Vec<String>,
    /// Damaged files, to be quarantined.
    pub(crate) broken: Vec<String>,
    /// Whether files that an earlier start quarantined stay beside them.
    pub(crate) quarantines_again: bool,
    /// The segment with the tail; one of the two lists above also contains it.
    pub(crate) rewritten: Option<String>,
    pub(crate) report: RecoveryReport,
}

/// Plans the opening of a directory whose identity is known.
///
/// # Errors
/// The reason why the directory must not be opened.
pub(crate) fn plan_recovery(
    disk: &dyn Disk,
    config: &WalConfig,
    stored: &StoredIdentity,
    names: &[String],
) -> Result<RecoveryPlan, OpenError> {
    match DirectoryScan::read(disk, config, stored, names)? {
        Some(findings) => findings.into_recovery_plan(),
        None => plan_new_log(config, stored, names),
    }
}

/// Plans a new, empty log.
pub(crate) fn plan_new_log(
    config: &WalConfig,
    stored: &StoredIdentity,
    names: &[String],
) -> Result<RecoveryPlan, OpenError> {
    // Snapshots exist only after the first segment.
    if stored.established || !SnapshotFiles::from_names(names).is_empty() {
        let what = "all segments are missing";
        return Err(OpenError::corrupt("the directory", 0, what));
    }
    let base = LogBase::initial(config.membership.clone());
    let header = SegmentHeader {
        version: FORMAT_VERSION,
        salt: 0,
        directory: stored.identity.directory_id,
        id: 1,
        file_bytes: 0,
        first_id: 1,
        previous: None,
        hard_state: HardState::default(),
        base,
        repairs: LossRecord { disk_epoch: config.first_disk_epoch, ..LossRecord::default() },
    };
    Ok(RecoveryPlan {
        restored: Restored {
            disk_epoch: config.first_disk_epoch,
            ..Restored::empty(config.membership.clone())
        },
        log: RecoveredLog::from_header(header),
        held: Vec::new(),
        snapshot_to_rewrite: None,
        may_stay: None,
        obsolete: Vec::new(),
        broken: Vec::new(),
        quarantines_again: false,
        rewritten: None,
        report: RecoveryReport { created: true, ..RecoveryReport::default() },
    })
}

/// Plans a new log in the place of a `blank` one. Its segment supersedes all earlier ones, because a
/// removed segment can come back after a failed sync of the directory.
pub(crate) fn plan_blank_log_again(
    config: &WalConfig,
    stored: &StoredIdentity,
    blank: &RecoveryPlan,
    names: &[String],
) -> Result<RecoveryPlan, OpenError> {
    let mut plan = plan_new_log(config, stored, &[])?;
    plan.log.tail.header.id = blank.log.tail.header.id;
    plan.obsolete = segment_files(names)?.into_iter().map(|file| file.name).collect();
    Ok(plan)
}

impl DirectoryScan<'_> {
    /// Decides how to open the log.
    ///
    /// # Errors
    /// The reason why the directory must not be opened.
    pub(crate) fn into_recovery_plan(mut self) -> Result<RecoveryPlan, OpenError> {
        self.report.torn_bytes = self.scans.iter().map(|scan| scan.torn_bytes).sum();
        let run = self.runs.last().cloned().unwrap_or_default();
        let end = self.last_vote_and_entry()?;
        self.check_snapshot_terms(end.hard_state)?;
        let is_end_intact = self.scans.last().is_some_and(|scan| scan.fault.is_none());
        if is_end_intact && let Some(Some(replay)) = self.replays.last() {
            match self.snapshot_coverage(replay) {
                Coverage::Complete => {
                    self.quarantine_snapshots(self.snapshots.len());
                    return self.plan_resume(run, None);
                }
                Coverage::AfterSnapshot(n) => {
                    let snapshot = self.snapshots[n].clone();
                    self.quarantine_snapshots(n);
                    return self.plan_resume(run, Some(snapshot));
                }
                Coverage::SnapshotOnly => {
                    let snapshot = self.snapshots[0].clone();
                    let repairs = replay.state.data_loss_record();
                    let group = replay.state.group_or(self.config.group);
                    return Ok(self.plan_from_snapshot(snapshot, end.hard_state, repairs, group));
                }
                Coverage::Gap => {}
            }
        }
        self.plan_after_corruption(end)
    }

    /// The vote and the last entry of the log: the least that a node must know to start again.
    fn last_vote_and_entry(&self) -> Result<EndState, OpenError> {
        let last = self.scans.last().unwrap_or_else(|| unreachable!("there are segments"));
        let refusal = |damage: &Damage| {
            let Damage { file, offset, what } = damage;
            let what = format!("{what}; with it this node's last vote may be lost");
            OpenError::corrupt(file, *offset, what)
        };
        if let Some(next) = last.sealed_for {
            let what = format!("segment {next}, which follows it, is missing");
            let (file, offset) = (last.file.name.clone(), last.link.end);
            return Err(refusal(&Damage { file, offset, what }));
        }
        match &last.fault {
            Some(damage) => last.surviving.ok_or_else(|| refusal(damage)),
            None => Ok(last.last_vote_and_entry()),
        }
    }

    /// Refuses a snapshot with a later term than the vote. A snapshot has only durable entries, so
    /// this means that an older log replaced the right one.
    fn check_snapshot_terms(&self, vote: HardState) -> Result<(), OpenError> {
        let later = |snapshot: &&Snapshot| snapshot.base.position.term > vote.term;
        let (Some(scan), Some(snapshot)) = (self.scans.last(), self.snapshots.iter().find(later))
        else {
            return Ok(());
        };
        let (snapshot, vote) = (snapshot.base.position.term, vote.term);
        let what = format!(
            "its last vote is of term {vote}, and there is a snapshot of term {snapshot}: a later \
             vote is lost"
        );
        Err(OpenError::corrupt(&scan.file.name, 0, what))
    }

    /// Finds what makes a log with an intact end complete.
    fn snapshot_coverage(&self, replay: &Replay) -> Coverage {
        let base = replay.base.position.index;
        for (n, snapshot) in self.snapshots.iter().enumerate() {
            if replay.contains(snapshot.base.position) {
                return Coverage::AfterSnapshot(n);
            }
            // The snapshot was installed to replace the log, or taken before the log was durable.
            // The other entries of the log were never committed.
            if n == 0 && self.is_newest_snapshot_intact && snapshot.index() > base {
                return Coverage::SnapshotOnly;
            }
        }
        if base == LogIndex(0) { Coverage::Complete } else { Coverage::Gap }
    }

    /// Plans to quarantine the newest snapshots, which are intact but do not belong to this log.
    /// Otherwise the next start might use them, because the evidence against them is gone by then.
    fn quarantine_snapshots(&mut self, count: usize) {
        for snapshot in self.snapshots.drain(..count) {
            self.report.snapshots_damaged += 1;
            self.broken.push(snapshot_name(snapshot.base.position));
        }
    }

    /// Plans to continue after the last run, because the log is complete.
    fn plan_resume(
        mut self,
        run: Range<usize>,
        snapshot: Option<Snapshot>,
    ) -> Result<RecoveryPlan, OpenError> {
        let replay = self.replays.pop().flatten();
        let replay = replay.unwrap_or_else(|| unreachable!("the last run was judged by it"));
        self.plan_keeping_segments(run, replay, snapshot, None)
    }

    /// Plans a log that begins again after a snapshot, without any of the segments.
    fn plan_from_snapshot(
        mut self,
        snapshot: Snapshot,
        hard_state: HardState,
        repairs: LossRecord,
        group: GroupId,
    ) -> RecoveryPlan {
        let header = self.replacement_segment_header(snapshot.base.clone(), hard_state, repairs);
        let mut log = RecoveredLog::from_header(header);
        log.state.set_group(group);
        let restored = Restored {
            hard_state,
            disk_epoch: repairs.disk_epoch,
            lost: repairs.lost,
            base: snapshot.base.clone(),
            entries: Vec::new(),
            snapshot: Some(snapshot),
        };
        self.mark_for_removal(&(0..0), None);
        RecoveryPlan {
            restored,
            log,
            snapshot_to_rewrite: self.snapshots.first().cloned(),
            may_stay: None,
            held: self.snapshots.into_iter().rev().collect(),
            obsolete: self.obsolete,
            broken: self.broken,
            quarantines_again: self.quarantines_again,
            rewritten: None,
            report: self.report,
        }
    }

    /// The header of a segment that replaces all existing ones.
    fn replacement_segment_header(
        &self,
        base: LogBase,
        hard_state: HardState,
        repairs: LossRecord,
    ) -> SegmentHeader {
        let any_header = self.scans.iter().find_map(|scan| scan.header.as_ref());
        SegmentHeader {
            version: FORMAT_VERSION,
            salt: 0,
            directory: any_header.map_or(0, |header| header.directory),
            id: self.next_segment_id(),
            file_bytes: 0,
            first_id: self.scans.iter().map(Scan::lowest_superseded_id).min().unwrap_or(1),
            previous: None,
            hard_state,
            base,
            repairs,
        }
    }

    fn next_segment_id(&self) -> u64 {
        // Numbers start at 1 and grow by one: the end is never reached.
        self.scans.last().map_or(1, |scan| scan.file.id.saturating_add(1))
    }

    /// Marks segments outside of `kept` for removal. Damaged ones are quarantined instead, and so
    /// are intact ones with lost entries that no other node has. The `rewritten` segment loses
    /// nothing.
    fn mark_for_removal(&mut self, kept: &Range<usize>, rewritten: Option<usize>) {
        let loses_only_copy = self.report.degraded && self.is_sole_voter();
        for (n, scan) in self.scans.iter().enumerate() {
            if kept.contains(&n) {
                continue;
            }
            let may_have_only_copy = loses_only_copy && rewritten != Some(n) && !scan.untouched;
            let quarantines = scan.fault.is_some() || may_have_only_copy;
            let list = if quarantines { &mut self.broken } else { &mut self.obsolete };
            list.push(scan.file.name.clone());
        }
    }

    /// Plans a repair, because durable data is lost. If other nodes have it, this one starts
    /// degraded, with the undamaged entries.
    fn plan_after_corruption(mut self, end: EndState) -> Result<RecoveryPlan, OpenError> {
        let snapshot = self.snapshots.first().cloned();
        let prefix = self.take_last_usable_run(snapshot.as_ref());
        let damage = self.corruption_after_prefix(prefix.as_ref().map(|(run, _)| run));
        let before = self.last_segment_header().map_or_default(|header| header.repairs);
        let last_kept = match (&prefix, &snapshot) {
            (Some((_, replay)), _) => Some(replay.state.last_position()),
            (None, snapshot) => snapshot.as_ref().map(|snapshot| snapshot.base.position),
        };
        let nothing_lost = last_kept == Some(end.last);
        let mut repairs = before;
        if !nothing_lost {
            let sole = self.is_sole_voter();
            if sole && !self.config.accept_data_loss {
                return Err(OpenError::sole_voter_data_loss(
                    &damage.file,
                    damage.offset,
                    damage.what,
                ));
            }
            repairs.disk_epoch = DiskEpoch(before.disk_epoch.0.saturating_add(1));
            // An only voter has no promises to other nodes, not even of earlier losses.
            repairs.lost = if sole { LogPosition::ZERO } else { before.lost.max(end.last) };
        }
        self.report.degraded = !nothing_lost;
        self.report.damage = Some(damage);
        let group = self.config.group;
        Ok(match (prefix, snapshot) {
            (Some((run, replay)), snapshot) => {
                self.plan_keeping_segments(run, replay, snapshot, Some((end, repairs)))?
            }
            (None, Some(snapshot)) => {
                self.plan_from_snapshot(snapshot, end.hard_state, repairs, group)
            }
            (None, None) => {
                let base = LogBase::initial(self.config.membership.clone());
                let nothing = Snapshot { base, length: 0, digest: 0 };
                let mut plan = self.plan_from_snapshot(nothing, end.hard_state, repairs, group);
                plan.restored.snapshot = None;
                plan
            }
        })
    }

    /// Finds the last run that continues this snapshot, or without one begins at index 0.
    fn take_last_usable_run(
        &mut self,
        snapshot: Option<&Snapshot>,
    ) -> Option<(Range<usize>, Replay)> {
        let replays = std::mem::take(&mut self.replays);
        for (run, replay) in self.runs.iter().cloned().zip(replays).rev() {
            let Some(replay) = replay else { continue };
            let is_usable = match snapshot {
                Some(snapshot) => replay.contains(snapshot.base.position),
                None => replay.base.position.index == LogIndex(0),
            };
            if is_usable {
                return Some((run, replay));
            }
        }
        None
    }

    /// The damage at the end of the kept entries, for the error message.
    fn corruption_after_prefix(&self, prefix: Option<&Range<usize>>) -> Damage {
        let kept_run = prefix.and_then(|prefix| self.runs.iter().position(|run| run == prefix));
        let between_runs = match kept_run {
            Some(run) => self.breaks.get(run),
            None => self.breaks.last(),
        };
        if let Some(damage) = between_runs {
            return damage.clone();
        }
        if let Some(in_last_segment) = self.scans.last().and_then(|scan| scan.fault.as_ref()) {
            return in_last_segment.clone();
        }
        Damage {
            file: self.scans.first().map_or_default(|scan| scan.file.name.clone()),
            offset: 0,
            what: "the segments before it are missing, and no whole snapshot stands for them"
                .to_owned(),
        }
    }

    fn last_segment_header(&self) -> Option<&SegmentHeader> {
        self.scans.last().and_then(|scan| scan.header.as_ref())
    }

    /// Whether no other node could have the entries that are lost here.
    fn is_sole_voter(&self) -> bool {
        let mut membership = match self.last_segment_header() {
            Some(header) => header.base.membership.clone(),
            None => self.config.membership.clone(),
        };
        let batches = self.scans.last().map_or(&[][..], |scan| &scan.batches);
        for (_, record) in batches.iter().flat_map(|batch| &batch.records) {
            if let Some(changed) = record.membership_change() {
                membership = changed.clone();
            }
        }
        let after_damage = self.scans.last().and_then(|scan| scan.surviving_members.clone());
        is_sole_voter(&after_damage.unwrap_or(membership), self.config)
    }

    /// Whether a run depends on the newest snapshot alone, once this opening has renamed or removed
    /// other files. If no such file goes, an earlier start has made the snapshot durable.
    fn relies_on_snapshot(&self, run: &Range<usize>, replay: &Replay) -> bool {
        let drops_segments = self.scans[..run.start].iter().any(|scan| !scan.untouched);
        let drops_snapshots = self.checked_snapshots.len() > self.snapshots.len();
        replay.base.position.index > LogIndex(0) && (drops_segments || drops_snapshots)
    }

    /// Plans to keep a run, and to write its last segment again. After damage, this also records
    /// the vote at the end of the log.
    fn plan_keeping_segments(
        mut self,
        run: Range<usize>,
        mut replay: Replay,
        snapshot: Option<Snapshot>,
        repaired: Option<(EndState, LossRecord)>,
    ) -> Result<RecoveryPlan, OpenError> {
        let snapshot_to_rewrite =
            if self.relies_on_snapshot(&run, &replay) { snapshot.clone() } else { None };
        let snapshot_index = snapshot.as_ref().map_or(LogIndex(0), Snapshot::index);
        replay
            .drop_compacted_entries(snapshot_index)
            .map_err(|what| OpenError::corrupt("the log", 0, what))?;
        // The last segment is empty if the process ended during a roll. The seal before it may not
        // be durable, so the tail is the segment before.
        let is_last_empty = self.scans[run.end - 1].untouched;
        let tail_at = if is_last_empty && run.len() > 1 { run.end - 2 } else { run.end - 1 };
        let first_kept = tail_at.min(run.start + replay.reset_in.unwrap_or(0));
        self.mark_for_removal(&(first_kept..tail_at), Some(tail_at));
        let fallback_files = self.fallback_files(&run);
        let mut state = replay.state.clone();
        let tail_name = self.scans[tail_at].file.name.clone();
        let mut tail = self.take_tail(tail_at);
        // Not the repairs in the tail's own header: there may be later ones.
        let repairs = match repaired {
            Some((_, repairs)) => repairs,
            None => state.data_loss_record(),
        };
        tail.header.repairs = repairs;
        state.set_data_loss_record(repairs);
        if let Some((end, _)) = repaired
            && state.hard_state() != end.hard_state
        {
            let group = state.group_or(self.config.group);
            let record = Record::HardState(end.hard_state);
            state.apply_record(group, &record).map_err(|what| {
                OpenError::corrupt(&tail_name, 0, format!("behind the damage {what}"))
            })?;
            let records = vec![(group, record)];
            tail.batches.push(TailBatch { outcome: state.last_vote_and_entry(), records });
        }
        let hard_state = state.hard_state();
        let beginnings = &replay.beginnings;
        let is_beginning = |scan: usize| beginnings.get(scan - run.start) == Some(&true);
        let tail_is_beginning = is_beginning(tail_at);
        let sealed = (first_kept..tail_at).filter_map(|n| {
            let (name, header) = (self.scans[n].file.name.clone(), self.scans[n].header.clone()?);
            Some(SealedSegment { name, header, is_beginning: is_beginning(n) })
        });
        let sealed: Vec<_> = sealed.collect();
        let Replay { base, entries, .. } = replay;
        let LossRecord { disk_epoch, lost } = repairs;
        Ok(RecoveryPlan {
            restored: Restored { hard_state, disk_epoch, lost, base, entries, snapshot },
            log: RecoveredLog { state, tail, tail_is_beginning, sealed },
            held: self.snapshots.into_iter().rev().collect(),
            snapshot_to_rewrite,
            may_stay: if repaired.is_some() { None } else { Some(fallback_files) },
            obsolete: self.obsolete,
            broken: self.broken,
            quarantines_again: self.quarantines_again,
            rewritten: Some(tail_name),
            report: self.report,
        })
    }

    fn fallback_files(&self, run: &Range<usize>) -> Vec<String> {
        let segments = self.scans[..run.start].iter().map(|scan| scan.file.name.clone());
        let files = self.obsolete.iter().chain(&self.broken);
        let snapshots = files.filter(|name| is_snapshot(name)).cloned();
        segments.chain(snapshots).collect()
    }

    fn take_tail(&mut self, tail_at: usize) -> RecoveredTail {
        let id = self.next_segment_id();
        let scan = &mut self.scans[tail_at];
        let batches = std::mem::take(&mut scan.batches).into_iter().map(|batch| {
            let ScannedBatch { offset: _, outcome, records } = batch;
            TailBatch { outcome, records }
        });
        let header = scan.header.clone();
        let mut header = header.unwrap_or_else(|| unreachable!("a run has headers"));
        header.id = id;
        RecoveredTail { header, batches: batches.collect() }
    }
}

/// The proof that a log with an intact end is complete.
enum Coverage {
    /// The log itself, which has its beginning.
    Complete,
    /// The snapshot with this number, which is of an entry in the log.
    AfterSnapshot(usize),
    /// The newest snapshot, which replaces the log.
    SnapshotOnly,
    /// Nothing: entries before the log are missing.
    Gap,
}

fn is_sole_voter(membership: &Membership, config: &WalConfig) -> bool {
    membership.outgoing().is_empty() && membership.voters() == [config.node]
}
