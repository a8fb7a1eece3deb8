//! Nested parameters: objects, lists, and JSON that is only stored.

use std::fmt;
use std::ops::RangeInclusive;

use leaderboard_app_score_files::metadata;
use leaderboard_app_score_files::metadata::MetadataError;
use serde::de::{Deserializer as _, SeqAccess, Visitor};
use serde_json::Value as Json;
use serde_json::value::RawValue;

use super::{Params, Value, invalid_json_string, wrong_type_error};
use crate::rest::common::problem::{Code, Problem};

impl Params {
    /// Whether the parameter is `null`. If so, removes it.
    pub(crate) fn take_null(&mut self, name: &str) -> bool {
        let Some(at) = self.index_of(name) else { return false };
        self.given[at].take_if(|value| value.is_null()).is_some()
    }

    /// The metadata of a score as it is stored, if it was given and is not `null`.
    pub(crate) fn metadata(&mut self, name: &str) -> Result<Option<String>, Problem> {
        let json = match self.take(name) {
            None => return Ok(None),
            Some(Value::Text(text) | Value::String(text)) => Json::from(text).to_string(),
            Some(Value::Number(json) | Value::Other(json)) => json,
            Some(Value::Boolean(value)) => value.to_string(),
        };
        metadata::validate_and_compact(&json).map_err(|error| {
            let code = match error {
                MetadataError::TooLong => Code::MetadataTooLong,
                _ => Code::MalformedJson,
            };
            Problem::client_error(code, format!("`{}` {error}.", self.qualified_name(name)))
        })
    }

    /// The members of an object, if it was given.
    pub(crate) fn object(
        &mut self,
        name: &str,
        allowed: &'static [&'static str],
    ) -> Result<Option<Self>, Problem> {
        let Some(value) = self.take(name) else { return Ok(None) };
        parse_object(&value, format!("{}{name}", self.within), allowed).map(Some)
    }

    /// The result of `read` for the members of each object in a list of 1 to `max`, if it was
    /// given. For an item that cannot be read, it is that of `on_invalid` for the problem and the item.
    /// `shortcut` gets the JSON of each item first, and may return what `read` would.
    pub(crate) fn map_objects<T, E>(
        &mut self,
        name: &str,
        max: usize,
        allowed: &'static [&'static str],
        shortcut: impl Fn(&str) -> Option<T>,
        read: impl Fn(&mut Self) -> Result<T, Problem>,
        on_invalid: impl Fn(Problem, &str) -> E,
    ) -> Result<Option<Vec<Result<T, E>>>, Problem> {
        self.parse_array(
            name,
            1..=max,
            "objects",
            |json| shortcut(json).map(Ok),
            |value, name| {
                let item = parse_object(&value, name, allowed).and_then(|mut item| read(&mut item));
                let json = if let Value::Other(json) = &value { json } else { "" };
                Ok(item.map_err(|problem| on_invalid(problem, json)))
            },
        )
    }

    /// The strings in a list of that length, if it was given, each with its name in errors.
    pub(crate) fn string_list(
        &mut self,
        name: &str,
        length: RangeInclusive<usize>,
    ) -> Result<Option<Vec<(String, String)>>, Problem> {
        self.parse_array(
            name,
            length,
            "strings",
            |_| None,
            |value, name| match value {
                Value::String(text) => Ok((name, text)),
                other => Err(wrong_type_error(&name, "a string", &other)),
            },
        )
    }

    fn parse_array<T>(
        &mut self,
        name: &str,
        length: RangeInclusive<usize>,
        of: &str,
        shortcut: impl Fn(&str) -> Option<T>,
        read: impl Fn(Value, String) -> Result<T, Problem>,
    ) -> Result<Option<Vec<T>>, Problem> {
        let text = match self.take(name) {
            None => return Ok(None),
            Some(Value::Other(text)) if text.starts_with('[') => text,
            Some(other) => {
                return Err(self.wrong_type_error(name, &format!("an array of {of}"), &other));
            }
        };
        let name = format!("{}{name}", self.within);
        let mut json = serde_json::Deserializer::from_str(&text);
        let (items, count) = json.deserialize_seq(FirstItems(*length.end())).map_err(|error| {
            Problem::client_error(Code::MalformedJson, format!("`{name}`: {error}."))
        })?;
        if !length.contains(&count) {
            let (start, end) = (length.start(), length.end());
            let detail = format!("`{name}` must have {start} to {end} items, not {count}.");
            return Err(Problem::client_error(Code::OutOfRange, detail));
        }
        let item = |(at, item): (usize, &&RawValue)| {
            if let Some(item) = shortcut(item.get()) {
                return Ok(item);
            }
            let name = format!("{name}[{at}]");
            read(Value::from_json(item.get()).ok_or_else(|| invalid_json_string(&name))?, name)
        };
        items.iter().enumerate().map(item).collect::<Result<_, _>>().map(Some)
    }
}

