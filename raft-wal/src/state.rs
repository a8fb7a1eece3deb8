//! The state of the log that writing and recovery need: the vote, and the term and timestamp of
//! each entry. The same rules check a write before it goes to disk and a record that recovery
//! reads.

use raft_core::{
    Entry, GroupId, HardState, LogBase, LogIndex, LogPosition, Membership, Payload, Term,
    Timestamp, Write,
};

use crate::format::batch::EndState;
use crate::format::header::{LossRecord, SegmentHeader};
use crate::format::record::Record;
use steps::Steps;

mod steps;

/// The log without its payloads. It may have millions of entries, so it stores only changes: the
/// entries of one proposal share their term and their timestamp.
///
/// Invariants: all steps are after the base, and none is after `last`; terms never decrease.
#[derive(Clone, Debug)]
pub(crate) struct LogState {
    group: Option<GroupId>,
    hard_state: HardState,
    base: LogBase,
    last: LogPosition,
    terms: Steps<Term>,
    timestamps: Steps<Timestamp>,
    memberships: Steps<Membership>,
    repairs: LossRecord,
}

impl LogState {
    /// The state at the start of a segment.
    pub(crate) fn at_start_of(header: &SegmentHeader) -> Self {
        Self::new(header.hard_state, header.base.clone(), header.repairs)
    }

    fn new(hard_state: HardState, base: LogBase, repairs: LossRecord) -> Self {
        let (terms, timestamps, memberships) = (Steps::new(), Steps::new(), Steps::new());
        let last = base.position;
        Self { group: None, hard_state, base, last, terms, timestamps, memberships, repairs }
    }

    pub(crate) fn hard_state(&self) -> HardState {
        self.hard_state
    }

    pub(crate) fn data_loss_record(&self) -> LossRecord {
        self.repairs
    }

    pub(crate) fn set_data_loss_record(&mut self, repairs: LossRecord) {
        self.repairs = repairs;
    }

    /// The base of the log: its state before the first entry.
    pub(crate) fn base(&self) -> &LogBase {
        &self.base
    }

    /// The group of the log; the default one as long as the log is empty.
    pub(crate) fn group(&self) -> GroupId {
        self.group_or(GroupId::default())
    }

    /// The group of the log; `configured` as long as the log is empty.
    pub(crate) fn group_or(&self, configured: GroupId) -> GroupId {
        self.group.unwrap_or(configured)
    }

    /// The position of the last entry, or of the base.
    pub(crate) fn last_position(&self) -> LogPosition {
        self.last
    }

    /// The position of the entry at `index`, or of the base, if the log still has it.
    pub(crate) fn position_at(&self, index: LogIndex) -> Option<LogPosition> {
        let term = self
            .terms
            .last_change_at_or_before(index)
            .map_or(self.base.position.term, |(_, term)| *term);
        let has_it = (self.base.position.index..=self.last.index).contains(&index);
        has_it.then_some(LogPosition::new(term, index))
    }

    /// The base of a segment that continues this log.
    pub(crate) fn next_segment_base(&self) -> LogBase {
        self.base_at(self.last_position())
    }

    /// The base of the entries after this position, which is in the log.
    fn base_at(&self, position: LogPosition) -> LogBase {
        let (membership_index, membership) =
            match self.memberships.last_change_at_or_before(position.index) {
                Some((index, membership)) => (*index, membership),
                None => (self.base.membership_index, &self.base.membership),
            };
        let timestamp = self.timestamps.last_change_at_or_before(position.index);
        LogBase {
            position,
            timestamp: timestamp.map_or(self.base.timestamp, |(_, at)| *at),
            membership: membership.clone(),
            membership_index,
        }
    }

    /// The vote and the last entry, for the next batch.
    pub(crate) fn last_vote_and_entry(&self) -> EndState {
        EndState { hard_state: self.hard_state, last: self.last_position() }
    }

    /// Enters the segment with this header. Returns whether it continues this state.
    pub(crate) fn apply_segment_header(&mut self, header: &SegmentHeader) -> bool {
        // A repaired log continues in a segment with a higher disk epoch.
        let later = self.repairs.disk_epoch <= header.repairs.disk_epoch;
        self.repairs = header.repairs;
        later && self.next_segment_base() == header.base && self.hard_state == header.hard_state
    }

