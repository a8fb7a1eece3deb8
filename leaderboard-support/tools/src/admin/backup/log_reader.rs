//! Reads the log of a running cluster, from one endpoint for as long as that works.

use std::time::Duration;

use http::{Method, StatusCode};
use leaderboard_app_http::routes;
use leaderboard_app_state::model::{EntryId, LogBatch};

use crate::client::Client;
use crate::client::request_error::RequestError;
use crate::exit::{FAILED, Failure, REFUSED_FOR_SAFETY};

/// One node may lack entries that another has, and one address may lead to another cluster. A
/// balancer takes its nodes in turn.
const ATTEMPTS_MIN: usize = 6;
const PAUSE: Duration = Duration::from_millis(100);

/// After so long, another node gets the request.
const FIRST_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) enum ReadError {
    /// Another attempt may succeed.
    Unavailable(String),
    /// All attempts have met another cluster, or had their key refused.
    Refused(Failure),
}

pub(super) struct LogReader {
    client: Client,
    endpoint: usize,
}

impl LogReader {
    pub(super) fn new(client: &Client) -> Self {
        Self { client: client.with_pool_size(1), endpoint: 0 }
    }

    /// The entries after this one of this cluster. If no node has them any more, or without `after`,
    /// the batch begins at the end of the log.
    pub(super) async fn read(
        &mut self,
        after: Option<(u128, EntryId)>,
        is_current: bool,
    ) -> Result<LogBatch, ReadError> {
        let (mut later, mut error) = (None, None);
        let (mut left, mut limit) = (self.client.endpoints.len().max(ATTEMPTS_MIN), FIRST_TIMEOUT);
        loop {
            match self.ask(after, is_current, limit).await {
                Ok(batch) if after.is_none_or(|it| it.1 == batch.previous) => return Ok(batch),
                Ok(batch) => later = Some(batch),
                Err(ReadError::Refused(_)) if error.is_some() => {}
                Err(why) => error = Some(why),
            }
            self.endpoint = (self.endpoint + 1) % self.client.endpoints.len();
            (left, limit) = (left - 1, self.client.timeout);
            if left == 0 {
                return later
                    .ok_or_else(|| error.expect("each attempt has left a batch or an error"));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn ask(
        &self,
        after: Option<(u128, EntryId)>,
        is_current: bool,
        limit: Duration,
    ) -> Result<LogBatch, ReadError> {
        let (client, path) = match after {
            None => (self.client.clone(), "/v1/log".to_owned()),
            Some((id, last)) => (
                self.client.for_cluster(id),
                format!("/v1/log?after={}&current={is_current}", last.index),
            ),
        };
        let endpoint = client.endpoints[self.endpoint].as_str();
        let unavailable = |why: String| ReadError::Unavailable(format!("{endpoint}: {why}"));
        let refused = |exit_code, why: &str| {
            ReadError::Refused(Failure { exit_code, message: format!("{endpoint} {why}") })
        };
        let other_cluster = || {
            refused(
                REFUSED_FOR_SAFETY,
                "has the log of another cluster than this archive. Correct --endpoints; a new or restored cluster needs a new archive",
            )
        };
        let answer = client.request_raw(endpoint, &Method::GET, &path, None, None, limit).await;
        let bytes = answer.map_err(|error| match error {
            RequestError::Refused(it) if it.code == "wrong_cluster" => other_cluster(),
            RequestError::Refused(it) if matches!(it.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                let scopes = routes::READ_LOG.scopes().expect("the log has all data");
                refused(FAILED, &format!("needs an API key with the scope {scopes} in LEADERBOARD_API_KEY: `leaderboard key new` makes one"))
            }
            other => unavailable(other.reason()),
        })?;
        let batch = LogBatch::read(&mut &*bytes).map_err(|why| unavailable(why.to_string()))?;
        if after.is_none_or(|it| may_continue(it, &batch)) {
            Ok(batch)
        } else {
            Err(other_cluster())
        }
    }
}

/// Two restores of one backup have the same id, and so has a lone node that has lost entries.
fn may_continue((cluster, last): (u128, EntryId), batch: &LogBatch) -> bool {
    let EntryId { index, term, time_ms } = batch.previous;
    cluster == batch.cluster
        && (batch.previous == last
            || index > last.index && term >= last.term && time_ms >= last.time_ms)
}
