//! Requests to one address after another, and the policies for when to ask the next one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{Method, StatusCode};
use leaderboard_app_http::protection::Denial;
use leaderboard_app_http::routes::Route;
use leaderboard_app_ops::advice;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use super::keyed_write::KeyedWrite;
use super::request_error::RequestError;
use super::view::{ClusterView, Refusal};
use super::{Client, parse_response};
use crate::exit::{FAILED, Failure};

/// Time limit of an address, so that a node that hangs does not keep the others from answering.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before all addresses are tried again.
const PAUSE: Duration = Duration::from_millis(200);

/// When to ask the next address, besides when a request was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// Never.
    Once,
    /// After a refusal without effect. An operator's request is not repeated if a node may have
    /// carried it out, because another operator may have changed the cluster meanwhile.
    UntilAccepted,
    /// Also after a lost answer: for reads, and for writes with an idempotency key.
    UntilAnswered,
}

impl RetryPolicy {
    /// Whether another node may still carry out the request.
    pub(crate) fn should_retry(self, request_error: &RequestError) -> bool {
        match request_error {
            _ if request_error.is_key_expired() => false,
            RequestError::NotSent(_) => true,
            RequestError::Broken(_) => self == Self::UntilAnswered,
            RequestError::Refused(refusal) => match self {
                Self::Once => false,
                // This node is stopping or knows no leader, for example.
                Self::UntilAccepted => {
                    use StatusCode as S;
                    let passes =
                        matches!(refusal.status, S::SERVICE_UNAVAILABLE | S::MISDIRECTED_REQUEST);
                    refusal.may_try_again && (passes || refusal.is_from_stranger())
                }
                Self::UntilAnswered => refusal.may_try_again || refusal.unknown,
            },
            RequestError::Failed(_) => false,
        }
    }
}

impl Client {
    /// Asks one address after another, each with a time limit, for as long as the policy allows.
    pub(crate) async fn try_endpoints<'a, T, F>(
        &'a self,
        policy: RetryPolicy,
        mut ask: impl FnMut(&'a str, Duration) -> F,
    ) -> Result<T, RequestError>
    where
        F: Future<Output = Result<T, RequestError>>,
    {
        self.forget_hangs_if_all_hang();
        let mut failures = Vec::new();
        let mut refused = None;
        for (asked, (place, endpoint)) in self.endpoints_in_turn().enumerate() {
            let limit = match policy {
                RetryPolicy::Once => self.timeout,
                // The cluster works but is slow, so another short attempt would fail too.
                _ if refused.as_ref().is_some_and(RequestError::is_deadline_passed)
                    && self.is_ready(endpoint.as_str()).await =>
                {
                    self.timeout
                }
                _ => self.attempt_timeout(place, asked),
            };
            match ask(endpoint.as_str(), limit).await {
                Err(request_error) if policy.should_retry(&request_error) => match request_error {
                    // A node's refusal says more.
                    RequestError::Refused(it) if it.is_from_stranger() => {
                        let detail = format!("{endpoint}: {}", it.detail);
                        refused.get_or_insert(RequestError::Refused(Refusal { detail, ..it }));
                    }
                    RequestError::Refused(_) => refused = Some(request_error),
                    request_error => {
                        failures.push(format!("{endpoint}: {}", request_error.reason()));
                    }
                },
                Err(RequestError::Broken(why)) => {
                    self.fail_over(place);
                    return Err(RequestError::Broken(format!("{endpoint}: {why}")));
                }
                done => return done,
            }
            self.fail_over(place);
        }
        Err(refused.unwrap_or_else(|| RequestError::NotSent(failures.join("\n"))))
    }

    /// The last address in the list has more time, for a cluster that is slow. The last in turn would
    /// waste it, because that one has just failed.
    fn attempt_timeout(&self, place: usize, asked: usize) -> Duration {
        let (last, short) = (self.endpoints.len() - 1, self.timeout.min(ATTEMPT_TIMEOUT));
        match (place == last, asked == last) {
            (true, true) => self.timeout,
            (true, false) => short.max(self.timeout - short), // Leaves time for the next.
            (false, _) => short,
        }
    }

    /// Sends a read, or a write with an idempotency key, until a node accepts it or refuses it for
    /// good.
    pub(crate) async fn request(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        key: Option<&str>,
    ) -> Result<Value, Failure> {
        self.request_typed(method, path, body, key).await
    }

    /// The same, with an answer of another type.
    pub(crate) async fn request_typed<T: DeserializeOwned>(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        key: Option<&str>,
    ) -> Result<T, Failure> {
        let answer = self.try_request(method, path, body, key).await;
        answer.map_err(|request_error| request_error.into_failure(self.guessing))
    }

