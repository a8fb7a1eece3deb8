//! `leaderboard log dump`: shows the contents of a log directory, segment by segment.

use std::io::Write;
use std::ops::RangeInclusive;

use leaderboard_app_state::text::pluralize;
use raft_core::Snapshot;
use raft_wal::OpenError;
use raft_wal::inspect::{
    DescribedSnapshot, IdentitySummary, Inspector, LocatedRecord, Record, SegmentContent,
    SegmentSummary,
};
use serde::Serialize;

use super::records::{self, MembersField, RecordLine};
use super::{DumpArgs, LogError, Output, Printer, no_log_error, open_inspector};
use crate::exit::REFUSED_FOR_SAFETY;

/// Runs the command; returns the exit code.
pub(super) fn run<W: Write>(args: &DumpArgs, out: &mut Printer<W>) -> Result<u8, LogError> {
    let DumpArgs { dir, from, to, segments, output } = args;
    if from > to {
        return Err(LogError::EmptyRange { from: *from, to: *to });
    }
    let inspector = open_inspector(dir)?;
    let identity = match inspector.identity() {
        Ok(None) => return Err(no_log_error(dir)),
        Ok(Some(identity)) => Ok(identity),
        // The contents of the segments can be shown nevertheless.
        Err(error @ (OpenError::Corrupt { .. } | OpenError::InterruptedRestore { .. })) => {
            Err(error)
        }
        Err(error) => return Err(error.into()),
    };
    let everything = *from == 0 && *to == u64::MAX;
    let mut dump = Dump {
        out,
        json: *output == Output::Json,
        range: *from..=*to,
        everything,
        records: !segments,
        damaged: false,
    };
    dump.print_identity(&identity)?;
    if everything {
        dump.print_snapshots(&inspector)?;
    }
    dump.print_segments(&inspector)?;
    Ok(if dump.damaged { REFUSED_FOR_SAFETY } else { 0 })
}

struct Dump<'a, W> {
    out: &'a mut Printer<W>,
    json: bool,
    range: RangeInclusive<u64>,
    /// Also show records without an index.
    everything: bool,
    records: bool,
    damaged: bool,
}

