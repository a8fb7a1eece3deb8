//! Protection against cross-site request forgery: a page of another site can make an operator's
//! browser send requests that need no permission, such as a POST without a body. The browser then
//! names that site in the header `Origin`.

use std::net::IpAddr;

use http::header::ORIGIN;
use http::{HeaderMap, HeaderValue};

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
        (Some((_, origin)), Some(host))
            if origin.as_bytes().eq_ignore_ascii_case(host.as_bytes()) =>
        {
            if !is_open || is_safe_from_dns_rebinding(origin) {
                return Ok(());
            }
            Err("Without API keys, you can administer the cluster only from a page at localhost \
                 or at an IP address. Open the page there, use the command line, or start the nodes with --api-keys.")
        }
        _ => Err("The headers Origin and Host differ, as if a page of another site had sent the \
            request. A proxy must pass on Host with its port; in nginx, with \
            `proxy_set_header Host $http_host`."),
    }
}

/// Whether this is `localhost` or an IP address, which nobody can point elsewhere.
fn is_safe_from_dns_rebinding(host: &str) -> bool {
    let name = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|it| it.is_ascii_digit()));
    let name = name.map_or(host, |(name, _)| name);
    let address = name.trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost") || address.parse::<IpAddr>().is_ok()
}
