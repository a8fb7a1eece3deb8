//! CSV injection: an apostrophe before its sign keeps a spreadsheet from computing a cell. It is also
//! put wherever a cell would begin if the file were opened with another separator.

/// The characters with which a spreadsheet begins a formula, also typed in full width.
const SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
const SEPARATORS: [char; 6] = [',', ';', '\t', '|', '\r', '\n'];

/// Whether a formula could begin at the sign at `at`. Apostrophes before it make no difference.
fn is_exposed(text: &str, at: usize) -> bool {
    let (before, from) = text.split_at(at);
    let begins_cell = before.trim_end_matches([' ', '\'']).is_empty();
    let follows_separator = before.trim_end_matches([' ', '\'', '"']).ends_with(SEPARATORS);
    let follows_space_or_colon = before.trim_end_matches('\'').ends_with([' ', ':']);
    begins_cell
        || (follows_separator && !begins_with_negative_number(from))
        || (follows_space_or_colon && from.starts_with('='))
}

fn begins_with_negative_number(text: &str) -> bool {
    let Some(digits) = text.strip_prefix('-') else { return false };
    let rest = digits.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    digits.starts_with(|c: char| c.is_ascii_digit())
        && (rest.is_empty() || rest.starts_with([',', ']', '}']))
}

/// Calls `change` with the text so far before each sign that is exposed.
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

/// The text that was meant by a cell: without the apostrophes of [`escape`], or the formula that
/// keeps the zeros of `007`.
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
