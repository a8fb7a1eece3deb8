//! Reads, members, backups, change feeds and groups.

use std::assert_matches;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use raft_grpc::typed::Typed;
use raft_grpc::{
    Capture, CommandId, Consistency, EntriesError, GroupId, Inspector, LocalCluster, LogIndex,
    NodeConfig, NodeId, OrderError, RaftHandle, StateMachine, restore_from,
};
use raft_testkit::{Client, Observed, SimCluster, SimHosts, World};
use recipes::counter::Counter;
use recipes::exactly_once::{self, Add, encode_answer};
use recipes::lock::{Command, Lock};
use recipes::{change_feed, found_group, move_group};
use test_size::has_default_seeds;

use crate::{FAULTS, encode, for_each_seed, ms, n};

const ADD_ONE: &[u8] = &1_u64.to_be_bytes();

/// Raises `acknowledged` to the new count, and returns the index of the command.
async fn add_one(client: &Client<'_, Counter>, acknowledged: &Cell<u64>) -> Option<LogIndex> {
    let applied = client.propose(ADD_ONE).await.ok()?;
    let count = u64::from_be_bytes(applied.response[..].try_into().unwrap());
    acknowledged.update(|it| it.max(count));
    Some(applied.position.index)
}

/// Returns the greatest count that was acknowledged.
async fn count_with_faults(cluster: &SimCluster<Counter>) -> u64 {
    let acknowledged = Cell::new(0);
    let session = async |client: &Client<'_, Counter>| _ = add_one(client, &acknowledged).await;
    cluster.run_with_faults(FAULTS, |it| it.count, session).await;
    acknowledged.get()
}

/// Runs `check` on a new cluster that begins with the backup in this directory.
async fn on_restored<S: StateMachine + Default, T: 'static>(
    world: &World,
    directory: &Path,
    check: impl AsyncFnOnce(RaftHandle<S>) -> T + 'static,
) -> T {
    let peers = BTreeMap::from([(n(1), "127.0.0.1:7081".to_owned())]);
    let config = NodeConfig::new("restored", n(1), "data", ([127, 0, 0, 1], 7081).into(), peers);
    let directory = directory.to_owned();
    let restored = world.machine("restored").spawn(async move {
        let member = config.clone();
        let restore = move || restore_from(&member, directory.join("state.backup")).unwrap();
        raft_env::task::spawn_blocking(restore).await.unwrap();
        let (node, _task) = raft_grpc::start(config, S::default()).await.unwrap();
        check(node).await
    });
    restored.await.unwrap()
}

async fn count_at(node: RaftHandle<Counter>) -> u64 {
    node.query(Consistency::Linearizable, |it| it.count).await.unwrap()
}

#[tokio::test]
async fn damaged_backup_is_refused_and_leaves_no_directory() {
    let directory = tempfile::tempdir().unwrap();
    let (directory, file) = (directory.path(), directory.path().join("state.backup"));
    let old = LocalCluster::start(directory, 1, |_| Counter::default()).await.unwrap();
    old.node(n(1)).backup().await.unwrap().save(directory.join("state.backup")).unwrap();
    old.shutdown().await.unwrap();
    let whole = fs::read(&file).unwrap();
    let peers = BTreeMap::from([(n(1), "127.0.0.1:7081".to_owned())]);
    let data = directory.join("restored");
    let member = NodeConfig::new("restored", n(1), &data, ([127, 0, 0, 1], 7081).into(), peers);
    fs::write(&file, &whole[..whole.len() - 1]).unwrap();
    let error = restore_from(&member, directory.join("state.backup")).unwrap_err();
    assert!(error.to_string().contains("ends too early") && !data.exists(), "{error}");
    fs::write(&file, whole).unwrap();
    restore_from(&member, directory.join("state.backup")).unwrap();
}

