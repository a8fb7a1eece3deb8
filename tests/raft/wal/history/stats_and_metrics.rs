//! Tests how writes share syncs, and the counts and metrics of a log.

use std::assert_matches;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use metrics::{
    Counter, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use raft_core::{HardState, LogBase, LogIndex, LogPosition, Term, Write};
use raft_wal::sim::{Corruption, Fault, FaultRule, SimDisk};
use raft_wal::{Completion, Disk, Opened, Repair, Space, Wal, WalConfig, WalError, WalStats};
use wal_tests::history::newest_snapshot;
use wal_tests::hooks::{DiskHooks, HookedDisk};
use wal_tests::recording::RecordingDisk;
use wal_tests::{TIMEOUT, command_entry, config, configure, members, wait_until};

/// An entry; all have the same size.
fn entry_write(index: u64) -> Write {
    Write::detached(None, None, vec![command_entry(index, 1, 300)])
}

/// The counts of a log that acknowledges one write, and then finds this many in its queue.
fn stats_after_queueing(config: WalConfig, queued: u64) -> WalStats {
    let (done, completions) = channel();
    let (open_gate, gate) = channel::<()>();
    let mut held_up = false;
    let tell = move |completion| {
        if !std::mem::replace(&mut held_up, true) {
            gate.recv_timeout(TIMEOUT).ok();
        }
        drop(done.send(completion));
    };
    let disk = Arc::new(SimDisk::new(1));
    let Opened { wal, .. } = Wal::open_on(disk, config, tell).unwrap();
    wal.submit(entry_write(1));
    // A write is counted before it is acknowledged.
    let deadline = Instant::now() + TIMEOUT;
    while wal.stats().writes == 0 {
        assert!(Instant::now() < deadline, "it is not written");
        std::thread::yield_now();
    }
    (2..=queued + 1).for_each(|index| wal.submit(entry_write(index)));
    open_gate.send(()).unwrap();
    for _ in 0..=queued {
        let completion = completions.recv_timeout(TIMEOUT).unwrap();
        assert_matches!(completion, Completion::Durable(_));
    }
    let stats = wal.stats();
    wal.close().unwrap();
    stats
}

/// A batch has as many writes as its limits allow, and not one more.
#[test]
fn batch_fills_exactly_to_configured_limits() {
    let WalStats { batches, writes, entries, bytes, .. } = stats_after_queueing(config(), 0);
    assert_eq!((batches, writes, entries), (1, 1, 1));
    let stats = stats_after_queueing(config(), 6);
    assert_eq!((stats.batches, stats.writes, stats.entries), (2, 7, 7));
    assert_eq!(stats.bytes, 7 * bytes, "all are of the same size");
    // The limit allows three of the six writes in a batch, or just fewer than three.
    for (batch_bytes, batches) in [(3 * bytes, 2), (3 * bytes - 1, 3), (1, 6)] {
        let config = configure(config(), |it| it.batch_bytes = batch_bytes);
        assert_eq!(stats_after_queueing(config, 6).batches, 1 + batches, "{batch_bytes} bytes");
    }
    // Each write counts as an entry, and possibly a vote, a truncation and a snapshot.
    for (batch_records, batches) in [(12, 2), (11, 3), (1, 6)] {
        let config = configure(config(), |it| it.batch_records = batch_records);
        assert_eq!(stats_after_queueing(config, 6).batches, 1 + batches, "{batch_records} records");
    }
}

/// If there were no room for the entries, the vote could go first. But here the disk fails for
/// another reason, and the log does not retry.
#[test]
fn io_error_is_not_handled_as_full_disk() {
    let disk = SimDisk::new(1);
    let (done, completions) = channel();
    let (open_gate, gate) = channel::<()>();
    let tell = move |completion| {
        drop(done.send(completion));
        gate.recv_timeout(TIMEOUT).ok();
    };
    let watched = RecordingDisk::wrap(&disk);
    // A mark that became due at the gate would be the write that fails.
    let config = configure(config(), |it| it.sync_marker_after = 100 * TIMEOUT);
    let Opened { wal, .. } = Wal::open_on(watched.clone(), config, tell).unwrap();
    wal.submit(entry_write(1));
    expect_durable(&completions);
    watched.take_operations();
    disk.add_fault(FaultRule::new(Fault::Error).files("segment-").always());
    let vote = HardState { term: Term(2), voted_for: None };
    wal.submit(Write::detached(Some(vote), None, Vec::new()));
    wal.submit(entry_write(2));
    drop(open_gate);
    let told = completions.recv_timeout(TIMEOUT).unwrap();
    assert_matches!(told, Completion::Failed(WalError::Disk { .. }));
    assert_matches!(wal.close(), Err(WalError::Poisoned));
    assert!(completions.recv().is_err(), "it was told already");
    // The log tried once to write both.
    let mut done = watched.take_operations();
    done.retain(|operation| !operation.contains("spare"));
    assert_eq!(done, ["write 1024 at 9216 of segment 1"]);
}

/// All recorded values, in order.
#[derive(Default)]
struct Values(Mutex<Vec<f64>>);

impl HistogramFn for Values {
    fn record(&self, value: f64) {
        self.0.lock().unwrap().push(value);
    }
}

impl GaugeFn for Values {
    fn increment(&self, _: f64) {
        unreachable!("it is set");
    }

    fn decrement(&self, _: f64) {
        unreachable!("it is set");
    }

    fn set(&self, value: f64) {
        self.0.lock().unwrap().push(value);
    }
}

/// A recorder that stores all metrics.
#[derive(Default)]
struct Collector {
    described: Mutex<Vec<String>>,
    counters: Mutex<BTreeMap<String, Arc<AtomicU64>>>,
    gauges: Mutex<BTreeMap<String, Arc<Values>>>,
    histograms: Mutex<BTreeMap<String, Arc<Values>>>,
}

impl Collector {
    fn counter(&self, name: &str) -> u64 {
        self.counters.lock().unwrap()[name].load(Ordering::Relaxed)
    }

    fn gauge(&self, name: &str) -> Vec<f64> {
        self.gauges.lock().unwrap()[name].0.lock().unwrap().clone()
    }

    fn histogram(&self, name: &str) -> Vec<f64> {
        self.histograms.lock().unwrap()[name].0.lock().unwrap().clone()
    }

    fn describe(&self, name: &KeyName) {
        self.described.lock().unwrap().push(name.as_str().to_owned());
    }
}

impl Recorder for Collector {
    fn describe_counter(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        self.describe(&name);
    }

    fn describe_gauge(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        self.describe(&name);
    }

    fn describe_histogram(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        self.describe(&name);
    }

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let mut counters = self.counters.lock().unwrap();
        Counter::from_arc(counters.entry(key.name().to_owned()).or_default().clone())
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        let mut gauges = self.gauges.lock().unwrap();
        Gauge::from_arc(gauges.entry(key.name().to_owned()).or_default().clone())
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        let mut histograms = self.histograms.lock().unwrap();
        Histogram::from_arc(histograms.entry(key.name().to_owned()).or_default().clone())
    }
}

