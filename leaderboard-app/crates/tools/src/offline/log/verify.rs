//! `leaderboard log verify`: checks a log directory, and reports what a start would do with it.

use std::io::{self, Write};

use leaderboard_app_state::text::pluralize;
use raft_core::{LogPosition, NodeId, Snapshot};
use raft_wal::inspect::{Inspection, Record, RecoveryAction, RecoveryForecast, RecoveryOutcome};
use raft_wal::internal::MarkerKind;
use raft_wal::{Damage, OpenError};
use serde::Serialize;

use super::records::MembersField;
use super::table::{self, FileField};
use super::{LogError, Output, Printer, VerifyArgs, no_log_error, open_inspector};
use crate::exit::{DISK_FAILURE, REFUSED_FOR_SAFETY};
use crate::output::progress;

/// The width of text that does not go to a terminal.
const COLUMNS: usize = 80;
/// The indentation of the last lines.
const INDENT: usize = 9;

/// Checks the directory and reports the results; returns the exit code.
pub(super) fn run<W: Write>(args: &VerifyArgs, out: &mut Printer<W>) -> Result<u8, LogError> {
    let inspector = open_inspector(&args.dir)?;
    let bar = progress::byte_progress_bar("reading", inspector.bytes().ok());
    let read = bar.clone();
    let inspector = inspector.with_progress(move |bytes| read.inc(bytes));
    let inspection = inspector.inspect()?;
    let Some(verdict) = Verdict::from_inspection(&inspection) else {
        return Err(no_log_error(&args.dir));
    };
    let accepted = match &inspection.start {
        RecoveryOutcome::Refuse(OpenError::Corrupt { .. }) => {
            inspector.accepting_data_loss().inspect().ok()
        }
        _ => None,
    };
    bar.finish_and_clear();
    let accepted = accepted.and_then(|inspection| match inspection.start {
        RecoveryOutcome::Open(forecast) => Some(forecast),
        _ => None,
    });
    let found = Findings { inspection: &inspection, verdict, accepted: accepted.as_deref() };
    match args.output {
        Output::Json => out.print_json(&found.json_report())?,
        Output::Text => found.print(out)?,
    }
    Ok(verdict.exit_code())
}

/// The result of an inspection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Sound,
    Torn,
    Damaged,
    #[serde(rename = "limping")]
    Degraded,
    Refused,
    Unreadable,
}

impl Verdict {
    /// `None` if there is no log.
    fn from_inspection(inspection: &Inspection) -> Option<Self> {
        Some(match &inspection.start {
            RecoveryOutcome::Refuse(error) if error.is_disk_failure() => Self::Unreadable,
            RecoveryOutcome::Refuse(_) => Self::Refused,
            RecoveryOutcome::Open(_) if stored_verdict(inspection).is_some() => Self::Refused,
            RecoveryOutcome::Open(forecast) if forecast.report.degraded => Self::Degraded,
            RecoveryOutcome::Open(_) if !inspection.is_sound() => Self::Damaged,
            RecoveryOutcome::Open(forecast) if forecast.report.torn_bytes > 0 => Self::Torn,
            RecoveryOutcome::Open(_) => Self::Sound,
            _ => return None,
        })
    }

    fn exit_code(self) -> u8 {
        match self {
            Self::Sound | Self::Torn => 0,
            Self::Damaged | Self::Degraded | Self::Refused => REFUSED_FOR_SAFETY,
            Self::Unreadable => DISK_FAILURE,
        }
    }

    fn text(self) -> &'static str {
        match self {
            Self::Sound => "sound",
            Self::Torn => {
                "sound, with a torn write at its end, which a power cut or a kill leaves behind"
            }
            Self::Damaged => "damaged, but nothing is lost that is still needed",
            Self::Degraded => {
                "damaged, and entries are lost here that this node may have acknowledged"
            }
            Self::Refused => "a node cannot start on this",
            Self::Unreadable => "not all of it can be read",
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Self::Sound | Self::Torn => "nothing",
            Self::Damaged => {
                "start the node, it repairs this by itself; then check the disk (kernel log, SMART): \
                 something that was written has changed"
            }
            Self::Degraded => {
                "keep a copy of the directory, then start the node while the others have a \
                 leader: the leader sends the lost entries; and check the disk (kernel log, SMART): something that was \
                 written has changed"
            }
            Self::Refused => "keep a copy of the directory, then do what the message says",
            Self::Unreadable => {
                "check the disk and the permissions; if only some sectors are bad, copy what can be \
                 read and verify the copy"
            }
        }
    }
}

