//! The state machine of every side of a comparison. It does the least that still depends on each
//! command and on their order.

/// A state machine of two words.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The number of applied commands.
    pub count: u64,
    digest: u64,
}

impl Applied {
    /// Applies one command.
    pub fn apply(&mut self, command: &[u8]) {
        let first = command.first_chunk().map_or(0, |first| u64::from_le_bytes(*first));
        self.count += 1;
        self.digest = self.digest.rotate_left(5) ^ first ^ command.len() as u64;
    }
}
