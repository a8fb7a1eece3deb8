//! The description of an operation: one method of one path.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{ALWAYS, Document, shared};
use crate::problem::Code;

/// An operation that is being described. [`Operation::finish`] adds it to the document.
#[must_use = "it has to be ended"]
pub struct Operation<'d> {
    document: &'d mut Document,
    method: &'static str,
    path: String,
    members: Map<String, Value>,
    parameters: Vec<Value>,
    responses: BTreeMap<u16, Value>,
    refusals: Vec<Code>,
    /// The headers of the responses.
    headers: Vec<&'static str>,
}

/// Refusals that any request can get before a node has answered it.
const BEFORE_A_NODE: [Code; 8] = [
    Code::MalformedRequest,
    Code::HeadTooLarge,
    Code::KeyRequired,
    Code::ScopeRequired,
    Code::TooManyRequests,
    Code::Overloaded,
    Code::NoNodeReachable,
    Code::DeadlinePassed,
];

/// The headers of every response.
const HEADERS: [&str; 3] = ["Raft-Node", "Raft-Leader", "X-Request-Id"];
/// The headers of a response that reflects a state.
const PLACE: [&str; 3] = ["Raft-Index", "Raft-Term", "Consistency"];
/// The headers that refusals do not have.
const OF_SUCCESS: [&str; 3] = ["ETag", "Link", "Export-Rows"];

impl<'d> Operation<'d> {
    pub(super) fn new(
        document: &'d mut Document,
        method: &'static str,
        path: &'static str,
        id: &str,
        summary: &str,
    ) -> Self {
        let tag = document.tags.last().map(|tag| tag["name"].clone());
        let members =
            [("operationId", id.into()), ("summary", summary.into()), ("tags", json!([tag]))];
        let members = members.map(|(name, value)| (name.to_owned(), value)).into_iter().collect();
        let names = path.split('{').filter_map(|rest| Some(rest.split_once('}')?.0));
        Self {
            parameters: names.map(shared::path_parameter).collect(),
            document,
            method,
            path: path.to_owned(),
            members,
            responses: BTreeMap::new(),
            refusals: ALWAYS.to_vec(),
            headers: HEADERS.to_vec(),
        }
    }

    /// Adds a description to the summary.
    pub fn with_description(mut self, description: &str) -> Self {
        self.members.insert("description".to_owned(), description.into());
        self
    }

    fn add_shared_params(&mut self, names: &[&str]) {
        let reference = |name| json!({ "$ref": format!("#/components/parameters/{name}") });
        self.parameters.extend(names.iter().map(reference));
    }

    /// A read of a board, with the consistency that the client requests.
    pub fn board_read(mut self) -> Self {
        self.add_shared_params(&["consistency", "Raft-Min-Index", "Request-Timeout"]);
        self.headers.extend(PLACE);
        self.headers.push("ETag");
        if self.method == "GET" {
            self.add_shared_params(&["If-None-Match"]);
            self.add_response(StatusCode::NOT_MODIFIED, "The client's copy is current.", None);
        }
        self.problem_codes(&[
            Code::ConflictingParameters,
            Code::InvalidHeader,
            Code::OutOfRange,
            Code::WrongType,
            Code::NoLeader,
            Code::Overloaded,
            Code::LogMissing,
            Code::ShuttingDown,
            Code::DeadlinePassed,
        ])
    }

    /// The response is not older than an earlier one, if the client requests that.
    pub fn with_min_index(mut self) -> Self {
        self.add_shared_params(&["Raft-Min-Index"]);
        self
    }

    /// The response is as fresh as the client requests.
    pub fn with_consistency(mut self) -> Self {
        self.add_shared_params(&["consistency", "Raft-Min-Index"]);
        self.problem_codes(&[Code::ConflictingParameters, Code::OutOfRange, Code::WrongType])
    }

    /// A read whose response continues for as long as the client reads it.
    pub fn streaming_read(mut self) -> Self {
        self.add_shared_params(&["Request-Timeout"]);
        self.headers.extend(PLACE);
        self.problem_codes(&[
            Code::InvalidHeader,
            Code::NoLeader,
            Code::Overloaded,
            Code::LogMissing,
            Code::ShuttingDown,
            Code::DeadlinePassed,
        ])
    }

    /// A write to boards, which may depend on their entity tag.
    pub fn conditional_write(mut self) -> Self {
        self.add_shared_params(&["If-Match"]);
        self.idempotent_write().problem_codes(&[Code::ConditionFailed])
    }

