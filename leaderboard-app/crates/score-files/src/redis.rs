//! Reads the output of `redis-cli zrange KEY 0 -1 withscores`. Its lines, called *items* here, are
//! a player and a score by turns.

use std::io::Read;

use super::number::{self, DecimalMark, NumberError};
use super::text::{TextReader, decode_utf8};
use super::{BadRow, Cells, RowError, fatal_error, headings};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RedisLayout {
    /// Written to a pipe or a file: each line is the bare item, such as `alice`.
    Piped,
    /// Copied from a terminal: the items are numbered and quoted, as in `1) "alice"`.
    Terminal,
}

/// How many items are looked at to recognise the output.
const LOOK_AT: usize = 50;

/// A player or a score.
struct Item {
    line: u64,
    text: String,
    /// An empty line was skipped before it. Only the `Piped` layout reports that.
    after_gap: bool,
}

impl RedisLayout {
    /// Recognises the output by `head`, the beginning of a file. A first line such as `name` is
    /// taken for the heading of a table, unless the user has given the format as Redis.
    pub(crate) fn detect(head: &[u8], is_format_given: bool) -> Option<Self> {
        let head = String::from_utf8_lossy(head);
        let lines = head.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
        let lines: Vec<&str> = lines.take(LOOK_AT).collect();
        // The first item need not be in the first line: the command may have been copied too.
        if lines
            .iter()
            .take(3)
            .any(|line| strip_list_numbers(line).is_some_and(|it| it.starts_with('"')))
        {
            return Some(Self::Terminal);
        }

        // Redis prints infinite scores as `inf` and `-inf`.
        let is_score = |line: &str| {
            line.ends_with("inf")
                || line.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e'))
        };
        let (pairs, _) = lines.as_chunks();
        let is_header =
            !is_format_given && lines.first().is_some_and(|line| headings::is_known_column(line));
        let is_piped =
            lines.len() > 1 && !is_header && pairs.iter().all(|[_, score]| is_score(score));
        if is_piped { Some(Self::Piped) } else { None }
    }

    /// Whether the file may be a mere list of numbers, and no pairs of a player and a score. That
    /// is so if the items in the places of the first players are numbers too, and nothing in `head`
    /// shows that Redis has added scores.
    pub(crate) fn has_only_numbers(self, head: &[u8]) -> bool {
        let head = String::from_utf8_lossy(head).to_lowercase();
        let items = head.split(['\r', '\n']).filter_map(|line| match self {
            Self::Piped => Some(line.trim()).filter(|line| !line.is_empty()),
            Self::Terminal => strip_list_numbers(line).map(|item| item.trim_matches('"')),
        });
        let names: Vec<&str> = items.step_by(2).take(LOOK_AT / 2).collect();
        let mentions_scores = head.contains("(double)") || head.contains("withscores");
        // The first item may be a title above the numbers, so it is skipped unless it is alone.
        let title_lines = usize::from(names.len() > 1);
        !mentions_scores && names.iter().skip(title_lines).all(|it| number::is_number(it))
    }

    /// The next player and score.
    pub(crate) fn next_row<R: Read>(
        self,
        text: &mut TextReader<R>,
    ) -> Result<Option<Cells>, RowError> {
        let Some(Item { line, text: player, after_gap }) = self.next_item(text)? else {
            return Ok(None);
        };
        // An empty line is a player with an empty name, or separates two outputs. If a number
        // follows, both are possible, and a wrong guess would swap all later players and scores.
        if after_gap
            && number::parse(&player, Some(DecimalMark::Point)) != Err(NumberError::NotANumber)
        {
            let why = "it follows an empty line: if that is a player without a name, and this the \
                       score, remove both lines; if not, remove only the empty one";
            return fatal_error(line, why);
        }
        let Some(Item { line: score_line, text: score, .. }) = self.next_item(text)? else {
            return fatal_error(
                line,
                "the score of the last player is missing: is the output complete?",
            );
        };
        let parsed = number::parse(&score, Some(DecimalMark::Point));
        if parsed == Err(NumberError::NotANumber) && !score.trim().ends_with("inf") {
            return fatal_error(
                score_line,
                format!("here should be the score of {player:?}, added by `withscores`"),
            );
        }
        // Redis prints no spaces around a score. If there are some, they were added later, and so
        // were any spaces around the name.
        let player = if score.trim() == score { player } else { player.trim().to_owned() };
        let row = BadRow { line, player, score, ..BadRow::default() };
        Ok(Some(Cells { row, mark: Some(DecimalMark::Point), ..Cells::default() }))
    }

    fn next_item<R: Read>(self, text: &mut TextReader<R>) -> Result<Option<Item>, RowError> {
        let mut after_gap = false;
        while let Some((line, item)) = text.next_line()? {
            match self {
                Self::Piped if !item.trim().is_empty() => {
                    return Ok(Some(Item { line, text: item, after_gap }));
                }
                Self::Piped => after_gap = true,
                Self::Terminal => {
                    if let Some(item) = strip_list_numbers(&item) {
                        let item = item.trim_prefix("(double) ");
                        return Ok(Some(Item {
                            line,
                            text: unquote(line, item)?,
                            after_gap: false,
                        }));
                    }
                }
            }
        }
        Ok(None)
    }
}

/// The item after the numbers of its list, as in `1) "alice"` and `1) 1) "alice"`.
fn strip_list_numbers(line: &str) -> Option<&str> {
    let mut item = strip_list_number(line)?;
    while let Some(rest) = strip_list_number(item) {
        item = rest;
    }
    Some(item.trim())
}

/// The text after one number such as `12) `. `None` if it does not begin with one.
fn strip_list_number(text: &str) -> Option<&str> {
    let text = text.trim_start();
    if !text.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    text.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix(") ")
}

/// Undoes the quotes and escapes of `redis-cli`.
fn unquote(line: u64, item: &str) -> Result<String, RowError> {
    let Some(item) = item.strip_prefix('"').and_then(|item| item.strip_suffix('"')) else {
        return Ok(item.to_owned());
    };
    let mut bytes = Vec::with_capacity(item.len());
    let mut rest = item.bytes();
    while let Some(byte) = rest.next() {
        let escaped = if byte == b'\\' { rest.next() } else { None };
        bytes.push(match escaped {
            None => byte,
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            // The ASCII codes of the bell and the backspace.
            Some(b'a') => 7,
            Some(b'b') => 8,
            Some(b'x') => {
                let mut digit = || char::from(rest.next().unwrap_or_default()).to_digit(16);
                match (digit(), digit()) {
                    (Some(high), Some(low)) => u8::try_from(16 * high + low).unwrap_or_default(),
                    _ => return fatal_error(line, "an escape \\x in it is not complete"),
                }
            }
            Some(other) => other,
        });
    }
    decode_utf8(line, bytes)
}
