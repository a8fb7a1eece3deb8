//! Text of other processes and of players, made harmless for a terminal.

/// Replaces control characters in text from another process or a player, so that it can neither
/// control the terminal nor reverse the order of what follows.
pub fn sanitize(text: &str) -> String {
    text.chars().map(|c| if c.is_control() || is_invisible(c) { '\u{fffd}' } else { c }).collect()
}

/// The same JSON, with escapes for the characters that [`sanitize`] replaces. JSON itself demands
/// them only below U+0020.
pub fn escape_json(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        match c >= ' ' && c.is_control() || is_invisible(c) {
            true => escaped += &format!("\\u{:04x}", u32::from(c)),
            false => escaped.push(c),
        }
    }
    escaped
}

/// Characters that change the direction of text, separators, and characters without width. Joiners
/// are allowed, because emoji and some scripts need them.
const fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{61c}'
            | '\u{200b}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{feff}'
    )
}
