//! The common types of the bounded queues. Sending never waits: a full queue returns the item.

/// The size of an item, for the limit in bytes.
pub(crate) trait ByteSize {
    fn size_bytes(&self) -> u64;
}

/// Why an item was refused.
#[derive(Debug)]
pub(crate) enum QueueError<T> {
    /// The queue is full.
    Full(T),
    /// The receiver is closed.
    Closed(T),
}
