//! Sticky failover: a command stays with an address until that fails.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use leaderboard_app_http::address::NodeAddress;

use super::Client;

/// The place of the current endpoint in the list, which all requests of a command share.
#[derive(Debug, Default)]
pub(super) struct EndpointRotation {
    current: AtomicUsize,
}

impl Client {
    /// The same client, for other addresses.
    pub(crate) fn with_endpoints(&self, endpoints: Vec<NodeAddress>) -> Self {
        Self { endpoints, rotation: Arc::default(), ..self.clone() }
    }

    /// The same client, but it tries this address before its own.
    pub(crate) fn with_first_endpoint(&self, first: NodeAddress) -> Self {
        let own = self.endpoints_in_turn().map(|(_, endpoint)| endpoint.clone());
        self.with_endpoints([first].into_iter().chain(own).collect())
    }

    /// The place of the endpoint that gets the next request.
    pub(crate) fn current_place(&self) -> usize {
        self.rotation.current.load(Relaxed)
    }

    /// Each endpoint once, with its place, from the current one on.
    pub(crate) fn endpoints_in_turn(&self) -> impl Iterator<Item = (usize, &NodeAddress)> {
        let all = self.endpoints.iter().enumerate();
        all.cycle().skip(self.current_place()).take(self.endpoints.len())
    }

    /// Leaves the endpoint at this place, unless another request has done so. Returns the next place.
    pub(crate) fn fail_over(&self, place: usize) -> usize {
        let next = (place + 1) % self.endpoints.len();
        let _ = self.rotation.current.compare_exchange(place, next, Relaxed, Relaxed);
        next
    }
}
