//! Recognises a file that has counted. As in `leaderboard import`, its idempotency key derives from
//! the board and the bytes of the file, so the cluster knows the file as long as it keeps that key.

use leaderboard_app_state::board::Board;
use leaderboard_app_state::idempotency::IdempotencyKey;
use leaderboard_app_state::leaderboard::Leaderboard;
use schemars::JsonSchema;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_128;

/// How many imports of one file into one board can be told apart.
const ATTEMPTS_MAX: u8 = 100;

#[derive(Serialize, JsonSchema)]
pub(super) struct FileKey {
    /// An `Idempotency-Key` for this file and board, with which a later preview knows that the file has
    /// counted. Missing after a hundred imports of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    idempotency_key: Option<String>,
    /// If the file has counted with such a key, the index of its latest import.
    #[serde(skip_serializing_if = "Option::is_none")]
    counted_index: Option<u64>,
    /// The key of that import. With it, and with `Idempotency-Since` just below `counted_index`, an
    /// interrupted import goes on, and no row counts twice.
    #[serde(skip_serializing_if = "Option::is_none")]
    counted_key: Option<String>,
}

impl FileKey {
    pub(super) fn find(state: &Leaderboard, board: Board<'_>, file_hash: u128) -> Self {
        let table = state.keys();
        // All of them, because the cluster drops the keys of the first attempts first.
        let keys =
            Vec::from_iter((0..ATTEMPTS_MAX).map(|attempt| derive_key(board, file_hash, attempt)));
        // A refusal is recorded too, and its key would get it again after the cause is gone.
        let unused = keys.iter().find(|key| !table.knows(key));
        let counted = keys.iter().filter_map(|key| Some((table.counted_at(key)?, key)));
        let latest = counted.max_by_key(|(index, _)| *index);
        Self {
            idempotency_key: unused.map(|key| key.as_str().to_owned()),
            counted_index: latest.map(|(index, _)| index.0),
            counted_key: latest.map(|(_, key)| key.as_str().to_owned()),
        }
    }
}

/// A board that was deleted and created again takes the file anew.
fn derive_key(board: Board<'_>, file_hash: u128, attempt: u8) -> IdempotencyKey {
    let origin = format!("{file_hash} {attempt} {} {}", board.created().0, board.id());
    let hash = xxh3_128(origin.as_bytes());
    IdempotencyKey::new(&format!("import-{hash:032x}")).expect("letters and digits")
}
