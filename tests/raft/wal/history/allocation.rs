//! Long batches get allocated segments, in a log of one group and in a shared one. The writer here submits
//! only what has room, and relies on the log to wake it.

use std::assert_matches;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Wake, Waker};

use raft_core::{GroupId, Write};
use raft_wal::sim::{Cost, Fault, FaultRule, Latency, Operation, SimDisk};
use raft_wal::{Completion, SharedLog, Space, Wal, WalConfig};
use wal_tests::history::vote;
use wal_tests::{TIMEOUT, command_entry, members, node};

const SEGMENT_BYTES: u64 = 2 << 20;
const LONG: usize = 300 << 10;
const SHORT: usize = 32 << 10;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Single,
    Shared,
}

const KINDS: [Kind; 2] = [Kind::Single, Kind::Shared];

struct Alarm(Sender<()>);

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        let _ = self.0.send(());
    }
}

struct Writer {
    wal: Wal,
    completions: Receiver<Completion>,
    last: u64,
}

impl Writer {
    fn open(disk: &SimDisk, kind: Kind) -> Self {
        let mut config = WalConfig::new("simulated", "tests", node(1), members(&[1, 2, 3]));
        (config.segment_bytes, config.long_batch_bytes) = (SEGMENT_BYTES, 128 << 10);
        let (tell, completions) = channel();
        let tell = move |completion| drop(tell.send(completion));
        let disk = Arc::new(disk.for_this_boot());
        let opened = match kind {
            Kind::Single => Wal::open_on(disk, config, tell).unwrap(),
            Kind::Shared => {
                let log = SharedLog::open_on(disk, &config, u64::MAX).unwrap();
                log.claim(GroupId(0)).unwrap().open(&config, tell).unwrap()
            }
        };
        Self { wal: opened.wal, completions, last: opened.restored.entries.len() as u64 }
    }

    fn sleep_until(&self, is_so: impl Fn(&Wal) -> bool) {
        loop {
            let (ring, rung) = channel();
            self.wal.wake_on_room(Waker::from(Arc::new(Alarm(ring))));
            if is_so(&self.wal) {
                return;
            }
            rung.recv_timeout(TIMEOUT).unwrap();
        }
    }

    /// Writes so many segments of batches of this length. Returns false if the disk is full before.
    fn fill(&mut self, segments: u64, bytes: usize) -> bool {
        for _ in 0..segments * SEGMENT_BYTES / bytes as u64 {
            self.sleep_until(|wal| {
                wal.room_bytes() >= SEGMENT_BYTES / 4 || wal.space() == Space::Low
            });
            if self.wal.space() == Space::Low {
                return false;
            }
            self.last += 1;
            self.wal.submit(Write::detached(
                Some(vote(1)),
                None,
                vec![command_entry(self.last, 1, bytes)],
            ));
            let completion = self.completions.recv_timeout(TIMEOUT).unwrap();
            assert_matches!(completion, Completion::Durable(_));
        }
        true
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn long_batches_are_written_once_and_short_ones_get_zeros_again() {
    for kind in KINDS {
        let disk = SimDisk::new(1);
        // A nanosecond for each byte that a sync writes.
        disk.set_latency(Latency {
            sync: Cost { operation_ns: 0, kib_ns: 1024 },
            ..Latency::default()
        });
        let mut writer = Writer::open(&disk, kind);
        assert!(writer.fill(1, SHORT));
        assert_eq!(disk.stats().allocations, 0, "{kind:?}");

        assert!(writer.fill(3, LONG));
        let _ = disk.take_cost();
        assert!(writer.fill(2, LONG));
        let written = disk.take_cost().as_nanos() as u64;
        assert!(written < 2 * SEGMENT_BYTES * 11 / 10, "{kind:?}: {written}");

        assert!(writer.fill(2, SHORT));
        let allocations = disk.stats().allocations;
        assert!(writer.fill(2, SHORT));
        assert_eq!(disk.stats().allocations, allocations, "{kind:?}");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn full_disk_under_long_batches_shows_before_a_write_waits() {
    for kind in KINDS {
        for can_allocate in [true, false] {
            let disk = SimDisk::new(1);
            if !can_allocate {
                disk.refuse_allocation();
            }
            disk.set_capacity(Some(SEGMENT_BYTES * 9 / 2));
            let mut writer = Writer::open(&disk, kind);
            assert!(!writer.fill(5, LONG), "{kind:?}");
            assert_eq!(disk.stats().allocations > 0, can_allocate, "{kind:?}");

            disk.set_capacity(None);
            writer.sleep_until(|wal| wal.space() == Space::Ample);
            assert!(writer.fill(1, LONG), "{kind:?}");
            assert_eq!(writer.wal.stats().waits_for_space, 0, "{kind:?}");
            disk.crash();
            assert_eq!(Writer::open(&disk, kind).last, writer.last, "{kind:?}");
        }
    }
}

#[test]
fn interrupted_allocation_is_repeated() {
    for kind in KINDS {
        let disk = SimDisk::new(1);
        let mut writer = Writer::open(&disk, kind);
        disk.add_fault(
            FaultRule::new(Fault::Interrupted).on(&[Operation::Write]).always().one_in(2),
        );
        assert!(writer.fill(4, LONG) && disk.stats().allocations > 0, "{kind:?}");
    }
}
