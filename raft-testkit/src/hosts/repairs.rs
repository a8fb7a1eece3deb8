//! Restores, new disks and damage, and the repairs that the guide has for them. Each step is repeated
//! until it succeeds.

use std::convert::Infallible;
use std::io::Cursor;
use std::sync::Arc;

use raft_grpc::{
    Consistency, GroupConfig, GroupId, Host, LogPosition, NodeId, RaftHandle, StateMachine,
    Timestamp,
};
use raft_wal::inspect::Inspector;
use raft_wal::sim::Corruption;

use super::SimHosts;
use super::admin_calls::AdminCall;
use super::faults::HostFault;
use super::process::{Excuse, SimHost};
use crate::observed::{Journal, Observed};

#[derive(Clone)]
struct GroupBackup {
    position: LogPosition,
    timestamp: Timestamp,
    bytes: Vec<u8>,
}

impl<S: StateMachine> SimHosts<S> {
    /// Makes a backup of the group `from`, and restores it as the new group `to` on these hosts.
    ///
    /// # Panics
    /// If a step takes more than a minute, or the backup cannot be written.
    pub async fn restore(&self, from: GroupId, to: GroupId, voters: &[NodeId]) {
        tracing::info!("{from} is restored as {to} on {voters:?}");
        let backup = self.back_up(from).await;
        self.begin_lineage(from, to, &backup);
        for &id in voters {
            self.restore_on(id, to, voters, &backup).await;
        }
        self.voters.borrow_mut().insert(to, voters.to_vec());
        self.await_service(to).await;
    }

    /// Deletes a group, and restores it under its own number. Of three voters, one gets another backup
    /// first, and then joins.
    pub(super) async fn restore_in_place(&self, group: GroupId, voters: &[NodeId]) {
        tracing::info!("{group} is restored under its own number on {voters:?}");
        let mut backups = vec![self.back_up(group).await];
        let old = self.voters(group);
        // The restored group begins in the term after its backup's, so one transfer makes the terms meet.
        let transfers = if old.len() > 1 { self.pick(&[0, 1, 1, 1, 2]).unwrap_or(1) } else { 0 };
        for _ in 0..transfers {
            self.order(&format!("transfer {group}"), group, &old, &AdminCall::Transfer(None)).await;
        }
        self.sleep_ms(1000..4000).await;
        backups.push(self.back_up(group).await);
        let (meant, other) =
            (backups.swap_remove(usize::from(self.random_in(0..4) == 0)), &backups[0]);
        let stray = voters.get(2).copied().filter(|_| meant.position != other.position);
        self.voters.borrow_mut().remove(&group);
        for id in self.hosts() {
            self.delete_on(id, group).await;
        }
        self.begin_lineage(group, group, &meant);
        stray.iter().for_each(|&id| self.set_stray(id, group));
        for &id in voters {
            self.restore_on(id, group, voters, if Some(id) == stray { other } else { &meant })
                .await;
        }
        self.voters.borrow_mut().insert(group, voters.to_vec());
        self.await_service(group).await;
        if let Some(id) = stray {
            self.delete_and_join(id, group).await;
            let read =
                async || Some(self.query(id, group, Consistency::Linearizable, |_| ()).await);
            self.retry(&format!("read {group} at {id}, which had another backup"), read).await;
            // It votes only once its log names its directory.
            let is_named = async || {
                self.status(id, group)?.raft.membership.directory(id).map(Ok::<_, Infallible>)
            };
            self.retry(&format!("name {id} in {group}"), is_named).await;
        }
    }

    async fn back_up(&self, group: GroupId) -> GroupBackup {
        let backup = async |node: RaftHandle<Observed<S>>| {
            let raft_grpc::Backup { position, timestamp, state, .. } =
                node.backup().await.map_err(|why| why.to_string())?;
            let write = move || {
                let mut bytes = Vec::new();
                // A planted failure passes. `Observed` reports every other one.
                state.write(&mut bytes).map_err(|why| why.to_string())?;
                Ok::<_, String>(GroupBackup { position, timestamp, bytes })
            };
            raft_env::task::spawn_blocking(write).await.expect("it does not panic")
        };
        let backup = async || self.call_group(self.pick(&self.voters(group))?, group, backup).await;
        self.retry(&format!("back up {group}"), backup).await
    }

