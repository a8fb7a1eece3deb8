//! The groups that are in use on a host. A group has one user at a time: a run, a deletion or a
//! restore.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};

use raft_core::GroupId;
use raft_env::sync::lock;

use crate::api::group::StopTokens;
use crate::error::StartError;
use crate::requests::Requests;
use crate::telemetry::meters::GroupLabel;

#[derive(Default)]
pub(super) struct Registry(Arc<Mutex<RegistryState>>);

#[derive(Default)]
struct RegistryState {
    groups: BTreeMap<GroupId, Arc<GroupSlot>>,
    /// A recorder keeps its series for ever, so a group never gives its label back.
    labelled: BTreeSet<GroupId>,
    is_closed: bool,
}

#[derive(Default)]
pub(super) struct GroupSlot {
    pub(super) stop_tokens: StopTokens,
    pub(super) running: OnceLock<RunningGroup>,
}

pub(super) struct RunningGroup {
    /// A `RaftHandle` of any state machine.
    pub(super) handle: Box<dyn Any + Send + Sync>,
    pub(super) requests: Arc<Requests>,
}

/// The use of a group, until this is dropped.
pub(super) struct GroupRegistration {
    state: Arc<Mutex<RegistryState>>,
    group: GroupId,
    pub(super) slot: Arc<GroupSlot>,
}

impl Registry {
    pub(super) fn register(&self, group: GroupId) -> Result<GroupRegistration, StartError> {
        let mut state = lock(&self.0);
        if state.is_closed {
            return Err(StartError::HostClosed);
        }
        if state.groups.contains_key(&group) {
            return Err(StartError::GroupRuns(group));
        }
        let slot = Arc::clone(state.groups.entry(group).or_default());
        Ok(GroupRegistration { state: Arc::clone(&self.0), group, slot })
    }

    pub(super) fn get(&self, group: GroupId) -> Option<Arc<GroupSlot>> {
        lock(&self.0).groups.get(&group).cloned()
    }

    pub(super) fn running(&self) -> Vec<GroupId> {
        let state = lock(&self.0);
        state.groups.iter().filter(|it| it.1.running.get().is_some()).map(|it| *it.0).collect()
    }

    pub(super) fn label(&self, group: GroupId, labelled_max: usize) -> GroupLabel {
        let labelled = &mut lock(&self.0).labelled;
        if labelled.len() < labelled_max {
            labelled.insert(group);
        }
        if labelled.contains(&group) { GroupLabel::Own(group) } else { GroupLabel::Other }
    }

    /// Refuses further users, and returns the tokens of the present ones.
    pub(super) fn close(&self) -> Vec<StopTokens> {
        let mut state = lock(&self.0);
        state.is_closed = true;
        state.groups.values().map(|slot| slot.stop_tokens.clone()).collect()
    }
}

impl Drop for GroupRegistration {
    fn drop(&mut self) {
        lock(&self.state).groups.remove(&self.group);
        self.slot.stop_tokens.stopped.cancel();
    }
}
