//! Real files that are deleted, moved or replaced while their log is open.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, channel};

use raft_core::{Entry, GroupId, LogBase, LogIndex, LogPosition, Payload, Term, Timestamp, Write};
use raft_wal::{Completion, SharedDisk, Wal, WalError};
use tempfile::TempDir;

use crate::support::{PATIENCE, config, members, with};

/// A log with several segments and a snapshot.
struct Running {
    wal: Wal,
    completions: Receiver<Completion>,
    last: u64,
    dir: PathBuf,
    _shared: Option<SharedDisk>,
    _parent: TempDir,
}

impl Running {
    fn start(is_shared: bool) -> Self {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("log");
        let config = with(config(), |it| it.dir.clone_from(&dir));
        let (tell, completions) = channel();
        let tell = move |completion| drop(tell.send(completion));
        let shared = is_shared.then(|| SharedDisk::open(&dir).unwrap());
        let opened = match &shared {
            Some(shared) => Wal::open_on(shared.group(GroupId(0)).unwrap(), config, tell),
            None => Wal::open(config, tell),
        };
        let wal = opened.unwrap().wal;
        let mut running = Self { wal, completions, last: 0, dir, _shared: shared, _parent: parent };
        while files(&running.dir, "segment-").len() < 2 {
            assert!(matches!(running.write(), Completion::Durable(_)));
        }
        let position = LogPosition::new(Term(0), LogIndex(1));
        let base = LogBase { position, ..LogBase::initial(members(&[1, 2, 3])) };
        running.wal.snapshots().create(base).unwrap().finish().unwrap();
        running
    }

    fn write(&mut self) -> Completion {
        self.last += 1;
        let payload = Payload::Command(vec![7; 3000].into());
        let (index, term, timestamp) = (LogIndex(self.last), Term(0), Timestamp(0));
        let entry = Entry { index, term, timestamp, payload };
        self.wal.submit(Write::detached(None, None, vec![entry]));
        self.completions.recv_timeout(PATIENCE).unwrap()
    }
}

fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(Result::unwrap);
    let chosen = all.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
    let mut paths: Vec<_> = chosen.map(|file| file.path()).collect();
    paths.sort();
    paths
}

fn move_away(dir: &Path) {
    fs::rename(dir, dir.with_extension("old")).unwrap();
}

fn replace_by_empty(dir: &Path) {
    move_away(dir);
    fs::create_dir(dir).unwrap();
}

fn replace_by_copy(dir: &Path) {
    replace_by_empty(dir);
    for file in files(&dir.with_extension("old"), "") {
        fs::copy(&file, dir.join(file.file_name().unwrap())).unwrap();
    }
}

type Harm = (&'static str, fn(&Path));

/// Whatever takes the current segment away.
const OF_CURRENT_SEGMENT: [Harm; 5] = [
    ("deleted", |dir| fs::remove_dir_all(dir).unwrap()),
    ("moved", move_away),
    ("replaced by an empty one", replace_by_empty),
    ("replaced by a copy", replace_by_copy),
    ("current segment", |dir| fs::remove_file(files(dir, "segment-").last().unwrap()).unwrap()),
];

const OF_OTHER_FILES: [Harm; 3] = [
    ("sealed segment", |dir| fs::remove_file(&files(dir, "segment-")[0]).unwrap()),
    ("snapshot", |dir| fs::remove_file(&files(dir, "snapshot-")[0]).unwrap()),
    ("identity", |dir| fs::remove_file(dir.join("IDENTITY")).unwrap()),
];

const JOURNAL: Harm = ("journal", |dir| fs::remove_file(dir.join("JOURNAL")).unwrap());

fn assert_missing(what: &str, completion: &Completion) {
    let is_missing = matches!(completion, Completion::Failed(WalError::Missing { .. }));
    assert!(is_missing, "{what}: {completion:?}");
}

#[test]
fn write_after_loss_of_its_file_is_not_acknowledged() {
    let both = OF_CURRENT_SEGMENT.into_iter().flat_map(|harm| [(harm, false), (harm, true)]);
    for ((what, harm), is_shared) in both.chain([(JOURNAL, true)]) {
        let mut running = Running::start(is_shared);
        harm(&running.dir);
        assert_missing(what, &running.write());
    }
}

#[test]
fn idle_log_without_one_of_its_files_fails() {
    let harmed = OF_CURRENT_SEGMENT.into_iter().chain(OF_OTHER_FILES).map(|(what, harm)| {
        let running = Running::start(false);
        harm(&running.dir);
        (what, running)
    });
    for (what, running) in harmed.collect::<Vec<_>>() {
        assert_missing(what, &running.completions.recv_timeout(PATIENCE).unwrap());
    }
}

#[test]
fn snapshot_in_deleted_directory_reports_missing_file() {
    let running = Running::start(false);
    fs::remove_dir_all(&running.dir).unwrap();
    let created = running.wal.snapshots().create(LogBase::initial(members(&[1])));
    assert!(matches!(created, Err(WalError::Missing { .. })));
}
