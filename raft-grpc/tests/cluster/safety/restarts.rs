//! Members that restart after the membership has changed, and machines that return after they were
//! replaced.

use raft_grpc::{OrderError, RoleKind};

use super::{count, join, order, sum, was_refused};
use crate::harness::{Cluster, PATIENCE, address, id, wait_for};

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

/// Node 1 is away while node 3 is replaced. It returns together with the old machine, which announces
/// its address later than the new one has.
#[test]
fn returned_machine_does_not_keep_its_successor_from_a_member_that_was_away() {
    let mut cluster = Cluster::new(5);
    cluster.configs.iter_mut().for_each(|it| it.advertise = Some(it.listen.to_string()));
    (1..=5).for_each(|number| cluster.start(number));
    count(&cluster, 1, 10);
    cluster.until_named();
    [1, 3].into_iter().for_each(|number| cluster.kill(number));
    order(&cluster, async |leader| leader.remove_member(id(3), PATIENCE).await);
    let new = join(&mut cluster, 3);
    count(&cluster, 2, 10);
    cluster.agreed_state();
    [2, 4, 5, new].into_iter().for_each(|number| cluster.kill(number));
    [1, 3].into_iter().for_each(|number| cluster.start(number));
    wait_for("the two to meet", || {
        cluster.handle(1).status().peers.iter().any(|it| it.connected).then_some(())
    });
    [new, 2].into_iter().for_each(|number| cluster.start(number));
    assert_eq!(sum(&cluster, 1), 20);
}

#[test]
fn add_member_says_yes_only_for_the_member() {
    let mut cluster = Cluster::started(3);
    count(&cluster, 1, 1);
    let via = cluster.handle(1);
    cluster.until_named();
    for number in 1..=3 {
        let mut other = cluster.configs[number - 1].clone();
        let known = other.listen;
        (other.listen, other.join) = (address(), true);
        other.data_dir = cluster.dir.path().join(format!("other{number}"));
        let there = other.listen.to_string();
        cluster.add(other);
        let add = |cluster: &Cluster, there: &str| {
            cluster.block_on(via.add_member(id(number), there, PATIENCE))
        };
        let refused = Err(OrderError::LostDirectory(id(number)));
        assert_eq!(add(&cluster, &there), refused, "nobody is there");
        cluster.start(3 + number);
        assert_eq!(add(&cluster, &there), refused, "another node is there");
        cluster.kill(3 + number);
        let alias = format!("{}:0{}", known.ip(), known.port());
        assert_eq!([&known.to_string(), &alias].map(|it| add(&cluster, it)), [Ok(()), Ok(())]);
    }
}
