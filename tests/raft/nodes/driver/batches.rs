//! Batches: each command has its own outcome, which is true, and none is sent twice.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use node_tests::simulated::{
    Cluster, Node, SECOND, advance_time, block_on, decode_number, id, number_command, simulate,
    wait_until, world,
};
use raft_grpc::{Applied, Consistency, NotApplied, ProposeError};
use raft_testkit::{Link, Task, Work};

type Outcomes = Vec<Result<Applied, ProposeError>>;

/// The length of a batch in which each command adds 1 to a hexadecimal digit of its own.
const DIGITS: u64 = 15;

const APPLY_TIME: Duration = Duration::from_millis(100);

fn digit_commands() -> impl Iterator<Item = Bytes> {
    (0..DIGITS).map(|digit| number_command(1 << (4 * digit)))
}

fn submit(node: &Node, commands: impl Iterator<Item = Bytes> + 'static) -> Task<Outcomes> {
    node.spawn(async |node| node.propose_all(commands).await)
}

/// Compares the outcomes of [`digit_commands`] with how often each has counted.
#[track_caller]
fn assert_outcomes_are_true(cluster: &Cluster, outcomes: &Outcomes) {
    assert_eq!(outcomes.len() as u64, DIGITS);
    let (sum, _) = cluster.wait_for_convergence();
    for (digit, outcome) in outcomes.iter().enumerate() {
        let allowed = match outcome {
            Ok(_) => 1..=1,
            Err(ProposeError::NotApplied(_)) => 0..=0,
            Err(_) => 0..=1,
        };
        assert!(allowed.contains(&(sum >> (4 * digit) & 15)), "{digit} in {sum:x}: {outcome:?}");
    }
}

/// Runs a test with a batch at the leader, and with one at a follower. The queues take two and three
/// commands, and the whole of [`digit_commands`] takes longer than the request timeout.
fn with_short_queues(test: fn(Cluster, usize)) {
    for is_at_leader in [true, false] {
        simulate(move || {
            world().set_knob("queued proposals", 2);
            world().set_knob("proposals to forward", 3);
            let cluster =
                Cluster::new(3).with_config(|it| it.request_timeout = 3 * SECOND).start_all();
            let at = if is_at_leader { cluster.leader() } else { cluster.follower() };
            assert_eq!(cluster.propose(at, 0), Ok(0));

            for number in 1..=3 {
                cluster.machine(number).slow_down(Work::Apply, APPLY_TIME..=APPLY_TIME);
            }
            test(cluster, at);
        });
    }
}

fn wait_for_first_commands(node: &Node) {
    wait_until("a part of the batch", || node.read(Consistency::Stale).is_ok_and(|sum| sum > 0));
}

#[test]
fn batch_gives_each_command_its_own_entry_and_outcome() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        for (at, before) in [(cluster.leader(), 0), (cluster.follower(), 11)] {
            let too_large = Bytes::from(vec![0; cluster.configs[0].command_bytes_max as usize + 1]);
            let commands = [number_command(1), too_large, number_command(10)];
            let outcomes = block_on(submit(&cluster.node(at), commands.into_iter()));

            let [Ok(first), Err(refusal), Ok(last)] = &outcomes[..] else { panic!("{outcomes:?}") };
            assert_matches!(refusal, ProposeError::NotApplied(NotApplied::TooLarge { .. }));
            assert_eq!(first.position.index.next(), last.position.index);
            assert_eq!([first, last].map(|it| decode_number(&it.response) - before), [1, 11]);
            assert_eq!(block_on(submit(&cluster.node(at), std::iter::empty())), []);
        }
    });
}

