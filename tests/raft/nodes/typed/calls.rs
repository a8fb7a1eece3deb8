//! The cost of a call, its ids and its errors.

use std::assert_matches;

use futures_util::future::join_all;
use node_tests::simulated::{
    Cluster, SECOND, TEST_TIMEOUT, TypedNode, advance_time, block_on, id, simulate, world,
};
use raft_grpc::typed::{CallError, convert_backup};
use raft_grpc::{CommandId, IdRefusal, LogIndex, NotApplied, ProposeError};
use raft_testkit::Link;

use super::board::{Add as _, Board, Command, nest};

const ADD_ONE: Command = Command::Add { amount: 1 };

#[test]
#[ignore = "slow: left to the gate"]
fn call_after_first_costs_one_entry_and_no_read() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Board>();
        for node in &nodes[..2] {
            let costs = || {
                let names = ["raft_read_index_seconds_count", "raft_proposal_seconds_count"];
                let [reads, proposals] = names.map(|name| node.metric(name));
                [reads, proposals, nodes[0].last_index().0]
            };
            node.add(1);
            advance_time(SECOND / 2); // Until the node's comparisons have made their one read.
            let [reads, proposals, entries] = costs();
            assert!(reads > 0, "the metric counts the read of the first call");
            (0..5).for_each(|_| _ = node.add(1));
            assert_eq!(costs(), [reads, proposals + 5, entries + 5]);
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn repeated_id_gets_first_response_at_any_node_also_after_restart() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Board>();
        let id = nodes[2].new_id();
        assert_eq!(nodes[1].call_with_id(id, ADD_ONE).unwrap().total, 1);
        nodes[1].add(10);
        nodes[0].snapshot().unwrap();
        for node in &cluster.start_all_typed::<Board>() {
            assert_eq!(node.call_with_id(id, Command::Add { amount: 100 }).unwrap().total, 1);
            assert_eq!(node.state().total, 11);
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn call_whose_answer_is_lost_retries_with_its_id() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Board>();
        nodes[1].add(10);
        let last = nodes[0].last_index();
        world().set_link(&nodes[0].machine, &nodes[1].machine, Link::CUT);
        let call = nodes[1].spawn(async |node| node.call(ADD_ONE).await);
        advance_time(6 * SECOND);
        assert_eq!(nodes[2].add(100), 111, "the first attempt has counted");
        world().heal();
        assert_eq!(block_on(call).unwrap().total, 11);
        let attempts = nodes[0].calls_after(last).into_iter().filter(|(_, it)| *it == ADD_ONE);
        let ids = Vec::from_iter(attempts.map(|(id, _)| id));
        assert!(ids.len() > 1 && ids.iter().all(|id| *id == ids[0]), "{ids:?}");
        assert_eq!(nodes[1].state().total, 111);
    });
}

