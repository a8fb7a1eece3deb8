//! Snapshots keep the log short, and bring nodes up to date that need deleted entries.

use std::assert_matches;

use node_tests::simulated::{
    Cluster, Node, id, number_command, segment_names, simulate, wait_until,
};
use raft_grpc::{Consistency, EntriesError, LogIndex, Payload};

#[test]
fn lagging_follower_catches_up_by_snapshot() {
    simulate(|| {
        let mut cluster = Cluster::with_frequent_snapshots(3).start_all();
        cluster.node(1).increment(100);
        let away = cluster.follower();
        cluster.kill(away);
        let at = cluster.leader();
        cluster.node(at).increment(1_000);
        wait_until("the leader to let go of what is missed", || {
            cluster.log_base(at) > LogIndex(600)
        });
        cluster.start(away);
        assert_eq!(cluster.wait_for_convergence(), (1_100, 1_100));
        wait_until("the status to say that it has it from a snapshot", || {
            cluster.log_base(away) > LogIndex(600)
        });
        cluster.node(away).increment(10);
        assert_eq!(cluster.wait_for_convergence(), (1_110, 1_110));
        // The restored node is a full member: its vote is needed now, and it can lead.
        cluster.kill(at);
        cluster.leader();
        cluster.node(away).increment(10);
        assert_eq!(cluster.wait_for_convergence(), (1_120, 1_120));
    });
}

#[test]
fn reader_of_log_gets_committed_entries_until_they_are_compacted() {
    let read = |node: &Node, after, bytes| {
        node.call(async move |it, _| it.committed_entries(after, bytes).await)
    };
    simulate(move || {
        let cluster = Cluster::with_frequent_snapshots(3).start_all();
        (1..=5).for_each(|number| assert!(cluster.propose(1, number).is_ok()));
        cluster.wait_for_convergence();
        let (old, mut last, mut commands) = (cluster.leader(), LogIndex(0), Vec::new());
        cluster.isolate(old);
        let _never_committed = cluster.node(old).submit(number_command(6));
        while let [entry] = &read(&cluster.node(old), last, 0).unwrap().entries[..] {
            assert_eq!(entry.index, last.next());
            last = entry.index;
            if let Payload::Command(command) = &entry.payload {
                commands.push(command.clone());
            }
        }
        assert_eq!(commands, Vec::from_iter((1..=5).map(number_command)));
        assert_matches!(read(&cluster.node(old), last.next(), 0), Err(EntriesError::Ahead { .. }));

        let new = cluster.wait_for_new_leader(old);
        cluster.node(new).increment(500);
        wait_until("compaction", || cluster.log_base(new) > last);
        let compacted = read(&cluster.node(new), last, u64::MAX);
        assert_matches!(compacted, Err(EntriesError::Compacted { through, .. }) if through > last);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn large_snapshot_transfer_does_not_disturb_writes() {
    simulate(|| {
        let (mut cluster, padding) = (Cluster::with_frequent_snapshots(3), 8 << 20);
        cluster.padding = padding;
        let mut cluster = cluster.start_all();
        let away = cluster.follower();
        cluster.kill(away);
        let at = cluster.leader();
        cluster.node(at).increment(500);
        wait_until("the leader to let go of what is missed", || {
            cluster.log_base(at) > LogIndex(100)
        });
        cluster.start(away);
        let term = cluster.node(at).status().raft.term;
        cluster.node(at).increment(2_000);
        assert_eq!(cluster.wait_for_convergence(), (2_500, 2_500));
        assert_eq!(cluster.node(at).status().raft.term, term, "nobody had to be elected");
        assert_eq!(cluster.node(away).query(Consistency::Stale, |it| it.padding), Ok(padding));
        assert_ne!(cluster.node(away).status().raft.leader, Some(id(away)));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn log_is_compacted_and_restart_begins_at_snapshot() {
    simulate(|| {
        let mut cluster = Cluster::with_frequent_snapshots(3).start_all();
        cluster.node(1).increment(5_000);
        for number in 1..=3 {
            wait_until("a short log", || cluster.log_base(number) > LogIndex(4_000));
            wait_until("few segments", || segment_names(cluster.machine(number)).len() <= 4);
        }
        (1..=3).for_each(|number| cluster.kill(number));
        for number in 1..=3 {
            cluster.start(number);
            let applied = cluster.node(number).query(Consistency::Stale, |it| it.applied().index);
            assert!(applied.unwrap() > LogIndex(4_000), "it starts with the snapshot");
        }
        cluster.node(2).increment(10);
        assert_eq!(cluster.wait_for_convergence(), (5_010, 5_010));
    });
}
