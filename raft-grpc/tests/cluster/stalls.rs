//! Leaders that are half alive: their heartbeats arrive, but they make no progress.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use raft_grpc::{Consistency, LogIndex, NotApplied, ReadError, RoleKind, Stall, Term};

use crate::harness::{Cluster, PATIENCE, id, logs, number_command, wait_for};
use crate::network::{Proxy, proxied};

fn term(cluster: &Cluster, number: usize) -> Term {
    cluster.handle(number).status().raft.term
}

fn successor(cluster: &Cluster, old: usize) -> usize {
    let leads = |&number: &usize| cluster.handle(number).status().raft.role == RoleKind::Leader;
    wait_for("another leader", || cluster.running().into_iter().filter(|it| *it != old).find(leads))
}

fn set<'a>(proxies: impl Iterator<Item = &'a Proxy>, fault: fn(&Proxy) -> &AtomicBool) {
    proxies.for_each(|proxy| fault(proxy).store(true, Ordering::Relaxed));
}

#[test]
fn leader_whose_large_packets_are_lost_steps_down_and_names_the_links() {
    let (cluster, proxies) = proxied();
    assert_eq!(cluster.propose(1, 1), Ok(1));
    let old = cluster.leader();
    let own = proxies.iter().filter(|((from, _), _)| *from == old).map(|(_, proxy)| proxy);
    set(own, |proxy| &proxy.loses_large_packets);
    let handle = cluster.handle(old);
    let outcome = cluster.block_on(handle.propose_within(vec![0; 100_000].into(), PATIENCE));
    assert_eq!(outcome.err(), Some(NotApplied::Superseded.into()));
    assert_eq!(cluster.propose(successor(&cluster, old), 1), Ok(2));
    assert!(handle.status().peers.iter().all(|link| link.connected && link.stalled));
    assert!(logs::lines_with(&["makes no progress", "check the MTU"]) > 0);
}

#[test]
fn leader_that_cannot_be_replaced_stays_and_reports_its_stall() {
    let (mut cluster, proxies) = proxied();
    assert_eq!(cluster.propose(1, 1), Ok(1));
    let leader = cluster.leader();
    cluster.kill(cluster.follower());
    set(proxies.values(), |proxy| &proxy.loses_large_packets);
    let (handle, before) = (cluster.handle(leader), term(&cluster, leader));
    cluster.block_on(async {
        let healing = tokio::task::spawn_blocking({
            let handle = handle.clone();
            move || {
                wait_for("the stall", || {
                    handle.status().stall.filter(|it| *it == Stall::Replication)
                });
                proxies
                    .values()
                    .for_each(|it| it.loses_large_packets.store(false, Ordering::Relaxed));
            }
        });
        handle.propose_within(vec![0; 100_000].into(), PATIENCE).await.expect("it heals");
        healing.await.expect("no panic");
    });
    wait_for("the end of the stall", || handle.status().stall.is_none().then_some(()));
    assert_eq!(term(&cluster, leader), before);
}

#[test]
fn entry_that_takes_seconds_on_slow_links_causes_no_election() {
    let (cluster, proxies) = proxied();
    assert_eq!(cluster.propose(1, 1), Ok(1));
    let leader = cluster.leader();
    let before = term(&cluster, leader);
    set(proxies.values(), |proxy| &proxy.is_slow);
    let large = Bytes::from(vec![0; 500_000]);
    cluster.block_on(cluster.handle(leader).propose_within(large, PATIENCE)).expect("it is slow");
    assert_eq!(term(&cluster, leader), before);
}

#[test]
fn leader_whose_state_machine_hangs_hands_over() {
    let cluster = Cluster::started(3);
    assert_eq!(cluster.propose(1, 1), Ok(1));
    let old = cluster.leader();
    let handle = cluster.handle(old);
    let blocks_apply = handle.read_stale();
    let soon = std::time::Duration::from_millis(200);
    cluster.block_on(handle.propose_within(number_command(10), soon)).expect_err("it hangs");
    let new = successor(&cluster, old);
    assert_eq!(cluster.propose(new, 100), Ok(111));
    assert_eq!((handle.status().stall, handle.leader()), (Some(Stall::Apply), Some(id(new))));
    drop(blocks_apply);
    assert_eq!(cluster.agreed_state(), (111, 3));
}

#[test]
fn read_behind_a_waiting_batch_keeps_its_timeout() {
    let cluster = Cluster::started(1);
    assert_eq!(cluster.propose(1, 1), Ok(1));
    let handle = cluster.handle(1);
    let blocks_apply = handle.read_stale();
    let soon = std::time::Duration::from_millis(50);
    cluster.block_on(handle.propose_within(number_command(10), soon)).expect_err("it hangs");
    let read = |how, timeout| cluster.block_on(handle.read_within(how, timeout)).map(drop);
    wait_for("the batch", || read(Consistency::Stale, soon).err());
    let all = [Consistency::Stale, Consistency::AtLeast(LogIndex(1)), Consistency::Linearizable];
    assert_eq!(all.map(|how| read(how, soon)), [Err(ReadError::Timeout); 3]);
    drop(blocks_apply);
    assert_eq!(all.map(|how| read(how, PATIENCE)), [Ok(()); 3]);
}

#[test]
fn entry_that_is_slow_on_every_node_is_reported_and_causes_no_election() {
    let cluster = Cluster::started(3);
    assert_eq!(cluster.propose(1, 1), Ok(1));
    assert_eq!(cluster.agreed_state(), (1, 1));
    let leader = cluster.leader();
    let before = term(&cluster, leader);
    let handles = [1, 2, 3].map(|number| cluster.handle(number));
    let block_apply = handles.each_ref().map(|handle| handle.read_stale());
    let soon = std::time::Duration::from_millis(200);
    let proposal = handles[leader - 1].propose_within(number_command(10), soon);
    cluster.block_on(proposal).expect_err("it hangs");
    for handle in &handles {
        wait_for("the stall", || (handle.status().stall == Some(Stall::Apply)).then_some(()));
    }
    drop(block_apply);
    assert_eq!(cluster.agreed_state(), (11, 2));
    assert_eq!(term(&cluster, leader), before);
}