    /// The same, for a caller that handles some refusals itself.
    pub(crate) async fn try_request<T: DeserializeOwned>(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        key: Option<&str>,
    ) -> Result<T, RequestError> {
        let body = body.map(|body| Bytes::from(body.to_string()));
        let policy = RetryPolicy::UntilAnswered;
        if key.is_some() {
            self.learn_cluster_of_skipped_endpoints().await;
        }
        let begin = Instant::now();
        let write = key.map(KeyedWrite::new);
        loop {
            let asked = self.try_endpoints(policy, |endpoint, limit| {
                let left = self.timeout.saturating_sub(begin.elapsed()).max(PAUSE);
                let asked = self.request_raw(
                    endpoint,
                    method,
                    path,
                    body.clone(),
                    write.as_ref(),
                    limit.min(left),
                );
                async move { parse_response(&asked.await?) }
            });
            match asked.await {
                Ok(answer) => return Ok(answer),
                // If no node answers at all, waiting does not help.
                Err(request_error @ RequestError::Refused(_))
                    if policy.should_retry(&request_error)
                        && begin.elapsed() + PAUSE < self.timeout =>
                {
                    tokio::time::sleep(PAUSE).await;
                }
                Err(request_error) => {
                    // A later refusal without effect says nothing about an earlier attempt whose
                    // answer was lost.
                    let is_in_doubt = write.as_ref().is_some_and(KeyedWrite::is_in_doubt);
                    return Err(match key {
                        Some(key) if is_in_doubt && !request_error.is_key_expired() => {
                            RequestError::Failed(unknown_outcome_failure(
                                key,
                                &request_error.reason(),
                            ))
                        }
                        _ => request_error,
                    });
                }
            }
        }
    }

    /// Sends an operator's request to the first node that accepts it.
    pub(crate) async fn admin_request(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        limit: Duration,
    ) -> Result<Value, RequestError> {
        let operated =
            self.try_endpoints(RetryPolicy::UntilAccepted, |endpoint, probe_timeout| async move {
                // A node that hangs must not get the request, because it could not be repeated elsewhere.
                let probed = match self.cluster_id.get() {
                    Some(_) => {
                        let alive = self.request_json(
                            endpoint,
                            &Method::GET,
                            "/livez",
                            None,
                            None,
                            probe_timeout,
                        );
                        alive.await.map(drop)
                    }
                    None => self.fetch_own_view(endpoint, probe_timeout).await.map(drop),
                };
                match probed {
                    Err(RequestError::Broken(why) | RequestError::NotSent(why)) => {
                        Err(RequestError::NotSent(why))
                    }
                    Err(RequestError::Refused(it)) if it.is_from_stranger() => {
                        Err(RequestError::Refused(it))
                    }
                    _ => self.request_json(endpoint, method, path, body, None, limit).await,
                }
            });
        operated.await
    }

    /// The view from this address, if it is in the cluster of the earlier ones.
    async fn fetch_own_view(
        &self,
        endpoint: &str,
        limit: Duration,
    ) -> Result<(ClusterView, Value), RequestError> {
        let (view, said) = self.request_view(endpoint, limit).await?;
        match self.pin_cluster(&view) {
            true => Ok((view, said)),
            false => Err(RequestError::NotSent("it belongs to another cluster".to_owned())),
        }
    }

    /// The view from the first address that has one. All further requests are for its cluster.
    pub(crate) async fn fetch_any_view(&self) -> Result<(ClusterView, Value), Failure> {
        let is_refused = &AtomicBool::new(false);
        let described =
            self.try_endpoints(RetryPolicy::UntilAnswered, |endpoint, limit| async move {
                let fetched = self.fetch_own_view(endpoint, limit).await;
                fetched.map_err(|request_error| match request_error {
                    RequestError::Refused(refusal) if refusal.missing_scope.is_some() => {
                        RequestError::Refused(self.name_scope_of_purpose(refusal))
                    }
                    // The address may be outdated, and the next one accept the key.
                    _ => {
                        is_refused.fetch_or(
                            request_error
                                .refusal_of_service()
                                .is_some_and(|it| it.status.is_client_error()),
                            Ordering::Relaxed,
                        );
                        RequestError::NotSent(request_error.reason())
                    }
                })
            });
        let found = described.await.map_err(|error| match error {
            RequestError::NotSent(why) if is_refused.load(Ordering::Relaxed) => {
                Failure { exit_code: FAILED, message: format!("the request is refused\n{why}") }
            }
            error => error.into_failure(self.guessing),
        })?;
        // Not only at the change itself: the command plans it, or finds it needless, from what it reads.
        if self.purpose.is_some() {
            self.cross_check_cluster(self.timeout).await?;
        }
        Ok(found)
    }

    fn name_scope_of_purpose(&self, refusal: Refusal) -> Refusal {
        let Some(scopes) = self.purpose.and_then(Route::scopes) else { return refusal };
        let detail = Denial::NeedsScope(scopes).detail();
        Refusal { detail, missing_scope: scopes.least().next(), ..refusal }
    }