#[test]
fn batch_whose_answers_are_lost_counts_each_command_once() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Board>();
        nodes[1].add(1000);
        world().set_link(&nodes[0].machine, &nodes[1].machine, Link::CUT);
        let commands =
            [ADD_ONE, Command::SetTree(nest(0.into(), 100)), Command::Add { amount: 10 }];
        let batch = nodes[1].spawn(async |node| node.call_all(commands).await);
        advance_time(6 * SECOND);
        assert_eq!(nodes[2].add(100), 1111, "the first attempts have counted");

        world().heal();
        let results = block_on(batch);
        let [Ok(first), Err(refusal), Ok(last)] = &results[..] else { panic!("{results:?}") };
        assert_matches!(refusal, CallError::Unencodable(_));
        assert_eq!([first.total, last.total, nodes[1].state().total], [1001, 1011, 1111]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn long_batch_completes_or_gives_up_after_time_of_one_call() {
    simulate(|| {
        const COMMANDS: usize = 2500;
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Board>();
        let call_all = || nodes[1].run(async |node| node.call_all(vec![ADD_ONE; COMMANDS]).await);
        let totals = call_all().into_iter().map(|result| result.unwrap().total);
        assert!(totals.eq(1..=COMMANDS as u64));

        cluster.set_links(Link::CUT, |_, to| to == 2);
        let begin = world().now();
        let results = call_all();
        assert!(world().now() - begin < 16 * SECOND, "three request timeouts");
        assert_eq!(results[COMMANDS - 1], Err(CallError::NotApplied(NotApplied::Timeout)));

        let Err(CallError::Unknown { id, .. }) = results[1] else { panic!("{:?}", results[1]) };
        let before = nodes[2].add(0);
        assert_eq!(nodes[2].call_with_id(id, ADD_ONE).unwrap().total, COMMANDS as u64 + 2);
        assert_eq!(nodes[2].add(0), before);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn unknown_outcome_has_id_for_safe_retry() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Board>();
        nodes[1].add(10);
        advance_time(SECOND / 5);
        cluster.set_links(Link::CUT, |_, to| to == 2);
        let begin = world().now();
        let error = nodes[1].call(ADD_ONE).unwrap_err();
        assert!(world().now() - begin < 16 * SECOND, "three request timeouts");
        assert!(error.may_have_effect() && error.is_transient());
        let CallError::Unknown { id, .. } = error else { panic!("{error}") };
        assert_eq!(nodes[2].add(100), 111, "it has counted");
        assert_eq!(nodes[2].call_with_id(id, ADD_ONE).unwrap().total, 11);
        assert_eq!(nodes[2].state().total, 111);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn call_without_majority_is_not_applied_unless_it_brings_id() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Board>();
        let id = nodes[2].new_id();
        nodes[2].add(10);
        cluster.isolate(3);
        advance_time(10 * SECOND);
        let error = nodes[2].call(ADD_ONE).unwrap_err();
        assert_eq!(error, CallError::NotApplied(NotApplied::NoLeader));
        assert!(!error.may_have_effect() && error.is_transient());
        let error = nodes[2].call_with_id(id, ADD_ONE).unwrap_err();
        let no_leader = ProposeError::from(NotApplied::NoLeader);
        assert_matches!(&error, CallError::Unknown { id: own, last, .. } if (*own, last) == (id, &no_leader));
        world().heal();
        assert_eq!(nodes[2].state().total, 10);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn call_that_no_retry_at_this_node_can_help_fails_at_once() {
    simulate(|| {
        let cluster = Cluster::typed().with_config(|config| config.command_bytes_max = 1 << 10);
        let nodes = cluster.start_all_typed::<Board>();
        nodes[0].run(async |node| node.remove_member(id(3), TEST_TIMEOUT).await).unwrap();
        nodes[1].run(async |node| node.shutdown().await);
        let not_applied = |node: &TypedNode<Board>, command| {
            let begin = world().now();
            let error = node.call(command).unwrap_err();
            assert!(world().now() - begin < SECOND, "{error}");
            let CallError::NotApplied(why) = error else { panic!("{error}") };
            why
        };
        assert_eq!(not_applied(&nodes[1], ADD_ONE), NotApplied::ShuttingDown);
        let _second = cluster.start_typed::<Board>(2);
        nodes[0].add(1);
        let large = Command::SetTree("x".repeat(2 << 10).into());
        assert_matches!(not_applied(&nodes[0], large), NotApplied::TooLarge { .. });
        advance_time(5 * SECOND);
        assert_eq!(not_applied(&nodes[2], ADD_ONE), NotApplied::NotAMember);
    });
}

/// Restores a converted backup, after which the nodes refuse all ids up to `lead` entries beyond the
/// start of their log. That takes the place of 100,000 calls.
fn start_with_horizon(cluster: &mut Cluster, lead: u64) -> [TypedNode<Board>; 3] {
    /// A restored log begins so many indexes after its backup.
    const GAP: u64 = 1 << 32;
    let [old, ..] = &cluster.start_all_typed::<Board>();
    let mut backup = old.run(async |node| node.backup().await.unwrap());
    let (position, mut file) = (backup.position, Vec::new());
    backup.position.index.0 += GAP + lead;
    let mut backup = convert_backup(backup, |_| Ok(Board::default())).unwrap();
    backup.position = position;
    backup.write_to(&mut file).unwrap();
    cluster.restore(&file);
    cluster.start_all_typed()
}

#[test]
#[ignore = "slow: left to the gate"]
fn id_that_is_too_old_or_ahead_of_log_is_refused() {
    simulate(|| {
        let nodes = start_with_horizon(&mut Cluster::typed(), 0);
        for (index, why) in [(1, IdRefusal::TooOld), (1 << 40, IdRefusal::AheadOfLog)] {
            let error = nodes[1].call_with_id(CommandId::new(LogIndex(index), 7), ADD_ONE);
            assert_eq!(error, Err(CallError::IdRefused(why)));
            assert!(error.is_err_and(|it| it.may_have_effect() && !it.is_transient()));
        }
        assert_eq!(nodes[1].add(1), 1);
    });
}

/// Lets node 3 sleep through `write`, and asserts that its next call counts once, with a second id.
fn assert_id_is_renewed_after(nodes: &[TypedNode<Board>; 3], write: impl FnOnce()) {
    // Its first call catches up, whatever becomes of it.
    let _ = nodes[2].call_with_id(CommandId::new(LogIndex(1), 7), Command::ClearLimit);
    advance_time(SECOND);
    nodes[2].machine.pause();
    write();
    let (total, last) = (nodes[0].state().total, nodes[0].last_index());
    let call = nodes[2].spawn(async |node| node.call(ADD_ONE).await);
    nodes[2].machine.resume();
    assert_eq!(block_on(call).unwrap().total, total + 1);
    let attempts = nodes[0].calls_after(last);
    assert_matches!(attempts[..], [(old, _), (new, _)] if old < new);
    assert_eq!(nodes[2].state().total, total + 1);
}

#[test]
#[ignore = "slow: left to the gate"]
fn node_that_lags_beyond_oldest_id_renews_its_id() {
    simulate(|| {
        let nodes = start_with_horizon(&mut Cluster::typed(), 20);
        assert_id_is_renewed_after(&nodes, || {
            let refused = CommandId::new(LogIndex(1), 7);
            (0..20).for_each(|_| _ = nodes[0].call_with_id(refused, ADD_ONE).unwrap_err());
        });
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn node_that_lags_by_hundred_thousand_calls_renews_its_id() {
    simulate(|| {
        let nodes = Cluster::typed()
            .with_config(|it| it.segment_bytes = 4 << 20)
            .start_all_typed::<Board>();
        assert_id_is_renewed_after(&nodes, || {
            for _ in 0..102 {
                nodes[0].run(async |node| {
                    let receipts = join_all((0..1000).map(|_| node.call(ADD_ONE))).await;
                    assert!(receipts.iter().all(Result::is_ok));
                });
            }
        });
    });
}
