//! Plain lines such as `ada: 41` and `ada 41`, in which small games keep their high scores.
//!
//! Each line is cut in two, a name and a score. If the name then looks as if it held further
//! fields, as in `900 ada 3`, the import stops and asks the user to confirm the separator. `head`
//! is the beginning of the file.

use std::io::Read;

use super::headings::normalize_name;
use super::number::is_number;
use super::options::Options;
use super::text::TextReader;
use super::{BadRow, Cells, RowError, Separator, fatal_error, quoted};

/// How many lines are looked at to find the separator.
const LOOK_AT: usize = 50;

/// The separators of plain lines. Names and times contain these characters too, so a line is cut at
/// only one of them, and never into the cells of a table.
pub(crate) const SEPARATORS: [Separator; 4] =
    [Separator::Colon, Separator::Equals, Separator::Dash, Separator::Space];

pub(crate) const ONLY_TWO_CELLS: &str = "the separators colon, equals, dash and space cut a line \
    only in two, a player and a score: for more columns, put commas or tabs between them";

/// One way to read plain lines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lines {
    separator: Separator,
    is_score_first: bool,
}

impl Lines {
    /// The ways to read the file in which most of its first lines have a name and a score. If the
    /// user has given a separator, one such line is enough.
    pub(crate) fn candidates(head: &[u8], options: &Options) -> Vec<Self> {
        let head = String::from_utf8_lossy(head);
        let lines: Vec<&str> = filled_lines(&head).take(LOOK_AT).collect();
        let is_score_first = options.score_column.as_deref() == Some("1");
        let fits = |it: &Self| {
            let with_text = lines.iter().filter(|line| !is_number(line));
            let pairs: Vec<_> = with_text.filter_map(|line| it.split(line)).collect();
            // If a "name" is `Score`, the lines are the fields of one player, as in `Name: ada`,
            // `Score: 41` and `Level: 3`.
            2 * pairs.len() > lines.len()
                && !pairs.iter().any(|(name, _)| normalize_name(name) == "score")
        };
        // A plain line has only two columns. Unless the score is first, the options may choose only
        // column 1 for the player and column 2 for the score.
        let is_player_first = options.player_column.as_deref().is_none_or(|it| it == "1")
            && options.score_column.as_deref().is_none_or(|it| it == "2");
        if !is_score_first && !is_player_first {
            return Vec::new();
        }

        let mut all: Vec<_> = SEPARATORS
            .into_iter()
            .map(|separator| Self { separator, is_score_first })
            .filter(|it| match options.separator {
                Some(given) => given == it.separator && it.first_split(&head).is_some(),
                None => options.format.is_none() && fits(it),
            })
            .collect();

        // If the board expects times, the colons of `ada 0:01:08` belong to the time.
        let has_time = |it: &Self| {
            lines.iter().filter_map(|line| it.split(line)).any(|(_, score)| score.contains(':'))
        };
        if options.expects_times
            && all.iter().any(|it| it.separator != Separator::Colon && has_time(it))
        {
            all.retain(|it| it.separator != Separator::Colon);
        }

        // If each way leaves several fields in the name, no choice among them would be right. Keep
        // only the last, so that `next_row` asks about the fields instead.
        if all.len() > 1 && !all.iter().any(|it| it.has_two_fields(&head)) {
            all.drain(..all.len() - 1);
        }
        all
    }

    /// Advice for a file in which no format was found: the options that the user must add to have
    /// some of its lines read, and the first player that they give. `None` if no options would
    /// help.
    pub(crate) fn remedy(head: &str, options: &Options) -> Option<String> {
        let both =
            |separator| [false, true].map(|is_score_first| Self { separator, is_score_first });
        let found = SEPARATORS.into_iter().flat_map(both).find(|it| it.has_two_fields(head))?;
        let [player, score] = [&options.player_column, &options.score_column].map(Option::as_deref);
        let separator = format!("--separator {}", found.separator.name());
        let mut missing = Vec::new();
        if options.separator != Some(found.separator) {
            missing.push(&*separator);
        }
        if found.is_score_first {
            if score != Some("1") {
                missing.push("--score-column 1");
            }
        } else {
            if player.is_some_and(|it| it != "1") {
                missing.push("--player-column 1");
            }
            if score.is_some_and(|it| it != "2") {
                missing.push("--score-column 2");
            }
        }
        if missing.is_empty() { None } else { Some(found.offer(&missing.join(" "), head)) }
    }

