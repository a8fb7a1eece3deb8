//! A command's id acts at most once, and each answer to it is the first one, or "too old".

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, CommandId, Consistency, ExactlyOnce, IdRefusal, LogIndex, LogPosition,
    RestoreError, StateMachine,
};
use raft_testkit::{Boot, Client, Link, SimCluster, World};
use recipes::exactly_once::{Add, Answer, Counter, add, encode_answer};
use recipes::exactly_once_on_disk::{Tables, apply_once};
use recipes::versions::decode;

use crate::{FAULTS, encode, for_each_seed, ms, n};

/// Few, so that ids get too old.
const KEPT: u64 = 4;

/// What the clients have sent and seen. Each command adds 1.
#[derive(Default)]
struct History {
    sent: RefCell<Vec<CommandId>>,
    answers: RefCell<BTreeMap<CommandId, u64>>,
    repeated: Cell<u64>,
    too_old: Cell<u64>,
}

impl History {
    /// A new command, or a copy of a recent one.
    async fn next_command<S: StateMachine>(&self, client: &Client<'_, S>) -> Option<Add> {
        let age = client.random(0..4 * KEPT);
        let old =
            self.sent.borrow().iter().rev().take(2 * KEPT as usize).nth(age as usize).copied();
        if let Some(id) = old {
            return Some(Add { id, step: 1 });
        }
        let id = client.call(async |node| node.new_command_id().await).await?.ok()?;
        self.sent.borrow_mut().push(id);
        Some(Add { id, step: 1 })
    }

    fn record(&self, id: CommandId, answer: Answer) {
        let Ok(count) = answer else {
            assert_eq!(answer, Err(IdRefusal::TooOld));
            return self.too_old.update(|it| it + 1);
        };
        if let Some(first) = self.answers.borrow_mut().insert(id, count) {
            assert_eq!(count, first, "{id} has acted twice");
            self.repeated.update(|it| it + 1);
        }
    }

    fn check(&self, count: u64) {
        let answers = self.answers.borrow();
        assert_eq!(answers.values().collect::<BTreeSet<_>>().len(), answers.len());
        assert!((answers.len()..=self.sent.borrow().len()).contains(&(count as usize)));
        let has_reached_all = self.repeated.get() > 0 && self.too_old.get() > 0;
        assert!(
            has_reached_all || !test_size::has_default_seeds(),
            "the run has tested too little"
        );
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn retries_under_faults_count_once() {
    for_each_seed(async |world| {
        let make = |_: &Boot| Counter { count: 0, once: ExactlyOnce::with_limits(KEPT, 1 << 10) };
        let cluster = SimCluster::start_with(world, 3, make, |it| it.request_timeout = ms(250));
        let history = History::default();
        let session = async |client: &Client<'_, Counter>| {
            let Some(command) = history.next_command(client).await else { return };
            if let Some(Ok(answer)) = client.call(async move |node| add(&node, command).await).await
            {
                history.record(command.id, answer);
            }
        };
        cluster.run_with_faults(FAULTS, Counter::clone, session).await;
        let count = cluster.query(cluster.leader().await, Consistency::Linearizable, |it| it.count);
        history.check(count.await.unwrap());
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn retry_after_long_power_cut_gets_first_answer() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Counter::default());
        let id = cluster.call(n(1), async |node| node.new_command_id().await).await;
        let command = encode(&Add { id: id.unwrap().unwrap(), step: 1 });
        cluster.propose(n(1), command.clone()).await.unwrap();
        for id in cluster.members() {
            cluster.crash(id);
        }
        world.sleep(ms(11 * 60_000)).await;
        cluster.heal();
        let again = cluster.propose(n(2), command).await.unwrap();
        assert_eq!(again.response, encode_answer(Ok(1)));
    });
}

#[derive(Clone, Default)]
struct Contents {
    count: u64,
    tables: Tables,
    applied: LogPosition,
}

/// A counter in a mock of a database. A crash loses its open transaction.
struct StoredCounter {
    transaction: Contents,
    committed: Arc<Mutex<Contents>>,
}

