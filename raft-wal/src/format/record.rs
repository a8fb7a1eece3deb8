//! One record of a batch: 48 bytes of header, then its payload, padded to 8 bytes.

use std::fmt;

use bytes::Bytes;
use raft_core::{
    DirectoryId, Entry, GroupId, HardState, LogBase, LogIndex, LogPosition, Membership, NodeId,
    Payload, Term, Timestamp,
};

use super::{Aligned, checksum_seed, put_u32, put_u64, round_up, u32_at, u64_at};

pub(crate) const RECORD_HEADER_BYTES: usize = 48;

const KIND_HARD_STATE: u8 = 1;
const KIND_TRUNCATE: u8 = 2;
const KIND_NOOP: u8 = 3;
const KIND_COMMAND: u8 = 4;
const KIND_MEMBERSHIP: u8 = 5;
const KIND_SEAL: u8 = 6;
const KIND_RESET: u8 = 7;
const KIND_COMPACTED: u8 = 8;

const AT_KIND: usize = 0;
const AT_PAYLOAD_BYTES: usize = 4;
const AT_GROUP: usize = 8;
const AT_INDEX: usize = 16;
const AT_TERM: usize = 24;
const AT_TIMESTAMP: usize = 32;
const AT_PAYLOAD_CRC: usize = 40;
const AT_HEADER_CRC: usize = 44;

/// A record of the log.
///
/// Its `Display` is the notation of [`raft_core`]: `term=3 vote=n1`, `truncate_from=5`, `5@3=command`,
/// `snapshot=8@2`, `compacted=8@2`, `sealed next=7`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The new term and vote.
    HardState(HardState),
    /// Removes the entries from this index on.
    Truncate(LogIndex),
    /// Appends an entry.
    Entry(Entry),
    /// Ends the segment. The segment with this number follows, and is durable.
    Seal(u64),
    /// Snapshot install: a snapshot replaced the whole log, which continues after this base.
    Reset(LogBase),
    /// The log up to this base is not needed, as soon as there are enough snapshots.
    Compacted(LogBase),
}

/// The length of a record with a payload of this length.
pub(crate) const fn record_encoded_len(payload: u64) -> u64 {
    RECORD_HEADER_BYTES as u64 + round_up(payload, 8)
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HardState(HardState { term, voted_for: Some(node) }) => {
                write!(f, "term={term} vote={node}")
            }
            Self::HardState(HardState { term, voted_for: None }) => {
                write!(f, "term={term} vote=none")
            }
            Self::Truncate(from) => write!(f, "truncate_from={from}"),
            Self::Entry(entry) => write!(f, "{entry}"),
            Self::Seal(next) => write!(f, "sealed next={next}"),
            Self::Reset(LogBase { position, membership, .. }) => {
                write!(f, "snapshot={position} members={membership}")
            }
            Self::Compacted(LogBase { position, .. }) => write!(f, "compacted={position}"),
        }
    }
}

impl Record {
    pub(crate) fn is_seal(&self) -> bool {
        matches!(self, Self::Seal(_))
    }

    /// The members, if the record changes them.
    pub(crate) fn membership_change(&self) -> Option<&Membership> {
        match self {
            Self::Entry(Entry { payload: Payload::Membership(members), .. }) => Some(members),
            Self::Reset(base) => Some(&base.membership),
            _ => None,
        }
    }

    /// The length of the record in a batch.
    pub(crate) fn encoded_len(&self) -> u64 {
        match self {
            Self::HardState(_) | Self::Seal(_) => record_encoded_len(8),
            Self::Truncate(_) => record_encoded_len(0),
            Self::Entry(entry) => entry_encoded_len(entry),
            Self::Reset(base) | Self::Compacted(base) => log_base_encoded_len(base),
        }
    }
}

pub(crate) fn log_base_encoded_len(base: &LogBase) -> u64 {
    record_encoded_len(8 + membership_encoded_len(&base.membership) as u64)
}

