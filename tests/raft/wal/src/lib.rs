//! The harness of the log: random writes, a twin with the state that a log must remember, forged
//! directories, and traces of system calls.
#![allow(
    missing_docs,
    clippy::new_without_default,
    clippy::should_implement_trait,
    reason = "only tests use it"
)]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

/// Directories with any content.
pub mod arbitrary {
    pub mod forge;
    pub mod interpreter;
    pub mod verdict;
}
pub mod history;
pub mod hooks;
pub mod model;
pub mod order;
pub mod recording;
pub mod snapshots;
pub mod strace;
pub mod workload;

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_core::{
    Entry, HardState, LogIndex, LogPosition, Membership, NodeId, Payload, Restored, Term,
    Timestamp, Write,
};
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::SimDisk;
use raft_wal::{OpenError, SEGMENT_BYTES_MIN, WalConfig};

/// The time after which a test gives up waiting for the log's threads.
pub const TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_micros(500);

pub fn wait_until(what: &str, is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_so() {
        assert!(Instant::now() < deadline, "waited for ever: {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

pub fn node(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

pub fn members(ids: &[u64]) -> Membership {
    Membership::new(ids.iter().map(|&id| node(id))).unwrap()
}

/// A node with the smallest segments, so that logs roll often. Batches of a few sectors count as long,
/// so that random histories have allocated segments beside those of zeros.
pub fn config() -> WalConfig {
    let config = WalConfig::new("simulated", "tests", node(1), members(&[1, 2, 3]));
    configure(config, |it| {
        it.segment_bytes = SEGMENT_BYTES_MIN;
        it.long_batch_bytes = 1536;
    })
}

/// The same configuration with a change.
pub fn configure(mut config: WalConfig, change: impl FnOnce(&mut WalConfig)) -> WalConfig {
    change(&mut config);
    config
}

/// Opens the log in a process that the next crash or restart of the disk ends.
pub fn open(disk: &SimDisk) -> Result<OpenedLog, OpenError> {
    Log::open(Arc::new(disk.for_this_boot()), &config())
}

/// A random number generator; the same seed gives the same numbers everywhere.
pub struct Random(pub u64);

impl Random {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let x = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        x ^ (x >> 31)
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }
}

/// The state that a log must remember, in the simplest implementation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogModel {
    pub hard_state: HardState,
    pub entries: Vec<Entry>,
}

impl LogModel {
    pub fn apply(&mut self, write: &Write) {
        self.hard_state = write.hard_state().unwrap_or(self.hard_state);
        if let Some(from) = write.truncate_from() {
            self.entries.retain(|entry| entry.index < from);
        }
        self.entries.extend_from_slice(write.entries());
    }

    pub fn last_index(&self) -> u64 {
        self.entries.len() as u64
    }

    /// A random write that continues this log as Raft would.
    pub fn random_write(&self, random: &mut Random) -> Write {
        self.random_write_after(random, LogPosition::ZERO, 0)
    }

    /// The same for a log with this `base`, whose entries up to `fixed` are committed.
    pub fn random_write_after(&self, random: &mut Random, base: LogPosition, fixed: u64) -> Write {
        let mut hard_state = None;
        let mut term = self.hard_state.term;
        if self.hard_state.term == Term(0) || random.one_in(4) {
            term = term.next();
            let voted_for = NodeId::new(random.below(4));
            hard_state = Some(HardState { term, voted_for });
        } else if self.hard_state.voted_for.is_none() && random.one_in(4) {
            hard_state = Some(HardState { term, voted_for: Some(node(2)) });
        }
        let mut last = self.entries.last().map_or(base, Entry::position).index.0;
        let loose = last - fixed.min(last);
        let mut truncate_from = None;
        // As in Raft, no leader overwrites its own entries: a position identifies an entry.
        let overwritable = self.entries.last().is_some_and(|entry| entry.term < term);
        if loose > 0 && overwritable && random.one_in(2) {
            let from = last + 1 - random.below(loose.min(12) + 1);
            truncate_from = Some(LogIndex(from));
            last = from - 1;
        }
        let entries = self.random_entries(random, LogIndex(last), term);
        Write::detached(hard_state, truncate_from, entries)
    }

    /// Some entries after this index.
    pub fn random_entries(&self, random: &mut Random, last: LogIndex, term: Term) -> Vec<Entry> {
        let count = random.below(5);
        (last.0 + 1..=last.0 + count).map(|index| random_entry(random, index, term)).collect()
    }
}

pub fn command_entry(index: u64, term: u64, bytes: usize) -> Entry {
    Entry {
        index: LogIndex(index),
        term: Term(term),
        timestamp: Timestamp(1000 + index),
        payload: Payload::Command(vec![index as u8; bytes].into()),
    }
}

fn random_entry(random: &mut Random, index: u64, term: Term) -> Entry {
    let payload = match random.below(8) {
        0 => Payload::Noop,
        1 => Payload::Membership(members(&[1, 2, 3 + random.below(4)])),
        // Whole sectors of zeros, which a careless log would take for a torn write.
        2 => Payload::Command(vec![0; random.below(3000) as usize].into()),
        _ => {
            let bytes = random.below(900);
            Payload::Command((0..bytes).map(|_| random.next() as u8).collect())
        }
    };
    Entry { index: LogIndex(index), term, timestamp: Timestamp(index * 3), payload }
}

/// The same as [`Restored`], without the fields that are constant here.
pub fn model_from_restored(restored: &Restored) -> LogModel {
    assert_eq!(restored.base, raft_core::LogBase::initial(members(&[1, 2, 3])));
    LogModel { hard_state: restored.hard_state, entries: restored.entries.clone() }
}
