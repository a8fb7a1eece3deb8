//! The requests of an import. Idempotency keys are derived from their bytes, which must not change.

use bytes::Bytes;
use leaderboard_app_score_files::{ExtraColumns, Format, Row, Writer};
use leaderboard_app_state::log::command::{ALL_TIME_ONLY, SCORES_MAX};
use leaderboard_app_state::ranking::standings::Line;
use raft_env::sim;
use serde_json::json;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::checkpoint::Checkpoint;

/// Maximum bytes of a batch, unless a single row is longer; a node accepts twice as much.
pub(super) const BATCH_BYTES_MAX: usize = 512 << 10;

/// Consecutive rows that are submitted together.
pub(super) struct Batch {
    pub(super) rows: Vec<Row>,
    json: Vec<u8>,
    writer: Writer,
}

impl Batch {
    pub(super) fn new() -> Self {
        let mut json = b"{\"scores\":".to_vec();
        let writer = Writer::new(Format::Json, ExtraColumns::default(), &mut json);
        Self { rows: Vec::new(), json, writer }
    }

    /// The first batch of these rows.
    pub(super) fn first(rows: impl Iterator<Item = Row>) -> Self {
        let mut batch = Self::new();
        for row in rows {
            batch.push(row);
            if batch.is_full() {
                break;
            }
        }
        batch
    }

    pub(super) fn push(&mut self, row: Row) {
        let metadata = row.metadata.as_deref();
        let line = Line { player: &row.player, score: row.score, metadata, ..Line::default() };
        self.writer.write_row(&line, &mut self.json);
        self.rows.push(row);
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= sim::cluster_knob("rows in a batch of an import", SCORES_MAX, 2)
            || self.json.len() >= BATCH_BYTES_MAX
    }

    pub(super) fn first_line(&self) -> u64 {
        self.rows.first().map_or(1, |row| row.line)
    }

    /// The request with these rows.
    pub(super) fn request(&self, season: Option<&str>) -> Bytes {
        let mut json = self.json.clone();
        self.writer.clone().finish(&mut json);
        if season == Some(ALL_TIME_ONLY) {
            json.extend_from_slice(b",\"all_time_only\":true");
        } else if let Some(season) = season {
            json.extend_from_slice(format!(",\"season\":{}", json!(season)).as_bytes());
        }
        json.push(b'}');
        json.into()
    }
}

impl Checkpoint {
    /// The place after these rows.
    pub(super) fn advanced_by(&self, rows: &[Row], request: &Bytes, target: &str) -> Self {
        let mut hash = Xxh3::new();
        hash.update(target.as_bytes());
        hash.update(self.hash.as_bytes());
        hash.update(request);
        Self {
            rows: self.rows + rows.len() as u64,
            line: rows.last().map_or(self.line, |row| row.line),
            hash: format!("{:032x}", hash.digest128()),
        }
    }

    pub(super) fn idempotency_key(&self) -> String {
        format!("import-{}", self.hash)
    }

    /// The key of the batch after the cluster has recorded under the first one that it needs `--add`.
    pub(super) fn second_key(&self) -> String {
        format!("import-{:032x}", xxh3_128(self.hash.as_bytes()))
    }
}
