use futures_util::FutureExt as _;
use tokio::runtime::Handle;
use tokio::task::unconstrained;

/// Store this in the state machine. In `try_apply`, for instance, call
/// `self.executor.wait_for(self.database.execute(command))?`.
#[derive(Clone)]
pub enum Executor {
    Runtime(Handle),
    /// It has one thread, so nothing could wake a future meanwhile.
    Simulation,
}

impl Executor {
    /// Blocks this thread until `work` is done.
    pub fn wait_for<T>(&self, work: impl Future<Output = T>) -> T {
        match self {
            Self::Runtime(runtime) => runtime.block_on(work),
            Self::Simulation => {
                unconstrained(work).now_or_never().expect("the stand-in never waits")
            }
        }
    }
}
