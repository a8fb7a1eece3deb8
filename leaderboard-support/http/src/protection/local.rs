//! A server without keys trusts the programs of its machine. But a proxy or a tunnel brings it the
//! requests of visitors, and a browser those of any site. Their headers give them away.

use std::net::IpAddr;

use http::HeaderMap;
use http::header::{ACCESS_CONTROL_REQUEST_METHOD, FORWARDED, HOST, ORIGIN};

use super::cors::Cors;
use super::csrf::is_same_host;
use super::denial::Denial;
use crate::headers::FORWARDED_HOST;

/// Admits only the requests that are meant for this machine.
#[derive(Debug)]
pub(super) struct LocalOnly {
    /// The server's own addresses, without their ports.
    names: Vec<String>,
}

impl LocalOnly {
    pub(super) fn new(own_addresses: &[String]) -> Self {
        let name = |address: &String| {
            without_port(address.split_once("://").map_or(address, |(_, rest)| rest)).to_owned()
        };
        Self { names: own_addresses.iter().map(name).collect() }
    }

    pub(super) fn check(&self, headers: &HeaderMap, cors: Option<&Cors>) -> Result<(), Denial> {
        // A balancer sends both headers, and has judged the request itself. A proxy that rewrites
        // `Host` usually sends only the first.
        let forwarded_hosts = headers.get_all(FORWARDED_HOST);
        let is_from_balancer =
            forwarded_hosts.iter().next().is_some() && headers.contains_key(FORWARDED);
        let visited = || forwarded_hosts.iter().filter(|_| !is_from_balancer);
        let hosts = || headers.get(HOST).into_iter().chain(visited());
        let are_own = |list: &str| list.split(',').all(|it| self.is_own(without_port(it.trim())));
        if !hosts().all(|list| list.to_str().is_ok_and(are_own)) {
            return Err(Denial::ForeignHost);
        }
        let Some(origin) = headers.get(ORIGIN) else { return Ok(()) };
        let page = origin.to_str().ok().and_then(|it| it.split_once("://"));
        let is_own_page =
            page.is_some_and(|(scheme, site)| hosts().any(|it| is_same_host(scheme, site, it)));
        // No page can set these headers, and a preflight has no effect.
        let is_exempt = is_from_balancer || headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
        let is_allowed = is_own_page || is_exempt || cors.is_some_and(|it| it.allows(origin));
        if is_allowed { Ok(()) } else { Err(Denial::ForeignOrigin) }
    }

    fn is_own(&self, name: &str) -> bool {
        if let Ok(address) = name.parse::<IpAddr>().map(|it| it.to_canonical())
            && (address.is_loopback() || address.is_unspecified())
        {
            return true;
        }
        // Nobody can register a name below `localhost` (RFC 6761 §6.3).
        let last_label = name.rsplit('.').next().unwrap_or_default();
        last_label.eq_ignore_ascii_case("localhost")
            || self.names.iter().any(|own| own.eq_ignore_ascii_case(name))
    }
}

/// The name or the IP address in `HOST` or `HOST:PORT`.
fn without_port(host: &str) -> &str {
    let name = match host.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next(),
        None => host.split(':').next(),
    };
    name.unwrap_or_default().trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn forwarded_host_counts_unless_balancer_has_sent_it() {
        let pairs = [
            (HOST, "localhost"),
            (FORWARDED_HOST, "localhost:1, game.example"),
            (FORWARDED, "for=a"),
        ];
        let check = |count| {
            let headers = pairs.iter().take(count).cloned();
            let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
            LocalOnly::new(&[]).check(&headers.collect(), None)
        };
        assert_eq!([1, 2, 3].map(check), [Ok(()), Err(Denial::ForeignHost), Ok(())]);
    }

    #[test]
    fn host_passes_only_if_it_is_loopback_or_own_name() {
        let local = LocalOnly::new(&["scores".to_owned(), "https://node.test:8081".to_owned()]);
        let check = |host| {
            local.check(&HeaderMap::from_iter([(HOST, HeaderValue::from_static(host))]), None)
        };
        let loopback = ["127.0.0.11:1", "[::1]:1", "[::ffff:127.0.0.1]", "0.0.0.0:1", "LocalHost."];
        for host in loopback.into_iter().chain(["a.localhost:1", "Scores:1", "node.test"]) {
            assert_eq!(check(host), Ok(()), "{host}");
        }
        for host in ["192.0.2.7", "[2001:db8::1]:1", "localhost.example", "127.0.0.1.example", ""] {
            assert_eq!(check(host), Err(Denial::ForeignHost), "{host}");
        }
    }
}
