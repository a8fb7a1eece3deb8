//! The defence against CSV injection. A spreadsheet computes a cell that begins with a *sign* such
//! as `=`, unless an apostrophe is before the sign. The user may open a file with another separator
//! than it has, so a cell can also begin in the middle of a text. A sign is *exposed* if a cell
//! could begin there. An export adds an apostrophe before each exposed sign, and an import takes it
//! off.

/// The characters with which a spreadsheet begins a formula, also typed in full width.
const SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// The characters at which a spreadsheet may end a cell.
const SEPARATORS: [char; 6] = [',', ';', '\t', '|', '\r', '\n'];

/// Whether the sign at the byte offset `at` is exposed. Apostrophes before the sign are ignored, so
/// that `unescape` finds the same signs as `escape` did.
fn is_exposed(text: &str, at: usize) -> bool {
    let (before, from) = text.split_at(at);
    let begins_cell = before.trim_end_matches([' ', '\'']).is_empty();
    let follows_separator = before.trim_end_matches([' ', '\'', '"']).ends_with(SEPARATORS);
    let follows_space_or_colon = before.trim_end_matches('\'').ends_with([' ', ':']);
    begins_cell
        || (follows_separator && !begins_with_negative_number(from))
        || (follows_space_or_colon && from.starts_with('='))
}

/// Whether a cell that begins here is only a negative number, and so no formula. The `-2` in the
/// metadata `[1,-2]` is one.
fn begins_with_negative_number(text: &str) -> bool {
    let Some(digits) = text.strip_prefix('-') else { return false };
    let rest = digits.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    digits.starts_with(|c: char| c.is_ascii_digit())
        && (rest.is_empty() || rest.starts_with([',', ']', '}']))
}

/// Copies the text. Before it copies an exposed sign, it lets `change` edit the copy so far.
fn rewrite(text: &str, change: impl Fn(&mut String)) -> String {
    let mut result = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        if SIGNS.contains(&character) && is_exposed(text, at) {
            change(&mut result);
        }
        result.push(character);
    }
    result
}

pub(crate) fn escape(text: &str) -> String {
    rewrite(text, |before| before.push('\''))
}

/// The text that a cell stands for. This undoes [`escape`], and also the form `="007"`, in which an
/// export keeps a spreadsheet from dropping leading zeros.
pub(crate) fn unescape(cell: &str) -> String {
    if let Some(text) = cell.strip_prefix("=\"").and_then(|text| text.strip_suffix('"')) {
        return text.replace("\"\"", "\"");
    }
    if !cell.contains('\'') {
        return cell.to_owned();
    }
    rewrite(cell, |before| {
        if before.ends_with('\'') {
            before.pop();
        }
    })
}
