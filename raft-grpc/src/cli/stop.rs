//! The signals that stop a process.

use std::io;
use std::pin::pin;

use raft_state_machine::StateMachine;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::api::group::NodeTask;
use crate::api::handle::RaftHandle;
use crate::error::Fatal;

/// Graceful shutdown: the request to stop this process. Its clones share that request.
///
/// ```no_run
/// # async fn example<S: raft_grpc::StateMachine>(config: raft_grpc::NodeConfig, machine: S)
/// # -> Result<(), raft_grpc::cli::BoxError> {
/// let stop = raft_grpc::cli::Stop::on_signals()?; // First, so that no signal is missed.
/// let (node, task) = raft_grpc::start(config, machine).await?;
/// stop.supervise(&node, task).await?;
/// # Ok(())
/// # }
/// ```
#[doc(alias("signal", "SIGTERM", "ctrl_c"))]
#[derive(Clone, Debug)]
pub struct Stop(CancellationToken);

impl Stop {
    /// Listens for signals from now on. The first SIGTERM or SIGINT requests the stop. Must run
    /// inside a tokio runtime.
    ///
    /// A further signal never cuts the stop short, because wrappers such as `npm start` and `sudo`
    /// often deliver two for one request. Only SIGKILL ends the process at once.
    ///
    /// SIGHUP is ignored. It arrives when a terminal closes, or when files should be read again, which
    /// happens automatically. If it ended the process, a supervisor would not restart the service,
    /// because it would take that for an intended end.
    ///
    /// # Errors
    /// If the system does not let this process listen for signals.
    pub fn on_signals() -> io::Result<Self> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let stop = Self(CancellationToken::new());
        let asked = stop.clone();
        tokio::spawn(async move {
            loop {
                let name = tokio::select! {
                    _ = terminate.recv() => "SIGTERM",
                    _ = interrupt.recv() => "SIGINT",
                    _ = hangup.recv() => {
                        tracing::info!("SIGHUP is ignored: SIGTERM stops this process");
                        continue;
                    }
                };
                if asked.is_requested() {
                    let pid = std::process::id();
                    tracing::warn!(
                        "{name} is ignored while stopping: `kill -9 {pid}` forces the end"
                    );
                } else {
                    asked.request(name);
                }
            }
        });
        Ok(stop)
    }

    /// Also requests the stop when standard input ends. So a child does not outlive the parent that
    /// holds its pipe, even if that parent is killed.
    pub fn also_at_end_of_stdin(&self) {
        let asked = self.clone();
        // A thread, because a read of standard input cannot be cancelled: it ends with the process.
        std::thread::spawn(move || {
            let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
            asked.request("the end of standard input");
        });
    }

    /// Resolves once the stop is requested. It fits `with_graceful_shutdown` of axum, and
    /// `serve_with_shutdown` of tonic.
    pub fn requested(&self) -> impl Future<Output = ()> + Send + use<> {
        self.0.clone().cancelled_owned()
    }

    /// [Waits](NodeTask::wait) for the end of a node, and [shuts it down](RaftHandle::shutdown) once
    /// the stop is requested.
    ///
    /// # Errors
    /// The reason why the node had to stop.
    pub async fn supervise<S: StateMachine>(
        &self,
        node: &RaftHandle<S>,
        task: NodeTask,
    ) -> Result<(), Fatal> {
        let mut ended = pin!(task.wait());
        tokio::select! {
            ended = &mut ended => return ended,
            () = self.requested() => node.shutdown().await,
        }
        ended.await
    }

    pub(super) fn is_requested(&self) -> bool {
        self.0.is_cancelled()
    }

    /// A stop that this one requests too, but not the other way round.
    pub(super) fn child(&self) -> Self {
        Self(self.0.child_token())
    }

    pub(super) fn request(&self, cause: &str) {
        if !self.is_requested() {
            tracing::info!("stopping because of {cause}");
            self.0.cancel();
        }
    }
}
