//! Addresses of nodes and balancers.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use http::Uri;
use http::uri::{Authority, PathAndQuery, Scheme};

/// A node's HTTP address: `host:port`, or `https://host:port` for TLS. The host may be a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    text: String,
    scheme: Scheme,
    authority: Authority,
}

/// The error for a text that is not a [`NodeAddress`].
#[derive(Debug, thiserror::Error)]
#[error("an address is HOST:PORT, as in 127.0.0.1:8081, or https://HOST:PORT")]
pub struct NodeAddressError;

impl NodeAddress {
    /// The address as text: `host:port`, or `https://host:port`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether connections to this address use TLS.
    pub fn uses_tls(&self) -> bool {
        self.scheme == Scheme::HTTPS
    }

    /// Host and port.
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The URI of `target` at this address.
    pub fn uri(&self, target: PathAndQuery) -> Uri {
        let mut parts = http::uri::Parts::default();
        parts.scheme = Some(self.scheme.clone());
        parts.authority = Some(self.authority.clone());
        parts.path_and_query = Some(target);
        Uri::from_parts(parts).expect("scheme, authority and path are there")
    }

    /// Whether the host is `localhost` or a loopback address. Other names are not resolved.
    pub fn is_loopback(&self) -> bool {
        let host = self.authority.host();
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost")
            || address.is_ok_and(|it| it.to_canonical().is_loopback())
    }

    /// Whether this is literally that socket address (names are not resolved).
    pub fn is_socket_addr(&self, address: SocketAddr) -> bool {
        self.authority.as_str().parse() == Ok(address)
    }
}

impl FromStr for NodeAddress {
    type Err = NodeAddressError;

    fn from_str(text: &str) -> Result<Self, NodeAddressError> {
        let (scheme, place) = match text.trim().split_once("://") {
            None => (Scheme::HTTP, text.trim()),
            Some(("http", place)) => (Scheme::HTTP, place.trim_end_matches('/')),
            Some(("https", place)) => (Scheme::HTTPS, place.trim_end_matches('/')),
            Some(_) => return Err(NodeAddressError),
        };
        let authority: Authority = place.parse().map_err(|_| NodeAddressError)?;
        let port_given = authority.port_u16().is_some_and(|port| port != 0);
        let plain = !authority.host().is_empty() && !authority.as_str().contains('@');
        if !port_given || !plain {
            return Err(NodeAddressError);
        }
        let prefix = if scheme == Scheme::HTTPS { "https://" } else { "" };
        Ok(Self { text: format!("{prefix}{authority}"), scheme, authority })
    }
}

impl From<SocketAddr> for NodeAddress {
    fn from(address: SocketAddr) -> Self {
        let text = address.to_string();
        let authority = text.parse().expect("a socket address is a valid authority");
        Self { text, scheme: Scheme::HTTP, authority }
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_loopback_only_by_its_literal_host() {
        let is_loopback = |text: &str| text.parse::<NodeAddress>().unwrap().is_loopback();
        for near in ["LocalHost:1", "https://127.1.2.3:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
            assert!(is_loopback(near), "{near}");
        }
        for far in ["192.0.2.7:1", "localhost.example:1", "127.0.0.1.example:1", "[2001:db8::1]:1"]
        {
            assert!(!is_loopback(far), "{far}");
        }
    }
}
