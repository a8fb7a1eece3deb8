//! Power cuts: the log has every acknowledged write, in the order of submission, and only submitted
//! writes.

use std::fs::{self, File};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, sleep};
use std::time::Duration;

use raft_wal::RecoveryReport;
use test_size::{has_default_seeds, is_full, quick_or_full, run_seeds};
use wal_tests::{LogModel, Random, configure, model_from_restored};

use super::child::{ChildProcess, Plan, matching_write_count, open_wal};
use super::loop_device::FileSystem;
use crate::scratch_dir;

const FILE_SYSTEM_BYTES: u64 = 64 << 20;
/// A log is replaced after this many boots or bytes, because it is never compacted here.
const BOOTS_MAX: u64 = 12;
const LOG_BYTES_MAX: u64 = 16 << 20;
const SEGMENT_BYTES: [u64; 4] = [16 << 10, 64 << 10, 256 << 10, 1 << 20];

/// The effects of the cuts: a run without any proves nothing.
#[derive(Debug, Default)]
struct CutEffects {
    cuts: u64,
    /// The child had not opened its log yet.
    while_opening: u64,
    /// Recovery found a write that had reached the disk only in part.
    torn: u64,
    /// The newest segment had space that was allocated, but never written.
    in_allocated_space: u64,
    /// Submitted writes that were not acknowledged, and were lost.
    lost: u64,
    /// Writes that were recovered although they had not been acknowledged.
    unacknowledged: u64,
    acknowledged: u64,
    submitted: u64,
}

/// Each seed has a file system and a log of its own.
pub(crate) fn run() {
    let (dir, seen) = (scratch_dir("power_cuts"), Mutex::new(CutEffects::default()));
    run_seeds(quick_or_full(1, 5), |seed| {
        // One seed at a time, because the moments of the cuts are real time.
        let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
        let dir = dir.join(seed.to_string());
        fs::create_dir(&dir).unwrap();
        run_power_cuts_on_new_fs(&dir, seed, &mut seen);
        fs::remove_dir_all(&dir).unwrap();
    });
    let seen = seen.into_inner().unwrap();
    eprintln!("{seen:?}");
    // A few cuts can all fall between two writes.
    if is_full() && has_default_seeds() {
        assert!(seen.lost > 0, "no cut ever lost anything, so none was one: {seen:?}");
        assert!(seen.in_allocated_space > 0, "no cut hit an allocated segment: {seen:?}");
    }
    fs::remove_dir_all(&dir).unwrap();
}

/// Tests a new log through several boots that all end with a power cut.
fn run_power_cuts_on_new_fs(dir: &Path, seed: u64, seen: &mut CutEffects) {
    let random = &mut Random(seed);
    let mut file_system = FileSystem::create(dir, FILE_SYSTEM_BYTES);
    let segment_bytes = SEGMENT_BYTES[(seed % 4) as usize];
    let is_shared = seed % 3 == 2;
    let mut log = LogModel::default();
    let mut mounted = file_system.mount().to_owned();
    for cut in 1..=quick_or_full(2, BOOTS_MAX) {
        let plan = Plan {
            dir: mounted.join("log"),
            is_shared,
            seed: random.next(),
            segment_bytes,
            burst_max: [1, 8, 64, 64][random.below(4) as usize],
            writes: u64::MAX,
        };
        let moment = CutTiming::random(random);
        let mut child = ChildProcess::start(&plan, &[]);
        let switch = file_system.power_switch();
        let flusher = moment.flushing.then(|| Flusher::start(&plan.dir));
        if let Some(acknowledged) = moment.acknowledged {
            child.wait_for_acks(acknowledged);
            child.wait_for_submission();
        }
        sleep(moment.delay);
        switch.cut_power();
        drop(flusher);
        let said = child.kill();
        file_system.unmount();
        mounted = file_system.mount().to_owned();

        let is_allocated = newest_segment(&plan.dir).is_some_and(|it| has_unwritten_space(&it));
        seen.in_allocated_space += u64::from(is_allocated);
        let context = || format!("cut {cut}: {plan:?} {moment:?} {said:?}");
        let (restored, report) = recover_copy(&plan, &dir.join("copy"), &context);
        let Some(number) = matching_write_count(plan.seed, &log, &said, &restored) else {
            let (term, entries) = (restored.hard_state.term, restored.entries.len());
            panic!("{}: restored {entries} entries, {term}, {report:?}", context());
        };
        seen.cuts += 1;
        seen.while_opening += u64::from(!said.opened);
        seen.torn += u64::from(report.torn_bytes > 0);
        seen.lost += u64::from(number < said.submitted);
        seen.unacknowledged += u64::from(number > said.acknowledged);
        seen.acknowledged += said.acknowledged;
        seen.submitted += said.submitted;
        log = restored;
        if used_bytes(&plan.dir) > LOG_BYTES_MAX {
            break;
        }
    }
    file_system.unmount();
}

