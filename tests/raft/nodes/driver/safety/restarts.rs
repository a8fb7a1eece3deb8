//! Members that restart after the membership has changed, and machines that return after they were
//! replaced.

use node_tests::simulated::{Cluster, id, simulate, unused_address, wait_until};
use raft_grpc::{OrderError, RoleKind};

use super::{join_new_voter, read_sum, was_refused};

/// Node 1 lacks acknowledged writes. It restarts, and so does the machine that was node 3 once.
#[test]
fn returning_replaced_node_cannot_form_quorum() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.node(1).increment(5);
        cluster.wait_for_cluster_id();
        cluster.kill(3);
        cluster.leader_node().remove_member(id(3)).expect("a majority runs");
        let new = join_new_voter(&mut cluster, 3);
        cluster.node(1).increment(5);
        cluster.wait_for_cluster_id();
        cluster.kill(1);
        assert_eq!(read_sum(&cluster, 2), 10);
        cluster.node(2).increment(20);
        cluster.kill(2);
        cluster.kill(new);
        cluster.start(1);
        cluster.start(3);
        wait_until("the returned machine to be refused", || {
            assert_ne!(cluster.node(1).status().raft.role, RoleKind::Leader);
            was_refused(&cluster.configs[2], &cluster.configs[0])
        });
        cluster.start(2);
        assert_eq!(read_sum(&cluster, 2), 30, "all acknowledged writes");
    });
}

/// Node 2 is down while node 4 takes the place of node 3. Then node 1 dies, and node 4 restarts.
#[test]
#[ignore = "slow: left to the gate"]
fn restarted_new_member_and_lagging_member_elect_leader() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.node(1).increment(5);
        cluster.wait_for_cluster_id();
        cluster.kill(2);
        read_sum(&cluster, 1);
        join_new_voter(&mut cluster, 4);
        cluster.leader_node().remove_member(id(3)).expect("a majority runs");
        cluster.kill(3);
        cluster.wait_for_cluster_id();
        cluster.kill(1);
        cluster.kill(4);
        cluster.start(4);
        cluster.start(2);
        assert_eq!(read_sum(&cluster, 2), 5);
    });
}

/// Node 1 is away while node 3 is replaced. It returns together with the old machine, which announces
/// its address later than the new one has.
#[test]
#[ignore = "slow: left to the gate"]
fn replacement_stays_reachable_when_old_machine_returns() {
    simulate(|| {
        let mut cluster = Cluster::new(5)
            .with_config(|it| it.advertise = Some(it.listen.to_string()))
            .start_all();
        cluster.node(1).increment(10);
        cluster.wait_for_cluster_id();
        [1, 3].into_iter().for_each(|number| cluster.kill(number));
        cluster.leader_node().remove_member(id(3)).expect("a majority runs");
        let new = join_new_voter(&mut cluster, 3);
        cluster.node(2).increment(10);
        cluster.wait_for_convergence();
        [2, 4, 5, new].into_iter().for_each(|number| cluster.kill(number));
        [1, 3].into_iter().for_each(|number| cluster.start(number));
        wait_until("the two to meet", || {
            cluster.node(1).status().peers.iter().any(|it| it.connected)
        });
        [new, 2].into_iter().for_each(|number| cluster.start(number));
        assert_eq!(read_sum(&cluster, 1), 20);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn adding_existing_member_succeeds_only_at_its_address() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.node(1).increment(1);
        let via = cluster.node(1);
        cluster.wait_for_cluster_id();
        for number in 1..=3 {
            let mut other = cluster.configs[number - 1].clone();
            let known = other.listen;
            (other.listen, other.join) = (unused_address(), true);
            let there = other.listen.to_string();
            cluster.add(other);
            let add = |there: &str| via.add_member(id(number), there);
            let refused = Err(OrderError::LostDirectory(id(number)));
            assert_eq!(add(&there), refused, "nobody is there");
            cluster.start(3 + number);
            assert_eq!(add(&there), refused, "another node is there");
            cluster.kill(3 + number);
            let alias = format!("{}:0{}", known.ip(), known.port());
            assert_eq!([&known.to_string(), &alias].map(|it| add(it)), [Ok(()), Ok(())]);
        }
    });
}
