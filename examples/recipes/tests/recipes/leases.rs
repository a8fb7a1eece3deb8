//! A command that was decided in one term acts in no other; and what clocks do to a lease.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use raft_grpc::typed::{CallOptions, Called, Typed, encode_call};
use raft_grpc::{CommandId, Consistency, GroupId, LogIndex, NodeId, RaftHandle, RoleKind, Term};
use raft_testkit::{Client, SimCluster, SimHosts, World};
use recipes::leader_duties::run_duties;
use recipes::lock::{self, Command, Lease};
use test_size::has_default_seeds;

use crate::{FAULTS, for_each_seed, ms, n};

type Lock = Typed<lock::Lock>;

/// One attempt with a new id, so that its position is where the command acts.
fn encode(command: &Command) -> Bytes {
    thread_local!(static NONCE: Cell<u64> = const { Cell::new(0) });
    let id = CommandId::new(LogIndex(0), NONCE.replace(NONCE.get() + 1));
    encode_call::<lock::Lock>(id, command).unwrap()
}

fn decode<T: serde::de::DeserializeOwned>(response: &[u8]) -> Option<T> {
    ciborium::from_reader(response.strip_prefix(&[0])?).ok()
}

async fn acquire(cluster: &SimCluster<Lock>, holder: u64, millis: u64) -> Lease {
    let command = encode(&Command::Acquire { holder, millis });
    decode(&cluster.propose(cluster.leader().await, command).await.unwrap().response).unwrap()
}

async fn renew(cluster: &SimCluster<Lock>, token: LogIndex, millis: u64) -> Option<Lease> {
    let command = encode(&Command::Renew { token, millis });
    decode(&cluster.propose(cluster.leader().await, command).await.unwrap().response).unwrap()
}

async fn lease(cluster: &SimCluster<Lock>) -> Option<Lease> {
    cluster.query(cluster.leader().await, Consistency::Linearizable, |it| it.lease).await.unwrap()
}

async fn make_leader(cluster: &SimCluster<Lock>, id: NodeId) {
    let done =
        cluster.call(id, async move |node| node.transfer_leadership(Some(id), ms(5000)).await);
    assert_eq!(done.await, Some(Ok(id)));
}

/// Asserts that a duty starts once in a term, on a current state, and runs only on the leader.
async fn check_duties(node: RaftHandle<Lock>, terms: Rc<RefCell<BTreeSet<Term>>>) {
    let duty = async |term| {
        assert!(terms.borrow_mut().insert(term), "two duties in term {term}");
        if let Ok(state) = node.read(Consistency::Stale).await {
            assert!(state.applied().term >= term);
        }
        loop {
            let status = node.status().raft;
            assert_eq!((status.role, status.term), (RoleKind::Leader, term));
            tokio::time::sleep(ms(20)).await;
        }
    };
    node.while_leading(&duty).await;
}

#[test]
#[ignore = "slow: left to the gate"]
fn lock_under_faults_gives_each_holder_a_greater_token() {
    const DEAD: u64 = 0;
    let with_one_holder = AtomicU64::new(0);
    for_each_seed(async |world| {
        let cluster = SimCluster::start(world, 3, |_| Lock::default());
        // By `tokio::spawn`, as in a program: the task must be `Send`.
        cluster.spawn_at_boot(async |node| drop(tokio::spawn(run_duties(node, |it| it == DEAD))));
        let terms = Rc::default();
        cluster.spawn_at_boot(move |node| check_duties(node, Rc::clone(&terms)));
        let leases = RefCell::new(BTreeMap::new());
        let session = async |client: &Client<'_, Lock>| {
            // Often too short to last until the holder's next command.
            let command = Command::Acquire { holder: client.id(), millis: client.random(1..40) };
            if let Ok(applied) = client.propose(encode(&command)).await {
                let lease: Lease = decode(&applied.response).unwrap();
                leases.borrow_mut().insert(applied.position.index, lease);
            }
        };
        cluster.run_with_faults(FAULTS, |it| it.lease, session).await;
        let leases = Vec::from_iter(leases.take().into_values());
        let has_one_holder = leases.iter().all(|it| it.holder == leases[0].holder);
        with_one_holder.fetch_add(u64::from(has_one_holder), Relaxed);
        for (earlier, later) in leases.iter().zip(leases.iter().skip(1)) {
            let is_same = (earlier.token, earlier.holder) == (later.token, later.holder);
            assert!(is_same || earlier.token < later.token, "{earlier:?}, then {later:?}");
            assert!(earlier.holder == DEAD || earlier.until <= later.until);
        }
    });
    assert!(!has_default_seeds() || with_one_holder.into_inner() == 0);
}

