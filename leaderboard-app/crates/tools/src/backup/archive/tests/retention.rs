//! The writer's one rule, against random histories of directories that are swapped or vanish, clocks
//! that jump, changed options, crashes and a full disk: **a moment that could be restored stays so
//! until its retention has really passed.**

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fastrand::Rng;
use leaderboard_app_state::log::batch::{EntryId, LogBatch};
use raft_env::sync::lock;
use raft_env::{Disk, DiskFile};
use raft_wal::sim::{Fault, SimDisk};

use super::{entry, options, restore, run_scrub, source, state_at, write_base};
use crate::backup::archive::files::base_name;
use crate::backup::archive::manifest::Directories;
use crate::backup::archive::point::Point;
use crate::backup::archive::writer::{MachineClocks, Options, Writer};

/// In seconds, like all times here.
const KEEPS: [u64; 3] = [3, 20, 60];
const START: u64 = 1_000_000;

/// Which of the directories the path means, if any.
type Mounted = Arc<Mutex<Option<usize>>>;

/// A disk that follows its path, so only the writer keeps the directories apart.
struct AtPath {
    disks: [SimDisk; 2],
    opened: usize,
    mounted: Mounted,
}

impl AtPath {
    fn disk(&self) -> io::Result<&SimDisk> {
        Ok(&self.disks[lock(&self.mounted).ok_or(io::ErrorKind::NotFound)?])
    }
}

impl Disk for AtPath {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk()?.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk()?.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk()?.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk()?.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk()?.remove(name)
    }

    fn is_in_place(&self, _: &str) -> bool {
        *lock(&self.mounted) == Some(self.opened)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.disk()?.sync_directory()
    }

    fn random(&self) -> io::Result<u64> {
        self.disk()?.random()
    }
}

struct Process {
    writer: Writer,
    directory: usize,
    started: u64,
    keep: u64,
}

struct World {
    rng: Rng,
    disks: [SimDisk; 2],
    mounted: Mounted,
    process: Option<Process>,
    /// The real time, and by how much the clocks of the backup and of the cluster are wrong.
    now: u64,
    skew: i64,
    has_jumped: bool,
    /// Each entry, and the real time at which it was written.
    log: Vec<(EntryId, u64)>,
    /// For each directory, the indexes that could be restored, and the real time until which they must.
    promises: [BTreeMap<u64, u64>; 2],
}

