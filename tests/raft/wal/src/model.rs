//! A simple model of a node's storage: everything that the node wrote, and how much of it was
//! acknowledged.

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use raft_core::{
    Config, Entry, HardState, Incoming, Instant, LogBase, LogIndex, LogPosition, Node, Payload,
    Restored, Snapshot, Term, Write,
};
use raft_wal::internal::Log;
use raft_wal::{SnapshotStore, WalError};
use xxhash_rust::xxh3::xxh3_128;

use super::{LogModel, Random, members, node};

/// The state that a log must remember.
#[derive(Clone, Debug, PartialEq)]
pub struct State {
    /// The vote, and all entries after `base`: compaction removes none of them here.
    pub twin: LogModel,
    /// The base of the log since a snapshot replaced it; initially the beginning.
    pub base: LogBase,
    /// The node does not need the log up to this index.
    pub compacted: LogIndex,
}

/// The history of a node's storage, over all boots.
#[derive(Clone)]
pub struct Model {
    /// The state after each operation that changes it, from the last acknowledged one on.
    states: Vec<State>,
    /// Complete snapshots, the newest last.
    pub snapshots: Vec<Snapshot>,
    /// A snapshot that may be complete: the process ended while it completed it.
    unsure: Option<Snapshot>,
    /// Such snapshots that existed at the next start: a later power cut may still remove their
    /// names.
    possible: Vec<Snapshot>,
    /// Compacted entries are committed, and never truncated.
    committed: LogIndex,
    /// How often each action happened, so that a test can prove that all did.
    pub done: BTreeMap<&'static str, u64>,
}

impl Model {
    pub fn new() -> Self {
        let base = LogBase::initial(members(&[1, 2, 3]));
        let first = State { twin: LogModel::default(), base, compacted: LogIndex(0) };
        Self {
            states: vec![first],
            snapshots: Vec::new(),
            unsure: None,
            possible: Vec::new(),
            committed: LogIndex(0),
            done: BTreeMap::new(),
        }
    }

    pub fn count_action(&mut self, what: &'static str) {
        *self.done.entry(what).or_default() += 1;
    }

    pub fn current_state(&self) -> &State {
        self.states.last().unwrap()
    }

    fn acknowledge_all_writes(&mut self) {
        self.states.drain(..self.states.len() - 1);
    }

    fn newest_snapshot(&self) -> LogIndex {
        self.snapshots.last().map_or(LogIndex(0), Snapshot::index)
    }

    /// The newest snapshot that the node knows.
    fn newest_known_snapshot(&self) -> LogIndex {
        let possible = self.possible.last().map_or(LogIndex(0), Snapshot::index);
        self.newest_snapshot().max(possible)
    }

    /// Runs a random action on the log, and records it.
    pub fn run_random_action(
        &mut self,
        log: &mut Log,
        random: &mut Random,
    ) -> Result<(), WalError> {
        match random.below(12) {
            0 => self.take_snapshot(log, random),
            1 => self.compact(log, random),
            2 if random.one_in(3) => self.install_snapshot(log, random),
            3 => {
                let had_sync_marker = log.has_sync_marker();
                log.write_sync_marker()?;
                if !had_sync_marker {
                    self.count_action("mark");
                }
                Ok(())
            }
            4 if random.one_in(3) => self.rewrite_log(log),
            5 => {
                match log.preallocation_wanted().map(raft_wal::internal::PreallocationJob::run) {
                    Some(Ok(preallocated)) => {
                        log.offer_preallocated(preallocated);
                        self.count_action("spare");
                    }
                    Some(Err(_)) => log.on_preallocation_failure(),
                    None => {}
                }
                Ok(())
            }
            6 => self.scrub(log),
            _ => self.append_random_write(log, random),
        }
    }

    fn append_random_write(&mut self, log: &mut Log, random: &mut Random) -> Result<(), WalError> {
        let writes: Vec<Write> = (0..1 + random.below(3))
            .map(|_| {
                let mut state = self.current_state().clone();
                let first = self.committed.max(self.newest_known_snapshot()).0;
                let write = state.twin.random_write_after(random, state.base.position, first);
                state.twin.apply(&write);
                self.states.push(state);
                write
            })
            .collect();
        log.append(&writes)?;
        log.sync()?;
        for write in &writes {
            let kinds = [
                ("vote", write.hard_state().is_some()),
                ("truncate", write.truncate_from().is_some()),
                ("append", !write.entries().is_empty()),
            ];
            kinds.iter().filter(|(_, there)| *there).for_each(|(kind, _)| self.count_action(kind));
        }
        self.acknowledge_all_writes();
        Ok(())
    }

