//! A subscriber gets each event, or the reason why not.

use node_tests::simulated::{
    Cluster, SECOND, TEST_TIMEOUT, TypedNode, advance_time, block_on, count_lines_with, id,
    simulate, world,
};
use raft_grpc::typed::{Context, Emits as _, Emitted, Replicated as _, SubscriptionEnd};
use raft_grpc::{Consistency, LogIndex};
use raft_testkit::{Link, Task};
use tokio::time::{sleep, timeout};

use super::leases::{Change, New, NewCommand, take_for_long};

fn next_after(
    node: &TypedNode<New>,
    index: LogIndex,
) -> Task<Result<Emitted<Change>, SubscriptionEnd>> {
    node.spawn(async move |node| node.subscribe(index).recv().await)
}

#[test]
fn subscriber_begins_with_read_and_goes_on_at_another_node() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<New>();
        nodes[0].call(take_for_long()).unwrap();
        let (seen, first, position) = nodes[1].run(async |node| {
            let begin = node.query_and_subscribe(Consistency::Linearizable, |it| it.history.len());
            let (seen, mut subscription) = begin.await.unwrap();
            for bytes in [1, 2] {
                node.call(NewCommand::Shout(bytes)).await.unwrap();
            }
            (seen, subscription.recv().await.unwrap(), subscription.position())
        });
        assert!(seen == 1 && first.index <= position);
        assert_eq!(first.events, [Change::Shouted("!".into())]);
        let second = block_on(next_after(&nodes[2], position)).unwrap();
        assert_eq!(second.events, [Change::Shouted("!!".into())]);
    });
}

#[test]
fn subscriber_behind_journal_or_snapshot_has_missed_events() {
    simulate(|| {
        let cluster = Cluster::typed().with_config(|it| it.event_journal_bytes_max = 4000);
        let nodes = cluster.start_all_typed::<New>();
        let [first, second, third, ..] =
            [1000; 6].map(|bytes| nodes[0].call(NewCommand::Shout(bytes)).unwrap());
        assert_eq!(block_on(next_after(&nodes[0], first)), Err(SubscriptionEnd::Missed));
        assert_eq!(block_on(next_after(&nodes[0], second)).unwrap().index, third);
        nodes[1].snapshot().unwrap();
        let restarted = cluster.start_typed::<New>(2);
        assert_eq!(block_on(next_after(&restarted, second)), Err(SubscriptionEnd::Missed));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn subscription_ends_at_node_that_is_removed_or_stopped() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<New>();
        let index = nodes[0].call(take_for_long()).unwrap();
        let [_, stopped, removed] = nodes.each_ref().map(|node| next_after(node, index));
        nodes[0].run(async |node| node.remove_member(id(3), TEST_TIMEOUT).await).unwrap();
        assert_eq!(block_on(removed), Err(SubscriptionEnd::NotAMember));
        nodes[1].shutdown();
        assert_eq!(block_on(stopped), Err(SubscriptionEnd::ShuttingDown));
    });
}

fn assert_only_isolated_node_ends_subscription(cluster: &Cluster) {
    let nodes = cluster.start_all_typed::<New>();
    let index = nodes[0].call(take_for_long()).unwrap();
    let [_, quiet, isolated] = nodes.each_ref().map(|node| next_after(node, index));
    let ahead = next_after(&nodes[1], LogIndex(1 << 50));
    advance_time(2 * SECOND);
    cluster.isolate(3);
    let begin = world().now();
    assert_eq!(block_on(isolated), Err(SubscriptionEnd::NoLeader));
    assert!(world().now() - begin < 30 * SECOND);
    assert_eq!(block_on(ahead), Err(SubscriptionEnd::AheadOfLog));
    let next = nodes[0].call(take_for_long()).unwrap();
    assert_eq!(block_on(quiet).unwrap().index, next);
}

#[test]
#[ignore = "slow: left to the gate"]
fn subscription_ends_at_isolated_node() {
    simulate(|| assert_only_isolated_node_ends_subscription(&Cluster::typed()));
}

