//! Slow, silent and unreachable peers whose connections stay open.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::harness::{Cluster, address, id, number_command, wait_for};
use raft_core::RoleKind;
use raft_grpc::{Consistency, NodeConfig, NotApplied, Unknown};

#[test]
fn a_peer_that_accepts_and_says_nothing_delays_nobody() {
    let mut cluster = Cluster::new(3);
    // The system completes the connections, but no process reads from them.
    let black_hole = TcpListener::bind(cluster.configs[2].listen).expect("the address is free");
    cluster.start(1);
    cluster.start(2);
    for sum in 1..=200 {
        assert_eq!(cluster.propose(1, 1), Ok(sum));
    }
    let leader = cluster.handle(cluster.leader());
    let links = leader.status().peers;
    let link = links.iter().find(|link| link.id == id(3)).expect("it is a member");
    assert!(!link.connected && link.dropped > 0, "{link:?}");
    drop(black_hole);
    cluster.start(3);
    assert_eq!(cluster.agreed_state(), (200, 200));
}

#[test]
fn a_half_open_connection_is_noticed_and_replaced() {
    let mut cluster = Cluster::new(3);
    let proxy = Proxy::to(cluster.configs[2].listen);
    for config in &mut cluster.configs[..2] {
        config.peers.insert(id(3), proxy.address.to_string());
    }
    for number in 1..=3 {
        cluster.start(number);
    }
    cluster.propose(1, 1).expect("nothing is broken");
    let is_connected = |cluster: &Cluster, number: usize| {
        let links = cluster.handle(number).status().peers;
        links.iter().any(|link| link.id == id(3) && link.connected)
    };
    wait_for("the links", || {
        (is_connected(&cluster, 1) && is_connected(&cluster, 2)).then_some(())
    });
    proxy.is_frozen.store(true, Ordering::Relaxed);
    wait_for("the loss to be noticed", || {
        assert!(!cluster.handle(1).status().peers.iter().any(|link| link.stalled), "it is gone");
        (!is_connected(&cluster, 1) && !is_connected(&cluster, 2)).then_some(())
    });
    assert_eq!(cluster.propose(1, 1), Ok(2), "two are a majority");
    proxy.is_frozen.store(false, Ordering::Relaxed);
    wait_for("new links", || {
        (is_connected(&cluster, 1) && is_connected(&cluster, 2)).then_some(())
    });
    assert_eq!(cluster.agreed_state(), (2, 2));
}

/// A cluster of three with a proxy for each link, by the nodes at both ends.
pub(crate) fn proxied() -> (Cluster, BTreeMap<(usize, usize), Proxy>) {
    proxied_with(|_| {})
}

/// [`proxied`] with changes to the configurations.
fn proxied_with(change: impl Fn(&mut NodeConfig)) -> (Cluster, BTreeMap<(usize, usize), Proxy>) {
    let mut cluster = Cluster::new(3);
    cluster.configs.iter_mut().for_each(change);
    let mut proxies = BTreeMap::new();
    for from in 1..=3 {
        for to in (1..=3).filter(|&to| to != from) {
            let proxy = Proxy::to(cluster.configs[to - 1].listen);
            cluster.configs[from - 1].peers.insert(id(to), proxy.address.to_string());
            proxies.insert((from, to), proxy);
        }
    }
    for number in 1..=3 {
        cluster.start(number);
    }
    (cluster, proxies)
}

