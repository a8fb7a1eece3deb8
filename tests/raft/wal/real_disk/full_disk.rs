//! A full file system: votes still find room, entries wait and continue by themselves when there is
//! room again, and no acknowledged write is lost, whatever happens meanwhile.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use raft_core::{HardState, Term, Write};
use raft_wal::{Completion, OpenError, Opened, Space, Wal, WalConfig};
use wal_tests::{LogModel, command_entry, configure, model_from_restored, node, wait_until};

use super::child::{config_for_directory, open_wal};
use super::loop_device::FileSystem;
use crate::scratch_dir;

const FILE_SYSTEM_BYTES: u64 = 16 << 20;
const SEGMENT_BYTES: u64 = 64 << 10;
/// An entry takes as much room as a vote: one sector. So if one finds no room, neither does the
/// other, except in the reserve for votes.
const ENTRY_BYTES: usize = 100;
const TIMEOUT: Duration = Duration::from_mins(1);
/// How often to check whether a write waits for room.
const POLL: Duration = Duration::from_millis(5);

pub(crate) fn run() {
    let cases = [(true, false), (false, false), (true, true), (false, true)];
    for (allocates, is_shared) in cases.into_iter().take(test_size::share(cases.len())) {
        run_on_new_fs(allocates, is_shared);
    }
}

fn run_on_new_fs(allocates: bool, is_shared: bool) {
    let dir = scratch_dir("full_disk");
    let mut file_system = FileSystem::create(&dir, FILE_SYSTEM_BYTES);
    let mounted = file_system.mount().to_owned();
    let config = configure(config_for_directory(&mounted.join("log"), allocates), |it| {
        it.segment_bytes = SEGMENT_BYTES;
    });
    let filler = mounted.join("filler");

    let mut node = Node::start(&config, is_shared);
    for _ in 0..2 {
        fill_disk(&filler);
        let waiting = node.write_until_blocked();
        // A shared log counts the wait before it shows the shortage.
        assert!(is_shared || node.wal.space() == Space::Low);
        wait_until("the shortage", || node.wal.space() == Space::Low);
        fs::remove_file(&filler).unwrap();
        // The log continues by itself.
        node.wait_for_ack(waiting);
        assert_eq!(node.wal.space(), Space::Ample);
        // It continues over several segments.
        (0..200).for_each(|_| node.write_and_wait());
    }
    // The log may refuse to start on a full disk, if it reports that and loses nothing.
    fill_disk(&filler);
    node.write_until_blocked();
    let acknowledged = node.stop_and_return_model();
    match open_wal(&config, is_shared, drop) {
        Ok(opened) => assert!(model_from_restored(&opened.restored) == acknowledged),
        Err(OpenError::Io { source, .. }) => assert_eq!(source.kind(), ErrorKind::StorageFull),
        Err(error) => panic!("{error}"),
    }
    fs::remove_file(&filler).unwrap();
    let mut node = Node::start(&config, is_shared);
    assert!(node.twin == acknowledged, "what was acknowledged before the disk was full is there");

    // The power goes while the disk is full and a write waits.
    fill_disk(&filler);
    node.write_until_blocked();
    file_system.power_switch().cut_power();
    let acknowledged = node.stop_and_return_model();
    file_system.unmount();
    file_system.mount();
    // The file was never synced, so the cut may have removed it.
    let _ = fs::remove_file(&filler);
    let node = Node::start(&config, is_shared);
    assert!(node.twin == acknowledged, "a write that waits for room is not there, all else is");
    drop(node);
    file_system.unmount();
    fs::remove_dir_all(&dir).unwrap();
}

/// Takes all free space.
fn fill_disk(filler: &Path) {
    let mut file = File::create(filler).unwrap();
    for bytes in [1 << 20, 64 << 10, 1 << 10] {
        let zeros = vec![0; bytes];
        let error = loop {
            // Only a sync certainly takes the space.
            if let Err(error) = file.write_all(&zeros).and_then(|()| file.sync_data()) {
                break error;
            }
        };
        assert_eq!(error.kind(), ErrorKind::StorageFull);
    }
}

/// A log with its writer.
struct Node {
    wal: Wal,
    completions: Receiver<Completion>,
    /// The expected content of the log after all submitted writes.
    twin: LogModel,
    submitted: u64,
    acknowledged: u64,
}

impl Node {
    fn start(config: &WalConfig, is_shared: bool) -> Self {
        let (tell, completions) = channel();
        let on_completion = move |completion| drop::<Result<_, _>>(tell.send(completion));
        let opened = open_wal(config, is_shared, on_completion).unwrap();
        let Opened { wal, restored, report, .. } = opened;
        assert!(report.damage.is_none(), "{report:?}");
        Self {
            wal,
            completions,
            twin: model_from_restored(&restored),
            submitted: 0,
            acknowledged: 0,
        }
    }

    /// Submits a vote in a new term and an entry of that term, at once.
    fn submit_vote_and_entry(&mut self) {
        let term = self.twin.hard_state.term.0 + 1;
        let state = HardState { term: Term(term), voted_for: Some(node(2)) };
        let entry = command_entry(self.twin.last_index() + 1, term, ENTRY_BYTES);
        for write in [
            Write::detached(Some(state), None, Vec::new()),
            Write::detached(None, None, vec![entry]),
        ] {
            self.twin.apply(&write);
            self.submitted += 1;
            self.wal.submit(write);
        }
    }

    /// Takes one completion; false if there is none within this time.
    fn receive_completion(&mut self, timeout: Duration) -> bool {
        match self.completions.recv_timeout(timeout) {
            Ok(Completion::Durable(_receipt)) => self.acknowledged += 1,
            Ok(other) => panic!("a full disk is no failure: {other:?}"),
            Err(_) => return false,
        }
        true
    }

    fn wait_for_ack(&mut self, write: u64) {
        let deadline = Instant::now() + TIMEOUT;
        while self.acknowledged < write {
            let left = deadline.saturating_duration_since(Instant::now());
            assert!(
                self.receive_completion(left),
                "{} of {write} are acknowledged",
                self.acknowledged
            );
        }
    }

    fn write_and_wait(&mut self) {
        self.submit_vote_and_entry();
        self.wait_for_ack(self.submitted);
    }

    /// Writes votes and entries until there is no room for an entry. The vote before it is still
    /// acknowledged. Returns the number of the waiting write.
    fn write_until_blocked(&mut self) -> u64 {
        let waits = self.wal.stats().waits_for_space;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            self.submit_vote_and_entry();
            // The vote must be acknowledged.
            self.wait_for_ack(self.submitted - 1);
            while !self.receive_completion(POLL) {
                if self.wal.stats().waits_for_space > waits {
                    return self.submitted;
                }
                assert!(Instant::now() < deadline, "neither acknowledged nor waiting");
            }
        }
    }

    /// Drops the waiting entry, and returns the log without it.
    fn stop_and_return_model(self) -> LogModel {
        let Self { wal, mut twin, submitted, acknowledged, .. } = self;
        assert_eq!(acknowledged + 1, submitted);
        assert!(wal.close().is_err(), "something was not done");
        twin.entries.pop();
        twin
    }
}
