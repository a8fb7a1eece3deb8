//! The header of a segment: the state that is needed to read the segment without those before it.
//!
//! There are two copies, because the vote depends on it: the salt in the header is needed to read
//! the rest of the segment.

use raft_core::{DiskEpoch, HardState, LogBase, LogIndex, LogPosition, NodeId, Term, Timestamp};

use super::record::{decode_membership, encode_membership, membership_encoded_len};
use super::{
    BLOCK_BYTES, is_supported_version, put_u32, put_u64, round_up, scramble, u32_at, u64_at,
};

const MAGIC: &[u8; 8] = b"RAFTWALS";

const AT_VERSION: usize = 8;
const AT_CRC: usize = 12;
const AT_LENGTH: usize = 16;
const AT_MEMBERSHIP_BYTES: usize = 20;
const AT_SALT: usize = 24;
const AT_DIRECTORY: usize = 32;
const AT_ID: usize = 48;
const AT_FIRST_ID: usize = 56;
const AT_PREVIOUS_ID: usize = 64;
const AT_PREVIOUS_END: usize = 72;
const AT_TERM: usize = 80;
const AT_VOTED_FOR: usize = 88;
const AT_BASE_INDEX: usize = 96;
const AT_BASE_TERM: usize = 104;
const AT_BASE_TIMESTAMP: usize = 112;
const AT_PREVIOUS_CHAIN: usize = 120;
const AT_FILE_BLOCKS: usize = 124;
const AT_MEMBERSHIP_INDEX: usize = 128;
const AT_DISK_EPOCH: usize = 136;
const AT_LOST_INDEX: usize = 144;
const AT_LOST_TERM: usize = 152;
/// The header is plain up to this offset, and scrambled after it.
const FIXED_BYTES: usize = 192;

/// The names of all segments begin like this.
pub(crate) const SEGMENT_PREFIX: &str = "segment-";

/// The name of a segment: its base index and its number, both with 20 digits so that they sort.
pub(crate) fn segment_name(base: LogIndex, id: u64) -> String {
    format!("{SEGMENT_PREFIX}{:020}-{id:020}", base.0)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// The format version of the segment.
    pub(crate) version: u32,
    /// The random number of this segment: bytes written for any other segment are not valid here.
    pub(crate) salt: u64,
    /// The directory id.
    pub(crate) directory: u128,
    /// The number of the segment; each new segment of a directory has a greater one.
    pub(crate) id: u64,
    /// The length of the file, in whole blocks. It shows whether the file was truncated.
    pub(crate) file_bytes: u64,
    /// Lowest segment id that this one supersedes: its own, unless it rewrites older segments.
    pub(crate) first_id: u64,
    /// The end of the previous segment; `None` for the first one of a directory.
    pub(crate) previous: Option<SegmentLink>,
    /// The vote at the start of the segment.
    pub(crate) hard_state: HardState,
    /// The last entry before the segment, and the members at that point.
    pub(crate) base: LogBase,
    /// What earlier repairs of the log lost.
    pub(crate) repairs: LossRecord,
}

/// The record of losses in this log. Every later segment keeps it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LossRecord {
    /// The disk epoch: each repair that loses entries raises it.
    pub(crate) disk_epoch: DiskEpoch,
    /// The last entry that a repair lost and that may have been acknowledged.
    pub(crate) lost: LogPosition,
}

/// The end of a segment, before its seal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentLink {
    /// The number of the segment, never 0.
    pub(crate) id: u64,
    /// The offset where its batches end and the seal begins.
    pub(crate) end: u64,
    /// The chain value at that offset.
    pub(crate) chain: u32,
}

/// Why bytes are not a valid segment header.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HeaderError {
    /// Another version of this code wrote it.
    Version(u32),
    /// It is damaged, or never was a header.
    Invalid(&'static str),
}

impl SegmentHeader {
    /// The length of one copy of the header, in whole blocks.
    fn single_copy_len(&self) -> u64 {
        round_up((FIXED_BYTES + membership_encoded_len(&self.base.membership)) as u64, BLOCK_BYTES)
    }

    /// The length of both copies: the offset of the first batch.
    pub(crate) fn encoded_len(&self) -> u64 {
        2 * self.single_copy_len()
    }

    /// The chain value before the first batch. It binds the batches to this header.
    pub(crate) fn initial_chain_checksum(&self) -> u32 {
        crc32c::crc32c(&self.encode_single_copy())
    }

