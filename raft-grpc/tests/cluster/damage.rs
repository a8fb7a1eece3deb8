//! Damaged logs: the node keeps its vote, and the other nodes restore its entries.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::time::Duration;

use crate::harness::{Cluster, Counter, RunningNode, wait_for};
use raft_grpc::StartError;

/// The segment files of a node, in order.
pub(crate) fn segment_paths(cluster: &Cluster, number: usize) -> Vec<PathBuf> {
    let files = fs::read_dir(&cluster.configs[number - 1].data_dir).expect("it has a directory");
    let files = files.map(|file| file.expect("a file").path());
    let is_segment = |path: &PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        name.starts_with("segment-") && !name.ends_with(".broken")
    };
    let mut segments: Vec<_> = files.filter(is_segment).collect();
    segments.sort();
    segments
}

/// Changes a byte in the first batch of a segment, after the two copies of its header.
pub(crate) fn corrupt_segment(segment: &PathBuf) {
    let file = OpenOptions::new().read(true).write(true).open(segment).expect("it is there");
    let mut byte = [0];
    file.read_exact_at(&mut byte, 2 * 4096 + 150).expect("it is longer");
    byte[0] ^= 0x40;
    file.write_all_at(&byte, 2 * 4096 + 150).expect("it can be written");
}

fn is_degraded(cluster: &Cluster, number: usize) -> bool {
    cluster.handle(number).status().log.limping_until.is_some()
}

#[test]
fn corrupt_closed_segment_is_repaired_while_node_runs() {
    let mut cluster = Cluster::new(3);
    for config in &mut cluster.configs {
        config.segment_bytes = 32 << 10;
        config.scrub_interval = Duration::from_millis(10);
    }
    for number in 1..=3 {
        cluster.start(number);
    }
    let mut commands = 0;
    while segment_paths(&cluster, 2).len() < 4 {
        cluster.propose(1, 1).expect("nothing is broken");
        commands += 1;
    }
    corrupt_segment(&segment_paths(&cluster, 2)[1]);
    let stats = || cluster.handle(2).status().log.stats;
    wait_for("the damage to be found and repaired", || (stats().repairs > 0).then_some(()));
    assert_eq!(stats().damages, 1);
    assert!(!is_degraded(&cluster, 2), "nothing is lost while it runs");
    // The node restarts from an undamaged log.
    cluster.kill(2);
    cluster.start(2);
    assert!(!is_degraded(&cluster, 2));
    assert_eq!(cluster.wait_for_convergence(), (commands, commands));
}

#[test]
fn sole_voter_with_corrupt_log_needs_data_loss_flag() {
    let mut cluster = Cluster::start_new(1);
    for _ in 0..20 {
        cluster.propose(1, 1).expect("nothing is broken");
    }
    cluster.kill(1);
    let damaged = segment_paths(&cluster, 1).pop().expect("it has a log");
    corrupt_segment(&damaged);
    let refused = RunningNode::start(cluster.configs[0].clone(), Counter::default());
    let refusal = refused.err().expect("nobody else has what is lost");
    assert!(matches!(&refusal, StartError::Log(error) if error.is_safety_refusal()), "{refusal}");
    assert!(refusal.to_string().contains("--accept-data-loss"), "{refusal}");

    cluster.configs[0].accept_data_loss = true;
    cluster.start(1);
    cluster.propose(1, 1).expect("it leads, with what is left");
    let (_, commands) = cluster.wait_for_convergence();
    assert!(commands <= 20, "{commands}");
    let name = damaged.file_name().and_then(|name| name.to_str()).expect("a name of ours");
    let kept = damaged.with_file_name(format!("{name}.broken"));
    assert!(kept.exists(), "the damaged file is kept for whoever wants to save something from it");
}
