//! The storage of a node after random use.

use std::sync::Arc;

use raft_core::{HardState, Term, Write};
use raft_wal::inspect::Inspector;
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Fault, SimDisk};
use raft_wal::{OpenError, WalConfig};

use super::model::Model;
use super::{Random, command_entry, config, configure, members, node};

/// The parameters of a storage after random use.
#[derive(Clone, Copy)]
pub struct Workload {
    pub seed: u64,
    /// The number of random actions.
    pub acts: usize,
    /// Whether the last run closed the log.
    pub closed: bool,
    /// Whether the node is the only voter.
    pub alone: bool,
}

impl Workload {
    pub fn config(self) -> WalConfig {
        let ids: &[u64] = if self.alone { &[1] } else { &[1, 2, 3] };
        configure(config(), |it| it.membership = members(ids))
    }

    fn open(self, disk: &SimDisk) -> Result<OpenedLog, OpenError> {
        Log::open(Arc::new(disk.for_this_boot()), &self.config())
    }

    /// The resulting directory.
    pub fn build_disk(self) -> SimDisk {
        self.build_disk_and_later_state().0
    }

    /// The resulting directory, and a possible later state of it.
    pub fn build_disk_and_later_state(self) -> (SimDisk, SimDisk) {
        let disk = SimDisk::new(self.seed);
        let mut random = Random(self.seed);
        let mut model = Model::new();
        for run in 0..3 {
            let mut log = self.open(&disk).unwrap().log;
            if run == 2 && !self.closed {
                disk.inject(Fault::PowerCut, 3 * self.acts as u64);
            }
            let mut acts = 0..self.acts;
            let done = acts.try_for_each(|n| match self.alone {
                true => {
                    log.append(&[sole_voter_write(run * self.acts + n)])?;
                    log.sync()
                }
                false => model.run_random_action(&mut log, &mut random),
            });
            match done.and_then(|()| log.close()) {
                Ok(()) => disk.restart(),
                Err(_) => disk.crash(),
            }
        }
        let future = disk.fork(self.seed);
        let mut log = self.open(&future).unwrap().log;
        if !self.alone && self.closed {
            (0..30).for_each(|_| model.run_random_action(&mut log, &mut random).unwrap());
        }
        (disk, future)
    }
}

/// A write of a node that is the only voter: its members never change.
fn sole_voter_write(n: usize) -> Write {
    let vote = HardState { term: Term(3), voted_for: Some(node(1)) };
    Write::detached((n == 0).then_some(vote), None, vec![command_entry(n as u64 + 1, 3, 600)])
}

pub fn inspector(disk: &SimDisk) -> Inspector {
    Inspector::on(Arc::new(disk.for_this_boot()), "simulated")
}
