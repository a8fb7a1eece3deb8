//! Parses an envelope in the notation of the core, for messages that scripts make up.

use bytes::Bytes;
use raft_core::{
    AppendOutcome, Ballot, BallotKind, DiskEpoch, Entry, Envelope, GroupId, LogBase, LogIndex,
    LogPosition, Membership, Message, NodeId, Payload, RequestId, Round, Snapshot, SnapshotId,
    Term, Timestamp,
};

/// Parses `n2@1 → n1 RequestVote last=0@0`. Fields that the notation omits can be added anywhere:
/// `group=N` and `incarnation=N` (0 by default); `life=N` and `campaign=N` of the request in votes
/// and read indexes (1 by default); `digest=N` and `membership_index=N` of a snapshot (0 by
/// default).
pub fn parse_envelope(text: &str) -> Result<Envelope, String> {
    let text = text.trim();
    let (plain, extra) = split_extra_fields(text);
    let words: Vec<&str> = plain.split_whitespace().collect();
    let [from, "→", to, name, rest @ ..] = words.as_slice() else {
        return Err(format!("a message is like `n2@1 → n1 RequestVote last=0@0`, not `{text}`"));
    };
    let (from, term) = from.split_once('@').ok_or("the sender is like n2@1")?;
    let boot_id = parse_extra_field(&extra, "life")?.unwrap_or(1);
    let campaign =
        RequestId { boot_id, number: parse_extra_field(&extra, "campaign")?.unwrap_or(1) };
    let envelope = Envelope {
        group: GroupId(parse_extra_field(&extra, "group")?.unwrap_or(0)),
        from: parse_node(from)?,
        to: parse_node(to)?,
        term: Term(parse_number(term)?),
        disk_epoch: DiskEpoch(parse_extra_field(&extra, "incarnation")?.unwrap_or(0)),
        message: parse_message(
            name,
            rest,
            &ExtraFields {
                campaign,
                digest: parse_extra_field(&extra, "digest")?.unwrap_or(0).into(),
                membership_index: LogIndex(
                    parse_extra_field(&extra, "membership_index")?.unwrap_or(0),
                ),
            },
        )?,
    };
    if envelope.to_string() != plain {
        return Err(format!("`{plain}` reads as `{envelope}`"));
    }
    Ok(envelope)
}

const EXTRA: [&str; 6] = ["group", "life", "campaign", "incarnation", "digest", "membership_index"];

/// The fields that the notation omits.
struct ExtraFields {
    campaign: RequestId,
    digest: u128,
    membership_index: LogIndex,
}

/// Separates the message in the core's notation from the added fields.
fn split_extra_fields(text: &str) -> (String, Vec<&str>) {
    let (extra, plain): (Vec<&str>, Vec<&str>) = text.split_whitespace().partition(|word| {
        EXTRA.iter().any(|key| word.split_once('=').is_some_and(|(name, _)| name == *key))
    });
    (plain.join(" "), extra)
}

fn parse_extra_field(extra: &[&str], key: &str) -> Result<Option<u64>, String> {
    let value = extra.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
    value.map(parse_number).transpose()
}

fn parse_message(name: &str, rest: &[&str], extra: &ExtraFields) -> Result<Message, String> {
    Ok(match name {
        "AppendEntries" | "AppendEntriesReply" => parse_replication(name, rest)?,
        "ReadIndex" => {
            let ticket = parse_request_id(name, rest, extra)?;
            Message::ReadIndex { ticket, lease: rest.contains(&"lease") }
        }
        "ReadIndexReply" => {
            let ticket = parse_request_id(name, rest, extra)?;
            Message::ReadIndexReply { ticket, index: parse_index(name, rest, "index").ok() }
        }
        "InstallSnapshot" | "SnapshotRequest" | "SnapshotChunk" => {
            parse_snapshot(name, rest, extra)?
        }
        "TimeoutNow" => Message::TimeoutNow,
        _ => parse_election(name, rest, extra)?,
    })
}

fn parse_election(name: &str, rest: &[&str], extra: &ExtraFields) -> Result<Message, String> {
    let (kind, is_reply) = match name.strip_suffix("Reply") {
        Some(kind) => (kind, true),
        None => (name, false),
    };
    let kind = match kind {
        "RequestVote" => BallotKind::Vote,
        "PreVote" => BallotKind::PreVote,
        "TransferVote" => BallotKind::Transfer,
        _ => return Err(format!("there is no message {name}")),
    };
    let ballot = Ballot { kind, campaign: extra.campaign };
    if is_reply {
        return Ok(Message::RequestVoteReply { ballot, granted: rest.contains(&"granted") });
    }
    Ok(Message::RequestVote { ballot, last: parse_position(find_field(name, rest, "last")?)? })
}

fn parse_replication(name: &str, rest: &[&str]) -> Result<Message, String> {
    let round = Round(parse_number(find_field(name, rest, "round")?)?);
    if name == "AppendEntries" {
        return Ok(Message::AppendEntries {
            prev: parse_position(find_field(name, rest, "prev")?)?,
            entries: parse_entries(rest)?.into(),
            commit: parse_index(name, rest, "commit")?,
            round,
        });
    }
    let outcome = if rest.contains(&"refused") {
        let hint = parse_position(find_field(name, rest, "hint")?)?;
        AppendOutcome::Refused { prev: parse_index(name, rest, "prev")?, hint }
    } else {
        let durable = parse_index(name, rest, "durable")?;
        let received = parse_index(name, rest, "received").unwrap_or(durable);
        AppendOutcome::Accepted { durable, received }
    };
    Ok(Message::AppendEntriesReply { round, outcome })
}

