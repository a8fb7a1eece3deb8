//! Boots of a node whose disk is sometimes damaged: the node never forgets a promise that it may
//! have made, over restarts, power cuts, repairs, snapshots and compactions.

use std::sync::Mutex;

use bytes::Bytes;
use raft_core::{
    DiskEpoch, Entry, HardState, Incoming, LogBase, LogIndex, LogPosition, Payload, Restored,
    Snapshot, Write,
};
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Corruption, Fault, SimDisk};
use raft_wal::{Repair, WalError};
use test_size::{has_default_seeds, quick_or_full, run_seeds};
use wal_tests::{LogModel, Random, open};
use xxhash_rust::xxh3::xxh3_128;

/// A node as the other nodes know it.
struct Node {
    /// The acknowledged state.
    hard_state: HardState,
    base: LogBase,
    entries: Vec<Entry>,
    snapshot: Option<Snapshot>,
    disk_epoch: DiskEpoch,
    /// How new the log has been, as far as other nodes may rely on it.
    floor: LogPosition,
    /// A write that was not acknowledged.
    unsure: Option<(HardState, Vec<Entry>)>,
}

/// The counts of events, to prove that they happened.
#[derive(Clone, Copy, Default, Debug)]
struct Counts {
    degraded: u64,
    refused: u64,
    rewritten: u64,
    installed: u64,
    opened: u64,
}

impl Node {
    fn from_restored(restored: &Restored) -> Self {
        let Restored { hard_state, base, entries, snapshot, disk_epoch, .. } = restored.clone();
        let floor = LogPosition::ZERO;
        Self { hard_state, base, entries, snapshot, disk_epoch, floor, unsure: None }
    }

    fn last_position(&self) -> LogPosition {
        self.entries.last().map_or(self.base.position, Entry::position)
    }

    /// Once the log is as new as before the loss, it needs no mark: entries truncated later were
    /// never committed.
    fn clear_data_loss_if_caught_up(&mut self) {
        if self.last_position() >= self.floor {
            self.floor = LogPosition::ZERO;
        }
    }

    fn snapshot_index(&self) -> LogIndex {
        self.snapshot.as_ref().map_or(LogIndex(0), Snapshot::index)
    }

    fn base_at(&self, index: LogIndex) -> LogBase {
        let mut base = self.base.clone();
        for entry in self.entries.iter().take_while(|entry| entry.index <= index) {
            (base.position, base.timestamp) = (entry.position(), entry.timestamp);
            if let Payload::Membership(membership) = &entry.payload {
                (base.membership, base.membership_index) = (membership.clone(), entry.index);
            }
        }
        base
    }

    /// Checks that a start restores all promises, or records how far they may have gone.
    fn check_restored(&mut self, restored: &Restored, context: &str) {
        let last = restored.entries.last().map_or(restored.base.position, Entry::position);
        let unsure = self.unsure.take();
        let vote = restored.hard_state;
        let votes = [Some(self.hard_state), unsure.as_ref().map(|(vote, _)| *vote)];
        assert!(votes.contains(&Some(vote)), "{context}: {vote:?} of {votes:?}");
        assert!(restored.disk_epoch >= self.disk_epoch, "{context}: the disk epoch");
        // It may have more of the compacted entries.
        let from = self.base.position.index.max(restored.base.position.index);
        let above = |entry: &&Entry| entry.index > from;
        let known = |entries: &[Entry]| {
            let [then, now] = [entries, &restored.entries].map(|it| it.iter().filter(above));
            then.eq(now)
        };
        let is_same = known(&self.entries) || unsure.as_ref().is_some_and(|(_, it)| known(it));
        // A write that was not acknowledged may have truncated the log.
        let later = unsure.as_ref().and_then(|(_, it)| it.last()).map(Entry::position);
        let last_promised = unsure.as_ref().map_or(self.last_position(), |_| {
            self.last_position().min(later.unwrap_or(self.base.position))
        });
        let floor = self.floor.max(last_promised);
        assert!(
            last.max(restored.lost) >= floor,
            "{context}: {last} and lost {} of {floor}",
            restored.lost
        );
        if restored.disk_epoch == self.disk_epoch {
            let instead = restored.entries.is_empty() && restored.snapshot != self.snapshot;
            assert!(
                is_same || instead,
                "{context}: silently another log, {last} for {}",
                self.last_position()
            );
        }
        let index = restored.base.position.index;
        let held = restored.snapshot.as_ref().map_or(LogIndex(0), Snapshot::index);
        assert!(index == LogIndex(0) || held >= index, "{context}: base {index} and {held}");
        *self = Self { floor, ..Self::from_restored(restored) };
        self.clear_data_loss_if_caught_up();
    }

