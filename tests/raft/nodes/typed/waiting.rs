//! Workers wait for jobs without a herd, and miss none.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, SECOND, TypedNode, advance_time, block_on, simulate, wait_until, world,
};
use raft_grpc::typed::{CallError, Context, Emits, Replicated, Typed};
use raft_grpc::{NotApplied, RaftHandle};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Queues(BTreeMap<String, VecDeque<u32>>);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Enqueue(String, Vec<u32>),
    Claim(String),
    Ack,
}

impl Replicated for Queues {
    type Command = Command;
    /// The job that was claimed.
    type Response = Option<u32>;

    fn apply(&mut self, command: Command, _: Context) -> Option<u32> {
        match command {
            Command::Enqueue(queue, jobs) => {
                Self::emit(queue.clone());
                self.0.entry(queue).or_default().extend(jobs);
                None
            }
            Command::Claim(queue) => self.0.get_mut(&queue)?.pop_front(),
            Command::Ack => None,
        }
    }
}

impl Emits for Queues {
    type Event = String;

    fn topic(queue: &String) -> &str {
        queue
    }
}

type Handle = RaftHandle<Typed<Queues>>;
type Claimed = Result<Option<Option<u32>>, CallError>;

/// All queues of these tests are under one topic.
async fn claim(node: &Handle, queue: &str, wait: Duration) -> Claimed {
    let has_job = |queues: &Queues| queues.0.get(queue).is_some_and(|jobs| !jobs.is_empty());
    node.call_when("jobs/", wait, has_job, Command::Claim(queue.into())).await
}

const MAIL: &str = "jobs/mail";
const BILLS: &str = "jobs/bills";

fn enqueue(node: &TypedNode<Queues>, queue: &str, jobs: impl IntoIterator<Item = u32>) {
    node.call(Command::Enqueue(queue.into(), jobs.into_iter().collect())).unwrap();
}

/// Starts twenty workers at each node, and returns the jobs that they have acknowledged.
fn start_sixty_workers(nodes: &[TypedNode<Queues>; 3]) -> Rc<RefCell<Vec<u32>>> {
    let done = Rc::<RefCell<Vec<u32>>>::default();
    for node in nodes.iter().cycle().take(60) {
        let done = Rc::clone(&done);
        drop(node.spawn(async move |node| {
            loop {
                if let Some(job) = claim(&node, MAIL, Duration::MAX).await.unwrap().flatten() {
                    node.call(Command::Ack).await.unwrap();
                    done.borrow_mut().push(job);
                }
            }
        }));
    }
    advance_time(SECOND / 10);
    done
}

#[test]
fn job_costs_at_most_five_entries_with_sixty_idle_workers() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Queues>();
        let done = start_sixty_workers(&nodes);

        for (job, node) in (0..).zip(&nodes) {
            let before = nodes[0].last_index();
            enqueue(node, MAIL, [job]);
            wait_until("the acknowledgement", || done.borrow().contains(&job));

            // The job, a claim from each node, and the acknowledgement.
            let entries = nodes[0].last_index().0 - before.0;
            assert!((3..=5).contains(&entries), "{entries}");
        }
    });
}

#[test]
fn one_event_for_many_jobs_serves_all_and_wastes_one_claim_for_each_node() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Queues>();
        let done = start_sixty_workers(&nodes);
        let before = nodes[0].last_index();

        enqueue(&nodes[1], MAIL, 0..70);
        wait_until("all acknowledgements", || done.borrow().len() == 70);
        done.borrow_mut().sort_unstable();
        assert_eq!(*done.borrow(), Vec::from_iter(0..70));
        let entries = nodes[0].last_index().0 - before.0;
        assert!(entries <= 1 + 2 * 70 + 3, "{entries}");
    });
}

#[test]
fn waiter_is_served_behind_one_that_is_dropped_or_has_another_condition() {
    simulate(|| {
        let [leader, follower, _] = Cluster::typed().start_all_typed::<Queues>();
        let dropped =
            follower.spawn(async |node| timeout(SECOND, claim(&node, MAIL, Duration::MAX)).await);
        let other = follower.spawn(async |node| claim(&node, BILLS, 3 * SECOND).await);
        advance_time(SECOND / 10);
        let last = follower.spawn(async |node| claim(&node, MAIL, Duration::MAX).await);
        block_on(dropped).unwrap_err();

        let before = leader.last_index();
        enqueue(&leader, MAIL, [7]);
        assert_eq!(block_on(last), Ok(Some(Some(7))));
        assert_eq!(block_on(other), Ok(None));
        assert_eq!(leader.calls_after(before).len(), 2, "a wait that ends sends nothing");
    });
}

#[test]
fn waiter_that_is_dropped_during_its_call_passes_turn_on() {
    simulate(|| {
        let [leader, follower, _] = Cluster::typed().start_all_typed::<Queues>();
        enqueue(&leader, MAIL, [1, 2]);
        follower.state();

        let (dropped, next) = follower.run(async |node| {
            let dropped = timeout(Duration::ZERO, claim(&node, MAIL, Duration::MAX));
            tokio::join!(biased; dropped, claim(&node, MAIL, SECOND))
        });
        dropped.unwrap_err();
        assert!(next.unwrap().flatten().is_some());
    });
}

#[test]
fn waiter_finds_job_whose_event_is_in_snapshot() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [leader, _second, third] = cluster.start_all_typed::<Queues>();
        let waiter = third.spawn(async |node| claim(&node, MAIL, Duration::MAX).await);
        advance_time(SECOND / 10);

        // Long enough to end the connections, which would otherwise deliver the entry later.
        cluster.isolate(3);
        advance_time(6 * SECOND);
        enqueue(&leader, MAIL, [7]);
        leader.snapshot().unwrap();
        world().heal();

        assert_eq!(block_on(waiter), Ok(Some(Some(7))));
        wait_until("the status with the snapshot", || third.status().raft.snapshot.is_some());
    });
}

#[test]
fn wait_ends_with_reason_at_node_that_stops_or_is_cut_off() {
    simulate(|| {
        let cluster = Cluster::typed().with_config(|config| config.request_timeout = SECOND);
        let [_leader, stopping, cut_off] = cluster.start_all_typed::<Queues>();
        let [at_stopping, at_cut_off] = [&stopping, &cut_off]
            .map(|node| node.spawn(async |node| claim(&node, MAIL, Duration::MAX).await));

        cluster.isolate(3);
        assert_eq!(block_on(at_cut_off), Err(CallError::NotApplied(NotApplied::NoLeader)));
        stopping.shutdown();
        assert_eq!(block_on(at_stopping), Err(CallError::NotApplied(NotApplied::ShuttingDown)));
    });
}

#[test]
fn short_wait_at_cut_off_voter_ends_with_no_leader() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [_leader, _second, third] = cluster.start_all_typed::<Queues>();
        let wait = || third.run(async |node| claim(&node, MAIL, SECOND).await);
        assert_eq!(wait(), Ok(None));

        cluster.isolate(3);
        advance_time(5 * SECOND);
        assert_eq!(wait(), Err(CallError::NotApplied(NotApplied::NoLeader)));
    });
}
