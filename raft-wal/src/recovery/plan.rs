//! Decides how to open the directory of a single log, before anything in it changes.
//!
//! The log is a series of files, the *segments*. They form *runs*, in which each segment continues
//! the one before it without damage. A *replay* is the log that the records of one run yield.
//!
//! If the last run reaches the end of the log, and also the beginning or a snapshot, the log is
//! complete, whatever happened to earlier segments. Otherwise durable data is lost, and the node
//! can only start *degraded*: with the vote, with the undamaged entries, and with a `LossRecord` of
//! how far its log may have gone.
//!
//! Every plan has a *tail*: the last segment that is kept, which the start writes again as a new
//! segment. After a failed sync, the system may return data that never reached the disk, so data
//! that was only read is not trusted to be durable. Damaged files are *quarantined*: they are
//! renamed, and stay for inspection.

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
    /// The state for the Raft node.
    pub(crate) restored: Restored,
    /// The segments that stay, and the tail.
    pub(crate) log: RecoveredLog,
    /// Intact snapshots, the newest last.
    pub(crate) held: Vec<Snapshot>,
    /// A snapshot to write again before the files that it replaces are renamed or removed. Its file
    /// name may not be durable, after a failed sync of the directory.
    pub(crate) snapshot_to_rewrite: Option<Snapshot>,
    /// The files that `snapshot_to_rewrite` replaces. If the disk has no room for the rewrite, they
    /// stay until the next start. `None` if the log cannot be opened without the rewrite.
    pub(crate) fallback_files: Option<Vec<String>>,
    /// Obsolete files, to be removed.
    pub(crate) obsolete: Vec<String>,
    /// Damaged files, to be quarantined.
    pub(crate) broken: Vec<String>,
    /// Whether this start completes an interrupted quarantine. If so, the files that are
    /// quarantined already stay.
    pub(crate) quarantines_again: bool,
    /// The name of the tail's old file. `obsolete` or `broken` also contains it.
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
    // A directory is *established* once it has had a segment. A snapshot proves the same.
    if stored.established || !SnapshotFiles::from_names(names).is_empty() {
        let what = "all segments are missing";
        return Err(OpenError::corrupt("the directory", 0, what));
    }

    let base = LogBase::initial(config.membership.clone());
    // `salt` and `file_bytes` are set when the segment is written.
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
        fallback_files: None,
        obsolete: Vec::new(),
        broken: Vec::new(),
        quarantines_again: false,
        rewritten: None,
        report: RecoveryReport { created: true, ..RecoveryReport::default() },
    })
}

