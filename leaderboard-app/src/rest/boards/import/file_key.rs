//! Recognises a file that has counted. As in `leaderboard import`, its idempotency key derives from
//! the board and the bytes of the file, so the cluster knows the file as long as it keeps that key.

use leaderboard_app_state::board::Board;
use leaderboard_app_state::idempotency::IdempotencyKey;
use leaderboard_app_state::leaderboard::Leaderboard;
use schemars::JsonSchema;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_128;

/// How many refused imports of one file are passed over.
const ATTEMPTS_MAX: u8 = 100;

#[derive(Serialize, JsonSchema)]
pub(super) struct FileKey {
    /// The `Idempotency-Key` with which this file counts once on this board.
    idempotency_key: String,
    /// If the file has counted with that key, the index of its import. To count it again, use a new key.
    #[serde(skip_serializing_if = "Option::is_none")]
    counted_index: Option<u64>,
}

impl FileKey {
    pub(super) fn find(state: &Leaderboard, board: Board<'_>, file_hash: u128) -> Self {
        let keys = state.keys();
        let mut attempt = 0;
        loop {
            let key = derive_key(board, file_hash, attempt);
            let counted_index = keys.counted_at(&key).map(|index| index.0);
            // A refusal is recorded too, and its key would get it again after the cause is gone.
            let is_spent = keys.knows(&key) && counted_index.is_none();
            if !is_spent || attempt == ATTEMPTS_MAX {
                return Self { idempotency_key: key.as_str().to_owned(), counted_index };
            }
            attempt += 1;
        }
    }
}

/// A board that was deleted and created again takes the file anew.
fn derive_key(board: Board<'_>, file_hash: u128, attempt: u8) -> IdempotencyKey {
    let origin = format!("{file_hash} {attempt} {} {}", board.created().0, board.id());
    let hash = xxh3_128(origin.as_bytes());
    IdempotencyKey::new(&format!("import-{hash:032x}")).expect("letters and digits")
}