#[test]
#[ignore = "slow: left to the gate"]
fn revocation_under_faults_acts_only_in_its_term() {
    let late = AtomicU64::new(0);
    for_each_seed(async |world| {
        let cluster = SimCluster::start(world, 3, |_| Lock::default());
        // One client, so that each token gets one revocation, and nothing else ends its lease.
        let session = async |client: &Client<'_, Lock>| {
            if client.id() > 0 {
                return std::future::pending().await;
            }
            let holder = client.random(0..u64::MAX);
            let command = Command::Acquire { holder, millis: u64::MAX };
            let Ok(granted) = client.propose(encode(&command)).await else { return };
            let lease: Lease = decode(&granted.response).unwrap();
            let decided_in = granted.position.term;
            if client.random(0..4) == 0 {
                client.call(async |node| node.transfer_leadership(None, ms(250)).await).await;
            }
            let revoke = Command::Revoke { token: lease.token, decided_in };
            let Ok(applied) = client.propose(encode(&revoke)).await else { return };
            if lease.holder == holder {
                let is_late = applied.position.term != decided_in;
                assert_eq!(
                    decode::<Option<Lease>>(&applied.response).unwrap() == Some(lease),
                    is_late
                );
                late.fetch_add(u64::from(is_late), Relaxed);
            }
        };
        cluster.run_with_faults(FAULTS, |it| it.lease, session).await;
    });
    assert!(!has_default_seeds() || late.into_inner() > 0, "no revocation came late");
}

#[test]
#[ignore = "slow: left to the gate"]
fn duties_after_restart_of_idle_cluster_expire_and_revoke() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Lock::default());
        let granted = acquire(&cluster, 1, 3000).await;
        cluster.spawn_at_boot(|node| run_duties(node, |holder| holder == 2));
        for id in cluster.members() {
            cluster.restart(id);
        }
        assert_eq!(lease(&cluster).await, Some(granted));
        world.sleep(ms(3200)).await;
        assert_eq!(lease(&cluster).await, None);
        acquire(&cluster, 2, 60_000).await;
        world.sleep(ms(200)).await;
        assert_eq!(lease(&cluster).await, None);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn duties_on_hosts_run_for_each_group() {
    World::run(1, async |world| {
        let hosts = SimHosts::start(&world, 3, |_, _| Lock::default());
        hosts.found(GroupId(1), &hosts.hosts()).await;
        hosts.spawn_at_boot(|_, node| run_duties(node, |_| true));
        hosts.found(GroupId(2), &hosts.hosts()).await;
        for group in hosts.groups() {
            let command = encode(&Command::Acquire { holder: 1, millis: 60_000 });
            hosts.propose(n(1), group, command).await.unwrap();
            world.sleep(ms(800)).await;
            let lease = hosts.query(n(2), group, Consistency::Linearizable, |it| it.lease);
            assert_eq!(lease.await, Ok(None));
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn lease_across_leaders_with_skewed_clocks_ends_up_to_two_seconds_early() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Lock::default());
        cluster.machine(n(1)).set_clock_offset_ms(-950);
        cluster.machine(n(2)).set_clock_offset_ms(950);
        make_leader(&cluster, n(1)).await;
        world.sleep(ms(2500)).await;
        let begin = world.now();
        acquire(&cluster, 1, 3000).await;
        make_leader(&cluster, n(2)).await;
        while acquire(&cluster, 2, 3000).await.holder == 1 {
            world.sleep(ms(50)).await;
        }
        assert!((ms(1000)..ms(1500)).contains(&(world.now() - begin)));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn majority_of_clocks_ahead_ends_leases_and_then_stops_time() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Lock::default());
        make_leader(&cluster, n(1)).await;
        acquire(&cluster, 1, 60_000).await;
        for (offset, wait, holder) in [(3_600_000, 5000, 2), (0, 12_000, 3)] {
            for id in [n(2), n(3)] {
                cluster.machine(id).set_clock_offset_ms(offset);
            }
            // The lease outlasts the seconds in which the leader has yet to hear of the correction.
            world.sleep(ms(wait)).await;
            assert_eq!(acquire(&cluster, holder, 6000).await.holder, 2);
        }
        cluster.spawn_at_boot(|node| run_duties(node, |_| true));
        world.sleep(ms(200)).await;
        assert_eq!(lease(&cluster).await, None, "a revocation needs no time");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn slow_clock_of_one_of_two_survivors_stops_time() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Lock::default());
        make_leader(&cluster, n(1)).await;
        cluster.crash(n(3));
        cluster.machine(n(2)).set_clock_offset_ms(-3_600_000);
        world.sleep(ms(11_000)).await;
        acquire(&cluster, 1, 1000).await;
        world.sleep(ms(2000)).await;
        assert_eq!(acquire(&cluster, 2, 1000).await.holder, 1);
    });
}

