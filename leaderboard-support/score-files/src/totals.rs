//! Rows that sum up other rows: totals, subtotals and averages. Arithmetic finds them in any
//! language. A score can equal a sum by chance, so a short or round sum needs a second sign.

use std::collections::BTreeSet;

use super::options::Inclusion;
use super::{Cells, RowError, fatal_error, quoted};

mod footer;
mod outline;
mod sum;
use footer::Footer;
use outline::Outline;
use sum::Sum;

/// The reason for refusing such a row. It marks the row in a list of refused rows.
pub(crate) const TOTAL: &str = "it sums up other rows; if it is a player, delete this reason";

/// How many such rows a message names.
pub(crate) const NAMED_MAX: usize = 10;

/// Maximum number of rows that are remembered as possible totals.
const CANDIDATES_MAX: usize = 1 << 16;

/// Maximum number of places to which the search can backtrack. Each costs time in every row.
const FALLBACKS_MAX: usize = 6;

/// Whether a name settles that a matching row is a total. Exports put such names in quotes.
pub(crate) fn is_total_label(name: &str) -> bool {
    let labels = ["total", "totals", "grand total", "sum", "summe", "gesamt", "somme", "suma"];
    labels.iter().any(|label| label.eq_ignore_ascii_case(name.trim_end_matches(':')))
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
        Self { line: cells.row.line, name: short_name(cells), verdict }
    }
}

/// A cell can be long, and many names are kept.
fn short_name(cells: &Cells) -> String {
    cells.row.player.chars().take(64).collect()
}

/// The state of the search if one candidate and all after it are players after all.
#[derive(Clone, Copy)]
struct Fallback {
    candidates: usize,
    subtotals: usize,
    players: Sum,
    group: Sum,
}

/// The search for such rows in one file.
#[derive(Default)]
pub(crate) struct Totals {
    candidates: Vec<Candidate>,
    /// How many of them sum up their own group, and hardly by chance.
    subtotals: usize,
    fallbacks: Vec<Fallback>,
    footer: Footer,
    outline: Outline,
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
        self.withdraw_candidates(cells, score, usual);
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
            _ if self.sums_up_one_score(&cells.row.player, score) => Some(Verdict::Possible),
            _ => (is_mean && follows_total).then_some(Verdict::Likely),
        };
        self.outline.observe(cells, score);
        self.footer.observe(footer::Row {
            line: cells.row.line,
            name: short_name(cells),
            score,
            above: [self.players, self.all],
            ties: score == previous,
            stands_out: stands_out(cells, usual),
            breaks_order: was_sorted && !self.is_sorted() && self.players.terms > 2,
            has_total_label: cells.has_total_label,
        });
        self.all.add(score);
        let verdict = verdict.filter(|_| self.candidates.len() < CANDIDATES_MAX);
        self.update_fallbacks(cells, verdict, score);
        if let Some(verdict) = verdict {
            self.candidates.push(Candidate::new(cells, verdict));
            let is_subtotal = self.group.value == score || self.group.equals(score);
            self.subtotals += usize::from(is_subtotal && verdict > Verdict::Chance);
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

    /// A total that includes a candidate shows that this is a player.
    fn withdraw_candidates(&mut self, cells: &Cells, score: i128, usual: u64) {
        let proves = |sum: &Sum| sum.equals(score) && judge(cells, sum, usual) >= Verdict::Likely;
        let above = self.candidates.last().filter(|_| self.group.terms == 0);
        let mut fallbacks = self.fallbacks.iter();
        let proven = match above.map(|it| it.verdict) {
            Some(_) if self.players.equals(score) => None,
            None | Some(Verdict::Chance) => {
                fallbacks.rposition(|it| proves(&it.group) || proves(&it.players))
            }
            // Right below a subtotal, it is rather a formula that adds the subtotals by mistake.
            Some(Verdict::Likely | Verdict::Certain) => None,
            Some(Verdict::Possible) => {
                fallbacks.enumerate().next_back().filter(|(_, it)| proves(&it.group)).map(|it| it.0)
            }
        };
        if let Some(it) = proven.and_then(|at| self.fallbacks.drain(at..).next()) {
            self.candidates.truncate(it.candidates);
            (self.subtotals, self.players, self.group) = (it.subtotals, it.players, it.group);
        }
    }

    fn update_fallbacks(&mut self, cells: &Cells, verdict: Option<Verdict>, score: i128) {
        if verdict.is_some_and(|it| it == Verdict::Certain || has_caption(&cells.row.player)) {
            self.fallbacks.clear();
        } else if verdict.is_some() {
            // The first stays, for a total of all rows.
            if self.fallbacks.len() == FALLBACKS_MAX {
                self.fallbacks.remove(1);
            }
            let Self { subtotals, players, group, .. } = *self;
            let candidates = self.candidates.len();
            self.fallbacks.push(Fallback { candidates, subtotals, players, group });
        }
        for it in &mut self.fallbacks {
            it.players.add(score);
            it.group.add(score);
        }
    }

    /// Only its name tells such a subtotal from a tie: it extends the player's name, or resembles
    /// that of the previous subtotal.
    fn sums_up_one_score(&self, name: &str, score: i128) -> bool {
        if self.group.terms != 1 || self.group.value != score {
            return false;
        }
        let extends =
            |above| name.strip_prefix(above).is_some_and(|rest: &str| rest.starts_with(' '));
        let resembles = |it: &Candidate| {
            it.verdict > Verdict::Chance
                && it.name.split(' ').any(|word| name.split(' ').any(|own| own == word))
        };
        has_caption(name)
            || self.footer.last_name().is_some_and(extends)
            || self.candidates.last().is_some_and(resembles)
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
        let least = match choice {
            Some(Inclusion::Keep) => return Ok(BTreeSet::new()),
            None if may_have_written => Verdict::Certain,
            _ if has_grand_total => Verdict::Chance,
            _ if self.subtotals > 1 => Verdict::Possible,
            _ => Verdict::Likely,
        };
        if let Some(heads) = self.outline.candidates() {
            self.candidates.retain(|it| it.verdict == Verdict::Certain);
            self.candidates.extend(heads);
        } else {
            self.candidates.extend(self.footer.candidates());
        }
        self.candidates.sort_by_key(|it| it.line);
        self.candidates.retain(|it| it.verdict >= least);
        self.candidates.dedup_by_key(|it| it.line);
        let unsure: Vec<_> =
            self.candidates.iter().filter(|it| it.verdict < Verdict::Certain).collect();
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

/// Judges a row whose score equals the sum.
fn judge(cells: &Cells, sum: &Sum, usual: u64) -> Verdict {
    match (sum.is_distinctive(), stands_out(cells, usual)) {
        _ if cells.row.player.is_empty() => Verdict::Certain,
        (false, false) => Verdict::Chance,
        (true, true) => Verdict::Likely,
        _ if sum.terms > 2 || has_caption(&cells.row.player) => Verdict::Likely,
        _ => Verdict::Possible,
    }
}

/// Whether a row has a caption, or lacks one of the `usual` cells, such as a rank.
fn stands_out(cells: &Cells, usual: u64) -> bool {
    usual & !cells.filled != 0 || has_caption(&cells.row.player)
}

fn has_caption(name: &str) -> bool {
    name.ends_with(':')
        || name.split(' ').any(|word| is_total_label(word) || word.eq_ignore_ascii_case("subtotal"))
}
