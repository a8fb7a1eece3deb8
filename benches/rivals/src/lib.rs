//! Compares raft-core with raft-rs and openraft: three nodes in one thread, the same commands, in
//! memory.
//!
//! The file of each side describes how its library is used.

use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_tests::applied;
use raft_tests::commit_loop::CommitLoop;
use rustix::time::{ClockId, clock_gettime};

mod openraft;
mod raft_rs;

use openraft::Clients;
use raft_rs::Settings;

/// A library with the settings that it is run with.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    /// This repository's core.
    RaftCore,
    /// raft-rs.
    RaftRs(Settings),
    /// openraft.
    Openraft(Clients),
}

/// All sides with their names in tables. The first one, raft-core, is the reference.
pub const SIDES: [(&str, Side); 6] = [
    ("raft-core", Side::RaftCore),
    ("raft-rs", Side::RaftRs(Settings { batch_append: false, together: false })),
    ("raft-rs, batch_append", Side::RaftRs(Settings { batch_append: true, together: false })),
    ("raft-rs, one proposal", Side::RaftRs(Settings { batch_append: true, together: true })),
    ("openraft, client_write", Side::Openraft(Clients::Each)),
    ("openraft, client_write_many", Side::Openraft(Clients::Together)),
];

/// The size of a command in bytes.
pub const SIZES: [usize; 2] = [16, 256];
/// The number of commands in one round.
pub const BATCHES: [usize; 3] = [1, 16, 256];

/// The time to commit some entries.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    /// The elapsed time.
    pub wall: Duration,
    /// The processor time, which excludes other programs.
    pub processor: Duration,
}

/// Distinct commands of this size.
pub fn commands(size: usize, count: usize) -> Vec<Bytes> {
    let command = |number: usize| {
        let mut command = vec![0x5a; size];
        let number = number.to_le_bytes();
        command[..number.len()].copy_from_slice(&number);
        command.into()
    };
    (0..count).map(command).collect()
}

/// The number of rounds that gives a log of realistic length.
pub fn rounds(batch: usize) -> usize {
    (16_384 / batch).min(4_096)
}

impl Side {
    /// Measures a new cluster with a leader while it commits these commands together, `rounds`
    /// times. Then checks that all nodes have stored and applied them.
    pub fn run(self, commands: &[Bytes], rounds: usize) -> Cost {
        let (cost, applied) = match self {
            Self::RaftCore => {
                let mut cluster = CommitLoop::new();
                let cost = measure(|| {
                    for _ in 0..rounds {
                        cluster.commit(commands.to_vec());
                    }
                });
                (cost, cluster.applied())
            }
            Self::RaftRs(settings) => {
                let mut cluster = raft_rs::Adapter::new(settings);
                let cost = measure(|| {
                    for _ in 0..rounds {
                        cluster.commit(commands.to_vec());
                    }
                });
                (cost, cluster.applied())
            }
            Self::Openraft(clients) => {
                let mut cluster = openraft::Adapter::new(clients);
                let cost = measure(|| cluster.commit(commands, rounds));
                (cost, cluster.applied())
            }
        };
        assert_eq!(applied.count, (commands.len() * rounds) as u64, "each command once");
        cost
    }
}

/// Makes glibc keep the freed memory of a cluster for the next one, or each run would measure how
/// fast the kernel provides memory. Freeing one large block raises glibc's threshold; on other
/// systems this does nothing.
pub fn keep_freed_memory() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(31 << 20)));
}

fn measure(work: impl FnOnce()) -> Cost {
    let (wall, processor) = (Instant::now(), processor_time());
    work();
    Cost { wall: wall.elapsed(), processor: processor_time() - processor }
}

fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::try_from(time).expect("not negative")
}
