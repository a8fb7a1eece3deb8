//! The forms by which a secret is known within any text.
//!
//! No secret includes a double quote or half of an escape, so that a line of JSON stays JSON. None
//! includes the quote that ends a word of a suggested command: a shell would then run a player's name.

use std::borrow::Cow;
use std::ops::Range;

/// The placeholder for a secret.
pub(super) const HIDDEN: &str = "…";

/// A shorter word after the mark of a key is rather a name, or a part of a sentence.
const KEY_BYTES_MIN: usize = 16;

/// Each mark may cost a pass over its word, and a client can fill a path with marks. After so many,
/// the rest of the word is hidden.
const MARKS_PER_WORD_MAX: usize = 32;

/// Finds the secret that belongs to a mark in the text.
type Finder = fn(text: &str, after_mark: usize) -> Option<Range<usize>>;

/// The mark of each form, and where its secret is.
const FORMS: [(&str, Finder); 10] = [
    // An API key, a secret for tokens, such a secret of any make in its line, and a token.
    ("lbk_", find_key),
    ("lbs_", find_key),
    ("HS256 ", find_signing_secret),
    ("HS384 ", find_signing_secret),
    ("HS512 ", find_signing_secret),
    ("eyJ", find_token),
    ("KEY-----", find_pem_body),
    ("://", find_user_of_url),
    ("@", find_password_of_address),
    ("password=", find_parameter),
];

/// The text without the keys, tokens, private keys and passwords in it.
#[must_use]
pub fn redact(text: &str) -> Cow<'_, str> {
    let mut secrets = Vec::new();
    for (mark, find) in FORMS.into_iter().filter(|(mark, _)| text.contains(mark)) {
        let mut word_start = 0;
        for word in text.split_inclusive(char::is_whitespace) {
            let mut marks = word.match_indices(mark).map(|(at, _)| word_start + at + mark.len());
            secrets.extend(marks.by_ref().take(MARKS_PER_WORD_MAX).filter_map(|at| find(text, at)));
            secrets.extend(marks.next().map(|at| rest_of_word(text, at)));
            word_start += word.len();
        }
    }
    secrets.retain(|secret| !secret.is_empty());
    if secrets.is_empty() {
        return Cow::Borrowed(text);
    }
    secrets.sort_unstable_by_key(|secret| secret.start);
    let (mut shown, mut done) = (String::new(), 0);
    for secret in secrets {
        if secret.start >= done {
            shown.extend([&text[done..secret.start], HIDDEN]);
        }
        done = done.max(secret.end);
    }
    Cow::Owned(shown + &text[done..])
}

/// The characters from `start` on that fit.
fn span(text: &str, start: usize, fits: impl Fn(char) -> bool) -> Range<usize> {
    let mut is_escaped = false;
    let ends = |c: char| {
        let ends = if is_escaped { c == '"' } else { c == '"' || !fits(c) };
        is_escaped = c == '\\' && !is_escaped;
        ends
    };
    let length = text[start..].find(ends).unwrap_or(text.len() - start);
    // The backslash of an escaped quote stays with that quote.
    start..start + length - usize::from(is_cut_escape(&text[start..start + length]))
}

fn is_cut_escape(text: &str) -> bool {
    (text.len() - text.trim_end_matches('\\').len()) % 2 == 1
}

fn word(text: &str, start: usize) -> Range<usize> {
    span(text, start, |c| !c.is_whitespace())
}

/// The rest of a word, without the quotes that end it. Those within it escape a character, and come in pairs.
fn rest_of_word(text: &str, start: usize) -> Range<usize> {
    start..start + text[word(text, start)].trim_end_matches(|c| "'`\\),.:;".contains(c)).len()
}

fn find_key(text: &str, start: usize) -> Option<Range<usize>> {
    Some(span(text, start, |c| c.is_ascii_alphanumeric())).filter(|it| it.len() >= KEY_BYTES_MIN)
}

fn find_signing_secret(text: &str, start: usize) -> Option<Range<usize>> {
    Some(rest_of_word(text, start)).filter(|it| it.len() >= KEY_BYTES_MIN)
}

