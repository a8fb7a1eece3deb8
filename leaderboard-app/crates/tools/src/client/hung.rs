//! A circuit breaker for each address: **a command waits once for an address that hangs.** Its later
//! requests go there only if a quick probe is answered.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use leaderboard_app_http::first_probe::PROBE_TARGET;
use raft_env::sync::lock;
use tokio::time::{Instant, timeout};

use super::request_error::RequestError;
use super::{Client, MARGIN, with_timeout};

const PROBE_TIMEOUT: Duration = Duration::from_millis(250);

/// After this time an address gets its whole limit again: it may be too far away for the probe.
const HANG_AGE_MAX: Duration = Duration::from_secs(10);

/// The addresses at which a request has waited in vain.
#[derive(Debug, Default)]
pub(super) struct HungAddresses(Mutex<BTreeMap<String, Hang>>);

#[derive(Debug)]
struct Hang {
    reason: String,
    seen: Instant,
}

impl HungAddresses {
    fn reason(&self, address: &str) -> Option<String> {
        let mut all = lock(&self.0);
        all.retain(|_, hang| hang.seen.elapsed() < HANG_AGE_MAX);
        all.get(address).map(|hang| hang.reason.clone())
    }
}

impl Client {
    /// Runs a request to this address with a time limit, unless the address still hangs.
    pub(super) async fn unless_hung<T>(
        &self,
        address: &str,
        limit: Duration,
        asking: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        if let Some(reason) = self.hung.reason(address) {
            if self.probe_quickly(address, PROBE_TARGET).await.is_none() {
                return Err(RequestError::NotSent(reason));
            }
            lock(&self.hung.0).remove(address);
        }
        let begun = Instant::now();
        let answer = with_timeout(limit, asking).await;
        // The launcher's client has no endpoints, and judges its processes itself.
        if let Err(RequestError::NotSent(reason) | RequestError::Broken(reason)) = &answer
            && begun.elapsed() >= MARGIN
            && !self.endpoints.is_empty()
        {
            let hang = Hang { reason: reason.clone(), seen: Instant::now() };
            lock(&self.hung.0).insert(address.to_owned(), hang);
        }
        answer
    }

    /// If all endpoints hang, a command that goes on has nothing better to do than to wait.
    pub(super) fn forget_hangs_if_all_hang(&self) {
        if self.given_endpoints.iter().all(|it| self.hung.reason(it.as_str()).is_some()) {
            lock(&self.hung.0).clear();
        }
    }

    /// Whether this address shows at once that it has a leader with a majority.
    pub(super) async fn is_ready(&self, address: &str) -> bool {
        matches!(self.probe_quickly(address, "/readyz").await, Some(Ok(StatusCode::OK)))
    }

    /// `None` if the address is silent.
    async fn probe_quickly(
        &self,
        address: &str,
        target: &str,
    ) -> Option<Result<StatusCode, RequestError>> {
        let client = Self { key: None, ..self.for_any_cluster() };
        // Boxed, so that this rare case does not enlarge the future of every request.
        let probe = Box::pin(client.send(address, target, Request::builder(), Bytes::new()));
        Some(timeout(PROBE_TIMEOUT, probe).await.ok()?.map(|answer| answer.status()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::net::TcpListener;

    use super::*;
    use crate::client::failover::RetryPolicy;

    const LIMIT: Duration = Duration::from_secs(2);

    /// The system accepts connections for the listeners.
    fn client_of_hung<const N: usize>() -> (Client, [TcpListener; N]) {
        let listeners = [(); N].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let endpoints = listeners.iter().map(|it| it.local_addr().unwrap().into()).collect();
        (Client::new(endpoints, LIMIT, false, None, None), listeners)
    }

    #[tokio::test(start_paused = true)]
    async fn address_that_has_hung_costs_each_kind_of_request_only_a_probe() {
        let (client, _listeners) = client_of_hung::<2>();
        let at = client.endpoints[0].as_str();
        let reason = client.fetch_view(at, LIMIT).await.unwrap_err();
        let begun = Instant::now();
        assert_eq!(client.for_any_cluster().fetch_view(at, LIMIT).await.unwrap_err(), reason);
        let write = client.request_json(at, &http::Method::POST, "/", None, None, LIMIT).await;
        assert!(!write.unwrap_err().is_outcome_unknown());
        assert!(client.open_stream(at, "/", None, LIMIT).await.is_err());
        assert!(client.learn_cluster(at, LIMIT).await.is_err());
        assert!(client.probe_refusal(at).await.is_none());
        assert!(begun.elapsed() < LIMIT);

        tokio::time::advance(HANG_AGE_MAX).await;
        client.unless_hung(at, LIMIT, ready(Ok(()))).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn only_endpoint_is_asked_again_although_it_has_hung() {
        let (client, _listeners) = client_of_hung::<1>();
        client.unless_hung::<()>(client.endpoints[0].as_str(), LIMIT, pending()).await.unwrap_err();
        let ask = |at, limit| client.unless_hung(at, limit, ready(Ok(())));
        client.try_endpoints(RetryPolicy::UntilAnswered, ask).await.unwrap();
    }
}
