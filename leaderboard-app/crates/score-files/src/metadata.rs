//! The check of the JSON metadata that a score may carry. Every way of submitting a score runs this
//! check before the score gets into the Raft log. The state machine does not repeat it: it applies
//! and serves whatever the log has.

use leaderboard_app_state::rules::METADATA_BYTES_MAX;
use serde_json::Value;
use serde_json::value::RawValue;

/// Maximum nesting of arrays and objects. Responses add a few levels, and common JSON parsers stop
/// at 64 or 128.
const DEPTH_MAX: usize = 32;

/// Why a text cannot be metadata.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    #[error("is not JSON")]
    NotJson,
    #[error("has more than {METADATA_BYTES_MAX} bytes")]
    TooLong,
    #[error("is nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    /// Half of a surrogate pair, or a number beyond the range of `f64`.
    #[error("cannot be kept: {0}")]
    Unreadable(serde_json::Error),
}

/// The metadata as it is stored: without white space, its numbers digit for digit. `None` for
/// `null`.
pub fn validate_and_compact(json: &str) -> Result<Option<String>, MetadataError> {
    let json: &RawValue = serde_json::from_str(json).map_err(|_| MetadataError::NotJson)?;
    // A string is encoded anew, which drops needless escapes. Any other value only loses its white
    // space, because a trip through `Value` could change the digits of its numbers.
    let (json, depth) = match serde_json::from_str::<String>(json.get()) {
        Ok(text) => (Value::from(text).to_string(), 0),
        Err(_) => minify_json(json.get()),
    };
    if json.len() > usize::from(METADATA_BYTES_MAX) {
        return Err(MetadataError::TooLong);
    }
    if depth > DEPTH_MAX {
        return Err(MetadataError::TooDeep);
    }
    // `RawValue` has checked only the syntax. A full parse also finds the `Unreadable` values.
    let value: Value = serde_json::from_str(&json).map_err(MetadataError::Unreadable)?;
    if value.is_null() { Ok(None) } else { Ok(Some(json)) }
}

/// Removes the white space outside of strings from valid JSON. Also returns its deepest nesting.
fn minify_json(json: &str) -> (String, usize) {
    let (mut in_string, mut escaped) = (false, false);
    let (mut depth, mut deepest) = (0, 0);
    let mut minified = String::new();
    for character in json.chars() {
        match character {
            _ if escaped => escaped = false,
            '\\' if in_string => escaped = true,
            '"' => in_string = !in_string,
            _ if in_string => {}
            '[' | '{' => depth += 1,
            ']' | '}' => depth -= 1,
            _ if character.is_ascii_whitespace() => continue,
            _ => {}
        }
        deepest = deepest.max(depth);
        minified.push(character);
    }
    (minified, deepest)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn metadata_size_and_depth_limits_are_exact() {
        let nested = |depth| "[".repeat(depth) + r#""[{""# + &"]".repeat(depth);
        let text = |bytes: usize| format!("\"{}\"", "a".repeat(bytes - 2));
        for json in [nested(DEPTH_MAX), text(4096)] {
            assert_eq!(validate_and_compact(&format!(" {json}\n")).unwrap(), Some(json));
        }
        assert_matches!(validate_and_compact(&nested(DEPTH_MAX + 1)), Err(MetadataError::TooDeep));
        assert_matches!(validate_and_compact(&text(4097)), Err(MetadataError::TooLong));
        assert_matches!(validate_and_compact("1 2"), Err(MetadataError::NotJson));
        for json in ["1e999", r#""\ud83d""#, r#"{"\ud83d":1}"#] {
            assert_matches!(
                validate_and_compact(json),
                Err(MetadataError::Unreadable(_)),
                "{json}"
            );
        }
    }
}
