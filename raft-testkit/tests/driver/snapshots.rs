//! Snapshots bring nodes up to date that need deleted entries.

use raft_grpc::{Consistency, LogIndex};

use crate::harness::{Cluster, id, simulate, until};

#[test]
fn follower_after_a_long_absence_fetches_a_snapshot() {
    simulate(|| {
        let mut cluster = Cluster::forgetful(3).start_all();
        cluster.node(1).count(100);
        let away = cluster.follower();
        cluster.kill(away);
        let at = cluster.leader();
        cluster.node(at).count(1_000);
        until("the leader to let go of what is missed", || cluster.base(at) > LogIndex(600));
        cluster.start(away);
        assert_eq!(cluster.agreed_state(), (1_100, 1_100));
        until("the status to say that it has it from a snapshot", || {
            cluster.base(away) > LogIndex(600)
        });
        cluster.node(away).count(10);
        assert_eq!(cluster.agreed_state(), (1_110, 1_110));
        // The restored node is a full member: its vote is needed now, and it can lead.
        cluster.kill(at);
        cluster.leader();
        cluster.node(away).count(10);
        assert_eq!(cluster.agreed_state(), (1_120, 1_120));
    });
}

#[test]
fn a_large_snapshot_comes_in_pieces_while_the_others_go_on() {
    simulate(|| {
        let (mut cluster, padding) = (Cluster::forgetful(3), 8 << 20);
        cluster.padding = padding;
        let mut cluster = cluster.start_all();
        let away = cluster.follower();
        cluster.kill(away);
        let at = cluster.leader();
        cluster.node(at).count(500);
        until("the leader to let go of what is missed", || cluster.base(at) > LogIndex(100));
        cluster.start(away);
        let term = cluster.node(at).status().raft.term;
        cluster.node(at).count(2_000);
        assert_eq!(cluster.agreed_state(), (2_500, 2_500));
        assert_eq!(cluster.node(at).status().raft.term, term, "nobody had to be elected");
        assert_eq!(cluster.node(away).query(Consistency::Stale, |it| it.padding), Ok(padding));
        assert_ne!(cluster.node(away).status().raft.leader, Some(id(away)));
    });
}
