//! Rows that sum up other rows: totals, subtotals and averages. Arithmetic finds them in any
//! language. A score can equal a sum by chance, so a short or round sum needs a second sign.

use std::collections::BTreeSet;

use super::options::Inclusion;
use super::{Cells, RowError, fatal_error, quoted};

mod sum;
use sum::Sum;

/// The reason for refusing such a row. It marks the row in a list of refused rows.
pub(crate) const TOTAL: &str = "it sums up other rows; if it is a player, delete this reason";

/// How many such rows a message names.
pub(crate) const NAMED_MAX: usize = 10;

/// Maximum number of rows that are remembered as possible totals.
const CANDIDATES_MAX: usize = 1 << 16;

/// Whether a name settles that a matching row is a total. Exports put such names in quotes.
pub(crate) fn is_total_label(name: &str) -> bool {
    let labels = ["total", "totals", "grand total", "sum", "summe", "gesamt", "somme", "suma"];
    labels.iter().any(|label| label.eq_ignore_ascii_case(name.trim_end_matches(':')))
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TotalsVerdict {
    /// Likely if it is the last row, or the file has more such rows.
    Possible,
    Likely,
    Certain,
}

struct Candidate {
    line: u64,
    name: String,
    verdict: TotalsVerdict,
}

impl Candidate {
    fn new(cells: &Cells, verdict: TotalsVerdict) -> Self {
        // A cell can be long, and many names are kept.
        Self { line: cells.row.line, name: cells.row.player.chars().take(64).collect(), verdict }
    }
}

/// The search for such rows in one file.
#[derive(Default)]
pub(crate) struct Totals {
    candidates: Vec<Candidate>,
    /// The first row, and its score.
    first: Option<(Cells, i128)>,
    all: Sum,
    /// Of the rows that are no candidates: all, and those since a candidate.
    players: Sum,
    group: Sum,
    after_first: Sum,
    /// The columns that are empty for some player after the first, as bits.
    ever_empty: u64,
    previous: Option<i128>,
    /// Whether the latest row is the sum of all rows above it, and of more than the candidates leave.
    sums_up_candidates: bool,
    rises: bool,
    falls: bool,
    /// A row is missing from the sums.
    pub has_unreadable: bool,
}

impl Totals {
    pub(crate) fn observe(&mut self, cells: &Cells, score: i128) {
        let previous = self.previous.unwrap_or(score);
        self.previous = Some(score);
        self.rises |= score > previous;
        self.falls |= score < previous;
        let usual = match &self.first {
            Some((first, _)) => first.filled & !self.ever_empty,
            None => 0,
        };
        let sum = [&self.players, &self.group, &self.all].into_iter().find(|it| it.equals(score));
        let follows_total = self.group.rows == 0 && !self.candidates.is_empty();
        let is_above_all = self.players.terms > 1 && score > self.players.max;
        let verdict = match sum {
            _ if cells.has_total_label && (sum.is_some() || self.has_unreadable) => {
                Some(TotalsVerdict::Certain)
            }
            Some(sum) if sum.terms > 1 && follows_total => {
                Some(judge(cells, sum, usual).unwrap_or(TotalsVerdict::Possible))
            }
            Some(sum) if sum.terms > 1 && score != previous => judge(cells, sum, usual),
            _ if cells.has_total_label && is_above_all => Some(TotalsVerdict::Likely),
            _ if is_above_all && self.players.nearly_equals(score) => Some(TotalsVerdict::Possible),
            _ => {
                let is_subtotal = self.group.terms == 1 && self.group.value == score;
                let is_mean = self.players.has_mean(score);
                let is_likely = (is_mean && follows_total)
                    || ((is_mean || is_subtotal) && has_caption(&cells.row.player));
                if is_likely { Some(TotalsVerdict::Likely) } else { None }
            }
        };
        self.sums_up_candidates =
            self.all.equals(score) && !self.players.equals(score) && !follows_total;
        self.all.add(score);
        if let Some(verdict) = verdict
            && self.candidates.len() < CANDIDATES_MAX
        {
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
        let ends_with_total = self.group.rows == 0 && !self.candidates.is_empty();
        if ends_with_total && self.sums_up_candidates {
            // The total shows that the others are players, unless their names say otherwise.
            let last = self.candidates.pop();
            self.candidates
                .retain(|it| it.verdict == TotalsVerdict::Certain || has_caption(&it.name));
            self.candidates.extend(last);
        }
        let least = match choice {
            Some(Inclusion::Keep) => return Ok(BTreeSet::new()),
            None if may_have_written => TotalsVerdict::Certain,
            _ if ends_with_total || self.candidates.len() > 1 => TotalsVerdict::Possible,
            _ => TotalsVerdict::Likely,
        };
        if let Some((first, score)) = &self.first
            && self.after_first.terms > 1
            && self.after_first.equals(*score)
            && let Some(verdict) = judge(first, &self.after_first, !self.ever_empty)
        {
            self.candidates.insert(0, Candidate::new(first, verdict));
        }
        self.candidates.retain(|it| it.verdict >= least);
        let unsure: Vec<_> =
            self.candidates.iter().filter(|it| it.verdict < TotalsVerdict::Certain).collect();
        if let (Some(first), None) = (unsure.first(), choice) {
            let names: Vec<_> = unsure.iter().take(NAMED_MAX).map(|it| quoted(&it.name)).collect();
            let why = format!(
                "{} may sum up other rows, as a total or an average does: use --totals skip to \
                 leave such rows out, or --totals keep if they are players",
                names.join(" and ")
            );
            return fatal_error(first.line, why);
        }
        Ok(self.candidates.iter().map(|it| it.line).collect())
    }
}

/// Judges a row whose score equals the sum; `None` if that is chance. A row stands out by a caption, or
/// if it lacks one of the `usual` cells, such as a rank.
fn judge(cells: &Cells, sum: &Sum, usual: u64) -> Option<TotalsVerdict> {
    let has_caption = has_caption(&cells.row.player);
    let lacks_usual_cell = usual & !cells.filled != 0;
    let stands_out = has_caption || lacks_usual_cell;
    match (sum.is_distinctive(), stands_out) {
        _ if cells.row.player.is_empty() => Some(TotalsVerdict::Certain),
        (false, false) => None,
        (true, true) => Some(TotalsVerdict::Likely),
        _ if sum.terms > 2 || has_caption => Some(TotalsVerdict::Likely),
        _ => Some(TotalsVerdict::Possible),
    }
}

fn has_caption(name: &str) -> bool {
    let is_caption = |word: &str| {
        is_total_label(word)
            || ["subtotal", "ergebnis", "totaal", "average"]
                .iter()
                .any(|it| it.eq_ignore_ascii_case(word))
    };
    name.ends_with(':') || name.split(' ').any(is_caption)
}
