//! The steps of "Replicate a database". `examples/kv` tests existing data and the command line, with
//! real processes.

use std::io::{self, Read};
use std::sync::mpsc;

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, CommandId, Consistency, LocalCluster, LogIndex, LogPosition,
    RestoreError, StateMachine,
};
use raft_testkit::SimCluster;
use recipes::async_calls::Executor;
use recipes::counter::Counter;
use recipes::exactly_once_on_disk::{AnswerTables, Key, Tables, try_apply_once};
use recipes::long_query::long_query;
use tokio::runtime::Handle;

use crate::{ms, n};

const ADD_ONE: &[u8] = &1_u64.to_be_bytes();

/// The runtime has one thread, which also sends the heartbeats.
#[tokio::test]
async fn long_query_holds_up_neither_writes_nor_runtime() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path(), 1, |_| Counter::default()).await.unwrap();
    let node = cluster.leader(ms(60_000)).await.unwrap();
    let ((begun, has_begun), (written, is_written)) =
        (tokio::sync::oneshot::channel(), mpsc::channel());
    let run = move |count| {
        begun.send(()).unwrap();
        is_written.recv_timeout(ms(60_000)).map(|()| count).map_err(io::Error::other)
    };
    let write = async {
        has_begun.await.unwrap();
        node.propose_within(ADD_ONE.into(), ms(60_000)).await.unwrap();
        written.send(()).unwrap();
    };
    let (count, ()) = tokio::join!(long_query(&node, |it| Ok(it.count), run), write);
    assert_eq!(count.unwrap(), 0);
    cluster.shutdown().await.unwrap();
}

/// A counter that calls async code wherever a database would.
struct AsyncCounter {
    counter: Counter,
    executor: Executor,
}

impl AsyncCounter {
    fn new(executor: Executor) -> Self {
        Self { counter: Counter::default(), executor }
    }

    fn call_database(&self) -> io::Result<()> {
        self.executor.wait_for(async {
            if let Executor::Runtime(_) = self.executor {
                tokio::spawn(async {}).await?;
            }
            Ok(())
        })
    }
}

impl StateMachine for AsyncCounter {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.call_database().unwrap();
        self.counter.apply(entry)
    }

    fn end_batch(&mut self, _: LogPosition) -> io::Result<()> {
        self.call_database()
    }

    fn try_saved(&self) -> io::Result<LogPosition> {
        self.call_database().map(|()| LogPosition::ZERO)
    }

    fn snapshot(&self) -> Capture {
        self.call_database().unwrap();
        self.counter.snapshot()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        self.call_database()?;
        Ok(Self { counter: self.counter.restore(snapshot)?, executor: self.executor.clone() })
    }
}

#[tokio::test]
async fn async_calls_work_on_threads_of_real_node() {
    let make = || AsyncCounter::new(Executor::Runtime(Handle::current()));
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = LocalCluster::start(directory.path(), 1, |_| make()).await.unwrap();
    let node = cluster.node(n(1));
    node.propose_within(ADD_ONE.into(), ms(60_000)).await.unwrap();
    node.snapshot(ms(60_000)).await.unwrap();
    node.backup().await.unwrap();
    cluster.stop(n(1)).await.unwrap();
    cluster.restart(n(1), make()).await.unwrap();
    assert_eq!(cluster.node(n(1)).query(Consistency::Stale, |it| it.counter.count).await, Ok(1));
    cluster.shutdown().await.unwrap();
}

#[test]
#[ignore = "slow: left to the gate"]
fn async_calls_work_under_simulated_faults() {
    crate::for_each_seed(async |world| {
        let cluster = SimCluster::start(world, 3, |_| AsyncCounter::new(Executor::Simulation));
        let count = |it: &AsyncCounter| it.counter.count;
        cluster
            .run_with_faults(ms(1000), count, async |client| drop(client.propose(ADD_ONE).await))
            .await;
        let leader = cluster.leader().await;
        let counted = cluster.query(leader, Consistency::Linearizable, count).await.unwrap();
        assert!(counted > 0 || !test_size::has_default_seeds());
    });
}

/// A transaction in which one operation fails.
#[derive(Clone, Default)]
struct Transaction {
    tables: Tables,
    count: u8,
    operations: usize,
    failing_operation: usize,
}

impl Transaction {
    fn operate(&mut self) -> io::Result<&mut Tables> {
        self.operations += 1;
        if self.operations == self.failing_operation {
            return Err(io::Error::other("as asked"));
        }
        Ok(&mut self.tables)
    }

    fn add_one(&mut self, number: u64) -> io::Result<Vec<u8>> {
        let act = |it: &mut Self| {
            it.operate()?;
            it.count += 1;
            Ok(vec![it.count])
        };
        Ok(try_apply_once(self, 1, CommandId::new(LogIndex(1), number), LogIndex(9), act)?.unwrap())
    }
}

impl AnswerTables for Transaction {
    fn answer(&mut self, key: Key) -> io::Result<Option<Vec<u8>>> {
        self.operate()?.answer(key)
    }

    fn insert_answer(&mut self, key: Key, answer: &[u8]) -> io::Result<()> {
        self.operate()?.insert_answer(key, answer)
    }

    fn answer_count(&mut self) -> io::Result<usize> {
        self.operate()?.answer_count()
    }

    fn drop_oldest_answer(&mut self) -> io::Result<()> {
        self.operate()?.drop_oldest_answer()
    }

    fn last_dropped(&mut self) -> io::Result<Option<Key>> {
        self.operate()?.last_dropped()
    }
}

/// A failed lookup that counted as "not found" would let a retry act again.
#[test]
fn failure_of_any_table_operation_fails_batch() {
    let batch = |it: &mut Transaction| -> io::Result<Vec<_>> {
        [1, 1, 2, 2].into_iter().map(|number| it.add_one(number)).collect()
    };
    let mut sound = Transaction::default();
    assert_eq!(batch(&mut sound).unwrap(), [[1], [1], [2], [2]]);
    for failing_operation in 1..=sound.operations {
        let mut failing = Transaction { failing_operation, ..Transaction::default() };
        assert!(batch(&mut failing).is_err(), "operation {failing_operation}");
    }
}
