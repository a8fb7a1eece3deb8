//! Copies small commands out of the network's receive buffers.
//!
//! A received command is a slice of its receive buffer, and would keep the whole buffer in memory
//! for as long as it is in the log: with commands of 100 bytes the log took more than twice the
//! memory of its content. So the small commands of a batch are copied into one buffer of exactly
//! their size. Large ones stay where they are.

use bytes::{Bytes, BytesMut};

/// Commands of at least this size are not copied.
const LARGE_BYTES: usize = 4 << 10;

/// Copies the small commands into one new buffer.
pub(crate) fn pack_small_commands<'a>(commands: impl Iterator<Item = &'a mut Bytes>) {
    let small: Vec<&mut Bytes> = commands.filter(|command| command.len() < LARGE_BYTES).collect();
    let mut memory = BytesMut::with_capacity(small.iter().map(|command| command.len()).sum());
    for command in small {
        memory.extend_from_slice(command);
        *command = memory.split().freeze();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packing_keeps_contents_and_makes_small_commands_adjacent() {
        let frame = Bytes::from(vec![7; 100_000]);
        let mut commands = [
            frame.slice(..100),
            Bytes::new(),
            frame.slice(1000..1000 + LARGE_BYTES),
            frame.slice(200..300),
        ];
        let before = commands.clone();
        pack_small_commands(commands.iter_mut());
        assert_eq!(commands, before);
        let begin = |at: usize| commands[at].as_ptr() as usize;
        assert_eq!(begin(3), begin(0) + 100);
        assert_eq!(commands[2].as_ptr(), before[2].as_ptr(), "it is not copied");
    }
}
