//! A rolling upgrade under random faults, with early calls, deadlines and subscribers:
//!
//! - no old node stops;
//! - one voter's `version_max` keeps the way back open for all;
//! - each deadline fires on all nodes at one entry;
//! - each subscriber sees the log's events under its prefix, or a stated end.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, SECOND, TypedNode, advance_time, simulate_seed, wait_until, world,
};
use raft_grpc::typed::{Emits as _, SubscriptionEnd, Typed};
use raft_grpc::{Consistency, LogIndex, RaftHandle};
use tokio::time::{sleep, timeout};

use super::alarms::assert_no_alarm_logged;
use super::leases::{Change, Leases, New, NewCommand, Old, Release};

/// Each member has a subscriber for each of these.
const PREFIXES: [&str; 6] = ["", "lease/", "lease/", "lease/expired", "lease/other", "s"];

/// What a subscriber has seen since it last read the state.
#[derive(Default)]
struct Stretch {
    after: LogIndex,
    until: LogIndex,
    events: Vec<(LogIndex, Change)>,
}

#[derive(Clone)]
struct Subscriber {
    prefix: &'static str,
    stretches: Rc<RefCell<Vec<Stretch>>>,
}

impl Subscriber {
    fn new(prefix: &'static str) -> Self {
        Self { prefix, stretches: Rc::new(vec![Stretch::default()].into()) }
    }

    fn until(&self) -> LogIndex {
        self.stretches.borrow().last().expect("it has a stretch").until
    }

    fn note(&self, until: LogIndex, events: impl IntoIterator<Item = (LogIndex, Change)>) {
        let mut stretches = self.stretches.borrow_mut();
        let stretch = stretches.last_mut().expect("it has a stretch");
        stretch.until = until;
        stretch.events.extend(events);
    }
}

/// Goes on where the subscriber has stopped, at whichever node that was.
async fn follow<C: Release>(node: RaftHandle<Typed<Leases<C>>>, subscriber: Subscriber) {
    loop {
        let mut subscription = node.subscribe(subscriber.until()).under(subscriber.prefix);
        let end = loop {
            if random(8) == 0 {
                sleep(Duration::from_millis(random(5000))).await;
            }
            subscriber.note(subscription.position(), []);
            let emitted = match timeout(3 * SECOND, subscription.recv()).await {
                Ok(Ok(emitted)) => emitted,
                Ok(Err(end)) => break end,
                Err(_) => continue,
            };
            let events = emitted.events.into_iter().map(|it| (emitted.index, it));
            subscriber.note(subscription.position(), events);
        };
        subscriber.note(subscription.position(), []);
        match end {
            SubscriptionEnd::Missed => {
                if let Ok(((), new)) = node.query_and_subscribe(Consistency::Stale, |_| ()).await {
                    let [after, until] = [new.position(); 2];
                    let stretch = Stretch { after, until, events: Vec::new() };
                    subscriber.stretches.borrow_mut().push(stretch);
                }
            }
            SubscriptionEnd::NoLeader => {}
            SubscriptionEnd::ShuttingDown => return,
            end => panic!("{end}"),
        }
        sleep(SECOND / 10).await;
    }
}

enum Member {
    Old(TypedNode<Old>),
    New(TypedNode<New>),
}

/// Runs the same code for either release.
macro_rules! with_node {
    ($member:expr, $node:ident => $work:expr) => {
        match $member {
            Member::Old($node) => $work,
            Member::New($node) => $work,
        }
    };
}

struct Run {
    cluster: Cluster,
    members: Vec<Member>,
    /// Those of each member.
    subscribers: [[Subscriber; PREFIXES.len()]; 3],
}

impl Run {
    fn start(cluster: Cluster) -> Self {
        let members = cluster.start_all_typed::<Old>().map(Member::Old).into();
        let subscribers = [PREFIXES; 3].map(|prefixes| prefixes.map(Subscriber::new));
        let run = Self { cluster, members, subscribers };
        (0..3).for_each(|place| run.subscribe(place));
        run
    }

    fn subscribe(&self, place: usize) {
        for subscriber in self.subscribers[place].clone() {
            with_node!(&self.members[place], it => drop(it.spawn(async |node| follow(node, subscriber).await)));
        }
    }

    /// Starts two members again, and lets their subscribers swap. Only the first may be upgraded.
    fn restart_two(&mut self, first: usize, second: usize, upgrades: bool) {
        self.assert_no_failure();
        self.cluster.machine(first + 1).kill();
        self.cluster.machine(second + 1).kill();
        self.subscribers.swap(first, second);
        self.restart(first, upgrades);
        self.restart(second, false);
    }

    fn restart(&mut self, place: usize, upgrades: bool) {
        self.assert_no_failure();
        self.members[place] = match self.members[place] {
            Member::Old(_) if !upgrades => Member::Old(self.cluster.start_typed(place + 1)),
            _ => Member::New(self.cluster.start_typed(place + 1)),
        };
        self.subscribe(place);
    }

