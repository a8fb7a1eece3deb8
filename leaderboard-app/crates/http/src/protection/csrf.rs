//! Protection against cross-site request forgery: a page of another site can make a visitor's
//! browser send requests that need no permission, such as a POST without a body. The browser then
//! names that site in the header `Origin`.
//!
//! A site can also point its own name at the visitor's machine (DNS rebinding). The browser then
//! lets its page read the responses, and only the header `Host` shows that.

use std::net::IpAddr;

use http::header::{ACCESS_CONTROL_REQUEST_METHOD, HOST, ORIGIN, UPGRADE};
use http::{HeaderMap, HeaderValue};

use super::cors::Cors;
use crate::headers::{FORWARDED_HOST, MUX_PROTOCOL, has_passed_balancer};

/// Whether a balancer has sent this request. A page can set neither `Via` nor `Upgrade`, but any
/// other client can, so this must never admit more than a request without a key gets.
pub(super) fn is_from_balancer(headers: &HeaderMap) -> bool {
    has_passed_balancer(headers) || headers.get(UPGRADE) == Some(&MUX_PROTOCOL)
}

/// Whether a request without a key is for a host that no other site can point here.
pub(super) fn is_for_own_host(headers: &HeaderMap) -> bool {
    // Every browser sends `Host`. `X-Forwarded-Host` proves nothing, because a page can set it.
    let Some(host) = headers.get(HOST) else { return true };

    // A balancer sends the name by which it knows this node, and has checked its client's `Host`.
    is_from_balancer(headers) || host.to_str().is_ok_and(is_safe_from_dns_rebinding)
}

/// Whether a request without a key is from no page, from our own, or from a site that `cors` allows.
pub(super) fn is_from_allowed_site(headers: &HeaderMap, cors: Option<&Cors>) -> bool {
    let Some(origin) = headers.get(ORIGIN) else { return true };
    // No page can set these headers. A preflight has no effect, and a balancer has its own `cors`.
    let is_exempt =
        headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD) || has_passed_balancer(headers);
    let host = headers.get(FORWARDED_HOST).or_else(|| headers.get(HOST));
    is_exempt
        || cors.is_some_and(|it| it.allows(origin))
        || check_origin(headers, host, true).is_ok()
}

/// Checks that an operator's request comes from our own page, or from no page; otherwise returns
/// why it is refused. `host` is the requested host. If the service `is_open` to everybody, a host
/// name proves nothing, because its owner can point it here.
pub fn check_origin(
    headers: &HeaderMap,
    host: Option<&HeaderValue>,
    is_open: bool,
) -> Result<(), &'static str> {
    let Some(origin) = headers.get(ORIGIN) else { return Ok(()) };
    let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    match (origin, host) {
        (Some((scheme, origin)), Some(host)) if is_same_host(scheme, origin, host) => {
            if !is_open || is_safe_from_dns_rebinding(origin) {
                return Ok(());
            }
            Err("With --no-api-keys, you can administer the cluster only from a page at localhost \
                 or at an IP address. Open the page there, use the command line, or start the nodes with --api-keys.")
        }
        _ => {
            Err("A page of another site cannot do this, even with --cors-origin: use the command \
            line, or a server of your own. If this is the service's own page, a proxy must pass on \
            Host with its port, also in any X-Forwarded-Host; for nginx, copy the block under \
            \"Behind a proxy\" in docs/deploy.md.")
        }
    }
}

/// A browser leaves the default port of the scheme out, but a proxy may add it.
fn is_same_host(scheme: &str, origin: &str, host: &HeaderValue) -> bool {
    let default_port = match scheme {
        "http" => ":80",
        "https" => ":443",
        _ => "",
    };
    let is_origin = |host: &[u8]| host.eq_ignore_ascii_case(origin.as_bytes());
    let host = host.as_bytes();
    is_origin(host) || host.strip_suffix(default_port.as_bytes()).is_some_and(is_origin)
}

/// Whether this is `localhost` or an IP address, which nobody can point elsewhere.
fn is_safe_from_dns_rebinding(host: &str) -> bool {
    let name = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|it| it.is_ascii_digit()));
    let name = name.map_or(host, |(name, _)| name);
    let address = name.trim_start_matches('[').trim_end_matches(']');
    // Nobody can register a name below `localhost` (RFC 6761 §6.3).
    let last_label = name.rsplit('.').next().unwrap_or_default();
    last_label.eq_ignore_ascii_case("localhost") || address.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_matches_origin_only_with_same_or_default_port() {
        for (origin, host, is_allowed) in [
            ("https://a.example", "A.example", true),
            ("https://a.example", "a.example:443", true),
            ("http://a.example", "a.example:80", true),
            ("http://a.example", "a.example:443", false),
            ("https://a.example:8443", "a.example", false),
            ("https://a.example:8443", "a.example:443", false),
            ("https://b.example", "a.example:443", false),
        ] {
            let headers = HeaderMap::from_iter([(ORIGIN, HeaderValue::from_static(origin))]);
            let verdict = check_origin(&headers, Some(&HeaderValue::from_static(host)), false);
            assert_eq!(verdict.is_ok(), is_allowed, "{origin} at {host}");
        }
    }
}
