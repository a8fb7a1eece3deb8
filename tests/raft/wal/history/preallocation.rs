//! Segments whose preparation beside the log is late or fails.

use std::assert_matches;
use std::io;
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;

use raft_core::Write;
use raft_wal::sim::SimDisk;
use raft_wal::{Completion, Opened, SEGMENT_BYTES_MIN, Space, Wal};
use wal_tests::hooks::{DiskHooks, HookedDisk};
use wal_tests::{TIMEOUT, command_entry, config, configure, wait_until};

/// The preparation of the first segment waits until the test decides its outcome.
struct BlockedPreallocation(Mutex<Receiver<io::Result<()>>>);

impl DiskHooks for BlockedPreallocation {
    fn create(&self) -> io::Result<()> {
        if thread::current().name() != Some("wal-spare") {
            return Ok(());
        }
        // Once the sender is dropped, everything succeeds at once.
        self.0.lock().unwrap().recv().unwrap_or(Ok(()))
    }
}

struct Fixture {
    disk: SimDisk,
    end: SyncSender<io::Result<()>>,
    wal: Wal,
    completions: Receiver<Completion>,
    last: u64,
}

impl Fixture {
    /// A log that has just begun its second segment, while the preparation of that segment is still
    /// running.
    fn new() -> Self {
        let disk = SimDisk::new(1);
        let (end, ends) = sync_channel(1);
        let slow = HookedDisk::wrap(&disk, Arc::new(BlockedPreallocation(Mutex::new(ends))));
        let (tell, completions) = channel();
        let tell = move |completion| drop(tell.send(completion));
        // The headers alone must not take half of the segment.
        let config = configure(config(), |it| it.segment_bytes = 4 * SEGMENT_BYTES_MIN);
        let Opened { wal, .. } = Wal::open_on(slow, config, tell).unwrap();
        let mut test = Self { disk, end, wal, completions, last: 0 };
        while test.segment_count() < 2 {
            test.append();
        }
        test
    }

    fn append(&mut self) {
        self.last += 1;
        self.wal.submit(Write::detached(None, None, vec![command_entry(self.last, 1, 900)]));
        let completion = self.completions.recv_timeout(TIMEOUT).unwrap();
        assert_matches!(completion, Completion::Durable(_));
    }

    fn segment_count(&self) -> usize {
        self.disk.names().iter().filter(|name| name.starts_with("segment-")).count()
    }
}

/// The log found room by itself meanwhile. While there seems to be no room, nobody writes commands,
/// so the segment does not become full enough to request the next one. The log must request it
/// anyway.
#[test]
fn disk_full_status_clears_after_late_preallocation_error() {
    let test = Fixture::new();
    test.end.send(Err(io::ErrorKind::StorageFull.into())).unwrap();
    wait_until("the shortage", || test.wal.space() == Space::Low);
    test.end.send(Ok(())).unwrap();
    wait_until("its end", || test.wal.space() == Space::Ample);
}

/// The late segment is kept for the next roll. A second one would remain until the next start.
#[test]
fn late_preallocated_segment_is_kept_for_next_roll() {
    let mut test = Fixture::new();
    // Fill more than half of the segment, but not all of it.
    (0..20).for_each(|_| test.append());
    assert_eq!(test.segment_count(), 2);
    let Fixture { disk, end, wal, .. } = test;
    drop(end);
    let preallocations = || disk.names().iter().filter(|name| name.starts_with("spare-")).count();
    // Closing cancels a preallocation whose thread has not taken it up yet.
    wait_until("the late segment", || preallocations() > 0);
    wal.close().unwrap();
    assert_eq!(preallocations(), 1, "{:?}", disk.names());
}
