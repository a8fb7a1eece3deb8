//! The cluster that a command acts on. An outdated address may lead to a node of another one.
//!
//! A command changes only the first cluster that names itself, and not even that one if as many
//! endpoints answer for another. No majority is needed, because one endpoint that works must be enough.
//! The same holds for the cluster that a backup, an archive or an export copies.
//!
//! An address that has hung is still asked if its answer could decide which cluster that is. So it
//! can delay the first change twice by `CROSS_CHECK_TIMEOUT`: once while the cluster is chosen, and
//! once in the cross-check.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{FuturesOrdered, FuturesUnordered};
use http::{HeaderValue, Request};
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::first_probe::PROBE_TARGET;
use leaderboard_app_http::headers::RAFT_CLUSTER;
use tokio::time::{Instant, timeout_at};

use super::request_error::RequestError;
use super::view::ClusterView;
use super::{Client, with_timeout};
use crate::exit::{FAILED, Failure};

/// How long endpoints that hang can delay the first change of a command.
const CROSS_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

impl Client {
    /// The same client, for a look at an address that may belong to another cluster.
    pub(crate) fn for_any_cluster(&self) -> Self {
        Self {
            cluster_id: Arc::default(),
            cross_check: Arc::default(),
            latest_index: Arc::default(),
            ..self.clone()
        }
    }

    /// The same client, for the cluster with this id only.
    pub(crate) fn for_cluster(&self, id: u128) -> Self {
        let id = HeaderValue::try_from(format!("{id:032x}")).expect("hexadecimal digits");
        Self { cluster_id: Arc::new(id.into()), ..self.for_any_cluster() }
    }

    /// Keeps to the cluster of this view, unless it has one already. False if that is another one.
    pub(super) fn pin_cluster(&self, view: &ClusterView) -> bool {
        // An empty node has no cluster yet.
        let id = view.cluster_id.as_deref().filter(|_| view.commit_index > 0);
        let Some(id) = id.and_then(|id| HeaderValue::from_str(id).ok()) else { return true };
        match view.is_unconfirmed {
            // A balancer would pass on requests that name the cluster, although it may be a stranger.
            true => self.cluster_id.get().is_none_or(|own| *own == id),
            false => *self.cluster_id.get_or_init(|| id.clone()) == id,
        }
    }

    /// Keeps to the cluster at this address, if it has one, so that a write which fails there does
    /// not go on to another cluster.
    pub(super) async fn learn_cluster(
        &self,
        endpoint: &str,
        limit: Duration,
    ) -> Result<(), RequestError> {
        let found = self.unless_hung(endpoint, limit, self.fetch_cluster_id(endpoint)).await;
        let found = found.map_err(|error| match error {
            RequestError::Broken(why) => RequestError::NotSent(why),
            error => error,
        });
        if let Some(id) = found? {
            self.cluster_id.get_or_init(|| id);
        }
        Ok(())
    }

    /// Precedes each attempt to copy the data at this address. A copy of the wrong cluster looks
    /// whole, and is found out only when it is needed.
    pub(crate) async fn check_cluster_to_copy(
        &self,
        endpoint: &str,
        limit: Duration,
    ) -> Result<(), RequestError> {
        if self.endpoints.len() > 1 && self.cluster_id.get().is_none() {
            self.learn_cluster(endpoint, limit).await?;
        }
        self.cross_check_cluster(limit).await.map_err(RequestError::Failed)
    }

    /// Keeps to the cluster of the first address that earlier requests have left: a read may have gone
    /// on to an endpoint of another cluster, and a write must not follow it.
    pub(super) async fn learn_cluster_of_skipped_endpoints(&self) {
        if self.cluster_id.get().is_some() {
            return;
        }
        let limit = self.timeout.min(CROSS_CHECK_TIMEOUT);
        let mut probes = FuturesOrdered::new();
        for earlier in &self.endpoints[..self.current_place()] {
            // Also if it has hung: to miss its answer could send the write to another cluster.
            probes.push_back(with_timeout(limit, self.fetch_cluster_id(earlier.as_str())));
        }
        while let Some(found) = probes.next().await {
            // If it is silent, the next one decides.
            if let Ok(Some(id)) = found {
                self.cluster_id.get_or_init(|| id);
                return;
            }
        }
    }

