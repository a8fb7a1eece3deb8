//! Pacing of changes whose bytes do not tell what they cost. The log is applied in order, so what
//! one request puts there holds up all later ones.
//!
//! - A command that **visits all boards** pays for their rankings, and is followed by a pause as long
//!   as it took. So such commands get at most half of the time, however many wait.
//! - An **import** proposes one part after the other. While it runs, lists of scores may have only a few
//!   parts' worth in the log, or each part would wait behind hundreds of them.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use leaderboard_app_http::queue::{Permit, Priority, Queue};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::SCORES_MAX;
use raft_env::sim;
use raft_grpc::{Consistency, RaftHandle};
use tokio::time::{Instant, sleep};

use super::problem::{Code, Problem};
use super::request::Deadline;

/// The commands in progress may visit so many rankings together, which takes about 15 ms. One that
/// visits more runs alone.
const VISITED_RANKINGS_MAX: usize = 20_000;

/// A command that took longer has waited for something else, such as an election.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The scores of lists that may be in progress beside an import.
const SCORES_BESIDE_IMPORT: usize = 8 * SCORES_MAX;

/// A list that has waited for so long goes ahead: the cluster is slow, and an import cannot change that.
const LIST_WAIT_MAX: Duration = Duration::from_secs(1);

pub(crate) struct Pacing {
    raft: RaftHandle<Leaderboard>,
    ranking_count: AtomicUsize,
    visits: Queue,
    /// Each running import has a clone.
    imports: Arc<()>,
    lists: Queue,
}

/// The permission to visit all boards. Its places come back some time after it is dropped.
pub(crate) struct VisitPass(Box<Visit>);

struct Visit {
    raft: RaftHandle<Leaderboard>,
    begun: Instant,
    permit: Option<Permit>,
}

impl Pacing {
    pub(crate) fn new(raft: RaftHandle<Leaderboard>) -> Self {
        let rankings_max = sim::knob("rankings visited at once", VISITED_RANKINGS_MAX, 1);
        Self {
            raft,
            ranking_count: AtomicUsize::new(usize::MAX),
            visits: Queue::new(rankings_max),
            imports: Arc::default(),
            lists: Queue::new(SCORES_BESIDE_IMPORT),
        }
    }

    pub(crate) fn set_ranking_count(&self, count: usize) {
        self.ranking_count.store(count, Relaxed);
    }

    pub(crate) async fn admit_visit(&self, deadline: Deadline) -> Result<VisitPass, Problem> {
        let rankings = self.ranking_count.load(Relaxed).max(1);
        let permit = self.visits.acquire(rankings, Priority::New, deadline.wait_end()).await;
        if permit.is_none() {
            let detail = "Too many changes of a player on all boards are waiting at this node; \
                send fewer at once, and try again in a second.";
            return Err(Problem::retryable(Code::Overloaded, detail));
        }
        Ok(VisitPass(Box::new(Visit { raft: self.raft.clone(), begun: Instant::now(), permit })))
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
    ) -> Option<Permit> {
        if Arc::strong_count(&self.imports) == 1 {
            return None;
        }
        let until = Instant::now() + LIST_WAIT_MAX.min(deadline.remaining() / 4);
        self.lists.acquire(scores, Priority::Begun, until).await
    }
}

impl Drop for VisitPass {
    fn drop(&mut self) {
        let (raft, begun, permit) = (self.0.raft.clone(), self.0.begun, self.0.permit.take());
        tokio::spawn(async move {
            // A request that has timed out may have left its command in the log.
            drop(raft.read_within(Consistency::Linearizable, PAUSE_MAX).await);
            sleep(begun.elapsed().min(PAUSE_MAX)).await;
            drop(permit);
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use http::HeaderMap;
    use raft_grpc::{LocalCluster, NodeId};

    use super::*;

    async fn with_pacing(test: impl AsyncFnOnce(Pacing, Deadline)) {
        let directory = tempfile::tempdir().unwrap();
        let cluster = LocalCluster::start(directory.path(), 1, |_| Leaderboard::default());
        let cluster = cluster.await.unwrap();
        let deadline = Deadline::from_headers(&HeaderMap::new(), Duration::from_secs(60)).unwrap();
        test(Pacing::new(cluster.node(NodeId::new(1).unwrap())), deadline).await;
        cluster.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn visits_of_many_rankings_run_alone_with_a_pause_and_those_of_few_together() {
        with_pacing(async |pacing, deadline| {
            const TOOK: Duration = Duration::from_millis(20);
            pacing.set_ranking_count(10 * VISITED_RANKINGS_MAX);
            let mut first = pacing.admit_visit(deadline).await.unwrap();
            assert!(pacing.admit_visit(deadline).now_or_never().is_none());
            let end = Instant::now();
            first.0.begun -= TOOK;
            drop(first);
            pacing.set_ranking_count(100);
            let mut passes = vec![pacing.admit_visit(deadline).await.unwrap()];
            assert!(end.elapsed() >= TOOK);
            passes.extend(
                (0..100).map(|_| pacing.admit_visit(deadline).now_or_never().unwrap().unwrap()),
            );
        })
        .await;
    }

    #[tokio::test]
    async fn lists_wait_only_while_an_import_runs() {
        with_pacing(async |pacing, deadline| {
            let list = || pacing.make_way_for_imports(SCORES_MAX, deadline).now_or_never();
            let import = pacing.begin_import();
            let _running = [(); 8].map(|()| list().unwrap());
            assert!(list().is_none());
            drop(import);
            assert!(list().is_some());
        })
        .await;
    }
}
