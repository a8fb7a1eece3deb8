//! A machine between two processes: its disk, the models of its logs, and how it came there.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use raft_wal::sim::{Operation, SimDisk};
use raft_wal::{OpenError, snapshot_digest};
use wal_tests::Random;

use super::faulty_disk::{Call, Fault, FaultKind, FaultyDisk};
use super::model::Model;
use super::process::{self, Script, Stop};
use super::threads;

/// How many of the possible results of each power cut are tried.
const POWER_CUTS_MAX: usize = 4;

#[derive(Clone)]
pub(super) struct Machine {
    /// Clones share it, so only a fork of it may change.
    pub(super) disk: SimDisk,
    pub(super) models: BTreeMap<u64, Model>,
    /// Decides the order of threads, the ids and the salts of the next process.
    seed: u64,
    story: String,
    /// Whether the sync has failed that follows the renaming of a single log's `IDENTITY` for group 0.
    has_failed_migration: bool,
}

impl Machine {
    pub(super) fn new() -> Self {
        let (models, story, has_failed_migration) = Default::default();
        Self { disk: SimDisk::new(1), models, seed: 1, story, has_failed_migration }
    }

    /// The same machine at the beginning of a story.
    pub(super) fn named(&self, name: &str, seed: u64) -> Self {
        Self { story: name.to_owned(), seed: self.seed ^ seed, ..self.clone() }
    }

    pub(super) fn after(&self, script: &Script) -> Self {
        self.run(script, None).unwrap().0
    }

    /// Runs a process, and returns what it leaves and its calls; `None` for the excused refusal.
    ///
    /// # Panics
    /// If the process finds a log that its model does not allow, is refused, or fails without a fault.
    pub(super) fn run(&self, script: &Script, fault: Option<Fault>) -> Option<(Self, Vec<Call>)> {
        let mut random = Random(self.seed);
        let disk = self.disk.fork(fault.map_or(0, |it| it.seed));
        let mut next = Self { disk, seed: random.next(), ..self.clone() };
        let disk = FaultyDisk::new(&next.disk, fault, Random(random.next()));
        let outcome = threads::run(random.next(), || process::run(script, &disk, &mut next.models));
        next.disk.restart();
        let calls = disk.take_calls();
        write!(next.story, "\n  {script:?}").unwrap();
        if let Some(fault) = fault {
            let call = calls.get(fault.call).expect("a seed repeats the calls before the fault");
            write!(next.story, "\n    {fault:?} at {call:?}").unwrap();
            next.has_failed_migration |= fault.kind != FaultKind::Kill
                && (call.operation, &*call.file) == (Operation::SyncDirectory, "IDENTITY");
        }
        match outcome {
            Ok(()) => {}
            Err(Stop::Failed(_)) if fault.is_some() => {}
            Err(Stop::Refused(error)) if self.excuses(&error) => return None,
            Err(stop) => panic!("{}\n{stop:?}\nfiles: {:?}", next.story, self.disk.names()),
        }
        Some((next, calls))
    }

    /// The one limit that the README of `raft-wal` states: the old `IDENTITY` has come back alone, after
    /// group 0 was deleted. That loses nothing, and only a renaming at each start would prevent it.
    fn excuses(&self, refusal: &OpenError) -> bool {
        let names = self.disk.names();
        let has = |prefix| names.iter().any(|it| it.starts_with(prefix));
        self.has_failed_migration
            && names.iter().any(|it| it == "IDENTITY")
            && has("deleted-0")
            && !has("segment-")
            && matches!(refusal, OpenError::Corrupt { what, .. } if what == "all segments are missing")
    }

    /// The machine after a power cut that loses all that was not synced.
    pub(super) fn after_power_cut(&self) -> Self {
        self.with_disk(self.disk.after_power_cut(0, |_| false), "a power cut keeps nothing")
    }

    /// Other disks that the next process may find: an empty cache, or the result of a power cut.
    pub(super) fn futures(&self, seed: u64) -> Vec<Self> {
        let evicted = self.disk.fork(seed);
        evicted.drop_caches();
        let mut futures = vec![self.with_disk(evicted, "the cache is emptied")];
        for cut in self.disk.power_cuts(POWER_CUTS_MAX, seed) {
            futures
                .push(self.with_disk(cut.disk, &format!("a power cut keeps {:?}", cut.survived)));
        }
        futures
    }

    fn with_disk(&self, disk: SimDisk, event: &str) -> Self {
        Self { disk, story: format!("{}\n  {event}", self.story), ..self.clone() }
    }

    /// Equal for machines with the same models and the same files, both in the cache and after a power
    /// cut. No start reads the content of temporary files.
    pub(super) fn fingerprint(&self) -> u128 {
        let mut text = format!("{:?} {:?}", self.models, self.has_failed_migration);
        let cuts = [false, true].map(|survives| self.disk.after_power_cut(0, |_| survives));
        for disk in [&self.disk, &cuts[0], &cuts[1]] {
            for name in disk.names().iter().filter(|it| !it.contains("spare-")) {
                let content = (!name.ends_with(".tmp")).then(|| disk.read(name).unwrap());
                write!(text, "{name} {:?} ", content.as_deref().map(snapshot_digest)).unwrap();
            }
            text.push('|');
        }
        snapshot_digest(text.as_bytes())
    }
}