/// Reads so many items of an array, and counts all. Short items take less room in a body than in a list.
struct FirstItems(usize);

impl<'de> Visitor<'de> for FirstItems {
    type Value = (Vec<&'de RawValue>, usize);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let (mut items, mut count) = (Vec::new(), 0);
        while let Some(item) = array.next_element()? {
            count += 1;
            if count <= self.0 {
                items.push(item);
            }
        }
        Ok((items, count))
    }
}

fn parse_object(
    value: &Value,
    name: String,
    allowed: &'static [&'static str],
) -> Result<Params, Problem> {
    match value {
        Value::Other(text) if text.starts_with('{') => {
            let mut params = Params::with_prefix(name + ".", allowed);
            params.add_json(text.as_bytes())?;
            Ok(params)
        }
        other => Err(wrong_type_error(&name, "an object", other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(body: &str) -> Result<Params, Problem> {
        let mut params = Params::new(&["any", "list", "names", "one"]);
        params.add_json(body.as_bytes()).map(|()| params)
    }

    #[test]
    fn metadata_is_compacted_with_numbers_verbatim() {
        for (given, kept) in [
            (r#" { "a b" : [ 1.50, "x \\" , "\" y" ] } "#, Some(r#"{"a b":[1.50,"x \\","\" y"]}"#)),
            ("\"a\\n\"", Some("\"a\\n\"")),
            ("true", Some("true")),
            ("9007199254740993", Some("9007199254740993")),
            ("null", None),
        ] {
            let mut params = params(&format!(r#"{{"any":{given}}}"#)).unwrap();
            assert_eq!(params.metadata("any").unwrap().as_deref(), kept, "{given}");
        }
        let deep = "[".repeat(200) + &"]".repeat(200);
        for bad in [&*deep, r#"["\ud800"]"#, "1e999"] {
            let mut params = params(&format!(r#"{{"any":{bad}}}"#)).unwrap();
            assert!(params.metadata("any").is_err(), "{bad}");
        }
    }

    #[test]
    fn list_parameter_errors_name_the_item() {
        let list = |body: &str| {
            let read = |item: &mut Params| item.integer("n", 0..=9);
            let items = params(body)?.map_objects(
                "list",
                3,
                &["n"],
                |_| None,
                read,
                |problem, _| problem,
            )?;
            items.unwrap().into_iter().collect::<Result<Vec<_>, _>>()
        };
        assert_eq!(list(r#"{"list":[{"n":1},{}]}"#).unwrap(), [Some(1), None]);
        for (body, detail) in [
            (
                r#"{"list":[{"n":1},{"n":"x"}]}"#,
                "`list[1].n` must be a whole number, not a string.",
            ),
            (r#"{"list":[{"n":10}]}"#, "`list[0].n` must be between 0 and 9."),
            (r#"{"list":[{"n":1,"n":1}]}"#, "`list[0].n` is given more than once."),
            (r#"{"list":[{"m":1}]}"#, "`list[0].m` is not known here; known are: n."),
            (r#"{"list":[7]}"#, "`list[0]` must be an object, not `7`."),
            (r#"{"list":{}}"#, "`list` must be an array of objects, not an object."),
            (r#"{"list":[]}"#, "`list` must have 1 to 3 items, not 0."),
        ] {
            assert_eq!(list(body).unwrap_err().code_and_detail().1, detail, "{body}");
        }
        let names = |body: &str| params(body)?.string_list("names", 1..=2);
        assert!(names(r#"{"names":["a","b"]}"#).is_ok());
        for body in [r#"{"names":["a",1]}"#, r#"{"names":["\ud800"]}"#, r#"{"names":"a"}"#] {
            assert!(names(body).is_err(), "{body}");
        }
    }
}
