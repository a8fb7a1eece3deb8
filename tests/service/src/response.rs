//! A response with its whole body, for assertions.

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::time::timeout;

use crate::Result;
use crate::polling::TEST_TIMEOUT;

#[derive(Debug)]
pub struct TestResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl TestResponse {
    /// Reads the body to its end.
    pub async fn read(response: Response<Incoming>) -> Result<Self> {
        let (head, body) = response.into_parts();
        let body = timeout(TEST_TIMEOUT, body.collect()).await??.to_bytes();
        Ok(Self { status: head.status, headers: head.headers, body })
    }

    pub fn text(&self) -> &str {
        str::from_utf8(&self.body).unwrap()
    }

    /// The same response without the times of its rows.
    pub fn without_times(self) -> Self {
        Self { body: without_times(self.text()).into(), ..self }
    }

    /// The index that the answer reflects.
    pub fn raft_index(&self) -> u64 {
        self.header("raft-index").unwrap().parse().unwrap()
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    /// Asserts that this is a problem document with these values.
    #[track_caller]
    pub fn assert_problem(&self, status: u16, code: &str, outcome: &str, retry: &str) {
        assert_eq!(self.status, status, "{self:?}");
        assert_eq!(self.header("content-type"), Some("application/problem+json"));
        let problem = self.json();
        let words = ["code", "outcome", "retry"].map(|word| problem[word].as_str().unwrap());
        assert_eq!(words, [code, outcome, retry], "{problem}");
        assert_eq!(problem["status"], status);
        assert!(!problem["detail"].as_str().unwrap().is_empty());
    }
}

/// JSON without the times of its rows, which differ in every run.
pub fn without_times(json: &str) -> String {
    json.split(r#","time_ms":"#)
        .map(|part| part.trim_start_matches(|it: char| it.is_ascii_digit()))
        .collect()
}

/// The target that an address means which the answer to `target` has named: a file beside it.
pub fn resolve_relative(target: &str, named: &str) -> String {
    let path = target.split('?').next().unwrap();
    format!("{}/{named}", path.rsplit_once('/').unwrap().0)
}
