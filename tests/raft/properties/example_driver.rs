//! Users copy `raft-core/examples/driver.rs`, so that very file must do the duties of a caller.

mod cluster;
#[allow(dead_code, reason = "the demonstration runs as a program of its own")]
#[path = "../../../raft-core/examples/driver.rs"]
mod driver;
mod faults;

use std::sync::mpsc::channel;

use raft_core::{Config, Incoming, Message, RoleKind, Snapshot};

use cluster::{Cluster, TICK};
use driver::{Answer, Job};

fn defaults(_: &mut Config) {}

#[test]
fn proposals_at_cut_off_leader_are_all_refused() {
    let mut cluster = Cluster::new(1, defaults);
    let [leader, ..] = cluster.roles();
    cluster.cut_off = Some(leader);
    let lost = ["a", "b", "c"].map(|word| cluster.propose(leader, word));
    cluster.settle();
    cluster.propose(cluster.leader().unwrap(), "kept");
    cluster.settle();
    assert_eq!(cluster.final_text(), "kept");
    assert_eq!(lost.map(|answer| answer.try_recv()), [Ok(Answer::Refused); 3]);
}

#[test]
fn applied_proposal_hidden_by_snapshot_is_unknown() {
    let mut cluster = Cluster::new(1, |config| {
        (config.snapshot_after_bytes, config.trailing_bytes_max) = (1, 0);
    });
    let [leader, ..] = cluster.roles();
    let answer = cluster.propose(leader, "kept");
    cluster.tick();
    cluster.cut_off = Some(leader);
    cluster.settle();
    assert_eq!(cluster.final_text(), "kept");
    assert_eq!(answer.try_recv(), Ok(Answer::Unknown));
}

#[test]
fn interrupted_download_continues_only_for_same_snapshot() {
    let mut disk = Cluster::new(1, defaults).drivers.pop_first().unwrap().1.host.synced;
    let [one, other] =
        [1, 2].map(|digest| Snapshot { base: disk.log.base.clone(), length: 9, digest });
    disk.download(Incoming::Begin(one.clone()));
    disk.download(Incoming::Chunk { snapshot: one.id(), offset: 0, bytes: "abc".into() });
    assert_eq!(disk.download(Incoming::Begin(one.clone())), Some((one.id(), 3)));
    assert_eq!(disk.download(Incoming::Begin(other.clone())), Some((other.id(), 0)));
}

/// The golden script `old_copies_blocked_by_report`, with no call but `origin` and `receive`.
#[test]
fn old_copies_blocked_by_report() {
    let mut cluster = Cluster::new(1, defaults);
    let [_, survivor, _] = cluster.roles();
    let mut copies: Vec<_> =
        cluster.drivers.iter().map(|(id, it)| (*id, it.host.synced.clone())).collect();
    copies.retain(|(id, _)| *id != survivor);
    cluster.propose(cluster.leader().unwrap(), "kept");
    cluster.settle();
    cluster.jobs.clear();
    for (id, disk) in copies {
        cluster.start(id, disk).unwrap();
    }

    // Each old copy gets one message of the survivor, and then the two are alone.
    let driver = cluster.drivers.get_mut(&survivor).unwrap();
    driver.host.now = driver.node.deadline();
    driver.turn(std::iter::empty()).unwrap();
    let sent = driver.host.sent.drain(..).map(|(origin, it)| (it.to, Job::Message(origin, it)));
    cluster.jobs.extend(sent);
    assert_eq!(cluster.jobs.len(), 2);
    cluster.cut_off = Some(survivor);
    cluster.settle();
    assert_eq!(cluster.leader(), None);
    assert_eq!(cluster.final_text(), "kept");
}

#[test]
fn timer_under_endless_load_fires() {
    let mut cluster = Cluster::new(1, defaults);
    let [_, follower, _] = cluster.roles();
    let driver = cluster.drivers.get_mut(&follower).unwrap();
    driver.host.now = driver.node.deadline().after(TICK);
    let mut load = (0..10_000).map(|_| Job::Propose("a".into(), channel().0));
    driver.turn(&mut load).unwrap();
    assert!(load.next().is_some(), "the turn lasts as long as the load");
    assert_eq!(driver.node.role().0, RoleKind::PreCandidate);
}

/// What a read at a restarted follower returns, if it gets the answer to a read of its earlier start.
fn read_with_answer_to_earlier_start(tune: fn(&mut Config)) -> Option<Vec<u8>> {
    let is_answer = |(_, job): &mut (_, Job)| match job {
        Job::Message(_, envelope) => matches!(envelope.message, Message::ReadIndexReply { .. }),
        _ => false,
    };
    let mut cluster = Cluster::new(1, tune);
    let [leader, follower, _] = cluster.roles();
    // In both starts, the read is the node's first request.
    cluster.restart(follower);
    cluster.settle();
    cluster.read(follower);
    let late = (0..10).find_map(|_| {
        cluster.tick();
        cluster.jobs.extract_if(.., is_answer).next()
    });
    cluster.restart(follower);
    cluster.settle();

    cluster.cut_off = Some(follower);
    let write = cluster.propose(leader, "new");
    (0..3).for_each(|_| cluster.tick());
    assert_eq!(write.try_recv(), Ok(Answer::Applied(3)));
    let read = cluster.read(follower);
    cluster.tick();
    cluster.jobs.push(late.unwrap());
    cluster.settle();
    read.try_recv().unwrap()
}

#[test]
fn read_after_restart_is_stale_only_with_reused_seed() {
    assert_eq!(read_with_answer_to_earlier_start(defaults), None);
    let stale = read_with_answer_to_earlier_start(|config| config.seed = config.id.get());
    assert_eq!(stale, Some(Vec::new()));
}

/// Commits a write on two nodes. One of them returns empty, and meets only the third.
fn cluster_with_emptied_voter(tune: fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::new(1, tune);
    let [leader, emptied, behind] = cluster.roles();
    cluster.cut_off = Some(behind);
    let write = cluster.propose(leader, "kept");
    cluster.settle();
    assert_eq!(write.try_recv(), Ok(Answer::Applied(4)));
    cluster.cut_off = Some(leader);
    cluster.jobs.clear();
    cluster.start_empty(emptied);
    cluster.settle();
    cluster
}

#[test]
fn leftover_of_other_cluster_does_not_take_place_of_late_member() {
    let late = raft_sim::harness::n(3);
    let mut cluster = Cluster::new(1, defaults);
    cluster.jobs.clear();
    for id in cluster.roles().into_iter().filter(|&id| id != late) {
        cluster.start_empty(id);
    }
    cluster.cut_off = Some(late);
    cluster.settle();
    cluster.cut_off = None;
    cluster.settle();
    cluster.jobs.clear();
    cluster.start_empty(late);
    cluster.propose(cluster.leader().unwrap(), "kept");
    assert_eq!(cluster.final_text(), "kept");
}

fn without_directory(config: &mut Config) {
    config.directory = None;
}

#[test]
fn emptied_voter_elects_leader_only_without_directories() {
    assert_eq!(cluster_with_emptied_voter(defaults).leader(), None);
    assert!(cluster_with_emptied_voter(without_directory).leader().is_some());
}

#[test]
fn contradicted_node_stops_and_stays_stopped() {
    let mut cluster = cluster_with_emptied_voter(without_directory);
    let witness = cluster.cut_off.take().unwrap();
    cluster.settle();
    let (error, disk) = cluster.stopped.pop().unwrap();
    assert!(error.contains("lacks committed entries"), "{error}");
    assert_eq!(cluster.start(witness, disk).unwrap_err().to_string(), error);
}
