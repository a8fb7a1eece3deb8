//! The events that can happen to a site without a message: alarms, finished writes, crashes and
//! requests.

use std::rc::Rc;

use raft_core::Alarm;

use super::action::Action;
use super::bounds::Cost;
use super::model::{LocalEvent, Model, Scope};
use super::site::Site;

impl Model {
    /// The events that can happen to a site without a message.
    pub(super) fn local_events(&mut self, number: u32) -> Rc<[LocalEvent]> {
        if let Some(menu) = &self.menus[number as usize] {
            return menu.clone();
        }
        let acts = self.enabled_actions(&self.sites.values[number as usize]);
        let mut menu: Vec<LocalEvent> = Vec::new();
        for (act, cost) in acts {
            let outcome = self.compute_outcome(number, &act);
            if !self.is_no_op(number, outcome) && !self.is_duplicate_crash(&menu, cost, outcome) {
                menu.push(LocalEvent { act, cost, outcome });
            }
        }
        let menu: Rc<[LocalEvent]> = menu.into();
        self.menus[number as usize] = Some(menu.clone());
        menu
    }

    /// Whether a crash leaves the same site as another one on the menu. Different crash points
    /// often do.
    fn is_duplicate_crash(&self, menu: &[LocalEvent], cost: Option<Cost>, outcome: u32) -> bool {
        let left = |outcome: u32| self.outcomes[outcome as usize].as_ref().ok().map(|it| it.site);
        let alike = |item: &LocalEvent| item.cost == cost && left(item.outcome) == left(outcome);
        cost == Some(Cost::Crash) && menu.iter().any(alike)
    }

    pub(super) fn enabled_actions(&self, site: &Site) -> Vec<(Action, Option<Cost>)> {
        let Scope { nodes, target, bounds, .. } = &self.scope;
        let mut acts = vec![(Action::Ring(Alarm::Heartbeat), Some(Cost::Heartbeat))];
        acts.extend(site.unacked_writes().map(|place| (Action::Written(place), None)));
        acts.extend((0..site.crash_points()).map(|at| (Action::Crash(at), Some(Cost::Crash))));
        acts.push((Action::Read, Some(Cost::Read)));
        acts.push((Action::Cut, Some(Cost::Cut)));
        if site.is_leader() {
            acts.push((Action::Ring(Alarm::Quorum), Some(Cost::QuorumLoss)));
            acts.push((Action::Ring(Alarm::Disk), Some(Cost::DiskHang)));
            // Without a transfer, this time would trigger a heartbeat.
            if site.node.status().transferring_to.is_some() {
                acts.push((Action::Ring(Alarm::Transfer), None));
            }
            let commands = (0..bounds.limit(Cost::Proposal)).map(|n| b'a' + n);
            acts.extend(commands.map(|command| (Action::Propose(command), Some(Cost::Proposal))));
            let others = nodes.iter().map(|config| config.id).filter(|&id| id != site.id());
            acts.extend(others.map(|id| (Action::Transfer(id), Some(Cost::Transfer))));
            acts.extend(target.iter().map(|to| (Action::Change(to.clone()), Some(Cost::Change))));
        } else {
            acts.push((Action::Ring(Alarm::Election), Some(Cost::Election)));
        }
        acts.retain(|(_, cost)| cost.is_none_or(|cost| bounds.limit(cost) > 0));
        acts
    }
}