    /// `None` for an empty node, and for a balancer that is not sure of its cluster.
    async fn fetch_cluster_id(&self, endpoint: &str) -> Result<Option<HeaderValue>, RequestError> {
        let answer = self.send(endpoint, PROBE_TARGET, Request::builder(), Bytes::new()).await?;
        Ok(answer.headers().get(RAFT_CLUSTER).filter(|id| *id != "unconfirmed").cloned())
    }

    /// Fails if as many endpoints answer for another cluster as for this client's. Once it has passed,
    /// it asks no more, so that a command does not stop halfway.
    pub(super) async fn cross_check_cluster(&self, limit: Duration) -> Result<(), Failure> {
        if let Some(own) = self.cluster_id.get()
            && self.given_endpoints.len() > 1
        {
            self.cross_check.get_or_try_init(|| self.compare_endpoints(own, limit)).await?;
        }
        Ok(())
    }

    async fn compare_endpoints(&self, own: &HeaderValue, limit: Duration) -> Result<(), Failure> {
        let deadline = Instant::now() + limit.min(CROSS_CHECK_TIMEOUT);
        // The probe needs no key, and a stranger should not get it.
        let client = &Self { key: None, ..self.for_any_cluster() };
        let mut probes = FuturesUnordered::new();
        for endpoint in BTreeSet::from_iter(self.given_endpoints.iter().map(NodeAddress::as_str)) {
            probes.push(async move { (endpoint, client.fetch_cluster_id(endpoint).await) });
        }
        let mut ours = Vec::new();
        let mut others: BTreeMap<HeaderValue, Vec<&str>> = BTreeMap::new();
        while let Ok(Some((endpoint, answer))) = timeout_at(deadline, probes.next()).await {
            match answer {
                Ok(Some(id)) if id == own => ours.push(endpoint),
                Ok(Some(id)) => others.entry(id).or_default().push(endpoint),
                Ok(None) | Err(_) => {}
            }
            let most_of_another = others.values().map(Vec::len).max().unwrap_or(0);
            if most_of_another + probes.len() < ours.len() {
                return Ok(()); // The missing answers cannot change that.
            }
        }
        match others.into_values().find(|theirs| theirs.len() >= ours.len()) {
            Some(theirs) => Err(rival_cluster_failure(theirs)),
            None => Ok(()),
        }
    }
}

fn rival_cluster_failure(mut theirs: Vec<&str>) -> Failure {
    theirs.sort_unstable();
    let message = format!(
        "the endpoints belong to different clusters: the first that has answered is not in the \
         cluster of {}. Name only nodes of one cluster in --endpoints",
        theirs.join(", ")
    );
    Failure { exit_code: FAILED, message }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// The head of the first request that arrives whole.
    async fn receive_head(listener: &TcpListener) -> String {
        loop {
            let (connection, _) = listener.accept().await.unwrap();
            let (mut reader, mut head) = (BufReader::new(connection), String::new());
            while let Ok(1..) = reader.read_line(&mut head).await {
                if head.ends_with("\r\n\r\n") {
                    return head;
                }
            }
        }
    }

    /// It asks every endpoint, even an outdated one that the command would never have used.
    #[tokio::test]
    async fn cross_check_by_client_with_key_sends_no_key() {
        let stranger = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoints = vec![stranger.local_addr().unwrap().into()];
        let key = Some("secret".parse().unwrap());
        let client = Client::new(endpoints, CROSS_CHECK_TIMEOUT, false, key, None);
        let own = HeaderValue::from_static("a");
        let checks = async {
            // On a busy machine, a check may time out before it has sent its probe.
            for _ in 0..60 {
                client.compare_endpoints(&own, CROSS_CHECK_TIMEOUT).await.unwrap();
            }
        };
        let head = tokio::select! {
            head = receive_head(&stranger) => head,
            () = checks => panic!("no probe has arrived"),
        };
        assert!(head.contains(PROBE_TARGET) && !head.contains("secret"), "{head}");
    }
}