/// The reason for which a marker stops the node as soon as it has opened the log.
fn stored_verdict(inspection: &Inspection) -> Option<&'static str> {
    let RecoveryOutcome::Open(forecast) = &inspection.start else { return None };
    let log = inspection.identity.as_ref()?.identity.directory_id;
    let has = |kind: MarkerKind| {
        let prefix = kind.prefix(log);
        inspection.files.iter().any(|file| file.name.starts_with(&prefix))
    };
    if has(MarkerKind::Contradicted) {
        return Some(
            "a leader lacks entries that this node has committed, so this may be the only copy of \
             acknowledged scores; do not remove the marker. The node's log says how to save them",
        );
    }
    (has(MarkerKind::Superseded) && !forecast.report.joined).then_some(
        "this node has bootstrapped a second cluster, and then met a member of the first. The node's \
         log says what to do",
    )
}

struct Findings<'a> {
    inspection: &'a Inspection,
    verdict: Verdict,
    /// The outcome of a start with `--accept-data-loss`, if only that one would succeed.
    accepted: Option<&'a RecoveryForecast>,
}

impl Findings<'_> {
    fn print<W: Write>(&self, out: &mut Printer<W>) -> io::Result<()> {
        let inspection = self.inspection;
        if let Some(identity) = &inspection.identity {
            let (owner, version) = (&identity.identity, identity.format_version);
            let members = inspection.members.as_ref();
            let members = members.map_or_default(|members| format!(", members {members}"));
            out.print_line(&format!("cluster {:?}, node {}{members}", owner.cluster, owner.node))?;
            out.print_line(&format!("format {version}, directory {:032x}", owner.directory_id))?;
            out.print_line("")?;
        }
        out.print_line(&table::header_row())?;
        for row in inspection.files.iter().filter_map(table::file_row) {
            out.print_line(&row)?;
        }
        out.print_line("")?;
        let refusal = match &inspection.start {
            RecoveryOutcome::Refuse(error) => error.to_string(),
            _ => String::new(),
        };
        let damages = inspection.damages.iter().map(ToString::to_string);
        // The refusal mentions some of them already.
        for damage in damages.filter(|damage| !refusal.contains(damage)) {
            out.print_wrapped("damage", INDENT, &damage, COLUMNS)?;
        }
        for (label, told) in self.summary_lines() {
            out.print_wrapped(label, INDENT, &told, COLUMNS)?;
        }
        Ok(())
    }

    fn summary_lines(&self) -> Vec<(&'static str, String)> {
        let mut words = vec![("verdict", self.verdict.text().to_owned())];
        match &self.inspection.start {
            RecoveryOutcome::Open(forecast) => {
                words.push(("start", describe_recovery(forecast)));
                words.extend(
                    stored_verdict(self.inspection).map(|why| ("", format!("and stops: {why}"))),
                );
                for (action, told) in [
                    (RecoveryAction::Quarantined, "sets aside, as .broken:"),
                    (RecoveryAction::Removed, "removes"),
                ] {
                    let files = self.inspection.files.iter().filter(|file| file.action == action);
                    let names: Vec<_> = files.map(|file| file.name.as_str()).collect();
                    if !names.is_empty() {
                        words.push(("", format!("{told} {}", names.join(", "))));
                    }
                }
            }
            RecoveryOutcome::Refuse(error) => words.push(("start", format!("is refused: {error}"))),
            // Without a log there is no verdict.
            _ => {}
        }
        if let Some(forecast) = self.accepted {
            let what = describe_recovery(forecast);
            words.push(("", format!("with --accept-data-loss it {what}")));
        }
        words.push(("to do", self.verdict.advice().to_owned()));
        words
    }

    fn json_report(&self) -> Report<'_> {
        let inspection = self.inspection;
        let start = match &inspection.start {
            RecoveryOutcome::Open(forecast) => match stored_verdict(inspection) {
                Some(why) => StartField::Refused { message: why.to_owned() },
                None => StartField::Opens(ForecastField::from_forecast(forecast)),
            },
            RecoveryOutcome::Refuse(error) => StartField::Refused { message: error.to_string() },
            _ => StartField::Begins,
        };
        Report {
            kind: "verification",
            verdict: self.verdict,
            exit_code: self.verdict.exit_code(),
            advice: self.verdict.advice(),
            start,
            with_accept_data_loss: self.accepted.map(ForecastField::from_forecast),
            damages: inspection.damages.iter().map(DamageField::from_damage).collect(),
            cluster: inspection.identity.as_ref().map(|it| it.identity.cluster.as_str()),
            node: inspection.identity.as_ref().map(|it| it.identity.node.get()),
            directory: inspection
                .identity
                .as_ref()
                .map(|it| format!("{:032x}", it.identity.directory_id)),
            format_version: inspection.identity.as_ref().map(|it| it.format_version),
            members: inspection.members.as_ref().map(MembersField::from_membership),
            files: inspection.files.iter().map(FileField::from_summary).collect(),
        }
    }
}

