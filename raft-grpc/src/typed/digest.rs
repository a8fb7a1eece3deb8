//! The digest by which nodes compare their states. Different releases exchange it, so it never changes.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::cbor::{CborToken, Nesting};

/// Two hashes of an item of CBOR. Both ignore the order of maps, which a `HashMap` does not keep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CborDigest {
    /// Also ignores the order of lists, because serde writes a `HashSet` as a list.
    pub(super) unordered: u64,
    pub(super) ordered: u64,
}

impl CborDigest {
    /// `item` must have passed [`Nesting`].
    pub(super) fn of(item: &[u8]) -> Self {
        let mut digester = Digester::default();
        let visit = |token: CborToken<'_>, depth| digester.on_token(token, depth);
        let _ = Nesting::new(usize::MAX).advance(item, visit);
        digester.finish()
    }

    /// A sum does not depend on the order of its terms.
    #[inline]
    fn add(&mut self, key: Self, value: Self) {
        self.unordered = self.unordered.wrapping_add(mix(key.unordered, value.unordered));
        self.ordered = self.ordered.wrapping_add(mix(key.ordered, value.ordered));
    }
}

/// Takes the digest of an item token by token, also while the item is being written.
#[derive(Default)]
pub(super) struct Digester {
    /// The sum so far of each container around the next token, the innermost last.
    open: Vec<(CborDigest, NextKey)>,
    whole: CborDigest,
}

/// What the next item of a container is mixed with.
enum NextKey {
    /// Its place in a list. A tag counts as a list of one item.
    Place(u64),
    /// Its key in a map. `None` if it is a key itself.
    Key(Option<CborDigest>),
}

impl Digester {
    /// `depth` is the number of containers that are open after this token.
    #[inline]
    pub(super) fn on_token(&mut self, token: CborToken<'_>, depth: usize) {
        let hash = hash_token(token);
        let own = CborDigest { unordered: hash, ordered: hash };
        match token {
            CborToken::List(_) | CborToken::Tag(_) => self.open.push((own, NextKey::Place(0))),
            CborToken::Map(_) => self.open.push((own, NextKey::Key(None))),
            CborToken::Scalar(_) | CborToken::Nan | CborToken::Text(_) => self.end_item(own),
            CborToken::Break => {}
        }
        while self.open.len() > depth
            && let Some((sum, _)) = self.open.pop()
        {
            self.end_item(sum);
        }
    }

    pub(super) fn finish(self) -> CborDigest {
        self.whole
    }

    #[inline]
    fn end_item(&mut self, item: CborDigest) {
        match self.open.last_mut() {
            Some((sum, NextKey::Place(place))) => {
                sum.add(CborDigest { unordered: 0, ordered: *place }, item);
                *place += 1;
            }
            Some((sum, NextKey::Key(key))) => match key.take() {
                Some(key) => sum.add(key, item),
                None => *key = Some(item),
            },
            None => self.whole = item,
        }
    }
}

/// Leaves out the length of a container, which `#[serde(flatten)]` does not write.
#[inline]
pub(super) fn hash_token(token: CborToken<'_>) -> u64 {
    match token {
        CborToken::Scalar(bytes) => xxh3_64_with_seed(bytes, 1),
        CborToken::Text(text) => xxh3_64_with_seed(text, 2),
        CborToken::Tag(tag) => mix(3, tag),
        CborToken::Nan => mix(4, 0),
        CborToken::List(_) => mix(5, 0),
        CborToken::Map(_) => mix(6, 0),
        CborToken::Break => mix(7, 0),
    }
}

#[inline]
pub(super) fn mix(first: u64, second: u64) -> u64 {
    xxh3_64_with_seed(&(u128::from(first) << 64 | u128::from(second)).to_be_bytes(), 0)
}
