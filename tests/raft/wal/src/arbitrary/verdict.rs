//! The rules for opening a directory with any content.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::sync::Arc;

use raft_core::{
    Config, Entry, HardState, Instant, LogBase, LogIndex, Node, Payload, Restored, Snapshot, Term,
    Timestamp, Write,
};
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::SimDisk;
use raft_wal::{OpenError, Repair, WalConfig};
use xxhash_rust::xxh3::xxh3_128;

use super::interpreter::Directory;

/// The outcome of an opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// The log refused to open, and changed nothing.
    Refused,
    /// The log opened, and works.
    Opened,
    /// The log opened and reported a loss, and works.
    Degraded,
}

/// Opens a log in a process that the next crash or restart ends.
pub fn open(disk: &SimDisk, config: &WalConfig) -> Result<OpenedLog, OpenError> {
    Log::open(Arc::new(disk.for_this_boot()), config)
}

/// Checks an opening: either it refuses and changes nothing, or the log takes writes and has the
/// same content whenever it is opened again.
pub fn check_open_result(directory: &Directory, outcome: Result<OpenedLog, OpenError>) -> Verdict {
    let Directory { disk, config, forged } = directory;
    let opened = match outcome {
        Ok(opened) => opened,
        Err(error) => {
            // The disk works, so the error must be about the files.
            assert!(error.is_safety_refusal(), "{error}");
            return Verdict::Refused;
        }
    };
    let restored = opened.restored;
    assert_valid(&restored, *forged);
    if let Some(snapshot) = &restored.snapshot {
        let mut content = Vec::new();
        let mut reader = opened.log.snapshots().open(snapshot.id()).unwrap().unwrap();
        reader.read_to_end(&mut content).unwrap();
        let found = (content.len() as u64, xxh3_128(&content));
        assert_eq!(found, (snapshot.length, snapshot.digest), "the content of {snapshot:?}");
    }
    let verdict = if opened.report.degraded { Verdict::Degraded } else { Verdict::Opened };
    let mut boot = OpenLogChecker { disk, config, log: opened.log, restored };
    boot.crash_and_reopen();
    boot.write_vote_and_entries();
    boot.crash_and_reopen();
    boot.scrub();
    boot.snapshot_and_compact();
    boot.crash_and_reopen();
    boot.fill_segments();
    boot.crash_and_reopen();
    verdict
}

/// The content of all files, except temporary ones, which any start may remove.
pub fn file_contents(disk: &SimDisk) -> BTreeMap<String, Vec<u8>> {
    let names = disk.names().into_iter().filter(|name| !name.ends_with(".tmp"));
    names.map(|name| (name.clone(), disk.read(&name).unwrap())).collect()
}

/// Checks that a node can start from the restored state.
fn assert_valid(restored: &Restored, forged: bool) {
    let Restored { base, entries, snapshot, .. } = restored;
    let held = snapshot.as_ref().map_or(LogIndex(0), Snapshot::index);
    assert!(base.position.index <= held, "{base:?} without a snapshot for it, {snapshot:?}");
    let indexes = entries.iter().map(|entry| entry.index.0);
    assert!(indexes.eq((base.position.index.0..).skip(1).take(entries.len())), "a gap");
    assert!(entries.is_sorted_by_key(|entry| entry.term), "terms fall");
    let config = Config::new(raft_core::NodeId::new(1).unwrap(), 1);
    let node = Node::new(config, restored.clone(), Instant::default());
    // Forged terms and indexes may be invalid: then the node refuses them.
    assert!(forged || node.is_ok(), "{:?}", node.err());
}

/// A log in use, with the state that it must remember.
struct OpenLogChecker<'a> {
    disk: &'a SimDisk,
    config: &'a WalConfig,
    log: Log,
    restored: Restored,
}

