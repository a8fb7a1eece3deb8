//! The players whose scores are refused.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::BufMut as _;
use raft_state_machine::Timestamp;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::hiding::REASON_BYTES_MAX;

/// The maximum number of bans.
pub const BANS_MAX: usize = 100_000;

/// The memory of a ban with a name of usual length, without its reason.
pub(crate) const BAN_BYTES: usize = 140;

/// A moderator's decision to ban a player. One from before version 7 of commands is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ban {
    /// Whether the player's rows are only hidden, so that they return when the ban is lifted.
    pub keeps_scores: bool,
    /// One line of text.
    pub reason: Option<Arc<str>>,
    /// The time of the decision.
    pub time: Option<Timestamp>,
}

impl Ban {
    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(self.keeps_scores.into());
        codec::put_short_string(bytes, self.reason.as_deref().unwrap_or_default());
        bytes.put_u64_le(self.time.unwrap_or_default().0);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            keeps_scores: reader.read_bool()?,
            reason: reader.read_optional_line(REASON_BYTES_MAX)?.map(Arc::from),
            time: Some(Timestamp(reader.u64()?)).filter(|time| time.0 > 0),
        })
    }

    fn memory_bytes(&self) -> usize {
        BAN_BYTES + self.reason.as_deref().map_or(0, str::len)
    }
}

/// The banned players. A clone takes O(1).
#[derive(Clone, Debug, Default)]
pub(crate) struct Bans {
    players: Arc<BTreeMap<Arc<str>, Ban>>,
    digest: Digest,
    memory_bytes: usize,
}

impl Bans {
    pub(crate) fn len(&self) -> usize {
        self.players.len()
    }

    pub(crate) const fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(crate) fn get(&self, player: &str) -> Option<&Ban> {
        self.players.get(player)
    }

    pub(crate) fn contains(&self, player: &str) -> bool {
        self.players.contains_key(player)
    }

    pub(crate) fn keeps_scores_of(&self, player: &str) -> bool {
        self.get(player).is_some_and(|ban| ban.keeps_scores)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Ban)> {
        self.players.iter().map(|(player, ban)| (&**player, ban))
    }

    /// The names in order, after this one.
    pub(crate) fn iter_after(&self, player: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.players.range::<str, _>((Bound::Excluded(player), Bound::Unbounded)).map(|it| &**it.0)
    }

    /// Bans a player, in place of any earlier ban. Returns false if there is no room.
    pub(crate) fn insert(&mut self, player: &str, ban: Ban) -> bool {
        self.remove(player);
        let has_room = self.len() < BANS_MAX;
        if has_room {
            self.digest.add(&digest_bytes(player, &ban));
            self.memory_bytes += ban.memory_bytes();
            Arc::make_mut(&mut self.players).insert(player.into(), ban);
        }
        has_room
    }

    /// Returns whether the player has a ban that had a reason.
    pub(crate) fn clear_reason(&mut self, player: &str) -> bool {
        let Some(ban) = self.get(player).filter(|it| it.reason.is_some()) else { return false };
        self.insert(player, Ban { reason: None, ..*ban })
    }

    pub(crate) fn remove(&mut self, player: &str) -> Option<Ban> {
        let ban = self.players.get(player)?;
        self.digest.remove(&digest_bytes(player, ban));
        self.memory_bytes -= ban.memory_bytes();
        Arc::make_mut(&mut self.players).remove(player)
    }

    pub(crate) const fn digest(&self) -> Digest {
        self.digest
    }
}

/// The bytes for the digest: `x` and the name; or `X`, the name as a text, and a ban that is not the default.
fn digest_bytes(player: &str, ban: &Ban) -> Vec<u8> {
    if *ban == Ban::default() {
        return [b"x", player.as_bytes()].concat();
    }
    let mut bytes = vec![b'X'];
    codec::put_short_string(&mut bytes, player);
    ban.encode_into(&mut bytes);
    bytes
}
