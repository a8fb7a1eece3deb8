//! Members that restart after the membership has changed, and machines that return after they were
//! replaced.

use raft_grpc::RoleKind;

use super::{count, join, order, sum, was_refused};
use crate::harness::{Cluster, PATIENCE, id, wait_for};

/// Node 1 lacks acknowledged writes. It restarts, and so does the machine that was node 3 once.
#[test]
fn replaced_node_that_returns_elects_nobody() {
    let mut cluster = Cluster::started(3);
    count(&cluster, 1, 5);
    cluster.until_named();
    cluster.kill(3);
    order(&cluster, async |leader| leader.remove_member(id(3), PATIENCE).await);
    let new = join(&mut cluster, 3);
    count(&cluster, 1, 5);
    cluster.until_named();
    cluster.kill(1);
    assert_eq!(sum(&cluster, 2), 10);
    count(&cluster, 2, 20);
    cluster.kill(2);
    cluster.kill(new);
    cluster.start(1);
    cluster.start(3);
    wait_for("the returned machine to be refused", || {
        assert_ne!(cluster.handle(1).status().raft.role, RoleKind::Leader);
        was_refused(&cluster.configs[2], &cluster.configs[0]).then_some(())
    });
    cluster.start(2);
    assert_eq!(sum(&cluster, 2), 30, "all acknowledged writes");
}

/// Node 2 is down while node 4 takes the place of node 3. Then node 1 dies, and node 4 restarts.
#[test]
fn restarted_newcomer_and_member_that_was_away_elect_a_leader() {
    let mut cluster = Cluster::started(3);
    count(&cluster, 1, 5);
    cluster.until_named();
    cluster.kill(2);
    sum(&cluster, 1);
    join(&mut cluster, 4);
    order(&cluster, async |leader| leader.remove_member(id(3), PATIENCE).await);
    cluster.kill(3);
    cluster.until_named();
    cluster.kill(1);
    cluster.kill(4);
    cluster.start(4);
    cluster.start(2);
    assert_eq!(sum(&cluster, 2), 5);
}
