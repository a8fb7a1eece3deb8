//! JSON: lists of objects, also inside of other objects, or objects one after another.

use std::collections::BTreeMap;
use std::io::Read;

use serde_json::value::RawValue;

use super::columns::{ColumnError, ColumnSelection, Columns, normalize_name};
use super::number::{self, DecimalMark};
use super::text::{ITEM_BYTES_MAX, TextReader, decode_utf8};
use super::{BadRow, Hints, Row, RowError, fatal_error};

/// How the rows are arranged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonLayout {
    /// One row per line, so that a broken line does no harm to the others.
    Lines,
    /// Rows one after another, with or without commas.
    Values,
    /// In lists, such as the pages of an API, and how many brackets are open around the current one;
    /// `None` after the last.
    Lists(Option<u32>),
}

impl JsonLayout {
    /// Recognises JSON by its beginning.
    pub(crate) fn detect(head: &[u8]) -> Option<Self> {
        let head = skip_comments(head);
        match head.first()? {
            b'[' if !starts_with_row(&head[1..])
                && head[1..].trim_ascii_start().first() != Some(&b']') =>
            {
                Some(Self::Values)
            }
            b'[' => Some(Self::Lists(None)),
            b'{' => {
                let first = head.split(|byte| matches!(byte, b'\r' | b'\n')).next()?;
                if let Ok(fields) = serde_json::from_slice::<BTreeMap<String, &RawValue>>(first) {
                    // A list inside of an object is the list of the rows, unless it is metadata.
                    let has_list = fields.iter().any(|(name, value)| {
                        let list = value
                            .get()
                            .strip_prefix('[')
                            .filter(|_| normalize_name(name) != "metadata");
                        list.is_some_and(|list| starts_with_row(list.as_bytes()))
                    });
                    return Some(if has_list { Self::Lists(None) } else { Self::Lines });
                }
                // The first object that is over, or the first list, outside of texts.
                let mut is_text = false;
                let found = head.iter().enumerate().find(|(at, byte)| {
                    is_text ^= **byte == b'"';
                    !is_text
                        && (**byte == b'}' || **byte == b'[' && starts_with_row(&head[at + 1..]))
                });
                let is_list = found.is_some_and(|(at, byte)| {
                    *byte == b'[' && !ends_with_metadata_key(&head[..at])
                });
                Some(if is_list { Self::Lists(None) } else { Self::Values })
            }
            _ => None,
        }
    }

    /// Takes what is before the first row.
    pub(crate) fn skip_preamble<R: Read>(
        &mut self,
        text: &mut TextReader<R>,
    ) -> Result<(), RowError> {
        for _ in 0..text.buffered().len() - skip_comments(text.buffered()).len() {
            text.next_byte()?;
        }
        if let Self::Lists(around) = self {
            *around = seek_next_list(text, 0)?;
        }
        Ok(())
    }

    /// The next row.
    pub(crate) fn next_row<R: Read>(
        &mut self,
        text: &mut TextReader<R>,
        hints: &Hints,
        chosen: &ColumnSelection,
    ) -> Result<Option<Row>, RowError> {
        let (line, item) = match self {
            Self::Lines => loop {
                match text.next_line()? {
                    None => return Ok(None),
                    Some((_, line)) if skip_comments(line.as_bytes()).is_empty() => {}
                    // Some programs put commas between the lines.
                    Some((at, line)) => break (at, line.trim().trim_end_matches(',').to_owned()),
                }
            },
            Self::Values => match next_value(text)? {
                Some((at, item)) if !item.starts_with("```") => (at, item),
                _ => return Ok(None),
            },
            Self::Lists(around) => loop {
                let Some(open) = *around else { return Ok(None) };
                match next_value(text)? {
                    Some(value) => break value,
                    None if text.peek()?.is_none() => {
                        return fatal_error(
                            text.line_number(),
                            "the list does not end: the file is incomplete",
                        );
                    }
                    None => *around = seek_next_list(text, open + 1)?,
                }
            },
        };
        parse_row(line, &item, hints, chosen)
    }
}

/// The bytes after the comments at the beginning, and after the fence of Markdown.
fn skip_comments(mut bytes: &[u8]) -> &[u8] {
    loop {
        bytes = bytes.trim_ascii_start();
        if ![&b"//"[..], b"#", b"```"].iter().any(|mark| bytes.starts_with(mark)) {
            return bytes;
        }
        let end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
        bytes = &bytes[end.unwrap_or(bytes.len())..];
    }
}

/// Whether these bytes end with the name of the field `metadata`.
fn ends_with_metadata_key(bytes: &[u8]) -> bool {
    let name = bytes.trim_ascii_end().strip_suffix(b":").unwrap_or_default();
    name.trim_ascii_end().to_ascii_lowercase().ends_with(b"\"metadata\"")
}