/// If a leader cannot reach its followers, the next leader overwrites the commands that it
/// accepted. Their callers must get an error as soon as the old leader knows, and not the result of
/// the entry that replaced theirs.
#[test]
fn what_is_overwritten_is_answered_as_not_applied() {
    let (cluster, proxies) = proxied();
    assert_eq!(cluster.propose(1, 1), Ok(1));
    let old = cluster.leader();
    let is_cut_off = |yes| {
        for (_, proxy) in proxies.iter().filter(|((from, to), _)| *from == old || *to == old) {
            proxy.is_frozen.store(yes, Ordering::Relaxed);
        }
    };
    is_cut_off(true);
    let handle = cluster.handle(old);
    let waiting = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let proposal = handle.propose_within(number_command(10), Duration::from_secs(30));
        runtime.expect("a runtime").block_on(proposal)
    });
    let new = wait_for("the next leader", || {
        let leads = |&number: &usize| {
            number != old && cluster.handle(number).status().raft.role == RoleKind::Leader
        };
        (1..=3).find(leads)
    });
    for sum in [101, 201, 301] {
        assert_eq!(cluster.propose(new, 100), Ok(sum));
    }
    is_cut_off(false);
    let outcome = waiting.join().expect("no panic");
    assert_eq!(outcome.err(), Some(NotApplied::Superseded.into()));
    assert_eq!(cluster.agreed_state(), (301, 4));
}

/// A command that was sent to the leader may be applied even if the connection breaks before the
/// answer arrives: the caller must not get "not applied", and the command must not be resent.
#[test]
fn what_was_forwarded_before_the_connection_broke_is_unknown() {
    let (cluster, proxies) = proxied();
    let leader = cluster.leader();
    let follower = cluster.follower();
    assert_eq!(cluster.propose(follower, 1), Ok(1), "the way to the leader is open");
    // Blocks what the leader sends on connections that the follower opened, which are only answers.
    proxies[&(follower, leader)].is_mute.store(true, Ordering::Relaxed);
    let outcome = cluster.propose(follower, 10);
    assert_eq!(outcome, Err(Unknown::ConnectionLost.into()));
    proxies[&(follower, leader)].is_mute.store(false, Ordering::Relaxed);
    assert_eq!(cluster.agreed_state(), (11, 2), "it was applied, once");
}

/// Reads at the leader with each consistency while all links are blocked. Returns whether the reads
/// succeed.
fn reads_without_links(
    (cluster, proxies): &(Cluster, BTreeMap<(usize, usize), Proxy>),
    consistencies: [Consistency; 2],
) -> [bool; 2] {
    let cut = |yes| {
        proxies.values().for_each(|proxy| proxy.is_frozen.store(yes, Ordering::Relaxed));
    };
    loop {
        let leader = cluster.leader();
        let handle = cluster.handle(leader);
        // A new leader has no lease yet.
        cluster.propose(leader, 1).expect("nothing is broken");
        let begin = Instant::now();
        cut(true);
        let succeeded = consistencies.map(|consistency| {
            let read = handle.read_within(consistency, Duration::from_millis(300));
            cluster.block_on(async { read.await.is_ok() })
        });
        cut(false);
        // If the machine was busy for longer, the lease may have expired, so the attempt does not
        // count.
        if begin.elapsed() < Duration::from_secs(2) {
            return succeeded;
        }
    }
}

#[test]
fn a_lease_read_needs_no_round_as_long_as_the_lease_holds() {
    let patient = |config: &mut NodeConfig| config.election_timeout = Duration::from_secs(3);
    let leased = proxied_with(|config| {
        patient(config);
        config.lease_clock_drift_ppm = Some(10_000);
    });
    let both = [Consistency::Lease, Consistency::Linearizable];
    assert_eq!(reads_without_links(&leased, both), [true, false]);
    // Without leases, a lease read needs a round of messages too.
    assert_eq!(reads_without_links(&proxied_with(patient), both), [false, false]);

    // A follower needs only the leader, and the leader needs no other node.
    let (cluster, proxies) = &leased;
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.propose(leader, 1).expect("nothing is broken");
    let others = |from, to| (from, to) != (follower, leader) && (from, to) != (leader, follower);
    for (_, proxy) in proxies.iter().filter(|((from, to), _)| others(*from, *to)) {
        proxy.is_frozen.store(true, Ordering::Relaxed);
    }
    let read = cluster.handle(follower);
    let sum = cluster.block_on(async { read.read(Consistency::Lease).await.map(|it| it.sum) });
    assert!(sum.is_ok(), "{sum:?}");
}

