//! Events: how `apply` emits them, and the journal in which a node keeps the newest.

use std::any::Any;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};

use raft_core::LogIndex;
use raft_env::sync::lock;
use serde::Serialize;

use super::replicated::Replicated;

/// The journal drops the oldest entries beyond this, but never the newest.
const JOURNAL_BYTES_MAX: usize = 4 << 20;

/// About what the journal needs for an event, apart from its content.
const EVENT_OVERHEAD_BYTES: usize = 96;

thread_local! {
    /// The events of the entry that this thread applies. They are not in the `Context`, which thus
    /// needs neither a type parameter nor a lifetime.
    static PENDING: RefCell<Option<Pending>> = const { RefCell::new(None) };
}

/// A state that tells [subscribers](crate::RaftHandle::subscribe) what its commands have done.
pub trait Emits: Replicated {
    /// What a subscriber gets. Each node computes the events itself, and none stores or sends them.
    /// They are serialized only to count their size.
    type Event: Clone + Serialize + Send + Sync + 'static;

    /// Emits an event. Call it in [`apply`](Replicated::apply) or
    /// [`on_deadline`](Replicated::on_deadline), or in a function that they call on their own thread.
    /// Anywhere else it does nothing.
    fn emit(event: Self::Event) {
        let mut size = ByteCount(EVENT_OVERHEAD_BYTES + size_of::<Self::Event>());
        let _ = ciborium::into_writer(&event, &mut size); // After an error, the size is too low.
        PENDING.with_borrow_mut(|pending| {
            if let Some(pending) = pending {
                pending.events.push(Box::new(event));
                pending.bytes += size.0;
            }
        });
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

/// The events of one entry. A state inside another one may emit another type.
#[derive(Default)]
pub(super) struct Pending {
    events: Vec<Box<dyn Any + Send + Sync>>,
    bytes: usize,
}

impl Pending {
    pub(super) fn of_type<E: Clone + 'static>(&self) -> Vec<E> {
        self.events.iter().filter_map(|it| it.downcast_ref()).cloned().collect()
    }
}

/// Runs `work`, and takes what it emits.
pub(super) fn collect<T>(work: impl FnOnce() -> T) -> (T, Pending) {
    /// Restores the outer collection, also after a panic.
    struct Outer(Option<Pending>);

    impl Drop for Outer {
        fn drop(&mut self) {
            PENDING.set(self.0.take());
        }
    }

    let _outer = Outer(PENDING.replace(Some(Pending::default())));
    (work(), PENDING.take().unwrap_or_default())
}

/// The newest events of a node. Subscribers only read it, so a slow one holds nothing up.
#[derive(Default)]
pub(super) struct Journal(Mutex<JournalEntries>);

#[derive(Default)]
struct JournalEntries {
    entries: VecDeque<(LogIndex, Arc<Pending>)>,
    bytes: usize,
    /// The last entry whose events are gone.
    dropped: LogIndex,
}

/// Events after the wanted index are gone.
pub(super) struct Dropped;

impl Journal {
    pub(super) fn push(&self, index: LogIndex, pending: Pending) {
        if pending.events.is_empty() {
            return;
        }
        let mut journal = lock(&self.0);
        while journal.bytes + pending.bytes > JOURNAL_BYTES_MAX
            && let Some((index, oldest)) = journal.entries.pop_front()
        {
            journal.bytes -= oldest.bytes;
            journal.dropped = index;
        }
        journal.bytes += pending.bytes;
        journal.entries.push_back((index, Arc::new(pending)));
    }

    /// The first entry with events after this index.
    pub(super) fn first_after(
        &self,
        after: LogIndex,
    ) -> Result<Option<(LogIndex, Arc<Pending>)>, Dropped> {
        let journal = lock(&self.0);
        if after < journal.dropped {
            return Err(Dropped);
        }
        let place = journal.entries.partition_point(|(index, _)| *index <= after);
        Ok(journal.entries.get(place).cloned())
    }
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