/// A sentence that follows on "a start".
fn describe_recovery(forecast: &RecoveryForecast) -> String {
    let RecoveryForecast { report, hard_state, lost, base, last, snapshot, .. } = forecast;
    let vote = Record::HardState(*hard_state);
    if report.created {
        return "goes on with the first start, which was cut short: the log begins anew, and nothing had \
                been promised"
            .to_owned();
    }
    let mut clauses = Vec::new();
    if report.torn_bytes > 0 {
        let bytes = pluralize(report.torn_bytes, "byte");
        clauses.push(format!("drops a torn write of {bytes}, which was never acknowledged"));
    }
    let entries = match report.entries {
        1 => "1 entry".to_owned(),
        entries => format!("{entries} entries"),
    };
    let kept = format!("{vote} and {entries} after index {} up to {last}", base.index);
    let from = |snapshot: &Snapshot| format!(", with the snapshot {}", snapshot.id());
    let snapshot_told = snapshot.as_ref().map_or_default(from);
    if report.degraded && *lost == LogPosition::ZERO {
        clauses.push(format!("keeps {kept}{snapshot_told}, and drops what followed"));
    } else if report.degraded {
        clauses.push(format!(
            "comes back limping with {kept}{snapshot_told}; what it had up to {lost} may be \
             lost, so until a leader has sent these entries, it cannot lead, and votes only for nodes that have them"
        ));
    } else if forecast.begins_behind_snapshot {
        clauses.push(format!("continues after the snapshot, which replaces the log, with {kept}"));
    } else {
        clauses.push(format!("opens the log with {kept}{snapshot_told}"));
        if *lost != LogPosition::ZERO && last < lost {
            clauses.push(format!(
                "goes on limping, since entries up to {lost} may have been lost in an earlier repair"
            ));
        }
    }
    clauses.join("; ")
}

/// A verification for programs.
#[derive(Serialize)]
struct Report<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    verdict: Verdict,
    exit_code: u8,
    advice: &'static str,
    start: StartField,
    with_accept_data_loss: Option<ForecastField>,
    damages: Vec<DamageField<'a>>,
    cluster: Option<&'a str>,
    node: Option<u64>,
    directory: Option<String>,
    format_version: Option<u32>,
    members: Option<MembersField>,
    files: Vec<FileField<'a>>,
}

/// The outcome that recovery would have.
#[derive(Serialize)]
#[serde(tag = "does", rename_all = "snake_case")]
enum StartField {
    Begins,
    Opens(ForecastField),
    Refused { message: String },
}

#[derive(Serialize)]
struct ForecastField {
    #[serde(rename = "limping")]
    degraded: bool,
    begins_behind_snapshot: bool,
    torn_bytes: u64,
    entries: u64,
    term: u64,
    voted_for: Option<u64>,
    base_index: u64,
    base_term: u64,
    last_index: u64,
    last_term: u64,
    lost_index: u64,
    lost_term: u64,
    snapshot_index: Option<u64>,
}

impl ForecastField {
    fn from_forecast(forecast: &RecoveryForecast) -> Self {
        Self {
            degraded: forecast.report.degraded,
            begins_behind_snapshot: forecast.begins_behind_snapshot,
            torn_bytes: forecast.report.torn_bytes,
            entries: forecast.report.entries,
            term: forecast.hard_state.term.0,
            voted_for: forecast.hard_state.voted_for.map(NodeId::get),
            base_index: forecast.base.index.0,
            base_term: forecast.base.term.0,
            last_index: forecast.last.index.0,
            last_term: forecast.last.term.0,
            lost_index: forecast.lost.index.0,
            lost_term: forecast.lost.term.0,
            snapshot_index: forecast.snapshot.as_ref().map(|snapshot| snapshot.index().0),
        }
    }
}

#[derive(Serialize)]
struct DamageField<'a> {
    file: &'a str,
    offset: u64,
    what: &'a str,
}

impl<'a> DamageField<'a> {
    fn from_damage(damage: &'a Damage) -> Self {
        let Damage { file, offset, what } = damage;
        Self { file, offset: *offset, what }
    }
}