    /// From now on the checks of `to` know the commands in this backup of `from`, and no others.
    fn begin_lineage(&self, from: GroupId, to: GroupId, backup: &GroupBackup) {
        self.assert_no_failure();
        let (mut commands, journal) =
            (self.journal(from).lock_records().commands.clone(), Journal::default());
        commands.retain(|index, _| *index <= backup.position.index);
        journal.lock_records().commands = commands;
        // Each reference has files of its own.
        journal.lock_records().references = self.journal(to).lock_records().references;
        self.program.journals.borrow_mut().insert(to, journal);
        self.program.initial_members.borrow_mut().insert(to, Vec::new());
        self.program.ids.borrow_mut().remove(&to);
    }

    async fn restore_on(
        &self,
        id: NodeId,
        group: GroupId,
        voters: &[NodeId],
        backup: &GroupBackup,
    ) {
        let (members, GroupBackup { position, timestamp, bytes }) =
            (voters.to_vec(), backup.clone());
        let restore = async move |host: &Host| {
            host.delete_group(group).await?; // An earlier attempt may have been interrupted.
            host.restore_group(group, members, position, timestamp, Cursor::new(bytes)).await
        };
        let attempt = async || {
            self.host(id).introduce(voters).await;
            // Another backup is refused while the hosts with the right one can be asked.
            let is_stray = self.host(id).troubles().strays.borrow().contains(&group);
            if is_stray {
                self.inject(id, HostFault::CutOff);
            }
            let outcome = self.call(id, restore.clone()).await;
            if is_stray {
                self.world.heal();
            }
            outcome
        };
        self.retry(&format!("restore {group} on {id}"), attempt).await;
        self.host(id).assign(group, GroupConfig::join());
    }

    fn set_stray(&self, id: NodeId, group: GroupId) {
        self.host(id).troubles().strays.borrow_mut().insert(group);
    }

    /// Returns when the group runs there again, if the host is one of its voters.
    async fn delete_and_join(&self, id: NodeId, group: GroupId) {
        self.delete_on(id, group).await;
        self.host(id).troubles().strays.borrow_mut().remove(&group);
        if self.voters(group).contains(&id) {
            self.host(id).assign(group, GroupConfig::join());
            let runs = async || self.status(id, group).map(Ok::<_, Infallible>);
            self.retry(&format!("join {group} on {id}"), runs).await;
        }
    }

    /// Gives a host an empty disk. Like a program with an old configuration, it then tries to bootstrap
    /// all groups that it has ever bootstrapped, also those that have moved or are deleted.
    /// Afterwards it is removed from its groups, and added again.
    ///
    /// # Panics
    /// If a step takes more than a minute, as when the other voters of a group are no majority.
    pub async fn replace_disk(&self, id: NodeId) {
        self.replace_disk_with(id, self.host(id).peer_count() == self.hosts.len()).await;
    }