    /// Takes a snapshot of applied entries.
    fn take_snapshot(&mut self, log: &Log, random: &mut Random) -> Result<(), WalError> {
        let (newest, state) = (self.newest_known_snapshot().0, self.current_state());
        let new = state.last_position().index.0.saturating_sub(newest);
        if new == 0 {
            return Ok(());
        }
        let base = state.base_at(LogIndex(newest + 1 + random.below(new)));
        let content = snapshot_content(&base);
        let snapshot = snapshot(base.clone(), &content);
        self.unsure = Some(snapshot.clone());
        let mut writer = log.snapshots().create(base)?;
        for piece in content.chunks(30_000) {
            writer.write(piece)?;
        }
        assert_eq!(writer.finish()?, snapshot);
        self.count_action("cut");
        self.snapshots.extend(self.unsure.take());
        Ok(())
    }

    fn compact(&mut self, log: &mut Log, random: &mut Random) -> Result<(), WalError> {
        let mut state = self.current_state().clone();
        let from = state.compacted.max(state.base.position.index).0;
        let Some(more) = self.newest_known_snapshot().0.checked_sub(from) else { return Ok(()) };
        let base = state.base_at(LogIndex(from + random.below(more + 1)));
        state.compacted = base.position.index;
        self.committed = self.committed.max(state.compacted);
        self.states.push(state);
        log.compact(&base)?;
        self.count_action("compact");
        self.acknowledge_all_writes();
        Ok(())
    }

    /// Replaces the log with a leader's snapshot.
    fn install_snapshot(&mut self, log: &mut Log, random: &mut Random) -> Result<(), WalError> {
        let state = self.current_state().clone();
        let term = state.twin.hard_state.term.next();
        // It replaces entries that were not committed, and may go less far than they do.
        let (first, last) =
            (self.committed.max(self.newest_known_snapshot()).0, state.last_position().index.0);
        let index = first + 1 + random.below(last.saturating_sub(first) + 9);
        let mut base = state.base_at(LogIndex(index.min(last)));
        base.position = LogPosition::new(term, LogIndex(index));
        let content = snapshot_content(&base);
        let snapshot = snapshot(base.clone(), &content);
        let store = log.snapshots().clone();
        store.store(Incoming::Begin(snapshot.clone()))?;
        let mut held = 0;
        for piece in content.chunks(70_000) {
            let bytes = Bytes::copy_from_slice(piece);
            let chunk = Incoming::Chunk { snapshot: snapshot.id(), offset: held, bytes };
            held = store.store(chunk)?.unwrap().1;
        }
        assert_eq!(held, snapshot.length);
        let vote = HardState { term, voted_for: None };
        let mut twin = LogModel { hard_state: vote, entries: Vec::new() };
        let entries = twin.random_entries(random, base.position.index, term);
        let write = Write::detached_snapshot(Some(vote), snapshot.clone(), entries);
        twin.entries = write.entries().to_vec();
        let mut voted = state;
        voted.twin.hard_state = vote;
        self.states.push(voted);
        self.committed = base.position.index;
        self.unsure = Some(snapshot);
        self.states.push(State { compacted: base.position.index, base, twin });
        log.append(&[write])?;
        log.sync()?;
        self.count_action("install");
        self.snapshots.extend(self.unsure.take());
        self.acknowledge_all_writes();
        Ok(())
    }

    /// Writes the log again, as after damage to the oldest segment.
    fn rewrite_log(&mut self, log: &mut Log) -> Result<(), WalError> {
        let state = self.current_state();
        if state.compacted < self.committed {
            return Ok(()); // The log may know of the compaction or not.
        }
        let above = |entry: &&Entry| entry.index > state.compacted;
        log.rewrite(&state.twin.entries.iter().filter(above).cloned().collect::<Vec<_>>())?;
        self.count_action("rewrite");
        Ok(())
    }

    /// Checks the next file, which must not be damaged.
    fn scrub(&mut self, log: &mut Log) -> Result<(), WalError> {
        if let Some(scrubbed) = log.next_scrub().and_then(|job| job.run(|_| true)) {
            match scrubbed.damage() {
                // The disk failed before, where it did not matter.
                Some(damage) if damage.what.contains("is off") => return Err(WalError::Poisoned),
                damage => assert_eq!(damage, None),
            }
            assert_eq!(log.on_scrub_result(&scrubbed)?, raft_wal::Repair::None);
            self.count_action("scrub");
        }
        Ok(())
    }

