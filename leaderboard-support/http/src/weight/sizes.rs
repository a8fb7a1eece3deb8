//! The sizes of recent answers. A request does not tell how long its rows are, or how many players
//! share a rank. The last answer to a similar read does. A wrong guess costs only time.

use std::sync::atomic::{AtomicUsize, Ordering};

/// A read weighs one for so many bytes of its answer.
pub const ANSWER_BYTES_PER_WEIGHT: usize = 128 << 10;

/// Similar reads share one of so many entries.
const ENTRIES: usize = 4096;

/// What similar reads have in common: the route, the board, and roughly the number of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape(usize);

impl Shape {
    pub(super) fn new(route: usize, path: &str, rows: usize) -> Self {
        let board = path.strip_prefix("/v1/boards/").unwrap_or_default();
        let board = board.bytes().take_while(|byte| *byte != b'/');
        let mix = |hash, byte| (hash * 31 + usize::from(byte)) % ENTRIES;
        let magnitude = rows.checked_ilog2().map_or(0, |it| it as usize + 1);
        Self(board.fold((route * 67 + magnitude) % ENTRIES, mix))
    }
}

#[derive(Debug)]
pub struct AnswerSizes(Box<[AtomicUsize]>);

impl Default for AnswerSizes {
    fn default() -> Self {
        Self((0..ENTRIES).map(|_| AtomicUsize::new(0)).collect())
    }
}

impl AnswerSizes {
    /// The bytes of the last answer to such a read; 0 if they were few.
    pub fn expected(&self, shape: Shape) -> usize {
        self.0[shape.0].load(Ordering::Relaxed)
    }

    pub fn record(&self, shape: Shape, bytes: usize) {
        let bytes = if bytes > ANSWER_BYTES_PER_WEIGHT { bytes } else { 0 };
        // Most answers are short, and then all threads only read the entry.
        if bytes != self.expected(shape) {
            self.0[shape.0].store(bytes, Ordering::Relaxed);
        }
    }
}
