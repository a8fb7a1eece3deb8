//! A fair queue that multiplexes several Raft groups onto one resource, such as the stream to
//! another node. Each group has its own *share*: a queue with limits on its items and its bytes.
//! The receiver takes items from the shares in turn, so a busy or blocked group does not delay the
//! others.
//!
//! A node may have very many groups, most of them idle. So a share that becomes empty is shrunk, or
//! dropped if there are many shares.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::GroupId;
use tokio::sync::Notify;

use crate::common::queue::{ByteSize, QueueError};

/// The capacity, in items, to which an empty share is shrunk.
const EMPTY_SHARE_CAPACITY: usize = 64;

/// While there are more shares than this, a share is dropped when it becomes empty.
const SHARES_KEPT: usize = 64;

/// The most buffers of dropped shares that are kept for new shares.
const BUFFERS_KEPT: usize = 256;
/// The largest capacity, in items, of a buffer that is kept.
const KEPT_BUFFER_CAPACITY_MAX: usize = 4;

/// An item that belongs to a group.
pub(crate) trait HasGroup: ByteSize {
    fn group(&self) -> GroupId;
}

/// Creates a queue in which each group may have `items_max` items with a total of `bytes_max`
/// bytes. A single larger item fits into an empty share, because otherwise it could never be sent.
pub(crate) fn fair_queue<T: HasGroup>(
    items_max: usize,
    bytes_max: u64,
) -> (FairSender<T>, Receiver<T>) {
    let state = FairQueueState {
        shares: BTreeMap::new(),
        active: VecDeque::new(),
        buffers: Vec::new(),
        closed: false,
    };
    let shared = Arc::new(FairQueueShared { state: Mutex::new(state), changed: Notify::new() });
    (FairSender { shared: Arc::clone(&shared), items_max, bytes_max }, Receiver { shared })
}

#[derive(Debug)]
struct FairQueueShared<T> {
    state: Mutex<FairQueueState<T>>,
    changed: Notify,
}

#[derive(Debug)]
struct FairQueueState<T> {
    shares: BTreeMap<GroupId, GroupQueue<T>>,
    /// The groups with waiting items, the next one first.
    active: VecDeque<GroupId>,
    /// The buffers of dropped shares. New shares reuse them, so that a group with an occasional
    /// message need not allocate one each time.
    buffers: Vec<VecDeque<T>>,
    /// Whether the sender or the receiver was dropped.
    closed: bool,
}

#[derive(Debug)]
struct GroupQueue<T> {
    items: VecDeque<T>,
    bytes: u64,
}

impl<T> FairQueueShared<T> {
    fn lock_state(&self) -> MutexGuard<'_, FairQueueState<T>> {
        // Each statement leaves the state consistent, so a poisoned lock is harmless.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the queue and returns all waiting items.
    fn close(&self) -> BTreeMap<GroupId, GroupQueue<T>> {
        let mut state = self.lock_state();
        state.closed = true;
        state.active.clear();
        std::mem::take(&mut state.shares)
    }
}

/// The sender. After it is dropped the receiver still gets the waiting items.
#[derive(Debug)]
pub(crate) struct FairSender<T> {
    shared: Arc<FairQueueShared<T>>,
    items_max: usize,
    bytes_max: u64,
}

impl<T: HasGroup> FairSender<T> {
    /// Sends an item without waiting. Returns the item if its group's share has no space.
    pub(crate) fn try_send(&self, item: T) -> Result<(), QueueError<T>> {
        self.try_send_all([item])
    }

    /// Sends items up to the first for which there is no space, and returns that one.
    pub(crate) fn try_send_all(
        &self,
        items: impl IntoIterator<Item = T>,
    ) -> Result<(), QueueError<T>> {
        let mut state = self.shared.lock_state();
        let sent = items.into_iter().try_for_each(|item| self.push(&mut state, item));
        drop(state);
        self.shared.changed.notify_one();
        sent
    }

    fn push(&self, state: &mut FairQueueState<T>, item: T) -> Result<(), QueueError<T>> {
        let (group, bytes) = (item.group(), item.size_bytes());
        let FairQueueState { shares, active, buffers, closed } = state;
        if *closed {
            return Err(QueueError::Closed(item));
        }
        let new = || GroupQueue { items: buffers.pop().unwrap_or_default(), bytes: 0 };
        let share = shares.entry(group).or_insert_with(new);
        let exceeds_bytes = !share.items.is_empty() && share.bytes + bytes > self.bytes_max;
        if exceeds_bytes || share.items.len() >= self.items_max {
            return Err(QueueError::Full(item));
        }
        if share.items.is_empty() {
            active.push_back(group);
        }
        share.items.push_back(item);
        share.bytes += bytes;
        Ok(())
    }
}

impl<T> Drop for FairSender<T> {
    fn drop(&mut self) {
        self.shared.lock_state().closed = true;
        self.shared.changed.notify_one();
    }
}

