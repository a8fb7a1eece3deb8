//! `X-Request-Id`: the id of a request in the reply, and in the logs of the balancer and the nodes.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use http::{HeaderMap, HeaderValue};

use crate::headers::REQUEST_ID;

/// Maximum length of an id from a client.
const BYTES_MAX: usize = 128;

/// The id that the request has, if it is fit for logs. Otherwise gives the request a new one.
pub fn get_or_assign(headers: &mut HeaderMap) -> HeaderValue {
    let mut given = headers.get_all(REQUEST_ID).iter();
    if let (Some(id), None) = (given.next(), given.next())
        && is_log_safe(id.as_bytes())
    {
        return id.clone();
    }
    let id = next_id();
    headers.insert(REQUEST_ID, id.clone());
    id
}

/// Whether the id can neither break a log line nor be mistaken for another part of it.
fn is_log_safe(id: &[u8]) -> bool {
    let fits = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~:/+=@".contains(byte);
    (1..=BYTES_MAX).contains(&id.len()) && id.iter().all(fits)
}

/// Generates ids: a counter that starts with 63 random bits in each process. So ids do not wrap
/// around, and processes do not share them.
fn next_id() -> HeaderValue {
    static NEXT: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(initial_counter()));
    if raft_env::is_simulated() {
        return initial_counter().into(); // Simulations would share the counter.
    }
    NEXT.fetch_add(1, Ordering::Relaxed).into()
}

fn initial_counter() -> u64 {
    raft_env::random() | 1 << 63
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assign_id_with_headers(given: &[&[u8]]) -> (HeaderValue, HeaderMap) {
        let mut headers = HeaderMap::new();
        for id in given {
            headers.append(REQUEST_ID, HeaderValue::from_bytes(id).unwrap());
        }
        (get_or_assign(&mut headers), headers)
    }

    #[test]
    fn valid_request_id_is_kept() {
        for id in ["a", "7f9c2ba4-e88f-827d-6160-45507605853e", "edge/7:3=x", &"x".repeat(128)] {
            let (settled, headers) = assign_id_with_headers(&[id.as_bytes()]);
            assert_eq!((&settled, &headers[REQUEST_ID]), (&id.parse().unwrap(), &settled));
        }
    }

    #[test]
    fn missing_or_invalid_request_id_is_replaced() {
        let long = [b'x'; 129];
        let nonsense: [&[&[u8]]; 7] =
            [&[], &[b""], &[b"a b"], &[b"a\"b"], &[b"\xff"], &[&long], &[b"one", b"two"]];
        let mut ids = Vec::new();
        for given in nonsense {
            let (settled, headers) = assign_id_with_headers(given);
            assert!(is_log_safe(settled.as_bytes()) && !given.contains(&settled.as_bytes()));
            assert_eq!(headers.get_all(REQUEST_ID).iter().collect::<Vec<_>>(), [&settled]);
            ids.push(settled);
        }
        ids.dedup();
        assert_eq!(ids.len(), nonsense.len());
    }
}
