//! What the nodes have done in one case.

use std::collections::BTreeMap;

use raft_core::{Entry, LogIndex, Node, NodeId, RoleKind, Term};
use raft_sim::harness::Cluster;

/// One node at one moment.
#[derive(PartialEq)]
pub(super) struct State {
    pub(super) id: NodeId,
    pub(super) term: Term,
    pub(super) leads: bool,
    pub(super) is_joint: bool,
    pub(super) commit: LogIndex,
    pub(super) applied: LogIndex,
    /// The entries after `base`.
    pub(super) log: Vec<Entry>,
    pub(super) base: LogIndex,
}

impl State {
    fn of(node: &Node) -> Self {
        let status = node.status();
        let base = status.base.index;
        Self {
            id: status.id,
            term: status.term,
            leads: status.role == RoleKind::Leader,
            is_joint: status.membership.is_joint(),
            commit: status.commit,
            applied: status.applied,
            log: (base.0 + 1..).map_while(|index| node.entry(LogIndex(index)).cloned()).collect(),
            base,
        }
    }

    pub(super) fn entry(&self, index: LogIndex) -> Option<&Entry> {
        self.log.get(index.0.checked_sub(self.base.0 + 1)? as usize)
    }

    pub(super) fn up_to(&self, index: LogIndex) -> impl Iterator<Item = &Entry> {
        self.log.iter().take_while(move |entry| entry.index <= index)
    }

    /// Whether the entry is in the log or compacted. raft-sim checks the content of snapshots.
    pub(super) fn has(&self, entry: &Entry) -> bool {
        entry.index <= self.base || self.entry(entry.index) == Some(entry)
    }
}

/// A read that was served at `index`. The other indexes are the highest of all nodes.
pub(super) struct Read {
    pub(super) applied_at_start: LogIndex,
    pub(super) index: LogIndex,
    pub(super) commit_at_end: LogIndex,
}

#[derive(Default)]
pub(super) struct History {
    /// The state of each node after each command that has changed it, oldest first.
    pub(super) states: Vec<State>,
    pub(super) reads: Vec<Read>,
    pub(super) transcript: String,
    /// What was applied when each read began, by its node and number.
    read_starts: BTreeMap<String, LogIndex>,
    applied: LogIndex,
    commit: LogIndex,
}

impl History {
    /// Any two states, of any nodes and moments, in both orders.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (&State, &State)> {
        self.states.iter().flat_map(|a| self.states.iter().map(move |b| (a, b)))
    }

    /// Each state, with the next one of its node.
    pub(super) fn transitions(&self) -> impl Iterator<Item = (&State, &State)> {
        self.states.iter().enumerate().filter_map(|(place, before)| {
            Some((before, self.states[place + 1..].iter().find(|it| it.id == before.id)?))
        })
    }

    /// Adds the results of one command.
    pub(super) fn record(&mut self, cluster: &Cluster, transcript: &str) {
        let applied_before = self.applied;
        for state in cluster.members.values().filter_map(|it| it.node.as_ref()).map(State::of) {
            self.applied = self.applied.max(state.applied);
            self.commit = self.commit.max(state.commit);
            if self.states.iter().rfind(|it| it.id == state.id) != Some(&state) {
                self.states.push(state);
            }
        }
        for line in transcript.lines().filter(|line| line.contains('#')) {
            match line.split(' ').collect::<Vec<_>>()[..] {
                [node, "takes", "read", number] => {
                    self.read_starts.insert([node, number].concat(), applied_before);
                }
                [node, "serves", "read", number, "at", index] => self.reads.push(Read {
                    applied_at_start: self.read_starts[&[node, number].concat()],
                    index: LogIndex(index.parse().unwrap()),
                    commit_at_end: self.commit,
                }),
                _ => {}
            }
        }
        self.transcript += transcript;
    }
}