    /// Unless the host `can_ask` all others, it may bootstrap a group again that it had
    /// bootstrapped alone. That lineage must end once the voters of the older one reach it.
    pub(super) async fn replace_disk_with(&self, id: NodeId, can_ask: bool) {
        tracing::info!("{id} gets an empty disk");
        let (host, mut groups) = (self.host(id), self.program.initial_members.borrow().clone());
        let others = self.hosts.iter().filter(|it| *it.0 != id);
        let read = |host: &SimHost<S>| {
            let log = Inspector::on(Arc::new(host.machine.disk().fork(0)), "data").shared_log();
            log.ok()
                .flatten()
                .into_iter()
                .flat_map(|it| it.groups.into_iter().chain(it.deleted_groups))
        };
        // Nothing can keep a group from being bootstrapped again if only this disk had a trace of it.
        let traces: Vec<GroupId> = others.flat_map(|(_, host)| read(host)).collect();
        groups.retain(|&group, members| members.contains(&id) && traces.contains(&group));
        host.machine.wipe();
        host.troubles().refused.take();
        let strays =
            Vec::from_iter(groups.iter().filter(|it| !can_ask && it.1.len() == 1).map(|it| *it.0));
        strays.iter().for_each(|&group| self.set_stray(id, group));
        for (&group, members) in &groups {
            host.assign(group, GroupConfig::found(members.iter().copied()));
        }
        host.troubles().knows_nobody.set(!can_ask && self.random_in(0..3) > 0);
        if !can_ask && self.random_in(0..2) == 0 {
            self.inject(id, HostFault::CutOff);
        }
        self.restart(id);
        self.sleep_ms(1000..3000).await;
        self.world.heal();
        for &group in groups.keys() {
            self.assert_one_lineage(group);
            if strays.contains(&group) && self.voters(group).contains(&id) {
                let has_ended = async || match self.status(id, group) {
                    Some(it) if it.raft.last > LogPosition::ZERO => Some(Err(it.cluster_id)),
                    _ => Some(Ok(())),
                };
                self.retry(&format!("end the younger lineage of {group} on {id}"), has_ended).await;
            }
        }
        self.supervise(id, &Vec::from_iter(groups.keys().copied()), can_ask).await;
        for &group in groups.keys() {
            if strays.contains(&group) || !self.voters(group).contains(&id) {
                self.delete_and_join(id, group).await;
            }
        }
        for group in self.groups_of(id) {
            self.remove_voter(id, group).await;
            self.add_voter(id, group).await;
        }
        host.troubles().knows_nobody.set(false);
    }

    /// Damages files of a stopped host whose groups all have other voters, and repairs what does not start.
    pub(super) async fn damage_disk(&self, id: NodeId, group: GroupId) {
        let (host, disk) = (self.host(id), self.machine(id).disk());
        host.machine.kill();
        let snapshots = format!("group-{}.", group.0);
        let prefix = self.pick(&["JOURNAL", &snapshots, "shared.seg", "shared.seg", "shared.seg"]);
        let names = disk.names();
        let meant = names.iter().filter(|it| prefix.is_some_and(|prefix| it.starts_with(prefix)));
        let name = self.pick(&Vec::from_iter(meant.map(String::as_str))).unwrap_or("JOURNAL");
        // The middle of a segment is mostly empty.
        let content = disk.read(name).unwrap_or_default();
        let used = content.chunks(512).take_while(|it| it.iter().any(|byte| *byte != 0)).count();
        let bytes = if self.random_in(0..4) == 0 { content.len() } else { 512 * used };
        let damage = Corruption::random(bytes as u64, self.world.random());
        tracing::info!("{name} of {id} gets {damage:?}");
        disk.corrupt(name, &damage);
        host.excuse(Excuse::Starts);
        self.restart(id);
        self.sleep_ms(1000..1500).await;
        host.troubles().excuse.take();
        if host.is_down() {
            return self.replace_disk(id).await;
        }
        for group in self.groups_of(id).into_iter().filter(|&it| self.status(id, it).is_none()) {
            self.remove_voter(id, group).await;
            self.delete_and_join(id, group).await;
            self.add_voter(id, group).await;
        }
    }

    pub(super) fn groups_of(&self, id: NodeId) -> Vec<GroupId> {
        self.groups().into_iter().filter(|&group| self.voters(group).contains(&id)).collect()
    }

    pub(super) fn other_voters(&self, id: NodeId, group: GroupId) -> Vec<NodeId> {
        self.voters(group).into_iter().filter(|&it| it != id).collect()
    }

    async fn remove_voter(&self, id: NodeId, group: GroupId) {
        let (others, remove) = (self.other_voters(id, group), AdminCall::Remove(id));
        self.order(&format!("remove {id} from {group}"), group, &others, &remove).await;
    }

    async fn add_voter(&self, id: NodeId, group: GroupId) {
        let (others, add) = (self.other_voters(id, group), AdminCall::MoveTo(self.voters(group)));
        self.order(&format!("add {id} to {group}"), group, &others, &add).await;
    }
}