#[test]
fn batch_longer_than_queues_and_timeout_completes() {
    with_short_queues(|cluster, at| {
        let begin = world().now();
        let outcomes = block_on(submit(&cluster.node(at), (0..35).map(|_| number_command(1))));

        assert!(world().now() - begin > cluster.configs[0].request_timeout);
        let sums = outcomes.into_iter().map(|it| decode_number(&it.expect("it fits").response));
        assert_eq!(Vec::from_iter(sums), Vec::from_iter(1..=35));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn batch_longer_than_default_queues_completes() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        for at in [cluster.leader(), cluster.follower()] {
            let outcomes =
                block_on(submit(&cluster.node(at), (0..9000).map(|_| number_command(1))));
            assert_eq!(outcomes.iter().find(|outcome| outcome.is_err()), None);
        }
        assert_eq!(cluster.wait_for_convergence(), (18_000, 18_000));
    });
}

/// One round fills the queue of a follower.
#[test]
#[ignore = "slow: left to the gate"]
fn two_long_batches_at_once_both_complete() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let node = cluster.node(cluster.follower());
        for batch in [(); 2].map(|()| submit(&node, (0..5000).map(|_| number_command(1)))) {
            assert_eq!(block_on(batch).iter().find(|outcome| outcome.is_err()), None);
        }
        assert_eq!(cluster.wait_for_convergence(), (10_000, 10_000));
    });
}

/// The batch is one round of two frames, and the leader changes between them.
#[test]
fn redirect_within_round_resends_only_commands_in_no_log() {
    simulate(|| {
        const COMMANDS: u64 = 2048;
        let cluster = Cluster::start_new(3);
        let (leader, follower) = (cluster.leader(), cluster.follower());
        assert_eq!(cluster.propose(follower, 0), Ok(0));
        cluster.set_links(Link::throttled(50_000), |from, to| (from, to) == (follower, leader));

        let batch = submit(&cluster.node(follower), (0..COMMANDS).map(|_| number_command(1)));
        wait_for_first_commands(&cluster.node(leader));
        let third = id(6 - leader - follower);
        assert_eq!(cluster.node(leader).transfer_leadership(third), Ok(third));

        let terms = block_on(batch).into_iter().map(|it| it.expect("a transfer").position.term);
        assert_eq!(BTreeSet::from_iter(terms).len(), 2, "each leader has got a part");
        assert_eq!(cluster.wait_for_convergence().0, COMMANDS);
    });
}

#[test]
fn batch_that_loses_its_leader_goes_on_at_successor_with_true_outcomes() {
    with_short_queues(|cluster, at| {
        let leader = cluster.leader();
        let batch = submit(&cluster.node(at), digit_commands());
        wait_for_first_commands(&cluster.node(leader));
        cluster.isolate(leader);
        cluster.wait_for_new_leader(leader);
        advance_time(SECOND);
        world().heal();

        let outcomes = block_on(batch);
        assert_outcomes_are_true(&cluster, &outcomes);
        assert!(outcomes[0].is_ok() || at != leader, "{outcomes:?}");
        assert_matches!(outcomes.last(), Some(Ok(_)), "{outcomes:?}");
    });
}

#[test]
fn batch_without_majority_gives_up_after_one_timeout() {
    with_short_queues(|cluster, at| {
        cluster.set_links(Link::CUT, |_, _| true);
        let begin = world().now();
        let outcomes = block_on(submit(&cluster.node(at), digit_commands()));
        assert!(world().now() - begin < 4 * SECOND);
        assert_matches!(outcomes[0], Err(ProposeError::Unknown(_)));
        assert_matches!(outcomes.last(), Some(Err(ProposeError::NotApplied(_))));

        world().heal();
        assert_outcomes_are_true(&cluster, &outcomes);
    });
}

#[test]
fn cancelled_batch_sends_no_more_and_keeps_no_room() {
    with_short_queues(|cluster, at| {
        let node = cluster.node(at);
        let cancelled = node.run(async |node| {
            tokio::time::timeout(APPLY_TIME / 2, node.propose_all(digit_commands())).await
        });
        assert!(cancelled.is_err());

        advance_time(SECOND);
        assert_eq!(node.propose(0), Ok(0x11), "only what the leader's queue had taken");
        node.shutdown();
    });
}
