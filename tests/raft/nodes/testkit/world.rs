//! Machines, threads and the network of a world.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use raft_env::net::{Listener, Stream};
use raft_grpc::{
    AppliedEntry, Capture, Fact, LogIndex, LogPosition, NodeConfig, NodeId, PeerSecurity,
    RestoreError, StateMachine, Term,
};
use raft_testkit::{Link, Machine, World};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const SECOND: Duration = Duration::from_secs(1);

/// Starts a server that sends back what it gets.
fn spawn_echo_server(machine: &Machine) -> SocketAddr {
    machine.spawn(async {
        let listener = Listener::bind(([0, 0, 0, 0], 7).into()).await.expect("the port is free");
        while let Ok((stream, _)) = listener.accept().await {
            let (mut from, mut to) = tokio::io::split(stream);
            tokio::spawn(async move { tokio::io::copy(&mut from, &mut to).await });
        }
    });
    SocketAddr::new(machine.ip(), 7)
}

async fn ping(address: SocketAddr, bytes: usize) -> std::io::Result<()> {
    let network = raft_env::net::network().expect("it is simulated");
    let mut stream: Stream = network.connect(address).await?;
    stream.write_all(&vec![1; bytes]).await?;
    stream.read_exact(&mut vec![0; bytes]).await.map(drop)
}

#[test]
fn small_mtu_delays_only_large_packets_until_healed() {
    World::run(1, async |world| {
        let (server, client) = (world.machine("server"), world.machine("client"));
        let address = spawn_echo_server(&server);
        world.set_link(&client, &server, Link::with_mtu(1400));
        let mut large = client.spawn(ping(address, 2000));
        client.spawn(ping(address, 100)).await.unwrap().unwrap();
        assert!(world.timeout(10 * SECOND, &mut large).await.is_none());
        world.heal();
        large.await.unwrap().unwrap();
    });
}

#[test]
fn thread_that_uses_disk_in_destructor_unwinds_after_power_loss_in_write() {
    struct RemovesFile;
    impl Drop for RemovesFile {
        fn drop(&mut self) {
            let _ = raft_env::disk("data".as_ref()).expect("it is simulated").remove("file");
        }
    }
    World::run(1, async |world| {
        let machine = world.machine("server");
        let write = || {
            let _cleanup = RemovesFile;
            drop(raft_env::disk("data".as_ref()).expect("it is simulated").create("file"));
        };
        machine.power_off_after(0);
        machine.spawn(async move { drop(raft_env::thread::spawn("writer", write)) });
        world.sleep(SECOND).await;
        assert!(!machine.is_running());
    });
    assert!(!std::thread::panicking());
}

#[test]
fn kill_unwinds_hung_thread_that_destructor_of_another_waits_for() {
    struct Joins(Option<raft_env::thread::JoinHandle<()>>);
    impl Drop for Joins {
        fn drop(&mut self) {
            drop(self.0.take().map(raft_env::thread::JoinHandle::join));
        }
    }
    fn hang() {
        loop {
            raft_env::thread::sleep(SECOND);
        }
    }
    // The seed decides which of the two unwinds first.
    for seed in 0..8 {
        World::run(seed, async |world| {
            let machine = world.machine("server");
            let own = || {
                let _hung = Joins(raft_env::thread::spawn("hung", hang).ok());
                hang();
            };
            machine.spawn(async move { drop(raft_env::thread::spawn("owner", own)) });
            world.sleep(SECOND).await;
        });
        assert!(!std::thread::panicking(), "seed {seed}");
    }
}

#[test]
fn connect_is_refused_after_kill_and_hangs_after_power_loss() {
    World::run(1, async |world| {
        let (server, client) = (world.machine("server"), world.machine("client"));
        let address = spawn_echo_server(&server);
        client.spawn(ping(address, 1)).await.unwrap().unwrap();
        server.kill();
        let refused = client.spawn(ping(address, 1)).await.unwrap().unwrap_err();
        assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
        server.power_off();
        assert!(world.timeout(10 * SECOND, client.spawn(ping(address, 1))).await.is_none());
    });
}

#[test]
fn monotonic_clock_counts_process_pause_but_not_system_sleep() {
    for (halt, expected) in [(Machine::pause as fn(&Machine), 10), (Machine::suspend, 2)] {
        World::run(1, async |world| {
            let machine = world.machine("a");
            let measured = machine.spawn(async {
                let (monotonic, wall) = (raft_env::now(), raft_env::wall_clock());
                tokio::time::sleep(2 * SECOND).await;
                (raft_env::now() - monotonic, raft_env::wall_clock().duration_since(wall).unwrap())
            });
            world.sleep(SECOND / 2).await;
            halt(&machine);
            world.sleep(10 * SECOND).await;
            machine.resume();
            let (monotonic, wall) = measured.await.unwrap();
            assert_eq!(monotonic.as_secs(), expected);
            assert!(wall >= 10 * SECOND);
        });
    }
}

#[test]
fn thread_panic_is_reported() {
    World::run(1, async |world| {
        let work = async { raft_env::task::spawn_blocking(|| panic!("a bug")).await.is_err() };
        assert_eq!(world.machine("a").spawn(work).await, Some(true));
        assert!(world.take_panics()[0].contains("a bug"));
    });
}

