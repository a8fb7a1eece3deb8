//! Parses the headers of the messages on one connection.
//!
//! Most messages have the same names as an earlier one, and mostly the same values. Cloning that
//! message's map and replacing a few values takes a fraction of the time of building a map.

use std::ops::Range;

use bytes::Bytes;
use http::header::{AUTHORIZATION, COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue};
use memchr::memchr;

/// Maximum number of headers: the hundred that hyper reads, and those that a balancer adds.
const HEADERS_MAX: usize = 128;

/// Enough for the usual kinds of requests and clients.
const TEMPLATES_MAX: usize = 16;

/// A longer value is not kept, so that a template stays small.
const VALUE_BYTES_MAX: usize = 256;

#[derive(Default)]
pub(super) struct HeaderCache {
    /// The most recently used first.
    templates: Vec<Template>,
    /// The places of the values that differ from the template, and their bytes in the message.
    changes: Vec<(usize, Range<usize>)>,
}

/// Headers without a repeated name.
struct Template {
    headers: HeaderMap,
    /// In the order in which the map has them: each line, and where its value begins.
    lines: Vec<(Box<[u8]>, usize)>,
}

impl HeaderCache {
    /// Parses the headers that begin at `start`. Returns them, and where the body begins.
    pub(super) fn parse(&mut self, message: &Bytes, start: usize) -> Option<(HeaderMap, usize)> {
        let Self { templates, changes } = self;
        let found = templates
            .iter()
            .enumerate()
            .find_map(|(at, it)| Some((at, it.compare(message, start, changes)?)));
        let Some((at, end)) = found else {
            let (headers, end) = parse_anew(message, start)?;
            if let Some(template) = Template::of(&headers) {
                templates.truncate(TEMPLATES_MAX - 1);
                templates.insert(0, template);
            }
            return Some((headers, end));
        };
        templates[..=at].rotate_right(1);
        let mut headers = templates[0].headers.clone();
        let (mut values, mut next) = (headers.values_mut(), 0);
        for (place, bytes) in changes.drain(..) {
            *values.nth(place - next)? =
                HeaderValue::from_maybe_shared(message.slice(bytes)).ok()?;
            next = place + 1;
        }
        Some((headers, end))
    }
}

impl Template {
    fn of(parsed: &HeaderMap) -> Option<Self> {
        let mut headers = Some(parsed).filter(|it| it.len() == it.keys_len())?.clone();
        let mut lines = Vec::with_capacity(headers.len());
        for (name, value) in &mut headers {
            // One client's secret is never compared with another's request.
            let is_kept = name != AUTHORIZATION && name != COOKIE && value.len() <= VALUE_BYTES_MAX;
            // A copy, which does not keep the buffer of the connection.
            *value = HeaderValue::from_bytes(if is_kept { value.as_bytes() } else { b"" }).ok()?;
            let name = name.as_str().as_bytes();
            lines.push(([name, b": ", value.as_bytes(), b"\r\n"].concat().into(), name.len() + 2));
        }
        Some(Self { headers, lines })
    }

    /// If the message has exactly these names, notes its other values and returns where its body begins.
    fn compare(
        &self,
        message: &[u8],
        mut at: usize,
        changes: &mut Vec<(usize, Range<usize>)>,
    ) -> Option<usize> {
        changes.clear();
        for (place, (line, name_length)) in self.lines.iter().enumerate() {
            if message[at..].starts_with(line) {
                at += line.len();
                continue;
            }
            let rest = message[at..].strip_prefix(&line[..*name_length])?;
            let value = rest[..memchr(b'\n', rest)?].strip_suffix(b"\r")?;
            if value.trim_ascii().len() < value.len() {
                return None;
            }
            at += name_length;
            changes.push((place, at..at + value.len()));
            at += value.len() + 2;
        }
        message[at..].starts_with(b"\r\n").then_some(at + 2)
    }
}

/// Uses the parser of hyper. The values share the memory of the message.
fn parse_anew(message: &Bytes, start: usize) -> Option<(HeaderMap, usize)> {
    let mut parsed = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let status = httparse::parse_headers(&message[start..], &mut parsed).ok()?;
    let httparse::Status::Complete((length, parsed)) = status else { return None };
    let mut headers = HeaderMap::with_capacity(parsed.len());
    for header in parsed {
        let name = HeaderName::from_bytes(header.name.as_bytes()).ok()?;
        headers.append(name, HeaderValue::from_maybe_shared(message.slice_ref(header.value)).ok()?);
    }
    Some((headers, start + length))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HEAD: &str = "((a|B|ab|cookie): ([xy]{0,2}|[x \t\r\n\0é]{1,3})\r\n){0,3}(\r\n|\n|\r\nx)?";

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn cache_after_any_messages_agrees_with_parser(heads in prop::collection::vec(HEAD, 40)) {
            let mut cache = HeaderCache::default();
            for head in heads.into_iter().map(Bytes::from) {
                prop_assert_eq!(cache.parse(&head, 0), parse_anew(&head, 0));
            }
        }
    }
}
