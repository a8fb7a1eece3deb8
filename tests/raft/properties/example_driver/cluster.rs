//! Three drivers of the example, in virtual time.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use fastrand::Rng;
use raft_core::{
    Config, DirectoryId, Envelope, Instant, Membership, NodeId, Origin, RoleKind, Timestamp,
};
use raft_sim::harness::n;

use super::driver::{Answer, Disk, Driver, Host, Job, Result};

pub(super) const TICK: Duration = Duration::from_millis(25);
const POWER_CUT: &str = "power cut";

pub(super) struct SimulatedHost {
    pub(super) now: Instant,
    pub(super) sent: Vec<(Origin, Envelope)>,
    pub(super) synced: Disk,
    /// The power fails in the next sync, before or after the data reaches the disk.
    pub(super) is_doomed: bool,
    rng: Rng,
}

impl Host for SimulatedHost {
    fn now(&self) -> Instant {
        self.now
    }

    fn wall_clock(&self) -> Timestamp {
        Timestamp(self.now.as_nanos() / 1_000_000)
    }

    fn random(&mut self) -> u64 {
        self.rng.u64(..)
    }

    fn send(&mut self, origin: Origin, envelope: Envelope) {
        self.sent.push((origin, envelope));
    }

    fn sync(&mut self, disk: &Disk) -> Result {
        if !self.is_doomed || self.rng.bool() {
            self.synced = disk.clone();
        }
        if self.is_doomed { Err(POWER_CUT.into()) } else { Ok(()) }
    }
}

pub(super) struct Cluster {
    pub(super) drivers: BTreeMap<NodeId, Driver<SimulatedHost>>,
    /// The jobs for the next tick.
    pub(super) jobs: Vec<(NodeId, Job)>,
    pub(super) cut_off: Option<NodeId>,
    /// The errors with which drivers have ended, apart from power cuts, and their disks.
    pub(super) stopped: Vec<(String, Disk)>,
    now: Instant,
    rng: Rng,
    tune: fn(&mut Config),
}

impl Cluster {
    /// A cluster that has had the time to elect a leader.
    pub(super) fn new(seed: u64, tune: fn(&mut Config)) -> Self {
        let mut cluster = Self {
            drivers: BTreeMap::new(),
            jobs: Vec::new(),
            cut_off: None,
            stopped: Vec::new(),
            now: Instant::default(),
            rng: Rng::with_seed(seed),
            tune,
        };
        (1..=3).for_each(|id| cluster.start_empty(n(id)));
        cluster.settle();
        cluster
    }

    pub(super) fn start_empty(&mut self, id: NodeId) {
        let directory = DirectoryId::new(self.rng.u128(1..)).unwrap();
        self.start(id, Disk::new(Membership::new((1..=3).map(n)).unwrap(), directory)).unwrap();
    }

    pub(super) fn restart(&mut self, id: NodeId) {
        self.start(id, self.drivers[&id].host.synced.clone()).unwrap();
    }

    pub(super) fn start(&mut self, id: NodeId, disk: Disk) -> Result {
        let (now, rng, synced) = (self.now, self.rng.fork(), disk.clone());
        let host = SimulatedHost { now, sent: Vec::new(), synced, is_doomed: false, rng };
        self.drivers.insert(id, Driver::start(id, disk, host, self.tune)?);
        Ok(())
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        let leaders = self.drivers.iter().filter(|(_, it)| it.node.role().0 == RoleKind::Leader);
        leaders.max_by_key(|(_, it)| it.node.role().1).map(|(id, _)| *id)
    }

    /// The leader, then the followers.
    pub(super) fn roles(&self) -> [NodeId; 3] {
        let leader = self.leader().unwrap().get();
        [leader, leader % 3 + 1, (leader + 1) % 3 + 1].map(n)
    }

    pub(super) fn propose(&mut self, id: NodeId, word: &str) -> Receiver<Answer> {
        let (client, answer) = channel();
        self.jobs.push((id, Job::Propose(word.to_owned().into(), client)));
        answer
    }

    pub(super) fn read(&mut self, id: NodeId) -> Receiver<Option<Vec<u8>>> {
        let (client, answer) = channel();
        self.jobs.push((id, Job::Read(client)));
        answer
    }

    /// The text on which all nodes agree once the network has healed.
    pub(super) fn final_text(&mut self) -> String {
        self.cut_off = None;
        self.settle();
        let reads = [1, 2, 3].map(|id| self.read(n(id)));
        self.settle();
        let [text, others @ ..] = reads.map(|read| read.try_recv().unwrap().unwrap());
        assert!(others.iter().all(|other| *other == text), "the nodes differ");
        String::from_utf8(text).unwrap()
    }

    /// Runs for long enough to elect a leader and to catch up.
    pub(super) fn settle(&mut self) {
        (0..120).for_each(|_| self.tick());
    }

    /// Gives a turn to each driver that has work. Messages take until the next tick.
    pub(super) fn tick(&mut self) {
        self.now = self.now.after(TICK);
        let mut jobs = std::mem::take(&mut self.jobs);
        for id in (1..=3).map(n) {
            let Some(driver) = self.drivers.get_mut(&id) else { continue };
            let own: Vec<_> = jobs.extract_if(.., |(to, _)| *to == id).collect();
            if own.is_empty() && self.now < driver.node.deadline() {
                continue;
            }
            driver.host.now = self.now;
            let result = driver.turn(own.into_iter().map(|(_, job)| job));
            for (origin, envelope) in driver.host.sent.drain(..) {
                if self.cut_off != Some(id) && self.cut_off != Some(envelope.to) {
                    self.jobs.push((envelope.to, Job::Message(origin, envelope)));
                }
            }
            match result.map_err(|error| error.to_string()) {
                Ok(()) => {}
                Err(error) if error == POWER_CUT => self.restart(id),
                Err(error) => {
                    self.stopped.push((error, self.drivers.remove(&id).unwrap().host.synced));
                }
            }
        }
    }
}
