//! The file of an import as release 0.1.1 read it, to recognise the idempotency keys of that release.

use std::io::Cursor;
use std::sync::Arc;

use leaderboard_app_score_files::{DecimalMark, Inclusion, Options, Reader, Row};

use super::Source;

impl Source {
    /// The first rows as release 0.1.1 may have read them: with these options, or with fewer.
    pub(crate) fn older_readings(&self) -> impl Iterator<Item = impl Iterator<Item = Row>> {
        let text: Arc<[u8]> = self
            .sheet
            .as_ref()
            .map_or_else(|| self.head.clone(), |it| it.fingerprint(self.mark()))
            .into();
        let mut same = self.options.clone();
        same.scale = self.survey.scale;
        let (mut guessed, mut whole) = (same.clone(), same.clone());
        (guessed.player_column, guessed.score_column) = (None, None);
        (whole.scale, whole.decimal_mark) = (None, Some(DecimalMark::Point));
        let open = move |(options, totals)| {
            Reader::without_inference(Cursor::new(text.clone()), options, totals).ok()
        };
        let with_totals = |it: Options| [(it.clone(), Inclusion::Keep), (it, Inclusion::Skip)];
        [whole, guessed, same]
            .into_iter()
            .flat_map(with_totals)
            .filter_map(open)
            .map(Iterator::flatten)
    }
}
