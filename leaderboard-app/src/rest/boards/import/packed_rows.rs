//! The rows of a file while they wait to be proposed. As a list of [`Row`]s, they could take thirty
//! times the bytes of the file.

use std::iter::from_fn;

use leaderboard_app_score_files::Row;
use leaderboard_app_state::types::Score;

/// The line, the player, the score, the unscaled score and the metadata.
type Fields<'a> = (u64, &'a str, i64, Option<&'a str>, Option<&'a str>);

#[derive(Default)]
pub(super) struct PackedRows {
    bytes: Vec<u8>,
    count: usize,
}

impl PackedRows {
    pub(super) fn push(&mut self, row: &Row) {
        let (unscaled, metadata) = (row.unscaled.as_deref(), row.metadata.as_deref());
        let fields: Fields<'_> = (row.line, &row.player, row.score.get(), unscaled, metadata);
        postcard::to_extend(&fields, &mut self.bytes).expect("a vector grows");
        self.count += 1;
    }

    pub(super) const fn len(&self) -> usize {
        self.count
    }

    /// The rows, so many at a time.
    pub(super) fn chunks(&self, size: usize) -> impl Iterator<Item = Vec<Row>> {
        let mut rest = self.bytes.as_slice();
        from_fn(move || {
            let chunk = Vec::from_iter(from_fn(|| unpack(&mut rest)).take(size));
            (!chunk.is_empty()).then_some(chunk)
        })
    }
}

fn unpack(bytes: &mut &[u8]) -> Option<Row> {
    if bytes.is_empty() {
        return None;
    }
    let ((line, player, score, unscaled, metadata), rest): (Fields<'_>, _) =
        postcard::take_from_bytes(bytes).expect("`push` has written it");
    *bytes = rest;
    Some(Row {
        line,
        player: player.to_owned(),
        score: Score::new(score).expect("it was a score"),
        unscaled: unscaled.map(Box::from),
        display_name: None,
        metadata: metadata.map(str::to_owned),
    })
}
