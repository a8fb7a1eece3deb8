use std::io::Read;

use bytes::Bytes;
use raft_grpc::{AppliedEntry, Capture, RestoreError, StateMachine};

#[derive(Default)]
pub struct Counter {
    pub count: u64,
}

impl StateMachine for Counter {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let step = entry.command[..].try_into().expect("`knows` has checked the length");
        self.count = self.count.wrapping_add(u64::from_be_bytes(step));
        Bytes::copy_from_slice(&self.count.to_be_bytes())
    }

    fn knows(command: &[u8]) -> bool {
        command.len() == 8
    }

    fn snapshot(&self) -> Capture {
        self.count.to_be_bytes().to_vec().into()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let count = bytes.try_into().map_err(|_| "a snapshot of a counter has eight bytes")?;
        Ok(Self { count: u64::from_be_bytes(count) })
    }
}