/// A log whose metrics this test collects.
fn open_with(
    disk: Arc<dyn Disk>,
    config: WalConfig,
    tell: impl FnMut(Completion) + Send + 'static,
) -> (Collector, Wal) {
    let collector = Collector::default();
    let opened =
        metrics::with_local_recorder(&collector, || Wal::open_on(disk, config, tell)).unwrap();
    (collector, opened.wal)
}

fn open(disk: &SimDisk, config: WalConfig) -> (Collector, Wal, Receiver<Completion>) {
    let (done, completions) = channel();
    let disk = Arc::new(disk.for_this_boot());
    let (collector, wal) = open_with(disk, config, move |it| drop(done.send(it)));
    (collector, wal, completions)
}

fn expect_durable(completions: &Receiver<Completion>) {
    let completion = completions.recv_timeout(TIMEOUT).unwrap();
    assert_matches!(completion, Completion::Durable(_));
}

#[test]
fn metrics_exist_at_start_and_count_syncs() {
    let (collector, wal, completions) = open(&SimDisk::new(1), config());
    let mut names: Vec<String> = collector.counters.lock().unwrap().keys().cloned().collect();
    names.extend(collector.gauges.lock().unwrap().keys().cloned());
    names.extend(collector.histograms.lock().unwrap().keys().cloned());
    names.sort_unstable();
    let expected = [
        "wal_batch_entries",
        "wal_damages_total",
        "wal_repairs_total",
        "wal_scrubbed_bytes_total",
        "wal_space_low",
        "wal_sync_seconds",
    ];
    assert_eq!(names, expected);
    let mut described = collector.described.lock().unwrap().clone();
    described.sort_unstable();
    assert_eq!(described, expected);
    assert_eq!(collector.gauge("wal_space_low"), [0.0]);
    wal.submit(Write::detached(None, None, vec![command_entry(1, 1, 10), command_entry(2, 1, 10)]));
    expect_durable(&completions);
    wal.submit(entry_write(3));
    expect_durable(&completions);
    assert_eq!(collector.histogram("wal_batch_entries"), [2.0, 1.0]);
    let took: f64 = collector.histogram("wal_sync_seconds").iter().sum();
    assert!((took - wal.stats().total_sync.as_secs_f64()).abs() < 1e-6, "{took}");
}

