//! The rare branches that the product marks, found in its source, so that no list can get outdated.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

/// The folders that may have marks, from the root of the repository.
const SOURCES: [&str; 4] =
    ["raft-wal/src", "raft-grpc/src", "leaderboard-app/src", "leaderboard-app/crates"];

/// The names in all calls of `raft_env::sim::probe` and `buggify`.
///
/// # Errors
/// If the source from which this program was built cannot be read.
pub fn marked_branches() -> io::Result<BTreeSet<String>> {
    let (root, mut names) =
        (Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.."), BTreeSet::new());
    SOURCES.iter().try_for_each(|folder| collect(&root.join(folder), &mut names))?;
    Ok(names)
}

fn collect(path: &Path, names: &mut BTreeSet<String>) -> io::Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| collect(&entry?.path(), names));
    }
    if path.extension().is_some_and(|it| it == "rs") {
        let source = fs::read_to_string(path)?;
        let calls = ["sim::probe(", "sim::buggify("].map(|call| source.split(call).skip(1));
        let literals = calls.into_iter().flatten().filter_map(|rest| rest.split('"').nth(1));
        names.extend(literals.map(str::to_owned));
    }
    Ok(())
}
