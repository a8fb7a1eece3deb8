//! Rows that sum up other rows: totals, subtotals and averages. Arithmetic finds them in any
//! language. A score can equal a sum by chance, so a short or round sum needs a second sign.

use std::collections::BTreeSet;

use super::number::ONE;
use super::options::Inclusion;
use super::{Cells, RowError, fatal_error, quoted};

/// The reason for refusing such a row. It marks the row in a list of refused rows.
pub(crate) const TOTAL: &str = "it sums up other rows; if it is a player, delete this reason";

/// How many such rows a message names.
pub(crate) const NAMED_MAX: usize = 10;

/// Maximum number of rows that are remembered as possible totals.
const CANDIDATES_MAX: usize = 1 << 16;

/// A sum of fewer steps than this is often met by chance: 30 + 20 + 10 has six steps of 10.
const STEPS_MIN: i128 = 25;

/// Whether a name settles that a matching row is a total. Exports put such names in quotes.
pub(crate) fn is_total_label(name: &str) -> bool {
    let labels = ["total", "totals", "grand total", "sum", "summe", "gesamt", "somme", "suma"];
    labels.iter().any(|label| label.eq_ignore_ascii_case(name.trim_end_matches(':')))
}

/// A sum of scores, in billionths.
#[derive(Clone, Copy, Default)]
struct Sum {
    value: i128,
    magnitude: i128,
    rows: i128,
    /// The number of scores other than 0, and their greatest common divisor.
    terms: u64,
    step: i128,
}

