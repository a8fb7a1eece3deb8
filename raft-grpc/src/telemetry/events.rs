//! The events of a node: a stream of new events, and the last ones at any time.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use raft_core::Event;
use raft_env::sync::lock;
use tokio::sync::broadcast;

/// How many events are kept, and how far a subscriber may lag.
const EVENTS_KEPT: usize = 256;

/// An event of a node, such as an election, a change of members or a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeEvent {
    /// The number of the event since the node's start, from 1.
    pub number: u64,
    /// The time of the event, by the machine's clock.
    pub at: SystemTime,
    /// The event. [`Event::Committed`] and [`Event::Ignored`] are never reported, because they come
    /// with every message.
    pub event: Event,
}

/// A subscription to the events of a node.
#[derive(Debug)]
pub struct Events {
    receiver: broadcast::Receiver<NodeEvent>,
}

impl Events {
    /// Returns the next event, or `None` when the node has ended. If more than 256 events wait, the
    /// oldest are dropped; gaps in their [numbers](NodeEvent::number) show how many. Cancel safe: a
    /// cancelled call takes no event.
    pub async fn next(&mut self) -> Option<NodeEvent> {
        loop {
            match self.receiver.recv().await {
                Ok(event) => return Some(event),
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return None,
            }
        }
    }
}

/// The driver's side of the events.
#[derive(Debug)]
pub(crate) struct EventBuffer {
    shared: Arc<Mutex<EventHistory>>,
    count: u64,
}

/// The side of the subscribers.
#[derive(Debug)]
pub(crate) struct EventReader {
    shared: Arc<Mutex<EventHistory>>,
}

#[derive(Debug, Default)]
struct EventHistory {
    last: VecDeque<NodeEvent>,
    /// Made for the first subscriber, because it allocates all its slots at once.
    sender: Option<broadcast::Sender<NodeEvent>>,
    has_ended: bool,
}

/// Creates an empty event log.
pub(crate) fn event_buffer() -> (EventBuffer, EventReader) {
    let shared = Arc::default();
    (EventBuffer { shared: Arc::clone(&shared), count: 0 }, EventReader { shared })
}

impl Drop for EventBuffer {
    fn drop(&mut self) {
        let mut shared = lock(&self.shared);
        (shared.sender, shared.has_ended) = (None, true);
    }
}

impl EventBuffer {
    /// Publishes an event, unless it comes with every message.
    pub(crate) fn record(&mut self, event: &Event) {
        if matches!(event, Event::Committed { .. } | Event::Ignored { .. }) {
            return;
        }
        self.count += 1;
        let event =
            NodeEvent { number: self.count, at: raft_env::wall_clock(), event: event.clone() };
        let EventHistory { last, sender, .. } = &mut *lock(&self.shared);
        if last.len() == EVENTS_KEPT {
            last.pop_front();
        }
        if let Some(sender) = sender {
            let _ = sender.send(event.clone()); // Fails if there are no subscribers.
        }
        last.push_back(event);
    }
}

impl EventReader {
    /// Subscribes to the events from now on.
    pub(crate) fn subscribe(&self) -> Events {
        let mut shared = lock(&self.shared);
        if shared.has_ended {
            return Events { receiver: broadcast::channel(1).1 }; // A closed channel.
        }
        let sender = shared.sender.get_or_insert_with(|| broadcast::Sender::new(EVENTS_KEPT));
        Events { receiver: sender.subscribe() }
    }

    /// The last events, the newest last.
    pub(crate) fn recent(&self) -> Vec<NodeEvent> {
        lock(&self.shared).last.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, Term};

    use super::*;

    fn quorum_lost_event(term: u64) -> Event {
        Event::QuorumLost { term: Term(term) }
    }

    #[tokio::test]
    async fn subscriber_gets_later_events_then_end_of_stream() {
        let (mut chronicle, readers) = event_buffer();
        chronicle.record(&quorum_lost_event(1));
        let mut events = readers.subscribe();
        chronicle.record(&Event::Committed { index: LogIndex(7) });
        chronicle.record(&quorum_lost_event(2));
        let told = events.next().await.unwrap();
        assert_eq!((told.number, told.event), (2, quorum_lost_event(2)));
        drop(chronicle);
        assert_eq!(events.next().await, None);
        assert_eq!(readers.subscribe().next().await, None);
        assert_eq!(readers.recent().len(), 2);
    }

    #[tokio::test]
    async fn slow_subscriber_loses_oldest_events_and_sees_gap() {
        let (mut chronicle, readers) = event_buffer();
        let mut events = readers.subscribe();
        let many = EVENTS_KEPT as u64 + 10;
        (1..=many).for_each(|term| chronicle.record(&quorum_lost_event(term)));
        assert_eq!(events.next().await.unwrap().number, 11);
        let last = readers.recent();
        assert_eq!(last.len(), EVENTS_KEPT);
        assert_eq!(last.last().unwrap().number, many);
    }
}
