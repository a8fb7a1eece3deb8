//! Replays the records of a *run* of consecutive segments into a log.
//!
//! The header of each segment has a *base*: the last entry before the segment. So a log can begin
//! with any segment, unless a later record truncates that base away, or replaces the whole log by a
//! snapshot (`Record::Reset`).

use raft_core::{Entry, GroupId, LogBase, LogIndex, LogPosition};

use crate::format::record::Record;
use crate::scan::Scan;
use crate::state::LogState;

/// The log from a run of segments.
pub(crate) struct Replay {
    /// The vote, the last entry and the members after the replayed records.
    pub(crate) state: LogState,
    /// The base of `entries`.
    pub(crate) base: LogBase,
    pub(crate) entries: Vec<Entry>,
    /// The last segment in which a snapshot replaced the log, as an index into the run. The
    /// segments before it are obsolete.
    pub(crate) reset_in: Option<usize>,
    /// For each segment, whether the log could begin there: the base in its header was not
    /// truncated later, and no snapshot replaced it.
    pub(crate) beginnings: Vec<bool>,
    /// The furthest compaction that the records name. `entries` still has the entries up to there.
    compacted: Option<LogBase>,
}

/// Why consecutive segments do not form a log.
pub(crate) enum InvalidLog {
    /// The log cannot begin with the first segment, because a later record truncates entries before
    /// it.
    NoBeginning,
    /// A batch contradicts the log before it.
    Contradiction(Contradiction),
}

/// A batch that contradicts the log before it.
pub(crate) struct Contradiction {
    /// The segment, counted from the first of the run.
    pub(crate) segment: usize,
    /// The batch in it, or `None` for the header.
    pub(crate) batch: Option<usize>,
    pub(crate) what: String,
}

impl Replay {
    /// Replays consecutive segments; `None` if the run does not begin with a readable header.
    pub(crate) fn from_segments(run: &[Scan]) -> Result<Option<Self>, InvalidLog> {
        let Some(first) = run.first().and_then(|scan| scan.header.as_ref()) else {
            return Ok(None);
        };
        let mut replay = Self {
            state: LogState::at_start_of(first),
            base: first.base.clone(),
            entries: Vec::new(),
            reset_in: None,
            beginnings: Vec::new(),
            compacted: None,
        };
        let follows_earlier_segment = first.previous.is_some();
        let first_base = first.base.position.index;

        for (segment, scan) in run.iter().enumerate() {
            let Some(header) = &scan.header else { break };
            // This cannot fail for the first header, from which the state was made.
            if !replay.state.apply_segment_header(header) {
                let what = "its header contradicts the segments before it".to_owned();
                let found = Contradiction { segment, batch: None, what };
                return Err(InvalidLog::Contradiction(found));
            }
            replay.beginnings.push(true);

            for (batch, scanned) in scan.batches.iter().enumerate() {
                for (group, record) in &scanned.records {
                    match record {
                        Record::Reset(_) => {
                            replay.reset_in = Some(segment);
                            replay.beginnings.fill(false);
                        }
                        Record::Truncate(from) => {
                            let cuts_before_run = replay.reset_in.is_none() && *from <= first_base;
                            if follows_earlier_segment && cuts_before_run {
                                return Err(InvalidLog::NoBeginning);
                            }
                            replay.rule_out_truncated_beginnings(run, *from);
                        }
                        _ => {}
                    }
                    replay.apply_record(*group, record).map_err(|what| {
                        let what = format!("a batch contradicts the log before it: {what}");
                        InvalidLog::Contradiction(Contradiction {
                            segment,
                            batch: Some(batch),
                            what,
                        })
                    })?;
                }

                // Each batch also stores its outcome: the vote and the last entry after it.
                if replay.state.last_vote_and_entry() != scanned.outcome {
                    let what = "a batch leaves something else behind than it says".to_owned();
                    let found = Contradiction { segment, batch: Some(batch), what };
                    return Err(InvalidLog::Contradiction(found));
                }
            }
        }
        Ok(Some(replay))
    }

    /// Notes that the log cannot begin with a segment whose base is truncated, which means that it
    /// is at the index `from` or later.
    fn rule_out_truncated_beginnings(&mut self, run: &[Scan], from: LogIndex) {
        for (beginning, scan) in self.beginnings.iter_mut().zip(run) {
            if let Some(header) = &scan.header
                && header.base.position.index >= from
            {
                *beginning = false;
            }
        }
    }

    /// Applies one record. The error says how the record contradicts the log.
    fn apply_record(&mut self, group: GroupId, record: &Record) -> Result<(), String> {
        if let Record::Compacted(base) = record {
            return self.record_compaction(group, base);
        }
        self.state.apply_record(group, record)?;
        match record {
            Record::Truncate(from) => {
                if self.compacted.as_ref().is_some_and(|it| it.position.index >= *from) {
                    return Err(format!("a truncation from {from} of what was compacted"));
                }
                let kept = self.entries.partition_point(|entry| entry.index < *from);
                self.entries.truncate(kept);
            }
            Record::Entry(entry) => self.entries.push(entry.clone()),
            Record::Reset(base) => {
                self.base = base.clone();
                self.entries.clear();
                self.compacted = None;
            }
            // These do not change the entries.
            Record::Compacted(_) | Record::HardState(_) | Record::Seal(_) => {}
        }
        Ok(())
    }

    /// Notes a compaction, but keeps the entries for now: it is not known here whether the snapshot
    /// that replaced them is still intact.
    fn record_compaction(&mut self, group: GroupId, base: &LogBase) -> Result<(), String> {
        self.state.check_or_set_group(group)?;
        let index = base.position.index;
        let reaches_further = self.compacted.as_ref().is_none_or(|it| it.position.index < index);
        if reaches_further && self.state.can_compact(base)? {
            self.compacted = Some(base.clone());
        }
        Ok(())
    }

    /// Whether the log contains this entry, or has it as its base.
    pub(crate) fn contains(&self, position: LogPosition) -> bool {
        self.position_at(position.index) == Some(position)
    }

    fn position_at(&self, index: LogIndex) -> Option<LogPosition> {
        let base = self.base.position;
        if index < base.index {
            return None;
        }
        if index == base.index {
            return Some(base);
        }
        let slot = usize::try_from(index.0 - base.index.0 - 1).ok()?;
        self.entries.get(slot).map(Entry::position)
    }

    /// Drops the entries up to the recorded compaction, if the snapshot that ends at index
    /// `snapshot` covers them all. Otherwise all entries stay.
    pub(crate) fn drop_compacted_entries(&mut self, snapshot: LogIndex) -> Result<(), String> {
        let is_covered = |compacted: &mut LogBase| compacted.position.index <= snapshot;
        let Some(compacted) = self.compacted.take_if(is_covered) else {
            return Ok(());
        };
        self.state.compact(&compacted)?;
        let dropped = self.entries.partition_point(|entry| entry.index <= compacted.position.index);
        self.entries.drain(..dropped);
        self.base = self.state.base().clone();
        Ok(())
    }
}
