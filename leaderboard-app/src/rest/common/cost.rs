//! The weight of a request, and whether its answer has room.

use hyper::body::Body as _;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::budget::SharedBytes;
use leaderboard_app_http::routes::Path;
use leaderboard_app_http::weight;

use super::api::Api;
use super::problem::{Code, Problem};

/// Marks an answer that was rendered only when there was room for it.
#[derive(Clone, Copy)]
pub(crate) struct HasRoom;

/// Whether a request is heavy. Its body must not have been read yet.
pub(crate) fn is_heavy(path: &Path, request: &Request) -> bool {
    let body_bytes = request.body().size_hint().upper().map_or(usize::MAX, |it| it as usize);
    weight::of_request(path, path.kind(request.method()), request.uri().query(), body_bytes) > 1
}

/// Refuses a heavy write before it runs, because its answer cannot be refused afterwards.
pub(crate) fn admit_write(api: &Api, path: &Path, request: &Request) -> Result<(), Problem> {
    let is_heavy_write = path.kind(request.method()).is_write() && is_heavy(path, request);
    match is_heavy_write && !api.answers.admits_heavy_write() {
        true => Err(no_room()),
        false => Ok(()),
    }
}

/// Refuses the answer to a read if there is no room for it.
pub(crate) fn admit_answer(api: &Api, response: Response) -> Result<Response, Problem> {
    let bytes = response.body().size_hint().exact().map_or(0, |it| it as usize);
    let marks = response.extensions();
    let needs_no_room = marks.get::<HasRoom>().is_some() || marks.get::<SharedBytes>().is_some();
    match needs_no_room || api.answers.admits_answer(bytes) {
        true => Ok(response),
        false => Err(no_room()),
    }
}

fn no_room() -> Problem {
    let detail =
        "Too many large answers are waiting for clients of this node; try again in a second.";
    Problem::retryable(Code::Overloaded, detail)
}