pub(crate) fn entry_encoded_len(entry: &Entry) -> u64 {
    record_encoded_len(match &entry.payload {
        Payload::Noop => 0,
        Payload::Command(command) => command.len() as u64,
        Payload::Membership(membership) => membership_encoded_len(membership) as u64,
    })
}

/// The fields of a record header, without length, group and checksums.
struct HeaderFields {
    kind: u8,
    index: LogIndex,
    term: Term,
    timestamp: Timestamp,
}

/// The seed of a record's checksums, apart from its offset.
#[derive(Clone, Copy)]
pub(crate) struct ChecksumSeed {
    pub(crate) salt: u64,
    pub(crate) chain: u32,
}

/// Appends a vote record. In all these functions `offset` is the offset of the end of `out` in the
/// segment.
pub(crate) fn put_hard_state(
    out: &mut Vec<u8>,
    salting: ChecksumSeed,
    offset: u64,
    group: GroupId,
    state: HardState,
) {
    let vote = state.voted_for.map_or(0, NodeId::get).to_le_bytes();
    let fields = HeaderFields { term: state.term, ..HeaderFields::with_kind(KIND_HARD_STATE) };
    put_record(out, salting, offset, group, &fields, &vote);
}

pub(crate) fn put_truncate(
    out: &mut Vec<u8>,
    salting: ChecksumSeed,
    offset: u64,
    group: GroupId,
    from: LogIndex,
) {
    let fields = HeaderFields { index: from, ..HeaderFields::with_kind(KIND_TRUNCATE) };
    put_record(out, salting, offset, group, &fields, &[]);
}

pub(crate) fn put_entry(
    out: &mut Vec<u8>,
    salting: ChecksumSeed,
    offset: u64,
    group: GroupId,
    entry: &Entry,
) {
    let Entry { index, term, timestamp, payload } = entry;
    let fields = |kind| HeaderFields { kind, index: *index, term: *term, timestamp: *timestamp };
    match payload {
        Payload::Noop => put_record(out, salting, offset, group, &fields(KIND_NOOP), &[]),
        Payload::Command(command) => {
            put_record(out, salting, offset, group, &fields(KIND_COMMAND), command);
        }
        Payload::Membership(membership) => {
            let encoded = encode_membership(membership);
            put_record(out, salting, offset, group, &fields(KIND_MEMBERSHIP), &encoded);
        }
    }
}

/// Appends the record that a snapshot replaced the log.
pub(crate) fn put_snapshot_reset_record(
    out: &mut Vec<u8>,
    salting: ChecksumSeed,
    offset: u64,
    group: GroupId,
    base: &LogBase,
) {
    put_log_base_record(out, salting, offset, group, (KIND_RESET, base));
}

/// Appends the record that the log up to a base is not needed.
pub(crate) fn put_compaction_record(
    out: &mut Vec<u8>,
    salting: ChecksumSeed,
    offset: u64,
    group: GroupId,
    base: &LogBase,
) {
    put_log_base_record(out, salting, offset, group, (KIND_COMPACTED, base));
}

fn put_log_base_record(
    out: &mut Vec<u8>,
    salting: ChecksumSeed,
    offset: u64,
    group: GroupId,
    (kind, base): (u8, &LogBase),
) {
    let LogBase { position, timestamp, membership, membership_index } = base;
    let fields =
        HeaderFields { kind, index: position.index, term: position.term, timestamp: *timestamp };
    let mut payload = membership_index.0.to_le_bytes().to_vec();
    payload.extend_from_slice(&encode_membership(membership));
    put_record(out, salting, offset, group, &fields, &payload);
}

pub(crate) fn put_seal(
    out: &mut Vec<u8>,
    salting: ChecksumSeed,
    offset: u64,
    group: GroupId,
    next: u64,
) {
    put_record(
        out,
        salting,
        offset,
        group,
        &HeaderFields::with_kind(KIND_SEAL),
        &next.to_le_bytes(),
    );
}

impl HeaderFields {
    fn with_kind(kind: u8) -> Self {
        Self {
            kind,
            index: LogIndex::default(),
            term: Term::default(),
            timestamp: Timestamp::default(),
        }
    }
}