#[test]
fn retries_after_restore_count_once_and_get_greater_indexes() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| exactly_once::Counter::default());
        let command = |after, step| encode(&Add { id: CommandId::new(after, step), step });
        let before = command(LogIndex(0), 1);
        let index = cluster.propose(n(1), before.clone()).await.unwrap().position.index;
        let taken = cluster.call(n(1), async |node| node.backup().await).await;
        let directory = tempfile::tempdir().unwrap();
        taken.unwrap().unwrap().save(directory.path().join("state.backup")).unwrap();
        let after = command(index, 10);
        let last = cluster.propose(n(1), after.clone()).await.unwrap().position.index;
        let retry = async move |node: RaftHandle<exactly_once::Counter>| {
            for (command, count) in [(&after, 11), (&before, 1), (&after, 11)] {
                let applied = node.propose(command.clone()).await.unwrap();
                assert_eq!(applied.response, encode_answer(Ok(count)));
                assert!(applied.position.index > last);
            }
        };
        on_restored(&world, directory.path(), retry).await;
    });
}

#[test]
fn token_after_second_restore_repeats_unless_backup_is_new() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| Typed::<Lock>::default());
        let taken = cluster.call(cluster.leader().await, async |node| node.backup().await).await;
        taken.unwrap().unwrap().save(old.path().join("state.backup")).unwrap();
    });
    let back_up_and_acquire = async |node: RaftHandle<Typed<Lock>>| {
        let taken = node.backup().await.unwrap();
        let granted = node.call(Command::Acquire { holder: 1, millis: 1 }).await;
        (taken, granted.unwrap().unwrap().token)
    };
    let tokens = RefCell::new(Vec::new());
    for from in [&old, &old, &new] {
        World::run(1, async |world| {
            let (taken, token) = on_restored(&world, from.path(), back_up_and_acquire).await;
            taken.save(new.path().join("state.backup")).unwrap();
            tokens.borrow_mut().push(token);
        });
    }
    let tokens = tokens.take();
    assert!(tokens[0] == tokens[1] && tokens[1] < tokens[2], "{tokens:?}");
}

