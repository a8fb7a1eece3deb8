//! The preallocated room of a log, as its writer shows it to the groups that submit writes.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Waker;

use raft_core::GroupId;
use raft_env::sync::lock;

/// Every change that can end a wait for room wakes the groups that wait, and no others.
#[derive(Default)]
pub(crate) struct PreallocatedRoom {
    bytes: AtomicU64,
    segment_bytes: AtomicU64,
    is_disk_full: AtomicBool,
    waiting: Mutex<BTreeMap<GroupId, Waker>>,
}

impl PreallocatedRoom {
    /// The bytes that fit even if the disk is full by now, the backlog included.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    pub(crate) fn segment_bytes(&self) -> u64 {
        self.segment_bytes.load(Ordering::Acquire)
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.is_disk_full.load(Ordering::Relaxed)
    }

    pub(crate) fn set_bytes(&self, bytes: u64) {
        if self.bytes.swap(bytes, Ordering::AcqRel) < bytes {
            self.wake_all();
        }
    }

    pub(crate) fn set_segment_bytes(&self, bytes: u64) {
        if self.segment_bytes.swap(bytes, Ordering::AcqRel) != bytes {
            self.wake_all();
        }
    }

    /// Returns whether that is a change.
    pub(crate) fn set_disk_full(&self, is_full: bool) -> bool {
        let has_changed = self.is_disk_full.swap(is_full, Ordering::Relaxed) != is_full;
        if has_changed {
            self.wake_all();
        }
        has_changed
    }

    pub(crate) fn register(&self, group: GroupId, waker: Waker) {
        lock(&self.waiting).insert(group, waker);
    }

    pub(crate) fn unregister(&self, group: GroupId) {
        lock(&self.waiting).remove(&group);
    }

    fn wake_all(&self) {
        // Without the lock, so that a waker may register again.
        let waiting = std::mem::take(&mut *lock(&self.waiting));
        waiting.into_values().for_each(Waker::wake);
    }
}