    /// Encodes both copies.
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.encode_single_copy().repeat(2)
    }

    fn encode_single_copy(&self) -> Vec<u8> {
        let length = self.single_copy_len();
        let mut out = vec![0; usize::try_from(length).expect("a membership fits into memory")];
        let LogBase { position, timestamp, membership, membership_index } = &self.base;
        let members = encode_membership(membership);
        out[..8].copy_from_slice(MAGIC);
        put_u32(&mut out, AT_VERSION, self.version);
        let as_u32 = |bytes| u32::try_from(bytes).expect("the log bounds lengths below 4 GiB");
        put_u32(&mut out, AT_LENGTH, as_u32(length));
        put_u32(&mut out, AT_MEMBERSHIP_BYTES, as_u32(members.len() as u64));
        put_u32(&mut out, AT_FILE_BLOCKS, as_u32(self.file_bytes / BLOCK_BYTES as u64));
        put_u64(&mut out, AT_SALT, self.salt);
        out[AT_DIRECTORY..AT_ID].copy_from_slice(&self.directory.to_le_bytes());
        put_u64(&mut out, AT_ID, self.id);
        put_u64(&mut out, AT_FIRST_ID, self.first_id);
        if let Some(SegmentLink { id, end, chain }) = self.previous {
            put_u64(&mut out, AT_PREVIOUS_ID, id);
            put_u64(&mut out, AT_PREVIOUS_END, end);
            put_u32(&mut out, AT_PREVIOUS_CHAIN, chain);
        }
        put_u64(&mut out, AT_TERM, self.hard_state.term.0);
        put_u64(&mut out, AT_VOTED_FOR, self.hard_state.voted_for.map_or(0, NodeId::get));
        put_u64(&mut out, AT_BASE_INDEX, position.index.0);
        put_u64(&mut out, AT_BASE_TERM, position.term.0);
        put_u64(&mut out, AT_BASE_TIMESTAMP, timestamp.0);
        put_u64(&mut out, AT_MEMBERSHIP_INDEX, membership_index.0);
        put_u64(&mut out, AT_DISK_EPOCH, self.repairs.disk_epoch.0);
        put_u64(&mut out, AT_LOST_INDEX, self.repairs.lost.index.0);
        put_u64(&mut out, AT_LOST_TERM, self.repairs.lost.term.0);
        out[FIXED_BYTES..FIXED_BYTES + members.len()].copy_from_slice(&members);
        scramble(self.salt, FIXED_BYTES as u64, &mut out[FIXED_BYTES..]);
        let crc = checksum(&out);
        put_u32(&mut out, AT_CRC, crc);
        out
    }

    /// Decodes the header at the start of a segment, and reports whether both copies are intact.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(Self, bool), HeaderError> {
        let first = match Self::decode_single_copy(bytes) {
            Ok((header, length)) => {
                let second = bytes.get(length..2 * length);
                return Ok((header, second == bytes.get(..length)));
            }
            Err(HeaderError::Invalid(what)) => what,
            Err(version) => return Err(version),
        };
        // The length is in the first copy, so try every block as the start of the second.
        for at in (BLOCK_BYTES..bytes.len().min(COPY_LOOKED_FOR_BEFORE)).step_by(BLOCK_BYTES) {
            match Self::decode_single_copy(&bytes[at..]) {
                Ok((header, length)) if length == at => return Ok((header, false)),
                Err(version @ HeaderError::Version(_)) => return Err(version),
                Ok(_) | Err(HeaderError::Invalid(_)) => {}
            }
        }
        Err(HeaderError::Invalid(first))
    }

    fn decode_single_copy(bytes: &[u8]) -> Result<(Self, usize), HeaderError> {
        use HeaderError::Invalid;
        let fixed = bytes.get(..FIXED_BYTES).ok_or(Invalid("the header is cut off"))?;
        if &fixed[..8] != MAGIC {
            return Err(Invalid("the header does not begin like one"));
        }
        let length = u32_at(fixed, AT_LENGTH) as usize;
        let area = bytes.get(..length).filter(|_| length >= FIXED_BYTES);
        let area = area.ok_or(Invalid("the header's length is impossible"))?;
        if checksum(area) != u32_at(fixed, AT_CRC) {
            return Err(Invalid("the header does not match its checksum"));
        }
        // Check the version only now: a valid checksum shows that it was really written.
        let version = u32_at(fixed, AT_VERSION);
        if !is_supported_version(version) {
            return Err(HeaderError::Version(version));
        }
        let header = Self::parse_fields(area).ok_or(Invalid("a valid header makes no sense"))?;
        Ok((header, length))
    }

    /// Interprets a header with a valid checksum, if [`Self::encode`] could have made it.
    fn parse_fields(area: &[u8]) -> Option<Self> {
        let salt = u64_at(area, AT_SALT);
        let mut members = area[FIXED_BYTES..].to_vec();
        scramble(salt, FIXED_BYTES as u64, &mut members);
        let members = members.get(..u32_at(area, AT_MEMBERSHIP_BYTES) as usize)?;
        let mut directory = [0; 16];
        directory.copy_from_slice(&area[AT_DIRECTORY..AT_ID]);
        let previous_id = u64_at(area, AT_PREVIOUS_ID);
        let link = SegmentLink {
            id: previous_id,
            end: u64_at(area, AT_PREVIOUS_END),
            chain: u32_at(area, AT_PREVIOUS_CHAIN),
        };
        let header = Self {
            version: u32_at(area, AT_VERSION),
            salt,
            directory: u128::from_le_bytes(directory),
            id: u64_at(area, AT_ID),
            file_bytes: u64::from(u32_at(area, AT_FILE_BLOCKS)) * BLOCK_BYTES as u64,
            first_id: u64_at(area, AT_FIRST_ID),
            previous: (previous_id != 0).then_some(link),
            hard_state: HardState {
                term: Term(u64_at(area, AT_TERM)),
                voted_for: NodeId::new(u64_at(area, AT_VOTED_FOR)),
            },
            base: LogBase {
                position: read_log_position(area, AT_BASE_TERM, AT_BASE_INDEX),
                timestamp: Timestamp(u64_at(area, AT_BASE_TIMESTAMP)),
                membership: decode_membership(members)?,
                membership_index: LogIndex(u64_at(area, AT_MEMBERSHIP_INDEX)),
            },
            repairs: LossRecord {
                disk_epoch: DiskEpoch(u64_at(area, AT_DISK_EPOCH)),
                lost: read_log_position(area, AT_LOST_TERM, AT_LOST_INDEX),
            },
        };
        let sound = header.first_id != 0
            && header.first_id <= header.id
            && header.previous.is_none_or(|previous| previous.id < header.first_id);
        (sound && header.encode_single_copy() == area).then_some(header)
    }
}

