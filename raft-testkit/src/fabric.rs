//! The wires between the TCP stacks of turmoil-net.
//!
//! Its retransmission counts steps instead of time, and does not recover from a lost
//! acknowledgement. So it is turned off, and a packet that a link would lose waits here instead,
//! with the backoff of a retransmission. A program cannot tell the difference.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::hash::Hash as _;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use fastrand::Rng;
use turmoil_net::{EnterGuard, HostId, KernelConfig, Net, Packet, Transport};
use xxhash_rust::xxh3::Xxh3Default;

/// turmoil-net needs all addresses before it runs, and each costs time in every step.
const ADDRESSES_MAX: u8 = 24;

/// The bounds of the exponential backoff of retransmissions.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(200), Duration::from_millis(1600));

/// One direction of the path between two machines. The default is a healthy one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Link {
    /// Network partition: nothing gets through, and no error comes back.
    pub is_cut: bool,
    /// Latency with jitter: each packet takes from half of this time to all of it, beside the usual
    /// millisecond.
    pub delay: Duration,
    /// The bandwidth, which all connections share.
    pub bytes_per_second: Option<u32>,
    /// Packets of more bytes are lost.
    pub mtu: Option<u32>,
}

impl Link {
    /// A partitioned link: it is [cut](Self::is_cut).
    pub const CUT: Self = Self { is_cut: true, ..Self::delayed(Duration::ZERO) };

    /// A link with this [delay](Self::delay).
    #[must_use]
    pub const fn delayed(delay: Duration) -> Self {
        Self { is_cut: false, delay, bytes_per_second: None, mtu: None }
    }

    /// A link with this [bandwidth](Self::bytes_per_second).
    #[must_use]
    pub fn throttled(bytes_per_second: u32) -> Self {
        Self { bytes_per_second: Some(bytes_per_second), ..Self::default() }
    }

    /// A link that loses packets above this size. Full packets have 1,500 bytes.
    #[must_use]
    pub fn with_mtu(bytes: u32) -> Self {
        Self { mtu: Some(bytes), ..Self::default() }
    }
}

/// One direction of a connection: source, destination and their ports.
type FlowId = (IpAddr, IpAddr, u16, u16);

#[derive(Default)]
struct Flow {
    /// With the earliest arrival of each.
    packets: VecDeque<(Duration, Packet)>,
    backoff: Duration,
}

pub(crate) struct Fabric {
    net: EnterGuard,
    hosts: Vec<(IpAddr, HostId)>,
    used: usize,
    rng: Rng,
    pub(crate) links: BTreeMap<(IpAddr, IpAddr), Link>,
    /// The addresses at which a machine is turned on.
    pub(crate) online: BTreeSet<IpAddr>,
    /// Until when each throttled link is busy.
    busy: BTreeMap<(IpAddr, IpAddr), Duration>,
    flows: BTreeMap<FlowId, Flow>,
    /// When the first packet of each flow arrives.
    arrivals: BinaryHeap<Reverse<(Duration, FlowId)>>,
    outgoing: Vec<Packet>,
    /// The digest of the times, endpoints and sizes of all packets. It omits their bytes, because
    /// those contain hyper's `Date` header, which is from the real clock.
    pub(crate) digest: Xxh3Default,
}

impl Fabric {
    pub(crate) fn new(rng: Rng) -> Self {
        // A receive window that has closed would not reliably open again.
        let config = KernelConfig::default().retx_threshold(u32::MAX).recv_buf_cap(1 << 30);
        let mut net = Net::with_config(config);
        let ips = (1..=ADDRESSES_MAX).map(|n| IpAddr::from(Ipv4Addr::new(10, 0, 0, n)));
        Self {
            hosts: ips.map(|ip| (ip, net.add_host(ip))).collect(),
            net: net.enter(),
            used: 0,
            rng,
            links: BTreeMap::new(),
            online: BTreeSet::new(),
            busy: BTreeMap::new(),
            flows: BTreeMap::new(),
            arrivals: BinaryHeap::new(),
            outgoing: Vec::new(),
            digest: Xxh3Default::new(),
        }
    }

