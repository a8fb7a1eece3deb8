//! `leaderboard import --overwrite`.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};

use service_tests::program::PROGRAM;
use service_tests::single_node::SingleNode;

use crate::terminal;

const RESULTS: &str = "player,score\nann,25\nben,81\ncy,25\n";
const CORRECTED: &str = "player,score\ncy,25\nben,18\nann,25\n";

/// A node with API keys, and the board `cup` with [`RESULTS`] in all time and in `spring`.
struct Site {
    node: SingleNode,
}

impl Site {
    fn start(rules: &str) -> Self {
        let keys = ["admin", "moderate", "submit"].map(|scope| (scope, scope));
        let site = Self { node: SingleNode::start_with_keys(&keys) };
        site.admin(format!("boards set cup --season spring {rules}").trim());
        site.admin(&format!("import cup {}", site.file(RESULTS)));
        site
    }

    fn file(&self, text: &str) -> String {
        let path = self.node.path("a.csv");
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// The command's output, with single spaces.
    #[track_caller]
    fn run(&self, scope: &str, words: &str, exit_code: i32) -> String {
        single_spaced(&self.node.run_as(scope, words, exit_code))
    }

    #[track_caller]
    fn admin(&self, words: &str) -> String {
        self.run("admin", words, 0)
    }

    #[track_caller]
    fn overwrite(&self, text: &str, options: &str, exit_code: i32) -> String {
        let words = format!("import cup {} --overwrite {options}", self.file(text));
        self.run("moderate", words.trim(), exit_code)
    }

    /// The rows of a ranking, the best first.
    fn rows(&self, season: &str) -> String {
        let path = self.node.path("out.csv");
        self.admin(&format!("export cup {} --season {season}", path.display()));
        let text = fs::read_to_string(&path).unwrap();
        fs::remove_file(&path).unwrap();
        Vec::from_iter(text.lines().skip(1)).join(" ")
    }

    /// Overwrites on a terminal. Once the command asks, it runs `meanwhile`, and then types a line.
    fn on_terminal(&self, text: &str, meanwhile: &[&str], typed: &str, exit_code: i32) -> String {
        let file = self.file(text);
        let variables = [
            ("PROGRAM", PROGRAM.to_str().unwrap()),
            ("FILE", &file),
            ("LEADERBOARD_ENDPOINTS", &self.node.at),
            ("LEADERBOARD_API_KEY", self.node.key("moderate")),
        ];
        let mut child = terminal::start(r#""$PROGRAM" import cup "$FILE" --overwrite"#, &variables);
        let mut output = BufReader::new(child.stdout.take().unwrap());
        let mut screen = String::new();
        while !screen.contains("Type the board's name") {
            assert_ne!(output.read_line(&mut screen).unwrap(), 0, "{screen}");
        }
        for words in meanwhile {
            self.admin(words);
        }
        writeln!(child.stdin.as_mut().unwrap(), "{typed}").unwrap();
        output.read_to_string(&mut screen).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(exit_code), "{screen}");
        single_spaced(&screen)
    }
}

fn single_spaced(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

#[test]
fn corrected_file_changes_one_ranking_and_keeps_ties() {
    let site = Site::start("");
    let added = site.admin(&format!("import cup {}", site.file(CORRECTED)));
    assert_has(&added, &["3 of 3 counted rows changed nothing", "--overwrite"]);
    let said = site.overwrite(CORRECTED, "--yes", 0);
    assert_has(&said, &["ben 81 18 20", "keep their scores: spring", "1 changed, 2 equal"]);
    assert_eq!(site.rows("all"), "ann,25 cy,25 ben,18");
    assert_eq!(site.rows("spring"), "ben,81 ann,25 cy,25");
    assert_has(&site.overwrite(CORRECTED, "", 0), &["0 to change, 3 equal"]);

    let said = site.overwrite(CORRECTED, "--season current --dry-run", 0);
    assert_has(&said, &["only the season spring", "keep their scores: all time"]);
    site.admin("boards set cup --season summer");
    site.overwrite(CORRECTED, "--season spring --yes", 0);
    assert_eq!(site.rows("spring"), "ann,25 cy,25 ben,18");
}

#[test]
fn overwrite_names_what_it_replaces_and_whom_file_lacks() {
    let site = Site::start("");
    let told = site.overwrite("player,score\nben,18\n", "--yes", 0);
    assert_has(&told, &["2 players of the ranking (ann, cy)", "from other files too", "--undo"]);
}

#[test]
fn overwrite_without_consent_or_scope_writes_nothing() {
    let site = Site::start("");
    assert_has(&site.overwrite(CORRECTED, "", 2), &["ben 81 18", "add --yes"]);
    assert_has(&site.overwrite(CORRECTED, "--dry-run --yes", 0), &["1 to change, 2 equal"]);
    assert_has(&site.overwrite("player,score\nben,1\nann,x\n", "--yes", 1), &["cannot be read"]);
    site.overwrite(CORRECTED, "--add --yes", 2);
    let words = format!("import cup {} --overwrite --yes", site.file(CORRECTED));
    assert_has(&site.run("submit", &words, 1), &["--scope moderate"]);
    assert_eq!(site.rows("all"), "ben,81 ann,25 cy,25");
}

#[test]
fn overwrite_shows_hidden_banned_and_new_players() {
    let site = Site::start("--operator sum --bounds 0..100");
    for words in ["hide ben --reason check", "ban cy", "name ann Anna"] {
        site.admin(&format!("players {words}"));
    }
    let file = "player,score\nben,18\ncy,1\nAnna,3\nzoe\u{308},4\nzoë,5\neve,101\n";
    let parts = [
        "ben 81 18",
        "stays hidden",
        "Anna - 3 - new, beside ann",
        "3 cy 1 the player is banned",
        "7 eve 101 the score is outside of the bounds",
        "3 changed, 0 equal, 2 refused",
    ];
    assert_has(&site.overwrite(file, "--strict --yes", 1), &["--strict allows no"]);
    assert_has(&site.overwrite(file, "--yes", 0), &parts);
    assert_eq!(site.rows("all"), "ann,25 zoë,9 Anna,3");
    site.admin("players unhide ben");
    assert_has(&site.rows("all"), &["ben,18"]);
}

#[test]
fn overwrite_after_part_of_the_file_sets_the_rest_in_its_order() {
    let site = Site::start("");
    let rows = Vec::from_iter((0..600).rev().map(|n| format!("p{n},{}", 1000 + n / 3)));
    let file = |rows: &[String]| format!("player,score\n{}\n", rows.join("\n"));
    site.overwrite(&file(&rows[..100]), "--yes", 0);
    assert_has(&site.overwrite(&file(&rows), "--yes", 0), &["500 changed, 100 equal"]);
    assert_eq!(site.rows("all"), format!("{} ben,81 ann,25 cy,25", rows.join(" ")));
}

#[test]
fn overwrite_on_board_with_capacity_pushes_nobody_out() {
    let site = Site::start("--capacity 4");
    let file = "player,score\ndan,75\nben,10\n";
    let parts = ["2 dan 75 a new player could push out another", "1 to change, 0 equal, 1 refused"];
    assert_has(&site.overwrite(file, "--dry-run", 0), &parts);
    site.admin("players set cup eve 20");
    assert_has(&site.overwrite(file, "--yes", 0), &["1 changed, 0 equal, 1 refused"]);
    assert_eq!(site.rows("all"), "ann,25 cy,25 eve,20 ben,10");
}

#[test]
fn overwrite_with_unreadable_row_lowers_no_sum() {
    let site = Site::start("--operator sum");
    let said = site.overwrite("player,score\nann,12\nann,3x\n", "--yes", 1);
    assert_has(&said, &["3 ann 3x", "nothing was written", "correct or delete"]);
    assert_eq!(site.rows("all"), "ben,81 ann,25 cy,25");
    site.overwrite("player,score\nann,12\nann,3\n", "--yes", 0);
    assert_eq!(site.rows("all"), "ben,81 cy,25 ann,15");
}

#[test]
fn lasting_refusal_advises_no_repetition() {
    let site = Site::start("");
    let file = format!(r#"[{{"player":"ben","score":1,"metadata":"{}"}}]"#, "x".repeat(2000));
    assert_has(&site.overwrite(&file, "--yes", 1), &["Correct or delete their rows"]);
}

#[test]
fn score_that_changes_after_it_was_shown_stays() {
    if terminal::is_missing() {
        return;
    }
    let site = Site::start("");
    let file = "player,score\nben,18\nann,30\ndan,12\n";
    let screen = site.on_terminal(file, &[], "no", 1);
    assert_has(&screen, &["cup stays as it is"]);
    assert!(!screen.contains("importing"), "{screen}");
    assert!(!screen.contains(&format!("{} B of", 2 * file.len())), "{screen}");
    let meanwhile = ["players set cup ben 50", "players set cup dan 5"];
    let parts =
        ["2 ben 18 the player's score has changed", "4 dan 12", "1 changed, 0 equal, 2 refused"];
    assert_has(&site.on_terminal(file, &meanwhile, "cup", 1), &parts);
    assert_eq!(site.rows("all"), "ben,50 ann,30 cy,25 dan,5");
    assert_has(&site.on_terminal(file, &[], "cup", 0), &["ben 50 18", "2 changed, 1 equal"]);
}
