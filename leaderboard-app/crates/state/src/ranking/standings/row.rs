//! One line of a ranking, and its bytes.

use bytes::BufMut as _;
use raft_state_machine::Timestamp;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::hiding::HiddenBy;
use crate::ranking::place::{Place, Slot};
use crate::rules::METADATA_BYTES_MAX;
use crate::types;

/// One line of a ranking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row<'a> {
    /// The rank; 1 is the best. The board's [`Ranking`](crate::rules::Ranking) decides whether equal scores share a rank.
    /// A hidden row has the rank that it would get.
    pub rank: u64,
    /// The name of the player.
    pub player: &'a str,
    /// The score, and the number that breaks ties.
    pub place: Place,
    /// The metadata of the score: JSON, or nothing.
    pub metadata: Option<&'a str>,
    /// When the player reached the score, if that is known.
    pub time: Option<Timestamp>,
    /// It belongs to the player, and is no part of the row's bytes.
    pub display_name: Option<&'a str>,
    /// Why the row is hidden, if it is.
    pub hidden_by: HiddenBy,
}

impl<'a> Row<'a> {
    /// The name of the player, unless the player was erased from a sealed season. Such a row has a
    /// placeholder in [`Row::player`], which is no valid name.
    #[must_use]
    pub fn name(&self) -> Option<&'a str> {
        Some(self.player).filter(|name| !name.starts_with(ERASED))
    }

    pub(super) fn slot(&self) -> Slot {
        Slot::new(self.place, self.time)
    }

    /// Appends the row as in a [snapshot](crate::snapshot) from version 6 on, without its rank.
    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        self.encode_score_into(bytes);
        codec::put_varint(bytes, self.time.unwrap_or_default().0);
        self.hidden_by.encode_into(bytes);
    }

    #[inline]
    pub(crate) fn read(reader: &mut Reader<'a>, is_sealed: bool) -> Result<Self, DecodeError> {
        let row = Self::read_score(reader, true, is_sealed)?;
        let time = Some(Timestamp(reader.varint()?)).filter(|time| time.0 > 0);
        let row = Self { time, hidden_by: HiddenBy::read(reader)?, ..row };
        if row.slot().time() == time {
            Ok(row)
        } else {
            Err(DecodeError::Damaged("a score has no valid time"))
        }
    }

    /// Appends player, place and metadata, which are the whole row in snapshots before version 6.
    pub(crate) fn encode_score_into(&self, bytes: &mut Vec<u8>) {
        codec::put_short_string(bytes, self.player);
        bytes.put_i64_le(self.place.score.get());
        bytes.put_u64_le(self.place.seq);
        codec::put_varint_bytes(bytes, self.metadata.unwrap_or_default().as_bytes());
    }

    #[inline]
    pub(crate) fn read_score(
        reader: &mut Reader<'a>,
        has_metadata: bool,
        is_sealed: bool,
    ) -> Result<Self, DecodeError> {
        let player = reader.read_short_string()?;
        let place = Place { score: reader.score()?, seq: reader.u64()? };
        if types::checked(player).is_err() && !(is_sealed && player == erased_player_name(place)) {
            return Err(DecodeError::Damaged("a player has no valid name"));
        }
        let metadata =
            if has_metadata { reader.read_varint_string(METADATA_BYTES_MAX.into())? } else { "" };
        Ok(Self {
            rank: 0,
            player,
            place,
            metadata: Some(metadata).filter(|it| !it.is_empty()),
            time: None,
            display_name: None,
            hidden_by: HiddenBy::default(),
        })
    }
}

/// The first character of a placeholder.
pub(super) const ERASED: char = '\0';

/// The name of an erased player at this place. No two places of a ranking have the same `seq`.
pub(crate) fn erased_player_name(place: Place) -> String {
    format!("{ERASED}{}", place.seq)
}
