//! Players in the order of their scores.

pub mod names;
pub mod ordered_index;
pub mod place;
pub(crate) mod recent_changes;
pub(crate) mod sparse_array;
pub mod standings;

/// The memory of an `Arc` with this many bytes: its counts, and the allocator's rounding.
pub(crate) const fn arc_allocation_size(bytes: usize) -> usize {
    24 + bytes + bytes / 8
}

/// Reads both ends of each text, so that the processor waits for all of them together.
fn prefetch_texts<'a>(texts: impl Iterator<Item = &'a [u8]>) {
    let ends = texts.filter_map(|text| Some(text.first()? ^ text.last()?));
    std::hint::black_box(ends.fold(0, |all, one| all ^ one));
}

/// Whether the records that a decoder has gathered should join the stored ones now. The more it stores at
/// once, the fewer places in memory each record visits; but all that it gathers takes memory twice.
const fn is_worth_storing(gathered: usize, stored: usize) -> bool {
    gathered > stored / 8
}
