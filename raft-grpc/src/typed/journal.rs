//! The journal, in which a node keeps its newest events. **An event costs only the subscribers of its
//! topic, and no subscriber holds a write up.**
//!
//! One feed has all events. Each prefix with subscribers has another, which shares the events that
//! they have yet to read. Such an event is overdue once the first feed has dropped it.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use raft_core::LogIndex;
use raft_env::sync::lock;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use crate::config::EVENT_JOURNAL_BYTES_DEFAULT;

/// An entry counts as at most this fraction of the journal, so no size displaces its neighbours.
const LARGE_ENTRIES_MAX: usize = 4;

/// An event of any type: a state inside another one may emit another type.
pub(super) struct Event<T: ?Sized = dyn Any + Send + Sync> {
    pub(super) bytes: usize,
    pub(super) topic: Box<str>,
    pub(super) value: T,
}

/// Events of one entry of the log, in the order in which they were emitted.
#[derive(Clone, Default)]
pub(super) struct Events(pub(super) Vec<Arc<Event>>);

impl Events {
    pub(super) fn of_type<E: Clone + 'static>(&self) -> Vec<E> {
        self.0.iter().filter_map(|it| it.value.downcast_ref()).cloned().collect()
    }

    fn bytes(&self) -> usize {
        self.0.iter().map(|it| it.bytes).sum()
    }

    fn under(&self, prefix: &[u8]) -> Self {
        Self(self.0.iter().filter(|it| it.topic.as_bytes().starts_with(prefix)).cloned().collect())
    }
}

type Entry = (LogIndex, Arc<Events>);

/// Events after a cursor's position are gone.
pub(super) struct Dropped;

pub(super) struct Journal(Mutex<Feeds>);

impl Default for Journal {
    fn default() -> Self {
        let journal = Self(Mutex::default());
        journal.set_bytes_max(EVENT_JOURNAL_BYTES_DEFAULT);
        journal
    }
}

impl Journal {
    pub(super) fn set_bytes_max(&self, bytes: u64) {
        let mut feeds = lock(&self.0);
        feeds.bytes_max = usize::try_from(bytes).unwrap_or(usize::MAX);
        feeds.weight = feeds.all.entries.iter().map(|(_, events)| feeds.weigh(events)).sum();
    }

    pub(super) fn push(&self, index: LogIndex, events: Events) {
        if events.0.is_empty() {
            return;
        }
        let mut feeds = lock(&self.0);
        let grown = feeds.append(index, events);
        feeds.drop_oldest();
        feeds.drop_overdue();
        drop(feeds);
        for feed in grown {
            feed.notify_waiters();
        }
    }
}

/// A subscriber's place among the events whose topics have a prefix.
pub(super) struct Cursor {
    journal: Arc<Journal>,
    prefix: Vec<u8>,
    position: LogIndex,
    grown: Arc<Notify>,
}

impl Cursor {
    pub(super) fn new(journal: Arc<Journal>, prefix: String, position: LogIndex) -> Self {
        let prefix = prefix.into_bytes();
        let grown = lock(&journal.0).join(&prefix, position);
        Self { journal, prefix, position, grown }
    }

    /// A cursor at the same position, with another prefix.
    pub(super) fn under(&self, prefix: String) -> Self {
        Self::new(Arc::clone(&self.journal), prefix, self.position)
    }

    pub(super) const fn position(&self) -> LogIndex {
        self.position
    }

    /// The first entry after the position that has events for this cursor, with only those.
    pub(super) fn peek(&self) -> Result<Option<Entry>, Dropped> {
        let feeds = lock(&self.journal.0);
        let feed = feeds.prefixes.get(&self.prefix).unwrap_or(&feeds.all);
        if self.position < feed.begin {
            return Err(Dropped);
        }
        Ok(feed.entries.get(feed.count_up_to(self.position)).cloned())
    }

    pub(super) fn advance(&mut self, to: LogIndex) {
        let from = std::mem::replace(&mut self.position, to);
        if !self.prefix.is_empty() {
            lock(&self.journal.0).move_reader(&self.prefix, from, Some(to));
        }
    }

    /// Ready once there is an event for this cursor that came after this call.
    pub(super) fn next_event(&self) -> OwnedNotified {
        Arc::clone(&self.grown).notified_owned()
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        lock(&self.journal.0).move_reader(&self.prefix, self.position, None);
    }
}

#[derive(Default)]
struct Feeds {
    /// The limit of `weight`, and that of `overdue_bytes`.
    bytes_max: usize,
    /// The feed of the empty prefix. It keeps what was read, for those who subscribe later.
    all: Feed,
    /// What the entries of `all` count as.
    weight: usize,
    /// The feed of each other prefix that has a cursor.
    prefixes: BTreeMap<Vec<u8>, Feed>,
    /// The sum over `prefixes`.
    overdue_bytes: usize,
}

impl Feeds {
    fn weigh(&self, events: &Events) -> usize {
        events.bytes().min(self.bytes_max.div_ceil(LARGE_ENTRIES_MAX))
    }