    pub(crate) fn unused_address(&mut self) -> Option<IpAddr> {
        self.used += 1;
        self.hosts.get(self.used - 1).map(|&(ip, _)| ip)
    }

    pub(crate) fn host_id_of(&self, ip: IpAddr) -> HostId {
        let host = self.hosts.iter().find(|(known, _)| *known == ip);
        host.expect("an address comes from the world").1
    }

    pub(crate) fn next_arrival(&self) -> Option<Duration> {
        self.arrivals.peek().map(|Reverse((at, _))| *at)
    }

    /// Takes what the TCP stacks have to send.
    pub(crate) fn collect_outgoing(&mut self, now: Duration) {
        let mut packets = std::mem::take(&mut self.outgoing);
        self.net.egress_all(&mut packets);
        // tokio drops the tasks of a killed process in an order that other runtimes influence.
        packets.sort_by_key(flow_id);
        for packet in packets.drain(..) {
            if is_bare_ack(&packet) {
                self.net.deliver(packet);
            } else {
                self.send(now, packet);
            }
        }
        self.outgoing = packets;
    }

    fn send(&mut self, now: Duration, packet: Packet) {
        let (id, ends) = (flow_id(&packet), (packet.src, packet.dst));
        (now, id, packet.size()).hash(&mut self.digest);
        let link = self.links.get(&ends).copied().unwrap_or_default();
        let mut arrival = now;
        if let Some(rate) = link.bytes_per_second {
            let busy = self.busy.entry(ends).or_default();
            *busy = now.max(*busy) + Duration::from_secs(packet.size().into()) / rate.max(1);
            arrival = *busy;
        }
        arrival += link.delay.mul_f64(0.5 + self.rng.f64() / 2.0);
        arrival += Duration::from_millis((self.rng.u8(..8) == 0).into());
        let flow = self.flows.entry(id).or_default();
        if flow.packets.is_empty() {
            self.arrivals.push(Reverse((arrival, id)));
        }
        flow.packets.push_back((arrival, packet));
    }

    /// The next packet that has arrived.
    pub(crate) fn pop_arrived(&mut self, now: Duration) -> Option<Packet> {
        while self.next_arrival()? <= now {
            let Reverse((_, id @ (from, to, ..))) = self.arrivals.pop()?;
            let link = self.links.get(&(from, to)).copied().unwrap_or_default();
            let is_open = !link.is_cut && self.online.contains(&from) && self.online.contains(&to);
            let flow = self.flows.get_mut(&id)?;
            let passes = |packet: &Packet| link.mtu.is_none_or(|mtu| packet.size() <= mtu);
            if !is_open || !flow.packets.front().is_some_and(|(_, packet)| passes(packet)) {
                flow.backoff = (flow.backoff * 2).clamp(BACKOFF.0, BACKOFF.1);
                self.arrivals.push(Reverse((now + flow.backoff, id)));
                continue;
            }
            flow.backoff = Duration::ZERO;
            let (_, packet) = flow.packets.pop_front()?;
            match flow.packets.front() {
                Some(&(arrival, _)) => self.arrivals.push(Reverse((arrival, id))),
                None => drop(self.flows.remove(&id)),
            }
            return Some(packet);
        }
        None
    }

    pub(crate) fn deliver(&self, packet: Packet) {
        self.net.deliver(packet);
    }
}

fn flow_id(packet: &Packet) -> FlowId {
    match &packet.payload {
        Transport::Tcp(it) => (packet.src, packet.dst, it.src_port, it.dst_port),
        Transport::Udp(it) => (packet.src, packet.dst, it.src_port, it.dst_port),
    }
}

/// Such a packet takes no time and is never lost, so that a link can fail in one direction only.
fn is_bare_ack(packet: &Packet) -> bool {
    matches!(&packet.payload, Transport::Tcp(it)
        if it.payload.is_empty() && !(it.flags.syn || it.flags.fin || it.flags.rst))
}
