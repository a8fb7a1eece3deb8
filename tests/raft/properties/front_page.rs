//! The front page of raft-core tells the truth about the methods of a node. `example_driver` tests
//! the duties that it lists.

use std::path::Path;

/// The names of the public methods in all blocks `impl Node` of a file or a folder.
fn public_methods(path: &Path) -> Vec<String> {
    if path.is_dir() {
        let files = path.read_dir().unwrap();
        return files.flat_map(|file| public_methods(&file.unwrap().path())).collect();
    }
    let source = std::fs::read_to_string(path).unwrap();
    let blocks = source.split("\nimpl Node {").skip(1);
    let lines = blocks.flat_map(|block| block.lines().take_while(|line| *line != "}"));
    let signatures = lines.filter_map(|line| line.strip_prefix("    pub ")?.split_once("fn "));
    signatures.map(|(_, rest)| rest.split(['(', '<']).next().unwrap().to_owned()).collect()
}

#[test]
fn method_table_names_every_public_method_once() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../raft-core/src");
    let page = std::fs::read_to_string(sources.join("lib.rs")).unwrap();
    let table = page.split("//! # ").find(|it| it.starts_with("The methods of a node")).unwrap();
    let methods = public_methods(&sources);
    for method in &methods {
        let count = table.matches(&format!("(Node::{method})")).count();
        assert_eq!(count, 1, "the table in raft-core/src/lib.rs must name `{method}` once");
    }
    assert_eq!(table.matches("(Node::").count(), methods.len());
}