impl<W: Write> Dump<'_, W> {
    fn print_identity(
        &mut self,
        identity: &Result<IdentitySummary, OpenError>,
    ) -> Result<(), LogError> {
        match identity {
            Ok(IdentitySummary { identity, intact, format_version, .. }) => {
                self.damaged |= !intact;
                let (cluster, node) = (identity.cluster.as_str(), identity.node);
                let directory = format!("{:032x}", identity.directory_id);
                if self.json {
                    let node = node.get();
                    let line = JsonLine::Directory {
                        directory,
                        cluster,
                        node,
                        format_version: *format_version,
                    };
                    return Ok(self.out.print_json(&line)?);
                }
                self.out.print_line(&format!("cluster {cluster:?}, node {node}"))?;
                self.out.print_line(&format!("format {format_version}, directory {directory}"))?;
                if !intact {
                    self.out.print_line("! IDENTITY: one of its two copies is damaged")?;
                }
                Ok(())
            }
            Err(error) => self.print_damage("the directory", 0, &error.to_string()),
        }
    }

    fn print_damage(&mut self, file: &str, offset: u64, what: &str) -> Result<(), LogError> {
        self.damaged = true;
        if self.json {
            return Ok(self.out.print_json(&JsonLine::Damage { file, offset, what })?);
        }
        // On one line, so that a search finds it.
        let damage = format!("{file} at offset {offset}: {what}");
        Ok(self.out.print_wrapped("!", 2, &damage, usize::MAX)?)
    }

    fn print_snapshots(&mut self, inspector: &Inspector) -> Result<(), LogError> {
        for snapshot in inspector.snapshots()?.iter().rev() {
            let DescribedSnapshot { name, content, .. } = snapshot;
            match content {
                Ok(snapshot) if self.json => {
                    self.out.print_json(&JsonLine::from_snapshot(name, snapshot))?;
                }
                Ok(Snapshot { base, length, digest }) => {
                    let (position, members) = (base.position, &base.membership);
                    self.out.print_line("")?;
                    self.out.print_line(name)?;
                    self.out.print_truncated(&format!(
                        "  snapshot={position}/{length}  members {members}  digest {digest:032x}"
                    ))?;
                }
                Err(what) => self.print_damage(name, 0, what)?,
            }
        }
        Ok(())
    }

    fn print_segments(&mut self, inspector: &Inspector) -> Result<(), LogError> {
        let segments = inspector.segments()?;
        for replaced in segments.superseded() {
            if self.json {
                self.out.print_json(&JsonLine::Replaced { segment: replaced })?;
            } else {
                self.out.print_line("")?;
                self.out
                    .print_line(&format!("{replaced}  replaced by a newer segment, left out"))?;
            }
        }
        for segment in segments {
            self.print_segment(segment?)?;
        }
        Ok(())
    }

    fn print_segment(&mut self, content: SegmentContent) -> Result<(), LogError> {
        let summary = content.summary.clone();
        let ended_badly = summary.damage.is_some() || summary.torn_bytes > 0;
        let mut introduced = false;
        if self.everything || ended_badly {
            self.print_segment_header(&summary)?;
            introduced = true;
        }
        if self.records {
            for record in content.into_records() {
                if !self.is_selected(&record) {
                    continue;
                }
                if !introduced {
                    self.print_segment_header(&summary)?;
                    introduced = true;
                }
                self.print_record(&summary.name, record)?;
            }
            if let Some(next) = summary.successor.filter(|_| self.everything) {
                let (offset, group) = (summary.data_end, raft_core::GroupId::default());
                let seal = LocatedRecord { offset, group, record: Record::Seal(next) };
                self.print_record(&summary.name, seal)?;
            }
        }
        if summary.torn_bytes > 0 {
            let (file, offset) = (summary.name.as_str(), summary.data_end);
            let bytes = summary.torn_bytes;
            if self.json {
                self.out.print_json(&JsonLine::Torn { file, offset, bytes })?;
            } else {
                self.out.print_line(&format!(
                    "{offset:>8}  torn: {bytes} bytes of a write that was never acknowledged"
                ))?;
            }
        }
        if let Some(damage) = &summary.damage {
            self.print_damage(&damage.file, damage.offset, &damage.what)?;
        }
        Ok(())
    }

    fn is_selected(&self, located: &LocatedRecord) -> bool {
        let index = records::record_index(&located.record);
        self.everything || index.is_some_and(|index| self.range.contains(&index.0))
    }

    fn print_segment_header(&mut self, summary: &SegmentSummary) -> Result<(), LogError> {
        self.damaged |= summary.header_copies < 2;
        if self.json {
            return Ok(self.out.print_json(&JsonLine::from_segment(summary))?);
        }
        let SegmentSummary { name, base, records, batches, .. } = summary;
        self.out.print_line("")?;
        self.out.print_line(&format!("{name}  {}", segment_state(summary)))?;
        if summary.header_copies == 0 {
            return Ok(());
        }
        let records = pluralize(*records, "record");
        let batches =
            if *batches == 1 { "1 batch".to_owned() } else { format!("{batches} batches") };
        let vote = Record::HardState(summary.hard_state);
        self.out.print_truncated(&format!(
            "  begins after index {}, term {}, with {vote}: {records} in {batches}",
            base.index, base.term
        ))?;
        if summary.header_copies == 1 {
            self.out.print_line("! one of the two copies of its header is damaged")?;
        }
        Ok(())
    }

    fn print_record(&mut self, segment: &str, located: LocatedRecord) -> Result<(), LogError> {
        if self.json {
            return Ok(self.out.print_json(&RecordLine::from_record(segment, located))?);
        }
        Ok(self.out.print_truncated(&records::format_record(&located))?)
    }
}

/// A segment's state in one word.
pub(super) fn segment_state(summary: &SegmentSummary) -> &'static str {
    match summary {
        SegmentSummary { damage: Some(_), .. } => "damaged",
        SegmentSummary { torn_bytes: 1.., .. } => "torn",
        SegmentSummary { successor: Some(_), .. } => "sealed",
        SegmentSummary { untouched: true, .. } => "prepared",
        _ => "open",
    }
}

/// A line for programs, except for records.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum JsonLine<'a> {
    Directory {
        directory: String,
        cluster: &'a str,
        node: u64,
        format_version: u32,
    },
    Snapshot {
        file: &'a str,
        index: u64,
        term: u64,
        bytes: u64,
        digest: String,
        members: MembersField,
    },
    Replaced {
        segment: &'a str,
    },
    Segment {
        segment: &'a str,
        id: u64,
        state: &'static str,
        base_index: u64,
        base_term: u64,
        header_copies: u8,
        batches: u64,
        records: u64,
    },
    Torn {
        file: &'a str,
        offset: u64,
        bytes: u64,
    },
    Damage {
        file: &'a str,
        offset: u64,
        what: &'a str,
    },
}

impl<'a> JsonLine<'a> {
    fn from_snapshot(file: &'a str, snapshot: &Snapshot) -> Self {
        let Snapshot { base, length, digest } = snapshot;
        Self::Snapshot {
            file,
            index: base.position.index.0,
            term: base.position.term.0,
            bytes: *length,
            digest: format!("{digest:032x}"),
            members: MembersField::from_membership(&base.membership),
        }
    }

    fn from_segment(summary: &'a SegmentSummary) -> Self {
        Self::Segment {
            segment: &summary.name,
            id: summary.id,
            state: segment_state(summary),
            base_index: summary.base.index.0,
            base_term: summary.base.term.0,
            header_copies: summary.header_copies,
            batches: summary.batches,
            records: summary.records,
        }
    }
}
