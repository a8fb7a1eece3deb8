//! Records as lines, of text or of JSON.

use leaderboard_app_http::hex;
use leaderboard_app_state::text::format_timestamp;
use raft_core::{Entry, HardState, LogBase, LogIndex, Membership, NodeId, Payload};
use raft_wal::inspect::{LocatedRecord, Record};
use serde::Serialize;

use super::commands::{self, CommandField};

/// The index that a record is about; `None` for votes and seals.
pub(super) fn record_index(record: &Record) -> Option<LogIndex> {
    match record {
        Record::Entry(entry) => Some(entry.index),
        Record::Truncate(from) => Some(*from),
        Record::Reset(base) | Record::Compacted(base) => Some(base.position.index),
        Record::HardState(_) | Record::Seal(_) => None,
    }
}

/// A record for people: its position and its content, with commands decoded.
pub(super) fn format_record(located: &LocatedRecord) -> String {
    let LocatedRecord { offset, group, record } = located;
    // A node with a single Raft group uses group 0, which need not be shown.
    let group = if group.0 == 0 { String::new() } else { format!("{group} ") };
    let what = match record {
        Record::Entry(entry) => {
            let Entry { timestamp, payload, .. } = entry;
            let position = entry.position().to_string();
            // A leader's first entry repeats the timestamp before it, which is 0 in a new log.
            let time =
                if timestamp.0 == 0 { "-".to_owned() } else { format_timestamp(timestamp.0) };
            format!("{position:<9}  {time:<24}  {}", payload_text(payload))
        }
        other => other.to_string(),
    };
    format!("{offset:>8}  {group}{what}")
}

fn payload_text(payload: &Payload) -> String {
    match payload {
        Payload::Noop => "no-op".to_owned(),
        Payload::Membership(membership) => format!("members {membership}"),
        Payload::Command(bytes) => commands::format_command(bytes),
    }
}

/// A record for programs.
#[derive(Serialize)]
pub(super) struct RecordLine<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    segment: &'a str,
    offset: u64,
    group: u64,
    #[serde(flatten)]
    what: RecordFields,
}

#[derive(Serialize)]
#[serde(untagged)]
enum RecordFields {
    Vote { term: u64, voted_for: Option<u64> },
    Truncate { from: u64 },
    Seal { next: u64 },
    Base { index: u64, term: u64, timestamp_ms: u64, members: MembersField },
    Entry(EntryFields),
}

#[derive(Serialize)]
struct EntryFields {
    index: u64,
    term: u64,
    timestamp_ms: u64,
    #[serde(flatten)]
    payload: PayloadFields,
}

#[derive(Serialize)]
#[serde(untagged)]
enum PayloadFields {
    Noop {},
    Members { members: MembersField },
    Command { bytes: u64, command: CommandField },
    Unknown { bytes: u64, command: (), hex: String, error: String },
}

/// Members, by their numbers.
#[derive(Serialize)]
pub(super) struct MembersField {
    voters: Vec<u64>,
    /// The voters of the old configuration, during a joint one.
    outgoing: Vec<u64>,
    learners: Vec<u64>,
}

impl MembersField {
    pub(super) fn from_membership(membership: &Membership) -> Self {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|id| id.get()).collect();
        Self {
            voters: ids(membership.voters()),
            outgoing: ids(membership.outgoing()),
            learners: ids(membership.learners()),
        }
    }
}

impl<'a> RecordLine<'a> {
    pub(super) fn from_record(segment: &'a str, located: LocatedRecord) -> Self {
        let LocatedRecord { offset, group, record } = located;
        let (kind, what) = match record {
            Record::HardState(HardState { term, voted_for }) => {
                let voted_for = voted_for.map(NodeId::get);
                ("vote", RecordFields::Vote { term: term.0, voted_for })
            }
            Record::Truncate(from) => ("truncate", RecordFields::Truncate { from: from.0 }),
            Record::Seal(next) => ("seal", RecordFields::Seal { next }),
            Record::Reset(base) => ("snapshot_installed", RecordFields::from_base(&base)),
            Record::Compacted(base) => ("compacted", RecordFields::from_base(&base)),
            Record::Entry(entry) => {
                let (kind, fields) = entry_fields(entry);
                (kind, RecordFields::Entry(fields))
            }
        };
        Self { kind, segment, offset, group: group.0, what }
    }
}

impl RecordFields {
    fn from_base(base: &LogBase) -> Self {
        Self::Base {
            index: base.position.index.0,
            term: base.position.term.0,
            timestamp_ms: base.timestamp.0,
            members: MembersField::from_membership(&base.membership),
        }
    }
}

fn entry_fields(entry: Entry) -> (&'static str, EntryFields) {
    let Entry { index, term, timestamp, payload } = entry;
    let (kind, payload) = match payload {
        Payload::Noop => ("noop", PayloadFields::Noop {}),
        Payload::Membership(membership) => (
            "members",
            PayloadFields::Members { members: MembersField::from_membership(&membership) },
        ),
        Payload::Command(bytes) => {
            let length = bytes.len() as u64;
            let payload = match CommandField::decode(&bytes) {
                Ok(command) => PayloadFields::Command { bytes: length, command },
                Err(error) => PayloadFields::Unknown {
                    bytes: length,
                    command: (),
                    hex: hex::encode(&bytes),
                    error: error.to_string(),
                },
            };
            ("command", payload)
        }
    };
    (kind, EntryFields { index: index.0, term: term.0, timestamp_ms: timestamp.0, payload })
}