    /// The leader's view if the leader can be reached, otherwise that of the first address that
    /// has one.
    pub(crate) async fn fetch_leader_view(&self) -> Result<(ClusterView, Value), Failure> {
        let (view, said) = self.fetch_any_view().await?;
        if view.leader == Some(view.node) {
            return Ok((view, said));
        }
        let leader = view.members.iter().find(|member| Some(member.id) == view.leader);
        let Some(http) = leader.and_then(|leader| leader.http.as_deref()) else {
            return Ok((view, said));
        };
        match self.fetch_view(http, self.timeout.min(ATTEMPT_TIMEOUT)).await {
            // Seen from here, the leader's address may belong to another cluster.
            Ok((its, said)) if its.may_be_in_cluster_of(&view) && self.pin_cluster(&its) => {
                Ok((its, said))
            }
            Ok(_) | Err(_) => Ok((view, said)),
        }
    }

    /// The highest commit index that this view or any endpoint knows. A view that is not the
    /// leader's may come from an empty or isolated node.
    ///
    /// # Errors
    /// If the endpoints are in several clusters: the index of one means nothing in another.
    pub(crate) async fn fetch_commit_index(&self, view: &ClusterView) -> Result<u64, Failure> {
        if view.is_leader() {
            return Ok(view.commit_index);
        }
        let limit = self.timeout.min(ATTEMPT_TIMEOUT);
        let views = self.endpoints.iter().map(|it| self.fetch_view(it.as_str(), limit));
        let answers = join_all(views).await;
        let views = answers.iter().flatten().map(|(its, _)| its).chain([view]);
        // An empty node has no cluster yet.
        let views: Vec<_> = views.filter(|its| its.commit_index > 0).collect();
        let fits = |one: &&ClusterView| {
            self.pin_cluster(one) && views.iter().all(|other| one.may_be_in_cluster_of(other))
        };
        if !views.iter().all(fits) {
            let message = "the endpoints belong to different clusters: name only nodes of one \
                in --endpoints";
            return Err(Failure { exit_code: FAILED, message: message.to_owned() });
        }
        Ok(views.iter().map(|its| its.commit_index).max().unwrap_or(0))
    }
}

/// Advice about a write that may have been carried out. Under a new key, a score could count twice.
fn unknown_outcome_failure(key: &str, why: &str) -> Failure {
    let message = format!(
        "{why}\nThe outcome is unknown. You can safely repeat the command; if it is `submit`, do so \
         soon, while the cluster keeps the key, and add {}",
        advice::option("--idempotency-key", key)
    );
    Failure { exit_code: FAILED, message }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// The addresses that one request asks, each with its seconds, while some are silent.
    async fn ask(client: &Client, policy: RetryPolicy, silent: &str) -> String {
        let mut asked = Vec::new();
        let answer = client.try_endpoints(policy, |endpoint, limit| {
            let host = &endpoint[..1];
            asked.push(format!("{host}{}", limit.as_secs()));
            let error = silent.contains(host).then(|| RequestError::Broken(String::new()));
            std::future::ready(error.map_or(Ok(()), Err))
        });
        drop(answer.await);
        asked.join(" ")
    }

    #[tokio::test]
    async fn request_after_failover_begins_with_address_that_answered_last() {
        use RetryPolicy::{UntilAccepted, UntilAnswered};
        let endpoints = ["a:1", "b:1", "c:1"].map(|it| it.parse().unwrap());
        let client = Client::new(endpoints.into(), Duration::from_secs(8), false, None, None);
        for (policy, silent, expected) in [
            (UntilAnswered, "a", "a2 b2"),
            (UntilAnswered, "a", "b2"),
            (UntilAnswered, "abc", "b2 c6 a2"),
            (UntilAnswered, "bc", "b2 c6 a2"),
            // A request that may have been carried out is not repeated, but the next goes elsewhere.
            (UntilAccepted, "a", "a2"),
            (UntilAccepted, "a", "b2"),
        ] {
            assert_eq!(ask(&client.for_any_cluster(), policy, silent).await, expected);
        }
        let with_leader = client.with_first_endpoint("l:1".parse().unwrap());
        assert_eq!(ask(&with_leader, UntilAnswered, "l").await, "l2 b2");
    }

    #[tokio::test]
    async fn lost_write_response_advises_retry_with_same_key() {
        let loses = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // The client's end of a connection refuses others, and no other test gets its port.
        let spare = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let is_down = TcpStream::connect(spare.local_addr().unwrap()).await.unwrap();
        let endpoints = [loses.local_addr(), is_down.local_addr()].map(|it| it.unwrap().into());
        let client = Client::new(endpoints.into(), Duration::from_secs(20), false, None, None);
        client.cluster_id.set("a".parse().unwrap()).unwrap();
        let body = Value::Null;
        let (method, key) = (Method::POST, Some("key-7"));
        let asked = client.request(&method, "/v1/boards/b/scores", Some(&body), key);
        let lose = async {
            let (mut connection, _) = loses.accept().await.unwrap();
            let mut first = [0];
            tokio::io::AsyncReadExt::read_exact(&mut connection, &mut first).await.unwrap();
        };
        let (failure, ()) = tokio::join!(asked, lose);
        let message = failure.unwrap_err().message;
        assert!(message.contains("--idempotency-key key-7"), "{message}");
    }
}
