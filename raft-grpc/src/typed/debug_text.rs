//! Comparison by the text of `Debug`, which unlike serde shows skipped fields and untagged variants.
//! The hashes of its bytes are summed, so that no order counts, however a `HashSet` is shown.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Write as _};
use std::sync::LazyLock;

use xxhash_rust::xxh3::xxh3_64;

static BYTE_HASHES: LazyLock<[u64; 256]> =
    LazyLock::new(|| std::array::from_fn(|byte| xxh3_64(&[byte as u8])));

pub(super) fn is_same(first: &impl Debug, second: &impl Debug) -> bool {
    total(first) == total(second)
}

fn total(value: &impl Debug) -> u64 {
    let mut sum = 0_u64;
    for_each_piece(value, |piece| sum = add_hashes(sum, piece));
    sum
}

fn add_hashes(sum: u64, piece: &str) -> u64 {
    let hashes = &*BYTE_HASHES;
    piece.bytes().fold(sum, |sum, byte| sum.wrapping_add(hashes[usize::from(byte)]))
}

/// The name of a field in which the values differ. Only a hint: it knows how `Debug` is derived today.
pub(super) fn differing_field(first: &impl Debug, second: &impl Debug) -> Option<String> {
    let second = totals_by_field(second);
    let mut fields = totals_by_field(first).into_iter();
    fields.find(|(name, sum)| second.get(name) != Some(sum)).map(|(name, _)| name)
}

fn totals_by_field(value: &impl Debug) -> BTreeMap<String, u64> {
    let mut sums = BTreeMap::<String, u64>::new();
    // The current field of each struct around the piece.
    let (mut fields, mut previous) = (Vec::<String>::new(), String::new());
    for_each_piece(value, |piece| {
        match (piece, fields.last_mut()) {
            (" { ", _) => fields.push(String::new()),
            (" }", _) => drop(fields.pop()),
            (": ", Some(field)) if previous.starts_with(char::is_lowercase) => {
                field.clone_from(&previous);
            }
            (_, Some(field)) if !field.is_empty() => {
                let sum = sums.entry(field.clone()).or_default();
                *sum = add_hashes(*sum, piece);
            }
            _ => {}
        }
        piece.clone_into(&mut previous);
    });
    sums
}

fn for_each_piece(value: &impl Debug, take: impl FnMut(&str)) {
    struct Pieces<F>(F);

    impl<F: FnMut(&str)> fmt::Write for Pieces<F> {
        fn write_str(&mut self, piece: &str) -> fmt::Result {
            (self.0)(piece);
            Ok(())
        }
    }

    let _ = write!(Pieces(take), "{value:?}"); // `Pieces` does not fail.
}
