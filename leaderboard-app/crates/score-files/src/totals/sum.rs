//! The sum of some scores, and how likely another score is to match it by chance.

use crate::number::ONE;

/// A sum of fewer steps than this is often met by chance: 30 + 20 + 10 has six steps of 10.
const STEPS_MIN: i128 = 25;

/// A sum of scores, in billionths.
#[derive(Clone, Copy, Default)]
pub(super) struct Sum {
    pub value: i128,
    magnitude: i128,
    pub rows: i128,
    pub max: i128,
    /// The number of scores other than 0, and their greatest common divisor.
    pub terms: u64,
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

    /// Each term may have been rounded to a billionth.
    pub(super) const fn equals(&self, score: i128) -> bool {
        self.rows > 1 && (self.value - score).abs() <= self.rows
    }

    /// Whether the score is the sum of the terms before they were rounded for display.
    pub(super) fn nearly_equals(&self, score: i128) -> bool {
        let tolerance = (self.step.min(ONE) * self.rows).min(self.value.abs() / 200);
        self.terms > 2 && self.is_distinctive() && (self.value - score).abs() <= tolerance
    }

    /// It may be rounded.
    pub(super) const fn has_mean(&self, score: i128) -> bool {
        self.terms > 1 && (self.value - score * self.rows).abs() <= self.rows * (ONE / 2)
    }

    /// A sum of both signs stays among its terms, and meets one sooner or later.
    pub(super) const fn is_distinctive(&self) -> bool {
        self.terms > 1
            && self.value.abs() == self.magnitude
            && self.magnitude >= STEPS_MIN * self.step
            // Equal terms only count their rows.
            && self.magnitude > self.terms as i128 * self.step
    }
}

const fn greatest_common_divisor(mut a: i128, mut b: i128) -> i128 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}
