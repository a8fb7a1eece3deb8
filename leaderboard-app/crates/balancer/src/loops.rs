//! Loop detection, for balancers that have themselves or each other among their nodes.
//! Addresses cannot show that, because no balancer knows all names of a machine.
//!
//! A request that comes from a balancer is **relayed**. A balancer adds its own id to the `Via` of
//! such a request, and refuses one that has this id already. That ends each circle, but many
//! balancers have very many circles. So a relayed request also skips balancers that are not healthy.

use bytes::Bytes;
use http::header::VIA;
use http::{HeaderMap, HeaderValue, Response};
use leaderboard_app_http::first_probe::FIRST_PROBE_VIA;
use leaderboard_app_http::headers::{BALANCER_NAME, has_passed_balancer, via_entries};

use crate::problem::{Code, Problem};

/// In a client's request, and in the answer to a relayed one. All releases send it in requests.
pub(crate) const BALANCER_VIA: HeaderValue = HeaderValue::from_static(BALANCER_NAME);

/// Where a request has been before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    Direct,
    Relayed,
    /// It has passed this balancer, or is a first probe. It must not be forwarded.
    Looped,
}

/// The entry in `Via` that only this balancer has.
#[derive(Clone, Debug)]
pub(crate) struct OwnVia(HeaderValue);

impl OwnVia {
    pub(crate) fn new() -> Self {
        let via = format!("{BALANCER_NAME} ({:016x})", raft_env::random());
        Self(via.try_into().expect("the entry is ASCII"))
    }

    pub(crate) fn value(&self) -> HeaderValue {
        self.0.clone()
    }

    pub(crate) fn arrival(&self, headers: &HeaderMap) -> Arrival {
        let is_own =
            |entry: &[u8]| entry == self.0.as_bytes() || entry == FIRST_PROBE_VIA.as_bytes();
        match has_passed_balancer(headers) {
            false => Arrival::Direct,
            true if via_entries(headers).any(is_own) => Arrival::Looped,
            true => Arrival::Relayed,
        }
    }
}

/// The answer to a request that has looped.
pub(crate) fn refusal() -> Response<Bytes> {
    let detail = "the request would go in a circle: take balancers out of --nodes";
    let mut response = Problem::new(Code::NoNodeReachable, detail).response();
    response.headers_mut().insert(VIA, BALANCER_VIA);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_with_own_entry_in_any_line_has_looped() {
        let (own, other) = (OwnVia::new(), OwnVia::new());
        let arrival = |lines: &[&str]| {
            own.arrival(&lines.iter().map(|line| (VIA, line.parse().unwrap())).collect())
        };
        let [mine, theirs] = [&own, &other].map(|via| via.0.to_str().unwrap());
        assert_eq!(arrival(&[]), Arrival::Direct);
        assert_eq!(arrival(&["1.1 proxy"]), Arrival::Direct);
        assert_eq!(arrival(&[BALANCER_NAME, theirs]), Arrival::Relayed);
        assert_eq!(arrival(&[theirs, &format!("1.1 a, {mine}, 1.1 b")]), Arrival::Looped);
        assert_eq!(arrival(&[FIRST_PROBE_VIA, BALANCER_NAME]), Arrival::Looped);
    }
}