    fn first_split(self, head: &str) -> Option<(&str, &str)> {
        filled_lines(head).find_map(|line| self.split(line))
    }

    /// Whether the first line with a score has only that and a name.
    fn has_two_fields(self, head: &str) -> bool {
        self.first_split(head).is_some_and(|(name, _)| !has_several_fields(name))
    }

    /// The name and the score of a line.
    fn split(self, line: &str) -> Option<(&str, &str)> {
        let separator = self.separator.text();
        let pair = |at: usize| (line[..at].trim(), line[at + separator.len()..].trim());
        let (name, score) = if self.is_score_first {
            let (score, name) = pair(line.find(separator)?);
            (name, score)
        } else {
            // The score is at the end, and a time has up to two colons of its own. So try the last
            // separators, and take the longest ending that is a number.
            let most = if self.separator == Separator::Colon { 3 } else { 1 };
            let from_right = line.rmatch_indices(separator).take(most).map(|(at, _)| pair(at));
            from_right.filter(|(_, score)| is_number(score)).last()?
        };
        // In `ada: 41`, the space only pads the real separator.
        let is_other_separator = self.separator == Separator::Space
            && (name.ends_with([':', '=', ',', ';', '|'])
                || name.ends_with(" -")
                || score.starts_with(','));
        let is_pair = is_number(score) && !name.is_empty() && !is_other_separator;
        if is_pair { Some((name, score)) } else { None }
    }

    /// The option that chooses this way to read the lines, and the first player that it gives.
    pub(crate) fn option(self, head: &[u8]) -> String {
        self.offer(
            &format!("--separator {}", self.separator.name()),
            &String::from_utf8_lossy(head),
        )
    }

    fn offer(self, options: &str, head: &str) -> String {
        let (player, _) = self.first_split(head).unwrap_or_default();
        format!("{options} (for the player {})", quoted(player))
    }

    /// Describes the format for people.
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
            // A line without a score gets an empty one, for which it is refused later.
            let (name, score) = self.split(whole).unwrap_or((whole, ""));
            // `ada:58:30` may have a time or two numbers. It counts as a time if the board expects
            // times, or if there is a scale.
            let may_be_two_numbers = score.contains(self.separator.text())
                && self.separator == Separator::Colon
                && !whole.contains(": ")
                && !(options.expects_times || options.scale.is_some());
            let has_more_fields =
                !score.is_empty() && (has_several_fields(name) || may_be_two_numbers);
            if has_more_fields && options.separator.is_none() {
                let why = format!(
                    "{} may have more than two fields: if so, leave only commas or tabs between \
                     the fields. If the player is {} and the score {}, use --separator {}",
                    quoted(whole),
                    quoted(name),
                    quoted(score),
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
                // This leads to a warning. A name that is only a number needs none: by giving the
                // separator, the user has confirmed that it is an id, and no rank.
                has_more_fields: has_more_fields && name.parse::<u64>().is_err(),
                ..Cells::default()
            }));
        }
        Ok(None)
    }
}

/// Whether what was taken for a name may be several fields: it has a separator or a number in it.
fn has_several_fields(name: &str) -> bool {
    // This includes ranks, dates and times, such as `3.` or `2026-03-14`.
    let is_numeric = |word: &str| {
        word.contains(char::is_numeric) && !word.contains(char::is_alphabetic) || is_number(word)
    };
    name.contains([':', '=', ';', '|'])
        || name.contains(Separator::Dash.text())
        || words(name).any(is_numeric)
        || may_include_score(name)
}

/// Whether a name has several words, of which one begins with a digit. Without headings, nothing
/// tells the player `Apollo 13` from `ann 1200pts`, so only the user can.
pub(crate) fn may_include_score(name: &str) -> bool {
    words(name).nth(1).is_some() && words(name).any(|word| word.starts_with(char::is_numeric))
}

fn words(name: &str) -> impl Iterator<Item = &str> {
    name.split(|sign: char| sign.is_whitespace() || sign == ',').filter(|word| !word.is_empty())
}

/// The lines that have more than spaces, without the spaces around them.
pub(crate) fn filled_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty())
}
