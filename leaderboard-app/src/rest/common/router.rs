//! Connects handlers to the [table of routes](leaderboard_app_http::routes), and measures the requests to each
//! path.

use std::future::ready;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;
use http::header::{ACCESS_CONTROL_REQUEST_METHOD, CONTENT_LENGTH};
use http::{HeaderValue, Method, StatusCode};
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::protection::PREFLIGHT_REFUSED;
use leaderboard_app_http::routes;
use leaderboard_app_http::routes::{Path, Route};
use metrics::{Histogram, Unit};

use super::api::Api;
use super::problem::{Code, Problem};

type Answering = BoxFuture<'static, Result<Response, Problem>>;
type Handler = Box<dyn Fn(Arc<Api>, Request) -> Answering + Send + Sync>;

/// The router: the handlers of each of the [paths](routes::paths), by method.
pub(crate) struct Routes(Vec<Vec<(Method, Handler)>>);

impl Routes {
    pub(crate) fn new() -> Self {
        Self(routes::paths().iter().map(|_| Vec::new()).collect())
    }

    /// Adds the handler of a route.
    pub(crate) fn route<F>(self, route: &Route, handler: fn(Arc<Api>, Request) -> F) -> Self
    where
        F: Future<Output = Result<Response, Problem>> + Send + 'static,
    {
        let handler: Handler = Box::new(move |api, request| Box::pin(handler(api, request)));
        self.add(route.pattern, route.method.clone(), handler)
    }

    /// Adds the handler for `GET` of a file.
    pub(crate) fn file_route(
        self,
        path: &str,
        serve: impl Fn(&Request) -> Response + Send + Sync + 'static,
    ) -> Self {
        self.add(
            path,
            Method::GET,
            Box::new(move |_, request| Box::pin(ready(Ok(serve(&request))))),
        )
    }

    fn add(mut self, pattern: &str, method: Method, handler: Handler) -> Self {
        self.0[routes::find(pattern).number].push((method, handler));
        self
    }

    /// Calls the handler of a request for `path`. That of `GET` also answers `HEAD`.
    pub(crate) fn dispatch(
        &self,
        api: &Arc<Api>,
        path: &Path,
        request: Request,
    ) -> Result<Answering, Problem> {
        let (handlers, is_head) = (&self.0[path.number], request.method() == Method::HEAD);
        let method = if is_head { &Method::GET } else { request.method() };
        let Some((_, handler)) = handlers.iter().find(|(known, _)| known == method) else {
            if handlers.is_empty() {
                return Err(Problem::unknown_path());
            }
            return Err(self.method_not_allowed(path, &request));
        };
        if path.fails_if_none_match(method, request.headers()) {
            let detail = "Only the PUT of a board or a score takes If-None-Match, and only as `*`. Read \
                first, and send the ETag in If-Match.";
            // These two routes do take the header, so there it is its value that is wrong.
            let takes_header = method == Method::PUT
                && [routes::SET_BOARD.pattern, routes::SET_SCORE.pattern].contains(&path.pattern);
            let code = if takes_header { Code::InvalidHeader } else { Code::ConditionFailed };
            return Err(Problem::client_error(code, detail));
        }
        if path.fails_if_match_any(method, request.headers()) {
            let detail = "A PUT for a player does not take `If-Match: *`. Read the player with \
                GET /v1/players/{player}, and send the tag for this change in If-Match.";
            return Err(Problem::client_error(Code::ConditionFailed, detail));
        }
        let answering = handler(Arc::clone(api), request);
        Ok(if is_head { Box::pin(answering.map_ok(without_body)) } else { answering })
    }

    fn method_not_allowed(&self, path: &Path, request: &Request) -> Problem {
        let detail = if request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD) {
            PREFLIGHT_REFUSED.to_owned()
        } else {
            format!(
                "This path takes {}, not {}.",
                self.methods(path).join(" or "),
                request.method()
            )
        };
        Problem::client_error(Code::MethodNotAllowed, detail)
    }

    /// The methods of a path, for the header `Allow`.
    pub(crate) fn allow_header(&self, path: &Path) -> HeaderValue {
        let methods = self.methods(path).join(",").replace("GET", "GET,HEAD");
        HeaderValue::try_from(methods).expect("letters and commas make a header")
    }

    fn methods(&self, path: &Path) -> Vec<&str> {
        self.0[path.number].iter().map(|(method, _)| method.as_str()).collect()
    }
}

fn without_body(mut response: Response) -> Response {
    // The length in a 304 would have to be that of the full answer (RFC 9110 §8.6).
    if response.status() != StatusCode::NOT_MODIFIED
        && let Body::Full(body) = std::mem::take(response.body_mut())
    {
        response.headers_mut().insert(CONTENT_LENGTH, body.len().into());
    }
    response
}

/// Durations of requests by path and status.
pub(crate) struct RequestMetrics {
    /// For each of the [paths](routes::paths), the durations of responses with status 200. Created
    /// when first needed, so that the metrics leave out paths that nobody requests.
    ok: Vec<OnceLock<Histogram>>,
}

impl RequestMetrics {
    pub(crate) fn new() -> Self {
        describe_metrics();
        Self { ok: routes::paths().iter().map(|_| OnceLock::new()).collect() }
    }

    /// Records a response.
    pub(crate) fn record(&self, path: &Path, status: StatusCode, took: Duration) {
        match status {
            StatusCode::OK => {
                self.ok[path.number]
                    .get_or_init(|| latency_histogram(path.pattern, status))
                    .record(took);
            }
            status => latency_histogram(path.pattern, status).record(took),
        }
    }
}

fn latency_histogram(route: &'static str, status: StatusCode) -> Histogram {
    let status = status.as_str().to_owned();
    metrics::histogram!("http_request_seconds", "route" => route, "status" => status)
}

fn describe_metrics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        metrics::describe_histogram!(
            "http_request_seconds",
            Unit::Seconds,
            "Time from the head of a request to the head of its answer, by route and status"
        );
        metrics::describe_counter!(
            "idempotent_replays_total",
            "Repeated writes that got the answer of the first one with the same Idempotency-Key"
        );
    });
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_route_has_exactly_one_handler() {
        let served = crate::rest::routes(false).0;
        for route in leaderboard_app_http::routes::all() {
            let path = leaderboard_app_http::routes::find(route.pattern);
            let handlers = served[path.number].iter().filter(|(it, _)| *it == route.method);
            assert_eq!((path.pattern, handlers.count()), (route.pattern, 1), "{route:?}");
        }
    }
}
