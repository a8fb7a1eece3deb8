//! A command destroys no data that it does not name: not by other rules, nor by another name.

use service_tests::single_node::SingleNode;

fn start() -> SingleNode {
    SingleNode::start_with_keys(&[("ops", "admin"), ("mara", "moderate"), ("game", "submit")])
}

fn kept(node: &SingleNode, board: &str) -> [serde_json::Value; 2] {
    let shown = node.run_as("admin", &format!("boards show {board} -o json"), 0);
    let rules: serde_json::Value = serde_json::from_str(&shown).unwrap();
    ["seasons_kept", "named_seasons_kept"].map(|rule| rules[rule].clone())
}

#[test]
fn like_creates_board_and_changes_none() {
    let node = start();
    node.run_as("admin", "boards set weekly --windows week", 0);
    node.run_as("admin", "boards set cup --like weekly --seasons-kept 52", 0);
    node.run_as("admin", "boards set league --like weekly", 0);
    let refused = node.run_as("admin", "boards set cup --like weekly", 1);
    assert!(refused.contains("without --like"), "{refused}");
    assert_eq!(kept(&node, "cup"), [52, 52]);
    assert_eq!(kept(&node, "league"), [10, 400]);
}

#[test]
fn other_decimals_keep_range_of_bounds() {
    let node = start();
    node.run_as(
        "admin",
        "boards set old --decimals 1 --bounds 0.5..100.0 --submission-bounds 1.0..",
        0,
    );
    for (decimals, bounds, submission_bounds) in
        [(3, "0.500..100.000", "(1.000..)"), (0, " 1..100\n", " 1..\n")]
    {
        node.run_as(
            "admin",
            &format!("boards set new{decimals} --like old --decimals {decimals}"),
            0,
        );
        let shown = node.run_as("admin", &format!("boards show new{decimals}"), 0);
        assert!(shown.contains(bounds) && shown.contains(submission_bounds), "{shown}");
    }
    node.run_as("admin", "boards set old --decimals 2", 0);
    let shown = node.run_as("admin", "boards show old", 0);
    assert!(shown.contains("(0.50..100.00)"), "{shown}");
}

#[test]
fn change_of_rules_says_what_it_would_reinterpret_and_what_it_has_dropped() {
    let node = start();
    node.run_as("admin", "boards set cup --season a", 0);
    for score in ["ann 120", "bea 5", "cat 4"] {
        node.run_as("submit", &format!("submit cup {score}"), 0);
    }
    let refused = node.run_as("admin", "boards set cup --decimals 1", 1);
    assert!(refused.contains("120, would become 12.0"), "{refused}");
    assert!(
        refused.contains("a scale of 10 ") && refused.contains("--reinterpret-scores"),
        "{refused}"
    );
    node.run_as("admin", "boards set cup --decimals 1 --reinterpret-scores", 0);

    assert_eq!(
        node.run_as("admin", "boards set cup --capacity 1 --season b --seasons-kept 0", 0),
        "cup is changed\nseason a has ended\nseason a is discarded, with its 3 scores\n\
         the ranking of all time has dropped its last 2 players\n"
    );
}

#[test]
fn name_is_locked_and_freed_with_local_admin_key() {
    let node = SingleNode::start();
    for line in ["players name u1 Player --exact-id", "players name u1 --clear"] {
        let output = node.command(line).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
fn name_of_moderator_is_locked_against_game_until_moderator_frees_it() {
    let node = start();
    node.run_as("submit", "players name u1 Rude --exact-id --no-lock", 0);
    let refused = node.run_as("submit", "players name u1 Rude --exact-id", 1);
    assert!(refused.contains("--no-lock"), "{refused}");

    node.run_as("moderate", "players name u1 Player", 0);
    for change in ["Rude --no-lock", "--clear"] {
        let refused = node.run_as("submit", &format!("players name u1 {change} --exact-id"), 1);
        assert!(refused.contains("A moderator has set and locked"), "{refused}");
    }
    let shown = node.run_as("moderate", "players show u1", 0);
    assert!(shown.starts_with("u1 (Player)\nthe display name is locked\n"), "{shown}");

    node.run_as("moderate", "players name u1 --clear", 0);
    node.run_as("submit", "players name u1 Ann --exact-id --no-lock", 0);
}
