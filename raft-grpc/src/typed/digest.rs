//! The digest by which nodes compare their states. Different releases exchange it, so it never changes.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::cbor::{CborToken, has_member, next_token};

/// Two hashes of an item of CBOR. Both ignore the order of maps, which a `HashMap` does not keep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CborDigest {
    /// Also ignores the order of lists, because serde writes a `HashSet` as a list.
    pub(super) unordered: u64,
    pub(super) ordered: u64,
}

impl CborDigest {
    /// `item` must have passed [`Nesting`](super::cbor::Nesting), which bounds the recursion.
    pub(super) fn of(mut item: &[u8]) -> Self {
        Self::take(&mut item)
    }

    /// Takes the first item of `input`.
    pub(super) fn take(input: &mut &[u8]) -> Self {
        let Some(token) = next_token(input) else { return Self::default() };
        let own = hash_token(token);
        let mut sum = Self { unordered: own, ordered: own };
        match token {
            CborToken::List(mut left) => {
                let mut place = 0;
                while has_member(&mut left, input) {
                    sum.add(Self { unordered: 0, ordered: place }, Self::take(input));
                    place += 1;
                }
            }
            CborToken::Map(mut left) => {
                while has_member(&mut left, input) {
                    let key = Self::take(input);
                    sum.add(key, Self::take(input));
                }
            }
            CborToken::Tag(_) => sum.add(Self::default(), Self::take(input)),
            CborToken::Scalar(_) | CborToken::Nan | CborToken::Text(_) | CborToken::Break => {}
        }
        sum
    }

    /// A sum does not depend on the order of its terms.
    fn add(&mut self, key: Self, value: Self) {
        self.unordered = self.unordered.wrapping_add(mix(key.unordered, value.unordered));
        self.ordered = self.ordered.wrapping_add(mix(key.ordered, value.ordered));
    }
}

/// Leaves out the length of a container, which `#[serde(flatten)]` does not write.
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

pub(super) fn mix(first: u64, second: u64) -> u64 {
    xxh3_64_with_seed(&(u128::from(first) << 64 | u128::from(second)).to_be_bytes(), 0)
}
