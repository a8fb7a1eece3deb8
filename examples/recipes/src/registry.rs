use std::collections::BTreeMap;
use std::time::Duration;

use raft_grpc::Timestamp;
use raft_grpc::typed::{Context, Replicated};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Registry {
    /// Each holder, with the last tick of its lease.
    pub leases: BTreeMap<String, u64>,
    ticks: u64,
    next_tick: Timestamp,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    Renew { holder: String, seconds: u64 },
}

impl Replicated for Registry {
    type Command = Command;
    /// Whether the holder still had its lease.
    type Response = bool;

    fn apply(&mut self, Command::Renew { holder, seconds }: Command, _: Context) -> bool {
        self.leases.insert(holder, self.ticks.saturating_add(seconds)).is_some()
    }

    fn next_deadline(&self) -> Option<Timestamp> {
        (!self.leases.is_empty()).then_some(self.next_tick)
    }

    // One tick, however late it is.
    fn on_deadline(&mut self, context: Context) {
        self.ticks += 1;
        self.next_tick = context.after(Duration::from_secs(1));
        self.leases.retain(|_, last| *last >= self.ticks);
    }
}
