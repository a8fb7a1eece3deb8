//! How much memory the nodes lack for a restore. They cannot tell that themselves, because they get
//! the board in *parts*, and refuse a part before they have seen the rest.
//!
//! The figures are those of "How much a node needs" in `docs/limits.md`, and err on the high side.

use leaderboard_app_ops::health::view::MemoryView;

const MIB: u64 = 1 << 20;
/// The memory that a row needs on a node, in addition to its encoded bytes in a part.
const ROW_BYTES: u64 = 85;
/// A node counts a board three times: a snapshot and a backup can each hold a copy.
const COPIES: u64 = 3;
/// The memory that a node counts for the program, or half of its limit if that is less.
const PROGRAM_BYTES: u64 = 48 * MIB;

/// Advice for the operator, after the nodes have taken only the first `taken` parts. `rows` is the
/// number of rows in all parts.
pub(super) fn advice(memory: &MemoryView, rows: u64, parts: &[Vec<u8>], taken: usize) -> String {
    let size = |parts: &[Vec<u8>]| parts.iter().map(|it| it.len() as u64).sum::<u64>();
    let bytes_left = size(&parts[taken..]);
    // This assumes that the rows are spread evenly over the bytes.
    let rows_left = rows.saturating_mul(bytes_left) / size(parts).max(1);
    let over_limit = memory.used_bytes.saturating_sub(memory.max_bytes);
    let missing = COPIES * (bytes_left + rows_left * ROW_BYTES) + over_limit;
    // Under a low limit, the node counts less than `PROGRAM_BYTES`. A higher limit adds the rest.
    let more_for_program = PROGRAM_BYTES.saturating_sub(memory.max_bytes / 2);
    // Up to a third of the added memory goes to the log, and to the changes during the restore.
    let limit = memory.max_bytes + (missing + more_for_program) * 3 / 2;
    format!(
        "\nUp to about {} MiB are missing. Give each node {} MiB, with --memory-max or as the limit \
         of its container, and run the command again.",
        missing.div_ceil(MIB),
        limit.div_ceil(MIB)
    )
}
