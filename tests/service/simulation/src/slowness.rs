//! Slowness by degree, of links or of one kind of work.

use std::rc::Rc;
use std::time::Duration;

use raft_testkit::{Link, Machine, Work};

use crate::server::Server;
use crate::site::RunContext;

/// About the default election timeout. Most draws are longer, because they do the harm.
const SEVERE_MS: u64 = 250;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Slowness {
    /// `None` for the round trips between the nodes.
    pub(crate) work: Option<Work>,
    pub(crate) time: Duration,
    /// Whether the work always takes nearly that time, or any time up to it.
    is_steady: bool,
}

impl Slowness {
    pub(crate) fn random(site: &RunContext, max_ms: u64) -> Self {
        let work = match site.random_in(0..=9) {
            0..3 => Some(Work::Sync),
            3..5 => Some(Work::Apply),
            5 => Some(Work::Snapshot),
            6 => Some(Work::Restore),
            _ => None,
        };
        let min_ms = if site.one_in(3) { 1 } else { SEVERE_MS };
        Self { work, time: site.random_duration(min_ms..=max_ms), is_steady: site.one_in(2) }
    }

    /// The time that it adds to the *d* of the promise, if a needed node has it.
    pub(crate) const fn latency(self) -> Duration {
        match self.work {
            Some(Work::Snapshot | Work::Restore) => Duration::ZERO,
            _ => self.time,
        }
    }

    pub(crate) fn slow_down_work(self, node: &Server) {
        let least = if self.is_steady { self.time * 9 / 10 } else { Duration::ZERO };
        if let Some(work) = self.work {
            node.machine.slow_down(work, least..=self.time);
        }
    }

    /// The links that it slows down between the victim and these nodes.
    pub(crate) fn links(
        self,
        victim: &Server,
        nodes: &[Rc<Server>],
    ) -> Vec<(Machine, Machine, Link)> {
        let others = nodes.iter().filter(|it| self.work.is_none() && ***it != *victim);
        let paths = others.flat_map(|other| [(victim, &**other), (other, victim)]);
        let link = Link::delayed(self.time / 2);
        paths.map(|(from, to)| (from.machine.clone(), to.machine.clone(), link)).collect()
    }
}