    /// A write that is committed before the response, and can be repeated with the same idempotency
    /// key.
    pub fn idempotent_write(mut self) -> Self {
        self.add_shared_params(&["Idempotency-Key", "Idempotency-Since", "Request-Timeout"]);
        self.refusals.push(Code::IdempotencyKeyExpired);
        self.headers.push("Idempotency-Since");
        self.headers.extend(PLACE);
        self.headers.extend(["Idempotency-Key", "Idempotency-Recorded", "Idempotency-Replayed"]);
        self.problem_codes(&[
            Code::InvalidHeader,
            Code::IdempotencyKeyReused,
            Code::NodesDiffer,
            Code::NoLeader,
            Code::Overloaded,
            Code::DiskFull,
            Code::MemoryFull,
            Code::LogMissing,
            Code::ShuttingDown,
            Code::LeaderChanged,
            Code::Interrupted,
            Code::DeadlinePassed,
        ])
        .with_request_body_errors()
    }

    /// Marks it as needing a key by default, so that its example sends one.
    pub(super) fn administration(mut self) -> Self {
        self.members.insert("x-administration".to_owned(), true.into());
        self
    }

    /// An operator's request. It has no idempotency key: see the node's `rest::admin::operations`.
    pub fn admin_request(mut self) -> Self {
        self.add_shared_params(&["Request-Timeout"]);
        self.problem_codes(&[
            Code::CrossOrigin,
            Code::InvalidHeader,
            Code::NoLeader,
            Code::Overloaded,
            Code::LogMissing,
            Code::ShuttingDown,
            Code::LeaderChanged,
            Code::Interrupted,
            Code::DeadlinePassed,
        ])
        .with_request_body_errors()
    }

    fn with_request_body_errors(self) -> Self {
        self.problem_codes(&[
            Code::MalformedJson,
            Code::WrongType,
            Code::IncompleteBody,
            Code::SlowRequest,
            Code::BodyTooLarge,
            Code::UnsupportedMediaType,
        ])
    }

    /// An optional parameter of the query.
    pub fn query(mut self, name: &str, description: &str, schema: &Value) -> Self {
        self.parameters.push(json!({
            "name": name, "in": "query", "description": description, "schema": schema,
        }));
        self.problem_codes(&[Code::WrongType, Code::OutOfRange])
    }

    /// Gives the last parameter a value, which the example on `/docs` sends.
    pub fn with_example(mut self, value: &str) -> Self {
        if let Some(parameter) = self.parameters.last_mut() {
            parameter["example"] = value.into();
        }
        self
    }

    /// An optional header of the request.
    pub fn header(mut self, name: &str, description: &str, schema: &Value) -> Self {
        self.parameters.push(json!({
            "name": name, "in": "header", "description": description, "schema": schema,
        }));
        self
    }

    /// The JSON object in the request body; `required` if the request makes no sense without it.
    pub fn json_body(self, required: bool, schema: &Value, examples: &Value) -> Self {
        let json = json!({ "schema": schema, "examples": examples });
        self.request_body(required, &json!({ "application/json": json }))
    }

    /// The same, in any of these media types.
    pub fn request_body(mut self, required: bool, content: &Value) -> Self {
        let body = json!({ "required": required, "content": content });
        self.members.insert("requestBody".to_owned(), body);
        self.problem_codes(&[Code::MissingParameter, Code::OutOfRange]).with_request_body_errors()
    }

    /// Responds with JSON like this example.
    pub fn json_response<T: Serialize + JsonSchema>(
        mut self,
        status: StatusCode,
        description: &str,
        example: &T,
    ) -> Self {
        let schema = self.document.schemas.subschema_for::<T>();
        let example = serde_json::to_value(example).expect("what is sent is JSON");
        let content = json!({ "application/json": { "schema": schema, "example": example } });
        self.add_response(status, description, Some(content));
        self
    }

    /// The header `Raft-Cluster` names the node's cluster.
    pub fn with_cluster_header(mut self) -> Self {
        self.headers.push("Raft-Cluster");
        self
    }

    /// The header `Raft-Directories` names the data directories of the members.
    pub fn with_directories_header(mut self) -> Self {
        self.headers.push("Raft-Directories");
        self
    }

    /// The header `Raft-Index` tells how far the node has applied the log.
    pub fn with_index_header(mut self) -> Self {
        self.headers.push("Raft-Index");
        self
    }

