//! The way from `apply` to the task that compares states. `apply` never waits for that task.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_env::sync::lock;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::budget::processor_time;
use super::codec::FormatError;
use super::digest::CborDigest;
use super::format::DigestReport;

/// Far more than a group has members.
const REPORTS_MAX: usize = 1024;

/// A copy that takes so much processor time stalls writes. A busy machine adds nothing to that time.
const STALL: Duration = Duration::from_millis(100);

/// A copy of the state, for a comparison or a snapshot.
pub(super) struct StateCopy<A> {
    /// A later copy has a greater number.
    pub(super) number: u64,
    pub(super) state: A,
    /// The processor time that the copy has taken.
    pub(super) cost: Duration,
}

/// A copy of the state at a mark.
pub(super) struct Marked<A> {
    pub(super) index: LogIndex,
    pub(super) copy: StateCopy<A>,
}

/// The news since the task has last looked.
pub(super) struct Mail<A> {
    pub(super) marked: Option<Marked<A>>,
    /// The digests of the last mark at which this node took a copy.
    pub(super) digests: BTreeMap<NodeId, CborDigest>,
    /// The longest pause that a node has asked for.
    pub(super) pause: Duration,
    /// Whether a round is needed: the state may have changed since that copy, or a mark was left out.
    pub(super) is_changed: bool,
    /// The cost of a copy that has stalled writes.
    pub(super) stall: Option<Duration>,
}

#[derive(Default)]
pub(super) struct Mailbox<A> {
    slots: Mutex<MailboxSlots<A>>,
    arrived: Notify,
}

#[derive(Default)]
struct MailboxSlots<A> {
    marked: Option<Marked<A>>,
    digests: BTreeMap<NodeId, CborDigest>,
    pause: Duration,
    is_changed: bool,
    stall: Option<Duration>,
    /// The number of the newest copy.
    copies: u64,
    /// The number of the newest copy that was read back.
    read_back: u64,
    /// Why that has failed.
    unencodable: Option<FormatError>,
    last_mark: Option<LogIndex>,
    /// Whether the node has caught up since its start. Never without a node, as in a rescue.
    is_open: bool,
    /// From when a mark is taken. `None` until the mailbox is open, and while a check runs.
    open_from: Option<Instant>,
}

impl<A: Clone> Mailbox<A> {
    pub(super) fn on_change(&self) {
        if !std::mem::replace(&mut lock(&self.slots).is_changed, true) {
            self.arrived.notify_one();
        }
    }

    pub(super) fn on_mark(&self, index: LogIndex, state: &A) {
        let mut slots = lock(&self.slots);
        if !slots.is_open {
            return;
        }
        if slots.open_from.take_if(|from| *from <= Instant::now()).is_none() {
            // The state of the proposer may have changed, and it needs this node's digest to tell.
            drop(slots);
            return self.on_change();
        }
        drop(slots);
        let copy = self.copy(state);
        let mut slots = lock(&self.slots);
        slots.marked = Some(Marked { index, copy });
        (slots.last_mark, slots.is_changed) = (Some(index), false);
        slots.digests.clear();
        self.arrived.notify_one();
    }

    pub(super) fn copy(&self, state: &A) -> StateCopy<A> {
        // The task runs on the runtime, and must not wait for the copy.
        let (state, cost) = processor_time(|| state.clone());
        let mut slots = lock(&self.slots);
        slots.copies += 1;
        if cost >= STALL {
            slots.stall = Some(cost);
            self.arrived.notify_one();
        }
        StateCopy { number: slots.copies, state, cost }
    }

    /// A snapshot and a comparison may end in any order, so the newer copy counts.
    pub(super) fn on_read_back(&self, copy: u64, failure: Option<FormatError>) {
        let mut slots = lock(&self.slots);
        if copy < slots.read_back {
            return;
        }
        if slots.unencodable != failure {
            self.arrived.notify_one();
        }
        (slots.read_back, slots.unencodable) = (copy, failure);
    }

    /// Why the state does not read back, as far as is known.
    pub(super) fn unencodable(&self) -> Option<FormatError> {
        lock(&self.slots).unencodable.clone()
    }

    pub(super) fn on_report(&self, report: DigestReport) {
        let mut slots = lock(&self.slots);
        if !slots.is_open {
            return;
        }
        slots.pause = slots.pause.max(report.pause);
        if slots.last_mark == Some(report.mark) && slots.digests.len() < REPORTS_MAX {
            slots.digests.insert(report.node, report.digest);
        }
        self.arrived.notify_one();
    }

    /// Begins to take marks and reports.
    pub(super) fn open(&self) {
        let mut slots = lock(&self.slots);
        (slots.is_open, slots.open_from) = (true, Some(Instant::now()));
    }

    /// Ends a check: takes the next mark that comes at this time or later.
    pub(super) fn reopen_at(&self, time: Instant) {
        lock(&self.slots).open_from = Some(time);
    }

    pub(super) fn take(&self) -> Mail<A> {
        let mut slots = lock(&self.slots);
        Mail {
            marked: slots.marked.take(),
            digests: std::mem::take(&mut slots.digests),
            pause: std::mem::take(&mut slots.pause),
            is_changed: slots.is_changed,
            stall: slots.stall.take(),
        }
    }

    /// Returns when there may be news.
    pub(super) async fn wait(&self) {
        self.arrived.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The mark that the mailbox has taken, and whether it wants another round.
    fn mark(mailbox: &Mailbox<()>, index: u64) -> (Option<u64>, bool) {
        mailbox.on_mark(LogIndex(index), &());
        let mail = mailbox.take();
        (mail.marked.map(|it| it.index.0), mail.is_changed)
    }

    #[test]
    fn read_back_of_older_copy_changes_no_alarm() {
        let (mailbox, failure) = (Mailbox::default(), FormatError::unencodable::<()>("too deep"));
        let [first, second, third] = [(); 3].map(|()| mailbox.copy(&()).number);
        mailbox.on_read_back(second, Some(failure.clone()));
        mailbox.on_read_back(first, None);
        assert_eq!(mailbox.unencodable(), Some(failure));
        mailbox.on_read_back(third, None);
        assert_eq!((mailbox.unencodable(), mailbox.take().stall), (None, None));
    }

    #[test]
    fn mark_during_check_or_pause_causes_another_round() {
        let mailbox = Mailbox::default();
        assert_eq!(mark(&mailbox, 5), (None, false), "a replay");
        mailbox.open();
        assert_eq!(mark(&mailbox, 6), (Some(6), false));
        assert_eq!(mark(&mailbox, 7), (None, true), "the check runs");
        mailbox.reopen_at(Instant::now());
        assert_eq!(mark(&mailbox, 8), (Some(8), false));
        mailbox.reopen_at(Instant::now() + Duration::from_hours(1));
        assert_eq!(mark(&mailbox, 9), (None, true), "the pause");
    }
}
