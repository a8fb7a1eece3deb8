//! Bounded queues for backpressure, which limit both the number of items and their bytes. Sending
//! never waits: a full queue returns the item.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::mpsc;

/// The size of an item, for the limit in bytes.
pub(crate) trait ByteSize {
    fn size_bytes(&self) -> u64;
}

/// Why an item was refused.
#[derive(Debug)]
pub(crate) enum SendError<T> {
    /// The queue is full.
    Full(T),
    /// The receiver is closed.
    Closed(T),
}

/// Creates a queue for at most `items_max` items with a total of `bytes_max` bytes. A single larger
/// item fits into an empty queue, because otherwise it could never be sent.
pub(crate) fn queue<T: ByteSize>(items_max: usize, bytes_max: u64) -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = mpsc::channel(items_max);
    let bytes = Arc::new(AtomicU64::new(0));
    let sender = Sender { items: sender, bytes: Arc::clone(&bytes), bytes_max };
    let items = receiver;
    (sender, Receiver { items, bytes })
}

/// The sender.
#[derive(Debug)]
pub(crate) struct Sender<T> {
    items: mpsc::Sender<T>,
    bytes: Arc<AtomicU64>,
    bytes_max: u64,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self {
            items: self.items.clone(),
            bytes: Arc::clone(&self.bytes),
            bytes_max: self.bytes_max,
        }
    }
}

impl<T: ByteSize> Sender<T> {
    pub(crate) fn try_send(&self, item: T) -> Result<(), SendError<T>> {
        let bytes = item.size_bytes();
        let queued = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let refused = if queued > 0 && queued + bytes > self.bytes_max {
            SendError::Full(item)
        } else {
            match self.items.try_send(item) {
                Ok(()) => return Ok(()),
                Err(mpsc::error::TrySendError::Full(item)) => SendError::Full(item),
                Err(mpsc::error::TrySendError::Closed(item)) => SendError::Closed(item),
            }
        };
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        Err(refused)
    }
}

/// The receiver.
#[derive(Debug)]
pub(crate) struct Receiver<T> {
    items: mpsc::Receiver<T>,
    bytes: Arc<AtomicU64>,
}

impl<T: ByteSize> Receiver<T> {
    /// Returns the next item, or `None` if there will be no more. Cancel safe: a cancelled call
    /// takes no item.
    pub(crate) async fn recv(&mut self) -> Option<T> {
        let item = self.items.recv().await;
        self.release_bytes(item)
    }

    /// Returns the next item, if there is one now.
    pub(crate) fn try_recv(&mut self) -> Option<T> {
        let item = self.items.try_recv().ok();
        self.release_bytes(item)
    }

    /// The number of items in the queue.
    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    /// Refuses new items. The items in the queue can still be received.
    pub(crate) fn close(&mut self) {
        self.items.close();
    }

    fn release_bytes(&self, item: Option<T>) -> Option<T> {
        let bytes = item.as_ref().map_or(0, ByteSize::size_bytes);
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        item
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Item(u64);

    impl ByteSize for Item {
        fn size_bytes(&self) -> u64 {
            self.0
        }
    }

    #[test]
    fn queue_enforces_item_and_byte_limits() {
        let (sender, mut receiver) = queue(3, 10);
        sender.try_send(Item(6)).unwrap();
        assert!(matches!(sender.try_send(Item(5)), Err(SendError::Full(Item(5)))));
        sender.try_send(Item(4)).unwrap();
        sender.try_send(Item(0)).unwrap();
        assert!(matches!(sender.try_send(Item(0)), Err(SendError::Full(_))), "three are inside");
        assert_eq!(receiver.try_recv().map(|stone| stone.0), Some(6));
        sender.try_send(Item(5)).unwrap();
        receiver.close();
        assert!(matches!(sender.try_send(Item(0)), Err(SendError::Closed(_))));
        let rest = std::iter::from_fn(|| receiver.try_recv()).map(|stone| stone.0);
        assert_eq!(rest.collect::<Vec<_>>(), [4, 0, 5]);
    }

    #[test]
    fn oversized_item_fits_only_into_empty_queue() {
        let (sender, mut receiver) = queue(3, 10);
        sender.try_send(Item(100)).unwrap();
        assert!(matches!(sender.try_send(Item(1)), Err(SendError::Full(_))));
        assert!(receiver.try_recv().is_some());
        sender.try_send(Item(1)).unwrap();
    }
}
