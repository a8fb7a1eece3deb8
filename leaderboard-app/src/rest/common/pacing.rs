//! Pacing of lists of scores beside an import. The log is applied in order, and an import proposes one
//! part after the other. So while it runs, lists may have only a few parts' worth in the log, or each
//! part would wait behind hundreds of them.

use std::sync::Arc;
use std::time::Duration;

use leaderboard_app_http::queue::{Permit, Priority, Queue};
use leaderboard_app_state::log::command::SCORES_MAX;
use tokio::time::Instant;

use super::problem::{Code, Problem};
use super::request::Deadline;

/// The scores of lists that may be in progress beside an import.
const SCORES_BESIDE_IMPORT: usize = 4 * SCORES_MAX;

/// A list that has waited for so long goes ahead: the cluster is slow, and an import cannot change that.
/// It is longer than a busy cluster takes for all the lists that a balancer lets through at once.
const LIST_WAIT_MAX: Duration = Duration::from_millis(2500);

pub(crate) struct Pacing {
    /// Each running import has a clone.
    imports: Arc<()>,
    lists: Queue,
}

impl Pacing {
    pub(crate) fn new() -> Self {
        Self { imports: Arc::default(), lists: Queue::new(SCORES_BESIDE_IMPORT) }
    }

    /// Counts an import as running, until the result is dropped.
    pub(crate) fn begin_import(&self) -> Arc<()> {
        Arc::clone(&self.imports)
    }

    /// Delays a list while an import runs. Keep the result until the list is decided.
    pub(crate) async fn make_way_for_imports(
        &self,
        scores: usize,
        deadline: Deadline,
    ) -> Result<Option<Permit>, Problem> {
        if Arc::strong_count(&self.imports) == 1 {
            return Ok(None);
        }
        let until = Instant::now() + LIST_WAIT_MAX.min(deadline.remaining() / 2);
        match self.lists.acquire(scores, Priority::Begun, until).await {
            None if Instant::now() < until => {
                let detail = "The connection was closed while the scores waited for an import.";
                Err(Problem::retryable(Code::Overloaded, detail))
            }
            permit => Ok(permit),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use http::HeaderMap;

    use super::*;

    #[tokio::test]
    async fn lists_wait_only_while_an_import_runs() {
        let pacing = Pacing::new();
        let deadline = Deadline::from_headers(&HeaderMap::new(), Duration::from_mins(1)).unwrap();
        let list = || pacing.make_way_for_imports(SCORES_MAX, deadline).now_or_never();
        let import = pacing.begin_import();
        let _running = [(); 4].map(|()| list().unwrap().unwrap());
        assert!(list().is_none());
        drop(import);
        assert!(list().is_some());
    }
}
