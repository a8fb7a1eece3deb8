//! Many groups in one log. After a crash each has all that it has acknowledged. After damage in one place
//! each has its vote, and either its entries or a record of their loss.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use raft_core::{
    Entry, GroupId, HardState, Incoming, LogBase, LogIndex, LogPosition, Restored, Snapshot, Term,
    Write,
};
use raft_wal::inspect::Inspector;
use raft_wal::sim::{Corruption, Fault, SimDisk};
use raft_wal::{
    Completion, GroupFiles, OpenError, SharedLog, SharedLogSummary, Space, Wal, WalConfig,
    WalError, snapshot_digest,
};
use test_size::{is_full, quick_or_full, run_seeds, share};
use wal_tests::{LogModel, Random, command_entry, config, configure, members, wait_until};

use crate::tally::Tally;

const GROUPS: [u64; 5] = [0, 1, 2, 7, 900];
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn open_host(disk: &SimDisk) -> Result<SharedLog, OpenError> {
    SharedLog::open_on(Arc::new(disk.for_this_boot()), &config(), u64::MAX)
}

/// Leaves only so much room, even after a start has removed the preallocated segments.
pub(super) fn leave_free(disk: &SimDisk, bytes: u64) {
    let temporary = disk.names().into_iter().filter(|it| it.ends_with(".tmp"));
    let freed: usize = temporary.map(|name| disk.read(&name).unwrap().len()).sum();
    disk.set_capacity(Some(disk.used_bytes().saturating_sub(freed as u64) + bytes));
}

fn summary(disk: &SimDisk) -> SharedLogSummary {
    Inspector::on(Arc::new(disk.fork(1)), "data").shared_log().unwrap().unwrap()
}

pub(super) fn base_at(position: LogPosition) -> LogBase {
    LogBase { position, ..LogBase::initial(members(&[1, 2, 3])) }
}

fn last_of(log: &Restored) -> LogPosition {
    log.entries.last().map_or(log.base.position, Entry::position)
}

pub(super) struct Open {
    pub(super) wal: Wal,
    completions: Receiver<Completion>,
}

impl Open {
    pub(super) fn new(
        log: &SharedLog,
        group: u64,
        config: &WalConfig,
    ) -> Result<(Self, Restored), OpenError> {
        let (tell, completions) = channel();
        let opened = log.claim(GroupId(group))?.open(config, move |it| drop(tell.send(it)))?;
        Ok((Self { wal: opened.wal, completions }, opened.restored))
    }

    pub(super) fn is_acknowledged(&self) -> bool {
        matches!(self.completions.recv_timeout(TIMEOUT).unwrap(), Completion::Durable(_))
    }

    pub(super) fn append(&self, index: u64, bytes: usize) {
        let vote = HardState { term: Term(1), voted_for: None };
        self.wal.submit(Write::detached(Some(vote), None, vec![command_entry(index, 1, bytes)]));
    }

    pub(super) fn snapshot(&self, position: LogPosition) -> Result<Snapshot, WalError> {
        self.wal.snapshots().create(base_at(position))?.finish()
    }

    pub(super) fn purge(&self, kept: Vec<Entry>) -> Option<()> {
        let (tell, done) = channel();
        self.wal.rewrite_then(kept, move |it| drop(tell.send(it)));
        done.recv().ok()?.ok()
    }
}

/// A log, as far back as any snapshot of another node.
#[derive(Clone, Debug, Default)]
struct Twin {
    model: LogModel,
    base: LogPosition,
    /// The entries up to here are committed.
    fixed: u64,
}

impl Twin {
    fn last(&self) -> LogPosition {
        self.model.entries.last().map_or(self.base, Entry::position)
    }

    fn has(&self, entries: &[Entry]) -> bool {
        let own =
            |it: &Entry| self.model.entries.get((it.index.0 - self.base.index.0 - 1) as usize);
        entries.iter().all(|it| it.index > self.base.index && own(it) == Some(it))
    }

    fn is(&self, log: &Restored) -> bool {
        let is_continued =
            log.base.position.index <= log.snapshot.as_ref().map_or(LogIndex(0), Snapshot::index);
        (log.hard_state, last_of(log)) == (self.model.hard_state, self.last())
            && self.has(&log.entries)
            && is_continued
    }
}

/// For each group: the log that it has acknowledged, and those that it may have since.
struct History {
    random: Random,
    twins: BTreeMap<u64, Vec<Twin>>,
}

