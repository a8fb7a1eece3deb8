//! Entity tags (RFC 9110 §8.8.3): a client need not get a response again that it has already.

use std::fmt::Display;

use http::header::IF_NONE_MATCH;
use http::{HeaderMap, HeaderValue};

/// The part of a tag before the digest. Raise it when the JSON of an unchanged state changes:
/// otherwise clients keep the old form.
pub const FORM: &str = "3-";

/// A strong tag with these letters and digits.
pub fn strong_etag(text: &(impl Display + ?Sized)) -> HeaderValue {
    HeaderValue::try_from(format!("\"{text}\"")).expect("letters and digits make a header")
}

/// The responses that a client has already (RFC 9110 §13.1.2).
#[derive(Debug, Default)]
pub struct IfNoneMatch(Vec<HeaderValue>);

impl IfNoneMatch {
    pub fn from_headers(headers: &HeaderMap) -> Self {
        Self(headers.get_all(IF_NONE_MATCH).iter().cloned().collect())
    }

    pub fn matches(&self, tag: &HeaderValue) -> bool {
        self.0.iter().any(|tags| list_contains_etag(tags, tag))
    }
}

/// Whether this list of tags contains the tag, weak or strong.
fn list_contains_etag(tags: &HeaderValue, tag: &HeaderValue) -> bool {
    let (Ok(tags), Ok(tag)) = (tags.to_str(), tag.to_str()) else { return false };
    tags.split(',').map(str::trim).any(|other| other == "*" || other.trim_prefix("W/") == tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etag_list_matches_weak_strong_and_wildcard() {
        let tag = strong_etag("a");
        for tags in ["\"a\"", "W/\"a\"", "\"b\", \"a\"", "\"b\",W/\"a\"", "*"] {
            assert!(list_contains_etag(&HeaderValue::from_str(tags).unwrap(), &tag), "{tags}");
        }
        for tags in ["\"b\"", "a", "", "\"b,a\""] {
            assert!(!list_contains_etag(&HeaderValue::from_str(tags).unwrap(), &tag), "{tags}");
        }
    }
}
