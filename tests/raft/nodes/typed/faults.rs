//! Calls count at most once under random faults. `SEED=7` runs one seed with its whole trace.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use node_tests::seeds::PrintTrace;
use node_tests::simulated::SECOND;
use raft_grpc::typed::{CallError, Context, Replicated, Typed};
use raft_grpc::{CommandId, Consistency, DirectoryId, GroupId, NodeConfig, RaftHandle};
use raft_testkit::{SimCluster, SimHosts, World};
use serde::{Deserialize, Serialize};

use super::alarms::{DIVERGED, REORDERED, UNENCODABLE};

/// The command that begins a round. The nodes of a random run seldom live for the ten seconds after
/// which they would propose it themselves.
const MARK: Bytes = Bytes::from_static(&[0xf1, 1]);

/// How long healthy nodes may need for a call and a round.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of each call that has counted, in order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Calls(Vec<u64>);

impl Replicated for Calls {
    type Command = u64;
    /// Its place in the list.
    type Response = usize;

    fn apply(&mut self, number: u64, _: Context) -> usize {
        self.0.push(number);
        self.0.len() - 1
    }
}

type Handle = RaftHandle<Typed<Calls>>;

fn view(state: &Typed<Calls>) -> Calls {
    Calls::clone(state)
}

/// The answers that the callers of one run have got.
#[derive(Default)]
struct Oracle {
    last_number: Cell<u64>,
    /// Numbers and their places, by the id of the group. A restore makes a new group.
    acknowledged: RefCell<BTreeMap<DirectoryId, Vec<(u64, usize)>>>,
    not_applied: RefCell<BTreeSet<u64>>,
    /// How often a node has found another one equal, at a new index.
    comparisons: Cell<u64>,
}

impl Oracle {
    fn next_number(&self) -> u64 {
        self.last_number.update(|it| it + 1);
        self.last_number.get()
    }

    fn acknowledged_calls(&self) -> u64 {
        self.acknowledged.borrow().values().map(|calls| calls.len() as u64).sum()
    }

    /// Makes a call in the process of a node. Returns its id if the outcome is unknown.
    async fn call(&self, node: &Handle, number: u64, id: Option<CommandId>) -> Option<CommandId> {
        let outcome = match id {
            Some(id) => node.call_with_id(id, number).await,
            None => node.call(number).await,
        };
        self.record(node, number, id, outcome)
    }

    /// Makes a call amid others in a batch. Returns its id if its outcome is unknown.
    async fn call_in_batch(&self, node: &Handle, number: u64) -> Option<CommandId> {
        let mut numbers = Vec::from_iter((0..=number % 6).map(|_| self.next_number()));
        numbers.insert(numbers.len() / 2, number);
        let outcomes = node.call_all(numbers.clone()).await;
        assert_eq!(outcomes.len(), numbers.len());

        let mut own_id = None;
        for (sent, outcome) in numbers.into_iter().zip(outcomes) {
            let id = self.record(node, sent, None, outcome);
            if sent == number {
                own_id = id;
            }
        }
        own_id
    }

    fn record(
        &self,
        node: &Handle,
        number: u64,
        id: Option<CommandId>,
        outcome: Result<usize, CallError>,
    ) -> Option<CommandId> {
        match outcome {
            Ok(place) => {
                let group = node.status().cluster_id?;
                self.acknowledged.borrow_mut().entry(group).or_default().push((number, place));
                None
            }
            Err(CallError::Unknown { id, .. }) => Some(id),
            Err(error) if !error.may_have_effect() => {
                assert_eq!(id, None, "{error}");
                self.not_applied.borrow_mut().insert(number);
                None
            }
            // The group was restored from an older backup.
            Err(CallError::IdRefused(_)) if id.is_some() => None,
            Err(error) => panic!("{error}"),
        }
    }

    /// Checks the state of a node against all answers so far. `None` if it cannot be read.
    async fn check(&self, node: &Handle) -> Option<()> {
        let group = node.status().cluster_id?;
        let acknowledged = self.acknowledged.borrow().get(&group).cloned().unwrap_or_default();
        let Calls(list) = view(&*node.read_within(Consistency::Linearizable, SECOND).await.ok()?);
        let mut seen = BTreeSet::new();
        for number in &list {
            assert!(seen.insert(number), "the call {number} counts twice");
            assert!(!self.not_applied.borrow().contains(number), "{number} was \"not applied\"");
        }
        for &(number, place) in &acknowledged {
            assert_eq!(list.get(place), Some(&number), "the acknowledged call at {place}");
        }
        Some(())
    }