/// Whether these bytes after a bracket begin with a row.
fn starts_with_row(bytes: &[u8]) -> bool {
    matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'['))
}

/// Goes to the first row of the next list that is outside of the `open` brackets. Returns how many are
/// open around it; `None` if no list follows.
fn seek_next_list<R: Read>(text: &mut TextReader<R>, open: u32) -> Result<Option<u32>, RowError> {
    let (mut depth, mut is_outside) = (open, open == 0);
    let (mut is_text, mut is_escaped) = (false, false);
    // The line of an outer object, until it has a list.
    let mut alone = None;
    loop {
        let line = text.line_number();
        match text.next_byte()? {
            None => return Ok(None),
            Some(_) if is_escaped => is_escaped = false,
            Some(b'\\') => is_escaped = is_text,
            Some(b'"') => is_text = !is_text,
            Some(_) if is_text => {}
            Some(b'[') => {
                while let Some(b' ' | b'\t' | b'\r' | b'\n') = text.peek()? {
                    text.next_byte()?;
                }
                if is_outside && matches!(text.peek()?, Some(b'{' | b'[')) {
                    return Ok(Some(depth));
                }
                (depth, alone) = (depth.saturating_add(1), None);
            }
            Some(b'{') => {
                alone = if depth == 0 { Some(line) } else { alone };
                depth = depth.saturating_add(1);
            }
            Some(b']' | b'}') => {
                depth = depth.saturating_sub(1);
                is_outside |= depth == 0;
                if let (0, Some(line)) = (depth, alone) {
                    return fatal_error(
                        line,
                        "this object is outside of the list: put it into the list",
                    );
                }
            }
            Some(_) => {}
        }
    }
}

/// Takes the next value, up to the end of the list around it.
fn next_value<R: Read>(text: &mut TextReader<R>) -> Result<Option<(u64, String)>, RowError> {
    while let Some(b' ' | b'\t' | b'\r' | b'\n' | b',') = text.peek()? {
        text.next_byte()?;
    }
    let line = text.line_number();
    if matches!(text.peek()?, None | Some(b']')) {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    let (mut depth, mut is_text, mut is_escaped) = (0_u32, false, false);
    while let Some(byte) = text.peek()? {
        if depth == 0 && !is_text && matches!(byte, b',' | b']' | b'\r' | b'\n') {
            break;
        }
        text.next_byte()?;
        bytes.push(byte);
        if bytes.len() > ITEM_BYTES_MAX {
            return fatal_error(
                line,
                "a value begins here that does not end: is a bracket or a quote missing?",
            );
        }
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = is_text,
            b'"' => is_text = !is_text,
            b'{' | b'[' if !is_text => depth += 1,
            b'}' | b']' if !is_text => {
                depth = depth.saturating_sub(1);
                if depth == 0 {
                    break;
                }
            }
            _ => {}
        }
    }
    decode_utf8(line, bytes).map(|item| Some((line, item)))
}

/// Reads an object with the fields of a row, or an array `["alice", 10]`.
fn parse_row(
    line: u64,
    item: &str,
    hints: &Hints,
    chosen: &ColumnSelection,
) -> Result<Option<Row>, RowError> {
    let whole = || BadRow { line, player: item.to_owned(), ..BadRow::default() };
    if let Ok([player, score]) = serde_json::from_str::<[&RawValue; 2]>(item) {
        return build_row(line, [player, score], None, hints);
    }
    let fields: BTreeMap<String, &RawValue> = match serde_json::from_str(item) {
        Ok(fields) => fields,
        Err(error) => return whole().reject(&format!("it is not a JSON object: {error}")),
    };
    let (names, values): (Vec<String>, Vec<&RawValue>) = fields.into_iter().unzip();
    match Columns::from_names(&names, chosen) {
        Ok(Columns { player, score, metadata }) => {
            build_row(line, [values[player], values[score]], metadata.map(|at| values[at]), hints)
        }
        Err(ColumnError::Ambiguous(why)) => fatal_error(line, why),
        Err(ColumnError::NotFound) => whole().reject("it has no `player` and `score`"),
    }
}

fn build_row(
    line: u64,
    [player, score]: [&RawValue; 2],
    metadata: Option<&RawValue>,
    hints: &Hints,
) -> Result<Option<Row>, RowError> {
    let text = |value: &RawValue| {
        serde_json::from_str::<String>(value.get()).unwrap_or_else(|_| value.get().to_owned())
    };
    // A number that is no text has a point, if anything.
    let is_text = score.get().starts_with('"');
    let mark = if is_text { hints.decimal_mark } else { Some(DecimalMark::Point) };
    let (player, score) = (text(player), text(score));
    let parsed = number::parse(&score, mark);
    let metadata = metadata.map(|it| it.get().to_owned());
    BadRow { line, player, score, metadata, why: String::new() }.validate(parsed)
}