#[test]
fn when_the_lease_is_over_a_read_that_relies_on_it_is_not_served() {
    let (cluster, proxies) = proxied_with(|config| config.lease_clock_drift_ppm = Some(10_000));
    let old = cluster.leader();
    cluster.propose(old, 1).expect("nothing is broken");
    for (_, proxy) in proxies.iter().filter(|((from, to), _)| *from == old || *to == old) {
        proxy.is_frozen.store(true, Ordering::Relaxed);
    }
    let new = (1..=3).find(|&number| number != old).expect("another one");
    // The client reaches both nodes, and the old leader does not know that it no longer leads.
    assert_eq!(cluster.propose(new, 10), Ok(11));
    let handle = cluster.handle(old);
    let read = handle.read_within(Consistency::Lease, Duration::from_millis(300));
    let served = cluster.block_on(async { read.await.map(|it| it.sum) });
    assert!(served.is_err(), "stale: {served:?}");
}

/// A proxy that forwards bytes, or keeps its connections open and forwards nothing.
pub(crate) struct Proxy {
    address: SocketAddr,
    pub(crate) is_frozen: Arc<AtomicBool>,
    /// Blocks the replies only.
    is_mute: Arc<AtomicBool>,
    /// Blocks a connection from its first large packet on, as a wrong MTU does.
    pub(crate) loses_large_packets: Arc<AtomicBool>,
    /// Limits each connection to 1 Mbit/s.
    pub(crate) is_slow: Arc<AtomicBool>,
}

impl Proxy {
    fn to(target: SocketAddr) -> Self {
        let listener = TcpListener::bind(address()).expect("the address is free");
        let address = listener.local_addr().expect("it is bound");
        let is_frozen = Arc::new(AtomicBool::new(false));
        let is_mute = Arc::new(AtomicBool::new(false));
        let (frozen, mute) = (Arc::clone(&is_frozen), Arc::clone(&is_mute));
        let [loses_large_packets, is_slow] = <[Arc<AtomicBool>; 2]>::default();
        let narrow = [Arc::clone(&loses_large_packets), Arc::clone(&is_slow)];
        // The threads end with the test process, or with their connections.
        std::thread::spawn(move || {
            for from in listener.incoming().filter_map(Result::ok) {
                // Closes the connection if nothing listens at the target.
                let Ok(to) = TcpStream::connect(target) else { continue };
                let (from_back, to_back) = (from.try_clone(), to.try_clone());
                let (Ok(from_back), Ok(to_back)) = (from_back, to_back) else { continue };
                let there = vec![Arc::clone(&frozen)];
                let back = vec![Arc::clone(&frozen), Arc::clone(&mute)];
                let narrow = narrow.clone();
                std::thread::spawn(move || pass(from, to, &there, &narrow));
                std::thread::spawn(move || pass(to_back, from_back, &back, &Default::default()));
            }
        });
        Self { address, is_frozen, is_mute, loses_large_packets, is_slow }
    }
}

/// Forwards bytes while no flag in `kept_back` is set.
fn pass(
    mut from: TcpStream,
    mut to: TcpStream,
    kept_back: &[Arc<AtomicBool>],
    [loses_large, is_slow]: &[Arc<AtomicBool>; 2],
) {
    let is_set = |flag: &Arc<AtomicBool>| flag.load(Ordering::Relaxed);
    let wait = |length| {
        while kept_back.iter().any(is_set) || length > 1450 && is_set(loses_large) {
            std::thread::sleep(Duration::from_millis(5));
        }
    };
    let mut buffer = [0; 64 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        wait(length);
        if is_set(is_slow) {
            std::thread::sleep(Duration::from_micros(8 * length as u64));
        }
        if to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(std::net::Shutdown::Both);
    let _ = from.shutdown(std::net::Shutdown::Both);
}
