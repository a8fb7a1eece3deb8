//! The continuous backup, its history, and restores from it.

use std::fs;
use std::time::Instant;

use serde_json::Value;
use service_tests::client::{Endpoint, JSON};
use service_tests::cluster::free_address_array;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::program::{
    ChildProcess, NodeArguments, leaderboard_command, node_command, run, start_node,
};
use service_tests::single_node::SingleNode;
use service_tests::worlds;

use crate::advice::{HOSTILE_NAMES, parsed_value};

/// By name and scope.
const KEYS: [(&str, &str); 3] =
    [("admin-1", "admin"), ("backup-1", "backup"), ("submit-1", "submit")];

/// A node with keys, its backup, and the board `b` with a sealed season and an open one.
struct Studio {
    backup: Option<ChildProcess>,
    node: SingleNode,
}

impl Studio {
    fn open() -> Self {
        let mut studio = Self { node: SingleNode::start_with_keys(&KEYS), backup: None };
        let wrong = (0..2500).map(|it| format!("p{it},900\n")).collect::<String>() + "ann,900\n";
        fs::write(studio.node.path("wrong.csv"), wrong).unwrap();
        let backup = ChildProcess::start(studio.command("backup follow archive", 1));
        studio.backup.insert(backup).wait_for_log("took a base backup");
        studio.ok("boards set b --operator sum --season spring; submit b cat 5; submit b ann 5; submit b bea 5");
        studio.ok("boards set b --season summer; seasons seal b spring; submit b ann 1");
        studio
    }

    /// A command with one of the [`KEYS`].
    fn command(&self, line: &str, key: usize) -> std::process::Command {
        let mut command = self.node.command(line);
        command.env("LEADERBOARD_API_KEY", self.node.key(KEYS[key].1));
        command
    }

    #[track_caller]
    fn ok(&self, lines: &str) -> String {
        let run = |line| {
            let output = self.command(line, 0).output().unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        lines.split("; ").map(run).collect()
    }

    #[track_caller]
    fn fails(&self, line: &str, key: usize, code: i32, why: &str) {
        let (exit_code, stderr) = run(self.command(line, key));
        assert!(exit_code == Some(code) && stderr.contains(why), "{line}: {exit_code:?}, {stderr}");
    }

    /// Waits for this line of the history.
    fn change(&self, text: &str) -> Value {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let lines: Vec<Value> =
                serde_json::from_str(&self.ok("backup history archive -o json")).unwrap();
            if let Some(line) = lines.iter().find(|it| it["change"] == text) {
                return line.clone();
            }
            assert!(Instant::now() < deadline, "{lines:?}");
        }
    }

