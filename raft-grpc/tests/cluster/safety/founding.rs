//! Founding clusters with different lists of peers, with outdated addresses, or beside another
//! cluster.

use super::{count, make_leader, sum};
use crate::harness::{Cluster, address, id};
use raft_grpc::Fatal;

/// Two clusters of the same name, whose nodes all advertise their addresses.
fn two_clusters() -> [Cluster; 2] {
    let mut clusters = [Cluster::new(3), Cluster::new(3)];
    for config in clusters.iter_mut().flat_map(|it| &mut it.configs) {
        config.advertise = Some(config.listen.to_string());
    }
    clusters
}

/// Two nodes of the old cluster run, and its third has not started yet. By mistake, node 3 of the
/// new cluster has the address of a node of the old one, and looks like the missing node there.
#[test]
fn a_wrong_address_does_not_mix_a_new_cluster_with_another_one() {
    let [mut old, mut new] = two_clusters();
    old.start(1);
    old.start(2);
    count(&old, 1, 10);
    old.until_named();
    new.configs[2].peers.insert(id(2), old.configs[1].listen.to_string());
    new.start(1);
    new.start(3);
    count(&new, 1, 5);
    new.start(2);
    count(&new, 2, 5);
    assert_eq!([sum(&old, 1), sum(&old, 2), sum(&new, 3)], [10; 3]);
    old.start(3);
    assert_eq!(old.agreed_state().0, 10, "the one that was missing is welcome");
}

/// The same mistake with a node of an existing cluster that has lost its address book.
#[test]
fn a_wrong_address_does_not_mix_two_old_clusters() {
    let [mut old, mut other] = two_clusters();
    old.start(1);
    old.start(2);
    count(&old, 1, 10);
    old.until_named();
    (1..=3).for_each(|number| other.start(number));
    count(&other, 1, 50);
    other.until_named();
    other.kill(3);
    other.configs[2].peers.insert(id(2), old.configs[1].listen.to_string());
    std::fs::remove_file(other.configs[2].data_dir.join("ADDRESSES")).expect("it is there");
    other.start(3);
    make_leader(&other, 3);
    count(&other, 1, 50);
    assert_eq!([sum(&old, 1), sum(&old, 2), sum(&other, 3)], [10, 10, 100]);
}

/// A single node has data. Then its operator adds two nodes to its list of peers, and starts them.
#[test]
fn one_node_does_not_become_three_by_a_list() {
    let mut cluster = Cluster::new(3);
    let all = cluster.configs[0].peers.clone();
    cluster.configs[0].peers.retain(|&number, _| number == id(1));
    cluster.start(1);
    count(&cluster, 1, 10);
    cluster.kill(1);
    cluster.configs[0].peers = all;
    (1..=3).for_each(|number| cluster.start(number));
    for number in [2, 3] {
        let end = cluster.take(number);
        let end = cluster.block_on(end.life_end());
        assert!(matches!(&*end, Err(Fatal::NoFounder { by, .. }) if *by == id(1)), "{end:?}");
    }
    assert_eq!(sum(&cluster, 1), 10);
}

#[test]
fn founders_with_different_lists_stop_and_say_so() {
    let mut cluster = Cluster::new(3);
    cluster.configs[1].peers.remove(&id(3));
    cluster.start(1);
    cluster.start(2);
    // The node that is refused first stops, and then cannot refuse the other.
    let [one, two] = [1, 2].map(|number| cluster.take(number));
    let end = cluster.block_on(async {
        tokio::select! {
            end = one.life_end() => end,
            end = two.life_end() => end,
        }
    });
    let Err(Fatal::NoFounder { why, .. }) = &*end else { panic!("{end:?}") };
    assert!(why.contains("{n1 n2}") && why.contains("{n1 n2 n3}"), "{why}");
}

/// All nodes restart at new addresses at once, so no node can inform the others, and all saved
/// addresses are wrong.
#[test]
fn a_cluster_that_moved_as_a_whole_finds_itself_by_its_configuration() {
    let [mut cluster, _] = two_clusters();
    (1..=3).for_each(|number| cluster.start(number));
    count(&cluster, 1, 10);
    cluster.agreed_state();
    (1..=3).for_each(|number| cluster.kill(number));
    let there = [1, 2, 3].map(|number| (id(number), address()));
    for (config, (_, listen)) in cluster.configs.iter_mut().zip(there) {
        config.peers = there.iter().map(|(number, it)| (*number, it.to_string())).collect();
        (config.listen, config.advertise) = (listen, Some(listen.to_string()));
    }
    (1..=3).for_each(|number| cluster.start(number));
    assert_eq!(cluster.agreed_state().0, 10);
}
