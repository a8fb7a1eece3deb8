//! The sum of some scores, and how likely another score is to match it by chance.

use crate::number::ONE;

/// A sum of fewer steps than this is often met by chance: 30 + 20 + 10 has six steps of 10.
const STEPS_MIN: i128 = 25;

/// Among scores that spread over so many steps, hardly any is their mean by chance.
const RARE_MEAN_STEPS_MIN: i128 = 500;

/// A sum of scores, in billionths.
#[derive(Clone, Copy, Default)]
pub(super) struct Sum {
    pub value: i128,
    magnitude: i128,
    pub rows: i128,
    pub min: i128,
    pub max: i128,
    /// The number of scores other than 0, and their greatest common divisor.
    pub terms: u64,
    step: i128,
}

impl Sum {
    pub(super) fn add(&mut self, score: i128) {
        self.min = if self.rows == 0 { score } else { self.min.min(score) };
        self.max = if self.rows == 0 { score } else { self.max.max(score) };
        self.value += score;
        self.magnitude += score.abs();
        self.rows += 1;
        self.terms += u64::from(score != 0);
        let mut rest = score.abs();
        while rest != 0 {
            (self.step, rest) = (rest, self.step % rest);
        }
    }

    /// Each term may have been rounded to a billionth.
    pub(super) const fn equals(&self, score: i128) -> bool {
        self.rows > 1 && (self.value - score).abs() <= self.rows
    }

    /// Whether the score is the sum of the terms before they were rounded for display.
    pub(super) fn nearly_equals(&self, score: i128) -> bool {
        let tolerance = (self.step.min(ONE) * self.rows.isqrt()).min(self.value.abs() / 200);
        self.terms > 2 && self.is_distinctive() && (self.value - score).abs() <= tolerance
    }

    pub(super) const fn has_mean(&self, score: i128) -> bool {
        let tolerance = if score % ONE == 0 { 0 } else { ONE / 20 };
        self.terms > 1 && (self.value / self.rows - score).abs() <= tolerance
    }

    pub(super) const fn has_rounded_mean(&self, score: i128) -> bool {
        self.is_spread() && score % ONE == 0 && (self.value / self.rows - score).abs() <= ONE / 2
    }

    /// Whether a score that matches the mean needs no second sign: it is the only fraction, or the
    /// others spread widely.
    pub(super) fn is_rare_mean(&self, score: i128) -> bool {
        let is_fraction = score % ONE != 0;
        let step = self.step.max(if is_fraction { ONE / 10 } else { ONE });
        // An outlier widens only one side.
        let spread = 2 * (self.max - score).min(score - self.min);
        self.terms > 2
            && (is_fraction && self.step % ONE == 0 || spread >= RARE_MEAN_STEPS_MIN * step)
    }

    /// Whether a further score rarely meets a given value by chance.
    pub(super) const fn is_spread(&self) -> bool {
        self.terms > 2 && self.max - self.min >= STEPS_MIN * self.step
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
