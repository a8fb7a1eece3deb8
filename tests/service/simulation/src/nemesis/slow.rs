//! Slowness as a random fault, and how slow the present faults make the network.

use std::rc::Rc;
use std::time::Duration;

use raft_testkit::Link;

use super::Nemesis;
use crate::cluster::Cluster;
use crate::kinds::Kind;
use crate::server::Server;
use crate::slowness::Slowness;

impl Nemesis {
    /// Slows down the victim, or all nodes. Each recovers at a time of its own.
    pub(super) fn inject_slowness(&mut self, victim: &Rc<Server>, cluster: &Cluster) {
        let (nodes, is_shared) = (cluster.nodes(), victim.id == 0 || self.site.one_in(3));
        let slowness = Slowness::random(&self.site, if is_shared { 2000 } else { 8000 });
        tracing::info!("fault: {slowness:?}");
        for node in nodes.iter().filter(|it| is_shared || *it == victim) {
            slowness.slow_down_work(node);
            let server = Rc::clone(node);
            self.begin_fatal_fault(Kind::Slowness, node, move || server.end_slowness());
            if let Some(fault) = self.faults.last_mut() {
                fault.links = slowness.links(node, &nodes);
            }
        }
        self.apply_link_faults();
    }

    /// The longest that faults delay a round trip; `None` if they lose packets.
    pub(crate) fn round_trip(&self, a: &Server, b: &Server) -> Option<Duration> {
        let delay = |link: Link| (!link.is_cut && link.mtu.is_none()).then_some(link.delay);
        Some(delay(self.link(a, b))? + delay(self.link(b, a))?)
    }

    pub(crate) fn is_throttled(&self, a: &Server, b: &Server) -> bool {
        self.link(a, b).bytes_per_second.or(self.link(b, a).bytes_per_second).is_some()
    }

    /// The time that the name server takes.
    pub(crate) fn lookup_time(&self) -> Duration {
        let is_slow = self.faults.iter().any(|it| it.kind == Kind::SlowDns);
        if is_slow { self.slow_lookup_time } else { Duration::ZERO }
    }

    /// Whether new connections to or from the server may fail for their names.
    pub(crate) fn has_dns_fault_on(&self, server: &Server) -> bool {
        self.faults.iter().any(|fault| {
            matches!(fault.kind, Kind::FailingDns | Kind::NamePasses)
                && fault.victim.as_deref() == Some(server)
        })
    }

    /// Of several faults on one path, the latest is in force.
    fn link(&self, from: &Server, to: &Server) -> Link {
        let path = (from.machine.ip(), to.machine.ip());
        let mut links = self.faults.iter().flat_map(|fault| &fault.links);
        links.rfind(|it| (it.0.ip(), it.1.ip()) == path).map_or_default(|it| it.2)
    }
}