fn parse_snapshot(name: &str, rest: &[&str], extra: &ExtraFields) -> Result<Message, String> {
    let Some((id, rest)) = rest.split_first() else {
        return Err(format!("{name} needs a snapshot such as 8@2/38"));
    };
    let (at, length) = id.split_once('/').ok_or("a snapshot is like 8@2/38")?;
    let (at, length, digest) = (parse_position(at)?, parse_number(length)?, extra.digest);
    if name == "InstallSnapshot" {
        let base = LogBase {
            position: at,
            timestamp: Timestamp(0),
            membership: parse_membership(&rest.join(" "))?,
            membership_index: extra.membership_index,
        };
        return Ok(Message::InstallSnapshot { snapshot: Snapshot { base, length, digest } });
    }
    let snapshot = SnapshotId { position: at, length, digest };
    let offset = parse_number(find_field(name, rest, "offset")?)?;
    if name == "SnapshotRequest" {
        return Ok(Message::SnapshotRequest { snapshot, offset });
    }
    let bytes = if rest.contains(&"gone") {
        None
    } else {
        let count = parse_number(find_field(name, rest, "bytes")?)?;
        Some(vec![0; usize::try_from(count).map_err(|error| error.to_string())?].into())
    };
    Ok(Message::SnapshotChunk { snapshot, offset, bytes })
}

fn find_field<'a>(name: &str, rest: &[&'a str], key: &str) -> Result<&'a str, String> {
    let value = rest.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
    value.ok_or_else(|| format!("{name} needs {key}="))
}

fn parse_index(name: &str, rest: &[&str], key: &str) -> Result<LogIndex, String> {
    find_field(name, rest, key).and_then(parse_number).map(LogIndex)
}

fn parse_request_id(name: &str, rest: &[&str], extra: &ExtraFields) -> Result<RequestId, String> {
    let ticket = rest.first().and_then(|word| word.strip_prefix('#'));
    let number = parse_number(ticket.ok_or_else(|| format!("{name} needs #NUMBER"))?)?;
    Ok(RequestId { boot_id: extra.campaign.boot_id, number })
}

/// Parses `{n1 n2 from n1 n3 learning n4}`.
pub fn parse_membership(text: &str) -> Result<Membership, String> {
    let inner = text.strip_prefix('{').and_then(|text| text.strip_suffix('}'));
    let mut lists = [Vec::new(), Vec::new(), Vec::new()];
    let mut list = 0;
    for word in inner.ok_or("members are like {n1 n2}")?.split_whitespace() {
        match word {
            "from" => list = 1,
            "learning" => list = 2,
            id => lists[list].push(parse_node(id)?),
        }
    }
    let [voters, outgoing, learners] = lists;
    Membership::from_parts(voters, outgoing, learners).map_err(|error| error.to_string())
}

/// Parses `[1@1 2@1=a 3@1={n1 n2}]` at the end of a message.
fn parse_entries(words: &[&str]) -> Result<Vec<Entry>, String> {
    let start =
        words.iter().position(|word| word.starts_with('[')).ok_or("entries are like [1@1]")?;
    let text = words[start..].join(" ");
    let mut rest = text.trim_matches(['[', ']']);
    let mut entries = Vec::new();
    while !rest.is_empty() {
        // A space within braces separates members, not entries.
        let mut depth = 0;
        let end = rest.find(|letter| {
            depth += i32::from(letter == '{') - i32::from(letter == '}');
            letter == ' ' && depth == 0
        });
        let (first, others) = rest.split_at(end.unwrap_or(rest.len()));
        entries.push(parse_entry(first)?);
        rest = others.trim_start();
    }
    Ok(entries)
}

fn parse_entry(text: &str) -> Result<Entry, String> {
    let (at, payload) = match text.split_once('=') {
        Some((at, members)) if members.starts_with('{') => {
            (at, Payload::Membership(parse_membership(members)?))
        }
        Some((at, command)) => (at, Payload::Command(Bytes::copy_from_slice(command.as_bytes()))),
        None => (text, Payload::Noop),
    };
    let LogPosition { term, index } = parse_position(at)?;
    Ok(Entry { index, term, timestamp: Timestamp(0), payload })
}

fn parse_position(text: &str) -> Result<LogPosition, String> {
    let (index, term) = text.split_once('@').ok_or_else(|| format!("no position: {text}"))?;
    Ok(LogPosition::new(Term(parse_number(term)?), LogIndex(parse_number(index)?)))
}

fn parse_node(text: &str) -> Result<NodeId, String> {
    let id = text.strip_prefix('n').map(parse_number).transpose()?.and_then(NodeId::new);
    id.ok_or_else(|| format!("a node is like n1, not {text}"))
}

fn parse_number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|error| format!("{text:?}: {error}"))
}