    /// Applies a write.
    ///
    /// # Errors
    /// If the write breaks a rule of the log. The state is then incomplete and must not be used.
    pub(crate) fn apply_write(&mut self, write: &Write) -> Result<(), String> {
        self.check_or_set_group(write.group())?;
        if let Some(state) = write.hard_state() {
            self.set_hard_state(state)?;
        }
        if let Some(snapshot) = write.snapshot() {
            let (new, old) = (snapshot.base.position, self.base.position);
            if new.index <= old.index {
                return Err(format!(
                    "a snapshot of {new} in place of a log that begins behind {old}"
                ));
            }
            self.reset_to_snapshot(&snapshot.base);
        }
        if let Some(from) = write.truncate_from() {
            self.truncate(from)?;
        }
        write.entries().iter().try_for_each(|entry| self.append(entry))
    }

    /// Applies a record. A seal changes nothing.
    ///
    /// # Errors
    /// The same as for [`Self::apply_write`].
    pub(crate) fn apply_record(&mut self, group: GroupId, record: &Record) -> Result<(), String> {
        self.check_or_set_group(group)?;
        match record {
            Record::HardState(state) => self.set_hard_state(*state),
            Record::Truncate(from) => self.truncate(*from),
            Record::Entry(entry) => self.append(entry),
            Record::Reset(base) => {
                self.reset_to_snapshot(base);
                Ok(())
            }
            Record::Compacted(base) => self.compact(base),
            Record::Seal(_) => Ok(()),
        }
    }

    /// Replaces all entries with a snapshot, even entries after it, which a deposed leader left.
    /// The segment with this record may be the first, and its base may be the last of those
    /// entries.
    fn reset_to_snapshot(&mut self, base: &LogBase) {
        *self =
            Self { group: self.group, ..Self::new(self.hard_state, base.clone(), self.repairs) };
    }

    /// Drops the entries up to a base; does nothing if they are already gone.
    ///
    /// The members at the new base come from the log, not from `base`. Recovery replays records
    /// before it compacts, and must find the same members in the next header.
    ///
    /// # Errors
    /// If the log does not contain the base.
    pub(crate) fn compact(&mut self, base: &LogBase) -> Result<(), String> {
        if !self.can_compact(base)? {
            return Ok(());
        }
        self.base = self.base_at(base.position);
        self.terms.drop_through(base.position.index);
        self.timestamps.drop_through(base.position.index);
        self.memberships.drop_through(base.position.index);
        Ok(())
    }

    /// Whether there are entries to drop up to this base.
    ///
    /// # Errors
    /// If the log does not contain the base.
    pub(crate) fn can_compact(&self, base: &LogBase) -> Result<bool, String> {
        if base.position.index < self.base.position.index {
            return Ok(false);
        }
        if self.position_at(base.position.index) != Some(base.position) {
            let (new, old, last) = (base.position, self.base.position, self.last_position());
            return Err(format!("a compaction up to {new} of a log of {old} to {last}"));
        }
        Ok(base.position.index > self.base.position.index)
    }

    /// Sets the group of this log, whatever it holds.
    pub(crate) fn set_group(&mut self, group: GroupId) {
        self.group = Some(group);
    }

    /// Sets the group of this log, from the group of its next record.
    ///
    /// # Errors
    /// If the log belongs to another group.
    pub(crate) fn check_or_set_group(&mut self, group: GroupId) -> Result<(), String> {
        match self.group {
            Some(own) if own != group => Err(format!("{group} in a log of {own}")),
            _ => {
                self.group = Some(group);
                Ok(())
            }
        }
    }

    fn set_hard_state(&mut self, new: HardState) -> Result<(), String> {
        check_vote(self.hard_state, new)?;
        self.hard_state = new;
        Ok(())
    }

    fn truncate(&mut self, from: LogIndex) -> Result<(), String> {
        let before = from.0.checked_sub(1).and_then(|index| self.position_at(LogIndex(index)));
        let Some(last) = before else {
            let (base, last) = (self.base.position.index, self.last.index);
            return Err(format!("a truncation from {from} of a log of {base} to {last}"));
        };
        self.last = last;
        self.terms.truncate_after(last.index);
        self.timestamps.truncate_after(last.index);
        self.memberships.truncate_after(last.index);
        Ok(())
    }

