//! The state machine of the tests, on real nodes and on simulated ones.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, LogIndex, LogPosition, NodeId, RestoreError, StateMachine, Term,
};

/// Adds numbers, and records their order in a digest.
#[derive(Debug, Default)]
pub struct Counter {
    pub sum: u64,
    pub commands: u64,
    /// A digest of all commands and their order.
    pub digest: u64,
    pub last: LogPosition,
    /// How many extra bytes the snapshots have.
    pub padding: usize,
    /// Blocks the restore of snapshots while it is locked.
    pub gate: Arc<Mutex<()>>,
}

impl StateMachine for Counter {
    /// Odd numbers, so that the driver and the apply thread both get commands.
    fn is_quick(command: &[u8]) -> bool {
        command.last().is_some_and(|last| last % 2 == 1)
    }

    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let Ok(number) = <[u8; 8]>::try_from(&*entry.command) else {
            return Bytes::from_static(b"not a number");
        };
        let number = u64::from_be_bytes(number);
        assert!(entry.position > self.last, "entries come in order");
        self.last = entry.position;
        self.sum += number;
        self.commands += 1;
        let mixed = self.digest.rotate_left(7) ^ number ^ entry.timestamp.0;
        self.digest = mixed.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        number_command(self.sum)
    }

    fn snapshot(&self) -> Capture {
        let Self { sum, commands, digest, last, padding, gate: _ } = self;
        let numbers = [*sum, *commands, *digest, last.term.0, last.index.0];
        let padding = vec![7; *padding];
        Capture::new(move |to| {
            numbers.iter().try_for_each(|number| to.write_all(&number.to_be_bytes()))?;
            to.write_all(&padding)
        })
    }

    fn restore(&self, snapshot: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
        drop(raft_env::sync::lock(&self.gate));
        let mut number = || {
            let mut bytes = [0; 8];
            snapshot.read_exact(&mut bytes).map(|()| u64::from_be_bytes(bytes))
        };
        let (sum, commands, digest) = (number()?, number()?, number()?);
        let last = LogPosition::new(Term(number()?), LogIndex(number()?));
        let mut padding = Vec::new();
        snapshot.read_to_end(&mut padding)?;
        let (padding, gate) = (padding.len(), Arc::clone(&self.gate));
        Ok(Self { sum, commands, digest, last, padding, gate })
    }
}

/// The command that adds `number`. The counter's response has the same format.
pub fn number_command(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub fn decode_number(response: &Bytes) -> u64 {
    u64::from_be_bytes(response[..].try_into().expect("the counter answers with a number"))
}

pub fn id(number: usize) -> NodeId {
    NodeId::new(number as u64).expect("ids begin at 1")
}
