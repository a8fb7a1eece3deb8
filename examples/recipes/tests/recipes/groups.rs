//! A group is bootstrapped and moved under random faults, by repeating each step.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use raft_grpc::{Consistency, GroupId, Host, NodeId};
use raft_testkit::{GroupClient, SimHosts, World};
use recipes::counter::Counter;
use recipes::{found_group, move_group};
use test_size::has_default_seeds;

use crate::{FAULTS, for_each_seed, ms, n};

/// The group of the recipes. The run knows nothing of it, and so does not repair it.
const GROUP: GroupId = GroupId(7);
const ADD_ONE: &[u8] = &1_u64.to_be_bytes();

struct Operator<'a> {
    world: &'a World,
    hosts: &'a SimHosts<Counter>,
    /// The hosts on which the group is to run.
    placed: Cell<&'static [u64]>,
    sent: Cell<u64>,
    acknowledged: Cell<u64>,
}

impl Operator<'_> {
    async fn attempt(&self, id: u64, step: impl AsyncFnOnce(&Host) -> bool + 'static) -> bool {
        self.world.sleep(ms(20)).await;
        self.world.timeout(ms(500), self.hosts.call(n(id), step)).await == Some(Some(true))
    }

    /// Starts the group as at the first time, as each host does after a restart.
    async fn start_everywhere(&self) {
        for &id in self.placed.get() {
            let start = async move |host: &Host| match id {
                4 => move_group::on_each_new_host::<Counter>(host).await.is_ok(),
                _ => found_group::found::<Counter>(host).await.is_ok(),
            };
            self.attempt(id, start).await;
        }
    }

    async fn repeat(&self, id: u64, step: impl AsyncFnOnce(&Host) -> bool + Copy + 'static) {
        let deadline = self.world.now() + ms(120_000);
        while !self.attempt(id, step).await {
            assert!(self.world.now() < deadline, "a step on host {id} does not succeed");
            self.start_everywhere().await;
        }
    }

    async fn write(&self) {
        let write = async |host: &Host| match host.group::<Counter>(GROUP) {
            Some(shard) => shard.propose(ADD_ONE.into()).await.is_ok(),
            None => false,
        };
        self.start_everywhere().await;
        self.sent.update(|it| it + 1);
        if self.attempt(2 + self.world.random() % 2, write).await {
            self.acknowledged.update(|it| it + 1);
        }
    }

    async fn bootstrap_and_move(&self) {
        while self.acknowledged.get() < 3 {
            assert!(self.sent.get() < 500, "the group takes no writes");
            self.write().await;
        }
        self.placed.set(&[1, 2, 3, 4]);
        self.repeat(2, async |host: &Host| match host.group::<Counter>(GROUP) {
            Some(it) => {
                move_group::then_on_one_member(&it, &[2, 3, 4].map(n), &[n(1)]).await.is_ok()
            }
            None => false,
        })
        .await;
        self.placed.set(&[2, 3, 4]);
        self.write().await;
        self.repeat(1, async |host: &Host| move_group::then_on_each_old_host(host).await.is_ok())
            .await;
    }

    async fn check_new_host(&self) {
        let expected = (self.acknowledged.get(), self.sent.get());
        self.repeat(4, async move |host: &Host| {
            let Some(shard) = host.group::<Counter>(GROUP) else { return false };
            let count = shard.query(Consistency::Linearizable, |it| it.count).await;
            let Ok(count) = count else { return false };
            assert!((expected.0..=expected.1).contains(&count), "{count}, not in {expected:?}");
            let members = shard.status().raft.membership;
            assert!(members.is_voter(n(4)) && !members.contains(n(1)), "{members}");
            true
        })
        .await;
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn bootstrap_and_move_under_faults_keep_writes_if_repeated() {
    let checked = AtomicU64::new(0);
    for_each_seed(async |world| {
        let hosts = SimHosts::start(world, 4, |_, _| Counter::default());
        // The run numbers its own groups from the greatest that it knows.
        for group in [100, 101] {
            hosts.found(GroupId(group), &hosts.hosts()[..3]).await;
        }
        for id in hosts.hosts() {
            hosts.machine(id).disk().put("original", Vec::new());
        }
        let is_new = |id: NodeId| hosts.machine(id).disk().read("original").is_none();
        let (placed, (sent, acknowledged)) = (Cell::new(&[1, 2, 3][..]), Default::default());
        let operator = Operator { world, hosts: &hosts, placed, sent, acknowledged };
        let session = async |client: &GroupClient<'_, Counter>| _ = client.propose(ADD_ONE).await;
        let run = async {
            let have_faults_ended = Cell::new(false);
            let faults = async {
                hosts.run_with_faults(FAULTS, |it| it.count, session).await;
                have_faults_ended.set(true);
            };
            let operate = async {
                operator.bootstrap_and_move().await;
                // The run expects all groups to become idle. None does while a live host leaves it stopped.
                while !have_faults_ended.get() {
                    operator.start_everywhere().await;
                }
            };
            tokio::join!(faults, operate);
            operator.check_new_host().await;
        };
        let disk_is_lost = async {
            while !hosts.hosts().into_iter().any(is_new) {
                world.sleep(ms(10)).await;
            }
        };
        tokio::select! {
            biased;
            // A host with a new disk is a new member, which these recipes do not cover.
            () = disk_is_lost => {}
            () = run => { checked.fetch_add(1, Relaxed); }
        }
    });
    assert!(!has_default_seeds() || checked.into_inner() > 0, "each run has lost a disk");
}
