//! The sum of some scores, for finding the rows of a file that are totals. It also tells how likely
//! a player's score is to match the sum by chance.

use crate::number::ONE;

/// The *step* of a sum is the greatest common divisor of its scores: 30 + 20 + 10 is six steps of
/// 10. A sum of fewer steps than this is often matched by chance.
const STEPS_MIN: i128 = 25;

/// A sum of scores. Scores are in billionths, and `ONE` is a score of 1.
#[derive(Clone, Copy, Default)]
pub(super) struct Sum {
    pub value: i128,
    /// The sum of the scores' absolute values.
    magnitude: i128,
    /// The number of scores.
    pub rows: i128,
    /// The highest score.
    pub max: i128,
    /// The number of *terms*, which are the scores other than 0.
    pub terms: u64,
    /// The greatest common divisor of the terms.
    step: i128,
}

impl Sum {
    pub(super) fn add(&mut self, score: i128) {
        self.max = if self.rows == 0 { score } else { self.max.max(score) };
        self.value += score;
        self.magnitude += score.abs();
        self.rows += 1;
        self.terms += u64::from(score != 0);
        self.step = greatest_common_divisor(score.abs(), self.step);
    }

    /// Whether the score is the sum of two or more rows. Each row may have been rounded to a
    /// billionth, so a difference of one billionth for each row is allowed.
    pub(super) const fn equals(&self, score: i128) -> bool {
        self.rows > 1 && (self.value - score).abs() <= self.rows
    }

    /// Whether the score could be the sum of the terms before they were rounded for display. Each
    /// row may be off by one step, but by no more than 1, and the whole sum by half a percent.
    pub(super) fn nearly_equals(&self, score: i128) -> bool {
        let tolerance = (self.step.min(ONE) * self.rows).min(self.value.abs() / 200);
        self.terms > 2 && self.is_distinctive() && (self.value - score).abs() <= tolerance
    }

    /// Whether the score is the mean of the rows, perhaps rounded to a whole number.
    pub(super) const fn has_mean(&self, score: i128) -> bool {
        self.terms > 1 && (self.value - score * self.rows).abs() <= self.rows * (ONE / 2)
    }

    /// Whether a score is unlikely to equal this sum by chance.
    pub(super) const fn is_distinctive(&self) -> bool {
        self.terms > 1
            // All terms have one sign. With both signs, the sum stays in the range of the scores,
            // and some score matches it sooner or later.
            && self.value.abs() == self.magnitude
            && self.magnitude >= STEPS_MIN * self.step
            // The terms are not all equal. If they are, their sum only counts the rows.
            && self.magnitude > self.terms as i128 * self.step
    }
}

const fn greatest_common_divisor(mut a: i128, mut b: i128) -> i128 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}
