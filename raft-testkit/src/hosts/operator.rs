//! What an operator does with groups. Each step is repeated until it succeeds, so faults may come
//! in between, as long as they end.

use std::convert::Infallible;

use raft_grpc::{Consistency, GroupConfig, GroupId, Host, NodeId, StateMachine};

use super::SimHosts;
use super::admin_calls::AdminCall;

impl<S: StateMachine> SimHosts<S> {
    /// Bootstraps a group on these hosts, one after the other, and waits until it serves reads.
    ///
    /// # Panics
    /// If that takes more than a minute.
    pub async fn found(&self, group: GroupId, members: &[NodeId]) {
        tracing::info!("{group} is bootstrapped by {members:?}");
        self.program.initial_members.borrow_mut().insert(group, members.to_vec());
        self.voters.borrow_mut().insert(group, members.to_vec());
        for &id in members {
            self.host(id).assign(group, GroupConfig::found(members.iter().copied()));
            // Sometimes the others have to wait for the next one.
            self.sleep_ms(if self.random_in(0..6) == 0 { 0..1500 } else { 0..20 }).await;
        }
        self.await_service(group).await;
    }

    pub(super) async fn await_service(&self, group: GroupId) {
        let read = async || {
            Some(
                self.query(
                    self.pick(&self.servers(group))?,
                    group,
                    Consistency::Linearizable,
                    |_| (),
                )
                .await,
            )
        };
        self.retry(&format!("read {group}"), read).await;
        self.assert_one_lineage(group);
    }

    /// Moves a group to these hosts, and deletes it on the others.
    ///
    /// # Panics
    /// If a step takes more than a minute.
    pub async fn move_group(&self, group: GroupId, to: &[NodeId]) {
        for id in self.change_voters(group, to).await {
            self.delete_on(id, group).await;
        }
    }

    /// Returns the hosts that have left, on which the group still runs.
    pub(super) async fn change_voters(&self, group: GroupId, to: &[NodeId]) -> Vec<NodeId> {
        tracing::info!("{group} moves to {to:?}");
        let mut from = self.voters(group);
        for &id in to.iter().filter(|id| !from.contains(id)) {
            self.host(id).assign(group, GroupConfig::join());
        }
        let call = AdminCall::MoveTo(to.to_vec());
        self.order(&format!("move {group}"), group, &[&from, to].concat(), &call).await;
        self.voters.borrow_mut().insert(group, to.to_vec());
        from.retain(|id| !to.contains(id));
        from
    }

    pub(super) async fn order(
        &self,
        goal: &str,
        group: GroupId,
        hosts: &[NodeId],
        call: &AdminCall,
    ) {
        let attempt = async || {
            let id = self.pick(hosts)?;
            self.host(id).introduce(hosts).await;
            self.call_admin(id, group, call).await
        };
        self.retry(goal, attempt).await;
    }

    /// Deletes a group on all its hosts.
    ///
    /// # Panics
    /// If that takes more than a minute on a host.
    pub async fn delete_group(&self, group: GroupId) {
        let voters = self.voters.borrow_mut().remove(&group);
        for id in voters.unwrap_or_default() {
            self.delete_on(id, group).await;
        }
    }

    pub(super) async fn delete_on(&self, id: NodeId, group: GroupId) {
        tracing::info!("{group} is deleted on {id}");
        self.host(id).unassign(group);
        let delete = async move |host: &Host| host.delete_group(group).await;
        self.retry(&format!("delete {group} on {id}"), async || self.call(id, delete).await).await;
    }

    /// Returns how the group was started there.
    pub(super) async fn stop_on(&self, id: NodeId, group: GroupId) -> Option<GroupConfig> {
        tracing::info!("{group} is stopped on {id}");
        let config = self.host(id).unassign(group);
        let stop = async move |host: &Host| host.stop_group(group).await;
        let stop = async || self.call(id, stop).await.map(Ok::<_, Infallible>);
        self.retry(&format!("stop {group} on {id}"), stop).await;
        config
    }

    /// Starts a new group with two lists of initial members at once, and deletes it again.
    pub(super) async fn bootstrap_twice(&self, group: GroupId, lists: [Vec<NodeId>; 2]) {
        tracing::info!("{group} is bootstrapped by {:?} and by {:?}", lists[0], lists[1]);
        self.program.initial_members.borrow_mut().insert(group, lists.concat());
        let mut started = Vec::new();
        for (id, members) in lists.iter().flat_map(|list| list.iter().map(move |&id| (id, list))) {
            if !started.contains(&id) {
                self.host(id).assign(group, GroupConfig::found(members.iter().copied()));
                started.push(id);
            }
        }
        self.sleep_ms(1000..2000).await;
        self.assert_one_lineage(group);
        for id in started {
            self.delete_on(id, group).await;
        }
        self.program.initial_members.borrow_mut().insert(group, Vec::new());
    }
}