    async fn count_comparisons(self: Rc<Self>, node: Handle) {
        let (mut comparison, mut counted) = (node.watch_comparison(), None);
        while comparison.changed().await.is_ok() {
            let now = comparison.borrow_and_update().clone();
            if !now.equal.is_empty() && std::mem::replace(&mut counted, now.index) != now.index {
                self.comparisons.update(|it| it + 1);
            }
        }
    }

    /// Healthy nodes must acknowledge a call and complete a round, whatever the faults have left.
    async fn assert_progress(&self, world: &World, send: impl AsyncFn(Request)) {
        let (calls, comparisons) = (self.acknowledged_calls(), self.comparisons.get());
        let progress = async {
            while self.acknowledged_calls() == calls {
                send(Request::Call(self.next_number(), None)).await;
                world.sleep(SECOND / 100).await;
            }
            while self.comparisons.get() == comparisons {
                send(Request::Mark).await;
                world.timeout(SECOND, world.until(|| self.comparisons.get() > comparisons)).await;
            }
        };
        world.timeout(PROGRESS_TIMEOUT, progress).await;
        assert_no_alarm(world);
        assert!(self.acknowledged_calls() > calls, "healthy nodes acknowledge no call");
        assert!(self.comparisons.get() > comparisons, "healthy nodes complete no round");
    }
}

/// The oracle's own assertions panic in the tasks of the nodes.
#[track_caller]
fn assert_no_alarm(world: &World) {
    let panics = world.take_panics();
    assert!(panics.is_empty(), "{}", panics.concat());
    let trace = world.trace();
    for line in [DIVERGED, UNENCODABLE, REORDERED] {
        assert_eq!(trace.lines().find(|it| it.contains(line)), None);
    }
}

/// The events that all seeds together have reached during the faults. A single run has few marks, and all of them
/// may fail, or go to a group of one voter.
#[derive(Default)]
struct Reach {
    calls: AtomicU64,
    comparisons: AtomicU64,
}

impl Reach {
    fn add(&self, oracle: &Oracle) {
        self.calls.fetch_add(oracle.acknowledged_calls(), Ordering::Relaxed);
        self.comparisons.fetch_add(oracle.comparisons.get(), Ordering::Relaxed);
    }

    fn assert_enough_for(self, seeds: u64) {
        if test_size::has_default_seeds() {
            let (calls, comparisons) = (self.calls.into_inner(), self.comparisons.into_inner());
            assert!(calls >= seeds, "only {calls} calls were acknowledged");
            assert!(comparisons >= seeds, "only {comparisons} comparisons have taken place");
        }
    }
}

/// One request of a client, which a random node carries out.
#[derive(Clone, Copy)]
enum Request {
    Call(u64, Option<CommandId>),
    CallInBatch(u64),
    NewId,
    Mark,
    Check,
}

impl Request {
    async fn serve(self, oracle: Rc<Oracle>, node: Handle) -> Option<CommandId> {
        match self {
            Self::Call(number, id) => return oracle.call(&node, number, id).await,
            Self::CallInBatch(number) => return oracle.call_in_batch(&node, number).await,
            Self::NewId => return node.new_command_id().await.ok(),
            Self::Mark => drop(node.propose(MARK).await),
            Self::Check => drop(oracle.check(&node).await),
        }
        None
    }
}

/// `dice` is below 16. `send` returns `None` if the answer is lost.
async fn session(
    oracle: &Oracle,
    dice: u64,
    send: impl AsyncFn(Request) -> Option<Option<CommandId>>,
) {
    let number = oracle.next_number();
    let first = match dice {
        0 => Request::Mark,
        1 => Request::Check,
        2..7 => Request::NewId,
        7..11 => Request::CallInBatch(number),
        _ => Request::Call(number, None),
    };
    let Some(id) = send(first).await.flatten() else { return };
    // Some clients repeat a call that has succeeded, as they would after a lost answer.
    for _ in 0..4 {
        if send(Request::Call(number, Some(id))).await == Some(None) && dice != 2 {
            break;
        }
    }
}

