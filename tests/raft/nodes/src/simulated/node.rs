//! Calls of a node's handle. They run in its process, because their timeouts need its clock.

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use metrics_exporter_prometheus::PrometheusHandle;
use raft_grpc::{
    Consistency, Fatal, NodeId, NodeStatus, NodeTask, OrderError, ProposeError, RaftHandle,
    ReadError, ReadGuard, RoleKind, StateMachine,
};
use raft_testkit::{Machine, Task};
use tokio::sync::oneshot;

use super::{
    Counter, SECOND, TEST_TIMEOUT, block_on, decode_number, id, number_command, wait_for,
    wait_until,
};

/// One start of a node.
pub struct Node<S: StateMachine = Counter> {
    pub machine: Machine,
    pub handle: RaftHandle<S>,
    end: Rc<OnceCell<Result<(), Fatal>>>,
    timeout: Duration,
    pub(super) metrics: Option<PrometheusHandle>,
}

impl<S: StateMachine> Clone for Node<S> {
    fn clone(&self) -> Self {
        Self {
            machine: self.machine.clone(),
            handle: self.handle.clone(),
            end: Rc::clone(&self.end),
            timeout: self.timeout,
            metrics: self.metrics.clone(),
        }
    }
}

impl<S: StateMachine> Node<S> {
    pub(super) fn new(machine: &Machine, (handle, task): (RaftHandle<S>, NodeTask)) -> Self {
        let end = Rc::new(OnceCell::new());
        let ended = Rc::clone(&end);
        machine.spawn(async move { ended.set(task.wait().await) });
        Self { machine: machine.clone(), handle, end, timeout: TEST_TIMEOUT, metrics: None }
    }

    /// Begins work in the node's process.
    pub fn spawn<T: 'static>(
        &self,
        work: impl AsyncFnOnce(RaftHandle<S>) -> T + 'static,
    ) -> Task<T> {
        let handle = self.handle.clone();
        self.machine.spawn(async move { work(handle).await })
    }

    pub fn run<T: 'static>(&self, work: impl AsyncFnOnce(RaftHandle<S>) -> T + 'static) -> T {
        block_on(self.spawn(work))
    }

    pub fn id(&self) -> NodeId {
        self.status().raft.id
    }

    pub fn status(&self) -> NodeStatus {
        self.handle.status()
    }

    /// The result with which the node has ended, if it has.
    pub fn exit_result(&self) -> Option<&Result<(), Fatal>> {
        self.end.get()
    }

    /// Waits until the node has ended.
    pub fn wait_for_exit(&self) -> &Result<(), Fatal> {
        wait_for("a node to end", || self.exit_result())
    }

    pub fn shutdown(&self) {
        self.run(async |node| node.shutdown().await);
    }

    /// Makes this node the leader.
    pub fn lead(&self) {
        let id = self.id();
        wait_until("a transfer of leadership", || {
            let transferred =
                self.run(async move |node| node.transfer_leadership(Some(id), 10 * SECOND).await);
            transferred == Ok(id) && self.status().raft.role == RoleKind::Leader
        });
    }

    /// The error with which it has stopped.
    pub fn failure(&self) -> Option<&Fatal> {
        self.exit_result()?.as_ref().err()
    }

    /// Waits until the node stops with an error.
    #[track_caller]
    pub fn wait_for_failure(&self) -> &Fatal {
        self.wait_for_exit().as_ref().expect_err("it was not shut down")
    }
}

impl Node<Counter> {
    /// The same node with another timeout for each call.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Does work that takes the timeout.
    pub fn call<T: 'static>(
        &self,
        work: impl AsyncFnOnce(RaftHandle<Counter>, Duration) -> T + 'static,
    ) -> T {
        let timeout = self.timeout;
        self.run(async move |node| work(node, timeout).await)
    }

    /// Begins to propose a command.
    pub fn submit(&self, command: Bytes) -> Task<Result<Bytes, ProposeError>> {
        let timeout = self.timeout;
        self.spawn(async move |node| Ok(node.propose_within(command, timeout).await?.response))
    }

    /// Adds a number, and returns the sum.
    pub fn propose(&self, addend: u64) -> Result<u64, ProposeError> {
        block_on(self.submit(number_command(addend))).map(|response| decode_number(&response))
    }

    /// Adds 1 `times` times, with a hundred clients.
    pub fn increment(&self, times: u64) {
        self.call(async move |node, timeout| {
            let client = async |client| {
                for _ in (client..times).step_by(100) {
                    let applied = node.propose_within(number_command(1), timeout).await;
                    applied.expect("a majority runs");
                }
            };
            join_all((0..100).map(client)).await;
        });
    }

    pub fn query<T: 'static>(
        &self,
        how: Consistency,
        view: fn(&ReadGuard<'_, Counter>) -> T,
    ) -> Result<T, ReadError> {
        self.call(async move |node, timeout| Ok(view(&node.read_within(how, timeout).await?)))
    }

    /// Reads the sum.
    pub fn read(&self, how: Consistency) -> Result<u64, ReadError> {
        self.query(how, |counter| counter.sum)
    }

    /// Keeps the state machine from applying until the result is dropped.
    pub fn block_apply(&self) -> oneshot::Sender<()> {
        let (release, released) = oneshot::channel();
        let (locked, mut is_locked) = oneshot::channel();
        self.spawn(async |node| {
            let _state = node.read(Consistency::Stale).await.expect("the node runs");
            let _ = (locked.send(()), released.await);
        });
        wait_for("the lock of the state", || is_locked.try_recv().ok());
        release
    }

    pub fn add_member(&self, id: NodeId, address: &str) -> Result<(), OrderError> {
        let address = address.to_owned();
        self.call(async move |node, timeout| node.add_member(id, &address, timeout).await)
    }

    pub fn promote(&self, id: NodeId) -> Result<(), OrderError> {
        self.call(async move |node, timeout| node.promote(id, timeout).await)
    }

    pub fn remove_member(&self, id: NodeId) -> Result<(), OrderError> {
        self.call(async move |node, timeout| node.remove_member(id, timeout).await)
    }

    pub fn move_to(&self, voters: &[usize]) -> Result<(), OrderError> {
        let voters: Vec<NodeId> = voters.iter().copied().map(id).collect();
        self.call(async move |node, timeout| node.move_to(&voters, timeout).await)
    }

    pub fn transfer_leadership(&self, to: NodeId) -> Result<NodeId, OrderError> {
        self.call(async move |node, timeout| node.transfer_leadership(Some(to), timeout).await)
    }
}
