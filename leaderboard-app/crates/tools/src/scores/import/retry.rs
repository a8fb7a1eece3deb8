//! The patience of an import, which outlasts a restart of the cluster.

use std::time::Duration;

use tokio::time::Instant;

use crate::client::Client;
use crate::client::failover::RetryPolicy;
use crate::client::request_error::RequestError;
use crate::output::print_progress as tell;

/// How long an import waits for a cluster that does not answer.
const RETRY_TIMEOUT: Duration = Duration::from_mins(1);
const PAUSE: Duration = Duration::from_millis(200);

/// Repeats a request until a node has decided it. `ask` gets an address and a time limit.
pub(super) async fn until_answered<'a, T, F>(
    client: &'a Client,
    mut ask: impl FnMut(&'a str, Duration) -> F,
) -> Result<T, RequestError>
where
    F: Future<Output = Result<T, RequestError>>,
{
    let (policy, begin) = (RetryPolicy::UntilAnswered, Instant::now());
    let mut is_waiting = false;
    loop {
        match client.try_endpoints(policy, &mut ask).await {
            Err(error) if policy.should_retry(&error) && begin.elapsed() < RETRY_TIMEOUT => {
                if !std::mem::replace(&mut is_waiting, true) {
                    let (limit, why) = (RETRY_TIMEOUT.as_secs(), error.reason());
                    tell(&format!("waiting up to {limit} s for the cluster: {why}"));
                }
                tokio::time::sleep(PAUSE).await;
            }
            sent => return sent,
        }
    }
}
