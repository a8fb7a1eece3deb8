//! When staff last changed a player's scores or id, as a cluster notes it in version 10 of
//! commands. The conditions in `v10.rs` read this table to refuse a change that rests on an
//! outdated read. Stored logs have such conditions, so what the table answers must never change.
//!
//! A *topic* is what was changed. Topics share a fixed number of *slots* by their hash, so the
//! table is bounded and holds no names. If two topics share a slot, a condition may fail without
//! need. It can never hold wrongly.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BufMut as _;
use raft_state_machine::LogIndex;
use xxhash_rust::xxh3::xxh3_64;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;

/// The memory of a used slot.
const SLOT_BYTES: usize = 20;

/// The subject of a change by staff.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Topic<'a> {
    /// Which person has this id. A rename or an erasure changes that.
    Id(&'a str),
    /// The scores of a player on a board. `None` stands for all boards, or for all players.
    Scores { board: Option<&'a str>, player: Option<&'a str> },
}

impl Topic<'_> {
    fn slot(self) -> u16 {
        let (kind, board, player) = match self {
            Self::Id(player) => (b'i', None, Some(player)),
            Self::Scores { board, player } => (b's', board, player),
        };
        let mut bytes = vec![kind];
        codec::put_short_string(&mut bytes, board.unwrap_or_default());
        codec::put_short_string(&mut bytes, player.unwrap_or_default());
        xxh3_64(&bytes) as u16
    }
}

/// The last entry about each topic, in version 10 of commands. A clone takes O(1).
#[derive(Clone, Debug, Default)]
pub(crate) struct Revisions {
    slots: Arc<BTreeMap<u16, LogIndex>>,
    digest: Digest,
}

impl Revisions {
    /// The last entry that changed the topic, or another topic in its slot; 0 if there is none.
    pub(crate) fn last(&self, topic: Topic<'_>) -> LogIndex {
        self.slots.get(&topic.slot()).copied().unwrap_or_default()
    }

    pub(crate) fn note(&mut self, topic: Topic<'_>, index: LogIndex) {
        self.insert(topic.slot(), index);
    }

    pub(crate) fn insert(&mut self, slot: u16, index: LogIndex) {
        if let Some(before) = Arc::make_mut(&mut self.slots).insert(slot, index) {
            self.digest.remove(&digest_bytes(slot, before));
        }
        self.digest.add(&digest_bytes(slot, index));
    }

    /// The used slots, ascending.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (u16, LogIndex)> {
        self.slots.iter().map(|(slot, index)| (*slot, *index))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.slots.len() * SLOT_BYTES
    }

    pub(crate) const fn digest(&self) -> Digest {
        self.digest
    }
}

/// Encodes a used slot, for snapshots and for the digest.
pub(crate) fn put_slot(bytes: &mut Vec<u8>, slot: u16, index: LogIndex) {
    codec::put_varint(bytes, slot.into());
    bytes.put_u64_le(index.0);
}

pub(crate) fn read_slot(reader: &mut Reader<'_>) -> Result<(u16, LogIndex), DecodeError> {
    let Ok(slot) = u16::try_from(reader.varint()?) else {
        return Err(DecodeError::Damaged("there is no such slot"));
    };
    let index = LogIndex(reader.u64()?);
    Ok((slot, index))
}

fn digest_bytes(slot: u16, index: LogIndex) -> Vec<u8> {
    let mut bytes = vec![b'C'];
    put_slot(&mut bytes, slot, index);
    bytes
}
