//! The parameters of a request, from its query, a form or a JSON object, with the same rules for
//! all: each at most once, none unknown, all of the right type. A JSON object may contain others,
//! and lists of them. Their members are parameters too, and an error names the one that is wrong,
//! as in `scores[3].player`.
//!
//! Unknown names are refused: `{"player":"alice","scroe":10}` would otherwise add the default of 1.

use std::borrow::Cow;
use std::fmt;
use std::ops::RangeInclusive;

use leaderboard_app_state::types::{Player, Score};
use percent_encoding::percent_decode_str;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::problem::{Code, Problem};

mod nested;

use leaderboard_app_http::integer::{self, IntegerError};

/// The parameters of a request, out of those that it may have.
#[derive(Debug)]
pub(crate) struct Params {
    /// The prefix of names in errors, such as `scores[3].`.
    within: String,
    allowed: &'static [&'static str],
    /// The given value of each allowed name.
    given: Vec<Option<Value>>,
    /// The other part of the request, and the names that belong there.
    elsewhere: Option<(&'static str, &'static [&'static str])>,
}

/// A value as it was written.
#[derive(Debug)]
enum Value {
    /// From a query or a form, where everything is text.
    Text(String),
    /// A JSON string.
    String(String),
    /// A JSON number, digit for digit.
    Number(String),
    /// `true` or `false` in JSON.
    Boolean(bool),
    /// Any other JSON value, as it was written.
    Other(String),
}

impl Value {
    /// From a JSON value; `None` if it is a string with escapes that stand for no character.
    fn from_json(text: &str) -> Option<Self> {
        Some(match text.as_bytes().first() {
            Some(b'"') => Self::String(serde_json::from_str(text).ok()?),
            Some(b'-' | b'0'..=b'9') => Self::Number(text.to_owned()),
            Some(b't') => Self::Boolean(true),
            Some(b'f') => Self::Boolean(false),
            _ => Self::Other(text.to_owned()),
        })
    }

    fn is_null(&self) -> bool {
        matches!(self, Self::Other(text) if text.starts_with('n'))
    }

    fn type_name(&self) -> &'static str {
        match self {
            Self::Text(_) => "text",
            Self::String(_) => "a string",
            Self::Number(_) => "a number",
            Self::Boolean(_) => "a boolean",
            Self::Other(text) if text.starts_with('[') => "an array",
            Self::Other(text) if text.starts_with('{') => "an object",
            Self::Other(_) => "null",
        }
    }
}