fn used_bytes(log: &Path) -> u64 {
    fs::read_dir(log)
        .into_iter()
        .flatten()
        .map(|file| file.unwrap().metadata().unwrap().len())
        .sum()
}

/// The moment of a power cut.
#[derive(Debug)]
struct CutTiming {
    /// The delay counts from the first submission after this many acknowledgements; with `None`,
    /// from the start of the child.
    acknowledged: Option<u64>,
    delay: Duration,
    /// Whether the system writes out pages meanwhile.
    flushing: bool,
}

impl CutTiming {
    fn random(random: &mut Random) -> Self {
        // A start takes some milliseconds, a write some hundred microseconds.
        let (acknowledged, micros) = match random.below(5) {
            0 => (None, 20_000),
            1 => (Some(random.below(300)), 5000),
            2 => (Some(random.below(3)), 600),
            _ => (Some(random.below(300)), 600),
        };
        let delay = Duration::from_micros(random.below(micros));
        Self { acknowledged, delay, flushing: random.one_in(2) }
    }
}

/// Writes out dirty pages all the time, even in the middle of a write. The system does that only
/// every few seconds. This is what tears writes.
struct Flusher {
    stop: Arc<AtomicBool>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Flusher {
    fn start(log: &Path) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (stopped, log) = (Arc::clone(&stop), log.to_owned());
        let flush = move || {
            while !stopped.load(Ordering::Relaxed) {
                flush_newest_segment(&log);
            }
        };
        Self { stop, thread: Some(thread::spawn(flush)) }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().unwrap().join().unwrap();
    }
}

/// Starts writing out the dirty pages of the newest segment, without waiting for it.
fn flush_newest_segment(log: &Path) {
    const TIMES: u32 = 50;
    match newest_segment(log) {
        Some(file) => (0..TIMES).for_each(|_| start_writeback(&file)),
        None => sleep(Duration::from_micros(100)),
    }
}

fn newest_segment(log: &Path) -> Option<File> {
    let names =
        fs::read_dir(log).ok()?.filter_map(|file| file.ok()?.file_name().into_string().ok());
    File::open(log.join(names.filter(|name| name.contains("segment-")).max()?)).ok()
}

/// ext4 reports such space as a hole, until it is read.
fn has_unwritten_space(file: &File) -> bool {
    rustix::fs::seek(file, rustix::fs::SeekFrom::Hole(0)).unwrap() < file.metadata().unwrap().len()
}

#[cfg(target_os = "linux")]
fn start_writeback(file: &File) {
    // It fails when the power is off.
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
}

#[cfg(not(target_os = "linux"))]
fn start_writeback(_: &File) {
    unreachable!("power cuts are skipped on other systems");
}

/// Recovers a copy. The next child recovers the original, and a cut may interrupt that too.
fn recover_copy(
    plan: &Plan,
    copy: &Path,
    context: &dyn Fn() -> String,
) -> (LogModel, RecoveryReport) {
    let _ = fs::remove_dir_all(copy);
    fs::create_dir(copy).unwrap();
    if let Ok(files) = fs::read_dir(&plan.dir) {
        for file in files {
            let file = file.unwrap();
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
    }
    let config = configure(plan.wal_config(), |it| it.dir = copy.to_owned());
    let opened = open_wal(&config, plan.is_shared, drop);
    let opened = opened.unwrap_or_else(|error| panic!("{}: {error}", context()));
    let RecoveryReport { damage, degraded, snapshots_damaged, .. } = &opened.report;
    // A power cut damages nothing that was durable.
    assert!(damage.is_none() && !degraded && *snapshots_damaged == 0, "{}", context());
    (model_from_restored(&opened.restored), opened.report)
}