impl History {
    fn new(seed: u64) -> Self {
        Self { random: Random(seed), twins: GROUPS.map(|it| (it, vec![Twin::default()])).into() }
    }

    fn latest(&self, group: u64) -> Twin {
        self.twins[&group].last().unwrap().clone()
    }

    fn push(&mut self, group: u64, twin: Twin) {
        self.twins.get_mut(&group).unwrap().push(twin);
    }

    fn settle(&mut self, group: u64) {
        self.twins.insert(group, vec![self.latest(group)]);
    }

    fn open(&mut self, log: &SharedLog, group: u64) -> Option<Open> {
        let (open, restored) =
            Open::new(log, group, &config()).inspect_err(expect_disk_failure).ok()?;
        assert_eq!(restored.lost, LogPosition::ZERO, "group {group}");
        let twins = &self.twins[&group];
        let Some(twin) = twins.iter().rfind(|it| it.is(&restored)) else {
            let ends: Vec<_> = twins.iter().map(|it| (it.model.hard_state, it.last())).collect();
            panic!(
                "group {group} has {:?} and {}, not one of {ends:?}",
                restored.hard_state,
                last_of(&restored)
            );
        };
        // A snapshot that has replaced the log may have been finished by this start.
        let fixed =
            twins.iter().filter(|it| it.base == twin.base).map(|it| it.fixed).max().unwrap();
        self.twins.insert(group, vec![Twin { fixed, ..twin.clone() }]);
        Some(open)
    }

    /// Runs one boot until something fails.
    fn live(&mut self, disk: &SimDisk, steps: u64) -> Option<SharedLog> {
        let log = open_host(disk);
        disk.set_capacity(None);
        let log = log.inspect_err(expect_disk_failure).ok()?;
        // One group stays stopped.
        let stopped = GROUPS[self.random.below(5) as usize];
        let running = GROUPS.into_iter().filter(|it| *it != stopped);
        let mut open: BTreeMap<u64, Open> =
            running.map(|it| Some((it, self.open(&log, it)?))).collect::<Option<_>>()?;
        for _ in 0..steps {
            let group = *open.keys().nth(self.random.below(4) as usize).unwrap();
            match self.random.below(20) {
                0..=2 => self.compact(group, &open[&group])?,
                3 => self.install(group, &open[&group])?,
                4 => {
                    open.remove(&group)?.wal.close().ok()?;
                    if self.random.one_in(2) {
                        self.delete(&log, group)?;
                    }
                    open.insert(group, self.open(&log, group)?);
                }
                _ => self.write(&log, &open)?,
            }
        }
        Some(log)
    }

    fn write(&mut self, log: &SharedLog, open: &BTreeMap<u64, Open>) -> Option<()> {
        let (plug, mut written) = (log.plug(), Vec::new());
        for _ in 0..=self.random.below(5) {
            let (&group, open) = open.iter().nth(self.random.below(4) as usize).unwrap();
            let mut twin = self.latest(group);
            let write = twin.model.random_write_after(&mut self.random, twin.base, twin.fixed);
            twin.model.apply(&write);
            self.push(group, twin);
            open.wal.submit(write);
            written.push(group);
        }
        drop(plug);
        for group in written {
            open[&group]
                .is_acknowledged()
                .then(|| self.twins.get_mut(&group).unwrap().remove(0))?;
        }
        Some(())
    }

    fn compact(&mut self, group: u64, open: &Open) -> Option<()> {
        let mut twin = self.latest(group);
        let loose: Vec<_> =
            twin.model.entries.iter().filter(|it| it.index.0 > twin.fixed).cloned().collect();
        let Some(last) = loose.len().checked_sub(1 + self.random.below(3) as usize) else {
            return Some(());
        };
        let position = loose[last].position();
        twin.fixed = position.index.0;
        self.twins.insert(group, vec![twin]);
        open.snapshot(position).ok()?;
        match self.random.below(5) {
            0 => open.purge(loose[last + 1..].to_vec())?,
            1 | 2 => open.wal.trim(position),
            _ => open.wal.compact(base_at(position)),
        }
        Some(())
    }