impl Params {
    /// No parameters yet; these names are allowed.
    pub(crate) fn new(allowed: &'static [&'static str]) -> Self {
        Self::with_prefix(String::new(), allowed)
    }

    fn with_prefix(within: String, allowed: &'static [&'static str]) -> Self {
        Self { within, allowed, given: allowed.iter().map(|_| None).collect(), elsewhere: None }
    }

    /// The parameters of a read, which has only a query.
    pub(crate) fn from_query(
        query: Option<&str>,
        allowed: &'static [&'static str],
    ) -> Result<Self, Problem> {
        let mut params = Self::new(allowed);
        params.add_query(query)?;
        Ok(params)
    }

    /// The same, and the values of the one parameter that may be repeated.
    pub(crate) fn from_query_with_list(
        query: Option<&str>,
        allowed: &'static [&'static str],
        repeated: &str,
    ) -> Result<(Self, Vec<String>), Problem> {
        let (mut params, mut values) = (Self::new(allowed), Vec::new());
        for pair in query.unwrap_or_default().split('&') {
            match pair.split_once('=').unwrap_or((pair, "")) {
                (name, value) if name == repeated => {
                    values.push(percent_decode(value, "query")?.into_owned());
                }
                _ => params.add_urlencoded(pair, "query")?,
            }
        }
        Ok((params, values))
    }

    /// The parameters of the query, and none yet of a JSON body that takes other names. The refusal
    /// of a name in the wrong part says where it belongs.
    pub(crate) fn of_query_and_body(
        query: Option<&str>,
        in_query: &'static [&'static str],
        in_body: &'static [&'static str],
    ) -> Result<(Self, Self), Problem> {
        let mut params = Self { elsewhere: Some(("JSON body", in_body)), ..Self::new(in_query) };
        params.add_query(query)?;
        Ok((params, Self { elsewhere: Some(("query", in_query)), ..Self::new(in_body) }))
    }

    /// Adds the query of the URL.
    pub(crate) fn add_query(&mut self, query: Option<&str>) -> Result<(), Problem> {
        query.map_or(Ok(()), |query| self.add_urlencoded(query, "query"))
    }

    /// Adds a body of `application/x-www-form-urlencoded`.
    pub(crate) fn add_form(&mut self, body: &[u8]) -> Result<(), Problem> {
        let form = std::str::from_utf8(body).map_err(|_| {
            Problem::client_error(Code::MalformedParameters, "The form is not UTF-8.")
        })?;
        if form.trim_start().starts_with('{') {
            // `curl -d '{…}'` sends this: the most likely mistake, and a puzzling one.
            return Err(Problem::client_error(
                Code::MalformedParameters,
                "The body looks like JSON but is declared as a form; send the header \
                 `Content-Type: application/json` with it.",
            ));
        }
        self.add_urlencoded(form, "form")
    }

    fn add_urlencoded(&mut self, text: &str, place: &str) -> Result<(), Problem> {
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = percent_decode(name, place)?;
            let value = percent_decode(value, place)?;
            self.add(&name, Value::Text(value.into_owned()))?;
        }
        Ok(())
    }

    /// Adds a JSON object.
    pub(crate) fn add_json(&mut self, body: &[u8]) -> Result<(), Problem> {
        let mut refusal = None;
        let mut json = serde_json::Deserializer::from_slice(body);
        let read = ObjectVisitor { params: self, refusal: &mut refusal }
            .deserialize(&mut json)
            .and_then(|()| json.end());
        match (refusal, read) {
            (Some(problem), _) => Err(problem),
            (None, Ok(())) => Ok(()),
            (None, Err(error)) if error.is_data() => Err(Problem::client_error(
                Code::WrongType,
                "The body must be a JSON object, as in {\"player\":\"alice\",\"score\":10}.",
            )),
            (None, Err(error)) => Err(Problem::client_error(
                Code::MalformedJson,
                format!("The body is not valid JSON: {error}."),
            )),
        }
    }

    fn add(&mut self, name: &str, value: Value) -> Result<(), Problem> {
        let Some(at) = self.allowed.iter().position(|allowed| *allowed == name) else {
            return Err(Problem::client_error(
                Code::UnknownParameter,
                format!(
                    "`{}{}` is not known here; {}.",
                    self.within,
                    truncate_for_error(name),
                    self.hint_for_unknown(name)
                ),
            ));
        };
        if self.given[at].is_some() {
            return Err(Problem::client_error(
                Code::DuplicateParameter,
                format!("`{}{name}` is given more than once.", self.within),
            ));
        }
        self.given[at] = Some(value);
        Ok(())
    }

    fn hint_for_unknown(&self, name: &str) -> String {
        if let Some((part, names)) = self.elsewhere
            && names.contains(&name)
        {
            return format!("it belongs in the {part}");
        }
        match self.allowed {
            [] => "nothing is".to_owned(),
            names => format!("known are: {}", names.join(", ")),
        }
    }

    /// Whether this parameter was given.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.index_of(name).is_some_and(|at| self.given[at].is_some())
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        self.allowed.iter().position(|allowed| *allowed == name)
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        self.index_of(name).and_then(|at| self.given[at].take())
    }

    /// A text, if it was given.
    pub(crate) fn text(&mut self, name: &str) -> Result<Option<String>, Problem> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Text(text) | Value::String(text)) => Ok(Some(text)),
            Some(other) => Err(self.wrong_type_error(name, "a string", &other)),
        }
    }

    /// A boolean, if it was given.
    pub(crate) fn boolean(&mut self, name: &str) -> Result<Option<bool>, Problem> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Boolean(value)) => Ok(Some(value)),
            Some(other) => Err(self.wrong_type_error(name, "true or false", &other)),
        }
    }

    /// A parameter of the query that is `true` or `false`, and false if it is missing.
    pub(crate) fn flag(&mut self, name: &str) -> Result<bool, Problem> {
        let wrong =
            |_| Problem::client_error(Code::WrongType, format!("`{name}` must be true or false."));
        self.text(name)?.map_or(Ok(false), |text| text.parse().map_err(wrong))
    }

    /// A whole number within a range, if it was given.
    pub(crate) fn integer(
        &mut self,
        name: &str,
        range: RangeInclusive<i64>,
    ) -> Result<Option<i64>, Problem> {
        let Some(given) = self.take(name) else { return Ok(None) };
        let number = match &given {
            Value::Number(text) => integer::parse_integer(text),
            // In a query or a form, people write it: a point may separate thousands there.
            Value::Text(text) if !text.contains(['.', 'e', 'E']) => integer::parse_integer(text),
            _ => Err(IntegerError::NotANumber),
        };
        let number = match number {
            Ok(number) => number,
            Err(IntegerError::NotANumber) => {
                return Err(self.wrong_type_error(name, "a whole number", &given));
            }
            Err(IntegerError::Fraction) => {
                let problem = self.wrong_type_error(name, "a whole number", &given);
                return Err(
                    problem.append_detail("Use a smaller unit, such as milliseconds for seconds.")
                );
            }
        };
        // A number that does not fit an `i64` is out of every range.
        match number.filter(|number| range.contains(number)) {
            Some(number) => Ok(Some(number)),
            None => {
                let (within, start, end) = (&self.within, range.start(), range.end());
                let detail = format!("`{within}{name}` must be between {start} and {end}.");
                Err(Problem::client_error(Code::OutOfRange, detail))
            }
        }
    }

    /// A score, if it was given.
    pub(crate) fn score(&mut self, name: &str) -> Result<Option<Score>, Problem> {
        let score = self.integer(name, Score::MIN.get()..=Score::MAX.get())?;
        Ok(score.map(|score| Score::new(score).expect("it was checked against the bounds")))
    }

    /// A required parameter that must be a valid player name.
    pub(crate) fn player(&mut self, name: &str) -> Result<Player, Problem> {
        let text = self.text(name)?.ok_or_else(|| self.missing_error(name))?;
        parse_player(&self.qualified_name(name), &text)
    }

    /// The name of a parameter in errors.
    pub(crate) fn qualified_name(&self, name: &str) -> String {
        [&self.within, name].concat()
    }

    /// The error for a required parameter that is missing.
    pub(crate) fn missing_error(&self, name: &str) -> Problem {
        let detail = format!("`{}{name}` is missing.", self.within);
        Problem::client_error(Code::MissingParameter, detail)
    }

    fn wrong_type_error(&self, name: &str, wanted: &str, given: &Value) -> Problem {
        wrong_type_error(&self.qualified_name(name), wanted, given)
    }
}

