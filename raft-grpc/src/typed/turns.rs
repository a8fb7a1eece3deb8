//! The turns that the waiting calls of one node take, one at a time for each topic.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use raft_core::LogIndex;
use raft_env::sync::lock;
use tokio::sync::{Mutex as Turn, MutexGuard};

#[derive(Default)]
pub(super) struct Turns {
    /// A topic is here only while it has a waiter.
    topics: Mutex<BTreeMap<String, Topic>>,
    /// The index of the last call that was made in a turn.
    last_call: AtomicU64,
}

#[derive(Default)]
struct Topic {
    turn: Arc<Turn<()>>,
    waiters: usize,
}

impl Turns {
    pub(super) fn join<'a>(&'a self, topic: &'a str) -> Waiter<'a> {
        let mut topics = lock(&self.topics);
        let joined = topics.entry(topic.into()).or_default();
        joined.waiters += 1;
        Waiter { turns: self, topic, turn: Arc::clone(&joined.turn) }
    }

    pub(super) fn last_call(&self) -> LogIndex {
        LogIndex(self.last_call.load(Ordering::Relaxed))
    }

    pub(super) fn on_call(&self, index: LogIndex) {
        self.last_call.fetch_max(index.0, Ordering::Relaxed);
    }
}

pub(super) struct Waiter<'a> {
    turns: &'a Turns,
    topic: &'a str,
    turn: Arc<Turn<()>>,
}

impl Waiter<'_> {
    /// Turns are given in the order in which they are asked for, and end with the guard.
    pub(super) async fn take_turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().await
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut topics = lock(&self.turns.topics);
        let topic = topics.get_mut(self.topic).expect("a topic stays while it has a waiter");
        topic.waiters -= 1;
        if topic.waiters == 0 {
            topics.remove(self.topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_is_dropped_with_its_last_waiter() {
        let turns = Turns::default();
        let first = turns.join("mail");
        let second = turns.join("mail");

        drop(first);
        assert!(Arc::ptr_eq(&second.turn, &turns.join("mail").turn));
        drop(second);
        assert!(lock(&turns.topics).is_empty());
    }
}