#[test]
fn revocation_of_deposed_leader_is_forwarded_and_ignored() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Lock::default());
        make_leader(&cluster, n(1)).await;
        let granted = acquire(&cluster, 1, 60_000).await;
        let decided_in = cluster.status(n(1)).unwrap().raft.term;
        make_leader(&cluster, n(2)).await;
        let revoke = encode(&Command::Revoke { token: granted.token, decided_in });
        assert!(cluster.propose(n(1), revoke).await.unwrap().position.term > decided_in);
        assert_eq!(lease(&cluster).await, Some(granted));
    });
}

#[test]
fn renewal_after_pause_gets_no_token_that_passes_the_fence() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Lock::default());
        let paused = acquire(&cluster, 1, 500).await;
        world.sleep(ms(600)).await;
        let fence = acquire(&cluster, 2, 500).await.token;
        assert!(paused.token < fence);
        assert_eq!(renew(&cluster, paused.token, 500).await, None);
        world.sleep(ms(600)).await;
        assert_eq!(renew(&cluster, paused.token, 500).await, None);
        assert_eq!(lease(&cluster).await, None);
        // A late copy of the paused holder's `Acquire`.
        let unasked = acquire(&cluster, 1, 500).await;
        assert_eq!(renew(&cluster, paused.token, 5000).await, None);
        assert_eq!(lease(&cluster).await, Some(unasked));
    });
}

#[test]
fn renewal_in_time_keeps_token_and_never_shortens() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| Lock::default());
        let granted = acquire(&cluster, 1, 500).await;
        let renewed = renew(&cluster, granted.token, 5000).await.unwrap();
        assert!(renewed.token == granted.token && renewed.until > granted.until);
        assert_eq!(renew(&cluster, granted.token, 1).await, Some(renewed));
    });
}

/// Notes the term and the index of the tick with which each duty begins.
async fn note_ticks(node: RaftHandle<Lock>, tokens: Rc<RefCell<BTreeMap<Term, LogIndex>>>) {
    let duty = async |term| {
        let tick = Command::Renew { token: LogIndex(0), millis: 0 };
        if let Ok(Called { position, .. }) = node.call_with(tick, CallOptions::default()).await
            && position.term == term
        {
            assert_eq!(tokens.borrow_mut().insert(term, position.index), None);
        }
    };
    node.while_leading(&duty).await;
}

#[test]
#[ignore = "slow: left to the gate"]
fn tick_under_faults_gives_each_duty_a_greater_token() {
    let with_one_duty = AtomicU64::new(0);
    for_each_seed(async |world| {
        let cluster = SimCluster::start(world, 3, |_| Lock::default());
        let tokens = Rc::default();
        let shared = Rc::clone(&tokens);
        cluster.spawn_at_boot(move |node| note_ticks(node, Rc::clone(&shared)));
        let session = async |client: &Client<'_, Lock>| {
            if client.id() == 0 {
                client.call(async |node| node.transfer_leadership(None, ms(250)).await).await;
            }
            world.sleep(ms(200)).await;
        };
        cluster.run_with_faults(FAULTS, |it| it.lease, session).await;
        let tokens = Vec::from_iter(tokens.take().into_values());
        with_one_duty.fetch_add(u64::from(tokens.len() <= 1), Relaxed);
        assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    });
    assert!(!has_default_seeds() || with_one_duty.into_inner() == 0);
}