impl World {
    fn new(seed: u64) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            disks: [seed, seed + 1].map(SimDisk::new),
            mounted: Arc::new(Mutex::new(Some(0))),
            process: None,
            now: START,
            skew: 0,
            has_jumped: false,
            log: vec![(EntryId { index: 0, term: 1, time_ms: 1000 * START }, START)],
            promises: Default::default(),
        }
    }

    fn wall_ms(&self) -> u64 {
        1000 * self.now.saturating_add_signed(self.skew)
    }

    fn disturb(&mut self) {
        let disk = &self.disks[self.rng.usize(..2)];
        match self.rng.u8(..50) {
            0 => *lock(&self.mounted) = self.rng.choice([None, Some(0), Some(1)]).unwrap(),
            1 | 2 => *lock(&self.mounted) = Some(0),
            3 if self.rng.bool() => {
                (self.skew, self.has_jumped) = (self.rng.i64(-700_000..700_000), true);
            }
            4 => self.skew = 0,
            5 => disk.inject(Fault::Full, self.rng.u64(..20)),
            6 => disk.inject(Fault::Error, self.rng.u64(..20)),
            7 => disk.inject(Fault::PowerCut, self.rng.u64(..20)),
            8..=12 => self.disks.iter().for_each(SimDisk::clear_faults),
            13..=15 => self.stop(),
            16 if self.process.is_none() => self.now += self.rng.u64(..100),
            _ => {}
        }
    }

    fn stop(&mut self) {
        self.process = None;
        for disk in &self.disks {
            disk.clear_faults();
            disk.crash();
        }
    }

    fn start(&mut self, options: Options) -> Option<()> {
        let directory = (*lock(&self.mounted))?;
        let (disks, mounted) =
            (self.disks.each_ref().map(SimDisk::for_this_boot), self.mounted.clone());
        let recorded =
            source(&self.disks[directory].fork(1)).map_or(0, |it| it.manifest.retention.keep_ms);
        let default = if recorded == 0 { 7 * 86_400 } else { recorded / 1000 };
        let keep = options.keep.map_or(default, |it| it.as_secs());
        let disk = Arc::new(AtPath { disks, opened: directory, mounted });
        let mut writer = Writer::open(Path::new("archive"), disk, options).ok()?;
        run_scrub(&mut writer).ok()?;
        for (index, until) in self.promises[directory].iter_mut().filter(|_| options.expires_now) {
            *until = (self.log[*index as usize].1 + keep).min(*until);
        }
        self.process = Some(Process { writer, directory, started: self.now, keep });
        Some(())
    }

    /// A second passes, in which the backup makes one round.
    fn tick(&mut self) {
        self.now += 1;
        let (last, wall_ms) = (self.log[self.log.len() - 1].0, self.wall_ms());
        if self.rng.u8(..3) == 0 {
            let time_ms = last.time_ms.max(wall_ms);
            self.log.push((EntryId { index: last.index + 1, time_ms, ..last }, self.now));
        }
        let Some(Process { writer, directory, started, keep }) = &mut self.process else { return };
        let last = self.log.len() - 1;
        // The nodes keep only a few entries.
        let end = writer.progress().end.map(|it| it.1.index as usize);
        let from = end.filter(|it| it + 4 >= last).unwrap_or(last);
        let entries = self.log[from + 1..].iter().map(|it| (it.0, entry(it.0.index).1)).collect();
        let batch = LogBatch {
            cluster: 7,
            previous: self.log[from].0,
            entries,
            complete_at_ms: Some(wall_ms),
        };
        let clocks = MachineClocks { wall_ms, uptime: Duration::from_secs(self.now - *started) };
        if writer.store(&batch, Directories::default(), clocks).is_err()
            || writer.progress().is_base_due
                && write_base(writer, batch.last(), &state_at(last as u64)).is_err()
        {
            return;
        }
        let disk = &self.disks[*directory];
        let Ok(mut saved) = source(&disk.fork(1)).map(|it| it.manifest) else { return };
        // On a full disk, an expired base goes before the manifest says so.
        saved.bases.retain(|it| disk.names().contains(&base_name(it.index)));
        // A longer retention counts once it is recorded.
        for span in saved.spans.iter().filter(|_| saved.retention.keep_ms == 1000 * *keep) {
            for index in saved.first_base_in(span).map_or(u64::MAX, |it| it.index)..=span.end.index
            {
                let until = self.promises[*directory].entry(index).or_default();
                *until = (self.log[index as usize].1 + *keep).max(*until);
            }
        }
    }

    /// Restores the oldest promised moment of each directory, and a random one, after a power cut.
    fn check(&mut self) -> Result<(), String> {
        for (disk, promises) in self.disks.iter().zip(&mut self.promises) {
            promises.retain(|_, until| *until > self.now);
            let disk = disk.fork(self.rng.u64(..));
            disk.clear_faults();
            disk.crash();
            let random = self.rng.choice(promises.keys());
            for &index in promises.keys().next().into_iter().chain(random) {
                let left = promises[&index] - self.now;
                restore(&disk, Some(Point::Index(index)))
                    .map_err(|why| format!("{left} s early: {why}"))?;
            }
        }
        Ok(())
    }

    fn run(&mut self) -> Result<(), String> {
        for step in 0..150 {
            self.disturb();
            if self.process.is_none() && self.rng.u8(..3) == 0 {
                let keep = self.rng.choice(KEEPS).filter(|_| self.rng.u8(..4) > 0 || step < 20);
                // With it, the operator vouches for the clocks.
                let expires_now = !self.has_jumped && self.rng.u8(..6) == 0;
                self.start(Options { expires_now, ..options(keep) });
            }
            let other = self.process.as_ref().map(|it| self.disks[1 - it.directory].clone());
            let contents = || {
                other
                    .as_ref()
                    .map(|disk| Vec::from_iter(disk.names().iter().map(|it| disk.read(it))))
            };
            let before = contents();
            self.tick();
            if contents() != before {
                return Err(format!("step {step} has changed the other directory"));
            }
            self.check().map_err(|why| format!("step {step}: {why}"))?;
        }
        self.check_expiry()
    }

    /// Keeping everything would be no solution.
    fn check_expiry(&mut self) -> Result<(), String> {
        self.stop();
        (self.skew, *lock(&self.mounted)) = (0, Some(0));
        self.start(Options { expires_now: true, ..options(Some(3)) }).ok_or("it does not start")?;
        let (mut old, last) = (self.disks[0].names(), self.log.len());
        while self.log.len() == last {
            self.tick();
        }
        (0..20).for_each(|_| self.tick());
        old.retain(|it| !it.starts_with("ARCHIVE") && self.disks[0].names().contains(it));
        old.is_empty().ok_or_else(|| format!("{old:?} never expire"))
    }
}

#[test]
fn restorable_moment_stays_until_its_retention_has_really_passed() {
    test_size::run_seeds(test_size::share(60), |seed| {
        World::new(seed).run().unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    });
}
