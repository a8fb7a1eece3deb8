//! A follower returns with fewer entries than it has acknowledged, and its disk shows no damage.

use std::path::Path;
use std::time::Duration;

use crate::harness::{Cluster, id, logs, wait_for};

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for file in std::fs::read_dir(from).expect("a directory") {
        let file = file.expect("a file");
        std::fs::copy(file.path(), to.join(file.file_name())).expect("it is copied");
    }
}

#[test]
fn a_follower_whose_old_directory_was_put_back_is_reported_and_filled_up() {
    let mut cluster = Cluster::new(3);
    for number in 1..=3 {
        // Only the first leader knows what was acknowledged: a stall of the machine must not end it.
        cluster.configs[number - 1].election_timeout = Duration::from_secs(2);
        cluster.start(number);
    }
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.propose(leader, 1).expect("nothing is broken");
    cluster.agreed_state();
    cluster.kill(follower);
    let dir = cluster.configs[follower - 1].data_dir.clone();
    let old = cluster.dir.path().join("old");
    copy(&dir, &old);
    cluster.start(follower);
    for _ in 0..20 {
        cluster.propose(leader, 1).expect("nothing is broken");
    }
    cluster.agreed_state();
    wait_for("the follower's acknowledgement", || {
        let peers = cluster.handle(leader).status().raft.peers;
        peers.iter().all(|peer| peer.match_index.0 > 20).then_some(())
    });
    cluster.kill(follower);
    std::fs::remove_dir_all(&dir).expect("it is there");
    std::fs::rename(&old, &dir).expect("it is free");
    cluster.start(follower);
    wait_for("the follower to be filled up", || {
        let last = |number| cluster.handle(number).status().raft.last;
        (last(follower) == last(leader)).then_some(())
    });
    assert_eq!(cluster.leader(), leader);
    assert_eq!(cluster.agreed_state().0, 21);
    let peer = format!("{} lacks entries up to", id(follower));
    wait_for("a line in the log", || (logs::lines_with(&["ERROR", &peer]) == 1).then_some(()));
}