    fn append(&mut self, entry: &Entry) -> Result<(), String> {
        check_continues(self.last, entry)?;
        self.last = entry.position();
        self.terms.push_if_changed(entry.index, entry.term);
        self.timestamps.push_if_changed(entry.index, entry.timestamp);
        if let Payload::Membership(membership) = &entry.payload {
            // Also an equal one: its index is part of a base.
            self.memberships.push(entry.index, membership.clone());
        }
        Ok(())
    }
}

/// The rules of §5.2 that no crash may break: terms never decrease, and there is one vote per term.
pub(crate) fn check_vote(old: HardState, new: HardState) -> Result<(), String> {
    if new.term < old.term {
        return Err(format!("the term falls from {} to {}", old.term, new.term));
    }
    if new.term == old.term && old.voted_for.is_some() && new.voted_for != old.voted_for {
        return Err(format!("the vote in term {} changes", old.term));
    }
    Ok(())
}

pub(crate) fn check_continues(last: LogPosition, entry: &Entry) -> Result<(), String> {
    // Not `next()`, which saturates: nothing can follow the largest index.
    if last.index.0.checked_add(1) != Some(entry.index.0) || entry.term < last.term {
        return Err(format!("the entry {} behind {last}", entry.position()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use raft_core::{DiskEpoch, NodeId};

    use super::*;

    fn empty_state() -> LogState {
        let members = Membership::new(NodeId::new(1)).unwrap();
        LogState::new(HardState::default(), LogBase::initial(members), LossRecord::default())
    }

    fn entry(term: u64, index: u64, payload: Payload) -> Entry {
        let (term, index) = (Term(term), LogIndex(index));
        Entry { index, term, timestamp: Timestamp(index.0), payload }
    }

    fn vote(term: u64, node: u64) -> Write {
        let voted_for = NodeId::new(node);
        Write::detached(Some(HardState { term: Term(term), voted_for }), None, Vec::new())
    }

    #[test]
    fn second_vote_in_term_or_lower_term_is_rejected() {
        let mut state = empty_state();
        for (term, node, fine) in
            [(2, 0, true), (2, 1, true), (2, 1, true), (2, 3, false), (2, 0, false), (1, 1, false)]
        {
            assert_eq!(state.apply_write(&vote(term, node)).is_ok(), fine, "n{node} in {term}");
        }
        assert_eq!(state.hard_state(), HardState { term: Term(2), voted_for: NodeId::new(1) });
    }

    #[test]
    fn entry_with_gap_repeat_or_lower_term_is_rejected() {
        let mut state = empty_state();
        let mut append = |term, index| {
            let write = Write::detached(None, None, vec![entry(term, index, Payload::Noop)]);
            state.apply_write(&write).is_ok()
        };
        assert!(append(2, 1) && append(2, 2));
        assert!(!append(2, 4), "a gap");
        assert!(!append(2, 2), "a repeat");
        assert!(!append(1, 3), "an older term");
    }

    /// A header continues the log only if it has the vote, the last entry and the disk epoch with
    /// which the log before it ended.
    #[test]
    fn segment_header_must_match_preceding_log_state() {
        let repairs = |boot| LossRecord { disk_epoch: DiskEpoch(boot), ..LossRecord::default() };
        let mut state = empty_state();
        state.set_data_loss_record(repairs(2));
        state.apply_write(&vote(2, 1)).unwrap();
        state.apply_write(&Write::detached(None, None, vec![entry(2, 1, Payload::Noop)])).unwrap();
        let continues = |change: fn(&mut SegmentHeader)| {
            let mut header = SegmentHeader {
                version: crate::FORMAT_VERSION,
                salt: 1,
                directory: 1,
                id: 2,
                file_bytes: 4096,
                first_id: 2,
                previous: None,
                hard_state: state.hard_state(),
                base: state.next_segment_base(),
                repairs: repairs(2),
            };
            change(&mut header);
            state.clone().apply_segment_header(&header)
        };
        assert!(continues(|_| {}));
        assert!(continues(|it| it.repairs.disk_epoch.0 = 3), "repaired since");
        assert!(!continues(|it| it.repairs.disk_epoch.0 = 1));
        assert!(!continues(|it| it.hard_state.voted_for = None));
        assert!(!continues(|it| it.hard_state.term.0 = 3));
        assert!(!continues(|it| it.base.position.index.0 = 2));
        assert!(!continues(|it| it.base.timestamp.0 = 7));
    }

    #[test]
    fn truncation_reverts_membership_changes() {
        let mut state = empty_state();
        let two = Membership::new([1, 2].into_iter().filter_map(NodeId::new)).unwrap();
        let entries = vec![
            entry(1, 1, Payload::Noop),
            entry(1, 2, Payload::Membership(two.clone())),
            entry(1, 3, Payload::Noop),
        ];
        state.apply_write(&Write::detached(None, None, entries)).unwrap();
        assert_eq!(
            (state.next_segment_base().membership, state.next_segment_base().membership_index),
            (two, LogIndex(2))
        );
        for (from, fine) in [(0, false), (5, false), (4, true), (3, true)] {
            let write = Write::detached(None, Some(LogIndex(from)), Vec::new());
            assert_eq!(state.clone().apply_write(&write).is_ok(), fine, "{from}");
        }
        state.apply_write(&Write::detached(None, Some(LogIndex(2)), Vec::new())).unwrap();
        assert_eq!(state.next_segment_base().membership, empty_state().base.membership);
        assert_eq!(state.last_position(), LogPosition::new(Term(1), LogIndex(1)));
    }

    proptest::proptest! {
        /// Appends, truncates and compacts, with terms and timestamps that often repeat.
        #[test]
        fn log_state_matches_list_model(
            operations in proptest::collection::vec((0..6, 0..4_u64, 0..3_u64), 1..60),
        ) {
            let mut state = empty_state();
            let mut twin = vec![(LogPosition::ZERO, Timestamp(0))];
            for (kind, number, time) in operations {
                let (last, _) = twin[twin.len() - 1];
                let at = usize::try_from(number).unwrap() % twin.len();
                if kind == 0 {
                    state.truncate(twin[at].0.index.next()).unwrap();
                    twin.truncate(at + 1);
                } else if kind == 1 {
                    state.compact(&state.base_at(twin[at].0)).unwrap();
                    twin.drain(..at);
                } else {
                    let next = entry(last.term.0 + number / 3, last.index.0 + 1, Payload::Noop);
                    state.append(&Entry { timestamp: Timestamp(time), ..next.clone() }).unwrap();
                    twin.push((next.position(), Timestamp(time)));
                }
                let positions = (0..70).filter_map(|index| state.position_at(LogIndex(index)));
                let all: Vec<_> = positions.map(|at| (at, state.base_at(at).timestamp)).collect();
                assert_eq!((&all, state.last_position()), (&twin, twin[twin.len() - 1].0));
                // A step for each change, and one more if the first entry has the base's value.
                let terms = twin.chunk_by(|a, b| a.0.term == b.0.term).count();
                let timestamps = twin.chunk_by(|a, b| a.1 == b.1).count();
                assert!(state.terms.len() <= terms && state.timestamps.len() <= timestamps);
            }
        }
    }

    #[test]
    fn compaction_drops_prefix_and_reset_replaces_log() {
        let mut state = empty_state();
        let two = Membership::new([1, 2].into_iter().filter_map(NodeId::new)).unwrap();
        let entries = vec![
            entry(1, 1, Payload::Noop),
            entry(1, 2, Payload::Membership(two.clone())),
            entry(2, 3, Payload::Noop),
        ];
        state.apply_write(&Write::detached(None, None, entries)).unwrap();
        let base = |term, index| LogBase {
            position: LogPosition::new(Term(term), LogIndex(index)),
            timestamp: Timestamp(index),
            membership: two.clone(),
            membership_index: LogIndex(2),
        };
        assert!(state.compact(&base(1, 3)).is_err(), "another entry");
        assert!(state.compact(&base(2, 4)).is_err(), "not there yet");
        let end = state.next_segment_base();
        for index in [2, 2, 3] {
            state.compact(&base(if index == 3 { 2 } else { 1 }, index)).unwrap();
            assert_eq!(state.next_segment_base(), end);
        }
        state.compact(&base(1, 2)).unwrap();
        assert_eq!(state.base(), &base(2, 3), "gone already");
        assert!(state.truncate(LogIndex(3)).is_err(), "committed");
        state.reset_to_snapshot(&base(2, 9));
        assert_eq!(state.next_segment_base(), base(2, 9));
        assert_eq!(state.position_at(LogIndex(9)), Some(state.last_position()));
        assert_eq!(state.position_at(LogIndex(8)), None);
        assert_eq!(state.position_at(LogIndex(10)), None);
    }
}
