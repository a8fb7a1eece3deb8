//! Events: how `apply` emits them, and what a subscriber gets.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::panic::Location;
use std::sync::{Arc, Mutex};

use raft_core::LogIndex;
use raft_env::sync::lock;
use serde::Serialize;

use super::journal::{Event, Events};
use super::replicated::Replicated;

/// About what the journal needs for an event, apart from its content.
const EVENT_OVERHEAD_BYTES: usize = 128;

thread_local! {
    /// The events of the entry that this thread applies. They are not in the `Context`, which thus
    /// needs neither a type parameter nor a lifetime.
    static PENDING: RefCell<Option<Events>> = const { RefCell::new(None) };
}

/// A state that tells [subscribers](crate::RaftHandle::subscribe) what its commands have done.
pub trait Emits: Replicated {
    /// What a subscriber gets. Each node computes the events itself, and none stores or sends them.
    /// They are serialized only to count their size.
    type Event: Clone + Serialize + Send + Sync + 'static;

    /// The topic of an event, such as the key that has changed. A subscription can be limited to the
    /// topics [under](super::Subscription::under) a prefix. Empty unless you implement this.
    fn topic(event: &Self::Event) -> &str {
        let _ = event;
        ""
    }

    /// Emits an event. Call it in [`apply`](Replicated::apply) or
    /// [`on_deadline`](Replicated::on_deadline), or in a function that they call on their own thread.
    /// Anywhere else no subscriber gets the event, and the first such call of each line logs a warning.
    #[track_caller]
    fn emit(event: Self::Event) {
        let topic = Box::<str>::from(Self::topic(&event));
        let mut size = ByteCount(EVENT_OVERHEAD_BYTES + size_of::<Self::Event>() + topic.len());
        let _ = ciborium::into_writer(&event, &mut size); // After an error, the size is too low.
        let event: Arc<Event> = Arc::new(Event { bytes: size.0, topic, value: event });
        if PENDING.with_borrow_mut(|pending| pending.as_mut().map(|it| it.0.push(event))).is_none()
        {
            warn_of_stray_event(Location::caller());
        }
    }

    /// Runs `work`, and also returns the events that it has emitted. For a unit test of `apply`.
    fn collect_events<T>(work: impl FnOnce() -> T) -> (T, Vec<Self::Event>) {
        let (result, pending) = collect(work);
        (result, pending.of_type())
    }
}

/// The events of one entry of the log, in the order in which they were emitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Emitted<E> {
    /// The same on all nodes. [Subscribe](crate::RaftHandle::subscribe) after it to go on elsewhere.
    pub index: LogIndex,
    /// At least one.
    pub events: Vec<E>,
}

/// Why a [`Subscription`](super::Subscription) gets no more events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionEnd {
    /// The node may lack some of the events: the subscriber is too far behind, or the node has
    /// loaded a snapshot since.
    #[error("events may be missing; read the state again, and subscribe from there")]
    Missed,
    /// The log has not reached the index after which the subscription begins.
    #[error("the index is not from this group; read the state again, and subscribe from there")]
    AheadOfLog,
    /// For three request timeouts or more, the node has had no leader, or could not follow it.
    #[error("this node has lost touch with the leader; go on at another one")]
    NoLeader,
    /// The node was removed from the cluster.
    #[error("this node is no longer a member of the cluster; go on at another one")]
    NotAMember,
    /// The node is stopping, or has stopped.
    #[error("the node is shutting down; go on at another one")]
    ShuttingDown,
}

/// No panic, because a unit test may call `apply` without `collect_events`.
fn warn_of_stray_event(place: &'static Location<'static>) {
    static WARNED: Mutex<BTreeSet<&Location<'_>>> = Mutex::new(BTreeSet::new());
    if lock(&WARNED).insert(place) {
        tracing::warn!(
            %place,
            "an event was emitted outside of `apply` and `on_deadline`, or on another thread, so no \
             subscriber gets it. Call a command whose `apply` emits it"
        );
    }
}

/// Runs `work`, and takes what it emits.
pub(super) fn collect<T>(work: impl FnOnce() -> T) -> (T, Events) {
    /// Restores the outer collection, also after a panic.
    struct Outer(Option<Events>);

    impl Drop for Outer {
        fn drop(&mut self) {
            PENDING.set(self.0.take());
        }
    }

    let _outer = Outer(PENDING.replace(Some(Events::default())));
    (work(), PENDING.take().unwrap_or_default())
}

struct ByteCount(usize);

impl io::Write for ByteCount {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
