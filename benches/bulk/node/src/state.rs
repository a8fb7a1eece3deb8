//! A state machine that costs next to nothing, with snapshots of any size.

use std::io::{self, Read};

use bytes::Bytes;
use raft_grpc::{AppliedEntry, Capture, RestoreError, StateMachine};

#[derive(Clone, Copy)]
pub struct Tally {
    /// The length of all commands so far.
    pub applied_bytes: u64,
    /// What this node adds to each of its snapshots.
    pub padding_bytes: u64,
}

impl StateMachine for Tally {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.applied_bytes += entry.command.len() as u64;
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        let Self { applied_bytes, padding_bytes } = *self;
        Capture::new(move |to| {
            to.write_all(&applied_bytes.to_le_bytes())?;
            io::copy(&mut io::repeat(7).take(padding_bytes), to).map(drop)
        })
    }

    fn restore(&self, from: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut applied_bytes = [0; 8];
        from.read_exact(&mut applied_bytes)?;
        io::copy(from, &mut io::sink())?;
        Ok(Self { applied_bytes: u64::from_le_bytes(applied_bytes), ..*self })
    }
}
