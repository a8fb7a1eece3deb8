//! A state with deadlines and events, in two releases. It also records its events, as the oracle.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::marker::PhantomData;
use std::time::Duration;

use raft_grpc::typed::{Context, Emits, Replicated};
use raft_grpc::{LogIndex, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(super) type Old = Leases<OldCommand>;
pub(super) type New = Leases<NewCommand>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Leases<C> {
    pub(super) ends: BTreeSet<(Timestamp, LogIndex)>,
    pub(super) history: Vec<(LogIndex, Change)>,
    #[serde(skip)]
    release: PhantomData<C>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Change {
    Taken { version: u32 },
    Expired { lease: LogIndex, late_ms: u64 },
    Shouted(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum OldCommand {
    Take { millis: u64 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum NewCommand {
    Take {
        millis: u64,
    },
    /// Emits an event of so many bytes, which the history does not keep.
    Shout(usize),
}

pub(super) trait Release:
    Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static
{
    const VERSION: u32;

    fn take(millis: u64) -> Self;

    fn to_new(&self) -> NewCommand;
}

impl Release for OldCommand {
    const VERSION: u32 = 1;

    fn take(millis: u64) -> Self {
        Self::Take { millis }
    }

    fn to_new(&self) -> NewCommand {
        let Self::Take { millis } = *self;
        NewCommand::Take { millis }
    }
}

impl Release for NewCommand {
    const VERSION: u32 = 2;

    fn take(millis: u64) -> Self {
        Self::Take { millis }
    }

    fn to_new(&self) -> NewCommand {
        self.clone()
    }
}

impl<C> Default for Leases<C> {
    fn default() -> Self {
        Self { ends: BTreeSet::new(), history: Vec::new(), release: PhantomData }
    }
}

impl<C: Release> Replicated for Leases<C> {
    type Command = C;
    type Response = LogIndex;
    const VERSION: u32 = C::VERSION;

    fn version_needed(command: &C) -> u32 {
        if matches!(command.to_new(), NewCommand::Shout(_)) { 2 } else { 1 }
    }

    fn apply(&mut self, command: C, context: Context) -> LogIndex {
        let index = context.position.index;
        assert!(self.next_deadline().is_none_or(|end| end > context.timestamp));
        match command.to_new() {
            NewCommand::Take { millis } => {
                self.ends.insert((context.after(Duration::from_millis(millis)), index));
                self.record(index, Change::Taken { version: context.version });
            }
            NewCommand::Shout(bytes) => {
                self.history.push((index, Change::Shouted(String::new())));
                Self::emit(Change::Shouted("!".repeat(bytes)));
            }
        }
        index
    }

    fn next_deadline(&self) -> Option<Timestamp> {
        self.ends.first().map(|(end, _)| *end)
    }

    fn on_deadline(&mut self, context: Context) {
        while let Some(&(end, lease)) = self.ends.first().filter(|it| it.0 <= context.timestamp) {
            self.ends.pop_first();
            let late_ms = context.timestamp.0 - end.0;
            self.record(context.position.index, Change::Expired { lease, late_ms });
        }
    }
}

impl<C: Release> Emits for Leases<C> {
    type Event = Change;

    fn topic(change: &Change) -> &str {
        match change {
            Change::Taken { .. } => "lease/taken",
            Change::Expired { .. } => "lease/expired",
            Change::Shouted(_) => "shout",
        }
    }
}

impl<C: Release> Leases<C> {
    fn record(&mut self, index: LogIndex, change: Change) {
        self.history.push((index, change.clone()));
        Self::emit(change);
    }
}

/// A lease that outlasts each test.
pub(super) fn take_for_long<C: Release>() -> C {
    C::take(1 << 40)
}
