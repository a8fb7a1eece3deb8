//! Why rows are out of sight, and the players whose rows all are.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::BufMut as _;
use raft_state_machine::Timestamp;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;

/// The maximum number of hidden players.
pub const HIDDEN_PLAYERS_MAX: usize = 100_000;

/// The longest reason.
pub const REASON_BYTES_MAX: usize = 200;

/// The memory of a hidden player, with a reason of usual length.
pub(crate) const HIDING_BYTES: usize = 200;

/// A moderator's decision to hide a player or a score.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hiding {
    /// One line of text.
    pub reason: Arc<str>,
    /// The time of the decision.
    pub time: Timestamp,
}

impl Hiding {
    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        codec::put_short_string(bytes, &self.reason);
        bytes.put_u64_le(self.time.0);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            reason: reader.read_line(REASON_BYTES_MAX)?.into(),
            time: Timestamp(reader.u64()?),
        })
    }
}

/// The causes that hide a row. Each is lifted on its own; a row without any is ranked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HiddenBy {
    /// The player is hidden.
    pub player: bool,
    /// The player was banned with the scores kept, or while the season waited for its seal.
    pub ban: bool,
    /// This score is hidden.
    pub score: Option<Hiding>,
}

impl HiddenBy {
    /// Whether the row is hidden.
    #[must_use]
    pub const fn any(&self) -> bool {
        self.player || self.ban || self.score.is_some()
    }

    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(
            u8::from(self.player) | u8::from(self.ban) << 1 | u8::from(self.score.is_some()) << 2,
        );
        self.score.iter().for_each(|hiding| hiding.encode_into(bytes));
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let bits @ 0..8 = reader.u8()? else {
            return Err(DecodeError::Damaged("a row is hidden for an unknown cause"));
        };
        let score = (bits & 4 != 0).then(|| Hiding::read(reader)).transpose()?;
        Ok(Self { player: bits & 1 != 0, ban: bits & 2 != 0, score })
    }
}

/// The hidden players. A clone takes O(1).
///
/// Invariant: a row of an unsealed ranking has [`HiddenBy::player`] exactly if its player is here.
#[derive(Clone, Debug, Default)]
pub(crate) struct HiddenPlayers {
    players: Arc<BTreeMap<Arc<str>, Hiding>>,
    digest: Digest,
}

impl HiddenPlayers {
    pub(crate) fn len(&self) -> usize {
        self.players.len()
    }

    pub(crate) fn get(&self, player: &str) -> Option<&Hiding> {
        self.players.get(player)
    }

    pub(crate) fn contains(&self, player: &str) -> bool {
        self.players.contains_key(player)
    }

    /// The players in order, after this one.
    pub(crate) fn iter_after(
        &self,
        player: &str,
    ) -> impl Iterator<Item = (&str, &Hiding)> + use<'_> {
        let later = self.players.range::<str, _>((Bound::Excluded(player), Bound::Unbounded));
        later.map(|(player, hiding)| (&**player, hiding))
    }

    /// Returns false if there is no room.
    pub(crate) fn insert(&mut self, player: &str, hiding: Hiding) -> bool {
        self.remove(player);
        let has_room = self.len() < HIDDEN_PLAYERS_MAX;
        if has_room {
            self.digest.add(&digest_bytes(player, &hiding));
            Arc::make_mut(&mut self.players).insert(player.into(), hiding);
        }
        has_room
    }

    pub(crate) fn remove(&mut self, player: &str) -> Option<Hiding> {
        self.digest.remove(&digest_bytes(player, self.players.get(player)?));
        Arc::make_mut(&mut self.players).remove(player)
    }

    pub(crate) const fn digest(&self) -> Digest {
        self.digest
    }
}

fn digest_bytes(player: &str, hiding: &Hiding) -> Vec<u8> {
    let mut bytes = vec![b'H'];
    codec::put_short_string(&mut bytes, player);
    hiding.encode_into(&mut bytes);
    bytes
}
