//! `SimCluster` with a counter on a mock of a database, into which the usual bugs are planted.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::panic::catch_unwind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use raft_env::sync::lock;
use raft_grpc::Consistency::{Linearizable, Stale};
use raft_grpc::{
    AppliedEntry, Capture, DirectoryId, LogPosition, NodeConfig, NodeId, RestoreError,
    StateMachine, SyncState,
};
use raft_testkit::{Boot, SimCluster, World};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    None,
    /// `apply` reads the database, and misses the earlier commands of its batch.
    BlindToItsBatch,
    /// The `Capture` reads the state when it runs, not when `snapshot` was called.
    LateCapture,
    /// The `Capture` fails.
    FailingCapture,
    /// `sync` returns the newest position, and makes nothing durable.
    SyncDoesNothing,
    /// The position reaches the disk, the data do not.
    PositionAheadOfData,
    /// `restore` adds to what the database has.
    RestoreKeepsOldRows,
}

#[derive(Clone, Copy, Default)]
struct Database {
    cluster: Option<DirectoryId>,
    committed: (u64, LogPosition),
    synced: (u64, LogPosition),
}

struct Counter {
    bug: Bug,
    database: Arc<Mutex<Database>>,
    uncommitted: Option<u64>,
}

impl Counter {
    fn count(&self) -> u64 {
        lock(&self.database).committed.0
    }
}

impl StateMachine for Counter {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        let own = self.uncommitted.filter(|_| self.bug != Bug::BlindToItsBatch);
        let count = own.unwrap_or_else(|| self.count()) + 1;
        self.uncommitted = Some(count);
        count.to_string().into()
    }

    fn end_batch(&mut self, applied: LogPosition) -> io::Result<()> {
        let mut database = lock(&self.database);
        database.committed = (self.uncommitted.take().unwrap_or(database.committed.0), applied);
        if applied.index.0.is_multiple_of(7) {
            database.synced = database.committed;
        } else if self.bug == Bug::PositionAheadOfData {
            database.synced.1 = applied;
        }
        Ok(())
    }

    fn saved(&self) -> LogPosition {
        lock(&self.database).committed.1
    }

    fn saved_cluster(&self) -> io::Result<Option<DirectoryId>> {
        Ok(lock(&self.database).cluster)
    }

    fn save_cluster(&mut self, cluster: DirectoryId) -> io::Result<()> {
        lock(&self.database).cluster = Some(cluster);
        Ok(())
    }

    fn sync(&self) -> Option<SyncState> {
        let (database, bug) = (Arc::clone(&self.database), self.bug);
        Some(Box::new(move || {
            let mut database = lock(&database);
            if bug != Bug::SyncDoesNothing {
                database.synced = database.committed;
            }
            Ok(database.committed.1)
        }))
    }

    fn snapshot(&self) -> Capture {
        if self.bug == Bug::FailingCapture {
            return Capture::new(|_| Err(std::io::Error::other("planted")));
        }
        if self.bug != Bug::LateCapture {
            return self.count().to_be_bytes().to_vec().into();
        }
        let database = Arc::clone(&self.database);
        Capture::new(move |to| to.write_all(&lock(&database).committed.0.to_be_bytes()))
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes)?;
        let old = if self.bug == Bug::RestoreKeepsOldRows { self.count() } else { 0 };
        let state = (old + u64::from_be_bytes(bytes), LogPosition::ZERO);
        *lock(&self.database) = Database { cluster: None, committed: state, synced: state };
        Ok(Self { bug: self.bug, database: Arc::clone(&self.database), uncommitted: None })
    }
}

/// Opens the database of a node, which outlives its process.
fn counter_factory(bug: Bug) -> impl FnMut(&Boot) -> Counter {
    let mut databases = BTreeMap::<_, Arc<Mutex<Database>>>::new();
    move |boot| {
        let database = Arc::clone(databases.entry(boot.id).or_default());
        if boot.has_lost_power {
            let mut database = lock(&database);
            database.committed = database.synced;
        }
        Counter { bug, database, uncommitted: None }
    }
}

