//! Work that runs on the leader only.

use std::time::Duration;

use raft_core::{RoleKind, Term};
use raft_state_machine::StateMachine;

use crate::api::handle::{Consistency, RaftHandle};
use crate::status::NodeStatus;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl<S: StateMachine> RaftHandle<S> {
    /// Starts `duty` once in each term in which this node leads, after the node has applied all that
    /// earlier leaders have committed. Drops it when the node learns that it leads no more. Returns
    /// when the node has stopped.
    ///
    /// A leader can be deposed before it knows, so for a moment two nodes may run the duty:
    /// see [the guide](crate::guide#a-leaders-duties).
    #[doc(alias = "singleton")]
    pub async fn while_leading<F: Future<Output = ()>>(&self, mut duty: impl FnMut(Term) -> F) {
        let leads = |status: &NodeStatus| status.raft.role == RoleKind::Leader;
        let mut status = self.watch_status();
        loop {
            let Ok(term) = status.wait_for(leads).await.map(|it| it.raft.term) else { return };
            let work = async {
                while self.query(Consistency::Linearizable, |_| ()).await.is_err() {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                duty(term).await;
                std::future::pending().await
            };
            let has_stopped = tokio::select! {
                biased;
                end = status.wait_for(|it| !leads(it) || it.raft.term != term) => end.is_err(),
                never = work => never,
            };
            if has_stopped {
                return;
            }
        }
    }
}