struct Count(u64);

impl StateMachine for Count {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        self.0 += 1;
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        let count = self.0;
        Capture::new(move |to| to.write_all(&count.to_be_bytes()))
    }

    fn restore(&self, from: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes)?;
        Ok(Self(u64::from_be_bytes(bytes)))
    }
}

/// Three nodes that propose for a while, and lose their power in turn.
fn run_cluster(seed: u64) -> (String, u64) {
    World::run(seed, async |world| {
        let ids = || (1..=3).filter_map(NodeId::new);
        let peers: BTreeMap<_, _> = ids().map(|id| (id, format!("{id}:7000"))).collect();
        let start = |(id, machine): &(NodeId, Machine)| {
            let listen = ([0, 0, 0, 0], 7000).into();
            let mut config = NodeConfig::new("test", *id, "data", listen, peers.clone());
            (config.security, config.segment_bytes) = (PeerSecurity::Plaintext, 64 << 10);
            machine.spawn(async {
                let (node, _task) = raft_grpc::start(config, Count(0)).await.expect("it starts");
                loop {
                    let applied = node.propose(Bytes::from_static(b"+")).await;
                    tracing::info!("applied: {:?}", applied.map(|it| it.position));
                    tokio::time::sleep(SECOND / 10).await;
                }
            });
        };
        let nodes: Vec<_> = ids().map(|id| (id, world.machine(&id.to_string()))).collect();
        nodes.iter().for_each(start);
        for node in &nodes {
            world.sleep(2 * SECOND).await;
            node.1.power_off();
            world.sleep(SECOND).await;
            start(node);
        }
        (world.trace(), world.traffic_digest())
    })
}

/// Starts a cluster of one node on this machine, and commits the command `+`.
async fn commit_one_command(machine: &Machine) {
    let commit = async {
        let (id, listen) = (NodeId::new(1).unwrap(), ([0, 0, 0, 0], 7000).into());
        let mut config =
            NodeConfig::new("test", id, "data", listen, [(id, "a:7000".into())].into());
        (config.security, config.segment_bytes) = (PeerSecurity::Plaintext, 64 << 10);
        let (node, task) = raft_grpc::start(config, Count(0)).await.expect("it starts");
        node.propose(Bytes::from_static(b"+")).await.expect("it leads");
        tokio::spawn(async move {
            let _running = (node, task);
            std::future::pending::<()>().await;
        });
    };
    machine.spawn(commit).await.expect("it runs");
}

#[test]
fn invariants_report_each_false_promise() {
    let (own, peer) = (NodeId::new(1).unwrap(), NodeId::new(2).unwrap());
    let future = LogPosition::new(Term(1), LogIndex(99));
    let sent =
        |term, vote, acknowledges| Fact::Sent { from: own, to: peer, term, vote, acknowledges };
    for (fact, expected) in [
        (sent(Term(1), Some(own), Some((LogIndex(2), Some(Term(1))))), None),
        (sent(Term(2), None, None), Some("after a power cut")),
        (sent(Term(1), Some(peer), None), Some("after a power cut")),
        (sent(Term(1), None, Some((future.index, None))), Some("after a power cut")),
        (Fact::Started { lost: future }, Some("the next start forgets")),
        (Fact::Superseded(future), Some("is given up")),
        (Fact::NotApplied(Bytes::from_static(b"+")), Some("more often than it was proposed")),
    ] {
        World::run(1, async |world| {
            world.check_invariants();
            let (machine, name) = (world.machine("a"), format!("{fact:?}"));
            commit_one_command(&machine).await;
            machine.spawn(async move { raft_env::sim::observe(&fact) }).await;
            let found = world.take_panics().concat();
            assert!(expected.map_or(found.is_empty(), |it| found.contains(it)), "{name}: {found}");
        });
    }
}

#[test]
fn next_fact_returns_before_packets_of_that_tick_arrive() {
    World::run(1, async |world| {
        let (server, client) = (world.machine("server"), world.machine("client"));
        let address = spawn_echo_server(&server);
        let echo = client.spawn(async move {
            let network = raft_env::net::network().expect("it is simulated");
            let mut stream: Stream = network.connect(address).await?;
            stream.write_all(b"x").await?;
            raft_env::sim::probe("sent");
            stream.read_u8().await
        });
        let probe = world.next_fact(|_, fact| fact.downcast_ref::<&str>().copied()).await;
        assert_eq!(probe, "sent");
        world.set_link(&client, &server, Link::CUT);
        assert!(world.timeout(10 * SECOND, echo).await.is_none());
    });
}

/// `tracing` asks once per call site whether anybody listens.
#[test]
fn event_first_logged_outside_any_world_is_traced() {
    let log = || tracing::info!("an event");
    let trace = World::run(1, async |world| {
        std::thread::spawn(log).join().expect("logging does not panic");
        log();
        world.trace()
    });
    assert_eq!(trace.matches("an event").count(), 1, "{trace}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn same_seed_reproduces_cluster_trace() {
    let first = run_cluster(7);
    assert!(first.0.matches("applied: Ok").count() > 100, "{}", first.0);
    assert!(first == run_cluster(7) || !World::IS_DETERMINISTIC);
    assert!(first != run_cluster(8));
}
