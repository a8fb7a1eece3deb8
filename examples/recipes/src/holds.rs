use std::collections::BTreeMap;
use std::time::Duration;

use raft_grpc::Timestamp;
use raft_grpc::typed::{Context, Emits, Replicated};
use serde::{Deserialize, Serialize};

/// The seats that are held, each with the end of its hold.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Hall {
    pub holds: BTreeMap<u32, Timestamp>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    Hold { seat: u32, time: Duration },
    Release { seat: u32 },
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub enum Change {
    Held(u32),
    Free(u32),
}

impl Emits for Hall {
    type Event = Change;
}

impl Replicated for Hall {
    type Command = Command;
    type Response = bool;

    // The first release had no `Release`.
    const VERSION: u32 = 2;

    fn version_needed(command: &Command) -> u32 {
        if matches!(command, Command::Release { .. }) { 2 } else { 1 }
    }

    fn apply(&mut self, command: Command, context: Context) -> bool {
        match command {
            Command::Hold { seat, time } if !self.holds.contains_key(&seat) => {
                self.holds.insert(seat, context.after(time));
                Self::emit(Change::Held(seat));
            }
            Command::Release { seat } if self.holds.remove(&seat).is_some() => {
                Self::emit(Change::Free(seat));
            }
            _ => return false,
        }
        true
    }

    // For more than a few holds, keep a `BTreeSet` of their ends.
    fn next_deadline(&self) -> Option<Timestamp> {
        self.holds.values().min().copied()
    }

    fn on_deadline(&mut self, context: Context) {
        self.holds.retain(|&seat, end| {
            if *end <= context.timestamp {
                Self::emit(Change::Free(seat));
            }
            *end > context.timestamp
        });
    }
}
