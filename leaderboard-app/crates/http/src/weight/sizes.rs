//! The sizes of recent long answers. A request does not tell how long its rows are, or how many players
//! share a rank. The last answer to a similar read does. A wrong guess costs only time.
//!
//! A similar read is one of the same route, board and season, for about as many rows.

use std::sync::atomic::{AtomicU64, Ordering};

/// A read weighs one for so many bytes of its answer.
pub const ANSWER_BYTES_PER_WEIGHT: usize = 128 << 10;

/// So many shapes are remembered. A new one replaces any other in its entry.
const ENTRIES: usize = 4096;

/// A hash of what similar reads have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadShape(u64);

impl ReadShape {
    /// Reads of one route with the same `names` are similar if they ask for about as many rows.
    pub(super) fn new(route: usize, rows: usize, names: [&str; 3]) -> Self {
        let magnitude = rows.checked_ilog2().map_or(0, |it| it as u8 + 1);
        // FNV-1a, which is the quickest for so few bytes.
        let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let start = [route as u8, magnitude].into_iter().fold(0xcbf2_9ce4_8422_2325, mix);
        Self(names.iter().fold(start, |hash, name| mix(name.bytes().fold(hash, mix), 0)))
    }

    const fn tag(self) -> u64 {
        self.0 >> 32
    }
}

/// Each entry has the tag of a shape in its upper half, and the bytes in its lower one.
#[derive(Debug)]
pub struct AnswerSizes(Box<[AtomicU64]>);

impl Default for AnswerSizes {
    fn default() -> Self {
        Self((0..ENTRIES).map(|_| AtomicU64::new(0)).collect())
    }
}

impl AnswerSizes {
    /// The bytes of the last answer to such a read; 0 if they were few.
    pub fn expected(&self, shape: ReadShape) -> usize {
        let entry = self.entry(shape).load(Ordering::Relaxed);
        if entry >> 32 == shape.tag() { entry as u32 as usize } else { 0 }
    }

    pub fn record(&self, shape: ReadShape, bytes: usize) {
        let bytes = if bytes > ANSWER_BYTES_PER_WEIGHT { bytes } else { 0 };
        // Most answers are short. They leave the entry to other shapes, and to the caches of all threads.
        if bytes != self.expected(shape) {
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            self.entry(shape).store(shape.tag() << 32 | u64::from(bytes), Ordering::Relaxed);
        }
    }

    fn entry(&self, shape: ReadShape) -> &AtomicU64 {
        &self.0[shape.0 as usize % ENTRIES]
    }
}
