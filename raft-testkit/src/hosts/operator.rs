//! What an operator does with groups. Each step is repeated until it succeeds, so faults may come
//! in between, as long as they end.

use std::convert::Infallible;
use std::io::Cursor;

use raft_grpc::{
    Consistency, GroupConfig, GroupId, Host, NodeId, OrderError, RaftHandle, StateMachine,
};

use super::{SimHosts, TRY_TIME};
use crate::observed::Observed;

impl<S: StateMachine> SimHosts<S> {
    /// Founds a group on these hosts, one after the other, and waits until it serves reads.
    ///
    /// # Panics
    /// If that takes more than a minute.
    pub async fn found(&self, group: GroupId, founders: &[NodeId]) {
        tracing::info!("{group} is founded by {founders:?}");
        self.founders.borrow_mut().insert(group, founders.to_vec());
        self.voters.borrow_mut().insert(group, founders.to_vec());
        for &id in founders {
            self.host(id).assign(group, GroupConfig::found(founders.iter().copied()));
            // Sometimes a majority does not wait for the last one.
            self.sleep_ms(if self.random_in(0..6) == 0 { 0..1500 } else { 0..20 }).await;
        }
        self.await_service(group).await;
    }

    async fn await_service(&self, group: GroupId) {
        let read = async || {
            Some(
                self.query(
                    self.pick(&self.voters(group))?,
                    group,
                    Consistency::Linearizable,
                    |_| (),
                )
                .await,
            )
        };
        self.retry(&format!("read {group}"), read).await;
        self.assert_one_history(group);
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
        let voters = to.to_vec();
        let order =
            async move |node: RaftHandle<Observed<S>>| node.move_to(&voters, TRY_TIME).await;
        self.order(&format!("move {group}"), group, &[&from, to].concat(), order).await;
        self.voters.borrow_mut().insert(group, to.to_vec());
        from.retain(|id| !to.contains(id));
        from
    }

    async fn order(
        &self,
        goal: &str,
        group: GroupId,
        hosts: &[NodeId],
        order: impl AsyncFnOnce(RaftHandle<Observed<S>>) -> Result<(), OrderError> + Clone + 'static,
    ) {
        self.retry(goal, async || self.call_group(self.pick(hosts)?, group, order.clone()).await)
            .await;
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

    /// Makes a backup of the group `from`, and restores it as the new group `to` on these hosts.
    ///
    /// # Panics
    /// If a step takes more than a minute, or the backup cannot be written.
    pub async fn restore(&self, from: GroupId, to: GroupId, voters: &[NodeId]) {
        tracing::info!("{from} is restored as {to} on {voters:?}");
        let backup = async |node: RaftHandle<Observed<S>>| {
            let backup = node.backup().await?;
            let write = move || {
                let mut bytes = Vec::new();
                backup.state.write(&mut bytes).expect("the capture writes its state");
                (backup.position, backup.timestamp, bytes)
            };
            Ok::<_, raft_grpc::ReadError>(
                raft_env::task::spawn_blocking(write).await.expect("it does not panic"),
            )
        };
        let backup = async || self.call_group(self.pick(&self.voters(from))?, from, backup).await;
        let (position, timestamp, bytes) = self.retry(&format!("back up {from}"), backup).await;
        self.founders.borrow_mut().insert(to, Vec::new());
        let mut commands = self.journal(from).lock_records().commands.clone();
        commands.retain(|index, _| *index <= position.index);
        self.journal(to).lock_records().commands = commands;
        for &id in voters {
            let (members, bytes) = (voters.to_vec(), Cursor::new(bytes.clone()));
            let restore = async move |host: &Host| {
                host.delete_group(to).await?; // An earlier attempt may have been interrupted.
                host.restore_group(to, members, position, timestamp, bytes).await
            };
            self.retry(&format!("restore {to} on {id}"), async || {
                self.call(id, restore.clone()).await
            })
            .await;
            self.host(id).assign(to, GroupConfig::join());
        }
        self.voters.borrow_mut().insert(to, voters.to_vec());
        self.await_service(to).await;
    }

    /// Gives a host an empty disk. Like a program with an old configuration, it then tries to found
    /// all groups that it has ever founded, also those that have moved or are deleted. Afterwards it
    /// is removed from its groups, and added again.
    ///
    /// # Panics
    /// If a step takes more than a minute, as when the other voters of a group are no majority.
    pub async fn replace_disk(&self, id: NodeId) {
        tracing::info!("{id} gets an empty disk");
        let (host, mut founded) = (self.host(id), self.founders.borrow().clone());
        let others = self.hosts.iter().filter(|it| *it.0 != id);
        let files: Vec<String> = others.flat_map(|(_, host)| host.machine.disk().names()).collect();
        // Nothing can keep a group from being founded again if only this disk had a trace of it.
        let has_trace = |GroupId(number)| {
            [format!("group-{number}.IDENTITY"), format!("deleted-{number}")]
                .iter()
                .any(|it| files.contains(it))
        };
        founded.retain(|&group, founders| founders.contains(&id) && has_trace(group));
        host.machine.wipe();
        for (&group, founders) in &founded {
            host.assign(group, GroupConfig::found(founders.iter().copied()));
        }
        self.restart(id);
        self.sleep_ms(1000..2000).await;
        founded.keys().for_each(|&group| self.assert_one_history(group));
        for &group in founded.keys().filter(|&&group| !self.voters(group).contains(&id)) {
            self.delete_on(id, group).await;
        }
        for group in self.groups().into_iter().filter(|&group| self.voters(group).contains(&id)) {
            let voters = self.voters(group);
            let others: Vec<NodeId> = voters.iter().copied().filter(|&it| it != id).collect();
            let remove =
                async move |node: RaftHandle<Observed<S>>| node.remove_member(id, TRY_TIME).await;
            self.order(&format!("remove {id} from {group}"), group, &others, remove).await;
            let add =
                async move |node: RaftHandle<Observed<S>>| node.move_to(&voters, TRY_TIME).await;
            self.order(&format!("add {id} to {group}"), group, &others, add).await;
        }
    }

    /// Starts a new group with two lists of founders at once, and deletes it again.
    pub(super) async fn found_twice(&self, group: GroupId, lists: [Vec<NodeId>; 2]) {
        tracing::info!("{group} is founded by {:?} and by {:?}", lists[0], lists[1]);
        self.founders.borrow_mut().insert(group, Vec::new());
        let mut started = Vec::new();
        for (id, founders) in lists.iter().flat_map(|list| list.iter().map(move |&id| (id, list))) {
            if !started.contains(&id) {
                self.host(id).assign(group, GroupConfig::found(founders.iter().copied()));
                started.push(id);
            }
        }
        self.sleep_ms(1000..2000).await;
        self.assert_one_history(group);
        for id in started {
            self.delete_on(id, group).await;
        }
    }
}