#[test]
fn feed_behind_compaction_continues_from_backup() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| Counter::default());
        let read = async |node: RaftHandle<Observed<Counter>>| {
            while node.status().raft.base.index == LogIndex(0) {
                node.propose(ADD_ONE.into()).await.unwrap();
            }
            let refusal = change_feed::feed(&node, LogIndex(0), |_, _| {}).await;
            assert_matches!(refusal, Err(EntriesError::Compacted { .. }));
            let (backup, mut bytes) = (node.backup().await.unwrap(), Vec::new());
            let write = move || backup.state.write(&mut bytes).map(|()| bytes).unwrap();
            let bytes = raft_env::task::spawn_blocking(write).await.unwrap();
            let mut count = Counter::default().restore(&mut &bytes[..]).unwrap().count;
            let last = node.propose(ADD_ONE.into()).await.unwrap();
            let feed = change_feed::feed(&node, backup.position.index, |_, _| count += 1);
            tokio::time::timeout(ms(100), feed).await.unwrap_err();
            assert_eq!(count.to_be_bytes()[..], last.response[..]);
        };
        cluster.call(n(1), read).await.unwrap();
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn reads_under_faults_are_as_fresh_as_promised() {
    for_each_seed(async |world| {
        let leases = |config: &mut NodeConfig| config.lease_clock_drift_ppm = Some(10_000);
        let cluster = SimCluster::start_with(world, 3, |_| Counter::default(), leases);
        let session = async |client: &Client<'_, Counter>| {
            let own = Cell::new(0);
            let Some(index) = add_one(client, &own).await else { return };
            let levels =
                [Consistency::Linearizable, Consistency::Lease, Consistency::AtLeast(index)];
            let level = levels[client.random(0..3) as usize];
            if let Ok(count) = client.query(level, |it| it.count).await {
                assert!(count >= own.get(), "{level:?}");
            }
        };
        cluster.run_with_faults(FAULTS, |it| it.count, session).await;
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn backup_under_faults_has_all_acknowledged_and_survives_failed_successor() {
    let without_backup = AtomicU64::new(0);
    for_each_seed(async |world| {
        let cluster = SimCluster::start(world, 3, |_| Counter::default());
        let directory = tempfile::tempdir().unwrap();
        let (acknowledged, saved) = (Cell::new(0), Cell::new(0));
        let session = async |client: &Client<'_, Counter>| {
            add_one(client, &acknowledged).await;
            let before = acknowledged.get();
            if client.id() == 0
                && let Some(Ok(taken)) = client.call(async |node| node.backup().await).await
            {
                taken.save(directory.path().join("state.backup")).unwrap();
                saved.set(before);
            }
        };
        cluster.run_with_faults(FAULTS, |it| it.count, session).await;
        let failing = cluster.call(cluster.leader().await, async |node| node.backup().await);
        let mut failing = failing.await.unwrap().unwrap();
        failing.state = Capture::new(|_| Err(std::io::ErrorKind::StorageFull.into()));
        failing.save(directory.path().join("state.backup")).unwrap_err();
        if saved.get() == 0 {
            without_backup.fetch_add(1, Relaxed);
            return;
        }
        assert!(on_restored(world, directory.path(), count_at).await >= saved.get());
    });
    assert!(!has_default_seeds() || without_backup.into_inner() == 0);
}

#[test]
#[ignore = "slow: left to the gate"]
fn rescue_after_faults_takes_the_most_complete_survivor() {
    for_each_seed(async |world| {
        let cluster = SimCluster::start(world, 3, |_| Counter::default());
        count_with_faults(&cluster).await;
        let [lagging, current, lost] = cluster.members()[..] else { panic!("three members") };
        world.sleep(ms(5000)).await; // Until the abandoned proposals have ended.
        cluster.crash(lagging);
        let last = cluster.propose(cluster.leader().await, ADD_ONE).await.unwrap();
        cluster.crash(current);
        cluster.crash(lost);
        let rescue = |id| {
            let directory = Inspector::on(Arc::new(cluster.machine(id).disk()), "data");
            raft_grpc::rescue_backup(directory, Counter::default()).unwrap()
        };
        let backups = [current, lagging].map(rescue);
        let rescued = backups.into_iter().max_by_key(|backup| backup.position).unwrap();
        let directory = tempfile::tempdir().unwrap();
        rescued.save(directory.path().join("state.backup")).unwrap();
        let count = on_restored(world, directory.path(), count_at).await;
        assert_eq!(count.to_be_bytes()[..], last.response[..]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn feed_across_restarts_delivers_each_command_once() {
    for_each_seed(async |world| {
        let keep_log = |config: &mut NodeConfig| config.snapshot_after_bytes = 1 << 20;
        let cluster = SimCluster::start_with(world, 3, |_| Counter::default(), keep_log);
        let delivered = Rc::new(RefCell::new(BTreeMap::<NodeId, Vec<LogIndex>>::new()));
        let shared = Rc::clone(&delivered);
        cluster.spawn_at_boot(move |node| {
            let (id, all) = (node.status().raft.id, Rc::clone(&shared));
            let last = all.borrow_mut().entry(id).or_default().last().copied().unwrap_or_default();
            let deliver =
                move |index, _: &[u8]| all.borrow_mut().entry(id).or_default().push(index);
            async move { change_feed::feed(&node, last, deliver).await.unwrap() }
        });
        count_with_faults(&cluster).await;
        world.sleep(ms(5000)).await; // Until the abandoned proposals have ended.
        for id in cluster.members() {
            let count = cluster.query(id, Consistency::Linearizable, |it| it.count).await.unwrap();
            let indexes = &delivered.borrow()[&id];
            assert!(indexes.is_sorted_by(|a, b| a < b));
            assert_eq!(indexes.len() as u64, count);
        }
    });
}

async fn repeat_until_done(
    world: &World,
    cluster: &SimCluster<Counter>,
    at: NodeId,
    change: impl AsyncFnOnce(RaftHandle<Observed<Counter>>) -> Result<(), OrderError> + Copy + 'static,
) {
    while cluster.call(at, change).await != Some(Ok(())) {
        world.sleep(ms(50)).await;
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn replacement_under_faults_succeeds_if_repeated() {
    for_each_seed(async |world| {
        let cluster = SimCluster::start(world, 4, |_| Counter::default());
        let operator = async {
            // The run may replace a member itself, and begins that in its first half.
            cluster.leader().await;
            world.sleep(FAULTS / 2 + ms(10)).await;
            world.until(|| cluster.members().len() == 4).await;
            let [at, _, old, new] = cluster.members()[..] else { panic!("four members") };
            let remove = async move |node: RaftHandle<_>| node.remove_member(new, ms(2000)).await;
            repeat_until_done(world, &cluster, at, remove).await;
            let replace = async move |node: RaftHandle<_>| {
                node.replace_member(old, new, &format!("{new}:7081"), ms(3000)).await
            };
            repeat_until_done(world, &cluster, at, replace).await;
            let leader = cluster.leader().await;
            let members = cluster.status(leader).unwrap().raft.membership;
            assert!(members.is_voter(new) && !members.contains(old), "{members}");
            // The run checks all four in the end.
            let add = async move |node: RaftHandle<_>| {
                node.add_member(old, &format!("{old}:7081"), ms(1000)).await?;
                node.promote(old, ms(1000)).await
            };
            repeat_until_done(world, &cluster, at, add).await;
        };
        tokio::join!(count_with_faults(&cluster), operator);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn move_with_repeated_steps_and_power_cut_keeps_writes() {
    for_each_seed(async |world| {
        let hosts = SimHosts::start(world, 4, |_, _| Counter::default());
        let shard = |host: &raft_grpc::Host| host.group::<Counter>(GroupId(7)).unwrap();
        let start = async |id| {
            let start = async move |host: &raft_grpc::Host| match id {
                4 => drop(move_group::on_each_new_host::<Counter>(host).await),
                _ => drop(found_group::found::<Counter>(host).await),
            };
            while hosts.call(n(id), start).await.is_none() {
                world.sleep(ms(10)).await;
            }
        };
        for id in [1, 2, 3, 4, 4] {
            start(id).await;
        }
        let written = hosts.call(n(1), async move |host| shard(host).propose(ADD_ONE.into()).await);
        written.await.unwrap().unwrap();
        let moved = async move |host: &raft_grpc::Host| {
            move_group::then_on_one_member(&shard(host), &[n(2), n(3), n(4)], &[n(1)]).await.is_ok()
        };
        world.timeout(ms(world.random() % 100), hosts.call(n(2), moved)).await;
        let victim = 1 + world.random() % 4;
        hosts.machine(n(victim)).power_off();
        hosts.heal();
        start(victim).await;
        while hosts.call(n(2), moved).await != Some(true) {
            world.sleep(ms(50)).await;
        }
        for _ in 0..2 {
            let deleted =
                hosts.call(n(1), async |host| move_group::then_on_each_old_host(host).await);
            deleted.await.unwrap().unwrap();
        }
        hosts.machine(n(2)).power_off();
        let count = hosts.call(n(4), async move |host| {
            shard(host).query(Consistency::Linearizable, |it| it.count).await
        });
        assert_eq!(count.await, Some(Ok(1)));
    });
}

#[test]
fn replace_of_unknown_member_is_refused_unless_it_is_a_repetition() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Counter::default());
        for (new, expected) in [(n(4), Err(OrderError::NothingToReplace(n(33)))), (n(3), Ok(()))] {
            let replace = async move |node: RaftHandle<_>| {
                node.replace_member(n(33), new, &format!("{new}:7081"), ms(9000)).await
            };
            assert_eq!(cluster.call(cluster.leader().await, replace).await.unwrap(), expected);
        }
    });
}

#[test]
fn replace_without_majority_does_not_call_a_member_unknown() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Counter::default());
        cluster.leader().await;
        cluster.machine(n(2)).power_off();
        cluster.machine(n(3)).power_off();
        let replace =
            async |node: RaftHandle<_>| node.replace_member(n(33), n(4), "n4:7081", ms(9000)).await;
        let end = cluster.call(n(1), replace).await.unwrap();
        assert_matches!(end, Err(OrderError::NotLeader { .. }));
    });
}

#[test]
fn replace_with_equal_ids_is_refused() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Counter::default());
        let replace =
            async |node: RaftHandle<_>| node.replace_member(n(3), n(3), "n3:7081", ms(9000)).await;
        let end = cluster.call(cluster.leader().await, replace).await.unwrap();
        assert_eq!(end, Err(OrderError::ReplacesItself(n(3))));
    });
}