fn find_token(text: &str, start: usize) -> Option<Range<usize>> {
    let token = span(text, start, |c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    Some(token).filter(|it| it.len() >= KEY_BYTES_MIN && text[it.clone()].contains('.'))
}

/// The lines may have been joined, or their ends escaped.
fn find_pem_body(text: &str, start: usize) -> Option<Range<usize>> {
    let fits = |c: char| c.is_ascii_alphanumeric() || c.is_whitespace() || "+/=\\".contains(c);
    let is_end = text[..start].rsplit("-----").nth(1).is_some_and(|it| it.starts_with("END"));
    let body = span(text, start, fits);
    (!is_end).then(|| start..start + text[body].trim_end().len())
}

/// `user:password` in `redis://user:password@host`. The password may contain `@` and `/`.
fn find_user_of_url(text: &str, start: usize) -> Option<Range<usize>> {
    let (user, _) = text[word(text, start)].rsplit_once('@')?;
    let is_host = |it: &str| {
        !it.contains('@') && it.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_ok())
    };
    let is_in_path = user.split_once('/').is_some_and(|(first, _)| is_host(first));
    (!is_in_path).then_some(start..start + user.len())
}

/// `password` in `user:password@host:port`. Without a port, that could be the id of a player.
fn find_password_of_address(text: &str, start: usize) -> Option<Range<usize>> {
    let (_, port) = text[word(text, start)].split_once(':')?;
    let user = text[..start - 1].rsplit(|c: char| c.is_whitespace() || c == '"').next()?;
    let (_, password) = user.split_once(':').filter(|_| !user.contains("://"))?;
    port.starts_with(|c: char| c.is_ascii_digit()).then_some(start - 1 - password.len()..start - 1)
}

fn find_parameter(text: &str, start: usize) -> Option<Range<usize>> {
    Some(rest_of_word(text, start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_of_each_form_is_hidden() {
        let secret = "0123456789abcdef0123";
        for (text, shown) in [
            ("--api-keys: lbk_S: no such file", "--api-keys: lbk_…: no such file"),
            ("a HS256 lbs_S\nb HS512 !S", "a HS256 …\nb HS512 …"),
            ("'eyJS.S.S-_'", "'eyJ…'"),
            (
                "-----BEGIN EC PRIVATE KEY-----\nS\nS=\n-----END EC PRIVATE KEY----- is no file",
                "-----BEGIN EC PRIVATE KEY-----…\n-----END EC PRIVATE KEY----- is no file",
            ),
            (r#"{"a":"BEGIN PRIVATE KEY-----\nS\"x"}"#, r#"{"a":"BEGIN PRIVATE KEY-----…\"x"}"#),
            ("redis://:S@host/0: no such file", "redis://…@host/0: no such file"),
            ("https://me:a/ü@S@host:1 and http://S@b", "https://…@host:1 and http://…@b"),
            ("at me:S@host:1", "at me:…@host:1"),
            ("redis://host?password=a'S", "redis://host?password=…"),
            (r"'password=S'\''S'\\' ;a'", r"'password=…'\\' ;a'"),
            ("`hide ';a;password=S'` `hide 'HS256 S'`", "`hide ';a;password=…'` `hide 'HS256 …'`"),
        ] {
            assert_eq!(
                redact(&text.replace('S', secret).replace(&format!("H{secret}"), "HS")),
                shown
            );
        }
    }

    /// With quadratic time this would take minutes.
    #[test]
    fn word_full_of_marks_takes_linear_time() {
        let text = "@".repeat(50_000) + ":";
        assert_eq!(redact(&text), "@".repeat(MARKS_PER_WORD_MAX + 1) + "…:");
    }

    #[test]
    fn text_that_resembles_a_secret_stays() {
        for text in [
            "the board lbk_juniors, and the players eyJoe and mail:ada@example.com",
            "an algorithm is HS256, HS384 or HS512",
            "http://127.0.0.1:8080/v1/players/ada@example.com",
            r#"{"at":"http://a:1","message":"n1@3: 4@1","peer":"b:2"}"#,
        ] {
            assert_eq!(redact(text), text);
        }
    }
}