impl OpenLogChecker<'_> {
    /// Cuts the power, opens the log again, and checks its state.
    fn crash_and_reopen(&mut self) {
        self.disk.crash();
        // A log that has become blank would take other members from the configuration.
        let mut config = self.config.clone();
        config.membership = self.restored.base.membership.clone();
        let opened = open(self.disk, &config).unwrap_or_else(|error| panic!("later: {error}"));
        assert!(!opened.report.degraded, "{:?}: repaired once", opened.report);
        assert_eq!((opened.report.torn_bytes, opened.report.damage), (0, None));
        let Restored { base, entries, .. } = &opened.restored;
        let before = &mut self.restored;
        if before.base.position.index < base.position.index {
            let known = before.base_at(base.position.index);
            assert_eq!(known, *base);
            before.entries.retain(|entry| entry.index > base.position.index);
            before.base = base.clone();
        }
        assert_eq!(entries, &before.entries);
        assert_eq!(&opened.restored, before);
        self.log = opened.log;
    }

    fn last_position(&self) -> (Term, LogIndex) {
        let base = self.restored.base.position;
        let last = self.restored.entries.last().map_or(base, Entry::position);
        (last.term, last.index)
    }

    /// Writes a vote, and entries that a leader could append to this log.
    fn write_vote_and_entries(&mut self) {
        let (term, index) = self.last_position();
        let term = term.max(self.restored.hard_state.term);
        if let Some(next) = term.0.checked_add(1) {
            let vote = HardState { term: Term(next), voted_for: None };
            self.append(Some(vote), None, Vec::new());
        }
        let above_base = index > self.restored.base.position.index;
        if above_base && Some(index) > self.restored.snapshot.as_ref().map(Snapshot::index) {
            self.append(None, Some(index), Vec::new());
        }
        self.fill_segments();
    }

    /// Writes entries over more than one segment, if there are indexes left for them.
    fn fill_segments(&mut self) {
        for n in 0..12 {
            let (term, index) = self.last_position();
            let term = term.max(self.restored.hard_state.term);
            let Some(next) = index.0.checked_add(1) else { return };
            let payload = Payload::Command(vec![7; 300 * n].into());
            let entry = Entry { index: LogIndex(next), term, timestamp: Timestamp(next), payload };
            self.append(None, None, vec![entry]);
        }
    }

    fn append(
        &mut self,
        hard_state: Option<HardState>,
        truncate_from: Option<LogIndex>,
        entries: Vec<Entry>,
    ) {
        let Restored { hard_state: vote, entries: log, .. } = &mut self.restored;
        *vote = hard_state.unwrap_or(*vote);
        log.retain(|entry| truncate_from.is_none_or(|from| entry.index < from));
        log.extend_from_slice(&entries);
        self.log.append(&[Write::detached(hard_state, truncate_from, entries)]).unwrap();
        self.log.sync().unwrap();
    }

    /// Checks all files, and repairs the damaged ones.
    fn scrub(&mut self) {
        for _ in 0..8 {
            let Some(job) = self.log.next_scrub() else { return };
            let scrubbed = job.run(|_| true).unwrap();
            let repair = self.log.on_scrub_result(&scrubbed).unwrap();
            assert_ne!(repair, Repair::Snapshot, "{:?}", scrubbed.damage());
            if let Repair::Entries { after } = repair {
                let entries = self.restored.entries.iter().filter(|entry| entry.index > after);
                let entries: Vec<Entry> = entries.cloned().collect();
                self.log.rewrite(&entries).unwrap();
            }
        }
    }

    /// Takes a snapshot of the whole log, and then compacts the log.
    fn snapshot_and_compact(&mut self) {
        let (_, index) = self.last_position();
        if Some(index) <= self.restored.snapshot.as_ref().map(Snapshot::index) {
            return;
        }
        let base = self.restored.base_at(index);
        let mut writer = self.log.snapshots().create(base.clone()).unwrap();
        writer.write(&[5; 1000]).unwrap();
        self.restored.snapshot = Some(writer.finish().unwrap());
        self.log.compact(&base).unwrap();
    }
}

trait BaseAt {
    /// The base of the entries after this index.
    fn base_at(&self, index: LogIndex) -> LogBase;
}

impl BaseAt for Restored {
    fn base_at(&self, index: LogIndex) -> LogBase {
        let mut base = self.base.clone();
        for entry in self.entries.iter().take_while(|entry| entry.index <= index) {
            base.position = entry.position();
            base.timestamp = Timestamp(entry.timestamp.0);
            if let Payload::Membership(membership) = &entry.payload {
                (base.membership, base.membership_index) = (membership.clone(), entry.index);
            }
        }
        base
    }
}