/// The receiver.
#[derive(Debug)]
pub(crate) struct Receiver<T> {
    shared: Arc<FairQueueShared<T>>,
}

impl<T: HasGroup> Receiver<T> {
    /// Returns the next item, or `None` if there will be no more. Cancel safe: a cancelled call
    /// takes no item.
    pub(crate) async fn recv(&mut self) -> Option<T> {
        self.recv_matching(|_| true).await
    }

    /// Returns the next item of a group that may send now; the other groups keep their positions.
    pub(crate) async fn recv_matching(&mut self, may_send: impl Fn(GroupId) -> bool) -> Option<T> {
        loop {
            if let Some(item) = self.try_recv_matching(&may_send) {
                return Some(item);
            }
            if self.shared.lock_state().closed {
                // Items that were sent before the close are visible by now.
                return self.try_recv_matching(may_send);
            }
            // `Notify` remembers a change that happens before this call.
            self.shared.changed.notified().await;
        }
    }

    /// Returns the next item, if there is one now.
    pub(crate) fn try_recv(&mut self) -> Option<T> {
        self.try_recv_matching(|_| true)
    }

    /// Returns the next item of a group that may send, if there is one now.
    pub(crate) fn try_recv_matching(&mut self, may_send: impl Fn(GroupId) -> bool) -> Option<T> {
        let mut state = self.shared.lock_state();
        let FairQueueState { shares, active, buffers, .. } = &mut *state;
        let position = active.iter().position(|group| may_send(*group))?;
        let group = active.remove(position)?;
        let has_many_shares = shares.len() > SHARES_KEPT;
        let share = shares.get_mut(&group)?;
        let item = share.items.pop_front()?;
        share.bytes -= item.size_bytes();

        if !share.items.is_empty() {
            active.push_back(group);
        } else if has_many_shares {
            let buffer = shares.remove(&group)?.items;
            if buffer.capacity() <= KEPT_BUFFER_CAPACITY_MAX && buffers.len() < BUFFERS_KEPT {
                buffers.push(buffer);
            }
        } else {
            share.items.shrink_to(EMPTY_SHARE_CAPACITY);
        }
        Some(item)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        // The items are dropped after the lock is released, because dropping an item may run code
        // that locks the queue.
        drop(self.shared.close());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An item of a group, with a weight.
    #[derive(Debug, PartialEq)]
    struct Item(u64, u64);

    impl ByteSize for Item {
        fn size_bytes(&self) -> u64 {
            self.1
        }
    }

    impl HasGroup for Item {
        fn group(&self) -> GroupId {
            GroupId(self.0)
        }
    }

    #[test]
    fn groups_have_separate_limits_and_alternate() {
        let (sender, mut receiver) = fair_queue(3, 10);
        for weight in [4, 5, 1] {
            sender.try_send(Item(1, weight)).unwrap();
        }
        assert!(
            matches!(sender.try_send(Item(1, 0)), Err(QueueError::Full(_))),
            "three are inside"
        );
        sender.try_send(Item(2, 100)).unwrap();
        assert!(matches!(sender.try_send(Item(2, 1)), Err(QueueError::Full(_))), "too heavy");
        sender.try_send(Item(3, 7)).unwrap();
        let out: Vec<_> = std::iter::from_fn(|| receiver.try_recv()).collect();
        let expected = [(1, 4), (2, 100), (3, 7), (1, 5), (1, 1)];
        assert_eq!(out, expected.map(|(group, weight)| Item(group, weight)));
        sender.try_send(Item(2, 10)).unwrap();
    }

    #[tokio::test]
    async fn blocked_group_keeps_round_robin_position() {
        let (sender, mut receiver) = fair_queue(3, 10);
        for stone in [Item(1, 1), Item(2, 1), Item(2, 2)] {
            sender.try_send(stone).unwrap();
        }
        let others = |group| group != GroupId(1);
        assert_eq!(receiver.recv_matching(others).await, Some(Item(2, 1)));
        assert_eq!(receiver.recv().await, Some(Item(1, 1)));
        sender.try_send(Item(1, 2)).unwrap();
        assert_eq!(receiver.recv_matching(others).await, Some(Item(2, 2)));
        assert_eq!(receiver.try_recv_matching(others), None);
        assert_eq!(receiver.recv().await, Some(Item(1, 2)));
    }

    #[tokio::test]
    async fn dropping_either_end_closes_queue() {
        let (sender, mut receiver) = fair_queue(3, 10);
        let waiting = tokio::spawn(async move {
            let first = receiver.recv().await;
            (first, receiver.recv().await, receiver)
        });
        tokio::task::yield_now().await;
        sender.try_send(Item(1, 1)).unwrap();
        drop(sender);
        let (first, end, _receiver) = waiting.await.unwrap();
        assert_eq!((first, end), (Some(Item(1, 1)), None));
        let (sender, receiver) = fair_queue(3, 10);
        drop(receiver);
        assert!(matches!(sender.try_send(Item(1, 1)), Err(QueueError::Closed(_))));
    }
}
