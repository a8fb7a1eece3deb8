//! Real files that are deleted, moved or replaced while their log is open.

use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, channel};

use raft_core::{
    Entry, GroupId, LogBase, LogIndex, LogPosition, Payload, Snapshot, Term, Timestamp, Write,
};
use raft_wal::internal::SharedDisk;
use raft_wal::{Completion, Wal, WalError};
use tempfile::TempDir;
use wal_tests::{TIMEOUT, config, configure, members, wait_until};

/// A log with several segments and a snapshot.
struct RunningWal {
    wal: Wal,
    completions: Receiver<Completion>,
    last: u64,
    dir: PathBuf,
    _shared: Option<SharedDisk>,
    _parent: TempDir,
}

impl RunningWal {
    fn start(is_shared: bool) -> Self {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("log");
        let config = configure(config(), |it| it.dir.clone_from(&dir));
        let (tell, completions) = channel();
        let tell = move |completion| drop(tell.send(completion));
        let shared = is_shared.then(|| SharedDisk::open(&dir).unwrap());
        let opened = match &shared {
            Some(shared) => Wal::open_on(shared.group(GroupId(0)).unwrap(), config, tell),
            None => Wal::open(config, tell),
        };
        let wal = opened.unwrap().wal;
        let mut running = Self { wal, completions, last: 0, dir, _shared: shared, _parent: parent };
        while files_with_prefix(&running.dir, "segment-").len() < 3 {
            assert_matches!(running.append_and_wait(), Completion::Durable(_));
        }
        running.take_snapshot(1);
        running
    }

    fn take_snapshot(&self, index: u64) -> Snapshot {
        let position = LogPosition::new(Term(0), LogIndex(index));
        let base = LogBase { position, ..LogBase::initial(members(&[1, 2, 3])) };
        self.wal.snapshots().create(base).unwrap().finish().unwrap()
    }

    /// Writes until a segment begins, at which the log looks for all its files.
    fn fill_segment(&mut self) {
        let before = files_with_prefix(&self.dir, "segment-").pop();
        while files_with_prefix(&self.dir, "segment-").pop() == before {
            let completion = self.append_and_wait();
            assert_matches!(completion, Completion::Durable(_));
        }
    }

    fn append_and_wait(&mut self) -> Completion {
        self.last += 1;
        let payload = Payload::Command(vec![7; 3000].into());
        let (index, term, timestamp) = (LogIndex(self.last), Term(0), Timestamp(0));
        let entry = Entry { index, term, timestamp, payload };
        self.wal.submit(Write::detached(None, None, vec![entry]));
        self.completions.recv_timeout(TIMEOUT).unwrap()
    }
}

fn files_with_prefix(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(Result::unwrap);
    let chosen = all.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
    let mut paths: Vec<_> = chosen.map(|file| file.path()).collect();
    paths.sort();
    paths
}

/// The log may create its preallocated segment meanwhile, which makes one attempt fail.
fn delete_directory(dir: &Path) {
    wait_until("the directory is deleted", || fs::remove_dir_all(dir).is_ok());
}

fn move_directory_away(dir: &Path) {
    fs::rename(dir, dir.with_extension("old")).unwrap();
}

fn replace_with_empty_directory(dir: &Path) {
    move_directory_away(dir);
    fs::create_dir(dir).unwrap();
}

fn replace_with_directory_copy(dir: &Path) {
    replace_with_empty_directory(dir);
    for file in files_with_prefix(&dir.with_extension("old"), "") {
        fs::copy(&file, dir.join(file.file_name().unwrap())).unwrap();
    }
}