/// Reports when the preparation of a segment begins, and waits for its outcome.
struct BlockedPreallocation {
    begun: SyncSender<()>,
    end: Mutex<Receiver<io::Result<()>>>,
}

impl DiskHooks for BlockedPreallocation {
    fn create(&self) -> io::Result<()> {
        if std::thread::current().name() != Some("wal-spare") {
            return Ok(());
        }
        self.begun.send(()).ok();
        self.end.lock().unwrap().recv_timeout(TIMEOUT).unwrap_or(Ok(()))
    }
}

/// The log reports it only once, however often there is no room.
#[test]
fn disk_full_gauge_changes_once_per_transition() {
    let ((begun, begins), (end, ends)) = (sync_channel(9), channel());
    let disk = HookedDisk::wrap(
        &SimDisk::new(1),
        Arc::new(BlockedPreallocation { begun, end: Mutex::new(ends) }),
    );
    let (done, completions) = channel();
    let tell = move |it| drop(done.send(it));
    let (collector, wal) = open_with(disk, config(), tell);
    wal.submit(entry_write(1));
    expect_durable(&completions);
    let told = |expected: &[f64]| {
        wait_until("what is told", || collector.gauge("wal_space_low").len() >= expected.len());
        assert_eq!(collector.gauge("wal_space_low"), expected);
    };
    told(&[0.0]);
    for _ in 0..2 {
        begins.recv_timeout(TIMEOUT).unwrap();
        end.send(Err(io::ErrorKind::StorageFull.into())).unwrap();
        told(&[0.0, 1.0]);
        assert_eq!(wal.space(), Space::Low);
    }
    // The log asks again after the last answer.
    begins.recv_timeout(TIMEOUT).unwrap();
    told(&[0.0, 1.0]);
    end.send(Ok(())).unwrap();
    told(&[0.0, 1.0, 0.0]);
    assert_eq!(wal.space(), Space::Ample);
    // Write into the next segment, and the one after it.
    drop(end);
    for index in 2..20 {
        wal.submit(entry_write(index));
        expect_durable(&completions);
    }
    wal.close().unwrap();
    told(&[0.0, 1.0, 0.0]);
}

