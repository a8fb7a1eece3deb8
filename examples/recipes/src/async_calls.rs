use futures_util::FutureExt as _;
use tokio::runtime::Handle;

/// Blocks this thread until `work` is done. In `try_apply`, for instance:
/// `wait_for(&self.runtime, self.database.execute(command))?`.
pub fn wait_for<T>(runtime: &Handle, work: impl Future<Output = T>) -> T {
    if raft_env::is_simulated() {
        // A simulation has one thread, so nothing could wake the future.
        let work = tokio::task::unconstrained(work);
        return work.now_or_never().expect("a simulation needs a database that answers at once");
    }
    runtime.block_on(work)
}
