//! A supervisor that restarts a host with a new disk whenever one of its groups has ended. **A host
//! that was once told of an older lineage never runs the younger one again.**

use std::time::Duration;

use raft_grpc::{GroupId, NodeId, RoleKind, StateMachine};

use super::SimHosts;
use super::faults::HostFault;

/// Long enough for a lone initial member to wait for callers, and to elect itself.
const BOOT: Duration = Duration::from_millis(3500);

impl<S: StateMachine> SimHosts<S> {
    /// Restarts the host until the operator comes. `groups` are those that it tries to bootstrap.
    /// Unless it `can_ask` the others, it is cut off in some boots, so that no host tells it again.
    pub(super) async fn supervise(&self, id: NodeId, groups: &[GroupId], can_ask: bool) {
        let troubles = self.host(id).troubles();
        for _ in 0..self.random_in(1..3) {
            // A lone initial member of group 0 does not end, but waits to be added.
            let is_refused = |&group: &GroupId| {
                let status = self.status(id, group);
                troubles.refused.borrow().contains(&group)
                    || status.is_some_and(|it| {
                        it.joining.is_some() && it.raft.membership.voters() == [id]
                    })
            };
            let refused: Vec<GroupId> = groups.iter().copied().filter(is_refused).collect();
            if refused.is_empty() && !troubles.has_failed.get() {
                return;
            }
            if self.random_in(0..2) == 0 {
                self.machine(id).power_off();
            }
            if !can_ask && self.random_in(0..3) > 0 {
                self.inject(id, HostFault::CutOff);
            }
            self.restart(id);
            let leads = |group: &&GroupId| {
                self.status(id, **group).is_some_and(|it| it.raft.role == RoleKind::Leader)
            };
            let forked = || refused.iter().find(leads);
            self.world.timeout(BOOT, self.world.until(|| forked().is_some())).await;
            if let Some(group) = forked() {
                self.fail(&format!(
                    "{id} was told of an older {group}, and runs the younger again"
                ));
            }
            self.world.heal();
        }
    }
}