    /// A snapshot of a later leader replaces the log, which may be longer.
    fn install(&mut self, group: u64, open: &Open) -> Option<()> {
        let mut twin = self.latest(group);
        let vote = HardState { term: twin.model.hard_state.term.next(), voted_for: None };
        let position =
            LogPosition::new(vote.term, LogIndex(twin.fixed + 1 + self.random.below(20)));
        let snapshot =
            Snapshot { base: base_at(position), length: 0, digest: snapshot_digest(&[]) };
        open.wal.snapshots().store(Incoming::Begin(snapshot.clone())).ok()?;
        twin.model.hard_state = vote;
        self.push(group, twin);
        let model = LogModel { hard_state: vote, entries: Vec::new() };
        self.push(group, Twin { model, base: position, fixed: position.index.0 });
        open.wal.submit(Write::detached_snapshot(Some(vote), snapshot, Vec::new()));
        open.is_acknowledged().then(|| self.settle(group))
    }

    fn delete(&mut self, log: &SharedLog, group: u64) -> Option<()> {
        let (claim, twin) = (log.claim(GroupId(group)).unwrap(), self.latest(group));
        self.push(group, Twin::default());
        claim.delete().inspect_err(expect_disk_failure).ok()?;
        self.settle(group);
        let tombstone = claim.tombstone().unwrap().unwrap();
        assert!(
            tombstone.hard_state.term >= twin.model.hard_state.term
                && tombstone.index_max >= twin.last().index
        );
        Some(())
    }

    fn check_all(&mut self, disk: &SimDisk) {
        let log = open_host(disk).unwrap();
        GROUPS.into_iter().for_each(|group| drop(self.open(&log, group).unwrap()));
    }
}

fn expect_disk_failure(error: &OpenError) {
    assert!(error.is_disk_failure(), "{error}");
}

#[test]
fn power_cut_or_failure_loses_no_acknowledged_write() {
    let allocated_files_torn = Tally::default();
    run_seeds(quick_or_full(4, 120), |seed| {
        let (disk, mut history) = (SimDisk::new(seed), History::new(seed));
        if seed % 4 == 3 {
            disk.refuse_allocation();
        }
        for _ in 0..8 {
            let fault = if history.random.one_in(2) { Fault::Error } else { Fault::PowerCut };
            let operations = if history.random.one_in(3) { 30 } else { 400 };
            disk.inject(fault, history.random.below(operations));
            if history.random.one_in(6) {
                leave_free(&disk, 0);
            }
            let log = history.live(&disk, 60);
            if fault == Fault::PowerCut || history.random.one_in(3) {
                disk.crash();
            } else {
                disk.restart();
                if history.random.one_in(3) {
                    disk.drop_caches();
                }
            }
            drop(log);
            disk.clear_faults();
        }
        history.check_all(&disk);
        allocated_files_torn.add(disk.stats().allocated_files_torn);
    });
    if is_full() {
        allocated_files_torn.assert_above(0);
    }
}

#[test]
fn damage_in_one_place_costs_no_vote_and_only_named_groups_entries() {
    let degraded = Tally::default();
    run_seeds(share(30), |seed| {
        let (written, mut history) = (SimDisk::new(seed), History::new(seed));
        (0..2).for_each(|_| history.live(&written, 70).unwrap().close().unwrap());
        let segments: Vec<_> =
            written.names().into_iter().filter(|it| it.starts_with("shared.segment-")).collect();
        for round in 0..20 {
            let (disk, random) = (written.fork(round), &mut history.random);
            let name = &segments[random.below(segments.len() as u64) as usize];
            let (bytes, is_last) =
                (disk.read(name).unwrap().len() as u64, Some(name) == segments.last());
            let damage = match random.below(6) {
                0 => {
                    Corruption::Garbage { at: random.below(bytes / 4096) * 4096, bytes: 4096, seed }
                }
                1 => Corruption::Zeros { at: random.below(bytes / 4096) * 4096, bytes: 4096 },
                _ => Corruption::random(bytes, random.next()),
            };
            let is_removed = round == 0;
            let context = format!("{damage:?} or removed {is_removed}, in {name}");
            if is_removed {
                disk.delete(name)
            } else {
                disk.corrupt(name, &damage)
            };
            if is_last
                && (is_removed || matches!(damage, Corruption::Truncate { .. }))
                && open_host(&disk.fork(1)).is_err_and(|it| it.is_safety_refusal())
            {
                continue;
            }
            let named = summary(&disk).damaged_groups;
            // The damage report of the first start must survive, also for groups that it has not opened.
            drop(open_host(&disk).unwrap());
            for _ in 0..2 {
                let log = open_host(&disk).unwrap();
                for group in GROUPS {
                    let (twin, restored) =
                        (history.latest(group), Open::new(&log, group, &config()).unwrap().1);
                    if !twin.is(&restored) {
                        assert!(named.contains(&GroupId(group)), "{context}: group {group}");
                        assert_eq!(
                            (restored.hard_state, restored.lost),
                            (twin.model.hard_state, twin.last()),
                            "{context}"
                        );
                        assert!(
                            twin.has(&restored.entries) && restored.disk_epoch.0 == 1,
                            "{context}"
                        );
                        degraded.add(true);
                    }
                }
                disk.crash();
            }
        }
    });
    if is_full() {
        degraded.assert_above(50);
    }
}

