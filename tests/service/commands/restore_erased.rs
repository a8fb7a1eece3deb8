//! A restore from a file, which cannot know whom the cluster erases meanwhile.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use service_tests::client::{Endpoint, JSON};
use service_tests::program::run;
use service_tests::single_node::SingleNode;
use service_tests::worlds;

#[test]
#[ignore = "slow: left to the gate"]
fn restore_that_accepts_erased_players_succeeds_beside_erasures() {
    let node = SingleNode::start_with_keys(&[("operator", "admin")]);
    let run_line = |line: &str| {
        let mut command = node.command(line);
        command.env("LEADERBOARD_API_KEY", node.key("admin"));
        run(command)
    };
    for line in ["submit default ann 5", "backup save a.backup"] {
        assert_eq!(run_line(line).0, Some(0), "{line}");
    }

    let (endpoint, is_over) = (Endpoint(node.at.parse().unwrap()), AtomicBool::new(false));
    let bearer = format!("Bearer {}", node.key("admin"));
    let erase_stranger = || {
        let headers = [JSON, ("Authorization", &bearer)];
        worlds::run(endpoint.send("DELETE", "/v1/players/stranger", &headers, String::new()));
    };
    erase_stranger();
    let restore = |options| run_line(&format!("backup restore-board a.backup default {options}"));
    let [plain, with_erased, forced] = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                erase_stranger();
            }
        });
        let results = ["--as a", "--as b --with-erased", "--as c --force"].map(restore);
        is_over.store(true, Relaxed);
        results
    });

    assert!(plain.0 == Some(1) && plain.1.contains("--with-erased"), "{plain:?}");
    assert_eq!(with_erased.0, Some(0), "{with_erased:?}");
    assert_eq!(forced.0, Some(0), "{forced:?}");
}
