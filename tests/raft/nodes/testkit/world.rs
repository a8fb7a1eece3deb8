//! Machines, threads and the network of a world.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use raft_env::net::{Listener, Stream};
use raft_grpc::{
    AppliedEntry, Capture, NodeConfig, NodeId, PeerSecurity, RestoreError, StateMachine,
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
fn same_seed_reproduces_cluster_trace() {
    let first = run_cluster(7);
    assert!(first.0.matches("applied: Ok").count() > 100, "{}", first.0);
    assert!(first == run_cluster(7) || !World::IS_DETERMINISTIC);
    assert!(first != run_cluster(8));
}