fn put_record(
    out: &mut Vec<u8>,
    salting: ChecksumSeed,
    offset: u64,
    group: GroupId,
    fields: &HeaderFields,
    payload: &[u8],
) {
    let seed = checksum_seed(salting.salt, offset, salting.chain);
    let mut aligned = Aligned([0; RECORD_HEADER_BYTES]);
    let header = &mut aligned.0;
    header[AT_KIND] = fields.kind;
    let length = u32::try_from(payload.len()).expect("the log bounds a batch far below 4 GiB");
    put_u32(header, AT_PAYLOAD_BYTES, length);
    put_u64(header, AT_GROUP, group.0);
    put_u64(header, AT_INDEX, fields.index.0);
    put_u64(header, AT_TERM, fields.term.0);
    put_u64(header, AT_TIMESTAMP, fields.timestamp.0);
    put_u32(header, AT_PAYLOAD_CRC, crc32c::crc32c_append(seed, payload));
    let crc = crc32c::crc32c_append(seed, &header[..AT_HEADER_CRC]);
    put_u32(header, AT_HEADER_CRC, crc);
    out.extend_from_slice(header);
    out.extend_from_slice(payload);
    out.resize(out.len().next_multiple_of(8), 0);
}

/// Reads the record at `at` of `body`, the unscrambled records of a batch. `offset` is the offset
/// of the record in the segment. Returns it with its group and the start of the next record.
///
/// # Errors
/// The fault, with the position of the entry if the record's header is intact.
pub(crate) fn read_record(
    body: &Bytes,
    at: usize,
    salting: ChecksumSeed,
    offset: u64,
) -> Result<(GroupId, Record, usize), String> {
    let seed = checksum_seed(salting.salt, offset, salting.chain);
    let rest = &body[at..];
    let Some(header) = rest.get(..RECORD_HEADER_BYTES) else {
        return Err("a record's header is cut off".to_owned());
    };
    if crc32c::crc32c_append(seed, &header[..AT_HEADER_CRC]) != u32_at(header, AT_HEADER_CRC) {
        return Err("a record's header does not match its checksum".to_owned());
    }
    let position = || format!("{}@{}", u64_at(header, AT_INDEX), u64_at(header, AT_TERM));
    let length = u32_at(header, AT_PAYLOAD_BYTES) as usize;
    // Check the length before using it.
    if length > rest.len() - RECORD_HEADER_BYTES {
        return Err(format!("the payload of the record of {} is cut off", position()));
    }
    let start = at + RECORD_HEADER_BYTES;
    let payload = body.slice(start..start + length);
    if crc32c::crc32c_append(seed, &payload) != u32_at(header, AT_PAYLOAD_CRC) {
        let position = position();
        return Err(format!("the payload of the record of {position} does not match its checksum"));
    }
    let record = parse_record(header, payload).ok_or_else(|| {
        format!("the record of {} has a valid checksum and no meaning", position())
    })?;
    let next = (start + length).next_multiple_of(8).min(body.len());
    Ok((GroupId(u64_at(header, AT_GROUP)), record, next))
}

/// Interprets a record with valid checksums, if it has a meaning.
fn parse_record(header: &[u8], payload: Bytes) -> Option<Record> {
    let index = LogIndex(u64_at(header, AT_INDEX));
    let term = Term(u64_at(header, AT_TERM));
    let timestamp = Timestamp(u64_at(header, AT_TIMESTAMP));
    let entry = |payload| Record::Entry(Entry { index, term, timestamp, payload });
    let base = |payload: &Bytes| {
        let position = LogPosition::new(term, index);
        let membership_index = LogIndex(u64_at(payload.get(..8)?, 0));
        let membership = decode_membership(&payload[8..])?;
        Some(LogBase { position, timestamp, membership, membership_index })
    };
    match header[AT_KIND] {
        KIND_HARD_STATE if payload.len() == 8 => {
            let voted_for = NodeId::new(u64_at(&payload, 0));
            Some(Record::HardState(HardState { term, voted_for }))
        }
        KIND_TRUNCATE if payload.is_empty() => Some(Record::Truncate(index)),
        KIND_NOOP if payload.is_empty() => Some(entry(Payload::Noop)),
        KIND_COMMAND => Some(entry(Payload::Command(payload))),
        KIND_MEMBERSHIP => Some(entry(Payload::Membership(decode_membership(&payload)?))),
        KIND_SEAL if payload.len() == 8 => Some(Record::Seal(u64_at(&payload, 0))),
        KIND_RESET => Some(Record::Reset(base(&payload)?)),
        KIND_COMPACTED => Some(Record::Compacted(base(&payload)?)),
        _ => None,
    }
}

