//! Spellings that people can tell apart: composed (Unicode NFC), and without characters that show nothing.
//! Nodes check them before they propose, so these rules are no part of the log, and may change.

use unicode_normalization::char::canonical_combining_class;
use unicode_normalization::{IsNormalized, UnicodeNormalization as _, is_nfc_quick};

use crate::types::{Player, checked, is_line};

/// The longest display name: 32 characters of any script.
pub const DISPLAY_NAME_BYTES_MAX: usize = 128;

/// The combining class of the signs that silence a vowel in Indian scripts.
const VIRAMA: u8 = 9;

/// Why a new board or player cannot have this name, though it is valid.
#[must_use]
pub fn confusable_reason(name: &str) -> Option<String> {
    // Browsers resolve such steps, and so do some proxies after they have decoded the slashes.
    if name.split(['/', '\\']).any(|segment| matches!(segment, "." | "..")) {
        return Some(
            "would be a step in an address: `.` or `..`, alone or beside a slash".to_owned(),
        );
    }
    lookalike_reason(name)
}

/// Why people may take this text for another one.
#[must_use]
pub fn lookalike_reason(name: &str) -> Option<String> {
    if name.is_ascii() && !name.starts_with(' ') && !name.ends_with(' ') {
        return None;
    }
    if name.trim() != name {
        return Some("begins or ends with white space".to_owned());
    }
    let mut before = None;
    let mut characters = name.chars().peekable();
    while let Some(character) = characters.next() {
        if is_invisible(character)
            && !is_meaningful_joiner(before, character, characters.peek().copied())
        {
            let code = u32::from(character);
            return Some(format!("has a character that shows nothing (U+{code:04X})"));
        }
        before = Some(character);
    }
    to_nfc(name).map(|_| "is not in Unicode Normalization Form C".to_owned())
}

/// The composed spelling of a name, if it is another one and as valid.
#[must_use]
pub fn to_nfc(name: &str) -> Option<Player> {
    if name.is_ascii() || is_nfc_quick(name.chars()) == IsNormalized::Yes {
        return None;
    }
    let composed: String = name.nfc().collect();
    let player = checked(&composed).ok().filter(|composed| *composed != name)?;
    Player::new(player).ok()
}

/// The text as a display name would have it.
#[must_use]
pub fn normalize(text: &str) -> String {
    text.trim().nfc().collect()
}

/// The display name for this text, as people type it.
///
/// # Errors
/// Why there is none, as the end of a sentence about the name.
pub fn display_name(text: &str) -> Result<String, String> {
    // Composing shortens a text to a third at most.
    let name = (text.len() <= 4 * DISPLAY_NAME_BYTES_MAX).then(|| normalize(text));
    let Some(name) = name.filter(|name| is_line(name, DISPLAY_NAME_BYTES_MAX)) else {
        return Err(format!("must be one line of 1 to {DISPLAY_NAME_BYTES_MAX} bytes of UTF-8"));
    };
    lookalike_reason(&name).map_or(Ok(name), Err)
}

/// Whether fonts draw nothing for the character: Default_Ignorable_Code_Point of Unicode 16, the
/// separators of lines and paragraphs, annotation marks, and the blank Braille pattern.
pub(crate) fn is_invisible(character: char) -> bool {
    matches!(character,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{2800}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}'
        | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1bca0}'..='\u{1bca3}'
        | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

/// Whether the character changes how its neighbours look, as in many emoji, and in Persian and
/// Indian words. After Latin, Greek and Cyrillic letters it never does.
fn is_meaningful_joiner(before: Option<char>, character: char, after: Option<char>) -> bool {
    let Some(before) = before else { return false };
    let is_beyond = before > '\u{58f}' && (!is_invisible(before) || before >= '\u{fe00}');
    match character {
        // After a virama, it chooses the form of a final consonant, as in Malayalam (RFC 5892, A.1 and A.2).
        '\u{200c}' | '\u{200d}' if canonical_combining_class(before) == VIRAMA => true,
        '\u{200c}' | '\u{200d}' => is_beyond && after.is_some_and(|after| !is_invisible(after)),
        // The only emoji among Latin characters, apart from the key caps.
        '\u{fe0e}' | '\u{fe0f}' if matches!(before, '©' | '®') => true,
        // The variation selectors and the vowel separator of Mongolian.
        '\u{180b}'..='\u{180f}' => ('\u{1820}'..='\u{18aa}').contains(&before),
        // The key caps are a digit, `#` or `*`, this one, and the frame.
        '\u{fe0f}' if after == Some('\u{20e3}') => true,
        '\u{fe00}'..='\u{fe0f}' | '\u{e0020}'..='\u{e007f}' | '\u{e0100}'..='\u{e01ef}' => {
            is_beyond
        }
        _ => false,
    }
}
