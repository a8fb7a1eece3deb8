//! Pacing of changes whose bytes do not tell what they cost. The log is applied in order, so what
//! one request puts there holds up all later ones.
//!
//! - A command that **visits all boards** pays for their rankings, and is followed by a pause as long
//!   as it took. So those of one node get at most half of the time, however many wait.
//! - An **import** proposes one part after the other. While it runs, lists of scores may have only a few
//!   parts' worth in the log, or each part would wait behind hundreds of them.
//!
//! An index from players to boards would make bans quick, but every score would pay for it.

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

/// A command that took longer for each ranking has waited for something else, such as a slow disk.
const RANKING_TIME_MAX: Duration = Duration::from_micros(3);

/// How long a command of unknown outcome keeps its places while the node has no leader.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(1);

/// The scores of lists that may be in progress beside an import.
const SCORES_BESIDE_IMPORT: usize = 4 * SCORES_MAX;

/// A list that has waited for so long goes ahead: the cluster is slow, and an import cannot change that.
/// It is longer than a busy cluster takes for all the lists that a balancer lets through at once.
const LIST_WAIT_MAX: Duration = Duration::from_millis(2500);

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
    pause_max: Duration,
    is_decided: bool,
    permit: Option<Permit>,
}

impl Pacing {
    pub(crate) fn new(raft: RaftHandle<Leaderboard>) -> Self {
        let rankings_max = sim::knob("rankings visited at once", VISITED_RANKINGS_MAX, 1);
        Self {
            raft,
            ranking_count: AtomicUsize::new(VISITED_RANKINGS_MAX),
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
        let (raft, pause_max) = (self.raft.clone(), RANKING_TIME_MAX.mul_f64(rankings as f64));
        Ok(VisitPass(Box::new(Visit {
            raft,
            begun: Instant::now(),
            pause_max,
            is_decided: false,
            permit,
        })))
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

impl VisitPass {
    pub(crate) const fn mark_decided(&mut self) {
        self.0.is_decided = true;
    }
}

impl Drop for VisitPass {
    fn drop(&mut self) {
        let Visit { begun, pause_max, is_decided, .. } = *self.0;
        let (raft, permit) = (self.0.raft.clone(), self.0.permit.take());
        tokio::spawn(async move {
            if !is_decided {
                // Its request has ended, but it may still be in the log.
                drop(raft.read_within(Consistency::Linearizable, BARRIER_TIMEOUT).await);
            }
            sleep(begun.elapsed().min(pause_max)).await;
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
            let _running = [(); 4].map(|()| list().unwrap().unwrap());
            assert!(list().is_none());
            drop(import);
            assert!(list().is_some());
        })
        .await;
    }
}