/// The length of a directory id.
const DIRECTORY_BYTES: usize = 16;

pub(crate) fn membership_encoded_len(membership: &Membership) -> usize {
    let lists = [membership.voters(), membership.outgoing(), membership.learners()];
    let names = if has_directory_ids(membership) { 1 + membership.nodes().count() } else { 0 };
    16 + 8 * lists.iter().map(|list| list.len()).sum::<usize>() + DIRECTORY_BYTES * names
}

/// Whether the membership has any directory ids.
fn has_directory_ids(membership: &Membership) -> bool {
    let mut nodes = membership.nodes();
    membership.cluster().is_some() || nodes.any(|id| membership.directory(id).is_some())
}

/// Encodes a membership: three counts; a flag for directories; the three lists of node numbers.
/// With the flag follow the directory that names the cluster, and that of each member in order,
/// zero if unknown.
pub(crate) fn encode_membership(membership: &Membership) -> Vec<u8> {
    let lists = [membership.voters(), membership.outgoing(), membership.learners()];
    let mut out = Vec::with_capacity(membership_encoded_len(membership));
    for list in lists {
        let count = u32::try_from(list.len()).expect("memory holds fewer than 2^32 members");
        out.extend_from_slice(&count.to_le_bytes());
    }
    out.extend_from_slice(&u32::from(has_directory_ids(membership)).to_le_bytes());
    for id in lists.into_iter().flatten() {
        out.extend_from_slice(&id.get().to_le_bytes());
    }
    if has_directory_ids(membership) {
        let members = membership.nodes().map(|id| membership.directory(id));
        for name in std::iter::once(membership.cluster()).chain(members) {
            out.extend_from_slice(&name.map_or(0, DirectoryId::get).to_le_bytes());
        }
    }
    out
}

