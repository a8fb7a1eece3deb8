//! What an operator sees and does at a node whose state machine may be typed, or wrap a typed one.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::NodeId;
use raft_state_machine::StateMachine;
use tokio::time::timeout_at;

use super::comparison::Comparison;
use super::local::NodeLocal;
use crate::api::handle::{RaftHandle, deadline_in};
use crate::inbox::admin::OrderError;
use crate::version_rule::holders::HoldReason;

impl<S: StateMachine> RaftHandle<S> {
    pub(crate) fn version_if_typed(&self) -> Option<u32> {
        NodeLocal::find(self.shared()).map(|it| *it.version.borrow())
    }

    pub(crate) fn release_version_if_typed(&self) -> Option<u32> {
        NodeLocal::find(self.shared()).map(|it| it.release_version)
    }

    pub(crate) fn version_holders_if_typed(&self) -> BTreeMap<NodeId, HoldReason> {
        NodeLocal::find(self.shared()).map_or_default(|it| it.version_holders.borrow().clone())
    }

    pub(crate) fn comparison_if_typed(&self) -> Option<Comparison> {
        NodeLocal::find(self.shared()).map(|it| it.comparison.borrow().clone())
    }

    pub(crate) async fn accept_replay_if_typed(&self, timeout: Duration) -> Result<(), OrderError> {
        let (link, deadline) = (&self.shared().requests.link, deadline_in(timeout));
        if link.replay_differs().is_none() {
            return Ok(());
        }
        self.shared().admin_requests.accept_replay(deadline).await?;
        if link.replay_differs().is_some() {
            return Err(OrderError::NoSnapshot("this node cannot take one of its present state"));
        }
        if let Some(local) = NodeLocal::find(self.shared()) {
            let mut comparison = local.comparison.clone();
            let ended = comparison.wait_for(|it| it.replay_differs.is_none());
            let _ = timeout_at(deadline, ended).await;
        }
        Ok(())
    }
}
