//! proptest finds saved failures by the path of their test, so a test that moves loses them silently.

use std::path::{Path, PathBuf};

fn children(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    folder.read_dir().into_iter().flatten().map(|child| child.unwrap().path())
}

/// The files below a path, without hidden folders and build output.
fn files(path: PathBuf) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path];
    }
    let is_source = |child: &PathBuf| {
        let name = child.file_name().unwrap().to_string_lossy();
        !name.starts_with('.') && name != "target" && !child.is_symlink()
    };
    children(&path).filter(is_source).flat_map(files).collect()
}

#[test]
fn every_saved_regression_has_its_test() {
    for saved in files(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")) {
        let Some(folder) = saved.ancestors().find(|it| it.ends_with("proptest-regressions")) else {
            continue;
        };
        // The folder stands beside the one with `lib.rs` or `main.rs`, and mirrors it.
        let test = saved.strip_prefix(folder).unwrap().with_extension("rs");
        let has_test = children(folder.parent().unwrap()).any(|sources| {
            std::fs::read_to_string(sources.join(&test)).is_ok_and(|it| it.contains("proptest"))
        });
        assert!(has_test, "no test replays {}: move it with its test", saved.display());
    }
}