impl Sum {
    fn add(&mut self, score: i128) {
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
    const fn equals(&self, score: i128) -> bool {
        self.rows > 1 && (self.value - score).abs() <= self.rows
    }

    const fn has_mean(&self, score: i128) -> bool {
        let tolerance = if score % ONE == 0 { 0 } else { ONE / 20 };
        self.terms > 1 && (self.value / self.rows - score).abs() <= tolerance
    }

    /// A sum of both signs stays among its terms, and meets one sooner or later.
    const fn is_distinctive(&self) -> bool {
        self.terms > 1
            && self.value.abs() == self.magnitude
            && self.magnitude >= STEPS_MIN * self.step
            // Equal terms only count their rows.
            && self.magnitude > self.terms as i128 * self.step
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Chance,
    /// Likely if the file has more such rows, as subtotals are.
    Possible,
    Likely,
    Certain,
}

struct Candidate {
    line: u64,
    name: String,
    verdict: Verdict,
}

impl Candidate {
    fn new(cells: &Cells, verdict: Verdict) -> Self {
        Self { line: cells.row.line, name: quoted(&cells.row.player), verdict }
    }
}

/// The search for such rows in one file.
#[derive(Default)]
pub(crate) struct Totals {
    candidates: Vec<Candidate>,
    /// The latest row, if it is likely to be a total provided that no row follows.
    if_last: Option<Candidate>,
    /// The first row, and its score.
    first: Option<(Cells, i128)>,
    all: Sum,
    /// Of the rows that are no candidates: all, those after the first, and those since a candidate.
    players: Sum,
    after_first: Sum,
    group: Sum,
    /// The columns that are empty for some player after the first, as bits.
    ever_empty: u64,
    previous: Option<i128>,
    rises: bool,
    falls: bool,
    /// A row is missing from the sums.
    pub has_unreadable: bool,
}

impl Totals {
    pub(crate) fn observe(&mut self, cells: &Cells, score: i128) {
        let was_sorted = self.is_sorted();
        let previous = self.previous.replace(score).unwrap_or(score);
        self.rises |= score > previous;
        self.falls |= score < previous;
        let usual = self.first.as_ref().map_or(0, |(first, _)| first.filled & !self.ever_empty);
        let sum = [self.players, self.group, self.all].into_iter().find(|it| it.equals(score));
        let follows_total = self.group.rows == 0
            && self.candidates.last().is_some_and(|it| it.verdict >= Verdict::Likely);
        let is_mean = self.players.has_mean(score);
        let verdict = match sum {
            _ if cells.has_total_label && (sum.is_some() || self.has_unreadable) => {
                Some(Verdict::Certain)
            }
            Some(sum) if sum.terms > 1 && (score != previous || follows_total) => {
                Some(judge(cells, &sum, usual))
            }
            _ => (is_mean && follows_total).then_some(Verdict::Likely),
        };
        let breaks_order = was_sorted && !self.is_sorted() && self.players.terms > 2;
        let is_likely_if_last = sum.is_some_and(|it| it.terms > 2 && score.abs() >= 10 * ONE)
            || sum.is_some() && breaks_order && score > previous
            || cells.has_total_label && breaks_order
            || is_mean && score != previous && stands_out(cells, usual) && !self.is_sorted()
            || is_mean && breaks_order && self.players.is_distinctive();
        self.if_last = (is_likely_if_last && verdict < Some(Verdict::Likely))
            .then(|| Candidate::new(cells, Verdict::Likely));
        // A total of all rows shows that none of them is a subtotal.
        if cells.has_total_label && self.all.equals(score) && !self.players.equals(score) {
            let certain = self.candidates.iter().rposition(|it| it.verdict == Verdict::Certain);
            self.candidates.truncate(certain.map_or(0, |at| at + 1));
        }
        self.all.add(score);
        if let Some(verdict) = verdict.filter(|_| self.candidates.len() < CANDIDATES_MAX) {
            self.candidates.push(Candidate::new(cells, verdict));
            self.group = Sum::default();
            return;
        }
        self.players.add(score);
        self.group.add(score);
        if self.first.is_some() {
            self.after_first.add(score);
            self.ever_empty |= !cells.filled;
        } else {
            self.first = Some((cells.clone(), score));
        }
    }

    pub(crate) const fn is_sorted(&self) -> bool {
        !(self.rises && self.falls)
    }

    /// The lines of the totals. A file that this program `may_have_written` raises no question.
    pub(crate) fn lines(
        mut self,
        choice: Option<Inclusion>,
        may_have_written: bool,
    ) -> Result<BTreeSet<u64>, RowError> {
        if let Some((first, score)) = &self.first
            && self.after_first.terms > 1
            && self.after_first.equals(*score)
        {
            let verdict = judge(first, &self.after_first, !self.ever_empty);
            self.candidates.insert(0, Candidate::new(first, verdict));
        }
        // The last row is the sum of the players only if all candidates are subtotals.
        let has_grand_total = self.group.rows == 0
            && self.candidates.len() > 2
            && self.previous.is_some_and(|last| self.players.equals(last));
        let possible = self.candidates.iter().filter(|it| it.verdict == Verdict::Possible).count();
        let least = match choice {
            None if may_have_written => Verdict::Certain,
            _ if has_grand_total => Verdict::Chance,
            _ if possible > 1 => Verdict::Possible,
            _ => Verdict::Likely,
        };
        self.candidates.extend(self.if_last);
        self.candidates.retain(|it| it.verdict >= least);
        self.candidates.dedup_by_key(|it| it.line);
        let unsure: Vec<_> =
            self.candidates.iter().filter(|it| it.verdict < Verdict::Certain).collect();
        if let (Some(first), None) = (unsure.first(), choice) {
            let names: Vec<_> = unsure.iter().take(NAMED_MAX).map(|it| &*it.name).collect();
            let why = format!(
                "the score of {} is the sum or the average of other rows: use --totals skip to \
                 leave such rows out, or --totals keep if they are players",
                names.join(" and ")
            );
            return fatal_error(first.line, why);
        }
        Ok(self.candidates.iter().map(|it| it.line).collect())
    }
}

/// Judges a row whose score equals the sum.
fn judge(cells: &Cells, sum: &Sum, usual: u64) -> Verdict {
    match sum.is_distinctive() {
        _ if cells.row.player.is_empty() => Verdict::Certain,
        _ if stands_out(cells, usual) => Verdict::Likely,
        true if sum.terms > 2 => Verdict::Likely,
        true => Verdict::Possible,
        false => Verdict::Chance,
    }
}

/// Whether a row has a caption, or lacks one of the `usual` cells, such as a rank.
fn stands_out(cells: &Cells, usual: u64) -> bool {
    let name = &cells.row.player;
    usual & !cells.filled != 0 || name.ends_with(':') || name.split(' ').any(is_total_label)
}
