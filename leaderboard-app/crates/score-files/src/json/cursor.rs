//! A walk through JSON of any length, which tolerates comments and missing or spare commas.
//!
//! `step` goes to the beginning of the next value. The caller then either consumes the whole value
//! with `take_value`, or calls `enter` to walk through its members.

use std::io::Read;

use crate::text::{ITEM_BYTES_MAX, TextReader, decode_utf8};
use crate::{RowError, fatal_error};

/// How many lists and objects can be around a row.
const DEPTH_MAX: usize = 16;

/// The path of the values that are in no list or object.
pub(super) const OUTSIDE: &str = "..";

/// The path of the outermost list or object.
const ROOT: &str = ".";

const PATH_BYTES_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct JsonCursor {
    /// The lists and objects around the current position, the outermost first.
    open: Vec<Container>,
}

/// A list or an object that has been entered.
#[derive(Default)]
pub(super) struct Container {
    /// The keys and positions that lead to it, as in `levels.2.scores`.
    pub(super) path: String,
    pub(super) is_list: bool,
    /// It is a list, or inside of one.
    pub(super) is_in_list: bool,
    pub(super) members: u64,
    /// How many members could be a score, as in `"ada": 41`. The caller counts them.
    pub(super) scores: u64,
    /// Whether some member is neither a number nor a row. The caller sets this too.
    pub(super) is_odd: bool,
    /// The first key, if it is a number.
    pub(super) first_index: Option<u64>,
}

pub(super) enum Step {
    /// A value begins here, with this key if it is in an object.
    Value(Option<String>),
    /// This list or object has ended.
    Closed(Container),
    End,
}

impl JsonCursor {
    pub(super) fn parent(&mut self) -> Option<&mut Container> {
        self.open.last_mut()
    }

    pub(super) fn path(&self) -> &str {
        self.open.last().map_or(OUTSIDE, |parent| &parent.path)
    }

    /// Goes to the next value, which the caller has to take or to enter.
    pub(super) fn step<R: Read>(&mut self, text: &mut TextReader<R>) -> Result<Step, RowError> {
        let next = skip_filler(text, self.open.is_empty())?;
        let line = text.line_number();
        match (next, self.open.last_mut()) {
            (None, None) => Ok(Step::End),
            (None, Some(_)) => {
                fatal_error(line, "a list or an object does not end: the file is incomplete")
            }
            (Some(b']' | b'}'), _) => {
                text.next_byte()?;
                Ok(self.open.pop().map_or(Step::End, Step::Closed))
            }
            (Some(_), None) => Ok(Step::Value(None)),
            (Some(_), Some(parent)) => {
                parent.members += 1;
                if parent.is_list {
                    return Ok(Step::Value(None));
                }
                let key = serde_json::from_str::<String>(&take_value(text)?);
                let is_outside = false;
                match (key, skip_filler(text, is_outside)?) {
                    (Ok(key), Some(b':')) => {
                        text.next_byte()?;
                        skip_filler(text, is_outside)?;
                        if parent.members == 1 {
                            parent.first_index = key.parse().ok();
                        }
                        Ok(Step::Value(Some(key)))
                    }
                    _ => fatal_error(line, "it is not JSON: here should be a key in double quotes"),
                }
            }
        }
    }

    /// Enters the value that begins here if it is a list or an object, and returns `None`. Any
    /// other value is consumed and returned. `key` is the value's key, as `step` has returned it.
    pub(super) fn enter<R: Read>(
        &mut self,
        text: &mut TextReader<R>,
        key: Option<&str>,
    ) -> Result<Option<String>, RowError> {
        let Some(bracket @ (b'[' | b'{')) = text.peek()? else {
            return take_value(text).map(Some);
        };
        let parent = self.open.last();
        let path = parent.map_or(ROOT.to_owned(), |parent| {
            let name = key.map_or_else(|| parent.members.to_string(), str::to_owned);
            // The members of the outermost container have no prefix: `levels`, not `..levels`.
            if self.open.len() == 1 { name } else { format!("{}.{name}", parent.path) }
        });
        if self.open.len() == DEPTH_MAX || path.len() > PATH_BYTES_MAX {
            return fatal_error(
                text.line_number(),
                "it is nested too deeply: is a bracket missing?",
            );
        }
        let is_list = bracket == b'[';
        let is_in_list = is_list || parent.is_some_and(|parent| parent.is_in_list);
        self.open.push(Container { path, is_list, is_in_list, ..Container::default() });
        text.next_byte()?;
        Ok(None)
    }
}