/// Damages the last sealed segment. During its repair the scrub checks the first one.
#[test]
fn damage_and_repair_are_counted() {
    const LAST: u64 = 100;
    let disk = SimDisk::new(1);
    let often = configure(config(), |it| it.scrub_interval = Duration::from_millis(1));
    let (open_gate, gate) = channel::<()>();
    let (done, completions) = channel();
    // After each completion the writer waits for the test.
    let tell = move |completion| {
        drop(done.send(completion));
        gate.recv_timeout(TIMEOUT).ok();
    };
    let (collector, wal) = open_with(Arc::new(disk.for_this_boot()), often, tell);
    // This must be dropped before the log, which waits for it.
    let open_gate = open_gate;
    // If there is nothing to check yet, the log tries again later.
    let opened = Instant::now();
    wait_until("the first time", || opened.elapsed() > Duration::from_millis(2));
    for index in 1..=LAST {
        wal.submit(entry_write(index));
        expect_durable(&completions);
        if index < LAST {
            open_gate.send(()).unwrap();
        }
    }
    let same = |damages, repairs| {
        let stats = wal.stats();
        assert_eq!((stats.damages, stats.repairs), (damages, repairs));
        assert_eq!(collector.counter("wal_damages_total"), damages);
        assert_eq!(collector.counter("wal_repairs_total"), repairs);
        let scrubbed = stats.scrubbed_bytes;
        assert_eq!(collector.counter("wal_scrubbed_bytes_total"), scrubbed);
        assert_eq!(scrubbed % config().segment_bytes, 0, "segments are read as a whole");
        scrubbed
    };
    same(0, 0);
    let mut segments = disk.names();
    segments.retain(|name| name.starts_with("segment-"));
    segments.sort_by_key(|name| name[name.len().saturating_sub(20)..].to_owned());
    let damaged = &segments[segments.len() - 2];
    assert!(disk.corrupt(damaged, &Corruption::FlipBit { at: 9000, bit: 3 }));
    open_gate.send(()).unwrap();
    let found = completions.recv_timeout(TIMEOUT).unwrap();
    let Completion::Damaged(Repair::Entries { after }) = found else { panic!("{found:?}") };
    assert!(same(1, 0) > 0);
    wal.rewrite((after.0 + 1..=LAST).map(|index| command_entry(index, 1, 300)).collect());
    wal.submit(entry_write(LAST + 1));
    open_gate.send(()).unwrap();
    expect_durable(&completions);
    same(1, 1);
    assert!(!disk.names().contains(damaged));
    drop(open_gate);
    wal.close().unwrap();
    assert!(completions.recv().is_err(), "it was told once");
}

#[test]
fn rewrite_after_damaged_snapshot_counts_no_repair() {
    let disk = SimDisk::new(1);
    let often = configure(config(), |it| it.scrub_interval = Duration::from_millis(1));
    let (_, wal, completions) = open(&disk, often);
    wal.submit(entry_write(1));
    expect_durable(&completions);
    let position = LogPosition::new(Term(1), LogIndex(1));
    let base = LogBase { position, ..LogBase::initial(members(&[1, 2, 3])) };
    let mut snapshot = wal.snapshots().create(base).unwrap();
    snapshot.write(&[7; 1000]).unwrap();
    snapshot.finish().unwrap();
    assert!(disk.corrupt(&newest_snapshot(&disk), &Corruption::FlipBit { at: 600, bit: 1 }));
    let found = completions.recv_timeout(TIMEOUT).unwrap();
    assert_matches!(found, Completion::Damaged(Repair::Snapshot));

    let (done, rewritten) = channel();
    wal.rewrite_then(vec![command_entry(1, 1, 300)], move |outcome| drop(done.send(outcome)));
    rewritten.recv_timeout(TIMEOUT).unwrap().unwrap();
    assert_eq!(wal.stats().repairs, 0);
    wal.close().unwrap();
}

/// An idle log marks its end, so that recovery can distinguish damage there from a torn write.
#[test]
fn idle_log_writes_sync_marker() {
    let watched = RecordingDisk::wrap(&SimDisk::new(1));
    let (done, completions) = channel();
    let config = configure(config(), |it| it.sync_marker_after = Duration::from_millis(1));
    let tell = move |completion| drop(done.send(completion));
    let Opened { wal, .. } = Wal::open_on(watched.clone(), config, tell).unwrap();
    watched.take_operations();
    wal.submit(entry_write(1));
    expect_durable(&completions);
    let seen = Mutex::new(Vec::new());
    wait_until("a mark", || {
        let mut seen = seen.lock().unwrap();
        seen.append(&mut watched.take_operations());
        // The preparation of segments runs beside it.
        seen.retain(|operation| !operation.contains("spare"));
        seen.len() == 4
    });
    wal.close().unwrap();
    let expected = [
        "write 512 at 8704 of segment 1",
        "sync segment 1",
        "write 512 at 9216 of segment 1",
        "sync segment 1",
    ];
    assert_eq!(*seen.lock().unwrap(), expected);
    let mut later = watched.take_operations();
    later.retain(|operation| !operation.contains("spare"));
    assert_eq!(later, [""; 0], "once is enough");
}
