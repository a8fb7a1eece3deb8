//! The `Date` header of responses in a deterministic simulation.

use std::convert::Infallible;

use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::codegen::http::header::DATE;
use tonic::codegen::http::{HeaderValue, Response};

type DatedResponse = BoxFuture<Response<Body>, Infallible>;

/// Gives a response a fixed date in a simulation. Otherwise hyper would read the real clock. HTTP/2
/// compresses different dates to different lengths, so two simulations with the same random seed
/// would not send the same bytes.
pub(crate) fn with_simulated_date(answer: DatedResponse) -> DatedResponse {
    if !raft_env::is_simulated() {
        return answer;
    }
    Box::pin(async move {
        let mut response = answer.await?;
        let date = HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT");
        response.headers_mut().insert(DATE, date);
        Ok(response)
    })
}
