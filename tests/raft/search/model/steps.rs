//! Single steps of the whole cluster, for the way to a first state and for the description of a
//! path.

use raft_core::{NodeId, Status};

use super::action::{Action, Delivery};
use super::model::{Model, Move};
use super::rows::{Row, Rows};

impl Model {
    /// Describes a move and the messages that the node then sends.
    pub fn describe_move(&mut self, row: &Row, by: Move) -> Vec<String> {
        let (mut lines, outcome) = self.script_line_and_outcome(row, by);
        let step = outcome.and_then(|it| self.outcomes[it as usize].as_ref().ok());
        if let Some(step) = step {
            lines.extend(step.sends.iter().map(|&mail| format!("    {}", self.envelope(mail))));
            let status = self.sites.values[step.site as usize].node.status();
            lines.push(format!("    {}", status_line(&status)));
        }
        lines
    }

    /// Describes the messages that are lost at once in the move from `row` to `next`: there was no
    /// room for them, or they answer a request that has ended.
    pub fn describe_lost_messages(&mut self, row: &Row, by: Move, next: &Row) -> Vec<String> {
        let (_, outcome) = self.script_line_and_outcome(row, by);
        let step = outcome.and_then(|it| self.outcomes[it as usize].as_ref().ok());
        let sends = step.map_or(&[][..], |step| &step.sends);
        let on_the_way = &next[self.node_count() + 3..];
        let lost = sends.iter().filter(|mail| !on_the_way.contains(mail));
        lost.map(|&mail| format!("drop  # {}", self.envelope(mail))).collect()
    }

    fn script_line_and_outcome(&mut self, row: &Row, by: Move) -> (Vec<String>, Option<u32>) {
        match by {
            Move::Mail { carried, mail } => {
                let envelope = self.envelope(mail).clone();
                let line = match carried {
                    Delivery::Dropped => format!("drop  # {envelope}"),
                    Delivery::Delivered | Delivery::Duplicated => format!("{carried}> {envelope}"),
                };
                let node = self.mails.values[mail as usize].to;
                let delivered = carried != Delivery::Dropped;
                (vec![line], delivered.then(|| self.delivery_outcome(row[node], mail)))
            }
            Move::Item { node, item } => {
                let menu = self.local_events(row[usize::from(node)]);
                let item = &menu[usize::from(item)];
                let id: NodeId = self.scope.nodes[usize::from(node)].id;
                (vec![item.act.to_script_command(id)], Some(item.outcome))
            }
        }
    }

    /// Applies `act` to node `node` on the way to a first state, without bounds.
    pub fn force_action(&mut self, row: &Row, node: usize, act: &Action) -> Vec<u32> {
        let outcome = self.compute_outcome(row[node], act);
        self.step_without_bounds(row, node, outcome, None)
    }

    /// Delivers the first message in the network with this description, without bounds.
    pub fn force_delivery(&mut self, row: &Row, told: &str) -> Vec<u32> {
        let place = self.find_message(row, told);
        let node = self.mails.values[row[place] as usize].to;
        let outcome = self.delivery_outcome(row[node], row[place]);
        self.step_without_bounds(row, node, outcome, Some(place))
    }

    /// Loses the first message with this description.
    pub fn drop_message(&mut self, row: &Row, told: &str) -> Vec<u32> {
        let mut row = row.to_vec();
        row.remove(self.find_message(&row, told));
        row
    }

    fn find_message(&self, row: &Row, told: &str) -> usize {
        let mut mails = self.node_count() + 3..row.len();
        let found = mails.find(|&at| self.envelope(row[at]).to_string().starts_with(told));
        found.unwrap_or_else(|| panic!("no {told} is on its way"))
    }

    /// Delivers all messages and finishes all writes until none are left. Messages to nodes in
    /// `lost` are dropped.
    pub fn run_until_idle(&mut self, row: &Row, lost: &[usize]) -> Vec<u32> {
        let size = self.node_count();
        let mut row = row.to_vec();
        loop {
            let written = (0..size).find_map(|node| {
                self.node_state_at(&row, node).unacked_writes().next().map(|place| (node, place))
            });
            if let Some((node, place)) = written {
                row = self.force_action(&row, node, &Action::Written(place));
                continue;
            }
            let Some(&mail) = row.get(size + 3) else { return row };
            let node = self.mails.values[mail as usize].to;
            if lost.contains(&node) {
                row.remove(size + 3);
            } else {
                let outcome = self.delivery_outcome(row[node], mail);
                row = self.step_without_bounds(&row, node, outcome, Some(size + 3));
            }
        }
    }

    fn step_without_bounds(
        &mut self,
        row: &Row,
        node: usize,
        outcome: u32,
        place: Option<usize>,
    ) -> Vec<u32> {
        let (mut rows, mut moves) = (Rows::default(), Vec::new());
        let by = Move::Item { node: node as u8, item: 0 };
        let spent = self.event_counts(row);
        let messages = std::mem::replace(&mut self.scope.bounds.messages, usize::MAX);
        let term = std::mem::replace(&mut self.scope.bounds.term, u64::MAX);
        let done =
            self.push_successors(row, node, outcome, place, spent, by, &mut rows, &mut moves);
        self.scope.bounds.messages = messages;
        self.scope.bounds.term = term;
        if let Err((_, broken)) = done {
            panic!("on the way to the first state: {broken}");
        }
        rows.iter().next().expect("nothing is out of bounds").to_vec()
    }
}

/// The node as a line of `status` in a golden script.
fn status_line(status: &Status) -> String {
    let Status { id, role, term, voted_for, last, durable, commit, .. } = status;
    let vote = voted_for.map_or(String::from("-"), |id| id.to_string());
    format!("{id}@{term} {role} vote={vote} last={last} durable={durable} commit={commit}")
}
