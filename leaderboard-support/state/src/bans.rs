//! The players whose scores are refused.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use crate::encoding::digest::Digest;

/// The maximum number of bans.
pub const BANS_MAX: usize = 100_000;

/// The names of the banned players. A clone takes O(1).
#[derive(Clone, Debug, Default)]
pub(crate) struct Bans {
    players: Arc<BTreeSet<Arc<str>>>,
    digest: Digest,
}

impl Bans {
    pub(crate) fn len(&self) -> usize {
        self.players.len()
    }

    pub(crate) fn contains(&self, player: &str) -> bool {
        self.players.contains(player)
    }

    /// The names in order, after this one.
    pub(crate) fn iter_after(&self, player: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.players.range::<str, _>((Bound::Excluded(player), Bound::Unbounded)).map(|it| &**it)
    }

    /// Bans a player. Returns false if there is no room.
    pub(crate) fn insert(&mut self, player: &str) -> bool {
        if !self.contains(player) && self.len() < BANS_MAX {
            Arc::make_mut(&mut self.players).insert(player.into());
            self.digest.add(&digest_bytes(player));
        }
        self.contains(player)
    }

    /// Lifts a ban. Returns false if there is none.
    pub(crate) fn remove(&mut self, player: &str) -> bool {
        let was_banned = Arc::make_mut(&mut self.players).remove(player);
        if was_banned {
            self.digest.remove(&digest_bytes(player));
        }
        was_banned
    }

    pub(crate) const fn digest(&self) -> Digest {
        self.digest
    }
}

/// The bytes for the digest: `x`, and the name.
fn digest_bytes(player: &str) -> Vec<u8> {
    [b"x", player.as_bytes()].concat()
}
