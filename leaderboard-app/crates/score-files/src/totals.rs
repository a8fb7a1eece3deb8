//! Finds the rows of an imported file that sum up other rows, so that they do not become players.
//! Totals, subtotals and averages are all called *totals* here.
//!
//! They are found by arithmetic, which works in any language. But a player's score can equal a sum
//! by chance, so a sum of few or round scores needs a second sign. One sign is the row's name: a
//! *label* is exactly a word such as `Total`, and a *caption* is looser, such as `Team A total` or
//! any name that ends in a colon. Another sign is an empty cell that the players' rows have filled.
//!
//! `observe` sees each row, and keeps the suspects as *candidates*. Then `lines` decides. Scores
//! are in billionths.

use std::collections::BTreeSet;

use super::options::Inclusion;
use super::{Cells, RowError, fatal_error, quoted};

mod sum;
use sum::Sum;

/// The reason for refusing a total. In a list of refused rows, it also marks the row as a total.
pub(crate) const TOTAL: &str = "it sums up other rows; if it is a player, delete this reason";

/// How many totals a message names.
pub(crate) const NAMED_MAX: usize = 10;

/// Maximum number of rows that are remembered as possible totals.
const CANDIDATES_MAX: usize = 1 << 16;

/// Whether a name is a label, which settles that a row whose score matches a sum is a total. An
/// export puts a player of such a name in quotes.
pub(crate) fn is_total_label(name: &str) -> bool {
    let labels = ["total", "totals", "grand total", "sum", "summe", "gesamt", "somme", "suma"];
    labels.iter().any(|label| label.eq_ignore_ascii_case(name.trim_end_matches(':')))
}

/// How sure it is that a row is a total.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TotalsVerdict {
    /// Counts as `Likely` if the file ends with a candidate, or has several. Otherwise it is
    /// dropped.
    Possible,
    /// The user has to say whether it is a total.
    Likely,
    /// It is taken for a total without a question.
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
    /// The first row that is no candidate, and its score. It may be a total above the players,
    /// which shows only at the end.
    first: Option<(Cells, i128)>,
    /// The sum of all rows, with the candidates.
    all: Sum,
    /// The sum of the rows that are no candidates.
    players: Sum,
    /// The sum of the rows since the latest candidate, which a subtotal would match.
    group: Sum,
    /// `players` without the `first` row.
    after_first: Sum,
    /// The columns that are empty for some player after the first, as bits like `Cells::filled`.
    ever_empty: u64,
    /// The score of the latest row.
    previous: Option<i128>,
    /// Whether the latest row matches the sum above it only if the candidates are counted too.
    sums_up_candidates: bool,
    /// Whether a score was ever higher, and ever lower, than the one before it.
    rises: bool,
    falls: bool,
    /// A row is missing from the sums, so a real total may not match them.
    pub has_unreadable: bool,
}

impl Totals {
    pub(crate) fn observe(&mut self, cells: &Cells, score: i128) {
        let previous = self.previous.unwrap_or(score);
        self.previous = Some(score);
        self.rises |= score > previous;
        self.falls |= score < previous;

        let follows_total = self.is_latest_a_candidate();
        let verdict = self.verdict(cells, score, previous);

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

    const fn is_latest_a_candidate(&self) -> bool {
        self.group.rows == 0 && !self.candidates.is_empty()
    }

    /// Compares a row with the rows above it. `previous` is the score just above. `None` if the
    /// row is taken for a player.
    fn verdict(&self, cells: &Cells, score: i128, previous: i128) -> Option<TotalsVerdict> {
        // The columns that every player so far has filled, as bits.
        let usual = match &self.first {
            Some((first, _)) => first.filled & !self.ever_empty,
            None => 0,
        };
        // The sum that the score matches, if any. Its `terms` are its scores other than 0.
        let sum = [&self.players, &self.group, &self.all].into_iter().find(|it| it.equals(score));
        let follows_total = self.is_latest_a_candidate();
        let is_above_all = self.players.terms > 1 && score > self.players.max;
        match sum {
            // A label, with a sum that matches or cannot be checked.
            _ if cells.has_total_label && (sum.is_some() || self.has_unreadable) => {
                Some(TotalsVerdict::Certain)
            }
            // A sum right below a candidate, as a grand total is below the last subtotal.
            Some(sum) if sum.terms > 1 && follows_total => {
                Some(judge(cells, sum, usual).unwrap_or(TotalsVerdict::Possible))
            }
            // Any other sum, unless the row merely ties with the row above.
            Some(sum) if sum.terms > 1 && score != previous => judge(cells, sum, usual),
            // No exact sum, but more than any player has.
            _ if cells.has_total_label && is_above_all => Some(TotalsVerdict::Likely),
            _ if is_above_all && self.players.nearly_equals(score) => Some(TotalsVerdict::Possible),
            // An average, or the subtotal of a group with a single score.
            _ => {
                let is_subtotal = self.group.terms == 1 && self.group.value == score;
                let is_mean = self.players.has_mean(score);
                let is_likely = (is_mean && follows_total)
                    || ((is_mean || is_subtotal) && has_caption(&cells.row.player));
                if is_likely { Some(TotalsVerdict::Likely) } else { None }
            }
        }
    }

    pub(crate) const fn is_sorted(&self) -> bool {
        !(self.rises && self.falls)
    }

    /// The line numbers of the totals. `choice` is the user's `--totals`. Without one, this fails
    /// with a question if some candidate is not certain. But if this program `may_have_written` the
    /// file, as an export, such candidates are taken for players.
    pub(crate) fn lines(
        mut self,
        choice: Option<Inclusion>,
        may_have_written: bool,
    ) -> Result<BTreeSet<u64>, RowError> {
        let ends_with_total = self.is_latest_a_candidate();
        if ends_with_total && self.sums_up_candidates {
            // The last row's sum includes the earlier candidates. So they are players, unless they
            // are certain totals or have a caption.
            let last = self.candidates.pop();
            self.candidates
                .retain(|it| it.verdict == TotalsVerdict::Certain || has_caption(&it.name));
            self.candidates.extend(last);
        }

        // The weakest verdict that counts.
        let least = match choice {
            Some(Inclusion::Keep) => return Ok(BTreeSet::new()),
            None if may_have_written => TotalsVerdict::Certain,
            _ if ends_with_total || self.candidates.len() > 1 => TotalsVerdict::Possible,
            _ => TotalsVerdict::Likely,
        };
        // A total may also be above the rows that it sums up.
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

/// Judges a row whose score equals `sum`. `None` if the match is taken for chance.
///
/// There are two signs of a total. The sum may be *distinctive*, which means unlikely to be met by
/// chance. And the row may stand out: it has a caption, or lacks something that all players have.
///
/// `usual` says what all players have, in the bits of `Cells::filled`. Bit n means that the nth
/// cell is filled, and bit 0 that no blank line is above the row.
fn judge(cells: &Cells, sum: &Sum, usual: u64) -> Option<TotalsVerdict> {
    let has_caption = has_caption(&cells.row.player);
    let lacks_usual_cell = usual & !cells.filled != 0;
    let stands_out = has_caption || lacks_usual_cell;
    match (sum.is_distinctive(), stands_out) {
        _ if cells.row.player.is_empty() => Some(TotalsVerdict::Certain),
        (false, false) => None,
        (true, true) => Some(TotalsVerdict::Likely),
        // Only one of the two signs is left.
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