/// Decodes a membership from all of `bytes`.
pub(crate) fn decode_membership(bytes: &[u8]) -> Option<Membership> {
    let (head, ids) = bytes.split_at_checked(16)?;
    let counts = [0, 4, 8].map(|at| u64::from(u32_at(head, at)));
    let length = usize::try_from(8 * counts.iter().sum::<u64>()).ok()?;
    let (ids, names) = ids.split_at_checked(length)?;
    let mut ids = ids.as_chunks::<8>().0.iter().map(|id| NodeId::new(u64_at(id, 0)));
    let mut list = |count: u64| {
        let count = usize::try_from(count).ok()?;
        ids.by_ref().take(count).collect::<Option<Vec<NodeId>>>()
    };
    let (voters, outgoing, learners) = (list(counts[0])?, list(counts[1])?, list(counts[2])?);
    let members = Membership::from_parts(voters, outgoing, learners).ok()?;
    let (names, _) = names.as_chunks::<DIRECTORY_BYTES>();
    let mut names = names.iter().map(|name| DirectoryId::new(u128::from_le_bytes(*name)));
    let cluster = names.next().flatten();
    let directories = members.nodes().zip(names).filter_map(|(id, name)| Some((id, name?)));
    let membership = members.named(cluster, directories);
    // Each membership has exactly one encoding: unsorted or repeated members are invalid.
    (encode_membership(&membership) == bytes).then_some(membership)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node_ids(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().map(|&id| NodeId::new(id).unwrap()).collect()
    }

    #[test]
    fn membership_round_trips_only_in_canonical_encoding() {
        let joint = Membership::from_parts(node_ids(&[1, 2, 3]), node_ids(&[1, 4]), node_ids(&[9]))
            .unwrap();
        let mut bytes = encode_membership(&joint);
        assert_eq!(bytes.len(), membership_encoded_len(&joint));
        assert_eq!(decode_membership(&bytes), Some(joint.clone()));
        bytes.swap(16, 24);
        assert_eq!(decode_membership(&bytes), None, "voters out of order");
        let name = |id, name| Some((NodeId::new(id)?, DirectoryId::new(name)?));
        for named in [
            joint.named(DirectoryId::new(5), []),
            joint.named(DirectoryId::new(5), name(4, u128::MAX).into_iter().chain(name(9, 1))),
            joint.named(None, name(1, 1 << 100)),
        ] {
            let bytes = encode_membership(&named);
            assert_eq!(bytes.len(), membership_encoded_len(&named));
            assert_eq!(decode_membership(&bytes), Some(named));
            assert_eq!(decode_membership(&bytes[..bytes.len() - 8]), None);
        }
        assert_eq!(decode_membership(&bytes[..20]), None);
        assert_eq!(decode_membership(&[0xFF; 16]), None, "counts beyond the bytes");
    }

    #[test]
    fn computed_entry_size_matches_encoding() {
        let salting = ChecksumSeed { salt: 1, chain: 2 };
        for length in [0, 1, 7, 8, 9] {
            let entry = Entry {
                index: LogIndex(1),
                term: Term(1),
                timestamp: Timestamp(0),
                payload: Payload::Command(vec![1; length].into()),
            };
            let mut out = Vec::new();
            put_entry(&mut out, salting, 64, GroupId(3), &entry);
            assert_eq!(out.len() as u64, entry_encoded_len(&entry));
            let (group, record, next) = read_record(&out.into(), 0, salting, 64).unwrap();
            assert_eq!((group, next as u64), (GroupId(3), record.encoded_len()));
            assert_eq!(record, Record::Entry(entry));
        }
    }

    #[test]
    fn truncated_record_error_names_missing_part() {
        let (salting, index, term) = (ChecksumSeed { salt: 1, chain: 2 }, LogIndex(7), Term(3));
        let payload = Payload::Command(vec![1; 100].into());
        let entry = Entry { index, term, timestamp: Timestamp(0), payload };
        let mut out = Vec::new();
        put_entry(&mut out, salting, 64, GroupId(3), &entry);
        let whole = Bytes::from(out);
        for bytes in 0..RECORD_HEADER_BYTES + 100 {
            let error = read_record(&whole.slice(..bytes), 0, salting, 64).unwrap_err();
            let expected = match bytes {
                ..RECORD_HEADER_BYTES => "a record's header is cut off",
                _ => "the payload of the record of 7@3 is cut off",
            };
            assert_eq!(error, expected, "{bytes}");
        }
        // The zeros that fill the last word may be missing.
        let (_, record, next) =
            read_record(&whole.slice(..RECORD_HEADER_BYTES + 100), 0, salting, 64).unwrap();
        assert_eq!((record, next), (Record::Entry(entry), RECORD_HEADER_BYTES + 100));
    }

    #[test]
    fn record_with_wrong_payload_for_kind_is_rejected() {
        let says = |kind: u8, payload: &'static [u8]| {
            let mut header = [0; RECORD_HEADER_BYTES];
            header[AT_KIND] = kind;
            parse_record(&header, Bytes::from_static(payload)).is_some()
        };
        for kind in [KIND_TRUNCATE, KIND_NOOP] {
            assert!(says(kind, &[]) && !says(kind, &[0; 8]), "kind {kind}");
        }
        for kind in [KIND_HARD_STATE, KIND_SEAL] {
            assert!(says(kind, &[0; 8]) && !says(kind, &[]) && !says(kind, &[0; 16]), "{kind}");
        }
        assert!(!says(u8::MAX, &[]), "there is no such kind");
    }
}