/// Returns the trace.
fn random_run(seed: u64, bug: Bug) -> String {
    World::run(seed, async |world| {
        let cluster = SimCluster::start(&world, 3, counter_factory(bug));
        let acknowledged = Cell::new(0);
        cluster
            .run_with_faults(Duration::from_secs(4), Counter::count, async |client| {
                // The cluster's own checks must find the bugs.
                if bug != Bug::None || client.random(0..8) > 0 {
                    let added = client.propose("+").await.is_ok();
                    return acknowledged.set(acknowledged.get() + u64::from(added));
                }
                let least = acknowledged.get();
                if let Ok(count) = client.query(Linearizable, Counter::count).await {
                    assert!(count >= least, "the count is {count} after {least} increments");
                }
            })
            .await;
        world.trace()
    })
}

/// The message of the first seed that fails.
fn first_failure(bug: Bug) -> String {
    let failure = (0..50).find_map(|seed| catch_unwind(|| random_run(seed, bug)).err());
    *failure.expect("a seed finds the bug").downcast().expect("the panic has a message")
}

fn assert_wrong_count(bug: Bug) {
    let failure = first_failure(bug);
    let symptoms = ["the first answer was", "the reference"];
    assert!(symptoms.iter().any(|symptom| failure.contains(symptom)), "{failure}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn random_run_passes_and_replays_for_correct_machine() {
    test_size::run_seeds(2, |seed| {
        let trace = random_run(seed, Bug::None);
        if World::IS_DETERMINISTIC && seed % 8 == 1 {
            assert!(trace == random_run(seed, Bug::None), "the replay differs");
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn random_run_detects_stale_read_within_apply_batch() {
    assert_wrong_count(Bug::BlindToItsBatch);
}

#[test]
#[ignore = "slow: left to the gate"]
fn random_run_detects_snapshot_not_point_in_time() {
    assert_wrong_count(Bug::LateCapture);
}

#[test]
#[ignore = "slow: left to the gate"]
fn random_run_reports_failing_snapshot_capture() {
    let failure = first_failure(Bug::FailingCapture);
    assert!(failure.contains("cannot write a snapshot: planted"), "{failure}");
}

#[test]
fn isolating_leader_elects_another_node() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, counter_factory(Bug::None));
        let old = cluster.leader().await;
        cluster.isolate(old);
        assert_ne!(cluster.leader().await, old);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn random_run_detects_noop_sync() {
    let failure = first_failure(Bug::SyncDoesNothing);
    assert!(failure.contains("does not start") && failure.contains("must reach"), "{failure}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn random_run_detects_saved_position_ahead_of_data() {
    assert_wrong_count(Bug::PositionAheadOfData);
}

#[test]
#[ignore = "slow: left to the gate"]
fn random_run_detects_restore_keeping_old_rows() {
    assert_wrong_count(Bug::RestoreKeepsOldRows);
}

#[test]
fn cluster_keeps_commands_after_leader_replacement() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, counter_factory(Bug::None));
        let old = cluster.leader().await;
        cluster.propose(old, "+").await.unwrap();
        cluster.isolate(old);
        world.until(|| cluster.status(old).unwrap().raft.leader != Some(old)).await;
        let new = cluster.leader().await;
        assert_eq!(cluster.propose(new, "+").await.unwrap().response, "2");
        assert_eq!(cluster.query(old, Stale, Counter::count).await, Ok(1));

        cluster.crash(old);
        assert!(cluster.propose(old, "+").await.unwrap_err().is_retry_safe());
        let added = cluster.add_member().await;
        cluster.remove_member(old).await;
        assert_eq!(cluster.status(new).unwrap().raft.membership.voters(), cluster.members());
        assert_eq!(cluster.query(added, Linearizable, Counter::count).await, Ok(2));
        cluster.assert_agreement(Counter::count).await;
    });
}

/// Proposes a random number of commands, and returns a random member.
async fn propose_some_and_pick_member(world: &World, cluster: &SimCluster<Counter>) -> NodeId {
    let leader = cluster.leader().await;
    for _ in 0..1 + world.random() % 8 {
        cluster.propose(leader, "+").await.expect("nothing is broken");
        world.sleep(Duration::from_millis(world.random() % 40)).await;
    }
    cluster.members()[world.random() as usize % 3]
}

/// An operator puts back the wrong files.
#[test]
#[ignore = "slow: left to the gate"]
fn database_from_another_cluster_causes_no_divergence() {
    test_size::run_seeds(test_size::share(4), |seed| {
        let foreign = World::run(seed.wrapping_add(1000), async |world| {
            let cluster = SimCluster::start(&world, 3, counter_factory(Bug::None));
            let id = propose_some_and_pick_member(&world, &cluster).await;
            world.sleep(Duration::from_millis(300)).await;
            let copy = cluster.query(id, Linearizable, |it| *lock(&it.database)).await.unwrap();
            // Other commands have brought it to the same position.
            Database { committed: (copy.committed.0 + 100, copy.committed.1), ..copy }
        });
        World::run(seed, async |world| {
            let mut open = counter_factory(Bug::None);
            let cluster = SimCluster::start(&world, 3, move |boot| {
                let counter = open(boot);
                if boot.has_lost_power {
                    *lock(&counter.database) = foreign;
                }
                counter
            });
            let id = propose_some_and_pick_member(&world, &cluster).await;
            cluster.crash(id);
            propose_some_and_pick_member(&world, &cluster).await;
            cluster.restart(id);
            world.sleep(Duration::from_secs(1)).await;
            if cluster.failure(id).is_none() {
                cluster.assert_agreement(Counter::count).await;
            }
        });
    });
}

#[test]
fn synced_state_file_survives_power_loss() {
    World::run(1, async |world| {
        let mut open = counter_factory(Bug::None);
        let cluster = SimCluster::start(&world, 1, move |boot| {
            if boot.has_lost_power {
                assert_eq!(boot.disk.open("state").unwrap().bytes().unwrap(), 4);
            } else {
                let file = boot.disk.create("state").unwrap();
                file.write_at(b"kept", 0).unwrap();
                file.sync().and_then(|()| boot.disk.sync_directory()).unwrap();
            }
            open(boot)
        });
        let id = cluster.leader().await;
        cluster.crash(id);
        cluster.restart(id);
        cluster.assert_agreement(Counter::count).await;
    });
}

#[test]
fn node_with_invalid_config_reports_failure() {
    World::run(1, async |world| {
        let invalid = |config: &mut NodeConfig| config.request_timeout = Duration::ZERO;
        let cluster = SimCluster::start_with(&world, 1, counter_factory(Bug::None), invalid);
        let id = cluster.members()[0];
        world.until(|| cluster.failure(id).is_some()).await;
        assert!(cluster.failure(id).unwrap().contains("request_timeout"));
    });
}

/// It learns the id of the cluster from the first heartbeat, long before its log has it.
#[test]
#[ignore = "slow: left to the gate"]
fn new_member_restarts_after_power_loss_with_empty_log() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, counter_factory(Bug::None));
        propose_some_and_pick_member(&world, &cluster).await;
        let new = NodeId::new(4).unwrap();
        world.set_idle_interval(Duration::from_millis(1));
        let follows = |line: &str| line.contains(" n4 ") && line.contains("follows");
        let following = world.until(|| world.trace().lines().any(follows));
        futures_util::future::select(Box::pin(cluster.add_member()), Box::pin(following)).await;
        cluster.crash(new);
        cluster.restart(new);
        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(cluster.failure(new), None);
    });
}
