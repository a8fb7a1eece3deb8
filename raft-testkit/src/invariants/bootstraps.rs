//! No second cluster: a node campaigns with an empty log only if it can have met all initial members
//! with empty logs.

use std::collections::BTreeMap;

use raft_grpc::{LogIndex, LogPosition, NodeId, RoleKind, Status};

/// The logs of one group, by their ids.
#[derive(Default)]
pub(super) struct Bootstraps(BTreeMap<u128, LogRecord>);

#[derive(Default)]
struct LogRecord {
    node: Option<NodeId>,
    /// How many logs had begun before it.
    number: usize,
    has_commit: bool,
    /// How many logs had begun in the turn after its first commit, by when it tells its peers.
    empty_until: Option<usize>,
}

impl Bootstraps {
    pub(super) fn on_start(&mut self, log: u128) {
        let number = self.0.len();
        self.0.entry(log).or_insert(LogRecord { number, ..LogRecord::default() });
    }

    pub(super) fn check_turn(&mut self, log: u128, status: &Status) -> Result<(), String> {
        let begun = self.0.len();
        let Some(own) = self.0.get_mut(&log) else { return Ok(()) };
        own.node = Some(status.id);
        own.empty_until = own.empty_until.or(own.has_commit.then_some(begun));
        own.has_commit |= status.commit > LogIndex(0);
        if status.role != RoleKind::Candidate || status.last > LogPosition::ZERO {
            return Ok(());
        }
        let number = own.number;
        let was_empty = |id| {
            let mut logs = self.0.values().filter(|it| it.node == Some(id));
            logs.any(|it| it.empty_until.is_none_or(|until| until > number))
        };
        match status.membership.nodes().find(|&id| !was_empty(id)) {
            Some(missing) => Err(format!("bootstrap: {} campaigns without {missing}", status.id)),
            None => Ok(()),
        }
    }
}
