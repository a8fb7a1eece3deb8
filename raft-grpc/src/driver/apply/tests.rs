//! The apply thread: entries are visible before their answers, and outdated snapshots are not
//! restored.

use std::pin::pin;
use std::sync::Mutex;
use std::task::{Context, Wake};

use raft_core::{Term, Timestamp};
use raft_state_machine::{Capture, RestoreError};

use super::*;
use crate::inbox::answers::Answers;

struct NoopMachine;

impl StateMachine for NoopMachine {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        Bytes::new().into()
    }

    fn restore(&self, _: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
        Ok(Self)
    }
}

/// Records the applied index whenever it is woken.
struct Watcher {
    applied: watch::Receiver<LogIndex>,
    seen: Mutex<Vec<LogIndex>>,
}

impl Wake for Watcher {
    fn wake(self: Arc<Self>) {
        self.seen.lock().unwrap().push(*self.applied.borrow());
    }
}

#[test]
fn applied_index_is_published_before_proposer_is_answered() {
    let (applied, of_applied) = watch::channel(LogIndex(0));
    let watcher = Arc::new(Watcher { applied: of_applied, seen: Mutex::default() });
    let machine = StateLock::new(AppliedState {
        state: NoopMachine,
        applied: LogPosition::default(),
        latest: Timestamp(0),
    });
    let answers = Answers::new(1);
    let mut answered = pin!(answers.wait());
    let waker = Arc::clone(&watcher).into();
    assert!(answered.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

    let (term, timestamp) = (Term(1), Timestamp(0));
    let command = |index| Entry {
        index: LogIndex(index),
        term,
        timestamp,
        payload: Payload::Command(Bytes::new()),
    };
    let waiter = Waiter::Local(answers.sender(0));
    let entries = vec![command(1), command(2)];
    let waiters = VecDeque::from([(LogIndex(1), waiter)]);
    let mut batch = ApplyBatch { entries, waiters };
    apply_batch(&machine, &mut batch, &applied, &NodeRef::default(), &ApplyTimes::default())
        .unwrap();
    assert!(answered.poll(&mut Context::from_waker(&waker)).is_ready());
    assert_eq!(*watcher.seen.lock().unwrap(), [LogIndex(2)]);
}

/// Stores the index of the last entry or snapshot, and responds with where it runs.
struct LastIndex(u64);

impl StateMachine for LastIndex {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        assert_ne!(entry.command, "panic");
        assert_eq!(entry.position.index.0, self.0 + 1, "entries come in order");
        self.0 += 1;
        let is_on_thread = std::thread::current().name() == Some("apply-n1");
        Bytes::from(if is_on_thread { "thread" } else { "driver" })
    }

    fn knows(command: &[u8]) -> bool {
        command != b"unknown"
    }

    fn is_quick(command: &[u8]) -> bool {
        command != b"slow"
    }

    fn snapshot(&self) -> Capture {
        self.0.to_be_bytes().to_vec().into()
    }

    /// Reads a snapshot of index 7 for ever, and one of index 8 until a read fails, which it takes
    /// for the end.
    fn restore(&self, snapshot: &mut dyn io::Read) -> Result<Self, RestoreError> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes)?;
        let index = u64::from_be_bytes(bytes);
        if index == 7 {
            loop {
                let _ = snapshot.read(&mut [0])?;
                std::thread::yield_now();
            }
        }
        while index == 8 && snapshot.read(&mut [0]).is_ok() {
            std::thread::yield_now();
        }
        Ok(Self(index))
    }
}

/// A store with snapshots of `LastIndex` as of these indexes.
fn store_with_snapshots(indexes: &[u64]) -> (SnapshotStore, Vec<Snapshot>) {
    let members = raft_core::Membership::new(NodeId::new(1)).unwrap();
    let config = raft_wal::WalConfig::new("simulated", "c", NodeId::new(1).unwrap(), members);
    let disk = Arc::new(raft_wal::sim::SimDisk::new(1));
    let store = raft_wal::internal::Log::open(disk, &config).unwrap().log.snapshots().clone();
    let cut = |index: &u64| {
        let position = LogPosition::new(Term(1), LogIndex(*index));
        let base = raft_core::LogBase {
            position,
            ..raft_core::LogBase::initial(config.membership.clone())
        };
        let mut writer = store.create(base).unwrap();
        writer.write(&index.to_be_bytes()).unwrap();
        writer.finish().unwrap()
    };
    let snapshots = indexes.iter().map(cut).collect();
    (store, snapshots)
}

fn entry(index: u64) -> Entry {
    let payload = Payload::Command(Bytes::new());
    Entry { index: LogIndex(index), term: Term(1), timestamp: Timestamp(0), payload }
}

type SharedMachine = Arc<StateLock<AppliedState<LastIndex>>>;
type Receivers = (watch::Receiver<LogIndex>, Arc<Inbox>);

