//! The event queue: future events in the order of time, each with its own seed, so that no draw
//! disturbs another.
//!
//! The seed of an event is drawn from the event that planned it, so a run is a tree of causes.
//! Without one fault, all events that do not follow from that fault draw the same numbers as
//! before. This makes it possible to shrink a failing run.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use raft_core::Instant;

/// Planned events, soonest first. Events at the same time keep the order in which they were added.
#[derive(Debug)]
pub(super) struct EventQueue<T> {
    heap: BinaryHeap<Reverse<Scheduled<T>>>,
    next_number: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Scheduled<T> {
    pub at: Instant,
    /// Unique, in the order in which events were added.
    number: u64,
    /// The seed of all random numbers that are drawn while the event happens.
    pub seed: u64,
    pub what: T,
}

impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), next_number: 0 }
    }
}

impl<T> EventQueue<T> {
    pub(super) fn push(&mut self, at: Instant, seed: u64, what: T) {
        self.next_number += 1;
        let number = self.next_number;
        self.heap.push(Reverse(Scheduled { at, number, seed, what }));
    }

    /// The time of the next event.
    pub(super) fn next_at(&self) -> Option<Instant> {
        self.heap.peek().map(|Reverse(planned)| planned.at)
    }

    pub(super) fn pop(&mut self) -> Option<Scheduled<T>> {
        self.heap.pop().map(|Reverse(planned)| planned)
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        self.heap.retain(|Reverse(planned)| keep(&planned.what));
    }
}

impl<T> PartialEq for Scheduled<T> {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl<T> Eq for Scheduled<T> {}

impl<T> PartialOrd for Scheduled<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Scheduled<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}