    fn run_random_action(
        &mut self,
        log: &mut Log,
        random: &mut Random,
        counts: &mut Counts,
    ) -> Result<(), WalError> {
        match random.below(10) {
            0 => self.take_snapshot(log, random),
            1 => self.compact(log, random),
            2 if random.one_in(4) => self.install_snapshot(log, random, counts),
            3 | 4 => self.scrub(log, counts),
            5 => log.write_sync_marker(),
            _ => self.append_random_write(log, random),
        }
    }

    fn append_random_write(&mut self, log: &mut Log, random: &mut Random) -> Result<(), WalError> {
        let fixed = self.base.position.index.max(self.snapshot_index()).0;
        let mut twin = LogModel { hard_state: self.hard_state, entries: self.entries.clone() };
        let write = twin.random_write_after(random, self.base.position, fixed);
        twin.apply(&write);
        self.unsure = Some((twin.hard_state, twin.entries.clone()));
        log.append(&[write])?;
        log.sync()?;
        self.unsure = None;
        (self.hard_state, self.entries) = (twin.hard_state, twin.entries);
        self.clear_data_loss_if_caught_up();
        Ok(())
    }

    fn take_snapshot(&mut self, log: &Log, random: &mut Random) -> Result<(), WalError> {
        let held = log.snapshots().held().last().map_or(LogIndex(0), Snapshot::index);
        let from = held.max(self.base.position.index).max(self.snapshot_index());
        let Some(new) = self.last_position().index.0.checked_sub(from.0).filter(|new| *new > 0)
        else {
            return Ok(());
        };
        let base = self.base_at(LogIndex(from.0 + 1 + random.below(new)));
        let mut writer = log.snapshots().create(base)?;
        writer.write(&[3; 700])?;
        self.snapshot = Some(writer.finish()?);
        Ok(())
    }

    fn compact(&mut self, log: &mut Log, random: &mut Random) -> Result<(), WalError> {
        let from = self.base.position.index.0;
        let Some(more) = self.snapshot_index().0.checked_sub(from) else { return Ok(()) };
        let base = self.base_at(LogIndex(from + random.below(more + 1)));
        self.entries.retain(|entry| entry.index > base.position.index);
        self.base = base.clone();
        log.compact(&base)
    }

    fn install_snapshot(
        &mut self,
        log: &mut Log,
        random: &mut Random,
        counts: &mut Counts,
    ) -> Result<(), WalError> {
        let term = self.hard_state.term.next();
        let (first, last) =
            (self.base.position.index.max(self.snapshot_index()).0, self.last_position().index.0);
        let index = LogIndex(first + 1 + random.below(last.saturating_sub(first) + 5));
        let mut base = self.base_at(index.min(LogIndex(last)));
        base.position = LogPosition::new(term, index);
        let content = vec![9; 900];
        let snapshot = Snapshot { base: base.clone(), length: 900, digest: xxh3_128(&content) };
        let store = log.snapshots().clone();
        store.store(Incoming::Begin(snapshot.clone()))?;
        let bytes = Bytes::from(content);
        store.store(Incoming::Chunk { snapshot: snapshot.id(), offset: 0, bytes })?;
        let vote = HardState { term, voted_for: None };
        self.unsure = Some((vote, self.entries.clone()));
        let write = Write::detached_snapshot(Some(vote), snapshot.clone(), Vec::new());
        log.append(&[write])?;
        log.sync()?;
        counts.installed += 1;
        self.unsure = None;
        (self.hard_state, self.base, self.entries) = (vote, base, Vec::new());
        self.snapshot = Some(snapshot);
        self.clear_data_loss_if_caught_up();
        Ok(())
    }

