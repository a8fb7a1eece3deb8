//! Headers that report the origin of a request to the nodes.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use http::header::{FORWARDED, HeaderMap, HeaderName, HeaderValue};
use leaderboard_app_http::headers::{FORWARDED_FOR, FORWARDED_HOST, FORWARDED_PROTO};
use leaderboard_app_http::protection::Proxies;

/// The other end of a connection, with header values that all requests on it share.
#[derive(Clone, Debug)]
pub(crate) struct ClientOrigin {
    pub(crate) peer: SocketAddr,
    /// For the [session](crate::request::session) of a browser.
    pub(crate) highest_index: Arc<AtomicU64>,
    /// The peer is a trusted proxy, which may report the client's address and protocol.
    is_trusted: bool,
    address: HeaderValue,
    /// The scheme of the connection: `http` or `https`.
    scheme: HeaderValue,
    /// The address for `Forwarded` (RFC 7239), with the protocol.
    element: HeaderValue,
}

impl ClientOrigin {
    pub(crate) fn new(peer: SocketAddr, scheme: &'static str, proxies: &Proxies) -> Self {
        let address = peer.ip().to_canonical();
        let element = match address {
            IpAddr::V4(address) => format!("for={address};proto={scheme}"),
            IpAddr::V6(address) => format!("for=\"[{address}]\";proto={scheme}"),
        };
        Self {
            peer,
            highest_index: Arc::default(),
            is_trusted: proxies.is_trusted(address),
            scheme: HeaderValue::from_static(scheme),
            address: shared_header_value(address.to_string()),
            element: shared_header_value(element),
        }
    }

    /// Sets the headers for the client's address, protocol and host. Drops what an untrusted client
    /// claims about them, and extends what a trusted proxy reports.
    pub(crate) fn set_forwarded_headers(&self, headers: &mut HeaderMap, host: Option<HeaderValue>) {
        if self.is_trusted {
            append_list_header(headers, FORWARDED_FOR, &self.address);
            append_list_header(headers, FORWARDED, &self.element);
            headers.entry(FORWARDED_PROTO).or_insert_with(|| self.scheme.clone());
        } else {
            headers.insert(FORWARDED_FOR, self.address.clone());
            headers.insert(FORWARDED, self.element.clone());
            headers.insert(FORWARDED_PROTO, self.scheme.clone());
            headers.remove(FORWARDED_HOST);
        }
        if let Some(host) = host {
            headers.entry(FORWARDED_HOST).or_insert(host);
        }
    }
}

/// Creates a header value whose clones share its memory.
fn shared_header_value(text: String) -> HeaderValue {
    HeaderValue::from_maybe_shared(Bytes::from(text)).expect("an address is ASCII")
}

/// Appends a value to a list header, in one line.
fn append_list_header(headers: &mut HeaderMap, name: HeaderName, value: &HeaderValue) {
    let mut list: Vec<u8> = Vec::new();
    for value in headers.get_all(&name) {
        list.extend_from_slice(value.as_bytes());
        list.extend_from_slice(b", ");
    }
    list.extend_from_slice(value.as_bytes());
    let list = HeaderValue::from_bytes(&list).expect("joined of valid values and ASCII");
    headers.insert(name, list);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_headers_format_ipv4_and_ipv6_addresses() {
        let tell = |peer: &str| {
            let mut headers = HeaderMap::new();
            ClientOrigin::new(
                SocketAddr::new(peer.parse().unwrap(), 1),
                "http",
                &Proxies::default(),
            )
            .set_forwarded_headers(&mut headers, None);
            let text = |name: HeaderName| headers[name].to_str().unwrap().to_owned();
            [text(FORWARDED_FOR), text(FORWARDED)]
        };
        assert_eq!(tell("192.0.2.1"), ["192.0.2.1", "for=192.0.2.1;proto=http"]);
        assert_eq!(tell("::ffff:192.0.2.1"), ["192.0.2.1", "for=192.0.2.1;proto=http"]);
        assert_eq!(tell("2001:db8::1"), ["2001:db8::1", r#"for="[2001:db8::1]";proto=http"#]);
    }
}