    /// Checks the recovered state. It must be one of the states from the last acknowledged one on.
    /// If the log does not begin at its beginning, there must be an intact snapshot, at least as
    /// new as the last complete one. From here on the state counts as acknowledged, because the
    /// node has told others what it remembers.
    pub fn check_recovered(&mut self, restored: &Restored, store: &SnapshotStore, context: &str) {
        let node = Node::new(Config::new(node(1), 1), restored.clone(), Instant::default());
        assert!(node.is_ok(), "{context}: {:?}", node.err());
        let newest = self.newest_snapshot();
        let found = restored.snapshot.clone();
        if let Some(snapshot) = &found {
            let unsure = self.unsure.as_ref() == Some(snapshot);
            let known = unsure || self.possible.contains(snapshot);
            assert!(known || self.snapshots.contains(snapshot), "{context}: {snapshot:?}");
            let mut read = Vec::new();
            let mut reader = store.open(snapshot.id()).unwrap().unwrap();
            reader.read_to_end(&mut read).unwrap();
            assert!(
                read == snapshot_content(&snapshot.base),
                "{context}: the content of {snapshot:?}"
            );
        }
        self.possible.retain(|possible| found.as_ref() == Some(possible));
        let held = found.as_ref().map_or(LogIndex(0), Snapshot::index);
        assert!(held >= newest, "{context}: the snapshot of {newest} is lost, {held} is there");
        assert!(restored.base.position.index <= held, "{context}: {:?}", restored.base);
        let known = self.states.iter().rposition(|state| state.matches_restored(restored));
        let known = known.or_else(|| {
            // The snapshot was installed, but the log does not record it yet: only the snapshot
            // counts.
            let snapshot = found.as_ref().filter(|it| self.unsure.as_ref() == Some(it))?;
            let discarded = restored.entries.is_empty() && restored.base == snapshot.base;
            let vote = |state: &State| state.twin.hard_state == restored.hard_state;
            let state = self.states.iter().rposition(|state| discarded && vote(state))?;
            let twin = LogModel { hard_state: restored.hard_state, entries: Vec::new() };
            let (base, compacted) = (snapshot.base.clone(), snapshot.index());
            self.committed = compacted;
            // The log relies on the snapshot from now on.
            self.snapshots.push(snapshot.clone());
            self.states.insert(state + 1, State { twin, base, compacted });
            Some(state + 1)
        });
        let Some(known) = known else {
            panic!(
                "{context}: recovered base {:?}, last {:?}, {:?}; acknowledged {:#?}, submitted {:#?}",
                restored.base.position,
                restored.entries.last().map(Entry::position),
                restored.hard_state,
                self.states.first().map(State::summary),
                self.states.last().map(State::summary),
            );
        };
        let mut state = self.states.swap_remove(known);
        // Only this shows whether a compaction was recorded.
        state.compacted = restored.base.position.index;
        self.states = vec![state];
        let unsure = self.unsure.take();
        self.possible.extend(unsure.filter(|unsure| found.as_ref() == Some(unsure)));
    }
}

impl State {
    fn summary(&self) -> impl std::fmt::Debug {
        (self.base.position, self.last_position(), self.twin.hard_state, self.compacted)
    }

    fn last_position(&self) -> LogPosition {
        self.twin.entries.last().map_or(self.base.position, Entry::position)
    }

    fn base_at(&self, index: LogIndex) -> LogBase {
        let mut base = self.base.clone();
        for entry in self.twin.entries.iter().take_while(|entry| entry.index <= index) {
            (base.position, base.timestamp) = (entry.position(), entry.timestamp);
            if let Payload::Membership(membership) = &entry.payload {
                (base.membership, base.membership_index) = (membership.clone(), entry.index);
            }
        }
        assert_eq!(base.position.index, index);
        base
    }

    fn matches_restored(&self, restored: &Restored) -> bool {
        let Restored { hard_state, base, entries, disk_epoch, lost, .. } = restored;
        let index = base.position.index;
        let known = index >= self.base.position.index && index <= self.last_position().index;
        known
            && *hard_state == self.twin.hard_state
            && *base == self.base_at(index)
            && self.twin.entries.iter().filter(|entry| entry.index > index).eq(entries)
            && (disk_epoch.0, *lost) == (0, LogPosition::ZERO)
    }
}

/// The content of a snapshot: it depends only on the position, and has any length.
fn snapshot_content(base: &LogBase) -> Vec<u8> {
    let LogPosition { term: Term(term), index: LogIndex(index) } = base.position;
    let mut random = Random(term << 32 | index);
    let length = random.below(4) * random.below(50_000);
    (0..length).map(|n| (n % 251) as u8 ^ term as u8 ^ index as u8).collect()
}

fn snapshot(base: LogBase, content: &[u8]) -> Snapshot {
    Snapshot { base, length: content.len() as u64, digest: xxh3_128(content) }
}
