//! CORS: the sites whose pages may use the service from a browser.
//!
//! A browser lets a page read another site's answer only if the answer allows it. Before it sends a
//! key or JSON, it asks with an `OPTIONS` request, the preflight. Cookies play no part: permissions
//! depend on keys.

use std::fmt;
use std::str::FromStr;
use std::sync::Once;

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN,
    VARY,
};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};

use super::frames::{FrameAncestors, RANKING_PAGE};

/// The reason why a preflight is refused where no site is allowed.
pub const PREFLIGHT_REFUSED: &str = "A page of another site may call the service only if \
    --cors-origin names that site, as in `--cors-origin http://localhost:3000`.";

const METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, POST, PUT, PATCH, DELETE");

/// Headers that a page may send besides those that every page may. Never `*`: with
/// `X-Forwarded-Host`, a page would pass for our own in [`check_origin`](super::check_origin).
const ACCEPTED: HeaderValue = HeaderValue::from_static(
    "Authorization, Consistency, Content-Type, Idempotency-Key, If-Match, If-None-Match, \
     Last-Event-ID, Raft-Min-Index, Request-Timeout, X-Request-Id, Idempotency-Since, \
     Raft-Cluster, Import-Id, Import-Offset, Cache-Control, Pragma, X-Requested-With, \
     traceparent, tracestate",
);

/// Headers that a page may read besides those that every page may.
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "Consistency, ETag, Idempotency-Key, Idempotency-Recorded, Idempotency-Replayed, Link, \
     Location, Raft-Index, Raft-Leader, Raft-Node, Raft-Term, Retry-After, WWW-Authenticate, \
     X-Request-Id, Export-Rows, Idempotency-Since, Raft-Cluster",
);

/// How many seconds a browser may keep the answer to a preflight request.
const MAX_AGE: HeaderValue = HeaderValue::from_static("3600");

/// An origin: a site as browsers name it, or every site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin(HeaderValue);

/// The error for a text that is not an [`Origin`].
#[derive(Debug, thiserror::Error)]
#[error("an origin is * or a scheme, a host and perhaps a port, as in https://game.example")]
pub struct OriginError;

impl FromStr for Origin {
    type Err = OriginError;

    fn from_str(text: &str) -> Result<Self, OriginError> {
        let text = text.trim();
        if text == "*" {
            return Ok(Self(ANY));
        }
        let (scheme, rest) = text.split_once("://").ok_or(OriginError)?;
        let is_in_scheme = |c| matches!(c, 'a'..='z' | '0'..='9' | '+' | '-' | '.');
        let default_port = match scheme {
            "http" => ":80",
            "https" => ":443",
            // Browsers send none of these as an origin.
            "" | "file" | "ftp" | "ws" | "wss" => return Err(OriginError),
            // Apps have schemes of their own, as in capacitor://localhost.
            _ if scheme.chars().all(is_in_scheme) => "",
            _ => return Err(OriginError),
        };
        let authority: Authority = rest.parse().map_err(|_| OriginError)?;
        // `*` must stand alone: browsers name one host.
        if authority.host().is_empty() || rest.contains(['@', '*']) || rest.ends_with(':') {
            return Err(OriginError);
        }
        // The form that browsers send.
        let rest = rest.trim_suffix(default_port).to_ascii_lowercase();
        HeaderValue::try_from(format!("{scheme}://{rest}")).map(Self).map_err(|_| OriginError)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(self.0.as_bytes()))
    }
}

const ANY: HeaderValue = HeaderValue::from_static("*");

/// The sites whose pages may use the service.
#[derive(Debug)]
pub(super) struct Cors {
    origins: Vec<Origin>,
    frame_ancestors: FrameAncestors,
    /// Only the first refused preflight is logged, because anybody can send them.
    first_refusal: Once,
}

impl Cors {
    /// `None` if there are no origins.
    pub(super) fn new(origins: &[Origin]) -> Option<Self> {
        (!origins.is_empty()).then(|| Self {
            origins: origins.to_vec(),
            frame_ancestors: FrameAncestors::new(origins.iter().map(Origin::to_string)),
            first_refusal: Once::new(),
        })
    }

    pub(super) fn allows(&self, origin: &HeaderValue) -> bool {
        self.allows_any_origin() || self.origins.iter().any(|Origin(it)| it == origin)
    }

    fn allows_any_origin(&self) -> bool {
        self.origins.iter().any(|Origin(origin)| *origin == ANY)
    }

    /// Checks the origin of the page that has sent this request.
    pub(super) fn context_for<B>(&self, request: &Request<B>) -> CorsContext {
        let headers = request.headers();
        let origin = headers.get(ORIGIN);
        let allowed = match origin {
            // Also without `Origin`, because a cache may give this answer to a page.
            _ if self.allows_any_origin() => Some(ANY),
            Some(origin) => self.origins.iter().find(|it| it.0 == origin).map(|it| it.0.clone()),
            None => None,
        };
        let asks = request.method() == Method::OPTIONS
            && origin.is_some()
            && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
        if let Some(origin) = origin.filter(|_| asks && allowed.is_none()) {
            self.first_refusal.call_once(|| {
                tracing::info!(
                    ?origin,
                    "refused a page of \
                    a site that --cors-origin does not name; further ones are not logged"
                );
            });
        }
        let frame_ancestors =
            (request.uri().path() == RANKING_PAGE).then(|| self.frame_ancestors.clone());
        let (depends, is_ping) = (!self.allows_any_origin(), is_options_asterisk(request));
        CorsContext { is_configured: true, depends, allowed, asks, is_ping, frame_ancestors }
    }
}