/// The second copy of a table is at the other end of the segment.
#[test]
fn loss_of_both_copies_of_a_table_is_refused() {
    let disk = SimDisk::new(1);
    let log = open_host(&disk).unwrap();
    let open = Open::new(&log, 1, &config()).unwrap().0;
    open.append(1, 10);
    assert!(open.is_acknowledged());
    drop((open, log));
    let name = disk.names().into_iter().find(|it| it.starts_with("shared.segment-")).unwrap();
    let bytes = disk.read(&name).unwrap().len() as u64;
    for (at, is_refused) in [(1024, false), (bytes - 1024 - 4096, true)] {
        disk.corrupt(&name, &Corruption::Garbage { at, bytes: 4096, seed: 1 });
        assert_eq!(open_host(&disk.fork(1)).is_err_and(|it| it.is_safety_refusal()), is_refused);
    }
}

#[test]
fn only_voter_that_has_lost_entries_starts_only_if_that_is_accepted() {
    let (disk, alone) = (SimDisk::new(1), configure(config(), |it| it.membership = members(&[1])));
    let log = open_host(&disk).unwrap();
    let [hit, other] = [1, 2].map(|group| Open::new(&log, group, &alone).unwrap().0);
    let plug = log.plug();
    hit.append(1, 20_000);
    other.append(1, 10);
    drop((plug, hit, other));
    drop(log);
    let name = disk.names().into_iter().find(|it| it.starts_with("shared.segment-")).unwrap();
    disk.corrupt(&name, &Corruption::FlipBit { at: 15_000, bit: 0 });
    let log = open_host(&disk).unwrap();
    assert_eq!(Open::new(&log, 2, &alone).unwrap().1.entries.len(), 1);
    let refusal = Open::new(&log, 1, &alone).map(drop).unwrap_err().to_string();
    assert!(refusal.contains("group 1") && refusal.contains("--accept-data-loss"), "{refusal}");
    let restored =
        Open::new(&log, 1, &configure(alone, |it| it.accept_data_loss = true)).unwrap().1;
    assert_eq!((restored.hard_state.term, restored.entries.len()), (Term(1), 0));
    assert!(disk.names().contains(&format!("{name}.broken")));
}

#[test]
fn writes_of_all_groups_share_one_sync() {
    let log = open_host(&SimDisk::new(1)).unwrap();
    let open: Vec<_> = (0..50).map(|group| Open::new(&log, group, &config()).unwrap().0).collect();
    let (before, plug) = (log.stats(), log.plug());
    open.iter().for_each(|it| it.append(1, 10));
    drop(plug);
    assert!(open.iter().all(Open::is_acknowledged));
    // A timer of the writer may expire meanwhile.
    assert!(log.stats().syncs - before.syncs <= 3 && log.stats().requests - before.requests == 50);
}

#[test]
fn stopped_group_pins_no_segment() {
    let disk = SimDisk::new(1);
    let log = open_host(&disk).unwrap();
    let busy = Open::new(&log, 0, &config()).unwrap().0;
    for index in 1..=1000 {
        if index % 20 == 0 {
            Open::new(&log, index, &config()).unwrap().0.append(1, 10);
            busy.wal.trim(
                busy.snapshot(LogPosition::new(Term(1), LogIndex(index - 1)))
                    .unwrap()
                    .base
                    .position,
            );
        }
        busy.append(index, 2000);
        assert!(busy.is_acknowledged());
    }
    wait_until("a few segments of 3 MB are left", || disk.used_bytes() < 500 << 10);
    disk.crash();
    let log = open_host(&disk).unwrap();
    assert!(
        (20..=1000)
            .step_by(20)
            .all(|it| Open::new(&log, it, &config()).unwrap().1.entries.len() == 1)
    );
}

