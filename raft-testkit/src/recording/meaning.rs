//! What a value means, as far as its `Debug` text tells. Bytes cannot show a changed default, or a
//! number that now stands for another variant.
//!
//! A text is a bag of words: numbers, strings, and the names of types and variants. A later release may
//! add words, reorder them and rename fields, but must keep each word.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Range;

/// The text without the name of its outermost struct, which no release stores.
pub(super) fn text_of<T: Debug>(value: &T) -> String {
    let path = std::any::type_name::<T>().split('<').next().unwrap_or_default();
    let (text, name) = (format!("{value:?}"), path.rsplit(':').next().unwrap_or_default());
    let rest = text.strip_prefix(name).filter(|rest| !rest.starts_with(is_in_word));
    rest.unwrap_or(&text).to_owned()
}

/// The first word of `recorded` that `new` lacks.
pub(super) fn missing_word<'a>(recorded: &'a str, new: &str) -> Option<&'a str> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for word in words(new) {
        *counts.entry(&new[word.place]).or_default() += 1;
    }
    words(recorded).into_iter().map(|word| &recorded[word.place]).find(|word| {
        counts.get_mut(word).filter(|left| **left > 0).map(|left| *left -= 1).is_none()
    })
}

/// The text without these words, and without the values of the fields that have these names.
pub(super) fn without(text: &str, names: &[&str]) -> String {
    let mut rest = text.to_owned();
    for Word { place, fields } in words(text).into_iter().rev() {
        if names.contains(&&text[place.clone()]) || fields.iter().any(|it| names.contains(it)) {
            rest.replace_range(place, "");
        }
    }
    rest
}

/// The names of types and variants, apart from the `ignored` ones, each behind the types, variants and
/// fields around it: `Renew.ttl.None`.
pub(super) fn variant_paths(text: &str, ignored: &BTreeSet<&str>) -> Vec<String> {
    let (mut paths, mut around) = (Vec::new(), Vec::<Brackets<'_>>::new());
    let (mut rest, mut previous) = (text, "");
    while let Some(first) = rest.chars().next() {
        let token;
        (token, rest) = rest.split_at(token_length(rest, first));
        match (first, around.last_mut()) {
            (' ', _) => continue,
            ('(' | '{' | '[', _) => around.push(Brackets::new(previous, first)),
            (')' | '}' | ']', _) => drop(around.pop()),
            (',', Some(Brackets { position: Some(position), .. })) => *position += 1,
            (_, Some(inner)) if inner.name.is_some() && rest.starts_with(": ") => {
                inner.field = Some(token);
            }
            _ if is_variant(token) && !ignored.contains(token) => {
                let steps = around.iter().flat_map(Brackets::steps).chain([token.to_owned()]);
                paths.push(Vec::from_iter(steps).join("."));
            }
            _ => {}
        }
        previous = token;
    }
    paths
}

/// Also true for a type. A `Some` is stored as its content, and a NaN is a number.
fn is_variant(word: &str) -> bool {
    word.starts_with(char::is_uppercase) && !matches!(word, "Some" | "NaN")
}

/// A pair of brackets that is open, and the place in it. The items of a collection have no place.
struct Brackets<'a> {
    /// The type or variant whose fields they hold.
    name: Option<&'a str>,
    field: Option<&'a str>,
    /// Only in a tuple.
    position: Option<usize>,
}

impl<'a> Brackets<'a> {
    fn new(previous: &'a str, opening: char) -> Self {
        let name = is_variant(previous).then_some(previous);
        let position = (opening == '(' && previous != "Some").then_some(0);
        Self { name, field: None, position }
    }

    fn steps(&self) -> impl Iterator<Item = String> {
        let names = self.name.into_iter().chain(self.field).map(str::to_owned);
        names.chain(self.position.map(|position| position.to_string()))
    }
}

struct Word<'a> {
    place: Range<usize>,
    /// The names of the fields around it.
    fields: Vec<&'a str>,
}

fn words(text: &str) -> Vec<Word<'_>> {
    let (mut words, mut fields, mut start) = (Vec::new(), Vec::new(), 0);
    while let Some(first) = text[start..].chars().next() {
        let end = start + token_length(&text[start..], first);
        let is_name = first.is_lowercase() || first == '_';
        match (first, fields.last_mut()) {
            ('{', _) => fields.push(""),
            ('}', _) => drop(fields.pop()),
            (_, Some(field)) if is_name && text[end..].starts_with(": ") => {
                *field = &text[start..end];
            }
            _ if is_in_word(first) || matches!(first, '"' | '\'') => {
                words.push(Word { place: start..end, fields: fields.clone() });
            }
            _ => {}
        }
        start = end;
    }
    words
}

fn token_length(text: &str, first: char) -> usize {
    if is_in_word(first) {
        return text.find(|it| !is_in_word(it)).unwrap_or(text.len());
    }
    if !matches!(first, '"' | '\'') {
        return first.len_utf8();
    }
    let mut is_escaped = false;
    let ends_quote = |it| {
        let ends = it == first && !is_escaped;
        is_escaped = it == '\\' && !is_escaped;
        ends
    };
    text[1..].find(ends_quote).map_or(text.len(), |place| place + 2)
}

fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || matches!(letter, '_' | '.' | '-')
}