fn is_options_asterisk<B>(request: &Request<B>) -> bool {
    request.method() == Method::OPTIONS && request.uri().path() == "*"
}

/// The CORS permissions of the page that has sent a request.
#[derive(Debug, Default)]
pub struct CorsContext {
    is_configured: bool,
    /// The answer would be different for another site.
    depends: bool,
    allowed: Option<HeaderValue>,
    /// This is a preflight request: the browser only asks what the page may send.
    asks: bool,
    /// This is `OPTIONS *`, which asks whether the server answers at all (RFC 9110 §9.3.7).
    is_ping: bool,
    /// The sites that may show the answer in a frame.
    frame_ancestors: Option<FrameAncestors>,
}

/// The response to a CORS preflight, without the headers that `CorsContext::set_headers` adds.
pub fn preflight_response<B: From<Bytes>>() -> Response<B> {
    let mut response = Response::new(B::from(Bytes::new()));
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

impl CorsContext {
    /// The visit, where no site has permissions.
    pub(super) fn without_cors<B>(request: &Request<B>) -> Self {
        Self { is_ping: is_options_asterisk(request), ..Self::default() }
    }

    /// Whether this is a preflight request, or `OPTIONS *`: it needs only an empty response, after
    /// [`Self::set_headers`].
    pub fn is_preflight(&self) -> bool {
        self.asks || self.is_ping
    }

    /// Sets the headers that allow the page to read or frame this response, if it may.
    pub fn set_headers(self, headers: &mut HeaderMap) {
        if !self.is_configured {
            return;
        }
        if let Some(frame_ancestors) = &self.frame_ancestors {
            frame_ancestors.apply(headers);
        }
        if self.depends {
            headers.append(VARY, HeaderValue::from_static("Origin"));
        }
        // A node behind a balancer may have set another value.
        headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        let Some(origin) = self.allowed else { return };
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        if self.asks {
            headers.insert(ACCESS_CONTROL_ALLOW_METHODS, METHODS);
            headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, ACCEPTED);
            headers.insert(ACCESS_CONTROL_MAX_AGE, MAX_AGE);
        } else {
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_is_normalized_to_browser_form() {
        for (given, said) in [
            ("*", "*"),
            ("https://game.example", "https://game.example"),
            ("https://Game.Example:443", "https://game.example"),
            ("http://localhost:3000", "http://localhost:3000"),
            ("capacitor://localhost", "capacitor://localhost"),
            ("http://[::1]:80", "http://[::1]"),
        ] {
            assert_eq!(given.parse::<Origin>().unwrap().0, said);
        }
        for nonsense in
            ["", "game.example", "https://", "https://a/", "https://a/b", "ftp://a", "null"]
                .into_iter()
                .chain(["https://*.a", "https://u@a", "https://a:", "https://a b"])
        {
            assert!(nonsense.parse::<Origin>().is_err(), "{nonsense}");
        }
    }

    #[test]
    fn cors_allows_only_configured_origins() {
        let cors = |origins: &[&str]| {
            Cors::new(&origins.iter().map(|it| it.parse().unwrap()).collect::<Vec<_>>())
        };
        assert!(cors(&[]).is_none());
        let told = |cors: Option<Cors>, origin: &str| {
            let request = Request::get("/").header(ORIGIN, origin).body(()).unwrap();
            let mut headers = HeaderMap::new();
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("a node's"));
            cors.unwrap().context_for(&request).set_headers(&mut headers);
            let text = |value: &HeaderValue| value.to_str().unwrap().to_owned();
            (headers.get(ACCESS_CONTROL_ALLOW_ORIGIN).map(text), headers.contains_key(VARY))
        };
        let two = || cors(&["https://a.example", "http://b.example:1"]);
        for origin in ["https://a.example", "http://b.example:1"] {
            assert_eq!(told(two(), origin), (Some(origin.to_owned()), true));
        }
        for stranger in ["http://a.example", "https://a.example.evil", "null", "*"] {
            assert_eq!(told(two(), stranger), (None, true), "{stranger}");
        }
        assert_eq!(told(cors(&["*"]), "https://c"), (Some("*".to_owned()), false));
    }

    #[test]
    fn any_origin_gives_request_without_origin_same_headers() {
        let cors = Cors::new(&[Origin(ANY)]).unwrap();
        let [without, with] = [Request::get("/"), Request::get("/").header(ORIGIN, "https://a")]
            .map(|request| {
                let mut headers = HeaderMap::new();
                cors.context_for(&request.body(()).unwrap()).set_headers(&mut headers);
                headers
            });
        assert_eq!(without, with);
    }
}