fn spawn_applier() -> (ApplyQueue, SharedMachine, Receivers) {
    let machine = Arc::new(StateLock::new(AppliedState {
        state: LastIndex(0),
        applied: LogPosition::ZERO,
        latest: Timestamp(0),
    }));
    let (applied, of_applied) = watch::channel(LogIndex(0));
    let (inbox, machine_too) = (Inbox::new(), Arc::clone(&machine));
    let id = NodeId::new(1).unwrap();
    let applier = Applier {
        id,
        machine: machine_too,
        applied,
        inbox: Arc::clone(&inbox),
        seconds: Histogram::noop(),
        link: StateLink::new(id, []),
        times: Arc::default(),
    };
    (applier.spawn(&Pool::fixed("apply-n1", 1).unwrap()), machine, (of_applied, inbox))
}

async fn answer_to(answers: Answers) -> ProposalResult {
    answers.wait().await;
    answers.peek().unwrap()
}

fn push_command(queue: &ApplyQueue, index: u64, command: &'static str) -> Answers {
    let answers = Answers::new(1);
    let waiter = Waiter::Local(answers.sender(0));
    assert!(waiter.claim_if_waiting());
    let entry = Entry { payload: Payload::Command(command.into()), ..entry(index) };
    queue.push(vec![entry], VecDeque::from([(LogIndex(index), waiter)]));
    answers
}

#[test]
fn inline_apply_keeps_order_and_never_waits_for_readers() {
    let (queue, machine, _ends) = spawn_applier();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let place = |answers| runtime.block_on(answer_to(answers)).unwrap().response;
    assert_eq!(place(push_command(&queue, 1, "quick")), "driver");
    let reader = machine.blocking_read();
    let delayed = push_command(&queue, 2, "quick");
    drop(reader);
    assert_eq!(place(delayed), "thread");
    for index in (3..1001).step_by(2) {
        let (slow, quick) =
            (push_command(&queue, index, "slow"), push_command(&queue, index + 1, "quick"));
        assert_eq!(place(slow), "thread");
        assert!(runtime.block_on(answer_to(quick)).is_ok());
    }
    let begin = Instant::now();
    while queue.backlog.unfinished.load(Ordering::Acquire) > 0 {
        assert!(begin.elapsed().as_secs() < 60, "the thread becomes idle");
        std::thread::yield_now();
    }
    assert_eq!(place(push_command(&queue, 1001, "quick")), "driver");
}

#[tokio::test]
async fn failed_inline_apply_stops_node_and_later_entries() {
    let dropped = Err(Unknown::ShuttingDown.into());
    for command in ["panic", "unknown"] {
        let (queue, _machine, (mut applied, inbox)) = spawn_applier();
        assert_eq!(answer_to(push_command(&queue, 1, command)).await, dropped);
        assert_eq!(answer_to(push_command(&queue, 1, "quick")).await, dropped);
        assert!(matches!(
            (command, inbox.next(|it| it.results.pop()).await),
            ("panic", WorkerResult::Failed(Fatal::StateMachinePanicked { .. }))
                | ("unknown", WorkerResult::Failed(Fatal::UnknownCommand { .. }))
        ));
        assert!(applied.wait_for(|index| index.0 > 0).await.is_err());
    }
}

/// The node receives two newer snapshots before it restores the first one. The store keeps only
/// two.
#[tokio::test]
async fn superseded_snapshot_and_its_later_entries_are_skipped() {
    let (store, snapshots) = store_with_snapshots(&[10, 20, 30]);
    assert_eq!(store.held().len(), 2, "the first one is gone");
    let (queue, machine, (mut applied, inbox)) = spawn_applier();
    for snapshot in snapshots {
        let next = snapshot.index().0 + 1;
        queue.restore(snapshot, store.clone());
        let answer = answer_to(push_command(&queue, next, "quick")).await;
        assert_eq!(answer.is_ok(), next == 31, "{next}: {answer:?}");
        if next != 31 {
            let later = answer_to(push_command(&queue, next + 1, "quick")).await;
            assert!(later.is_err(), "the queue is empty, but the state is still behind");
        }
    }
    applied.wait_for(|index| *index == LogIndex(31)).await.unwrap();
    assert_eq!(machine.blocking_read().state.0, 31);
    queue.close();
    inbox.first_failure().unwrap();
}

#[tokio::test]
async fn slow_restore_does_not_block_shutdown() {
    let (store, snapshots) = store_with_snapshots(&[7]);
    let (queue, machine, (_, inbox)) = spawn_applier();
    queue.restore(snapshots[0].clone(), store);
    queue.push(vec![entry(8)], VecDeque::new());
    tokio::task::spawn_blocking(move || queue.close()).await.unwrap();
    inbox.first_failure().unwrap();
    assert_eq!(machine.blocking_read().state.0, 0, "what follows on it is not applied without it");
}

#[test]
fn partially_read_snapshot_is_not_restored() {
    let (store, snapshots) = store_with_snapshots(&[8]);
    let stopping = AtomicBool::new(true);
    let link = StateLink::new(NodeId::new(1).unwrap(), []);
    let restored = restore(&LastIndex(0), &store, &snapshots[0], Some(&stopping), &link);
    assert!(matches!(restored, Err(Fatal::Restore { .. })));
    // The node stops during the restore.
    let (queue, machine, (_, inbox)) = spawn_applier();
    queue.restore(snapshots[0].clone(), store);
    queue.close();
    inbox.first_failure().unwrap();
    assert_eq!(machine.blocking_read().state.0, 0);
}