    fn step(&mut self) {
        let (place, millis) = (random(3) as usize, random(6000));
        let member = &self.members[place];
        match (random(16), member) {
            (0, _) => self.restart(place, random(2) == 0),
            (1, _) => {
                with_node!(member, it => it.shutdown());
                self.restart(place, random(2) == 0);
            }
            (2, _) => self.restart_two(place, (place + 1) % 3, random(2) == 0),
            (3, _) => self.cluster.isolate(place + 1),
            (4 | 5, _) => world().heal(),
            (6, _) => {
                with_node!(member, it => drop(it.spawn(async |node| node.snapshot(SECOND).await)));
            }
            (7..11, Member::New(it)) => {
                drop(it.spawn(async |node| node.call(NewCommand::Shout(0)).await));
            }
            _ => {
                with_node!(member, it => drop(it.spawn(async move |node| node.call(Release::take(millis)).await)));
            }
        }
        advance_time(Duration::from_millis(random(1000)));
    }

    fn assert_no_failure(&self) {
        for member in &self.members {
            let failure = with_node!(member, it => it.failure());
            assert!(failure.is_none(), "a node has stopped: {failure:?}");
        }
        let panics = world().take_panics();
        assert!(panics.is_empty(), "{}", panics.concat());
    }

    /// Waits for all deadlines, and returns the history, which all nodes must have.
    fn settle(&self) -> Vec<(LogIndex, Change)> {
        world().heal();
        // Longer than a call and its lease, and without a request that could fire the deadline.
        advance_time(25 * SECOND);
        self.assert_no_failure();
        let state = |member: &Member| with_node!(member, it => { let it = it.state(); (it.ends, it.history) });
        let (ends, history) = state(&self.members[0]);
        assert!(ends.is_empty(), "deadlines have not fired: {ends:?}");
        for member in &self.members {
            assert_eq!(state(member).1, history);
        }
        history
    }

    fn check_subscribers(&self, history: &[(LogIndex, Change)]) {
        let last = history.last().map_or(LogIndex(0), |it| it.0);
        for subscriber @ Subscriber { prefix, stretches } in self.subscribers.as_flattened() {
            wait_until("a subscriber reaches the last event", || subscriber.until() >= last);
            let own = history.iter().filter(|(_, change)| New::topic(change).starts_with(prefix));
            for Stretch { after, until, events } in &*stretches.borrow() {
                let logged = own.clone().filter(|(index, _)| after < index && index <= until);
                assert_eq!(*events, Vec::from_iter(logged.cloned()), "{prefix:?} after {after}");
            }
        }
    }
}

fn random(end: u64) -> u64 {
    world().random() % end
}

fn upgrade_under_faults(cluster: Cluster) {
    let mut run = Run::start(cluster);
    (0..test_size::quick_or_full(30, 60)).for_each(|_| run.step());
    run.check_subscribers(&run.settle());
    for place in 0..3 {
        if matches!(run.members[place], Member::Old(_)) {
            run.restart(place, true);
        }
    }
    for member in &run.members {
        wait_until("the version rises", || with_node!(member, it => it.version()) == 2);
    }
    assert_no_alarm_logged();
}

#[test]
#[ignore = "slow: left to the gate"]
fn upgrade_under_random_faults_keeps_nodes_deadlines_and_events() {
    test_size::run_seeds(test_size::share(16), |seed| {
        simulate_seed(seed, move || {
            // Half of the journals hold only a few events.
            let cluster = Cluster::typed().with_config(move |config| {
                if seed % 4 >= 2 {
                    config.event_journal_bytes_max = 400;
                }
            });
            upgrade_under_faults(if seed.is_multiple_of(2) { cluster } else { cluster.on_hosts() });
        });
    });
}

/// Upgrades all nodes while one of them holds the version, goes back, and upgrades without the hold.
fn held_upgrade_under_faults(mut cluster: Cluster) {
    let held = random(3) as usize + 1;
    cluster.hold(held, Some(1));
    let mut run = Run::start(cluster);
    let steps = test_size::quick_or_full(10, 20);
    (0..steps).for_each(|_| run.step());
    (0..3).for_each(|place| run.restart(place, true));
    (0..steps).for_each(|_| run.step());
    let history = run.settle();
    for member in &run.members {
        with_node!(member, it => it.lead());
        advance_time(3 * SECOND);
        assert_eq!(with_node!(member, it => it.version()), 1, "n{held} holds the version");
    }
    for place in 0..3 {
        if random(2) == 0 {
            with_node!(&run.members[place], it => it.shutdown());
        }
        run.members[place] = Member::Old(run.cluster.start_typed(place + 1));
        run.subscribe(place);
    }
    assert_eq!(run.settle(), history);
    run.cluster.hold(held, None);
    (0..3).for_each(|place| run.restart(place, true));
    for member in &run.members {
        wait_until("the version rises", || with_node!(member, it => it.version()) == 2);
    }
    assert_no_alarm_logged();
}

#[test]
#[ignore = "slow: left to the gate"]
fn held_version_under_random_faults_keeps_way_back() {
    test_size::run_seeds(test_size::share(4), |seed| {
        simulate_seed(seed, move || {
            let cluster = Cluster::typed();
            held_upgrade_under_faults(if seed.is_multiple_of(2) {
                cluster
            } else {
                cluster.on_hosts()
            });
        });
    });
}
