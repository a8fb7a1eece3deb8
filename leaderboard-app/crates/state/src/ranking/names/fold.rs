//! Folding of names for searches. A search folds thousands of names, so a table has the result for
//! each character. [`fold_in_full`] defines that result.

use std::sync::OnceLock;

use unicode_normalization::char::canonical_combining_class;
use unicode_normalization::{IsNormalized, UnicodeNormalization as _, is_nfc_quick};

use crate::spelling::is_invisible;

/// The table has the first three planes of Unicode, in pages that are filled when first needed. No
/// later character has a case or a decomposition.
const PAGE_LETTERS: usize = 128;
const PAGES: usize = 0x30000 / PAGE_LETTERS;

struct Letter {
    folded: Box<str>,
    /// Whether a character of `folded` may combine with the one before, or change places with it.
    may_combine: bool,
    is_alphanumeric: bool,
}

impl Letter {
    fn new(letter: char) -> Self {
        let folded = fold_in_full(letter.encode_utf8(&mut [0; 4]));
        let may_combine = folded.chars().any(|it| canonical_combining_class(it) != 0)
            || is_nfc_quick(folded.chars()) != IsNormalized::Yes;
        Self { folded: folded.into(), may_combine, is_alphanumeric: letter.is_alphanumeric() }
    }

    fn look_up(letter: char) -> Option<&'static Self> {
        static TABLE: [OnceLock<Box<[Letter]>>; PAGES] = [const { OnceLock::new() }; PAGES];
        let (page, at) = (letter as usize / PAGE_LETTERS, letter as usize % PAGE_LETTERS);
        let fill = || {
            let codes = (page * PAGE_LETTERS..).take(PAGE_LETTERS);
            codes.map(|code| Self::new(char::from_u32(code as u32).unwrap_or_default())).collect()
        };
        Some(&TABLE.get(page)?.get_or_init(fill)[at])
    }
}

/// [`char::is_alphanumeric`], which is slow beyond ASCII.
pub(super) fn is_alphanumeric(letter: char) -> bool {
    Letter::look_up(letter).map_or_else(|| letter.is_alphanumeric(), |it| it.is_alphanumeric)
}

/// A name as searches compare it: in one case and width, and without accents. Only the index holds this,
/// and no digest or snapshot does.
#[must_use]
pub fn fold_name(name: &str) -> String {
    if name.is_ascii() && !name.contains("  ") && !name.contains(|it: char| it.is_ascii_control()) {
        return name.to_ascii_lowercase();
    }
    let mut folded = String::with_capacity(name.len());
    // Where the characters begin that may still combine. Only those are normalised, because one
    // ligature folds to as many as 18 letters.
    let (mut unsettled, mut buffer) = (None, [0; 4]);
    for letter in name.chars() {
        let (text, may_combine) = match Letter::look_up(letter) {
            Some(known) => (&*known.folded, known.may_combine),
            None if is_invisible(letter) => continue,
            None => (&*letter.encode_utf8(&mut buffer), false),
        };
        if may_combine {
            let last = || folded.char_indices().next_back().map_or(0, |(at, _)| at);
            unsettled.get_or_insert_with(last);
        } else if !text.is_empty() {
            compose(&mut folded, unsettled.take());
        }
        let is_second_space = text.starts_with(' ') && folded.ends_with(' ');
        folded.push_str(&text[usize::from(is_second_space)..]);
    }
    compose(&mut folded, unsettled);
    folded
}

/// Normalises the end of a text, from the given byte on.
fn compose(text: &mut String, from: Option<usize>) {
    if let Some(from) = from
        && is_nfc_quick(text[from..].chars()) != IsNormalized::Yes
    {
        let end = text.split_off(from);
        text.extend(end.nfc());
    }
}

fn fold_in_full(name: &str) -> String {
    let mut folded = String::with_capacity(name.len());
    // By way of capitals, so that `ß` finds `SS`, `σ` finds `ς`, and `i` finds `ı`.
    for letter in name.nfkd().flat_map(char::to_uppercase).flat_map(char::to_lowercase) {
        match letter {
            // Latin, Greek and Cyrillic accents.
            '\u{300}'..='\u{36f}'
            // The marks of Hebrew, without the punctuation between them.
            | '\u{591}'..='\u{5bd}' | '\u{5bf}' | '\u{5c1}' | '\u{5c2}' | '\u{5c4}' | '\u{5c5}' | '\u{5c7}'
            // The marks of Arabic, and the stroke that only stretches a word.
            | '\u{610}'..='\u{61a}' | '\u{640}' | '\u{64b}'..='\u{65f}' | '\u{670}' | '\u{6d6}'..='\u{6dc}'
            | '\u{6df}'..='\u{6e4}' | '\u{6e7}' | '\u{6e8}' | '\u{6ea}'..='\u{6ed}' => {}
            // Unicode does not decompose these.
            '\u{671}' => folded.push('\u{627}'),
            'ø' => folded.push('o'),
            'ł' => folded.push('l'),
            'đ' | 'ð' => folded.push('d'),
            'ħ' => folded.push('h'),
            'æ' => folded.push_str("ae"),
            'œ' => folded.push_str("oe"),
            '’' => folded.push('\''),
            _ if letter.is_whitespace() => folded.extend((!folded.ends_with(' ')).then_some(' ')),
            _ if is_invisible(letter) => {}
            _ => folded.push(letter),
        }
    }
    folded.nfc().collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The Greek iota subscript is a mark that folds to a letter. The table leaves it where it stands,
    /// whereas normalising would move it behind the marks of other scripts.
    fn has_iota_subscript(letter: char) -> bool {
        letter.nfkd().any(|it| it == '\u{345}')
    }

    /// After letters that take marks and after a space, and before marks of several classes.
    #[test]
    fn table_folds_each_character_as_the_definition_does() {
        let step = test_size::quick_or_full(499, 1);
        for letter in ('\0'..=char::MAX).step_by(step) {
            for (before, after) in
                [("か", "\u{3099}"), ("\u{1100}", "\u{11a8}"), (" ", "\u{20d0}\u{94d} ")]
            {
                let after = if has_iota_subscript(letter) { "\u{301}ν" } else { after };
                let name = format!("{before}{letter}{after}");
                assert_eq!(fold_name(&name), fold_in_full(&name), "{name:?}");
            }
            assert_eq!(is_alphanumeric(letter), letter.is_alphanumeric());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(20_000)))]

        #[test]
        fn table_folds_any_mix_as_the_definition_does(
            name in "[aЙё ßﷺ\u{958}かが가ｶﾞ¨\u{a0}\u{200b}\u{301}\u{3099}\u{93c}\u{94d}क\u{9c7}\u{9be}\u{e48}\u{f73}\u{1161}\u{11a8}\u{20d0}😀]{0,8}",
        ) {
            prop_assert_eq!(fold_name(&name), fold_in_full(&name));
        }
    }
}
