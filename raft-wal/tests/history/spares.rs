//! Segments whose preparation beside the log is late or fails.

use std::io;
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::support::between::{Between, Meddler};
use crate::support::{PATIENCE, command, config, wait_until, with};
use raft_core::Write;
use raft_wal::sim::SimDisk;
use raft_wal::{Completion, Opened, SEGMENT_BYTES_MIN, Space, Wal};

/// The preparation of the first segment waits until the test decides its outcome.
struct Slow(Mutex<Receiver<io::Result<()>>>);

impl Meddler for Slow {
    fn create(&self) -> io::Result<()> {
        if thread::current().name() != Some("wal-spare") {
            return Ok(());
        }
        // Once the sender is dropped, everything succeeds at once.
        self.0.lock().unwrap().recv().unwrap_or(Ok(()))
    }
}

struct Test {
    disk: SimDisk,
    end: SyncSender<io::Result<()>>,
    wal: Wal,
    completions: Receiver<Completion>,
    last: u64,
}

impl Test {
    /// A log that has just begun its second segment, while the preparation of that segment is still
    /// running.
    fn new() -> Self {
        let disk = SimDisk::new(1);
        let (end, ends) = sync_channel(1);
        let slow = Between::on(&disk, Arc::new(Slow(Mutex::new(ends))));
        let (tell, completions) = channel();
        let tell = move |completion| drop(tell.send(completion));
        // The headers alone must not take half of the segment.
        let config = with(config(), |it| it.segment_bytes = 4 * SEGMENT_BYTES_MIN);
        let Opened { wal, .. } = Wal::open_on(slow, config, tell).unwrap();
        let mut test = Self { disk, end, wal, completions, last: 0 };
        while test.segments() < 2 {
            test.append();
        }
        test
    }

    fn append(&mut self) {
        self.last += 1;
        self.wal.submit(Write::detached(None, None, vec![command(self.last, 1, 900)]));
        let completion = self.completions.recv_timeout(PATIENCE).unwrap();
        assert!(matches!(completion, Completion::Durable(_)), "{completion:?}");
    }

    fn segments(&self) -> usize {
        self.disk.names().iter().filter(|name| name.starts_with("segment-")).count()
    }
}

/// The log found room by itself meanwhile. While there seems to be no room, nobody writes commands,
/// so the segment does not become full enough to request the next one. The log must request it
/// anyway.
#[test]
fn a_segment_that_could_not_be_prepared_in_time_is_no_lasting_shortage() {
    let test = Test::new();
    test.end.send(Err(io::ErrorKind::StorageFull.into())).unwrap();
    wait_until("the shortage", || test.wal.space() == Space::Low);
    test.end.send(Ok(())).unwrap();
    wait_until("its end", || test.wal.space() == Space::Ample);
}

/// The late segment is kept for the next roll. A second one would remain until the next start.
#[test]
fn a_segment_that_is_prepared_too_late_is_kept_for_the_next_time() {
    let mut test = Test::new();
    // Fill more than half of the segment, but not all of it.
    (0..20).for_each(|_| test.append());
    assert_eq!(test.segments(), 2);
    let Test { disk, end, wal, .. } = test;
    drop(end);
    wal.close().unwrap();
    let spares = disk.names().iter().filter(|name| name.starts_with("spare-")).count();
    assert_eq!(spares, 1, "{:?}", disk.names());
}
