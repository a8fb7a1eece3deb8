//! The deadline, the idempotency key and the body of requests.

use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderName};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use leaderboard_app_http::body::Body;
use leaderboard_app_http::budget::NoRoomForBody;
use leaderboard_app_http::headers::{IDEMPOTENCY_KEY, IDEMPOTENCY_SINCE, REQUEST_TIMEOUT};
use leaderboard_app_ops::duration::parse_request_timeout;
use leaderboard_app_state::idempotency::IdempotencyKey;
use raft_grpc::LogIndex;
use tokio::time::Instant;

use super::problem::{Code, Problem};

/// Maximum bytes of a body.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The deadline of a request, when the client stops waiting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline(Instant);

impl Deadline {
    /// From the header `Request-Timeout`, or after `default`.
    pub(crate) fn from_headers(headers: &HeaderMap, default: Duration) -> Result<Self, Problem> {
        let timeout = match single_header(headers, &REQUEST_TIMEOUT)? {
            None => default,
            Some(text) => parse_request_timeout(text).ok_or_else(|| {
                Problem::client_error(
                    Code::InvalidHeader,
                    "Request-Timeout must be a whole number with the unit ms, s or m, from 1ms \
                     to 60s, as in `Request-Timeout: 800ms`.",
                )
            })?,
        };
        Ok(Self(Instant::now() + timeout))
    }

    /// The remaining time.
    pub(crate) fn remaining(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }
}

/// The header `Idempotency-Key`, if there is one.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Result<Option<IdempotencyKey>, Problem> {
    let Some(key) = single_header(headers, &IDEMPOTENCY_KEY)? else { return Ok(None) };
    IdempotencyKey::new(key).map(Some).map_err(|error| {
        Problem::client_error(Code::InvalidHeader, format!("Idempotency-Key {error}."))
    })
}

/// The header `Idempotency-Since`, if there is one.
pub(crate) fn idempotency_since(headers: &HeaderMap) -> Result<Option<LogIndex>, Problem> {
    let Some(text) = single_header(headers, &IDEMPOTENCY_SINCE)? else { return Ok(None) };
    let index = text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()));
    let detail = "Idempotency-Since must be the Raft-Index of an earlier answer, as in 42.";
    index
        .map(|it| Some(LogIndex(it)))
        .ok_or_else(|| Problem::client_error(Code::InvalidHeader, detail))
}

/// The value of a header that may be given once.
pub(crate) fn single_header<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> Result<Option<&'a str>, Problem> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        let detail = format!("The header {name} is given more than once.");
        return Err(Problem::client_error(Code::InvalidHeader, detail));
    }
    value.to_str().map(Some).map_err(|_| {
        let detail = format!("The header {name} has a character that is not printable ASCII.");
        Problem::client_error(Code::InvalidHeader, detail)
    })
}

/// The format of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MediaType {
    Json,
    Form,
    /// Not declared: fine as long as there is no body.
    Undeclared,
}

impl MediaType {
    /// From `Content-Type` and `Content-Encoding`.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, Problem> {
        let unsupported = |detail: &str| {
            Err(Problem::client_error(Code::UnsupportedMediaType, detail.to_owned()))
        };
        if headers.get(CONTENT_ENCODING).is_some_and(|coding| coding != "identity") {
            return unsupported(
                "Compressed bodies are not supported; send it without Content-Encoding.",
            );
        }
        let Some(declared) = single_header(headers, &CONTENT_TYPE)? else {
            return Ok(Self::Undeclared);
        };
        if declared == "application/json" {
            return Ok(Self::Json);
        }
        let mut parts = declared.split(';').map(|part| part.trim().to_ascii_lowercase());
        let essence = parts.next().unwrap_or_default();
        let is_utf8 = |parameter: String| match parameter.strip_prefix("charset=") {
            Some(charset) => matches!(charset.trim_matches('"'), "utf-8" | "utf8"),
            None => true,
        };
        if !parts.all(is_utf8) {
            return unsupported("Only the charset utf-8 is read.");
        }
        match &*essence {
            "application/json" => Ok(Self::Json),
            "application/x-www-form-urlencoded" => Ok(Self::Form),
            _ => unsupported(
                "Send the body as application/json or application/x-www-form-urlencoded, and say \
                 so in Content-Type.",
            ),
        }
    }
}

/// The whole body, if it is small enough and comes before the deadline.
pub(crate) async fn read_body(
    headers: &HeaderMap,
    body: Body,
    deadline: Deadline,
) -> Result<Bytes, Problem> {
    let too_large = || {
        let detail = format!("The body may have at most {BODY_BYTES_MAX} bytes.");
        Problem::client_error(Code::BodyTooLarge, detail)
    };
    let announced = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok());
    let announced = announced.and_then(|length| length.parse::<u64>().ok());
    if announced.is_some_and(|length| length > BODY_BYTES_MAX as u64) {
        return Err(too_large());
    }
    if let Body::Full(bytes) = body {
        return if bytes.len() > BODY_BYTES_MAX { Err(too_large()) } else { Ok(bytes) };
    }
    let whole = Limited::new(body, BODY_BYTES_MAX).collect();
    match tokio::time::timeout(deadline.remaining(), whole).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large()),
        Ok(Err(error)) if error.is::<NoRoomForBody>() => {
            let detail = "This node holds too many request bodies; try again in a second.";
            Err(Problem::retryable(Code::Overloaded, detail))
        }
        Ok(Err(_)) => Err(Problem::retryable(
            Code::IncompleteBody,
            "The connection or the encoding broke off before the end of the body.",
        )),
        Err(_) => Err(Problem::retryable(
            Code::SlowRequest,
            "The body was not complete when the time was up; nothing was done.",
        )),
    }
}
