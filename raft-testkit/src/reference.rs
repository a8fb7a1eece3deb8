//! The reference: a state machine that applies the committed commands without any fault. Every
//! replica must equal it.

use std::fmt::{self, Debug};
use std::sync::Arc;
use std::time::Duration;

use raft_grpc::{Disk, LogPosition, NodeId, StateMachine};
use raft_wal::sim::SimDisk;

use crate::difference::first_difference;
use crate::observed::{CommandRecord, Journal};

/// One start of a node, for which a [`SimCluster`](crate::SimCluster) or
/// [`SimHosts`](crate::SimHosts) needs a state machine.
#[non_exhaustive]
pub struct Boot {
    /// The node. The [reference](crate::SimCluster::assert_agreement) of each check has an id that
    /// nothing had before, and an empty disk.
    pub id: NodeId,
    /// The node's data directory, for a state machine with files of its own. A power cut loses a
    /// random part of what is not synced. The log is there too, so begin your names with `state`.
    pub disk: Arc<dyn Disk>,
    /// Whether the power was cut since the last start. A state machine on a mock of a database,
    /// which the test keeps for each id, must then drop what it has not synced.
    pub has_lost_power: bool,
}

impl fmt::Debug for Boot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Boot").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The view of a node's state at one moment.
pub(crate) struct StateSample<T> {
    pub(crate) id: NodeId,
    pub(crate) time: Duration,
    pub(crate) applied: LogPosition,
    pub(crate) view: T,
}

/// Replays the committed commands on a new reference, and compares it with each sample at that
/// position.
pub(crate) fn compare<S: StateMachine, T: PartialEq + Debug>(
    journal: &Journal,
    make: impl FnOnce(&Boot) -> S,
    mut samples: Vec<StateSample<T>>,
    view: fn(&S) -> T,
) {
    samples.sort_by_key(|sample| sample.applied.index);
    let number = journal.lock_records().references;
    journal.lock_records().references += 1;
    let id = NodeId::new(u64::MAX - number).expect("it is not zero");
    let mut reference =
        make(&Boot { id, disk: Arc::new(SimDisk::new(number)), has_lost_power: false });
    let mut records = journal.lock_records().commands.clone().into_values().peekable();
    for StateSample { id, time, applied, view: seen } in samples {
        while let Some(CommandRecord { entry, response }) =
            records.next_if(|it| it.entry.position.index <= applied.index)
        {
            let (position, command) = (entry.position, &entry.command);
            let expected = reference.try_apply(&entry).expect("the reference applies it");
            reference.end_batch(position).expect("the reference ends its batch");
            assert!(
                response == expected,
                "the nodes answer {command:?} at {position} with {response:?}, \
                     the reference with {expected:?}"
            );
        }
        let expected = view(&reference);
        assert!(
            seen == expected,
            "{id} had the state {seen:?} as of {applied}, at {time:?}; \
                 the reference has {expected:?}\n{}\n\
                 `apply` is not deterministic, or a snapshot or a restart has changed the state",
            first_difference(&seen, &expected)
        );
    }
}
