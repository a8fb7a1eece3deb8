//! The oracle: the states in which a start may find the log of one group.

use std::collections::BTreeMap;

use raft_core::{
    DurableCommit, Entry, HardState, LogIndex, LogPosition, Membership, Payload, Snapshot, Term,
    Timestamp,
};
use raft_wal::Opened;

#[derive(Clone, Debug, Default)]
pub(super) struct LogState {
    pub(super) vote: HardState,
    pub(super) last: LogPosition,
    pub(super) committed: u64,
    pub(super) is_marked: bool,
    pub(super) has_joined: bool,
    /// The directory id and the first members. Both may change until the first vote.
    pub(super) origin: Option<(u128, Membership)>,
    /// The term and the length of each entry.
    entries: BTreeMap<u64, (Term, usize)>,
    lost: LogPosition,
    /// The term that the tombstone must keep.
    deleted_term: Term,
}

impl LogState {
    /// Its content tells it from an entry of a deleted log.
    pub(super) fn entry(&self, index: u64) -> Option<Entry> {
        let (term, bytes) = *self.entries.get(&index)?;
        let fill = (index * 7 + term.0 * 31 + self.deleted_term.0 * 57) as u8 | 1;
        let payload = Payload::Command(vec![fill; bytes].into());
        Some(Entry { index: LogIndex(index), term, timestamp: Timestamp(0), payload })
    }

    /// Makes this the last entry.
    pub(super) fn put(&mut self, index: u64, bytes: usize) -> Entry {
        self.entries.insert(index, (self.vote.term, bytes));
        self.last = LogPosition::new(self.vote.term, LogIndex(index));
        self.entry(index).unwrap()
    }

    pub(super) fn install(&mut self, position: LogPosition) {
        (self.last, self.committed) = (position, position.index.0);
        self.entries.clear();
    }

    fn allows(&self, found: &Found, may_lose_entries: bool) -> bool {
        let Opened { restored: log, identity, report, .. } = found.opened;
        let is_whole = (found.last(), log.lost) == (self.last, self.lost);
        let reports_loss = self.lost == LogPosition::ZERO && log.lost == self.last;
        let snapshot = log.snapshot.as_ref().map_or(LogIndex(0), Snapshot::index);
        let origin = (identity.directory_id, log.base.membership.clone());
        let must_have_joined = self.has_joined || !log.base.membership.contains(identity.node);
        log.hard_state == self.vote
            && (is_whole || may_lose_entries && reports_loss)
            && log.entries.iter().all(|it| self.entry(it.index.0).as_ref() == Some(it))
            && log.base.position.index <= snapshot
            && found.deleted_term >= self.deleted_term
            && (found.is_marked || !self.is_marked)
            && (report.joined || !must_have_joined)
            && self.origin.as_ref().is_none_or(|it| *it == origin)
    }
}

/// The state that a start has found.
pub(super) struct Found<'a> {
    pub(super) opened: &'a Opened,
    pub(super) deleted_term: Term,
    pub(super) is_marked: bool,
}

impl Found<'_> {
    fn last(&self) -> LogPosition {
        let log = &self.opened.restored;
        log.entries.last().map_or(log.base.position, Entry::position)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) acknowledged: LogState,
    /// The results of what was begun since, the latest last.
    unacknowledged: Vec<LogState>,
    /// Each commit index that was to be stored, with the id of its log.
    pub(super) commits: Vec<(u128, DurableCommit)>,
    /// Whether the scenario has damaged entries. The log must then report their loss.
    pub(super) may_lose_entries: bool,
}

impl Model {
    fn states(&self) -> impl DoubleEndedIterator<Item = &LogState> {
        std::iter::once(&self.acknowledged).chain(&self.unacknowledged)
    }

    pub(super) fn begin(&mut self, result: LogState) {
        self.unacknowledged.push(result);
    }

    pub(super) fn begin_deletion(&mut self) {
        let terms = self.states().map(|it| it.vote.term.max(it.deleted_term));
        self.begin(LogState { deleted_term: terms.min().unwrap(), ..LogState::default() });
    }

    pub(super) fn acknowledge(&mut self) {
        self.acknowledged = self.unacknowledged.drain(..).next_back().unwrap();
    }

    /// The state that a start has found counts as acknowledged, because the node tells others of it.
    pub(super) fn check(&mut self, found: &Found) -> Result<(), String> {
        let (log, last) = (&found.opened.restored, found.last());
        let Some(state) = self.states().rfind(|it| it.allows(found, self.may_lose_entries)) else {
            let describe = |vote: HardState, last, lost, deleted| {
                format!("vote {}, last {last}, lost {lost}, tombstone {deleted}", vote.term)
            };
            let allowed =
                self.states().map(|it| describe(it.vote, it.last, it.lost, it.deleted_term));
            let found = describe(log.hard_state, last, log.lost, found.deleted_term);
            return Err(format!(
                "the log has {found}, and is none of {:?}",
                Vec::from_iter(allowed)
            ));
        };
        self.acknowledged = LogState { last, lost: log.lost, ..state.clone() };
        self.unacknowledged.clear();
        Ok(())
    }
}
