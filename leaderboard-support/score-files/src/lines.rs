//! Lines such as `ada: 41` and `ada 41`, as small games keep their high scores.

use std::io::Read;

use super::headings::normalize_name;
use super::number::is_number;
use super::options::Options;
use super::text::TextReader;
use super::{BadRow, Cells, RowError, Separator, fatal_error, quoted};

/// How many lines are looked at to find the separator.
const LOOK_AT: usize = 50;

/// The separators of such lines. Names and times contain them too, so they make no table.
pub(crate) const SEPARATORS: [Separator; 4] =
    [Separator::Colon, Separator::Equals, Separator::Dash, Separator::Space];

pub(crate) const ONLY_TWO_CELLS: &str = "the separators colon, equals, dash and space cut a line \
    only in two, a player and a score: for more columns, put commas or tabs between them";

/// The signs that the lines of a file have more than two cells.
#[derive(Default)]
pub(crate) struct ExtraCells {
    /// The first name that looks like several cells, of which one is a number: `ada:58`.
    joined_name: Option<String>,
    /// Whether some line surely has two cells. `ada:58:30` may have a time, or three cells.
    has_plain_line: bool,
    has_score: bool,
}

impl ExtraCells {
    pub(crate) fn observe(&mut self, lines: Lines, row: &BadRow) {
        if row.score.is_empty() {
            return;
        }
        self.has_score = true;
        let separator = lines.separator.text();
        let name = &row.player;
        if name.contains(separator) && name.split(separator).map(str::trim).any(is_number) {
            self.joined_name.get_or_insert_with(|| name.clone());
        } else if !row.score.contains(separator) {
            self.has_plain_line = true;
        }
    }

    pub(crate) fn notice(&self, options: &Options) -> Option<String> {
        if self.has_plain_line {
            return None;
        }
        let sign = match &self.joined_name {
            Some(name) => format!(
                "the names have the separator and a number in them, as {} has",
                quoted(name)
            ),
            // A separator that was detected fits the lines, so something else has stopped the file.
            None if !self.has_score => {
                let separator = options.separator?.text();
                format!("no line has a name, {separator:?} and a score")
            }
            None if options.expects_times || options.scale.is_some() => return None,
            None => "each line has either a time or more than two cells".to_owned(),
        };
        Some(format!("Warning: {sign}; {ONLY_TWO_CELLS}"))
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Lines {
    separator: Separator,
    is_score_first: bool,
}

impl Lines {
    /// The ways in which most of the first lines have a name and a score.
    pub(crate) fn candidates(head: &[u8], options: &Options) -> Vec<Self> {
        let head = String::from_utf8_lossy(head);
        let lines = head.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
        let lines: Vec<&str> = lines.take(LOOK_AT).collect();
        let is_score_first = options.score_column.as_deref() == Some("1");
        let fits = |it: &Self| {
            let names = lines.iter().filter(|line| !is_number(line));
            let names: Vec<_> = names.filter_map(|line| it.split(line)).collect();
            // `Name: ada`, `Score: 41` and `Level: 3` are about one player.
            2 * names.len() > lines.len()
                && !names.iter().any(|(name, _)| normalize_name(name) == "score")
        };
        let are_columns_its_own = [(&options.player_column, "1"), (&options.score_column, "2")]
            .iter()
            .all(|(chosen, own)| chosen.as_deref().is_none_or(|it| it == *own || is_score_first));
        let mut all: Vec<_> = SEPARATORS
            .into_iter()
            .map(|separator| Self { separator, is_score_first })
            .filter(|it| match options.separator {
                Some(given) => given == it.separator,
                None => options.format.is_none() && fits(it),
            })
            .filter(|_| are_columns_its_own)
            .collect();
        // The colons of `ada 0:01:08` belong to its time.
        let has_time =
            |it: &Self| lines.iter().filter_map(|line| it.split(line)).any(|it| it.1.contains(':'));
        if options.expects_times
            && all.iter().any(|it| it.separator != Separator::Colon && has_time(it))
        {
            all.retain(|it| it.separator != Separator::Colon);
        }
        all
    }

    /// The name and the score of a line.
    fn split(self, line: &str) -> Option<(&str, &str)> {
        let separator = self.separator.text();
        let pair = |at: usize| (line[..at].trim(), line[at + separator.len()..].trim());
        let (name, score) = if self.is_score_first {
            line.find(separator).map(pair).map(|(score, name)| (name, score))?
        } else {
            // A time has up to two colons of its own.
            let most = if self.separator == Separator::Colon { 3 } else { 1 };
            let last = line.rmatch_indices(separator).take(most).map(|(at, _)| pair(at));
            last.filter(|(_, score)| is_number(score)).last()?
        };
        let is_other_separator = self.separator == Separator::Space
            && (name.ends_with([':', '=', ',', ';', '|'])
                || name.ends_with(" -")
                || score.starts_with(','));
        (is_number(score) && !name.is_empty() && !is_other_separator).then_some((name, score))
    }

    /// The option that chooses this reading, and the first player that it gives.
    pub(crate) fn option(self, head: &[u8]) -> String {
        let head = String::from_utf8_lossy(head);
        let first = head.split(['\r', '\n']).find_map(|line| self.split(line.trim()));
        let (player, _) = first.unwrap_or_default();
        format!("--separator {} (for the player {})", self.separator.name(), quoted(player))
    }

    pub(crate) fn reading(self) -> String {
        let order = if self.is_score_first { "score and player" } else { "player and score" };
        format!("lines of {order}, separated by {:?}", self.separator.text())
    }

    pub(crate) fn next_row<R: Read>(
        self,
        text: &mut TextReader<R>,
        options: &Options,
    ) -> Result<Option<Cells>, RowError> {
        while let Some((line, whole)) = text.next_line()? {
            let whole = whole.trim();
            if whole.is_empty() {
                continue;
            }
            let (name, score) = self.split(whole).unwrap_or((whole, ""));
            // A rank before the name, or another number after it.
            let mut words = name.split(self.separator.text()).map(str::trim);
            let rank = name.split_once(['.', ')']).filter(|(_, rest)| rest.starts_with(' '));
            let ends = [words.next(), words.last(), rank.map(|(rank, _)| rank)];
            let has_number = ends.into_iter().flatten().any(is_number);
            if has_number && options.separator.is_none() && !score.is_empty() {
                let why = format!(
                    "the number in {} may be a rank or a score: remove it, or, if it belongs to \
                     the name, use --separator {}",
                    quoted(name),
                    self.separator.name()
                );
                return fatal_error(line, why);
            }
            let has_total_label =
                super::totals::is_total_label(name) && options.separator.is_none();
            let row =
                BadRow { line, player: name.into(), score: score.into(), ..BadRow::default() };
            return Ok(Some(Cells {
                row,
                mark: options.decimal_mark,
                has_total_label,
                ..Cells::default()
            }));
        }
        Ok(None)
    }
}