#[test]
fn budget_asks_largest_log_and_stops_one_that_does_not_shrink() {
    let log = SharedLog::open_on(Arc::new(SimDisk::new(1)), &config(), 20_000).unwrap();
    let (tell, asked) = channel();
    log.on_trim_request(move |group| tell.send(group).unwrap());
    let [small, large] = [1, 2].map(|group| Open::new(&log, group, &config()).unwrap().0);
    small.append(1, 1000);
    large.append(1, 50_000);
    assert_eq!(asked.recv_timeout(TIMEOUT), Ok(GroupId(2)));
    wait_until("backpressure", || large.wal.room_bytes() == 0 && small.wal.room_bytes() > 0);
    assert_eq!((small.wal.trim_request(), large.wal.trim_request()), (None, Some(50_048 / 8)));
    large.wal.trim(large.snapshot(LogPosition::new(Term(1), LogIndex(1))).unwrap().base.position);
    assert!(large.wal.room_bytes() > 0 && large.wal.trim_request().is_none());
    large.wal.close().unwrap();
    assert!(Open::new(&log, 2, &config()).unwrap().1.entries.is_empty());
}

#[test]
fn full_disk_delays_only_commands_and_deletion_makes_room() {
    let disk = SimDisk::new(1);
    let log = open_host(&disk).unwrap();
    let [hog, waiting, voter] = [1, 2, 3].map(|group| Open::new(&log, group, &config()).unwrap().0);
    (1..=60).for_each(|index| {
        hog.append(index, 10_000);
        assert!(hog.is_acknowledged());
    });
    hog.wal.close().unwrap();
    disk.set_capacity(Some(disk.used_bytes()));
    waiting.append(1, 300_000);
    wait_until("no room", || waiting.wal.space() == Space::Low);
    voter.wal.submit(Write::detached(
        Some(HardState { term: Term(4), voted_for: None }),
        None,
        Vec::new(),
    ));
    assert!(voter.is_acknowledged() && waiting.completions.try_recv().is_err());
    log.claim(GroupId(1)).unwrap().delete().unwrap();
    assert_eq!(log.files_of(GroupId(1)), GroupFiles::Deleted);
    assert!(waiting.is_acknowledged());
}

/// All segments have entries of the group that stays.
#[test]
fn full_host_restarts_and_deletion_of_interleaved_group_makes_room() {
    run_seeds(share(6), |seed| {
        let (disk, vote) = (SimDisk::new(seed), HardState { term: Term(1), voted_for: None });
        // Bounded, because each seed fills its disk. The modulus is prime, so that the sizes differ.
        disk.set_capacity(Some((250 + 70 * (seed % 1009) % 1009) << 10));
        let log = open_host(&disk).unwrap();
        let [hog, small] = [1, 2].map(|group| Open::new(&log, group, &config()).unwrap().0);
        let mut last = 0;
        loop {
            wait_until("room, or none", || {
                hog.wal.space() == Space::Low || hog.wal.room_bytes() > 12_000
            });
            if hog.wal.space() == Space::Low {
                break;
            }
            last += 1;
            hog.append(last, 4000);
            small.append(last, 3000);
            assert!(hog.is_acknowledged() && small.is_acknowledged());
        }
        disk.crash();
        drop((hog, small, log));
        let log = open_host(&disk).unwrap();
        let (small, restored) = Open::new(&log, 2, &config()).unwrap();
        assert_eq!((restored.hard_state, restored.entries.len() as u64), (vote, last));
        log.claim(GroupId(1)).unwrap().delete().unwrap();
        for index in last + 1..=last + last / 3 {
            small.append(index, 3000);
            assert!(small.is_acknowledged());
        }
    });
}

#[test]
fn commands_beyond_stated_room_leave_enough_for_restart() {
    let disk = SimDisk::new(1);
    disk.set_capacity(Some(400 << 10));
    let log = open_host(&disk).unwrap();
    let open = Open::new(&log, 1, &config()).unwrap().0;
    let is_written = |index: &u64| {
        open.append(*index, 4000);
        let is_durable = std::cell::Cell::new(false);
        wait_until("an answer, or no room", || {
            is_durable.set(matches!(open.completions.try_recv(), Ok(Completion::Durable(_))));
            is_durable.get() || open.wal.stats().waits_for_space > 0
        });
        is_durable.get()
    };
    let written = (1..).take_while(is_written).count();
    disk.crash();
    drop((open, log));
    let log = open_host(&disk).unwrap();
    let restored = Open::new(&log, 1, &config()).unwrap().1;
    assert!(written > 0 && restored.entries.len() >= written);
}