impl StateMachine for StoredCounter {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let Add { id, step } = decode(&entry.command).unwrap();
        let Contents { count, tables, .. } = &mut self.transaction;
        let answer = apply_once(tables, KEPT as usize, id, entry.position.index, || {
            *count += step;
            encode(&Answer::Ok(*count)).into()
        });
        answer.map_or_else(|refusal| encode(&Answer::Err(refusal)), Bytes::from)
    }

    fn end_batch(&mut self, applied: LogPosition) -> io::Result<()> {
        self.transaction.applied = applied;
        *self.committed.lock().unwrap() = self.transaction.clone();
        Ok(())
    }

    fn saved(&self) -> LogPosition {
        self.transaction.applied
    }

    fn snapshot(&self) -> Capture {
        let Contents { count, tables, applied } = &self.transaction;
        let rows = (count, Vec::from_iter(&tables.answers), tables.dropped, applied);
        serde_json::to_vec(&rows).unwrap().into()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let (count, answers, dropped, applied): (_, Vec<_>, _, _) =
            serde_json::from_reader(snapshot)?;
        let tables = Tables { answers: BTreeMap::from_iter(answers), dropped };
        let transaction = Contents { count, tables, applied };
        *self.committed.lock().unwrap() = transaction.clone();
        Ok(Self { transaction, committed: Arc::clone(&self.committed) })
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn retries_with_state_on_disk_count_once() {
    for_each_seed(async |world| {
        let mut databases = BTreeMap::<_, Arc<Mutex<Contents>>>::new();
        let open = move |boot: &Boot| {
            let committed = Arc::clone(databases.entry(boot.id).or_default());
            let transaction = committed.lock().unwrap().clone();
            StoredCounter { transaction, committed }
        };
        let cluster = SimCluster::start_with(world, 3, open, |it| it.request_timeout = ms(250));
        let history = History::default();
        let session = async |client: &Client<'_, StoredCounter>| {
            let Some(command) = history.next_command(client).await else { return };
            if let Ok(applied) = client.propose(encode(&command)).await {
                history.record(command.id, decode(&applied.response).unwrap());
            }
        };
        let view = |it: &StoredCounter| (it.transaction.count, it.transaction.tables.clone());
        cluster.run_with_faults(FAULTS, view, session).await;
        let (count, _) =
            cluster.query(cluster.leader().await, Consistency::Linearizable, view).await.unwrap();
        history.check(count);
    });
}

#[test]
fn rule_on_disk_answers_as_exactly_once_does() {
    for_each_seed(async |world| {
        let (mut once, mut tables) = (ExactlyOnce::with_limits(KEPT, u64::MAX), Tables::default());
        for index in 10..1000 {
            let id = CommandId::new(LogIndex(index + 1 - world.random() % 10), world.random() % 2);
            let act = || index.to_string().into_bytes();
            let on_disk = apply_once(&mut tables, KEPT as usize, id, LogIndex(index), act);
            assert_eq!(on_disk.map(Bytes::from), once.apply(id, LogIndex(index), || act().into()));
        }
    });
}

#[test]
fn add_too_old_after_unknown_attempt_may_have_counted() {
    World::run(1, async |world| {
        // Without room for answers, an id is too old as soon as it has acted.
        let make = |_: &Boot| Counter { count: 0, once: ExactlyOnce::with_limits(0, 0) };
        let cluster = SimCluster::start_with(&world, 3, make, |it| it.request_timeout = ms(250));
        let leader = cluster.leader().await;
        let follower = n(1 + leader.get() % 3);
        // Opens the connection to the leader.
        let nothing = encode(&Add { id: CommandId::new(LogIndex(0), 0), step: 0 });
        let after = cluster.propose(follower, nothing).await.unwrap().position.index;
        let command = Add { id: CommandId::new(after, 0), step: 1 };
        // The first attempt arrives, and its answer does not.
        world.set_link(&cluster.machine(leader), &cluster.machine(follower), Link::CUT);
        let ends = Rc::new(RefCell::new(Vec::new()));
        let shared = Rc::clone(&ends);
        cluster.spawn_at_boot(move |node| {
            let ends = Rc::clone(&shared);
            async move {
                while node.status().raft.id == follower && ends.borrow().len() < 2 {
                    let end = add(&node, command).await.map_err(|error| error.to_string());
                    ends.borrow_mut().push(end);
                }
            }
        });
        world.sleep(ms(300)).await;
        cluster.heal();
        world.until(|| ends.borrow().len() == 2).await;
        assert_eq!(cluster.query(leader, Consistency::Linearizable, |it| it.count).await, Ok(1));
        let ends = ends.take();
        assert!(ends[0].as_ref().unwrap_err().starts_with("it may have counted"));
        assert_eq!(ends[1], Ok(Err(IdRefusal::TooOld)));
    });
}
