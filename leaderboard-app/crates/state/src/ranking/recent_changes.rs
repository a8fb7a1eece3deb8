//! The latest changes of all rankings, from which a node reconstructs how one of them was a moment
//! ago. A client that follows a board and loses its connection can continue from there, on any node.
//!
//! They belong to a node, not to the replicated state. All rankings share one `RecentChanges`, so a node
//! with many boards remembers no more than one with a single board.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_env::sim;
use raft_state_machine::LogIndex;

use crate::ranking::place::Place;

/// How many changes are kept, of all rankings together; they take 2.6 MB.
const CHANGES_KEPT: usize = 1 << 16;

/// A player has left the place `before`, whose `seq` is 0 if the player had none.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlaceChange {
    /// The entry that made the change.
    pub(crate) index: LogIndex,
    pub(crate) player: u32,
    pub(crate) before: Place,
}

/// The latest changes of all rankings of a node.
#[derive(Debug, Default)]
pub(crate) struct RecentChanges(Mutex<ChangeBuffer>);

#[derive(Debug, Default)]
struct ChangeBuffer {
    /// The last entry of which a change was dropped.
    dropped: LogIndex,
    /// The changes, the oldest first, each with the number of its ranking.
    kept: VecDeque<(u64, PlaceChange)>,
    /// How many rankings have got a number.
    rankings: u64,
}

impl RecentChanges {
    fn lock_changes(&self) -> MutexGuard<'_, ChangeBuffer> {
        // Every statement under the lock leaves the data complete.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Visits the player of each change.
    pub(crate) fn for_each_changed_player(&self, mut visit: impl FnMut(u32)) {
        for (_, change) in &self.lock_changes().kept {
            visit(change.player);
        }
    }

    fn push(&self, ranking: u64, change: PlaceChange) {
        let mut changes = self.lock_changes();
        if changes.kept.len() >= sim::knob("changes kept for streams", CHANGES_KEPT, 2)
            && let Some((_, gone)) = changes.kept.pop_front()
        {
            // The entry may have made more changes, which are useless without this one.
            changes.dropped = gone.index;
        }
        changes.kept.push_back((ranking, change));
    }
}

/// The latest changes of one ranking. A clone has none.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The last entry that has changed the ranking, if that is known.
    changed: Option<LogIndex>,
    kept: Option<HistoryLink>,
}

/// Where the changes of a ranking are.
#[derive(Clone, Debug)]
struct HistoryLink {
    recent: Arc<RecentChanges>,
    /// The number of the ranking in `recent`, which gets all changes after the entry `from`.
    number: u64,
    from: LogIndex,
}

impl Clone for History {
    fn clone(&self) -> Self {
        Self { changed: self.changed, kept: None }
    }
}

impl History {
    /// The history of a ranking that this entry created.
    pub(crate) const fn beginning_at(index: LogIndex) -> Self {
        Self { changed: Some(index), kept: None }
    }

    /// The history for a ranking that takes the place of this one's.
    pub(crate) fn continued(&self) -> Self {
        Self { changed: self.changed, kept: self.kept.clone() }
    }

    /// Keeps the changes by the entry `next` and all later ones in `recent`.
    pub(crate) fn attach_to_buffer(&mut self, recent: &Arc<RecentChanges>, next: LogIndex) {
        if self.kept.is_none() {
            let mut changes = recent.lock_changes();
            changes.rankings += 1;
            let number = changes.rankings;
            let from = self.changed.unwrap_or(LogIndex(next.0.saturating_sub(1)));
            self.kept = Some(HistoryLink { recent: Arc::clone(recent), number, from });
        }
    }

    pub(crate) fn push(&mut self, change: PlaceChange) {
        self.changed = Some(change.index);
        if let Some(HistoryLink { recent, number, .. }) = &self.kept {
            recent.push(*number, change);
        }
    }

    /// All changes after this entry, the latest first; `None` if some of them are not known.
    pub(crate) fn changes_since(&self, index: LogIndex) -> Option<Vec<PlaceChange>> {
        if self.changed.is_some_and(|changed| changed <= index) {
            return Some(Vec::new());
        }
        let HistoryLink { recent, number, from } = self.kept.as_ref()?;
        let changes = recent.lock_changes();
        let is_known = *from <= index && changes.dropped <= index;
        is_known.then(|| {
            let after = changes.kept.iter().rev().take_while(|(_, change)| change.index > index);
            after.filter(|(ranking, _)| ranking == number).map(|(_, change)| *change).collect()
        })
    }
}