#[test]
fn group_is_created_as_soon_as_there_is_room() {
    let disk = SimDisk::new(1);
    disk.set_capacity(Some(100 << 10));
    let log = open_host(&disk).unwrap();
    let fails = |group| Open::new(&log, group, &config()).is_err();
    assert!((1..1000).any(fails));
    disk.set_capacity(None);
    assert!(!fails(1000));
}

#[test]
fn last_vote_survives_zeroed_sector_without_marker() {
    let (disk, vote) = (SimDisk::new(1), HardState { term: Term(4), voted_for: None });
    let unmarked = configure(config(), |it| it.sync_marker_after = Duration::from_hours(1));
    let log = SharedLog::open_on(Arc::new(disk.for_this_boot()), &unmarked, u64::MAX).unwrap();
    let open = Open::new(&log, 1, &config()).unwrap().0;
    open.wal.submit(Write::detached(Some(vote), None, Vec::new()));
    assert!(open.is_acknowledged());
    disk.crash();
    let name = disk.names().into_iter().find(|it| it.starts_with("shared.segment-")).unwrap();
    let content = disk.read(&name).unwrap();
    let used = content.chunks(512).take_while(|it| it.iter().any(|byte| *byte != 0)).count();
    disk.corrupt(&name, &Corruption::Zeros { at: 512 * (used as u64 - 1), bytes: 512 });
    assert_eq!(Open::new(&open_host(&disk).unwrap(), 1, &config()).unwrap().1.hard_state, vote);
}

#[test]
fn purge_leaves_no_segment_with_earlier_entries() {
    let disk = SimDisk::new(1);
    let log = open_host(&disk).unwrap();
    let [secret, other] = [1, 2].map(|group| Open::new(&log, group, &config()).unwrap().0);
    for index in 1..=40 {
        secret.append(index, 10);
        other.append(index, 3000);
        assert!(secret.is_acknowledged() && other.is_acknowledged());
    }
    let before: Vec<_> =
        disk.names().into_iter().filter(|it| it.starts_with("shared.segment-")).collect();
    assert_eq!(secret.purge(Vec::new()), None, "there is no snapshot");
    secret.snapshot(LogPosition::new(Term(1), LogIndex(40))).unwrap();
    secret.purge(Vec::new()).unwrap();
    disk.crash();
    assert!(
        before.len() > 1 && before.iter().all(|it| disk.read(it).is_none()),
        "{:?}",
        disk.names()
    );
    let log = open_host(&disk).unwrap();
    assert_eq!([1, 2].map(|it| Open::new(&log, it, &config()).unwrap().1.entries.len()), [0, 40]);
}

#[test]
fn scrub_replaces_damaged_segment_from_memory() {
    let (disk, quick) =
        (SimDisk::new(1), configure(config(), |it| it.scrub_interval = Duration::from_millis(1)));
    let log = SharedLog::open_on(Arc::new(disk.for_this_boot()), &quick, u64::MAX).unwrap();
    let open = Open::new(&log, 1, &config()).unwrap().0;
    for index in 1..=40 {
        open.append(index, 3000);
        assert!(open.is_acknowledged());
    }
    let name = disk.names().into_iter().find(|it| it.starts_with("shared.segment-")).unwrap();
    disk.corrupt(&name, &Corruption::Garbage { at: 8192, bytes: 8192, seed: 1 });
    wait_until("the repair", || disk.read(&name).is_none());
    assert_eq!(open.wal.stats().repairs, 1);
    disk.crash();
    assert_eq!(Open::new(&open_host(&disk).unwrap(), 1, &config()).unwrap().1.entries.len(), 40);
}

#[test]
fn invalid_write_ends_its_group_and_failed_disk_ends_all() {
    let disk = SimDisk::new(1);
    let log = open_host(&disk).unwrap();
    let [wrong, busy, idle] = [1, 2, 3].map(|group| Open::new(&log, group, &config()).unwrap().0);
    wrong.append(2, 10);
    busy.append(1, 10);
    assert!(!wrong.is_acknowledged() && busy.is_acknowledged());
    disk.inject(Fault::Error, 0);
    busy.append(2, 10);
    assert!(!busy.is_acknowledged() && !idle.is_acknowledged());
    drop(busy);
    assert!(Open::new(&log, 2, &config()).is_err(), "its memory has what the disk lacks");
}