    fn scrub(&mut self, log: &mut Log, counts: &mut Counts) -> Result<(), WalError> {
        for _ in 0..12 {
            let Some(job) = log.next_scrub() else { continue };
            match log.on_scrub_result(&job.run(|_| true).unwrap())? {
                Repair::Entries { after } if after >= self.base.position.index => {
                    let above = |entry: &&Entry| entry.index > after;
                    let entries: Vec<_> = self.entries.iter().filter(above).cloned().collect();
                    match log.rewrite(&entries) {
                        Err(WalError::Refused { .. }) => {}
                        done => {
                            counts.rewritten += 1;
                            done?;
                        }
                    }
                }
                Repair::Entries { after } => {
                    panic!("{after} is compacted: {:?}", self.base.position)
                }
                Repair::Snapshot | Repair::None => {}
            }
        }
        Ok(())
    }
}

/// Damages a bit or a sector of written data.
fn inject_bit_rot(disk: &SimDisk, random: &mut Random) {
    let mut names = disk.names();
    names.retain(|name| name.starts_with("segment-") || name.starts_with("snapshot-"));
    let Some(name) = names.get(random.below(names.len().max(1) as u64) as usize) else { return };
    let bytes = disk.read(name).unwrap();
    let Some(used) = bytes.iter().rposition(|byte| *byte != 0) else { return };
    let at = random.below(used as u64 + 1);
    let damage = if random.one_in(2) {
        Corruption::FlipBit { at, bit: 5 }
    } else {
        Corruption::Garbage { at: at / 512 * 512, bytes: 512, seed: random.next() }
    };
    disk.corrupt(name, &damage);
}

/// Several boots of one node on one disk.
fn run_restart_cycles(seed: u64, counts: &mut Counts) {
    let disk = SimDisk::new(seed);
    let mut random = Random(seed);
    let mut node: Option<Node> = None;
    for boot in 0..12 {
        let context = format!("seed {seed}, boot {boot}");
        let rotten = boot > 0 && random.one_in(2);
        if rotten {
            inject_bit_rot(&disk, &mut random);
        }
        let OpenedLog { mut log, restored, report, .. } = match open(&disk) {
            Ok(opened) => opened,
            Err(error) => {
                assert!(error.is_safety_refusal(), "{context}: {error}");
                counts.refused += 1;
                return;
            }
        };
        counts.opened += 1;
        counts.degraded += u64::from(report.degraded);
        match &mut node {
            Some(node) => node.check_restored(&restored, &context),
            None => node = Some(Node::from_restored(&restored)),
        }
        let node = node.as_mut().unwrap();
        if random.one_in(3) {
            disk.inject(Fault::PowerCut, 20 + random.below(100));
        }
        for _ in 0..random.below(40) {
            if random.one_in(60) {
                inject_bit_rot(&disk, &mut random);
            }
            match node.run_random_action(&mut log, &mut random, counts) {
                Ok(()) => {}
                Err(WalError::Refused { reason }) => panic!("{context}: {reason}"),
                Err(_) => break,
            }
        }
        if random.one_in(2) { disk.crash() } else { disk.restart() }
    }
}

#[test]
fn votes_and_acked_entries_are_kept_or_reported_lost() {
    let (nodes, all) = (quick_or_full(3, 200), Mutex::new(Vec::new()));
    run_seeds(nodes, |seed| {
        let mut counts = Counts::default();
        run_restart_cycles(seed, &mut counts);
        all.lock().unwrap().push(counts);
    });
    if has_default_seeds() {
        let all = all.into_inner().unwrap();
        let sum = |count: fn(&Counts) -> u64| all.iter().map(count).sum::<u64>();
        assert!(sum(|it| it.degraded) > nodes / 2 && sum(|it| it.rewritten) > nodes / 2, "{all:?}");
        assert!(sum(|it| it.installed) > nodes, "{all:?}");
        assert!(
            sum(|it| it.refused) <= sum(|it| it.opened) / 50,
            "the vote is often gone: {all:?}"
        );
    }
}