/// With short timeouts, many calls end in an error. With the default, they outlast most faults.
fn configure(seed: u64) -> impl Fn(&mut NodeConfig) {
    move |config| {
        if !seed.is_multiple_of(4) {
            config.request_timeout = Duration::from_millis(40 << (seed % 4));
        }
    }
}

fn run_time() -> Duration {
    test_size::quick_or_full(SECOND, 6 * SECOND)
}

#[test]
#[ignore = "slow: left to the gate"]
fn calls_count_once_under_random_faults() {
    let (seeds, reach) = (test_size::share(16), Reach::default());
    test_size::run_seeds(seeds, |seed| {
        World::run(seed, async |world| {
            let _print = PrintTrace::of_single_seed(&world);
            let cluster = SimCluster::start_with(&world, 3, |_| Typed::default(), configure(seed));
            let oracle = Rc::new(Oracle::default());
            let counting = Rc::clone(&oracle);
            cluster.spawn_at_boot(move |node| Rc::clone(&counting).count_comparisons(node));
            let run = cluster.run_with_faults(run_time(), view, async |client| {
                let send = async |request: Request| {
                    let oracle = Rc::clone(&oracle);
                    client.call(async move |node| request.serve(oracle, node).await).await
                };
                session(&oracle, client.random(0..16), send).await;
            });
            run.await;
            reach.add(&oracle);
            let leader = cluster.leader().await;
            let send = async |request: Request| {
                let oracle = Rc::clone(&oracle);
                cluster
                    .with_handle(leader, async move |node| request.serve(oracle, node).await)
                    .await;
            };
            oracle.assert_progress(&world, send).await;
            let checking = Rc::clone(&oracle);
            let check = cluster.with_handle(leader, async move |node| checking.check(&node).await);
            let checked = world.timeout(PROGRESS_TIMEOUT, check).await;
            assert_no_alarm(&world);
            checked.flatten().flatten().expect("a healed cluster passes the check");
        });
    });
    reach.assert_enough_for(seeds);
}

#[test]
#[ignore = "slow: left to the gate"]
fn calls_count_once_on_hosts_under_random_faults() {
    let (seeds, reach) = (test_size::share(16), Reach::default());
    test_size::run_seeds(seeds, |seed| {
        World::run(seed, async |world| {
            let _print = PrintTrace::of_single_seed(&world);
            let hosts = SimHosts::start_with(&world, 4, |_, _| Typed::default(), configure(seed));
            let oracle = Rc::new(Oracle::default());
            let counting = Rc::clone(&oracle);
            hosts.spawn_at_boot(move |_, node| Rc::clone(&counting).count_comparisons(node));
            // The run may bootstrap only groups of one voter, which compare nothing.
            hosts.found(GroupId(0), &hosts.hosts()[..3]).await;
            let run = hosts.run_with_faults(run_time(), view, async |client| {
                let send = async |request: Request| {
                    let oracle = Rc::clone(&oracle);
                    client.call(async move |node| request.serve(oracle, node).await).await
                };
                session(&oracle, client.random(0..16), send).await;
            });
            run.await;
            reach.add(&oracle);
            let group = group_of_several_voters(&hosts).await;
            let send = async |request: Request| {
                let oracle = Rc::clone(&oracle);
                let serve = async move |node| request.serve(oracle, node).await;
                hosts.with_handle(hosts.voters(group)[0], group, serve).await;
            };
            oracle.assert_progress(&world, send).await;
            for group in hosts.groups() {
                let checking = Rc::clone(&oracle);
                let check = async move |node| checking.check(&node).await;
                let check = hosts.with_handle(hosts.voters(group)[0], group, check);
                let checked = world.timeout(PROGRESS_TIMEOUT, check).await;
                assert_no_alarm(&world);
                checked.flatten().flatten().expect("a healed group passes the check");
            }
        });
    });
    reach.assert_enough_for(seeds);
}

/// Bootstraps one if the run has left none.
async fn group_of_several_voters(hosts: &SimHosts<Typed<Calls>>) -> GroupId {
    if let Some(group) = hosts.groups().into_iter().find(|&it| hosts.voters(it).len() > 1) {
        return group;
    }
    let unused = GroupId(1000);
    hosts.found(unused, &hosts.hosts()[..3]).await;
    unused
}