    /// Returns the signals of the feeds that have grown.
    fn append(&mut self, index: LogIndex, events: Events) -> Vec<Arc<Notify>> {
        let mut grown = vec![Arc::clone(&self.all.grown)];
        for event in &events.0 {
            for_each_match(&mut self.prefixes, &event.topic, |feed| {
                match feed.entries.back_mut() {
                    Some((last, events)) if *last == index => {
                        Arc::make_mut(events).0.push(Arc::clone(event));
                    }
                    _ => {
                        feed.entries.push_back((index, Arc::new(Events(vec![Arc::clone(event)]))));
                        grown.push(Arc::clone(&feed.grown));
                    }
                }
            });
        }
        self.weight += self.weigh(&events);
        self.all.entries.push_back((index, Arc::new(events)));
        grown
    }

    fn drop_oldest(&mut self) {
        while self.weight > self.bytes_max
            && let Some((index, events)) = self.all.entries.pop_front()
        {
            self.all.begin = index;
            self.weight -= self.weigh(&events);
            // Most events are in no other feed by now.
            for event in events.0.iter().filter(|it| Arc::strong_count(it) > 1) {
                for_each_match(&mut self.prefixes, &event.topic, |feed| {
                    if feed.begin < index {
                        feed.overdue_bytes += event.bytes;
                        self.overdue_bytes += event.bytes;
                    }
                });
            }
        }
    }

    /// Gives up the slowest cursors of the prefix that is furthest behind.
    fn drop_overdue(&mut self) {
        while self.overdue_bytes > self.bytes_max
            && let Some(feed) = self.prefixes.values_mut().max_by_key(|it| it.overdue_bytes)
        {
            self.overdue_bytes -= feed.drop_first(self.all.begin);
            self.overdue_bytes -= feed.drop_read(self.all.begin);
        }
    }

    /// Adds a cursor, and returns the signal of its feed.
    fn join(&mut self, prefix: &[u8], position: LogIndex) -> Arc<Notify> {
        let all = &self.all;
        if prefix.is_empty() {
            return Arc::clone(&all.grown);
        }
        let begin = all.entries.back().map_or(all.begin, |(index, _)| *index);
        let feed = self.prefixes.entry(prefix.into());
        let feed = feed.or_insert_with(|| Feed { begin, ..Feed::default() });
        if (all.begin..feed.begin).contains(&position) {
            let lacking = all.count_up_to(position)..all.count_up_to(feed.begin);
            for (index, events) in all.entries.range(lacking).rev() {
                let events = events.under(prefix);
                if !events.0.is_empty() {
                    feed.entries.push_front((*index, Arc::new(events)));
                }
            }
            feed.begin = position;
        }
        *feed.readers.entry(position).or_default() += 1;
        Arc::clone(&feed.grown)
    }

    /// Without a new position, the cursor leaves.
    fn move_reader(&mut self, prefix: &[u8], from: LogIndex, to: Option<LogIndex>) {
        let Some(feed) = self.prefixes.get_mut(prefix) else { return };
        if let Some(to) = to {
            *feed.readers.entry(to).or_default() += 1;
        }
        if let Some(others @ 1..) = feed.readers.remove(&from).map(|count| count - 1) {
            feed.readers.insert(from, others);
        }
        self.overdue_bytes -= feed.drop_read(self.all.begin);
        if feed.readers.is_empty() {
            self.prefixes.remove(prefix);
        }
    }
}

/// The events of one prefix.
#[derive(Default)]
struct Feed {
    /// The feed has all events after this index. A cursor before it has missed some.
    begin: LogIndex,
    entries: VecDeque<Entry>,
    grown: Arc<Notify>,
    /// How many cursors each position has.
    readers: BTreeMap<LogIndex, usize>,
    overdue_bytes: usize,
}

impl Feed {
    fn count_up_to(&self, last: LogIndex) -> usize {
        self.entries.partition_point(|(index, _)| *index <= last)
    }

    /// Drops the entries that no cursor needs. Returns how many of their bytes were overdue.
    fn drop_read(&mut self, last_overdue: LogIndex) -> usize {
        let slowest = self.readers.range(self.begin..).next();
        let read = slowest.map_or(self.entries.len(), |(position, _)| self.count_up_to(*position));
        (0..read).map(|_| self.drop_first(last_overdue)).sum()
    }

    /// Returns the bytes of the entry, if it was overdue.
    fn drop_first(&mut self, last_overdue: LogIndex) -> usize {
        let Some((index, events)) = self.entries.pop_front() else { return 0 };
        let overdue = if index <= last_overdue { events.bytes() } else { 0 };
        self.begin = index;
        self.overdue_bytes -= overdue;
        overdue
    }
}

/// Visits the feed of each prefix of the topic. Each step shortens the topic, however many feeds
/// there are.
fn for_each_match(
    prefixes: &mut BTreeMap<Vec<u8>, Feed>,
    topic: &str,
    mut visit: impl FnMut(&mut Feed),
) {
    let mut rest = topic.as_bytes();
    while let Some((prefix, feed)) =
        prefixes.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(rest))).next_back()
    {
        let common = prefix.iter().zip(rest).take_while(|(left, right)| left == right).count();
        if common == prefix.len() {
            visit(feed);
        }
        // Any other prefix of the topic sorts before this key, and so is a shorter prefix of it.
        rest = &rest[..common.min(prefix.len() - 1)];
    }
}
