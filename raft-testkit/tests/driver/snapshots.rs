//! Snapshots bring nodes up to date that need deleted entries.

use raft_grpc::{Consistency, LogIndex};

use crate::harness::{Cluster, id, simulate, wait_until};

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