fn invalid_json_string(name: &str) -> Problem {
    let detail = format!("`{}` is not a valid JSON string.", truncate_for_error(name));
    Problem::client_error(Code::MalformedJson, detail)
}

/// Checks the name of a player; `called` is the parameter's name in errors.
pub(crate) fn parse_player(called: &str, name: &str) -> Result<Player, Problem> {
    Player::new(name)
        .map_err(|error| Problem::client_error(Code::InvalidName, format!("`{called}` {error}.")))
}

fn wrong_type_error(name: &str, wanted: &str, given: &Value) -> Problem {
    let detail = match given {
        Value::Text(text) | Value::Number(text) => {
            format!("`{name}` must be {wanted}, not `{}`.", truncate_for_error(text))
        }
        other => format!("`{name}` must be {wanted}, not {}.", other.type_name()),
    };
    Problem::client_error(Code::WrongType, detail)
}

/// Shortens a client's text for an error, so that it can still be recognised.
fn truncate_for_error(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(40) {
        Some((end, _)) => format!("{}…", &text[..end]).into(),
        None => text.into(),
    }
}

/// Decodes `+` and `%xx`, and refuses invalid UTF-8: replacement characters could make two players
/// one.
fn percent_decode<'a>(text: &'a str, place: &str) -> Result<Cow<'a, str>, Problem> {
    if !text.bytes().any(|byte| matches!(byte, b'%' | b'+')) {
        return Ok(text.into());
    }
    let malformed = |what: &str| {
        Problem::client_error(
            Code::MalformedParameters,
            format!("The {place} has {what} in `{}`.", truncate_for_error(text)),
        )
    };
    let stray = |(_, rest): (usize, &str)| {
        let digits = rest.as_bytes().get(1..3);
        !digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    };
    if text.match_indices('%').map(|(at, _)| (at, &text[at..])).any(stray) {
        return Err(malformed("a % that is not followed by two hexadecimal digits"));
    }
    let spaced = text.replace('+', " ");
    let decoded = percent_decode_str(&spaced).decode_utf8();
    decoded
        .map(|text| text.into_owned().into())
        .map_err(|_| malformed("something that is not UTF-8"))
}

/// The name of a member. A plain `Cow` would always be copied.
#[derive(serde::Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// Reads a JSON object member by member into [`Params`].
struct ObjectVisitor<'a> {
    params: &'a mut Params,
    /// The problem with a member, if the JSON itself is valid.
    refusal: &'a mut Option<Problem>,
}

impl<'de> DeserializeSeed<'de> for ObjectVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for ObjectVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(Name(name)) = map.next_key()? {
            let raw: &RawValue = map.next_value()?;
            // Invalid escapes are found only here.
            let value = Value::from_json(raw.get())
                .ok_or_else(|| invalid_json_string(&format!("{}{name}", self.params.within)));
            let added = value.and_then(|value| self.params.add(&name, value));
            if let Err(problem) = added {
                *self.refusal = Some(problem);
                return Err(A::Error::custom("refused"));
            }
        }
        Ok(())
    }
}
