//! The weight of a request, and whether its answer has room.

use hyper::body::Body as _;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::budget::AnswerKind;
use leaderboard_app_http::routes::Path;
use leaderboard_app_http::weight::Cost;

use super::api::Api;
use super::problem::{Code, Problem};

/// Marks an answer that was rendered only when there was room for it.
#[derive(Clone, Copy)]
pub(crate) struct HasRoom;

/// The cost of a request whose body has not been read yet.
pub(crate) fn of_request(route: &Path, request: &Request) -> Cost {
    let body_bytes = request.body().size_hint().upper().map_or(usize::MAX, |it| it as usize);
    let target = (request.uri().path(), request.uri().query());
    Cost::of_request((route, route.kind(request.method())), target, body_bytes)
}

/// Refuses a heavy write before it runs, because its answer cannot be refused afterwards.
pub(crate) fn admit_write(api: &Api, path: &Path, request: &Request) -> Result<(), Problem> {
    let is_heavy_write =
        path.kind(request.method()).is_write() && of_request(path, request).weight > 1;
    match is_heavy_write && !api.answers.admits_heavy_write() {
        true => Err(no_room()),
        false => Ok(()),
    }
}

/// Refuses the answer to a read if there is no room for it.
pub(crate) fn admit_answer(api: &Api, response: Response) -> Result<Response, Problem> {
    let bytes = response.body().size_hint().exact().map_or(0, |it| it as usize);
    let has_room = response.extensions().get::<HasRoom>().is_some();
    match has_room || api.answers.admits_answer(bytes, AnswerKind::Read) {
        true => Ok(response),
        false => Err(no_room()),
    }
}

pub(crate) fn no_room() -> Problem {
    let detail =
        "Too many large answers are waiting for clients of this node; try again in a second.";
    Problem::retryable(Code::Overloaded, detail)
}
