//! The segment files of a node, and damage to them.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use node_tests::real::Cluster;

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