type FileFault = (&'static str, fn(&Path));

/// Whatever takes the current segment away.
const OF_CURRENT_SEGMENT: [FileFault; 5] = [
    ("deleted", delete_directory),
    ("moved", move_directory_away),
    ("replaced by an empty one", replace_with_empty_directory),
    ("replaced by a copy", replace_with_directory_copy),
    ("current segment", |dir| {
        fs::remove_file(files_with_prefix(dir, "segment-").last().unwrap()).unwrap();
    }),
];

const OF_OTHER_FILES: [FileFault; 3] = [
    // The snapshot may replace the first one.
    ("sealed segment", |dir| fs::remove_file(&files_with_prefix(dir, "segment-")[1]).unwrap()),
    ("snapshot", |dir| fs::remove_file(&files_with_prefix(dir, "snapshot-")[0]).unwrap()),
    ("identity", |dir| fs::remove_file(dir.join("IDENTITY")).unwrap()),
];

const JOURNAL: FileFault = ("journal", |dir| fs::remove_file(dir.join("JOURNAL")).unwrap());

fn assert_missing_file_error(what: &str, completion: &Completion) {
    let is_missing = matches!(completion, Completion::Failed(WalError::Missing { .. }));
    assert!(is_missing, "{what}: {completion:?}");
}

#[test]
fn write_after_file_loss_is_not_acknowledged() {
    let both = OF_CURRENT_SEGMENT.into_iter().flat_map(|harm| [(harm, false), (harm, true)]);
    for ((what, harm), is_shared) in both.chain([(JOURNAL, true)]) {
        let mut running = RunningWal::start(is_shared);
        harm(&running.dir);
        assert_missing_file_error(what, &running.append_and_wait());
    }
}

#[test]
fn idle_log_fails_on_missing_file() {
    let harmed = OF_CURRENT_SEGMENT.into_iter().chain(OF_OTHER_FILES).map(|(what, harm)| {
        let running = RunningWal::start(false);
        harm(&running.dir);
        (what, running)
    });
    for (what, running) in harmed.collect::<Vec<_>>() {
        assert_missing_file_error(what, &running.completions.recv_timeout(TIMEOUT).unwrap());
    }
}

#[test]
fn snapshot_in_deleted_directory_reports_missing_file() {
    let running = RunningWal::start(false);
    delete_directory(&running.dir);
    let created = running.wal.snapshots().create(LogBase::initial(members(&[1])));
    assert!(matches!(created, Err(WalError::Missing { .. })));
}

#[test]
fn missing_files_covered_by_snapshot_are_tolerated() {
    let mut running = RunningWal::start(false);
    let newest = running.take_snapshot(running.last);
    for prefix in ["snapshot-", "segment-"] {
        fs::remove_file(&files_with_prefix(&running.dir, prefix)[0]).unwrap();
    }
    running.fill_segment();
    running.wal.close().unwrap();

    let config = configure(config(), |it| it.dir.clone_from(&running.dir));
    let opened = Wal::open(config, drop).unwrap();
    assert!(!opened.report.degraded);
    assert_eq!(opened.restored.snapshot, Some(newest));
    assert_eq!(opened.restored.entries.last().unwrap().index, LogIndex(running.last));
}

#[test]
fn missing_older_snapshot_is_not_served() {
    let running = RunningWal::start(false);
    let older = running.wal.snapshots().held().remove(0);
    let newest = running.take_snapshot(running.last);
    fs::remove_file(&files_with_prefix(&running.dir, "snapshot-")[0]).unwrap();
    assert!(running.wal.snapshots().open(older.id()).unwrap().is_none());
    assert_eq!(running.wal.snapshots().held(), [newest]);
}

#[test]
fn snapshotting_continues_after_old_snapshot_is_deleted() {
    for is_shared in [false, true] {
        let mut running = RunningWal::start(is_shared);
        running.take_snapshot(running.last);
        running.append_and_wait();
        fs::remove_file(&files_with_prefix(&running.dir, "snapshot-")[0]).unwrap();
        running.take_snapshot(running.last);
        running.fill_segment();
        assert_eq!(files_with_prefix(&running.dir, "snapshot-").len(), 2);
    }
}

#[test]
fn missing_snapshot_temp_file_reports_disk_failure() {
    let running = RunningWal::start(false);
    let writer = running.wal.snapshots().create(LogBase::initial(members(&[1]))).unwrap();
    fs::remove_file(&files_with_prefix(&running.dir, "incomplete-")[0]).unwrap();
    let finished = writer.finish();
    assert_matches!(finished, Err(WalError::Disk { .. }));
}

#[test]
fn directory_move_during_snapshot_reports_missing_file() {
    let running = RunningWal::start(false);
    let writer = running.wal.snapshots().create(LogBase::initial(members(&[1]))).unwrap();
    move_directory_away(&running.dir);
    let finished = writer.finish();
    assert_matches!(finished, Err(WalError::Missing { .. }));
}
