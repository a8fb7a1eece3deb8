//! Serves the static [files](crate::files).

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, REFERRER_POLICY, VARY,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use leaderboard_app_http::body::{Body, Response};
use leaderboard_app_http::etag::{IfNoneMatch, strong_etag};
use leaderboard_app_http::openapi::Document;
use xxhash_rust::xxh3::xxh3_128;

use super::accept::prefers_html_to_markdown;
use super::router::Routes;
use crate::files::{FILES, HTML, MARKDOWN, StaticFile};

/// The content security policy: only our own files, no inline code, no frames. The guard opens the
/// ranking to frames on the sites of `--cors-origin`.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'self'; \
                      frame-ancestors 'none'";
const CROSS_ORIGIN_OPENER_POLICY: HeaderName =
    HeaderName::from_static("cross-origin-opener-policy");

pub(crate) type FileHandler = Box<dyn Fn(&HeaderMap) -> Response + Send + Sync>;

/// Adds a route for each file.
pub(crate) fn routes(routes: Routes, accepts_tokens: bool) -> Routes {
    FILES.iter().fold(routes, |routes, file| {
        let handler = handler_of(file, accepts_tokens);
        routes.file_route(file.path, move |request| handler(request.headers()))
    })
}

/// Responds with a file in place of the nodes: the balancer's `FileFallback`.
pub(crate) fn fallback(path: &str, asked: &HeaderMap) -> Option<Response> {
    // The nodes may accept player tokens, so these pages trust no metadata.
    static HANDLERS: LazyLock<BTreeMap<&str, FileHandler>> =
        LazyLock::new(|| FILES.iter().map(|file| (file.path, handler_of(file, true))).collect());
    HANDLERS.get(path).map(|handler| handler(asked))
}

fn handler_of(file: &'static StaticFile, accepts_tokens: bool) -> FileHandler {
    if file.media_type == MARKDOWN {
        return Box::new(manual_handler(file));
    }
    let mut body = file.body();
    if accepts_tokens && file.path == "/words.js" {
        let script = String::from_utf8_lossy(&body);
        body = script.replace("TRUSTS_METADATA = true", "TRUSTS_METADATA = false").into();
    }
    Box::new(file_handler(file.media_type, body))
}

/// Responds with a page of the manual: as HTML to browsers, and as Markdown to other clients.
fn manual_handler(file: &'static StaticFile) -> impl Fn(&HeaderMap) -> Response + Send + Sync {
    // Most nodes are never asked for these, so their start does not wait for them.
    let as_markdown = LazyLock::new(|| file_handler(MARKDOWN, file.body()));
    let as_html = LazyLock::new(|| file_handler(HTML, file.render().into()));
    move |asked| {
        let wants_html = prefers_html_to_markdown(asked);
        let mut response = if wants_html { as_html(asked) } else { as_markdown(asked) };
        response.headers_mut().append(VARY, HeaderValue::from_static("Accept"));
        response
    }
}

/// Responds with a file, to a request with these headers.
pub(crate) fn file_handler(
    media_type: &'static str,
    content: Bytes,
) -> impl Fn(&HeaderMap) -> Response + Send + Sync + 'static {
    let tag = strong_etag(&format!("{:032x}", xxh3_128(&content)));
    move |asked| file_response(media_type, &content, &tag, asked)
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    for (path, media_type, id, summary) in [
        ("/", HTML, "page", "Page for players"),
        ("/cluster", HTML, "clusterPage", "Page for operators"),
        ("/support", HTML, "supportPage", "Page for support staff"),
        ("/docs", HTML, "reference", "This reference, for people"),
        ("/openapi.json", "application/json", "openapi", "This reference, as OpenAPI"),
        ("/docs/errors.md", MARKDOWN, "docsErrors", "Errors"),
        ("/docs/freshness.md", MARKDOWN, "docsFreshness", "Read consistency"),
        ("/docs/protection.md", MARKDOWN, "docsProtection", "Security"),
        ("/docs/stream.md", MARKDOWN, "docsStream", "Event streams"),
    ] {
        document.file_operation(path, id, summary).file_response(media_type);
    }
}

/// The file, or 304 if the browser has this very content.
fn file_response(
    media_type: &'static str,
    content: &Bytes,
    tag: &HeaderValue,
    asked: &HeaderMap,
) -> Response {
    let known = IfNoneMatch::from_headers(asked).matches(tag);
    let body = if known { Body::empty() } else { Body::from(content.clone()) };
    let mut response = Response::new(body);
    if known {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    }
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(ETAG, tag.clone());
    // Browsers keep the file, but revalidate it, so that a new binary shows its new page at once.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(CROSS_ORIGIN_OPENER_POLICY, HeaderValue::from_static("same-origin"));
    response
}