fn read_log_position(area: &[u8], term: usize, index: usize) -> LogPosition {
    LogPosition::new(Term(u64_at(area, term)), LogIndex(u64_at(area, index)))
}

/// The search for the second copy ends here: headers of 8,000 members are shorter.
const COPY_LOOKED_FOR_BEFORE: usize = 64 << 10;

/// The checksum of one copy as stored on disk, with the checksum field taken as zero.
fn checksum(area: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&area[..AT_CRC]);
    let crc = crc32c::crc32c_append(crc, &[0; 4]);
    crc32c::crc32c_append(crc, &area[AT_CRC + 4..])
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use raft_core::Membership;

    use super::super::{FORMAT_VERSION, SECTOR_BYTES, is_unwritten};
    use super::*;

    fn header_with_members(members: u64) -> SegmentHeader {
        SegmentHeader {
            version: FORMAT_VERSION,
            salt: 77,
            directory: 1 << 100,
            id: 9,
            file_bytes: 16 << 20,
            first_id: 7,
            previous: Some(SegmentLink { id: 6, end: 8192, chain: 3 }),
            hard_state: HardState { term: Term(4), voted_for: NodeId::new(2) },
            base: LogBase {
                position: LogPosition::new(Term(3), LogIndex(50)),
                timestamp: Timestamp(1234),
                membership: Membership::new((1..=members).filter_map(NodeId::new)).unwrap(),
                membership_index: LogIndex(44),
            },
            repairs: LossRecord {
                disk_epoch: DiskEpoch(2),
                lost: LogPosition::new(Term(2), LogIndex(60)),
            },
        }
    }

    #[test]
    fn segment_header_round_trips_with_many_members() {
        for (members, blocks) in [(1, 2), (5, 2), (1000, 6)] {
            let header = header_with_members(members);
            let bytes = header.encode();
            assert_eq!(bytes.len() as u64, header.encoded_len());
            assert_eq!(bytes.len(), blocks * BLOCK_BYTES);
            assert_eq!(SegmentHeader::decode(&bytes), Ok((header, true)));
            assert!(!bytes.chunks(SECTOR_BYTES).any(is_unwritten));
        }
    }

    #[test]
    #[ignore = "slow: left to the gate"]
    fn corrupt_header_copy_falls_back_to_other_copy() {
        for members in [3, 1000] {
            let header = header_with_members(members);
            let bytes = header.encode();
            for at in (0..bytes.len()).step_by(1 + members as usize / 100) {
                let mut changed = bytes.clone();
                changed[at] ^= 1;
                assert_eq!(SegmentHeader::decode(&changed), Ok((header.clone(), false)), "{at}");
                changed[(at + bytes.len() / 2) % bytes.len()] ^= 1;
                let error = SegmentHeader::decode(&changed).unwrap_err();
                assert_matches!(error, HeaderError::Invalid(_), "byte {at}");
            }
        }
    }

    /// A valid second copy begins exactly where the first one ends.
    #[test]
    fn misplaced_second_header_copy_is_ignored() {
        let copy = header_with_members(3).encode_single_copy();
        let behind = |blocks: usize| {
            let bytes = [vec![0xA5; blocks * BLOCK_BYTES], copy.clone()].concat();
            SegmentHeader::decode(&bytes).is_ok()
        };
        assert!(behind(0) && behind(1) && !behind(2) && !behind(3));
    }

    #[test]
    fn unsupported_header_version_is_reported() {
        let mut bytes = header_with_members(3).encode();
        put_u32(&mut bytes, AT_VERSION, 1);
        let crc = checksum(&bytes[..BLOCK_BYTES]);
        put_u32(&mut bytes, AT_CRC, crc);
        assert_eq!(SegmentHeader::decode(&bytes), Err(HeaderError::Version(1)));
    }
}