#[test]
#[ignore = "slow: left to the gate"]
fn subscription_ends_in_idle_group_of_isolated_host() {
    simulate(|| assert_only_isolated_node_ends_subscription(&Cluster::typed().on_hosts()));
}

#[test]
#[ignore = "slow: left to the gate"]
fn subscriber_that_drops_each_recv_gets_end_only_at_isolated_node() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<New>();
        let index = nodes[0].call(take_for_long()).unwrap();
        let [_, healthy, isolated] = nodes.each_ref().map(|node| {
            node.spawn(async move |node| {
                let mut subscription = node.subscribe(index);
                for _ in 0..25 {
                    if let Ok(next) = timeout(SECOND / 1000, subscription.recv()).await {
                        return next.err();
                    }
                    sleep(SECOND).await;
                }
                None
            })
        });
        cluster.isolate(3);
        assert_eq!([isolated, healthy].map(block_on), [Some(SubscriptionEnd::NoLeader), None]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn subscriber_that_returns_after_outage_goes_on() {
    simulate(|| {
        let cluster = Cluster::typed().with_config(|it| it.request_timeout = SECOND);
        let nodes = cluster.start_all_typed::<New>();
        let index = nodes[0].call(take_for_long()).unwrap();
        let waits = nodes[2].spawn(async move |node| {
            let mut subscription = node.subscribe(index).under("shout");
            assert!(timeout(SECOND / 2, subscription.recv()).await.is_err());
            sleep(15 * SECOND).await;
            timeout(SECOND, subscription.recv()).await.is_err()
        });
        cluster.isolate(3);
        advance_time(6 * SECOND);
        world().heal();
        nodes[0].call(take_for_long()).unwrap();
        assert!(block_on(waits));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn subscription_ends_at_idle_learner_whose_voters_have_no_quorum() {
    simulate(|| {
        let mut cluster = Cluster::typed().on_hosts();
        let nodes = cluster.start_all_typed::<New>();
        let learner = cluster.add_learner(&nodes[0]);
        let index = learner.call(take_for_long()).unwrap();
        let end = learner
            .spawn(async move |node| timeout(30 * SECOND, node.subscribe(index).recv()).await);
        advance_time(2 * SECOND);
        cluster.machine(2).kill();
        cluster.machine(3).kill();
        assert_eq!(block_on(end), Ok(Err(SubscriptionEnd::NoLeader)));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn subscription_ahead_of_log_ends_under_steady_writes() {
    simulate(|| {
        let cluster = Cluster::typed().with_config(|it| it.request_timeout = SECOND);
        let nodes = cluster.start_all_typed::<New>();
        nodes[0].call(take_for_long()).unwrap();
        // So the node applies several batches during each read.
        cluster.set_links(Link::delayed(SECOND / 5), |from, to| (from, to) == (2, 1));
        nodes[0].spawn(async |node| {
            while node.call(take_for_long()).await.is_ok() {
                sleep(SECOND / 50).await;
            }
        });
        let ahead = LogIndex(1 << 50);
        let end =
            nodes[1].run(async move |node| timeout(3 * SECOND, node.subscribe(ahead).recv()).await);
        assert_eq!(end, Ok(Err(SubscriptionEnd::AheadOfLog)));
        assert!(nodes[0].state().history.len() > 20, "the writes went on");
    });
}

#[test]
fn unit_test_collects_events_of_apply() {
    let apply = || New::default().apply(take_for_long(), Context::default());
    assert_eq!(New::collect_events(apply).1, [Change::Taken { version: 1 }]);
}

#[test]
fn event_outside_of_apply_warns_once_with_its_place() {
    const STRAY: &str = "an event was emitted outside of";
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<New>();
        nodes[0].call(take_for_long()).unwrap();
        assert_eq!(count_lines_with(&[STRAY]), 0);
        nodes[0].run(async |_| (0..2).for_each(|_| New::emit(Change::Taken { version: 1 })));
        assert_eq!(count_lines_with(&[STRAY, file!()]), 1);
    });
}
