//! The thread pools of a node. Their size does not depend on the number of its groups.

use std::io;

use raft_core::NodeId;
use raft_env::pool::Pool;
use tokio::sync::oneshot;

use crate::common::traffic::Traffic;
use crate::error::StartError;

/// The sizes of the pools of a host. Each pool has one more thread for each job that blocks, so a
/// state machine that hangs stops only its own group.
const APPLY_THREADS: usize = 8;
const SNAPSHOT_THREADS: usize = 4;
const BLOCKING_THREADS: usize = 6;

/// Clones share the threads, which end with the last clone.
#[derive(Clone, Debug)]
pub(crate) struct Workers {
    pub(crate) apply: Pool,
    pub(crate) snapshots: Pool,
    /// The requests to which the writing of snapshots yields.
    pub(crate) traffic: Traffic,
    /// Starts and stops groups. It waits for the other pools, and they never wait for it.
    blocking: Pool,
}

impl Workers {
    pub(crate) fn for_one_group(id: NodeId) -> Result<Self, StartError> {
        Self::start(id, 1, Pool::fixed)
    }

    pub(crate) fn for_many_groups(id: NodeId) -> Result<Self, StartError> {
        Self::start(id, APPLY_THREADS, Pool::elastic)
    }

    fn start(
        id: NodeId,
        apply_threads: usize,
        start_pool: fn(String, usize) -> io::Result<Pool>,
    ) -> Result<Self, StartError> {
        let pool =
            |name, size| start_pool(format!("{name}-{id}"), size).map_err(StartError::Thread);
        let apply = pool("apply", apply_threads)?;
        let snapshots = pool("snapshots", SNAPSHOT_THREADS)?;
        let blocking = pool("blocking", BLOCKING_THREADS)?;
        Ok(Self { apply, snapshots, traffic: Traffic::default(), blocking })
    }

    /// Runs `work`, even if the future is dropped. Not on a thread of the runtime, because the
    /// runtime waits for its threads when it ends, and `work` may hang. `None` after a panic.
    pub(crate) fn spawn<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
        &self,
        work: F,
    ) -> impl Future<Output = Option<T>> + use<T, F> {
        let (done, outcome) = oneshot::channel();
        self.blocking.spawn(move || drop(done.send(work())));
        async { outcome.await.ok() }
    }

    /// Runs a step of a start.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
    ) -> Result<T, StartError> {
        let panicked = || Err(StartError::Thread(io::Error::other("it has panicked")));
        self.spawn(work).await.unwrap_or_else(panicked)
    }
}