    fn import_part(&self, offset: u64, score: i64) {
        let headers = [("Import-Id", "one"), ("Import-Offset", &offset.to_string())];
        self.post_scores(&headers, &format!(r#"{{"player":"ann","score":{score}}}"#));
    }

    fn post_scores(&self, headers: &[(&str, &str)], scores: &str) {
        let bearer = format!("Bearer {}", self.node.key("admin"));
        let headers = [headers, &[JSON, ("Authorization", &bearer)]].concat();
        let node = Endpoint(self.node.at.parse().unwrap());
        let response =
            worlds::run(node.send("POST", "/v1/boards/b/scores", &headers, scores.to_owned()));
        assert!(response.status.is_success(), "{response:?}");
    }

    fn contents(&self, board: &str) -> String {
        self.ok(&format!("export {board}; export {board} --season spring; export {board} --season summer; seasons list {board}"))
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn deleted_board_comes_back_from_archive_file_and_stopped_node() {
    let mut studio = Studio::open();
    let before = studio.contents("b");
    studio.ok("backup save b.backup; boards delete b; snapshot");
    studio.fails("submit b dan 1", 0, 1, "no board");
    let deletion = studio.change("deleted the board, with 3 players");
    assert_eq!(deletion["key"], "admin-1");
    studio.ok("backup restore-board archive b");
    assert_eq!(studio.contents("b"), before);
    studio.fails("backup restore-board b.backup b", 0, 1, "--replace");

    studio.node.process.signal("TERM");
    studio.node.process.exit_code();
    studio.backup = None;
    studio.node.replace("other", &[]);
    let time = deletion["time"].as_str().unwrap();
    for source in [
        "b.backup",
        &format!("archive --before {time}"),
        &format!("data --before {}", deletion["index"]),
    ] {
        studio.ok(&format!("backup restore-board {source} b --as moved --replace"));
        assert_eq!(studio.contents("moved"), before, "{source}");
    }
    studio.fails("backup follow archive", 1, 3, "another cluster");
    studio.fails("backup follow data", 1, 3, "empty directory");
}

#[test]
#[ignore = "slow: left to the gate"]
fn overwrite_in_several_lists_has_one_line_whose_printed_index_undoes_it() {
    let studio = Studio::open();
    let before = studio.ok("export b -");
    let (exit_code, told) = run(studio.command("import b wrong.csv --overwrite --yes", 0));
    let index = &studio.change("overwrote 2501 scores in the ranking of all time")["index"];
    let undo = format!("backup restore-board --undo {index} --replace ARCHIVE b");
    assert!(exit_code == Some(0) && told.contains(&undo), "{told}");
    let own = studio.ok("backup history archive --player ann");
    assert!(own.contains("set the score of ann from 6 to 900"), "{own}");

    let undone = studio.ok(&format!("{} --yes", undo.replace("ARCHIVE", "archive")));
    assert!(!undone.contains("--add"), "{undone}");
    assert_eq!(studio.ok("export b -"), before);
    // A range takes only submissions.
    let range = format!(
        "backup restore-board archive b --undo {index}..{} --replace",
        index.as_u64().unwrap() + 1
    );
    studio.fails(&range, 0, 1, "nothing to undo");
}

#[test]
#[ignore = "slow: left to the gate"]
fn undone_import_keeps_later_scores_that_only_the_cluster_has() {
    let mut studio = Studio::open();
    studio.ok("import b wrong.csv --add; submit b ann 10");
    let index = studio.change("imported 2501 scores")["index"].take();
    studio.backup = None;
    studio.ok(&format!("submit b dan 2; backup restore-board archive b --undo {index} --replace"));
    assert_eq!(studio.ok("export b"), "player,score\nann,16\ncat,5\nbea,5\ndan,2\n");
    let again = studio.ok(&format!("backup restore-board archive b --undo {index} --replace"));
    assert!(again.contains("would change nothing"), "{again}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn undo_is_in_history_and_stays_undone_until_it_is_undone_itself() {
    let studio = Studio::open();
    studio.ok("players ban --delete-scores cat; import b wrong.csv --add");
    let [ban, import] = ["banned cat, who was on 1 board", "imported 2501 scores"]
        .map(|it| studio.change(it)["index"].take());
    let undo = |index: &Value| format!("backup restore-board archive b --undo {index} --replace");
    studio.ok(&undo(&import));
    studio.fails(&undo(&ban), 0, 1, "players unban cat");
    studio.ok(&format!("players unban cat; {}", undo(&ban)));
    assert_eq!(studio.ok("export b"), "player,score\nann,6\ncat,5\nbea,5\n");

    studio.change(&format!(
        "restored the board, with 3 players in place of 2 players, and undid {ban}"
    ));
    let lines: Vec<Value> =
        serde_json::from_str(&studio.ok("backup history archive -o json")).unwrap();
    let first = lines.iter().find(|it| it["undone"][0] == import).unwrap();
    studio.ok(&undo(&first["index"]));
    assert!(studio.ok("rank b ann; rank b cat").contains("has 906"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn undone_removal_stays_undone_in_the_past_and_can_be_taken_back() {
    let studio = Studio::open();
    let past = &studio.change("sealed the season spring")["index"];
    studio.ok("players remove ann --board b");
    let removal = &studio.change("removed ann")["index"];
    studio.ok(&format!("backup restore-board archive b --undo {removal} --replace"));
    studio.ok(&format!("backup restore-board archive b --at {past} --as copy; rank copy ann"));
    let undo = studio.change(&format!(
        "restored the board, with 3 players in place of 2 players, and undid {removal}"
    ));
    studio.ok(&format!("backup restore-board archive b --undo {} --replace", undo["index"]));
    assert!(!studio.contents("b").contains("ann"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn batch_goes_without_force_only_if_each_of_its_scores_is_named() {
    let studio = Studio::open();
    studio.post_scores(
        &[],
        r#"{"scores":[{"player":"ann","score":700},{"player":"bob","score":700}]}"#,
    );
    studio.post_scores(
        &[("Import-Id", "one"), ("Import-Offset", "0")],
        r#"{"scores":[{"player":"dan","score":3},{"player":"eve","score":4}]}"#,
    );
    let import = studio.change("imported 2 scores")["index"].to_string();
    let lines: Value =
        serde_json::from_str(&studio.ok("backup history archive --player bob -o json")).unwrap();
    let (index, undo) =
        (&lines[0]["index"], "backup restore-board archive b --undo-file bad --replace");
    fs::write(studio.node.path("bad"), format!("{index}\n")).unwrap();
    studio.fails(undo, 0, 1, "has 2 scores, and all of them go");
    // Unlike an index in `--undo`, one in a file does not stand for a whole import.
    fs::write(studio.node.path("bad"), import).unwrap();
    studio.fails(undo, 0, 1, "has 2 scores, and all of them go");
    fs::write(studio.node.path("bad"), format!("{index}\n{index}\n")).unwrap();
    assert!(studio.ok(undo).contains("without 2 scores"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn backup_with_ban_that_is_lifted_by_now_needs_force_and_then_shows_player() {
    let studio = Studio::open();
    studio.ok(
        "players ban ann --keep-scores; backup save b.backup; players unban ann; boards delete b",
    );
    studio.fails("backup restore-board b.backup b", 0, 1, "would be ranked: ann");
    studio.ok("backup restore-board b.backup b --force; rank b ann");
}

#[test]
#[ignore = "slow: left to the gate"]
fn row_hidden_on_deleted_board_blocks_undo_until_its_player_is_hidden() {
    let studio = Studio::open();
    studio.ok("import b wrong.csv --add; players hide p1 --board b --reason why; submit b p1 5; boards delete b");
    let [import, deletion] = ["imported 2501 scores", "deleted the board, with 2502 players"]
        .map(|it| studio.change(it)["index"].take());
    let undo = format!("backup restore-board archive b --undo {import},{deletion}");
    studio.fails(&undo, 0, 1, "would be ranked: p1");
    studio.ok(&format!("players name p1 One; players hide p1 --reason why; {undo}"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn hidden_row_that_the_board_has_lost_since_still_blocks_undo() {
    for (loss, line) in [
        ("players remove p1 --board b", "removed p1"),
        (
            "backup restore-board archive b --before X --replace",
            "restored the board, with 3 players in place of 2502 players",
        ),
    ] {
        let studio = Studio::open();
        studio
            .ok("import b wrong.csv --add; players hide p1 --board b --reason why; submit b p1 5");
        let import = studio.change("imported 2501 scores")["index"].to_string();
        studio.ok(&loss.replace('X', &import));
        let undo = format!(
            "backup restore-board archive b --undo {import},{} --replace",
            studio.change(line)["index"]
        );
        studio.fails(&undo, 0, 1, "would be ranked: p1");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn index_in_a_file_takes_no_whole_import() {
    let studio = Studio::open();
    studio.ok("import b wrong.csv --add");
    fs::write(studio.node.path("bad"), studio.change("imported 2501 scores")["index"].to_string())
        .unwrap();
    studio.fails(
        "backup restore-board archive b --undo-file bad --replace",
        0,
        1,
        "has 1000 scores",
    );
}

#[test]
#[ignore = "slow: left to the gate"]
fn seal_of_deleted_board_binds_although_a_new_board_has_its_season() {
    let studio = Studio::open();
    let index = &studio.change("created the board")["index"];
    studio.ok("boards delete b; boards set b --operator sum --season spring");
    studio.fails(
        &format!("backup restore-board archive b --at {index} --replace"),
        0,
        1,
        "or go: spring",
    );
}

#[test]
#[ignore = "slow: left to the gate"]
fn range_takes_scores_of_its_board_and_leaves_moderation() {
    let studio = Studio::open();
    studio.ok("submit b ann 700; submit default ann 7; players hide cat --board b --reason why; submit b bob 700");
    studio.ok("submit b ann 1; boards set b --capacity 9");
    studio.change("changed capacity from null to 9");
    let scores: Vec<Value> =
        serde_json::from_str(&studio.ok("backup history archive --board b --scores -o json"))
            .unwrap();
    let bad = Vec::from_iter(scores.iter().filter(|it| it["score"] == 700).map(|it| &it["index"]));
    let undo = format!("backup restore-board archive b --undo {}..{}", bad[0], bad[1]);
    let (before, preview) = (studio.contents("b"), studio.ok(&format!("{undo} --dry-run")));
    assert!(preview.contains("loses most: ann from 707 to 7, bob from 700 to none"), "{preview}");
    assert_eq!(studio.contents("b"), before);
    studio.ok(&format!("{undo} --replace"));
    assert_eq!(
        studio.ok("export b; export default"),
        "player,score\nann,7\nbea,5\nplayer,score\nann,7\n"
    );
}

#[test]
#[ignore = "slow: left to the gate"]
fn season_that_became_due_while_board_was_gone_is_sealed_only_by_force() {
    let studio = Studio::open();
    studio.ok("submit b cheat 99; boards set b --season autumn --seal-after 2s; boards delete b");
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !studio
        .ok("backup restore-board archive b --dry-run")
        .contains("nobody could review: summer")
    {
        assert!(Instant::now() < deadline);
    }
    studio.fails("backup restore-board archive b", 0, 1, "nobody could review: summer");
    studio.ok("players name cheat Cheat; players hide cheat --reason why; backup restore-board archive b --force");
    assert_eq!(studio.ok("export b --season summer"), "player,score\nann,1\n");
}

#[test]
#[ignore = "slow: left to the gate"]
fn restore_to_before_a_removal_or_rule_takes_back_only_that_without_force() {
    let studio = Studio::open();
    let before = studio.contents("b");
    studio.ok("players remove ann --board b");
    let index = &studio.change("removed ann")["index"];
    studio.ok(&format!(
        "boards set b --capacity 9; backup restore-board archive b --before {index} --dry-run"
    ));
    let restore = format!("backup restore-board archive b --before {index} --replace");
    studio.fails(&restore, 0, 1, "capacity null in place of 9");
    studio.ok(&format!("{restore} --force"));
    assert_eq!(studio.contents("b"), before);
}

#[test]
#[ignore = "slow: left to the gate"]
fn undo_with_same_sealed_ranks_keeps_seal_without_force() {
    let studio = Studio::open();
    studio.import_part(0, 900);
    studio.ok("submit b bea 1; players remove ann --board b --season summer");
    studio.ok("boards set b --season autumn; seasons seal b summer");
    let (index, seals) = (&studio.change("imported 1 score")["index"], studio.ok("seasons list b"));
    studio.ok(&format!("backup restore-board archive b --undo {index} --replace"));
    assert_eq!(studio.ok("seasons list b"), seals);
}

#[test]
#[ignore = "slow: left to the gate"]
fn undo_after_undone_hiding_calls_nobody_hidden() {
    let studio = Studio::open();
    let before = studio.contents("b");
    studio.ok("players hide ann --board b --reason why; players remove ann --board b --season summer; players remove bea --board b");
    studio.change("removed bea");
    let lines: Vec<Value> =
        serde_json::from_str(&studio.ok("backup history archive --board b -o json")).unwrap();
    for line in &lines[lines.len() - 3..] {
        studio.ok(&format!("backup restore-board archive b --undo {} --replace", line["index"]));
    }
    assert_eq!(studio.contents("b"), before);
}

#[test]
#[ignore = "slow: left to the gate"]
fn history_from_before_archive_warns() {
    let studio = Studio::open();
    for option in ["--since", "--until"] {
        let line = format!("backup history archive {option} 2020-01-01T00:00:00Z");
        studio.fails(&line, 0, 0, &format!("the list begins after {option}"));
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn undone_rule_brings_back_evicted_players() {
    let studio = Studio::open();
    studio.ok("boards set b --capacity 1; submit b bea 3");
    let index = &studio.change("changed capacity from null to 1, removed 2 players")["index"];
    studio.ok(&format!("backup restore-board archive b --undo {index} --replace"));
    assert_eq!(studio.ok("export b"), "player,score\nbea,8\nann,6\ncat,5\n");
}

#[test]
fn banned_and_erased_players_do_not_come_back() {
    let studio = Studio::open();
    let index = &studio.change("sealed the season spring")["index"];
    studio.ok("players rename ann anna; boards delete b; players ban --delete-scores bea");
    studio.fails("players remove anna", 0, 1, "erased all the same");
    studio.ok(&format!("backup restore-board archive b --at {index}"));
    assert_eq!(studio.ok("export b"), "player,score\ncat,5\n");
    assert!(!studio.contents("b").contains("ann"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn scope_backup_reads_the_log_and_changes_nothing() {
    let studio = Studio::open();
    for line in [
        "submit b ann 1",
        "boards delete b",
        "snapshot",
        "backup restore-board archive default --as c",
    ] {
        studio.fails(line, 1, 1, "scope");
    }
    studio.fails("backup follow second", 2, 1, "scope `backup`");
    studio.fails("backup save file", 2, 1, "--scope backup`");
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_for_all_time_only_counts_in_no_season() {
    let studio = Studio::open();
    let season = studio.ok("export b --season summer");
    studio.ok("import b wrong.csv --add --all-time-only");
    assert_eq!(studio.ok("export b --season summer"), season);
    assert!(studio.ok("rank b ann").contains("906"));
    studio.fails("import b wrong.csv --add", 0, 1, "with other options");
}

#[test]
#[ignore = "slow: left to the gate"]
fn undo_that_costs_score_or_seal_needs_force() {
    let studio = Studio::open();
    studio.ok(r#"boards set b --rules {"metadata_bytes_max":0}; boards set b --rules {"metadata_bytes_max":9}"#);
    studio.ok("submit b dan 1 --metadata 7; boards set b --season autumn; seasons seal b summer");
    let index = &studio.change("changed metadata_bytes_max from 0 to 9")["index"];
    let (undo, before) =
        (format!("backup restore-board archive b --undo {index} --replace"), studio.contents("b"));
    for why in ["later scores or changes: dan (entry", "seals would change or go: summer"] {
        studio.fails(&undo, 0, 1, why);
    }
    assert_eq!(studio.contents("b"), before);
    studio.ok(&format!("{undo} --force"));
    assert!(!studio.contents("b").contains("dan"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_repeated_after_restore_counts_once() {
    let studio = Studio::open();
    studio.ok("import b wrong.csv --add; boards delete b; backup restore-board archive b");
    studio.fails("import b wrong.csv --add", 0, 5, "had counted");
    assert!(studio.ok("rank b ann").contains("has 906"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn undone_ban_stays_undone_in_reopened_season() {
    let studio = Studio::open();
    let before = studio.ok("export b; export b --season summer");
    studio.ok("players ban --delete-scores ann; seasons end b summer; seasons reopen b summer; players unban ann");
    let index = &studio.change("banned ann, who was on 1 board")["index"];
    studio.ok(&format!("backup restore-board archive b --undo {index} --replace"));
    assert_eq!(studio.ok("export b; export b --season summer"), before);
}

#[test]
#[ignore = "slow: left to the gate"]
fn undone_deletion_merges_recreated_board_once() {
    let studio = Studio::open();
    studio.ok("boards delete b; boards set b --operator sum; import b wrong.csv");
    let index = &studio.change("deleted the board, with 3 players")["index"];
    let undo = format!("backup restore-board archive b --undo {index} --replace");
    studio.fails(&undo, 0, 1, "other rules");
    studio.ok(&format!("{undo} --force"));
    studio.fails("import b wrong.csv --add", 0, 5, "had counted");
    assert!(studio.ok("rank b ann").contains("has 906"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn board_deleted_twice_after_archive_ends_comes_back_as_it_was_last() {
    let mut studio = Studio::open();
    studio.ok("boards set c --operator sum; import c wrong.csv");
    studio.change("imported 2501 scores");
    studio.backup = None;
    studio.ok("boards delete c; boards set c --operator sum; submit c ann 900; boards delete c");
    studio.ok("backup restore-board archive c");
    assert_eq!(studio.ok("export c"), "player,score\nann,900\n");
}

#[test]
#[ignore = "slow: left to the gate"]
fn undo_from_middle_of_import_needs_force() {
    let studio = Studio::open();
    studio.ok("import b wrong.csv --add");
    studio.change("imported 2501 scores");
    let index_of = |player: &str| {
        let lines = studio.ok(&format!("backup history archive --player {player} -o json"));
        serde_json::from_str::<Value>(&lines).unwrap()[0]["index"].as_u64().unwrap()
    };
    let later = index_of("p0").max(index_of("p2499"));
    let undo = format!("backup restore-board archive b --undo {later} --replace");
    studio.fails(&undo, 0, 1, "2000 scores of it would stay");
}

#[test]
#[ignore = "slow: left to the gate"]
fn undo_of_import_that_began_before_archive_needs_force() {
    let mut studio = Studio::open();
    studio.import_part(0, 100);
    studio.backup = None;
    fs::remove_dir_all(studio.node.path("archive")).unwrap();
    let backup = ChildProcess::start(studio.command("backup follow archive", 1));
    studio.backup.insert(backup).wait_for_log("took a base backup");
    studio.import_part(1, 1000);
    let index = &studio.change("imported 1 score")["index"];
    let undo = format!("backup restore-board archive b --undo {index} --replace");
    studio.fails(&undo, 0, 1, "1 score of it would stay");
    assert!(!studio.ok(&format!("{undo} --force")).contains("--again"));
    assert!(studio.ok("rank b ann").contains("has 106,"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn undone_import_keeps_later_import_with_same_id() {
    let studio = Studio::open();
    for (offset, score) in [(0, 10), (1, 10), (0, 100), (1, 100), (2, 100)] {
        studio.import_part(offset, score);
    }
    studio.change("imported 3 scores");
    let index = &studio.change("imported 2 scores")["index"];
    studio.ok(&format!("backup restore-board archive b --undo {index} --replace"));
    assert!(studio.ok("rank b ann").contains("has 306,"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn restore_through_empty_node_is_refused() {
    let studio = Studio::open();
    studio.ok("boards delete b");
    let [http, raft, peer] = &free_address_array().map(|free| free.to_string());
    let (data_dir, peers) = (&studio.node.path("empty"), &format!("1={peer}"));
    let mut command = NodeArguments { id: 2, data_dir, http, raft, peers }.command();
    // Without the second option, it would refuse the command's key before it says anything.
    command.args(["--join", "--no-api-keys"]);
    let mut empty = ChildProcess::start(command);
    let endpoints = format!("{},{}", empty.http_address(), studio.node.at);
    let restore = format!("backup restore-board archive b --endpoints {endpoints}");
    studio.fails(&restore, 0, 1, "does not know its cluster");
}

#[test]
#[ignore = "slow: left to the gate"]
fn seal_by_rule_is_in_log_and_history() {
    let mut studio = Studio::open();
    studio.ok("boards set b --season autumn --seal-after 1s");
    let logged = studio.node.process.wait_for_log("automatically");
    let line = studio.change("sealed the season summer automatically");
    assert!(line["board"] == "b" && line["key"].is_null(), "{line}");
    let parts = ["summer", r#"board="b""#, &format!("index={}", line["index"])];
    assert!(parts.iter().all(|it| logged.contains(it)), "{logged}");
    for (filter, seals) in [("--board b", 2), ("--board default", 0), ("--player ann", 0)] {
        let history = studio.ok(&format!("backup history archive {filter}"));
        assert_eq!(history.matches("sealed").count(), seals, "{history}");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn restore_to_before_correction_of_hidden_score_needs_force() {
    let studio = Studio::open();
    studio.ok(
        "submit b ann 9000; players hide ann --board b --reason why; boards set b --capacity 9",
    );
    let index = &studio.change("changed capacity from null to 9")["index"];
    studio.ok("players set b ann 6; players unhide ann --board b");
    studio.fails(
        &format!("backup restore-board archive b --at {index} --replace"),
        0,
        1,
        "with the earlier one: ann",
    );
}

#[test]
#[ignore = "slow: left to the gate"]
fn hidden_player_in_copy_to_other_cluster_needs_force() {
    let mut studio = Studio::open();
    studio.ok("players hide ann --reason why; backup save b.backup");
    studio.backup = None;
    studio.node.replace("other", &[]);
    studio.fails("backup restore-board b.backup b --as moved", 0, 1, "would be ranked: ann");
    studio.ok("players name ann Ann; players hide ann --reason why; backup restore-board b.backup b --as moved");
    assert!(!studio.ok("export moved").contains("ann"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn restore_to_before_correction_of_hidden_and_renamed_player_needs_force() {
    let studio = Studio::open();
    studio.ok("submit b ann 9000; players hide ann --reason why; boards set b --capacity 9");
    let index = &studio.change("changed capacity from null to 9")["index"];
    studio.ok("players unhide ann; players rename ann anna; players set b anna 6");
    studio.fails(
        &format!("backup restore-board archive b --at {index} --replace"),
        0,
        1,
        "with the earlier one: ann",
    );
}

#[test]
#[ignore = "slow: left to the gate"]
fn ban_advice_with_hostile_name_names_that_player() {
    let studio = Studio::open();
    let said = |line: &str, rest: &[&str]| {
        let mut command = studio.command(line, 0);
        command.args(rest);
        let (code, said) = run(command);
        assert_eq!(code, Some(0), "{line} {rest:?}: {said}");
        said
    };
    let name = HOSTILE_NAMES[1..7].iter().fold("-".to_owned(), |all, it| all + it);
    said("submit b --", &[&name, "7"]);
    studio.ok("seasons end b summer");
    let banned = said("players ban --delete-scores --", &[&name]);
    let hide = banned.lines().find(|line| line.starts_with("  leaderboard")).expect(&banned);
    assert_eq!(parsed_value(hide, "player"), name);
    let ban = studio.change(&format!("banned {name:?}, who was on 1 board"))["index"].take();
    let (_, refusal) =
        run(studio.command(&format!("backup restore-board archive b --undo {ban} --replace"), 0));
    let unban = refusal.rsplit('`').nth(1).expect(&refusal);
    assert_eq!(parsed_value(unban, "player"), name);
    let (_, refusal) = run(studio.command("players ban ann", 2));
    assert_eq!(parsed_value(refusal.rsplit('`').nth(1).expect(&refusal), "scope"), "moderate");
}

#[test]
#[ignore = "slow: left to the gate"]
fn restore_beyond_memory_of_nodes_names_limit_that_suffices() {
    let dir = tempfile::tempdir().unwrap();
    let start = |data: &str, mebibytes: &str| {
        let mut command = node_command(&dir.path().join(data));
        command.arg(format!("--memory-max={mebibytes}MiB"));
        start_node(command)
    };
    let run_at = |at: &str, line: &str| {
        let mut command = leaderboard_command(&Vec::from_iter(line.split(' ')));
        command.current_dir(&dir).args(["--endpoints", at]);
        run(command)
    };
    let rows: String = (0..20_000).map(|it| format!("player-{it:040},{it}\n")).collect();
    fs::write(dir.path().join("big.csv"), rows).unwrap();
    let restore = "backup restore-board big.backup default --as big";
    let (_full, at) = start("full", "8");
    assert!(run_at(&at, "import default big.csv").1.contains("fill the 8 MiB"));
    assert_eq!(run_at(&at, "backup save big.backup").0, Some(0));
    let (_, at_begin) = run_at(&at, restore);
    assert!(at_begin.contains("MiB are missing"), "{at_begin}");

    let (_small, at) = start("small", "2");
    let (code, at_part) = run_at(&at, restore);
    assert!(code == Some(1) && !at_part.contains("elete a board"), "{at_part}");
    let (_, advice) = at_part.split_once("Give each node ").expect(&at_part);
    let (_larger, at) = start("larger", advice.split(' ').next().unwrap());
    assert_eq!(run_at(&at, restore).0, Some(0));
}