/// Plans a new log in place of a `blank` one, which has no vote and no entry. The new segment takes
/// the next number, and supersedes all segments from number 1 on. Removing those would not be
/// enough: a removed segment can come back after a failed sync of the directory.
pub(crate) fn plan_blank_log_again(
    config: &WalConfig,
    stored: &StoredIdentity,
    blank: &RecoveryPlan,
    names: &[String],
) -> Result<RecoveryPlan, OpenError> {
    let no_files = &[];
    let mut plan = plan_new_log(config, stored, no_files)?;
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
                    // The log needs no snapshot, and none of the snapshots fits it.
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
        // A *seal* closes a segment, and names its successor. It is written only after that
        // successor is durable, so a seal in the last segment shows that a segment is missing.
        if let Some(next) = last.sealed_for {
            let what = format!("segment {next}, which follows it, is missing");
            let (file, offset) = (last.file.name.clone(), last.link.end);
            return Err(refusal(&Damage { file, offset, what }));
        }
        match &last.fault {
            // The vote and the last entry may still be readable after the damage.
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

    /// Finds what covers the entries before this replay, which reaches the end of the log.
    fn snapshot_coverage(&self, replay: &Replay) -> Coverage {
        let base = replay.base.position.index;
        for (n, snapshot) in self.snapshots.iter().enumerate() {
            if replay.contains(snapshot.base.position) {
                return Coverage::AfterSnapshot(n);
            }
            // The newest snapshot ends after the base, at an entry that the log does not have. So
            // it was installed to replace the log, or taken before the log was durable. The entries
            // that differ from it were never committed.
            let is_newest_file = n == 0 && self.is_newest_snapshot_intact;
            if is_newest_file && snapshot.index() > base {
                return Coverage::SnapshotOnly;
            }
        }
        if base == LogIndex(0) { Coverage::Complete } else { Coverage::Gap }
    }

    /// Plans to quarantine the `count` newest snapshots, which are intact but do not belong to this
    /// log. If they stayed, a later start might use them, when the entries that contradict them are
    /// gone.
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
        let repair = None;
        self.plan_keeping_segments(run, replay, snapshot, repair)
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
        let (no_kept_segments, no_tail) = (0..0, None);
        self.mark_for_removal(&no_kept_segments, no_tail);
        RecoveryPlan {
            restored,
            log,
            snapshot_to_rewrite: self.snapshots.first().cloned(),
            fallback_files: None,
            held: self.snapshots.into_iter().rev().collect(),
            obsolete: self.obsolete,
            broken: self.broken,
            quarantines_again: self.quarantines_again,
            rewritten: None,
            report: self.report,
        }
    }

    /// The header of a segment that replaces all existing ones. `salt` and `file_bytes` are set
    /// when the segment is written.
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
        // Numbers start at 1 and grow by one, so the addition never saturates.
        self.scans.last().map_or(1, |scan| scan.file.id.saturating_add(1))
    }

    /// Marks the segments outside of `kept` for removal, or for quarantine if they are damaged or
    /// may have the only copy of lost entries. The entries of the `tail` are not lost, because they
    /// are written again. Both parameters are indexes into `scans`.
    fn mark_for_removal(&mut self, kept: &Range<usize>, tail: Option<usize>) {
        let loses_only_copy = self.report.degraded && self.is_sole_voter();
        for (n, scan) in self.scans.iter().enumerate() {
            if kept.contains(&n) {
                continue;
            }
            // An `untouched` segment has nothing but its header.
            let may_have_only_copy = loses_only_copy && tail != Some(n) && !scan.untouched;
            let quarantines = scan.fault.is_some() || may_have_only_copy;
            let list = if quarantines { &mut self.broken } else { &mut self.obsolete };
            list.push(scan.file.name.clone());
        }
    }

    /// Plans the repair of a log that is not complete, or whose last segment is damaged. `end` is
    /// the vote and the last entry that the undamaged log had. If entries are lost, the node starts
    /// degraded. The only voter does so only if an operator accepts the loss.
    fn plan_after_corruption(mut self, end: EndState) -> Result<RecoveryPlan, OpenError> {
        let snapshot = self.snapshots.first().cloned();
        let prefix = self.take_last_usable_run(snapshot.as_ref());
        let damage = self.corruption_after_prefix(prefix.as_ref().map(|(run, _)| run));

        let earlier_losses = self.last_segment_header().map_or_default(|header| header.repairs);
        let last_kept = match (&prefix, &snapshot) {
            (Some((_, replay)), _) => Some(replay.state.last_position()),
            (None, snapshot) => snapshot.as_ref().map(|snapshot| snapshot.base.position),
        };
        let nothing_lost = last_kept == Some(end.last);
        let mut repairs = earlier_losses;
        if !nothing_lost {
            let sole = self.is_sole_voter();
            if sole && !self.config.accept_data_loss {
                return Err(OpenError::sole_voter_data_loss(
                    &damage.file,
                    damage.offset,
                    damage.what,
                ));
            }
            // A new disk epoch tells leaders that earlier acknowledgements of this node are void.
            repairs.disk_epoch = DiskEpoch(earlier_losses.disk_epoch.0.saturating_add(1));
            // Until its log reaches `lost` again, the node votes only for candidates whose log
            // does. The only voter has promised nothing to other nodes, so it records no loss, and
            // forgets earlier ones.
            repairs.lost = if sole { LogPosition::ZERO } else { earlier_losses.lost.max(end.last) };
        }
        self.report.degraded = !nothing_lost;
        self.report.damage = Some(damage);

        let group = self.config.group;
        Ok(match (prefix, snapshot) {
            (Some((run, replay)), snapshot) => self.plan_keeping_segments(
                run,
                replay,
                snapshot,
                Some(Repair { end, losses: repairs }),
            )?,
            (None, Some(snapshot)) => {
                self.plan_from_snapshot(snapshot, end.hard_state, repairs, group)
            }
            (None, None) => {
                // Only the vote is left. A placeholder for a snapshot at index 0 yields an empty
                // log.
                let base = LogBase::initial(self.config.membership.clone());
                let nothing = Snapshot { base, length: 0, digest: 0 };
                let mut plan = self.plan_from_snapshot(nothing, end.hard_state, repairs, group);
                plan.restored.snapshot = None;
                plan
            }
        })
    }

    /// Finds the last run that contains the position of this snapshot, or without a snapshot the
    /// last that begins at index 0. That run is the prefix of the log that can be kept.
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

    /// The damage at the end of the kept run `prefix`, or the last damage if no run is kept. It
    /// goes into the report or the error message.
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

    /// Whether this node is the only voter, by the latest membership that is readable in the last
    /// segment. No other node is then sure to have the entries that are lost here.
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

    /// Whether the entries before this run will exist only in the snapshot, because this start
    /// drops older segments or other snapshots. The snapshot must then be made durable first.
    fn relies_on_snapshot(&self, run: &Range<usize>, replay: &Replay) -> bool {
        let drops_segments = self.scans[..run.start].iter().any(|scan| !scan.untouched);
        let drops_snapshots = self.checked_snapshots.len() > self.snapshots.len();
        replay.base.position.index > LogIndex(0) && (drops_segments || drops_snapshots)
    }

    /// Plans to keep a run, and to write its tail again. `repair` is `None` for a complete log.
    fn plan_keeping_segments(
        mut self,
        run: Range<usize>,
        mut replay: Replay,
        snapshot: Option<Snapshot>,
        repair: Option<Repair>,
    ) -> Result<RecoveryPlan, OpenError> {
        let snapshot_to_rewrite =
            if self.relies_on_snapshot(&run, &replay) { snapshot.clone() } else { None };
        let snapshot_index = snapshot.as_ref().map_or(LogIndex(0), Snapshot::index);
        replay
            .drop_compacted_entries(snapshot_index)
            .map_err(|what| OpenError::corrupt("the log", 0, what))?;

        // The last segment is empty if the process ended just as it began that segment. The seal
        // that closes the segment before may then not be durable, so that segment is the tail.
        let is_last_empty = self.scans[run.end - 1].untouched;
        let tail_at = if is_last_empty && run.len() > 1 { run.end - 2 } else { run.end - 1 };
        // If a snapshot replaced the log within the run, the segments before that point are
        // obsolete.
        let first_kept = tail_at.min(run.start + replay.reset_in.unwrap_or(0));
        self.mark_for_removal(&(first_kept..tail_at), Some(tail_at));
        let fallback_files = self.fallback_files(&run);

        let mut state = replay.state.clone();
        let tail_name = self.scans[tail_at].file.name.clone();
        let mut tail = self.take_tail(tail_at);
        // The tail's own header may be out of date: a later header can have a newer record of
        // losses.
        let repairs = match repair {
            Some(Repair { losses, .. }) => losses,
            None => state.data_loss_record(),
        };
        tail.header.repairs = repairs;
        state.set_data_loss_record(repairs);
        // The kept entries may end before the last vote. That vote must survive, so it is appended.
        if let Some(Repair { end, .. }) = repair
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
        // A segment is a *beginning* if the log could start with it, once older segments are
        // removed.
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
            fallback_files: if repair.is_some() { None } else { Some(fallback_files) },
            obsolete: self.obsolete,
            broken: self.broken,
            quarantines_again: self.quarantines_again,
            rewritten: Some(tail_name),
            report: self.report,
        })
    }

    /// The files that could stand in for the snapshot: the segments before the run, and the
    /// snapshots that are marked for removal or quarantine.
    fn fallback_files(&self, run: &Range<usize>) -> Vec<String> {
        let segments = self.scans[..run.start].iter().map(|scan| scan.file.name.clone());
        let files = self.obsolete.iter().chain(&self.broken);
        let snapshots = files.filter(|name| is_snapshot(name)).cloned();
        segments.chain(snapshots).collect()
    }

    /// Takes the batches of the segment `scans[tail_at]`, with the header of the new segment for
    /// them.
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

/// What a plan must carry over from a damaged log.
#[derive(Clone, Copy)]
struct Repair {
    /// The vote and the last entry that the undamaged log had.
    end: EndState,
    /// The record of losses, which includes those from this damage.
    losses: LossRecord,
}

/// What covers the beginning of a log whose end is intact.
enum Coverage {
    /// The log has all entries from index 1.
    Complete,
    /// The snapshot at this index of `snapshots` ends at an entry of the log, or at its base.
    AfterSnapshot(usize),
    /// The newest snapshot replaces the log.
    SnapshotOnly,
    /// Entries before the log are missing.
    Gap,
}

fn is_sole_voter(membership: &Membership, config: &WalConfig) -> bool {
    membership.outgoing().is_empty() && membership.voters() == [config.node]
}
