//! The client of a request: the other end of the connection, or the one that a trusted proxy names.

use std::net::IpAddr;
use std::str::FromStr;

use http::HeaderMap;

use crate::headers::FORWARDED_FOR;

/// An address or a network: `10.0.0.7`, `10.0.0.0/8`, `fd00::/8`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    /// An IPv4 address is in the last 32 bits, as in `::ffff:10.0.0.7`.
    bits: u128,
    length: u32,
}

/// The error for a text that is not a [`Network`].
#[derive(Debug, thiserror::Error)]
#[error("an address or a network is needed, as in 10.0.0.7, 10.0.0.0/8 or fd00::/8")]
pub struct NetworkError;

impl FromStr for Network {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<Self, NetworkError> {
        let text = text.trim();
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().map_err(|_| NetworkError)?;
        let (before, own) = if address.is_ipv4() { (96, 32) } else { (0, 128) };
        let length = length.map_or(Some(own), |length| length.parse().ok());
        let length = length.filter(|length| *length <= own).ok_or(NetworkError)?;
        Ok(Self { bits: to_ipv6_bits(address), length: before + length })
    }
}

impl Network {
    fn contains(self, address: IpAddr) -> bool {
        // After a shift by all 128 bits, nothing is left to differ.
        let difference = (self.bits ^ to_ipv6_bits(address)).checked_shr(128 - self.length);
        difference.unwrap_or(0) == 0
    }
}

fn to_ipv6_bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// Proxies whose `X-Forwarded-For` header is trusted.
#[derive(Clone, Debug, Default)]
pub struct Proxies(Vec<Network>);

impl Proxies {
    pub(super) fn new(networks: Vec<Network>) -> Self {
        Self(networks)
    }

    pub fn is_trusted(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(address))
    }

    /// The client that has sent this request, which has arrived from `peer`: the last address in
    /// `X-Forwarded-For` that is not a trusted proxy. Addresses before it are not reliable, because
    /// the client may have made them up. `None` if a proxy sends a request of its own.
    pub(crate) fn client_ip(&self, peer: IpAddr, headers: &HeaderMap) -> Option<IpAddr> {
        if !self.is_trusted(peer) {
            return Some(peer);
        }
        let named = headers.get_all(FORWARDED_FOR).iter().rev();
        let named = named.flat_map(|list| list.as_bytes().rsplit(|byte| *byte == b','));
        for name in named {
            match parse_forwarded_ip(name) {
                Some(address) if self.is_trusted(address) => {}
                Some(address) => return Some(address),
                // The proxy hides the client's address.
                None => return Some(peer),
            }
        }
        None
    }
}

/// Parses an address, with the port that some proxies add, or without it.
fn parse_forwarded_ip(name: &[u8]) -> Option<IpAddr> {
    let name = str::from_utf8(name).ok()?.trim();
    let with_port = || name.parse().ok().map(|address: std::net::SocketAddr| address.ip());
    name.parse().ok().or_else(with_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_contains_addresses_with_its_prefix() {
        for (network, inside, outside) in [
            ("10.0.0.7", "10.0.0.7", "10.0.0.6"),
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.1"),
            ("10.0.0.0/8", "::ffff:10.1.1.1", "::a00:1"),
            ("fd00::/8", "fd12::1", "fe00::1"),
            ("::1", "::1", "127.0.0.1"),
            ("0.0.0.0/0", "1.2.3.4", "::1"),
        ] {
            let network: Network = network.parse().unwrap();
            assert!(network.contains(inside.parse().unwrap()), "{network:?} {inside}");
            assert!(!network.contains(outside.parse().unwrap()), "{network:?} {outside}");
        }
        let all: Network = "::/0".parse().unwrap();
        assert!(all.contains("fd00::1".parse().unwrap()) && all.contains([1, 2, 3, 4].into()));
        for text in ["", "10.0.0.0/33", "::/129", "10.0.0.0/", "10.0.0/8", "host", "10.0.0.0/-1"] {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
    }

    #[test]
    fn forwarded_for_is_honored_only_from_trusted_proxies() {
        let proxies = Proxies(vec!["10.0.0.0/8".parse().unwrap()]);
        let client = |peer: &str, lists: &[&str]| {
            let mut headers = HeaderMap::new();
            for list in lists {
                headers.append(FORWARDED_FOR, list.parse().unwrap());
            }
            proxies.client_ip(peer.parse().unwrap(), &headers).map(|client| client.to_string())
        };
        for (peer, lists, named) in [
            ("1.1.1.1", &["2.2.2.2"][..], Some("1.1.1.1")),
            ("10.0.0.1", &["2.2.2.2"], Some("2.2.2.2")),
            ("10.0.0.1", &["forged, 3.3.3.3", "2.2.2.2, 10.0.0.2"], Some("2.2.2.2")),
            ("10.0.0.1", &["3.3.3.3", "2.2.2.2"], Some("2.2.2.2")),
            ("10.0.0.1", &["2.2.2.2:99"], Some("2.2.2.2")),
            ("10.0.0.1", &["2.2.2.2, unknown"], Some("10.0.0.1")),
            ("10.0.0.1", &["10.0.0.2"], None),
            ("10.0.0.1", &[], None),
        ] {
            assert_eq!(client(peer, lists).as_deref(), named, "{peer} {lists:?}");
        }
    }
}