    /// The header `Link` refers to the next page.
    pub fn paginated(mut self) -> Self {
        self.headers.push("Link");
        self
    }

    /// Responds with another media type.
    pub fn media_response(mut self, media_type: &str, description: &str) -> Self {
        let media_type = media_type.split(';').next().unwrap_or_default();
        let schema = match media_type {
            "application/json" => json!({ "type": "object" }),
            "application/octet-stream" => json!({ "type": "string", "format": "binary" }),
            _ => json!({ "type": "string" }),
        };
        let content = json!({ media_type: { "schema": schema } });
        self.add_response(StatusCode::OK, description, Some(content));
        self
    }

    /// Adds the header with the number of rows of a file.
    pub fn with_rows_header(mut self) -> Self {
        self.headers.push("Export-Rows");
        self
    }

    /// Responds with server-sent events, whose data are JSON objects.
    pub fn sse_response(mut self, description: &str) -> Self {
        // The schema is about one event, as tools that support streams expect.
        let text = json!({ "type": "string" });
        let data = json!({ "type": "string", "contentMediaType": "application/json" });
        let event = json!({
            "type": "object",
            "properties": { "id": text, "event": text, "data": data },
        });
        let event = self.document.define_schema("ServerSentEvent", event);
        let content = json!({ "text/event-stream": { "schema": event } });
        self.add_response(StatusCode::OK, description, Some(content));
        self
    }

    /// Responds with a file, which does not depend on the cluster.
    pub fn file_response(mut self, media_type: &str) {
        self.add_shared_params(&["If-None-Match"]);
        self.headers.push("ETag");
        self.add_response(StatusCode::NOT_MODIFIED, "The client's copy is current.", None);
        self.refusals.clear();
        self.media_response(media_type, "The file").finish();
    }

    fn add_response(&mut self, status: StatusCode, description: &str, content: Option<Value>) {
        let is_there = |name: &&str| match *name {
            "Retry-After" => status == StatusCode::SERVICE_UNAVAILABLE,
            "Idempotency-Recorded" => status.is_client_error() || status == StatusCode::OK,
            name => status.as_u16() < 400 || !OF_SUCCESS.contains(&name),
        };
        let reference = |name: &str| {
            (name.to_owned(), json!({ "$ref": format!("#/components/headers/{name}") }))
        };
        let names = self.headers.iter().copied().chain(["Retry-After"]);
        let headers: Map<_, _> = names.filter(is_there).map(reference).collect();
        let mut response = json!({ "description": description, "headers": headers });
        if let Some(content) = content {
            response["content"] = content;
        }
        self.responses.insert(status.as_u16(), response);
    }

    /// Adds reasons for a refusal.
    pub fn problem_codes(mut self, codes: &[Code]) -> Self {
        self.refusals.extend(codes);
        self
    }

    /// Distinguishes operations with the same path and method by the end of the last segment.
    pub fn path_suffix(mut self, end: &str) -> Self {
        self.path.push_str(end);
        self
    }

    /// Adds the operation to the document.
    pub fn finish(mut self) {
        if self.path.contains("{board}") {
            self = self.problem_codes(&[Code::InvalidName, Code::UnknownBoard]);
        }
        if self.path.contains("{player}") {
            self = self.problem_codes(&[Code::InvalidName, Code::UnknownPlayer]);
        }
        let mut by_status = BTreeMap::<StatusCode, BTreeSet<&str>>::new();
        for code in self.refusals.iter().copied().chain(BEFORE_A_NODE) {
            let (status, word, _) = code.describe();
            by_status.entry(status).or_default().insert(word);
        }
        for (status, words) in by_status {
            let link = |word| format!("[{word}](/docs/errors.md#{word})");
            let words: Vec<_> = words.into_iter().map(link).collect();
            let problem = json!({ "schema": { "$ref": "#/components/schemas/Problem" } });
            let content = json!({ "application/problem+json": problem });
            self.add_response(status, &words.join(", "), Some(content));
        }
        let responses = self.responses.into_iter().map(|(status, it)| (status.to_string(), it));
        self.members.insert("responses".to_owned(), responses.collect::<Map<_, _>>().into());
        self.members.insert("parameters".to_owned(), self.parameters.into());
        let path = self.document.paths.entry(self.path).or_default();
        path.insert(self.method.to_lowercase(), self.members.into());
    }
}