/// The bytes after any leading white space and comments. The fence of a Markdown code block counts
/// as a comment.
pub(super) fn skip_comments(mut bytes: &[u8]) -> &[u8] {
    loop {
        bytes = bytes.trim_ascii_start();
        if !is_comment(bytes) {
            return bytes;
        }
        let end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
        bytes = &bytes[end.unwrap_or(bytes.len())..];
    }
}

fn is_comment(bytes: &[u8]) -> bool {
    [&b"//"[..], b"#", b"```"].iter().any(|mark| bytes.starts_with(mark))
}

/// Consumes spaces, commas and comments, and peeks at the byte after them. If the position
/// `is_outside` of all lists and objects, it also consumes spare closing brackets.
fn skip_filler<R: Read>(
    text: &mut TextReader<R>,
    is_outside: bool,
) -> Result<Option<u8>, RowError> {
    loop {
        match text.peek()? {
            Some(b' ' | b'\t' | b'\r' | b'\n' | b',') => drop(text.next_byte()?),
            Some(b']' | b'}') if is_outside => drop(text.next_byte()?),
            Some(_) if is_comment(text.look_ahead()?) => {
                let (line, comment) = text.next_line()?.unwrap_or_default();
                // `peek_value` does not know comments. It would count these brackets and quotes,
                // and so look far ahead for the end of each short value around the comment.
                if !is_outside && comment.contains(['[', ']', '{', '}', '"']) {
                    return fatal_error(line, "the comment has a bracket or a quote: remove it");
                }
            }
            next => return Ok(next),
        }
    }
}

/// The value that begins here, without consuming it. `None` if it does not end within the length
/// that a row may have.
pub(super) fn peek_value<R: Read>(text: &mut TextReader<R>) -> Result<Option<&[u8]>, RowError> {
    Ok(first_value(text.look_ahead()?))
}

/// Whether an object follows the first value.
pub(super) fn has_several_documents(head: &[u8]) -> bool {
    let head = skip_comments(head);
    let rest = skip_comments(&head[first_value(head).unwrap_or(head).len()..]);
    skip_comments(rest.trim_prefix(b",")).starts_with(b"{")
}

/// The value at the beginning of `ahead`, found by counting brackets and quotes, without validating
/// it. `None` if it does not end within `ITEM_BYTES_MAX` bytes.
fn first_value(ahead: &[u8]) -> Option<&[u8]> {
    let (mut depth, mut is_text, mut is_escaped) = (0_u32, false, false);
    for (at, byte) in ahead.iter().enumerate().take(ITEM_BYTES_MAX) {
        match byte {
            _ if is_escaped => is_escaped = false,
            // A backslash escapes only inside of a string.
            b'\\' => is_escaped = is_text,
            b'"' if is_text && depth == 0 => return Some(&ahead[..=at]),
            b'"' => is_text = !is_text,
            _ if is_text => {}
            b'{' | b'[' => depth += 1,
            // A bare value, such as a number, ends before this byte.
            b',' | b']' | b'}' | b'\r' | b'\n' if depth == 0 => return Some(&ahead[..at]),
            b']' | b'}' if depth == 1 => return Some(&ahead[..=at]),
            b']' | b'}' => depth -= 1,
            _ => {}
        }
    }
    let ends_with_input = ahead.len() < ITEM_BYTES_MAX && depth == 0 && !is_text;
    if ends_with_input { Some(ahead) } else { None }
}

/// Takes the value that begins here.
pub(super) fn take_value<R: Read>(text: &mut TextReader<R>) -> Result<String, RowError> {
    let line = text.line_number();
    let Some(value) = peek_value(text)?.map(<[u8]>::to_vec) else {
        let why = "a value begins here that does not end: is a bracket or a quote missing?";
        return fatal_error(line, why);
    };
    for _ in 0..value.len() {
        text.next_byte()?;
    }
    decode_utf8(line, value)
}
