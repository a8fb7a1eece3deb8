//! The last rows of a table, if each is a statistic of the rows above them. Any one match may be
//! chance, so the signs have weights, which must add up.

use std::collections::VecDeque;

use super::sum::Sum;
use super::{Candidate, Verdict};
use crate::number::ONE;

const ROWS_MAX: usize = 6;
const WEIGHT_MIN: u8 = 3;

/// A row, and how it relates to those above it.
pub(super) struct Row {
    pub line: u64,
    pub name: String,
    pub score: i128,
    /// Without possible subtotals, and with them.
    pub above: [Sum; 2],
    pub ties: bool,
    pub stands_out: bool,
    pub breaks_order: bool,
    pub has_total_label: bool,
}

#[derive(Default)]
pub(super) struct Footer(VecDeque<Row>);

impl Footer {
    pub(super) fn observe(&mut self, row: Row) {
        if self.0.len() == ROWS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(row);
    }

    pub(super) fn last_name(&self) -> Option<&str> {
        self.0.back().map(|it| &*it.name)
    }

    pub(super) fn candidates(mut self) -> Vec<Candidate> {
        let rows = &*self.0.make_contiguous();
        let tails = (0..rows.len()).map(|at| &rows[at..]);
        let weighed = tails.flat_map(|tail| tail[0].above.map(|above| (weigh(tail, &above), tail)));
        let best = weighed.filter(|it| it.0 >= Some(WEIGHT_MIN)).max_by_key(|it| it.0);
        let candidate =
            |it: &Row| Candidate { line: it.line, name: it.name.clone(), verdict: Verdict::Likely };
        best.into_iter().flat_map(|(_, tail)| tail).map(candidate).collect()
    }
}

/// `None` if a row is no statistic, or repeats one.
fn weigh(rows: &[Row], above: &Sum) -> Option<u8> {
    let is_sum = |score| above.terms > 1 && above.equals(score) || above.nearly_equals(score);
    // Tied players often share one rank, so the second stands out.
    let has_sum = rows.iter().skip(1).any(|it| above.equals(it.score));
    let first = rows.first().filter(|it| !it.ties || has_sum)?;
    // Among small scores, a player often has the mean.
    let order_counts = above.is_distinctive() || is_sum(first.score) || first.has_total_label;
    let mut weight = 2 * u8::from(first.stands_out || first.breaks_order && order_counts);
    let mut is_used = [false; 6];
    for (at, &Row { ref name, score, has_total_label, .. }) in rows.iter().enumerate() {
        let is_rare = |value| score == value && score != 0 && above.is_spread();
        let is_mean = above.has_mean(score) || above.has_rounded_mean(score);
        let matches = [
            is_sum(score),
            is_mean,
            is_rare(above.max),
            is_rare(above.min),
            is_rare(above.rows * ONE),
            at == 0
                && has_total_label
                && (first.breaks_order || above.terms > 1 && score > above.max),
        ];
        let statistic = (0..matches.len()).find(|it| matches[*it] && !is_used[*it])?;
        is_used[statistic] = true;
        let is_long = above.is_distinctive() || above.terms > 2 && score.abs() >= 10 * ONE;
        let is_called_mean = name.split(' ').any(|word| word.eq_ignore_ascii_case("average"));
        let is_clear_mean = is_mean && (is_called_mean || above.is_rare_mean(score));
        weight += if is_long && is_sum(score) || is_clear_mean { WEIGHT_MIN } else { 1 };
    }
    Some(weight)
}
